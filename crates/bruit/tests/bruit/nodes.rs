//! Helpers for starting nodes, on real sockets or in a simulation.

use crate::ports;
use bruit::{Builder, Node};

/// Returns the builder of a node on a free loopback port.
pub(crate) fn named(name: &str) -> Builder {
    Node::bind("127.0.0.1:0").name(name)
}

/// Returns the builder of a real node that stops before its peers do. They keep contacting its
/// port, which the kernel must not give to another test's node.
pub(crate) fn on_reserved_port(name: &str) -> Builder {
    Node::bind(ports::address()).name(name)
}

/// Returns the builder of a node that has a simulated host to itself. Its seed is the host `a`.
pub(crate) fn seeded(name: &str) -> Builder {
    Node::bind("0.0.0.0:7946").name(name).seeds(["a"])
}

pub(crate) async fn start(name: &str) -> Node {
    named(name).start().await.expect("the node starts")
}

pub(crate) fn address(node: &Node) -> String {
    node.local_addr().to_string()
}

pub(crate) async fn join(node: &Node, seed: &Node) {
    node.join([address(seed)]).await.expect("the join succeeds");
}

pub(crate) async fn count_live(node: &Node) -> usize {
    node.members()
        .await
        .expect("the node is running")
        .iter()
        .filter(|member| member.is_live())
        .count()
}
