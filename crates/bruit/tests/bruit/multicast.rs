//! Events over IP multicast: one datagram per link, with gossip as the fallback.

use crate::nodes::{count_live, join};
use crate::wait::{next_event, until, until_that};
use bruit::testkit::for_each_seed;
use bruit::{Event, Events, KeyRing, Node, Partition, StartError};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// Returns a group that is unique to this process and test, to keep concurrent test runs apart.
fn group(test: u8) -> SocketAddr {
    let [_, _, a, b] = std::process::id().to_be_bytes();
    SocketAddr::from(([239, 100 + test, a, b], 7947))
}

/// Starts a converged cluster on loopback. All nodes but the last join the multicast group.
async fn cluster(n: usize, group: SocketAddr, keys: Option<KeyRing>) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for i in 0..n {
        let mut node = Node::bind("127.0.0.1:0").name(format!("node-{i}")).label(group.to_string());
        if let Some(keys) = keys.clone() {
            node = node.keys(keys);
        }
        if i < n - 1 {
            node = node.multicast(group);
        }
        let node = node.start().await.expect("the node starts");
        if let Some(first) = nodes.first() {
            join(&node, first).await;
        }
        nodes.push(node);
    }
    for node in &nodes {
        until_that("the cluster converges", async || count_live(node).await == n).await;
    }
    nodes
}

/// Waits for the next delivered event and returns its hop count.
async fn delivered(events: &mut Events<Event>) -> u8 {
    next_event(events, |e| if let Event::Delivered(event) = e { Some(event.hop) } else { None })
        .await
}

/// Has every other node exchange datagrams with `sender`. A node accepts an encrypted multicast
/// only from a session that it trusts, and learning of a member by gossip does not establish that
/// trust.
async fn establish_sessions(nodes: &[Node], sender: &Node) {
    for node in nodes.iter().filter(|node| node.name() != sender.name()) {
        until_that("the sender replies", async || {
            node.ping(sender.name()).await.unwrap().is_some()
        })
        .await;
    }
}

/// Eight nodes are in the multicast group, and one is not.
#[test]
fn one_datagram_reaches_the_group_and_gossip_reaches_the_rest() {
    for keys in [None, Some(KeyRing::generate([7; 32]))] {
        for_each_seed([1], async |network| {
            let nodes = network
                .host("host")
                .run(cluster(9, "239.77.0.1:7947".parse().unwrap(), keys.clone()))
                .await;
            establish_sessions(&nodes, &nodes[2]).await;
            // A node multicasts the event again if the gossip copy arrives first. Without latency,
            // packets stay in order.
            network.set_latency(Duration::ZERO);
            let mut events: Vec<_> = nodes.iter().map(Node::events).collect();
            nodes[2].event("deploy", b"v2").await.unwrap();
            let mut hops = Vec::new();
            for events in &mut events {
                hops.push(delivered(events).await);
            }
            assert_eq!(hops[2], 0);
            let mut sum = (0, 0);
            for (i, node) in nodes[..8].iter().enumerate() {
                let group = node.multicast_group().await.unwrap().expect("a group");
                assert!(i == 2 || hops[i] == 1, "{hops:?}");
                assert_eq!(group.refused(), [], "node {i}");
                sum = (sum.0 + group.sent, sum.1 + group.received);
            }
            assert_eq!(sum, (1, 7), "one datagram is sent and seven nodes receive it");
            assert!(nodes[8].multicast_group().await.unwrap().is_none() && hops[8] >= 1);
        });
    }
}

#[tokio::test]
async fn one_datagram_reaches_every_real_socket_in_the_group() {
    for keys in [None, Some(KeyRing::generate([7; 32]))] {
        let nodes = cluster(4, group(keys.is_some().into()), keys).await;
        let sender = &nodes[0];
        let receivers = &nodes[1..3];
        establish_sessions(&nodes, sender).await;
        let mut events: Vec<_> = receivers.iter().map(Node::events).collect();
        // The sender can reach only the group, so no gossip copy competes with the multicast.
        sender
            .faults()
            .partition(Partition::These(nodes[1..].iter().map(Node::local_addr).collect()))
            .await
            .unwrap();
        sender.event("deploy", b"v2").await.unwrap();
        let counters = async |node: &Node| node.multicast_group().await.unwrap().expect("a group");
        for (node, events) in receivers.iter().zip(&mut events) {
            delivered(events).await;
            until(async || counters(node).await.received == 1).await;
            assert_eq!(counters(node).await.refused(), []);
        }
        assert_eq!(counters(sender).await.sent, 1);
    }
}

#[tokio::test]
async fn invalid_group_or_address_family_is_refused_with_a_remedy() {
    let start = async |group: &str| {
        Node::bind("127.0.0.1:0").multicast(group.parse().unwrap()).start().await.unwrap_err()
    };
    let error = start("10.0.0.1:7947").await;
    assert!(
        matches!(error, StartError::NoGroup { .. })
            && error.to_string().contains("239.77.0.1:7947"),
        "{error}"
    );
    let error = start("[ff02::77]:7947").await;
    assert!(
        matches!(error, StartError::Group { .. })
            && error.to_string().contains("one address is IPv4"),
        "{error}"
    );
}

#[tokio::test]
async fn garbage_to_the_group_is_refused_and_counted() {
    let (at, keys) = (group(7), Some(KeyRing::generate([7; 32])));
    let nodes = cluster(2, at, keys).await;
    let outsider = socket2::SockRef::from(&std::net::UdpSocket::bind("127.0.0.1:0").unwrap())
        .try_clone()
        .unwrap();
    outsider.set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
    for n in 0..100 {
        outsider.send_to(&vec![0xD6; n], &at.into()).unwrap();
    }
    let refused = async || {
        nodes[0]
            .multicast_group()
            .await
            .unwrap()
            .unwrap()
            .refused()
            .iter()
            .map(|x| x.1)
            .sum::<u64>()
    };
    until_that("all are refused", async || refused().await >= 100).await;
    assert_eq!(nodes[0].members().await.unwrap().len(), 2);
}
