//! Nodes that know their neighbours alone, on sockets.

use crate::wait::TIMEOUT;
use bruit::{CallError, Event, Filter, Membership, Node, Share, StateConfig};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

async fn node(name: &str, membership: Membership, seeds: &[String]) -> Node {
    Node::bind("127.0.0.1:0").name(name).membership(membership).seeds(seeds).start().await.unwrap()
}

fn address(node: &Node) -> String {
    node.local_addr().to_string()
}

/// Until this holds of all.
async fn until(nodes: &[Node], what: &str, holds: impl AsyncFn(&Node) -> bool) {
    let end = Instant::now() + TIMEOUT;
    for node in nodes {
        while !holds(node).await {
            assert!(Instant::now() < end, "{}: {what}", node.name());
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn has_neighbours(node: &Node) -> bool {
    // Where all others have enough, somebody may have to do with fewer than five.
    node.view().await.unwrap().is_some_and(|view| !view.neighbours.is_empty())
}

#[tokio::test]
async fn two_hundred_know_five_each_and_an_event_reaches_all_though_half_of_them_fail() {
    let first = node("n0", Membership::Partial, &[]).await;
    let seeds = [address(&first)];
    let mut nodes = vec![first];
    for i in 1..200 {
        nodes.push(node(&format!("n{i}"), Membership::Partial, &seeds).await);
    }
    until(&nodes, "neighbours", has_neighbours).await;
    // Each view is of its own size, and all together know of about as many as there are.
    let view = nodes[7].view().await.unwrap().unwrap();
    assert!(view.neighbours.len() <= 5 && view.reserve.len() > 5 && view.full.is_none(), "{view:?}");
    assert!(nodes[7].members().await.unwrap().iter().filter(|m| m.is_live()).count() <= 6);
    drop(nodes.split_off(100));
    // Whoever lost neighbours finds others.
    sleep(Duration::from_secs(10)).await;
    until(&nodes, "neighbours again", has_neighbours).await;
    let waited = nodes[3].event_wait(Filter::all(), "deploy", "v1", Share::Count(100), TIMEOUT).await.unwrap();
    assert!(waited.met && waited.covered == 100 && waited.missing.is_none(), "{waited:?}");
}

#[tokio::test]
async fn a_neighbour_that_goes_is_told_to_have_left() {
    let one = node("one", Membership::Partial, &[]).await;
    let mut events = one.events();
    let two = node("two", Membership::Partial, &[address(&one)]).await;
    until(&[one.clone(), two.clone()], "neighbours", has_neighbours).await;
    two.leave().await.unwrap();
    let left = async { while !matches!(events.next().await.unwrap(), Event::Left(m) if m.record.name() == "two") {} };
    timeout(TIMEOUT, left).await.expect("it is told");
    assert_eq!(one.members().await.unwrap().len(), 1);
}

#[tokio::test]
async fn what_needs_all_members_says_so() {
    let state = Node::bind("127.0.0.1:0").membership(Membership::Partial).state(StateConfig::default()).start().await;
    assert!(state.unwrap_err().to_string().starts_with("endpoint state needs all members"));
    let one = node("one", Membership::Partial, &[]).await;
    let wait = one.event_wait(Filter::all(), "deploy", "", Share::All, Duration::from_secs(1)).await;
    assert!(matches!(wait, Err(CallError::Partial(_))), "{wait:?}");
    assert!(matches!(one.force_leave("two", false).await, Err(CallError::Partial(_))));
}

#[tokio::test]
async fn who_finds_a_cluster_in_which_all_know_each_other_learns_whose_it_is() {
    let full = node("full", Membership::Full, &[]).await;
    let lost = node("lost", Membership::Partial, &[address(&full)]).await;
    let nodes = [lost];
    until(&nodes, "its mistake", async |node| node.view().await.unwrap().unwrap().full.as_deref() == Some("full")).await;
    assert_eq!(full.members().await.unwrap().len(), 1);
}

/// From `full` through `both` to `partial` and back, node by node, while somebody says an event every tenth of a second.
#[tokio::test]
async fn a_running_cluster_changes_its_membership() {
    const N: usize = 6;
    let folder = std::env::temp_dir().join(format!("bruit-view-{}", std::process::id()));
    let start = async |i: usize, membership, seeds: Vec<String>| {
        let node = Node::bind("127.0.0.1:0").name(format!("n{i}")).membership(membership).seeds(seeds);
        let node = node.data_dir(folder.join(i.to_string()));
        node.start().await.unwrap()
    };
    let mut nodes = vec![start(0, Membership::Full, vec![]).await];
    for i in 1..N {
        let seeds = vec![address(&nodes[0])];
        nodes.push(start(i, Membership::Full, seeds).await);
    }
    until(&nodes, "members", async |node| node.members().await.unwrap().len() == N).await;
    // Who was never told anything knows no time from which on it is told what it missed.
    let told = nodes[1].event_wait(Filter::all(), "hello", "", Share::All, TIMEOUT).await.unwrap();
    assert!(told.met, "{told:?}");
    let mut heard: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    let (mut ears, mut said): (Vec<_>, Vec<String>) = (nodes.iter().map(Node::events).collect(), Vec::new());
    for membership in [Membership::Both, Membership::Partial, Membership::Both, Membership::Full] {
        for i in 0..N {
            nodes[i].leave().await.unwrap();
            while let Some(event) = ears[i].next().await {
                note(&mut heard, i, event);
            }
            let other = (i + 1) % N;
            said.push(format!("{membership:?}-{i}-{}", said.len()));
            nodes[other].event(said.last().unwrap(), "").await.unwrap();
            let seeds = nodes.iter().enumerate().filter(|x| x.0 != i).map(|x| address(x.1)).collect();
            nodes[i] = start(i, membership, seeds).await;
            ears[i] = nodes[i].events();
            for _ in 0..10 {
                sleep(Duration::from_millis(100)).await;
                said.push(format!("{membership:?}-{i}-{}", said.len()));
                nodes[other].event(said.last().unwrap(), "").await.unwrap();
            }
        }
    }
    said.sort();
    for (i, ear) in ears.iter_mut().enumerate() {
        while said.iter().any(|name| !heard[&i].contains(name))
            && let Ok(Some(event)) = timeout(TIMEOUT, ear.next()).await
        {
            note(&mut heard, i, event);
        }
        let times = |name: &String| heard[&i].iter().filter(|heard| *heard == name).count();
        let odd: Vec<(&String, usize)> = said.iter().map(|name| (name, times(name))).filter(|x| x.1 != 1).collect();
        assert!(odd.is_empty(), "n{i} heard {odd:?} times");
    }
    std::fs::remove_dir_all(folder).unwrap();
}

fn note(heard: &mut BTreeMap<usize, Vec<String>>, i: usize, event: Event) {
    if let Event::Delivered(event) = event {
        heard.entry(i).or_default().push(event.name.to_string());
    }
}
