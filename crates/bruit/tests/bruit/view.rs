//! Partial membership.

use crate::nodes::{address, count_live, named};
use crate::simulation::in_simulation;
use crate::wait::{self, TIMEOUT, until_event};
use bruit::{CallError, Coverage, Event, Filter, Membership, Node};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

async fn node(name: &str, membership: Membership, seeds: &[String]) -> Node {
    named(name).membership(membership).seeds(seeds).start().await.unwrap()
}

/// Waits until `holds` returns true for every node.
async fn until(nodes: &[Node], description: &str, holds: impl AsyncFn(&Node) -> bool) {
    let end = Instant::now() + TIMEOUT;
    for node in nodes {
        while !holds(node).await {
            assert!(Instant::now() < end, "{}: {description}", node.name());
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn has_neighbours(node: &Node) -> bool {
    // A node may have fewer than five neighbours if all other active views are full.
    node.view().await.unwrap().is_some_and(|view| !view.neighbours.is_empty())
}

/// Returns whether the active views, followed from `origin`, lead to exactly the nodes of
/// `survivors`.
async fn is_repaired(origin: &Node, survivors: &[Node]) -> bool {
    let (mut reached, mut pending) = (BTreeSet::from([origin.name().to_owned()]), vec![origin]);
    while let Some(node) = pending.pop() {
        for neighbour in node.view().await.unwrap().unwrap().neighbours {
            let Some(next) = survivors.iter().find(|node| node.name() == neighbour.name()) else {
                return false;
            };
            pending.extend(reached.insert(next.name().to_owned()).then_some(next));
        }
    }
    reached.len() == survivors.len()
}

#[test]
fn event_reaches_all_survivors_after_half_of_200_nodes_fail() {
    in_simulation(async || {
        let first = node("n0", Membership::Partial, &[]).await;
        let seeds = [address(&first)];
        let mut nodes = vec![first];
        for i in 1..200 {
            nodes.push(node(&format!("n{i}"), Membership::Partial, &seeds).await);
        }
        until(&nodes, "neighbours", has_neighbours).await;
        // The active view is bounded, and the passive view holds further nodes.
        let view = nodes[7].view().await.unwrap().unwrap();
        assert!(
            view.neighbours.len() <= 5 && view.reserve.len() > 5 && view.full.is_none(),
            "{view:?}"
        );
        assert!(count_live(&nodes[7]).await <= 6);
        drop(nodes.split_off(100));
        wait::until(async || is_repaired(&nodes[3], &nodes).await).await;
        let waited = nodes[3]
            .event_wait(Filter::all(), "deploy", "v1", Coverage::Count(100), TIMEOUT)
            .await
            .unwrap();
        assert!(waited.met && waited.covered == 100 && waited.missing.is_none(), "{waited:?}");
    });
}

#[tokio::test]
async fn departed_neighbour_is_reported_as_left() {
    let one = node("one", Membership::Partial, &[]).await;
    let mut events = one.events();
    let two = node("two", Membership::Partial, &[address(&one)]).await;
    until(&[one.clone(), two.clone()], "neighbours", has_neighbours).await;
    two.leave().await.unwrap();
    until_event(&mut events, |e| matches!(e, Event::Left(m) if m.record.name() == "two")).await;
    assert_eq!(one.members().await.unwrap().len(), 1);
}

#[cfg(feature = "state")]
#[tokio::test]
async fn endpoint_state_needs_full_membership() {
    let state = Node::bind("127.0.0.1:0")
        .membership(Membership::Partial)
        .state(bruit::StateConfig::default())
        .start()
        .await;
    assert!(state.unwrap_err().to_string().starts_with("endpoint state requires full membership"));
}

#[tokio::test]
async fn features_that_need_full_membership_return_an_error() {
    let one = node("one", Membership::Partial, &[]).await;
    let wait =
        one.event_wait(Filter::all(), "deploy", "", Coverage::All, Duration::from_secs(1)).await;
    assert!(matches!(wait, Err(CallError::Partial(_))), "{wait:?}");
    assert!(matches!(one.force_leave("two", false).await, Err(CallError::Partial(_))));
}

#[test]
fn partial_node_reports_a_seed_with_full_membership() {
    in_simulation(async || {
        let full = node("full", Membership::Full, &[]).await;
        let lost = node("lost", Membership::Partial, &[address(&full)]).await;
        let nodes = [lost];
        until(&nodes, "the seed is reported", async |node| {
            node.view().await.unwrap().unwrap().full.as_deref() == Some("full")
        })
        .await;
        assert_eq!(full.members().await.unwrap().len(), 1);
    });
}
