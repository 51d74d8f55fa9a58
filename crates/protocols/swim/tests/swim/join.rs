//! Joining a cluster. Every explicit join gets a result, regardless of other activity.

use crate::common::{Cluster, secs};
use crate::effort;
use crate::simulated::{join, join_all, started};
use bruit_proto::{CloseReason, Duration, Origin, Path, PeerId, Peers, Protocol, StreamId};
use bruit_sim::{Links, World};
use bruit_swim::{Event, Message, Profile, Status, Swim, Update};

fn contacts(sites: impl IntoIterator<Item = u64>) -> Vec<PeerId> {
    sites.into_iter().map(PeerId::contact).collect()
}

/// Returns the join results of site `i` since the last call: the successful contacts and the failed
/// ones.
fn join_results(c: &mut Cluster, i: u32) -> (Vec<PeerId>, Vec<(PeerId, CloseReason)>) {
    let (mut joined, mut failed) = (Vec::new(), Vec::new());
    for event in c.h.events(i) {
        match event {
            Event::Joined { contact } => joined.push(contact),
            Event::JoinFailed { contact, why } => failed.push((contact, why)),
            _ => {}
        }
    }
    (joined, failed)
}

#[test]
fn every_explicit_join_reports_success_or_failure() {
    let mut c = Cluster::joined(4, 1);
    c.h.kill(4);
    for (is_running, contact) in
        [(true, 1), (false, 4), (true, 3), (false, 4), (false, 99), (true, 1)]
    {
        c.h.turn(2, |s, cx| s.join(cx, &contacts([contact])));
        c.h.run(secs(6));
        let (joined, failed) = join_results(&mut c, 2);
        let failed: Vec<PeerId> = failed.into_iter().map(|x| x.0).collect();
        assert_eq!(
            (joined, failed),
            if is_running { (contacts([contact]), vec![]) } else { (vec![], contacts([contact])) }
        );
    }
}

/// All addresses are tried almost at once, so their timeouts overlap.
#[test]
fn unresponsive_contacts_time_out_concurrently() {
    let mut c = Cluster::new(9, 2);
    (2..=9).for_each(|i| c.h.cut(1, i));
    c.h.turn(1, |s, cx| s.join(cx, &contacts(2..=9)));
    c.h.run(secs(6));
    let mut failed = join_results(&mut c, 1).1;
    failed.sort_unstable_by_key(|x| x.0);
    assert_eq!(
        failed,
        contacts(2..=9).into_iter().map(|contact| (contact, CloseReason::Late)).collect::<Vec<_>>()
    );
}

/// A connection attempt whose SYN is lost hangs for a second or more. A second attempt succeeds
/// sooner.
#[test]
fn hanging_connection_attempt_is_hedged() {
    let mut c = Cluster::new(2, 4);
    c.h.cut(1, 2);
    c.h.turn(1, |s, cx| s.join(cx, &contacts([2])));
    c.h.run(Duration::from_millis(100));
    c.h.heal();
    c.until(Duration::from_millis(500), |c| c.sees(1, 2) == Some(Status::Alive))
        .expect("the second attempt succeeds");
    c.h.run(secs(10));
    assert_eq!(join_results(&mut c, 1), (contacts([2]), vec![]));
}

/// A round tries each seed once, so it finds the running seed before retrying any other.
#[test]
fn each_seed_is_tried_once_per_round() {
    let mut c = Cluster::new(40, 3);
    (3..=40).for_each(|i| c.h.kill(i));
    c.h.turn(1, |s, cx| s.set_seeds(cx, &contacts(2..=40)));
    let took = c
        .until(secs(10), |c| c.sees(1, 2) == Some(Status::Alive))
        .expect("the running seed is found");
    assert!(took < secs(1), "{took:?}");
}

/// A new contact is tried immediately, even when the contact lists are full of stale ones.
#[test]
fn new_contact_takes_priority_over_stale_ones() {
    let mut c = Cluster::new(2, 4);
    c.h.turn(2, |s, cx| s.set_seeds(cx, &contacts(100..164)));
    (164..260).for_each(|stale| c.h.turn(2, |s, cx| s.join(cx, &contacts([stale]))));
    c.h.run(secs(10));
    c.h.turn(2, |s, cx| s.join(cx, &contacts([1])));
    let took = c.until(secs(10), Cluster::agree).expect("the node joins");
    assert!(took < secs(1), "{took:?}");
}

/// When a seed hostname resolves to a new address, the old address is no longer tried.
#[test]
fn set_seeds_replaces_earlier_seeds() {
    let mut c = Cluster::new(3, 5);
    c.h.turn(3, |s, cx| s.set_seeds(cx, &contacts([1])));
    c.until(secs(5), |c| c.sees(3, 1) == Some(Status::Alive))
        .expect("the node joins through the first seed");
    c.h.turn(3, |s, cx| s.set_seeds(cx, &contacts([2])));
    c.until(secs(5), Cluster::agree).expect("the new seed is contacted too");
    c.h.kill(1);
    c.h.kill(2);
    c.until(secs(30), |c| c.all_see(1, Status::Dead) && c.all_see(2, Status::Dead))
        .expect("both seeds are declared dead");
    c.h.run(secs(10));
    join_results(&mut c, 3);
    c.h.run(secs(30));
    let failed = join_results(&mut c, 3).1;
    assert!(!failed.is_empty() && failed.iter().all(|x| x.0 == PeerId::contact(2)), "{failed:?}");
}

/// A joiner reports success even if its contact or redirect target crashed and another member
/// completed the join.
#[test]
fn burst_of_joins_succeeds_while_a_third_crashes() {
    for seed in effort::sample(0..4) {
        let mut c = Cluster::new(100, 100 + seed);
        c.join_all();
        c.h.run(bruit_proto::Duration::from_millis(20 + 40 * seed));
        let crashed = |i: u32| i > 1 && i.is_multiple_of(3);
        (2..=100).filter(|i| crashed(*i)).for_each(|i| c.h.kill(i));
        c.h.run(secs(30));
        assert!(c.agree(), "seed {seed}");
        for i in (2..=100).filter(|i| !crashed(*i)) {
            assert_eq!(join_results(&mut c, i).0, contacts([1]), "seed {seed}, site {i}");
        }
    }
}

/// A few simultaneous joins are not treated as a burst: each is broadcast immediately, whichever
/// contact served it.
#[test]
fn few_concurrent_joins_are_broadcast_immediately() {
    for seed in effort::sample(1..=20) {
        let mut c = Cluster::new(6, seed);
        (2..=4).for_each(|i| c.join(i));
        c.h.run(secs(10));
        c.join(5);
        c.h.run(bruit_proto::Duration::from_millis(50));
        c.h.turn(6, |s, cx| s.join(cx, &contacts([if seed % 2 == 0 { 2 } else { 5 }])));
        c.until(bruit_proto::Duration::from_millis(60), Cluster::agree)
            .unwrap_or_else(|| panic!("seed {seed}"));
    }
}

#[test]
fn seed_serves_a_burst_of_64_in_one_step() {
    for seed in effort::sample(0..5) {
        let mut world = started(64, seed, Links::default(), Profile::Lan);
        let took = join_all(&mut world);
        let bytes = world.total_traffic().bytes();
        assert!(
            took <= Duration::from_millis(60) && bytes <= 125_000,
            "seed {seed}: {took:?}, {bytes} bytes"
        );
        assert_eq!(world.protocol(0).counters().sent_on, 0);
    }
}

#[test]
fn earlier_batch_of_a_burst_fetches_the_later_one() {
    let mut world = started(64, 1, Links::default(), Profile::Lan);
    (1..32).for_each(|i| join(&mut world, i));
    world.run(Duration::from_millis(40));
    (32..64).for_each(|i| join(&mut world, i));
    let is_complete = |world: &mut World<Swim>| (0..64).all(|i| world.protocol(i).len() == 63);
    world
        .run_until(Duration::from_millis(200), is_complete)
        .expect("the views are complete before the joiners are broadcast");
}

#[test]
fn long_burst_needs_almost_no_delta_syncs() {
    for gap_ms in [10, 40] {
        let mut world = started(64, 1, Links::default(), Profile::Lan);
        for i in 1..64 {
            world.run(Duration::from_millis(gap_ms));
            join(&mut world, i);
        }
        world.run(Duration::from_millis(60));
        assert!((0..64).all(|i| world.protocol(i).len() == 63), "{gap_ms} ms apart");
        world.run(secs(5));
        let syncs: u64 = (0..64).map(|i| world.protocol(i).counters().deltas).sum();
        assert!(syncs <= 16, "{gap_ms} ms apart: {syncs} delta syncs");
    }
}

#[test]
fn lost_batches_of_a_burst_are_repaired() {
    let links = Links { udp_loss_ppm: 200_000, ..Links::default() };
    let mut world = started(64, 1, links, Profile::Lan);
    for i in 1..64 {
        world.run(Duration::from_millis(10));
        join(&mut world, i);
    }
    let is_complete = |world: &mut World<Swim>| (0..64).all(|i| world.protocol(i).len() == 63);
    world.run_until(secs(3), is_complete).expect("delta syncs complete the views");
}

/// The budget is eight lists of 28 kB. The rest of the seed's traffic is redirects.
#[test]
fn seed_redirects_joiners_beyond_its_byte_budget() {
    let mut world = started(300, 1, Links::default(), Profile::Lan);
    join_all(&mut world);
    let (sent, redirected) = (world.traffic(0).bytes(), world.protocol(0).counters().sent_on);
    assert!(sent <= 270_000 && redirected >= 250, "{sent} bytes, {redirected} redirects");
}

#[test]
fn a_joiner_is_synced_only_once_it_has_all_members() {
    for seed in effort::sample(0..8) {
        let mut c = Cluster::new(12, seed);
        (2..12).for_each(|i| c.join(i));
        c.h.run(secs(30));
        assert!(c.h.site(1).has_synced() && !c.h.site(12).has_synced());
        c.join(12);
        c.until(secs(5), |c| c.h.site(12).has_synced()).expect("the joiner syncs");
        assert_eq!(
            c.h.site(12).members().filter(|member| member.is_live()).count(),
            12,
            "seed {seed}"
        );
    }
}

/// Otherwise joiners could hand the member on until all its tombstones have expired.
#[test]
fn joiner_does_not_get_a_suspect_that_a_sync_has_reported_as_dead() {
    let mut c = Cluster::new(4, 5);
    for node in [2, 3] {
        c.h.turn(node, |s, cx| s.join(cx, &contacts([1])));
    }
    c.h.run(secs(5));
    let from = Origin { peer: Some(c.id(2)), path: Path::new(2, Some(StreamId(99))) };
    let death = Update::Dead { peer: c.id(3), incarnation: 0, by: c.id(2) };
    c.h.kill(2);
    c.h.kill(3);
    c.h.turn(1, |s, cx| s.on_message(cx, from, Message::Update(death)));
    c.h.turn(4, |s, cx| s.join(cx, &contacts([1])));
    c.until(secs(5), |c| c.sees(4, 2).is_some()).expect("the node joins");
    assert_eq!(c.sees(1, 3), Some(Status::Suspect));
    assert_eq!(c.sees(4, 3), None);
}
