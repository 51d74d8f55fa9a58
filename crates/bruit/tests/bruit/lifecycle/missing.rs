//! Members that are gone without having left: who knows of them, who waits for them, and what ends
//! that.

use super::agents::{Agents, secs};
use crate::effort;
use bruit::lifecycle::{Phase, Wait};
use bruit::testkit::Links;
use bruit::{Member, PeerId, Status};
use std::time::Duration;

const TWO_DAYS: Duration = Duration::from_secs(48 * 3600);

/// Returns a cluster of the nodes 0 to 2. Nodes 3 and 4 have not run yet, and their seeds are node
/// 2 and each other.
fn three_of_five(bootstrap_expect: u32, seed: u64) -> Agents {
    let seeds = [vec![vec![0, 1, 2]; 3], vec![vec![4, 3, 2]; 2]].concat();
    let mut agents = Agents::new(seeds, bootstrap_expect, seed);
    for i in [3, 4] {
        agents.cluster.world().unplug(i);
    }
    agents.until_members(0..3);
    agents.cluster.run(secs(10));
    agents
}

fn listed(agents: &mut Agents, node: u32, name: &str) -> Option<Member> {
    agents.cluster.protocol(node).swim().member(PeerId::named(name)).cloned()
}

/// Lets two days pass in one step.
fn skip_two_days(agents: &mut Agents) {
    let world = agents.cluster.world();
    for i in 0..world.len() {
        if world.is_up(i) {
            world.pause(i, TWO_DAYS);
        }
    }
    world.run(TWO_DAYS + secs(90));
}

#[test]
fn a_joiner_lists_dead_members_with_their_age_and_can_remove_them() {
    for seed in effort::sample(0..10) {
        let mut agents = three_of_five(3, seed);
        // The removal must name the member's incarnation, which this raises.
        agents.restart(0);
        agents.cluster.run(secs(10));
        agents.cluster.world().unplug(0);
        agents.cluster.run(secs(100));
        agents.cluster.world().set_links(Links { udp_loss_ppm: 200_000, ..Links::default() });
        agents.restart(3);
        agents.until_members([3]);
        let dead = listed(&mut agents, 3, "node-000").unwrap_or_else(|| panic!("seed {seed}"));
        let age = dead.status_age(agents.cluster.world().monotonic(3));
        assert!(
            dead.status == Status::Dead && (secs(85)..secs(105)).contains(&age),
            "seed {seed}: {age:?}"
        );

        agents.cluster.world().set_links(Links::default());
        agents.cluster.command(3, |stack, cx| stack.force_leave(cx, "node-000", false)).unwrap();
        agents.cluster.run(secs(5));
        assert!(
            (1..4).all(|i| listed(&mut agents, i, "node-000").unwrap().status == Status::Left),
            "seed {seed}"
        );
    }
}

#[test]
fn newcomers_confirm_a_node_that_is_cut_off_once_enough_nodes_have_met() {
    for (seed, restarts) in (0..10).zip([false, true].into_iter().cycle()) {
        let mut agents = three_of_five(3, seed);
        agents.cluster.partition(&[2, 3, 4]);
        agents.cluster.run(secs(60));
        if restarts {
            agents.restart(2);
        }
        agents.restart(3);
        agents.cluster.run(secs(60));
        assert_eq!(
            [2, 3].map(|i| agents.phase(i)),
            [Phase::CutOff, Phase::Searching],
            "seed {seed}"
        );
        agents.restart(4);
        assert!(agents.until_members(2..5) < secs(10), "seed {seed}");
        agents.cluster.heal();
        agents.cluster.run(secs(15));
        assert_eq!(
            agents.cluster.members(4).iter().filter(|member| member.is_live()).count(),
            5,
            "seed {seed}"
        );
    }
}

#[test]
fn a_newcomer_that_reaches_the_missing_members_joins_them() {
    let mut agents = three_of_five(1, 1);
    for other in [0, 1] {
        agents.cluster.world().cut(2, other);
        agents.cluster.world().cut(other, 2);
    }
    agents.cluster.run(secs(60));
    assert_eq!(agents.phase(2), Phase::CutOff);
    agents.restart(3);
    agents.until_members([3]);
    assert!(
        ["node-000", "node-001"].iter().all(|name| listed(&mut agents, 3, name).unwrap().is_live())
    );
}

#[test]
fn a_node_stays_cut_off_for_days_and_across_a_restart() {
    let mut agents = three_of_five(1, 1);
    agents.cluster.partition(&[2]);
    agents.cluster.run(secs(60));
    for _ in 0..2 {
        skip_two_days(&mut agents);
        assert_eq!(agents.wait(2), Some(Wait::Members));
        assert_eq!(
            listed(&mut agents, 2, "node-000").map(|member| member.status),
            Some(Status::Dead)
        );
        agents.restart(2);
    }
    agents.cluster.heal();
    agents.until_members(0..3);
}

#[test]
fn a_node_that_was_cut_off_is_found_after_all_that_knew_it_were_replaced() {
    let mut agents = three_of_five(1, 1);
    agents.cluster.partition(&[0]);
    agents.cluster.run(secs(60));
    skip_two_days(&mut agents);
    for (new, old) in [(3, 1), (4, 2)] {
        agents.restart(new);
        agents.until_members([new]);
        agents.cluster.run(secs(5));
        agents.cluster.leave(old);
        agents.cluster.run(secs(15));
    }
    assert_eq!(listed(&mut agents, 4, "node-000"), None);
    agents.cluster.heal();
    assert!(agents.until_members([0]) < secs(10));
}

#[test]
fn a_returning_node_does_not_miss_members_whose_leave_only_the_history_shows() {
    let mut agents = three_of_five(1, 1);
    agents.cluster.world().unplug(0);
    agents.cluster.run(secs(30));
    for (old, new) in [(1, 3), (2, 4)] {
        agents.cluster.leave(old);
        agents.cluster.run(secs(15));
        agents.restart(new);
        agents.until_members([new]);
        agents.cluster.run(secs(10));
    }
    agents.restart(0);
    agents.cluster.run(secs(20));
    assert_eq!(agents.phase(0), Phase::Member);
    assert_eq!(agents.cluster.protocol(0).swim().missing().iter().count(), 0);
}

#[test]
fn members_that_are_no_longer_listed_can_be_given_up() {
    let mut agents = three_of_five(1, 1);
    agents.cluster.world().unplug(0);
    agents.cluster.run(secs(60));
    skip_two_days(&mut agents);
    assert_eq!(
        agents.cluster.command(1, |stack, cx| stack.give_up_missing(cx, false)),
        ["node-000"]
    );
    agents.cluster.run(secs(5));
    assert_eq!(agents.cluster.protocol(2).swim().missing().iter().count(), 0);
}

#[test]
fn the_node_that_stopped_last_does_not_resume_alone_while_its_seeds_are_silent() {
    let remedies: [fn(&mut Agents); 2] = [
        |agents| agents.restart(0),
        |agents| _ = agents.cluster.command(2, |stack, cx| stack.give_up_missing(cx, false)),
    ];
    for remedy in remedies {
        let mut agents = three_of_five(3, 1);
        for i in 0..3 {
            agents.cluster.leave(i);
            agents.cluster.run(secs(15));
        }
        agents.restart(2);
        agents.cluster.run(secs(60));
        skip_two_days(&mut agents);
        assert_eq!(agents.wait(2), Some(Wait::Members));
        remedy(&mut agents);
        assert!(agents.until_members([2]) < secs(5));
    }
}
