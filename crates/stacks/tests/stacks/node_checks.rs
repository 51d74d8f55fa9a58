//! The checks of a restarting node stay listed for as long as its instances.

use crate::effort;
use crate::fixtures::{omit_state, services};
use bruit_cluster::{Cluster, MS, Process, SECOND, lossy_udp, name};
use bruit_stacks::parts::{Parts, ServicesPart};
use bruit_stacks::service::{NodeCheck, Status};

const RESTARTED: u32 = 1;
const PEERS: [u32; 3] = [0, 2, 3];

/// Crashes and starts a node with `count` instances and a check. `adjust` changes its new process.
fn restarted(seed: u64, count: usize, adjust: fn(&mut Parts)) -> Cluster {
    let node = move |process: Process, adjust: fn(&mut Parts)| {
        process.agent(|parts| {
            parts.kv = None;
            if process.host == RESTARTED {
                parts.services = Some(ServicesPart::new(services(count)));
                parts.node_checks = vec![NodeCheck::new("disk", Status::Passing, "")];
                adjust(parts);
            }
        })
    };
    let hosts = Cluster::builder(4).seed(seed).encrypted(false);
    let mut cluster = hosts.nodes(move |process| node(process, |_| {})).settled();
    cluster.set_nodes(move |process| node(process, adjust));
    cluster.restart(RESTARTED);
    cluster
}

fn checks(cluster: &Cluster, i: u32) -> Vec<Status> {
    let catalog = cluster.protocol(i).catalog().unwrap();
    catalog.node_checks(&name(RESTARTED)).iter().map(|check| check.status).collect()
}

#[test]
fn new_results_replace_the_previous_ones_without_a_gap() {
    for seed in effort::sample(0..8) {
        for (count, loss) in [(1, 0), (64, 0), (16, 10)] {
            let mut cluster =
                restarted(seed, count, |parts| parts.node_checks[0].status = Status::Warning);
            cluster.set_links(lossy_udp(loss));
            cluster
                .poll(MS / 10, 10 * SECOND, |cluster| {
                    let listed = PEERS.map(|i| checks(cluster, i));
                    assert!(
                        listed.iter().all(|it| it.len() == 1),
                        "seed {seed}, {count}: {listed:?}"
                    );
                    listed == [[Status::Warning]; 3]
                })
                .expect("the new results arrive");
        }
    }
}

#[test]
fn checks_that_the_new_process_lacks_go_as_soon_as_its_state_has_arrived() {
    for count in [1, 64] {
        let mut cluster = restarted(1, count, |parts| parts.node_checks.clear());
        cluster.run(2 * SECOND);
        assert!(
            PEERS
                .iter()
                .all(|i| checks(&cluster, *i).is_empty() && cluster.lists(*i, "web", RESTARTED))
        );
    }
}

#[test]
fn checks_go_with_the_instances_if_no_new_state_arrives() {
    let mut cluster = restarted(1, 1, omit_state);
    cluster
        .poll(MS, 20 * SECOND, |cluster| {
            let has_checks = PEERS.map(|i| !checks(cluster, i).is_empty());
            assert_eq!(has_checks, PEERS.map(|i| cluster.lists(i, "web", RESTARTED)));
            has_checks == [false; 3]
        })
        .expect("the wait for the state ends");
}
