//! Reads sampled packets from a node's packet tap.

use crate::unix_ms;
use bruit::capture::notes;
use bruit::proto::Protocol;
use bruit::stacks::Stack;
use bruit::{Direction, Node, PeerId, Tapped};
use bruit_api::observer::{Packet, PacketDirection};
use std::collections::BTreeMap;
use std::time::SystemTime;

/// The sampling state of one node.
#[derive(Clone, Copy, Default)]
pub(super) struct Tap {
    /// The node's session id, which changes when it restarts.
    pub(super) session: u64,
    /// The sampling rate, in packets per second.
    pub(super) rate: u32,
    /// The sequence number of the last packet read.
    pub(super) last: u64,
    /// The total number of packets that the node has not sampled.
    pub(super) skipped: u64,
}

/// Sampled packets, each with the peer's name and a timestamp in Unix milliseconds.
pub(super) type Samples = Vec<(Tapped, String, u64)>;

/// Sets the node's sampling rate, and returns the updated state and the packets sampled since the
/// previous call.
pub(super) async fn poll_tap(node: &Node, before: Tap, rate: u32) -> Option<(Tap, Samples)> {
    if before.rate != rate {
        node.handle().tap(rate).await.ok()?;
    }
    if rate == 0 {
        return Some((Tap { session: before.session, ..Tap::default() }, Vec::new()));
    }
    let (packets, skipped) = packets(node, before.last).await?;
    let last = packets.last().map_or(before.last, |x| x.0.number);
    Some((Tap { rate, last, skipped, ..before }, packets))
}

/// Returns the sampled packets after sequence number `last`, and the total number of packets that
/// were not sampled.
async fn packets(node: &Node, last: u64) -> Option<(Samples, u64)> {
    let (packets, skipped) = node.handle().tapped(last).await.ok()?;
    let peers: Vec<PeerId> = packets.iter().map(|packet| packet.peer).collect();
    let names = names(node, peers).await?;
    let now = node.now();
    let wall = unix_ms(SystemTime::now());
    let describe = |packet: Tapped| {
        let name = names.get(&packet.peer).cloned().unwrap_or_else(|| packet.address.to_string());
        let at_ms = wall.saturating_sub(now.since(packet.at).as_millis() as u64);
        (packet, name, at_ms)
    };
    Some((packets.into_iter().map(describe).collect(), skipped))
}

/// Returns the names of those peers that are members.
async fn names(node: &Node, peers: Vec<PeerId>) -> Option<BTreeMap<PeerId, String>> {
    let name =
        |stack: &Stack, id: PeerId| Some((id, stack.swim().member(id)?.record.name().to_owned()));
    node.handle()
        .inspect(move |stack| peers.into_iter().filter_map(|id| name(stack, id)).collect())
        .await
        .ok()
}

/// Returns the node's most recent sampled packets, with their messages decoded.
pub(crate) async fn recent_decoded(node: &Node) -> Vec<Packet> {
    let Some((packets, _)) = packets(node, 0).await else { return Vec::new() };
    let all = node.members().await.unwrap_or_default();
    let names: BTreeMap<PeerId, &str> = all.iter().map(|m| (m.id(), m.record.name())).collect();
    let name =
        |id: PeerId| names.get(&id).map_or_else(|| format!("{id:?}"), |name| (*name).to_owned());
    let describe = |(packet, peer, at_ms): &(Tapped, String, u64)| {
        let (messages, _) = notes::<<Stack as Protocol>::Message>(&packet.body, &name);
        Packet {
            at_ms: *at_ms,
            dir: if packet.direction == Direction::In {
                PacketDirection::In
            } else {
                PacketDirection::Out
            },
            peer: peer.clone(),
            bytes: packet.bytes,
            sealed: packet.sealed,
            messages: messages.into_iter().map(|note| note.text).collect(),
        }
    };
    packets.iter().map(describe).collect()
}
