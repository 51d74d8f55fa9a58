//! Compares the ring with a literal implementation of the specification in
//! `docs/internals/ring.md`, and tests its properties.

use bruit_proto::{PeerId, mix};
use bruit_ring::{BALANCED_OWNERS, Ring, SLOTS, slot};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Member = (PeerId, &'static str);

const ZONES: [&str; 4] = ["", "a", "b", "c"];

fn members(n: usize, zone: impl Fn(usize) -> usize) -> Vec<Member> {
    (0..n).map(|i| (PeerId::named(&format!("node-{i}")), ZONES[zone(i)])).collect()
}

/// The reference implementation: assigns all pairs from the heaviest to the lightest.
fn greedy(members: &[Member]) -> Vec<Vec<PeerId>> {
    let zones: BTreeSet<&str> = members.iter().map(|member| member.1).collect();
    let mut owners: Vec<Vec<Member>> = vec![Vec::new(); usize::from(SLOTS)];
    let mut pairs: Vec<(u64, u16, Member)> = (0..SLOTS)
        .flat_map(|s| members.iter().map(move |m| (mix(m.0.0 ^ mix(u64::from(s) + 1)), s, *m)))
        .collect();
    pairs.sort_unstable_by(|a, b| b.cmp(a));
    for rank in 0..BALANCED_OWNERS.min(members.len()) {
        let may_own = |owners: &[Member], member: Member| {
            !owners.contains(&member)
                && (rank >= zones.len() || owners.iter().all(|owner| owner.1 != member.1))
        };
        while owners.iter().any(|owners| owners.len() == rank) {
            let free: Vec<&Vec<Member>> =
                owners.iter().filter(|owners| owners.len() == rank).collect();
            let load_of =
                |member: Member| owners.iter().flatten().filter(|owner| **owner == member).count();
            let is_eligible = |zone: &str| {
                rank >= zones.len() || free.iter().any(|o| o.iter().all(|owner| owner.1 != zone))
            };
            let eligible: Vec<Member> =
                members.iter().copied().filter(|member| is_eligible(member.1)).collect();
            let slots = free.len() + eligible.iter().map(|member| load_of(*member)).sum::<usize>();
            let limit = (slots * 21).div_ceil(eligible.len() * 20);
            let mut load: std::collections::BTreeMap<Member, usize> =
                members.iter().map(|m| (*m, load_of(*m))).collect();
            for (_, slot, member) in &pairs {
                let (owners, load) =
                    (&mut owners[usize::from(*slot)], load.get_mut(member).unwrap());
                if owners.len() == rank && may_own(owners, *member) && *load < limit {
                    owners.push(*member);
                    *load += 1;
                }
            }
        }
    }
    owners.into_iter().map(|owners| owners.into_iter().map(|owner| owner.0).collect()).collect()
}

#[test]
fn ring_matches_the_reference_implementation() {
    for members in [
        members(1, |_| 0),
        members(2, |_| 0),
        members(3, |i| i),
        members(7, |i| i % 3),
        members(12, |i| [0, 1, 1, 1, 2, 2][i % 6]),
        members(45, |i| [0, 0, 0, 0, 0, 0, 0, 1, 2][i % 9]),
    ] {
        let ring = Ring::new(members.iter().copied()).unwrap();
        let rule = greedy(&members);
        for slot in 0..SLOTS {
            let owners: Vec<PeerId> = ring.owners(slot).take(BALANCED_OWNERS).collect();
            assert_eq!(owners, rule[usize::from(slot)], "slot {slot} of {} members", members.len());
        }
    }
}

#[test]
fn load_is_balanced_and_a_join_moves_few_slots() {
    let of = |n| Ring::new(members(n, |_| 0)).unwrap();
    let (ring, next) = (of(100), of(101));
    let fair = f64::from(SLOTS) / 100.0;
    let slot_counts = ring.slot_counts();
    let (first, all) = (
        slot_counts.values().map(|s| s.0).max().unwrap(),
        slot_counts.values().map(|s| s.1).max().unwrap(),
    );
    assert!(f64::from(first) / fair < 1.06 && f64::from(all) / fair / 3.0 < 1.06, "{first}, {all}");
    let moved = ring.moves(&next, 1).count() as f64 / f64::from(SLOTS);
    assert!(moved < 0.0125, "{moved} of the slots moved; the minimum is 0.0099");
    let copied = ring.moves(&next, BALANCED_OWNERS).count() as f64
        / f64::from(SLOTS)
        / BALANCED_OWNERS as f64;
    assert!(copied < 0.0125, "{copied}");
}

#[test]
fn load_is_balanced_within_zones_of_unequal_size() {
    // The zones hold 50%, 30% and 20% of the members, and each zone has one replica of every slot.
    let members = members(100, |i| [0, 0, 0, 0, 0, 1, 1, 1, 2, 2][i % 10]);
    let ring = Ring::new(members.iter().copied()).unwrap();
    let slot_counts = ring.slot_counts();
    for (zone, size) in [("", 50.0), ("a", 30.0), ("b", 20.0)] {
        let max_load = members
            .iter()
            .filter(|member| member.1 == zone)
            .map(|member| slot_counts[&member.0].1)
            .max()
            .unwrap();
        assert!(f64::from(max_load) < f64::from(SLOTS) / size * 1.2, "{max_load} in zone {zone:?}");
    }
}

#[test]
fn sole_member_of_a_zone_replicates_every_slot() {
    let ring = Ring::new(members(500, |i| usize::from(i == 7))).unwrap();
    assert_eq!(ring.slot_counts()[&PeerId::named("node-7")].1, u32::from(SLOTS));
}

#[test]
fn empty_ring_has_no_owners_and_oversized_ring_is_rejected() {
    let empty = Ring::new([]).unwrap();
    assert!(empty.is_empty() && empty.owner(0).is_none() && empty.owners(0).next().is_none());
    let all = |n| (1..=n).map(|id| (PeerId(id), ""));
    let error = Ring::new(all(16_385)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "too many ring members: 16385; the ring has 16384 slots and supports at most that many \
         members"
    );
    let moves: Vec<_> = empty.moves(&Ring::new(all(1)).unwrap(), 1).collect();
    assert!(
        moves.len() == usize::from(SLOTS)
            && moves.iter().all(|m| m.from.is_none() && m.to == PeerId(1))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    #[test]
    fn incremental_ring_equals_ring_built_from_scratch(
        steps in prop::collection::vec(
            prop::sample::subsequence(members(40, |i| i % 3), 28..=40),
            1..6,
        ),
    ) {
        let mut ring = Ring::new([]).unwrap();
        for members in steps {
            ring = ring.next(members.iter().copied()).unwrap();
            prop_assert_eq!(ring.hash(), Ring::new(members).unwrap().hash());
        }
    }

    #[test]
    fn any_order_gives_the_same_ring_and_owners_are_distinct(
        (members, shuffled) in prop::collection::btree_map(1..u64::MAX / 2, 0..4_usize, 1..40)
            .prop_map(|members| {
                members.into_iter().map(|(id, zone)| (PeerId(id), ZONES[zone])).collect::<Vec<_>>()
            })
            .prop_flat_map(|members| (Just(members.clone()), Just(members).prop_shuffle())),
    ) {
        let ring = Ring::new(members.iter().copied()).unwrap();
        let from_shuffled = Ring::new(shuffled).unwrap();
        prop_assert_eq!((&ring, ring.hash()), (&from_shuffled, from_shuffled.hash()));
        let zones = members.iter().map(|member| member.1).collect::<BTreeSet<_>>().len();
        let zone = |id| members[members.binary_search_by_key(&id, |member| member.0).unwrap()].1;
        for key in 0..50 {
            let owners: Vec<PeerId> = ring.owners(slot(format!("user-{key}"))).collect();
            prop_assert_eq!(owners.len(), members.len());
            prop_assert_eq!(owners.iter().collect::<BTreeSet<_>>().len(), members.len());
            let first: BTreeSet<&str> = owners.iter().take(zones).map(|id| zone(*id)).collect();
            prop_assert_eq!(first.len(), zones);
        }
    }
}
