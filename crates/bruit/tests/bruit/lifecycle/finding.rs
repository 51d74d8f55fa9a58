//! How simulated nodes find or form their cluster.

use super::agents::{Agents, STEP, secs};
use crate::effort;
use bruit::Profile;
use bruit::lifecycle::{Phase, Wait};
use bruit::stacks::Stack;
use bruit::stacks::kv::Mutation;
use bruit::stacks::lifecycle::Seed;
use bruit::testkit::{Cluster, Links};
use std::time::Duration;

#[test]
fn rebuilt_seed_is_found_before_it_forms_a_cluster() {
    let removals: [fn(&mut Cluster); 3] = [
        |cluster| cluster.leave(0),
        |cluster| cluster.world().unplug(0),
        |cluster| {
            cluster.kill(0);
            cluster.command(1, |stack, cx| stack.force_leave(cx, "node-000", true)).unwrap();
        },
    ];
    for (seed, (n, remove)) in
        (0..).zip(effort::sample([2, 3, 20]).flat_map(|n| removals.map(|remove| (n, remove))))
    {
        let mut agents = Agents::star(n, seed);
        let put =
            [Mutation { key: "k".into(), value: Some(b"v".to_vec()), ttl: None, only_if: None }];
        agents.cluster.command(1, |stack, cx| stack.write(cx, &put, None)).unwrap().unwrap();
        remove(&mut agents.cluster);
        agents.cluster.run(secs(700));
        agents.cluster.world().set_links(Links { udp_loss_ppm: 100_000, ..Links::default() });
        agents.cluster.wipe(0);
        agents.restart(0);
        for _ in 0..2_000 {
            agents.cluster.run(STEP);
            let is_member = agents.phase(0) == Phase::Member;
            let stack = agents.cluster.protocol(0);
            assert!(
                !is_member || stack.swim().members().filter(|member| member.is_live()).count() == n,
                "seed {seed}"
            );
            assert!(
                stack.kv().unwrap().get("k").ok().is_none_or(|row| row.is_some()),
                "seed {seed}"
            );
        }
        assert!(agents.cluster.protocol(0).kv().unwrap().is_ready(), "seed {seed}");
    }
}

#[test]
fn seed_that_is_rebuilt_at_once_is_found_despite_heavy_loss() {
    let is_found = |seed: &u64| {
        let mut agents = Agents::star(4, *seed);
        agents.cluster.world().set_links(Links { udp_loss_ppm: 400_000, ..Links::default() });
        agents.cluster.kill(0);
        agents.cluster.wipe(0);
        agents.restart(0);
        agents.until_members([0]);
        agents.cluster.protocol(0).swim().members().count() > 1
    };
    assert_eq!((0..40).filter(|seed| !is_found(seed)).collect::<Vec<_>>(), [0u64; 0]);
}

#[test]
fn seed_that_is_rebuilt_at_once_is_found_with_long_probe_periods() {
    for seed in effort::sample(0..20) {
        let mut agents =
            Agents::with_profile(Profile::Wan, vec![vec![], vec![0], vec![0]], 1, seed);
        agents.until_members(0..3);
        agents.cluster.run(secs(10) + Duration::from_millis(250 * seed));
        agents.cluster.kill(0);
        agents.cluster.wipe(0);
        agents.restart(0);
        agents.until_members([0]);
        assert_eq!(agents.cluster.protocol(0).swim().members().count(), 3, "seed {seed}");
    }
}

#[test]
fn a_sole_survivor_calls_its_seed_long_before_it_has_probed_it() {
    for seed in effort::sample(0..5) {
        let mut agents = Agents::star(20, seed);
        for i in 0..19 {
            agents.cluster.world().unplug(i);
        }
        agents.cluster.run(secs(8));
        agents.cluster.wipe(0);
        agents.restart(0);
        agents.cluster.run(Duration::from_millis(2_500));
        assert!(
            agents.phase(0) == Phase::Searching || agents.cluster.members(0).len() > 1,
            "seed {seed}"
        );
    }
}

#[test]
fn nodes_that_leave_together_do_not_wait_for_each_other() {
    let mut agents = Agents::star(2, 1);
    for i in 0..2 {
        agents.cluster.leave(i);
    }
    agents.cluster.run(secs(20));
    let has_seen_leave = |i: &u32| {
        agents.cluster.members(*i).iter().all(|member| member.status == bruit::Status::Left)
    };
    let last = (0..2).find(has_seen_leave).expect("one node has seen the other leave");
    agents.restart(last);
    assert!(agents.until_members([last]) < secs(3));
}

#[test]
fn nodes_that_are_each_others_seeds_form_a_cluster() {
    for seeds in
        [vec![vec![1], vec![0]], vec![vec![1], vec![2], vec![0]], vec![(0..20).collect(); 20]]
    {
        let n = seeds.len() as u32;
        assert!(Agents::new(seeds, 1, 1).until_members(0..n) < secs(4), "{n} nodes");
    }
}

#[test]
fn a_seed_that_is_searching_confirms_nobody() {
    let mut agents = Agents::new(vec![vec![], vec![0], vec![1], vec![2]], 1, 1);
    agents.cluster.kill(0);
    agents.cluster.run(secs(600));
    assert_eq!(
        [1, 2, 3].map(|i| agents.wait(i)),
        [Wait::Seeds, Wait::SeedsSearching, Wait::SeedsSearching].map(Some)
    );
    agents.cluster.command(1, Stack::bootstrap);
    assert!(agents.until_members(1..4) < secs(1));
}

#[test]
fn joiners_that_ask_each_other_first_find_the_member_beside_a_silent_seed() {
    for seed in effort::sample(0..10) {
        let mut agents = Agents::new(vec![vec![], vec![], vec![3, 0, 1], vec![2, 0, 1]], 1, seed);
        for i in 0..2 {
            agents.cluster.kill(i);
        }
        agents.cluster.run(secs(5));
        agents.restart(0);
        assert!(agents.until_members([0, 2, 3]) < secs(15), "seed {seed}");
    }
}

#[test]
fn a_node_that_was_paused_for_days_during_its_search_joins_promptly() {
    let mut agents = Agents::new(vec![vec![], vec![0]], 1, 1);
    agents.cluster.kill(0);
    agents.cluster.run(secs(5));
    agents.cluster.world().pause(1, secs(200_000));
    agents.cluster.world().run(secs(200_005));
    agents.restart(0);
    assert!(agents.until_members(0..2) < secs(10));
}

#[test]
fn nodes_that_met_only_while_searching_do_not_resume() {
    let mut agents = Agents::new(vec![vec![0, 1, 2]; 3], 1, 1);
    agents.cluster.kill(0);
    agents.cluster.run(secs(10));
    for i in [1, 2] {
        agents.restart(i);
    }
    agents.cluster.run(secs(60));
    assert_eq!([1, 2].map(|i| agents.wait(i)), [Some(Wait::Seeds); 2]);
}

#[test]
fn bootstrap_expect_delays_only_a_new_cluster() {
    let mut agents = Agents::new(vec![vec![], vec![0], vec![0]], 3, 1);
    agents.cluster.kill(2);
    agents.cluster.run(secs(60));
    assert_eq!([0, 1].map(|i| agents.wait(i)), [Some(Wait::Nodes { met: 2, expected: 3 }); 2]);
    assert_eq!(agents.cluster.protocol(0).kv().unwrap().id(), 0);
    agents.restart(2);
    agents.until_members(0..3);
    agents.cluster.run(secs(10));
    agents.cluster.kill(0);
    for i in [1, 2] {
        agents.restart(i);
    }
    assert!(agents.until_members(1..3) < secs(5));
}

#[test]
fn a_cluster_is_on_disk_when_it_is_reported() {
    for (seed, survivor) in (0..20).zip([0, 1].into_iter().cycle()) {
        let mut agents = Agents::new(vec![vec![], vec![0]], 1, seed);
        agents.cluster.kill(1);
        agents.cluster.run(secs(5));
        agents.restart(1);
        agents.until_members([1]);
        for i in 0..2 {
            agents.cluster.world().unplug(i);
        }
        agents.restart(survivor);
        agents.cluster.run(secs(30));
        assert_eq!(agents.phase(survivor), Phase::CutOff, "seed {seed}");
    }
}

#[test]
fn a_full_disk_does_not_keep_nodes_from_their_cluster() {
    let mut agents = Agents::new(vec![vec![], vec![0]], 1, 1);
    for i in 0..2 {
        agents.cluster.world().disk(i).set_full(true);
    }
    assert!(agents.until_members(0..2) < secs(5));
}

#[test]
fn a_newcomer_does_not_end_the_wait_for_a_failed_members_data() {
    let mut agents = Agents::new(vec![vec![], vec![0], vec![0]], 1, 1);
    agents.cluster.kill(2);
    agents.cluster.run(secs(10));
    let put = [Mutation { key: "k".into(), value: Some(b"v".to_vec()), ttl: None, only_if: None }];
    agents.cluster.command(1, |stack, cx| stack.write(cx, &put, None)).unwrap().unwrap();
    agents.cluster.kill(0);
    agents.cluster.wipe(0);
    agents.cluster.run(secs(10));
    agents.restart(0);
    while agents.cluster.protocol(0).swim().members().count() == 1 {
        agents.cluster.run(Duration::from_micros(100));
    }
    agents.cluster.kill(1);
    agents.cluster.run(secs(20));
    agents.restart(2);
    agents.cluster.run(secs(60));
    assert_eq!([0, 2].map(|i| agents.cluster.protocol(i).kv().unwrap().id()), [0, 0]);
    agents.cluster.command(0, |stack, cx| stack.force_leave(cx, "node-001", false)).unwrap();
    agents.cluster.run(secs(20));
    assert!([0, 2].into_iter().all(|i| agents.cluster.protocol(i).kv().unwrap().is_ready()));
}

#[test]
fn calls_to_a_missing_seed_do_not_grow_with_the_cluster() {
    let mut agents = Agents::star(40, 1);
    let packets = |agents: &mut Agents| {
        let before = agents.cluster.world().total_traffic().packets;
        agents.cluster.run(secs(60));
        (agents.cluster.world().total_traffic().packets - before) / 60
    };
    let idle = packets(&mut agents);
    agents.cluster.leave(0);
    agents.cluster.run(secs(30));
    let missing = packets(&mut agents);
    assert!(
        (idle..idle + 8).contains(&missing),
        "{missing} packets a second without the seed, and {idle} with it"
    );
}

#[test]
fn a_removed_member_ends_the_wait_although_its_host_is_silent() {
    let mut agents = Agents::star(3, 1);
    for i in 0..3 {
        agents.cluster.world().unplug(i);
    }
    agents.restart(2);
    agents.cluster.run(secs(5));
    for name in ["node-000", "node-001"] {
        agents.cluster.command(2, |stack, cx| stack.force_leave(cx, name, false)).unwrap();
    }
    agents.cluster.run(secs(1));
    let now = agents.cluster.world().monotonic(2);
    assert_eq!(agents.cluster.protocol(2).unready(now), []);
}

#[test]
fn joiners_do_not_cut_the_last_survivor_off() {
    let mut agents = Agents::star(3, 1);
    for i in [1, 2] {
        agents.cluster.world().unplug(i);
    }
    agents.cluster.run(secs(30));
    for name in ["node-001", "node-002"] {
        agents.cluster.command(0, |stack, cx| stack.force_leave(cx, name, false)).unwrap();
    }
    for i in [1, 2] {
        agents.cluster.wipe(i);
        agents.restart(i);
    }
    for _ in 0..3_000 {
        agents.cluster.run(Duration::from_millis(1));
        assert_eq!(agents.phase(0), Phase::Member);
    }
}

#[test]
fn a_seed_with_a_slow_lookup_listens_until_its_peers_can_have_found_it() {
    let mut agents = Agents::new(vec![vec![0]], 1, 1);
    agents.cluster.restart(0);
    agents.cluster.run(secs(3));
    let own = vec![agents.cluster.world().address(0)];
    let seeds = [Seed { own, is_name: true, is_complete: true, ..Seed::default() }];
    agents.cluster.command(0, |stack, cx| stack.report_seeds(cx, &seeds));
    // A peer's lookup that began just too early, the interval, and its next lookup end 8 s after
    // the start.
    assert!(agents.until_members([0]) > secs(6));
}
