//! Metrics for endpoint state.

use crate::node::Node;
use crate::types::error::Stopped;
use crate::types::exposition::{Exposition, escaped};
use bruit_stacks::state::Key;

/// The number of schema violations for each node and key.
type Refusals = Vec<(String, Key, u64)>;

/// The numbers of nodes, keys and bytes in the local copy of endpoint state.
#[derive(Default)]
struct Usage {
    alive: usize,
    unreachable: usize,
    own: usize,
    shared: usize,
    bytes: usize,
}

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let look = node.handle().inspect(|stack| {
        let state = stack.state()?;
        let mut usage = Usage::default();
        for (node, endpoint) in state.nodes() {
            let count =
                if state.is_alive(node) { &mut usage.alive } else { &mut usage.unreachable };
            *count += 1;
            for (key, value) in endpoint.values().filter(|x| !x.0.is_shared()) {
                usage.own += 1;
                usage.bytes += key.name.len() + value.value.len();
            }
        }
        for key in state.shared() {
            usage.shared += 1;
            usage.bytes += key.namespace.len() + key.name.len();
            usage.bytes += state
                .get_in(&key.namespace, &key.name)
                .map_or(0, |latest| latest.value.value.len());
        }
        let name = |node| match stack.swim().member(node) {
            Some(member) => member.name().to_owned(),
            None => format!("{node:?}"),
        };
        let refused: Refusals =
            state.refusals().map(|(node, key, count)| (name(node), key.clone(), count)).collect();
        Some((state.counters(), usage, refused, state.rebuilding()))
    });
    let Some((c, usage, refused, rebuilding)) = look.await? else { return Ok(()) };
    page.counter("state_rounds_total", "Endpoint state gossip rounds.", c.rounds);
    let sent = [
        ("syn", c.syns),
        ("ack", c.acks),
        ("ack2", c.ack2s),
        ("relayed", c.relayed),
        ("piggybacked", c.piggybacked),
    ];
    page.counters(
        "state_sent_total",
        "Endpoint state exchange messages and pushed updates sent, by kind.",
        "kind",
        sent,
    );
    let deltas = [
        ("new", c.news),
        ("duplicate", c.same),
        ("gap", c.gaps),
        ("quarantined", c.quarantined),
        ("expired", c.expired),
        ("refused", c.refused),
        ("too_far_ahead", c.too_far),
        ("table_full", c.full),
    ];
    page.counters(
        "state_received_total",
        "Endpoint state updates received, by result.",
        "result",
        deltas,
    );
    let nodes = [("alive", usage.alive), ("unreachable", usage.unreachable)];
    page.family(
        "state_nodes",
        "gauge",
        "Nodes with stored endpoint state, including the local node.",
        labelled("state", nodes),
    );
    let keys = [("own", usage.own), ("shared", usage.shared)];
    page.family(
        "state_keys",
        "gauge",
        "Stored endpoint state values: per-node (own) or shared.",
        labelled("kind", keys),
    );
    page.gauge(
        "state_bytes",
        "Size of the stored endpoint state keys and values, in bytes.",
        usage.bytes,
    );
    let by_key = refused.iter().map(|(node, key, count)| {
        (format!("node=\"{}\",key=\"{}\"", escaped(node), escaped(&key.to_string())), *count)
    });
    page.family(
        "state_refused_total",
        "counter",
        "Received values that were dropped because they violated their key's schema.",
        by_key,
    );
    let unnamed = "Schema violations beyond the 256 node and key pairs that \
                   bruit_state_refused_total labels.";
    page.counter("state_refused_unlabelled_total", unnamed, c.unnamed);
    page.counter(
        "state_disagreements_total",
        "Times that SWIM and phi disagreed on whether a node is alive.",
        c.disagreements,
    );
    page.counter(
        "state_convicted_total",
        "Nodes that the phi detector marked unreachable.",
        c.convicted,
    );
    page.gauge(
        "state_rebuilding",
        "Writers whose values the running namespace rebuild has yet to fetch.",
        rebuilding,
    );
    Ok(())
}

fn labelled<const N: usize>(label: &str, samples: [(&str, usize); N]) -> [(String, usize); N] {
    samples.map(|(value, n)| (format!("{label}=\"{value}\""), n))
}
