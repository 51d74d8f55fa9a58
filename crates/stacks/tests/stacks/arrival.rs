//! A member without endpoint state does not delay the features that wait for the state of all
//! members.

use crate::effort;
use crate::fixtures::{services, web};
use bruit_cluster::{Cluster, MS, Process, SECOND, id, lossy_udp};
use bruit_proto::{Duration, Wire};
use bruit_sim::Direction;
use bruit_stacks::parts::{RingPart, ServicesPart};
use bruit_stacks::ring_membership::RingStatus;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The first nodes run services, the store and the ring.
const AGENTS: u32 = 2;

/// What the other nodes run.
#[derive(Clone, Copy)]
enum Others {
    NoState,
    OnlyStore,
}

fn mixed(n: u32, seed: u64, others: Others) -> Cluster {
    let node = move |process: Process| match others {
        _ if process.host < AGENTS => process.agent(|parts| {
            parts.services = Some(ServicesPart::new(vec![web()]));
            let status = Some(RingStatus::Ready);
            parts.ring =
                Some(RingPart { config: Arc::default(), status, listener: Box::new(|_| {}) });
        }),
        Others::NoState => process.library(|_| {}),
        Others::OnlyStore => process.library(|parts| parts.kv = Some(process.replica())),
    };
    Cluster::builder(n).seed(seed).encrypted(false).nodes(node).settled()
}

/// Restarts an agent. Returns the time until none of its features waits for a member.
fn restart(cluster: &mut Cluster) -> Duration {
    cluster.restart(1);
    let is_served = |cluster: &mut Cluster| {
        let now = cluster.monotonic(1);
        let stack = cluster.protocol(1);
        assert!(
            stack.catalog().is_err() || cluster.lists(1, "web", 0),
            "the first list is complete"
        );
        stack.readiness(now).is_ok()
            && stack.is_ring_synced(now)
            && stack.members_awaited_by_kv(now).is_empty()
    };
    cluster.poll(10 * MS, 30 * SECOND, is_served).expect("the agent serves")
}

/// Returns whether node 2 is asked for its state during `span`.
fn is_asked(cluster: &mut Cluster, span: Duration) -> bool {
    let mut query = Vec::new();
    bruit_stacks::lifecycle::Message::StateQuery {
        session: cluster.protocol(2).swim().me().record.session(),
    }
    .encode(&mut query);
    let is_asked = Rc::new(Cell::new(false));
    let flag = Rc::clone(&is_asked);
    cluster.tap(move |_, _, _, packet| {
        flag.set(flag.get() || packet.windows(query.len()).any(|bytes| bytes == query))
    });
    cluster.run(span);
    is_asked.get()
}

#[test]
fn members_without_state_do_not_delay_a_restarted_agent() {
    for (n, others) in [(3, Others::NoState), (30, Others::NoState), (3, Others::OnlyStore)] {
        let elapsed = restart(&mut mixed(n, 1, others));
        assert!(elapsed < SECOND, "{n} nodes: {elapsed:?}");
    }
}

#[test]
fn lost_queries_and_answers_are_repeated() {
    for seed in effort::sample(0..16) {
        let mut cluster = mixed(6, seed, Others::NoState);
        cluster.set_links(lossy_udp(20));
        let elapsed = restart(&mut cluster);
        assert!(elapsed < 6 * SECOND, "seed {seed}: {elapsed:?}");
    }
}

#[test]
fn a_member_whose_udp_is_blocked_answers_over_tcp() {
    let mut cluster = mixed(3, 1, Others::NoState);
    cluster.block_udp(2, Direction::Both);
    let elapsed = restart(&mut cluster);
    assert!(elapsed < 6 * SECOND, "{elapsed:?}");
}

#[test]
fn a_member_that_never_answers_is_awaited_until_the_timeout() {
    let mut cluster = mixed(3, 1, Others::NoState);
    // The member stays alive through indirect probes.
    cluster.cut(2, 1);
    let elapsed = restart(&mut cluster);
    assert!((10 * SECOND..13 * SECOND).contains(&elapsed), "{elapsed:?}");
    assert!(!is_asked(&mut cluster, 30 * SECOND));
}

#[test]
fn an_agent_that_receives_no_state_lists_no_services() {
    let agent = |process: Process| {
        process.agent(|parts| parts.services = Some(ServicesPart::new(services(8))))
    };
    let mut cluster = Cluster::builder(4).seed(1).nodes(agent).settled();
    cluster.set_path_mtu(1, 1_000);
    cluster.restart(1);
    let has_list = |cluster: &mut Cluster| cluster.protocol(1).catalog().is_ok();
    assert_eq!(cluster.poll(100 * MS, 60 * SECOND, has_list), None);
    assert_eq!(cluster.protocol(1).swim().members().filter(|it| it.is_live()).count(), 4);
    cluster.heal();
    cluster.poll(10 * MS, 30 * SECOND, has_list).expect("the agent lists services");
    assert!(cluster.lists(1, "web", 0));
}

#[test]
fn only_a_new_process_is_asked() {
    let mut cluster = mixed(4, 1, Others::NoState);
    assert!(!is_asked(&mut cluster, 60 * SECOND));
    cluster.restart(2);
    assert!(is_asked(&mut cluster, 2 * SECOND));
    assert!(!is_asked(&mut cluster, 60 * SECOND));
}

#[test]
fn a_failed_member_without_state_may_hold_data_only_if_it_ran_the_store() {
    for (others, expected) in [(Others::NoState, vec![]), (Others::OnlyStore, vec![(id(2), true)])]
    {
        let mut cluster = mixed(3, 1, others);
        cluster.kill(2);
        cluster.run(20 * SECOND);
        assert_eq!(cluster.protocol(0).members_awaited_by_kv(cluster.monotonic(0)), expected);
    }
}
