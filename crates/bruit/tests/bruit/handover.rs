//! Handovers during concurrent changes of the ring. The example `cache` tests them with data.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::effort;
use crate::network::{SECOND, start, start_all};
use bruit::ring::{Health, RingSnapshot, RingStatus};
use bruit::testkit::for_each_seed;
use bruit::{Builder, CallError, Node};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::time::sleep;

fn ready(builder: Builder) -> Builder {
    builder.ring(Default::default()).ring_status(RingStatus::Ready)
}

/// Returns the names of the members that receive slots from `node`, joined into one string.
fn receivers(node: &Node, plan: &RingSnapshot) -> String {
    let moves = plan.moves(1).into_iter().filter(|moved| moved.from == Some(node.name().into()));
    moves
        .map(|moved| plan.get(moved.to).unwrap().name())
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

#[test]
fn nodes_that_leave_together_plan_nothing_for_each_other() {
    for_each_seed(effort::sample(0..4), async |network| {
        let [_a, _b, c, d] = start_all(&network, ready).await;
        network.set_packet_loss(0.05);
        let leave = async |node: &Node| {
            let check =
                |plan: Arc<RingSnapshot>| async move { assert_eq!(receivers(node, &plan), "ab") };
            node.ring().leave(5 * SECOND, check).await
        };
        assert_eq!(tokio::join!(leave(&c), leave(&d)), (Ok(()), Ok(())));
    });
}

#[test]
fn a_transfer_runs_again_after_each_change_of_the_plan() {
    for_each_seed(effort::sample(0..2), async |network| {
        let [a, b, _c, _d] = start_all(&network, ready).await;
        let plans = Mutex::new(Vec::new());
        let transfer = |plan: Arc<RingSnapshot>| {
            plans.lock().unwrap().push(receivers(&b, &plan));
            async {
                sleep(20 * SECOND).await;
                true
            }
        };
        let changes = async {
            sleep(2 * SECOND).await;
            let e = start(&network, "e", ready).await;
            sleep(2 * SECOND).await;
            network.host("c").crash().await;
            sleep(10 * SECOND).await;
            a.ring().set_status(RingStatus::Leaving).await.unwrap();
            sleep(2 * SECOND).await;
            network.host("d").crash().await;
            (e, start(&network, "d", ready).await)
        };
        let ring = b.ring();
        let (outcome, _nodes) = tokio::join!(ring.hand_over(120 * SECOND, transfer), changes);
        assert_eq!(outcome, Ok(()));
        let plans = plans.into_inner().unwrap();
        assert_eq!(plans[..4], ["acd", "acde", "ade", "de"]);
        assert!(
            plans.len() > 4 && plans.last().unwrap() == "de",
            "the restarted receiver is served again: {plans:?}"
        );
    });
}

#[test]
fn slots_are_given_up_if_every_transfer_fails() {
    for_each_seed(0..1, async |network| {
        let [_a, b] = start_all(&network, ready).await;
        let mut attempts = 0;
        let transfer = |_| {
            attempts += 1;
            async { false }
        };
        let late = CallError::SlotsNotHandedOver { timeout: 2 * SECOND };
        assert_eq!(b.ring().hand_over(2 * SECOND, transfer).await, Err(late));
        assert!(attempts > 4);
        assert_eq!(b.ring().role().unwrap().wanted, RingStatus::Left);
    });
}

#[test]
fn a_handover_ends_when_its_node_stops() {
    for_each_seed(0..1, async |network| {
        let [_a, b, c] = start_all(&network, ready).await;
        for (node, delay) in [(b, SECOND / 10), (c, SECOND)] {
            let ring = node.ring();
            let stop = async {
                sleep(delay).await;
                node.stop().await;
            };
            let (outcome, ()) =
                tokio::join!(ring.hand_over(60 * SECOND, |_| async { false }), stop);
            assert_eq!(outcome, Err(bruit::Stopped.into()));
        }
    });
}

#[test]
fn a_handover_ends_with_its_process_and_a_drain_does_not() {
    for_each_seed([1], async |network| {
        let restart = async |previous: Option<Node>| {
            if let Some(previous) = previous {
                previous.leave().await.unwrap();
            }
            let builder = ready(Node::bind("0.0.0.0:7946").name("a").data_dir("data"));
            let node = network.host("a").run(builder.start()).await.unwrap();
            sleep(20 * SECOND).await;
            node
        };
        let mut node = restart(None).await;
        node.ring().hand_over(SECOND, |_| async { true }).await.unwrap();
        node = restart(Some(node)).await;
        assert!(node.ring().route("key").is_ok());

        // The handover is cancelled, and its deadline gives the slots up.
        let ring = node.ring();
        _ = tokio::time::timeout(SECOND, ring.leave(5 * SECOND, |_| std::future::pending())).await;
        sleep(20 * SECOND).await;
        assert_eq!(ring.health(), Ok(Health::Unowned));
        assert!(node.metrics().await.unwrap().contains("{check=\"ring_owned\"} 0"));
        node = restart(Some(node)).await;
        assert!(node.ring().route("key").is_ok());

        node.ring().drain("a", 60 * SECOND).await.unwrap();
        node.ring().hand_over(SECOND, |_| async { true }).await.unwrap();
        sleep(60 * SECOND).await;
        node = restart(Some(node)).await;
        assert_eq!(node.ring().role().unwrap().wanted, RingStatus::Left);
    });
}
