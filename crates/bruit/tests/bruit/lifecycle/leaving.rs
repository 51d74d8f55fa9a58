//! A leave hands the data over or reports that it could not, for a `Node` and in the test kit's
//! `Cluster`.

use crate::effort;
use crate::nodes::named;
use crate::simulation::in_simulation;
use crate::wait::TIMEOUT;
use bruit::kv::Config;
use bruit::lifecycle::Phase;
use bruit::testkit::{Cluster, converged};
use bruit::{CallError, Node, Partition, Stopped};
use std::time::Duration;

/// Returns two nodes. The second is cut off, and holds a write that the first lacks.
async fn cut_off_writer() -> (Node, Node) {
    let a = named("a").kv(Config::default()).start().await.unwrap();
    let b =
        named("b").kv(Config::default()).seeds([a.local_addr().to_string()]).start().await.unwrap();
    b.kv().ready(TIMEOUT).await.unwrap();
    b.faults().partition(Partition::Everyone).await.unwrap();
    b.kv().put("k", "v").await.unwrap();
    (a, b)
}

#[test]
fn leave_that_loses_a_write_fails() {
    in_simulation(async || {
        let (_a, b) = cut_off_writer().await;
        assert!(matches!(
            b.try_leave(Duration::from_millis(300)).await,
            Err(CallError::NotHandedOver { .. })
        ));
        b.kv().put("k", "still accepted").await.unwrap();
        assert!(matches!(b.leave().await, Err(CallError::NotHandedOver { .. })));
        assert!(!b.is_running() && b.lifecycle().handover_failed);
    });
}

#[test]
fn cancelled_leave_runs_to_its_end() {
    in_simulation(async || {
        let (_a, b) = cut_off_writer().await;
        assert!(tokio::time::timeout(Duration::ZERO, b.leave()).await.is_err());
        assert_eq!(
            tokio::time::timeout(TIMEOUT, b.wait_for_lifecycle(|_| false)).await,
            Ok(Err(Stopped))
        );
        assert_eq!(b.lifecycle().phase, Phase::Left);
    });
}

/// Returns three simulated nodes. The last is cut off, and holds a write that the others lack.
fn simulated_cut_off_writer(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(3).seed(seed).kv(Config::default());
    for i in 0..3 {
        cluster.node(i).kv().ready(TIMEOUT).unwrap();
    }
    cluster.partition(&[2]);
    cluster.node(2).kv().put("k", "v").unwrap();
    cluster
}

#[test]
fn simulated_leave_hands_over_and_stops() {
    for seed in effort::sample(0..5) {
        let mut cluster = simulated_cut_off_writer(seed);
        cluster.leave(2);
        cluster.run(Duration::from_secs(1));
        cluster.heal();
        cluster.run_until(|world| !world.is_up(2) && converged(world)).expect("the node stops");
        cluster.run(Duration::from_secs(5));
        assert!(cluster.node(0).kv().get("k").unwrap().is_some(), "seed {seed}");
        assert!(!cluster.node(2).lifecycle().unwrap().handover_failed);
        assert_eq!(cluster.members(2).len(), 3, "the final state stays readable");
    }
}

#[test]
fn simulated_leave_reports_a_failed_handover() {
    let mut cluster = simulated_cut_off_writer(1);
    assert!(matches!(
        cluster.node(2).try_leave(Duration::from_secs(1)),
        Err(CallError::NotHandedOver { .. })
    ));
    cluster.node(2).kv().put("k", "still accepted").unwrap();
    assert!(matches!(cluster.node(2).leave(), Err(CallError::NotHandedOver { .. })));
    assert!(!cluster.world().is_up(2));
}

#[test]
fn leave_that_reaches_nobody_is_reported() {
    let isolations = [None, Some(Duration::ZERO), Some(Duration::from_secs(60))];
    for (n, isolated_for) in
        [2, 3].into_iter().flat_map(|n| isolations.map(|isolation| (n, isolation)))
    {
        let mut cluster = Cluster::new(n);
        cluster.run_until(converged).expect("the cluster forms");
        cluster.run(Duration::from_secs(5));
        if let Some(duration) = isolated_for {
            cluster.partition(&[1]);
            cluster.run(duration);
        }
        assert_eq!(cluster.node(1).leave(), Ok(()));
        assert_eq!(
            cluster.node(1).lifecycle().unwrap().leave_unconfirmed,
            isolated_for.is_some(),
            "{n}, {isolated_for:?}"
        );
    }
}
