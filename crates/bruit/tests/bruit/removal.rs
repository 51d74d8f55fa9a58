//! Pruning all members that have left.

use crate::nodes::{join, named, start};
use crate::simulation::in_simulation;
use bruit::{CallError, Node, Operation};
use std::time::Duration;
use tokio::time::sleep;

const SETTLE_TIME: Duration = Duration::from_secs(5);

async fn joined(name: &str, seed: &Node) -> Node {
    let node = start(name).await;
    join(&node, seed).await;
    node
}

#[test]
fn a_newcomer_prunes_all_members_that_have_left_and_no_others() {
    in_simulation(async || {
        let first = start("first").await;
        let jobs: Vec<String> = (0..70).map(|i| format!("job-{i:02}")).collect();
        for name in jobs.iter().map(String::as_str).chain(["returned"]) {
            joined(name, &first).await.leave().await.unwrap();
        }
        let _returned = joined("returned", &first).await;
        let newcomer = joined("newcomer", &first).await;
        joined("crashed", &first).await.stop().await;
        sleep(4 * SETTLE_TIME).await;

        assert_eq!(newcomer.prune_left().await.unwrap(), jobs);
        assert_eq!(
            newcomer
                .history()
                .await
                .unwrap()
                .iter()
                .filter(|entry| entry.what == Operation::Prune)
                .count(),
            jobs.len()
        );
        sleep(SETTLE_TIME).await;
        let mut listed: Vec<String> =
            first.members().await.unwrap().iter().map(|member| member.name().to_owned()).collect();
        listed.sort_unstable();
        assert_eq!(listed, ["crashed", "first", "newcomer", "returned"]);
        assert_eq!(first.prune_left().await.unwrap(), [""; 0]);
    });
}

#[test]
fn a_node_without_its_cluster_prunes_nothing() {
    in_simulation(async || {
        let node = named("searching").bootstrap_expect(2).start().await.unwrap();
        assert!(matches!(node.prune_left().await, Err(CallError::NoCluster(_))));
    });
}
