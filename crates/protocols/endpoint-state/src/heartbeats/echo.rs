//! If phi decides liveness, a node is alive only once it has answered an echo, as in Cassandra. Its
//! heartbeats do not suffice, because they may arrive through other peers.

use super::phi;
use crate::table::{EchoSent, Table};
use crate::{Cx, Message, Status};
use bruit_proto::{Duration, Origin, PeerId};

/// Sends an echo request to a node that is not marked as alive: at most once per round, unless
/// `is_new_generation` marks a new generation.
pub(super) fn request(cx: Cx, table: &mut Table, node: PeerId, is_new_generation: bool) {
    let now = cx.now;
    let every = table.config().every;
    let Some(entry) = table.get_mut(node).filter(|entry| entry.endpoint.status == Status::Running)
    else {
        return;
    };
    let due = is_new_generation || entry.echo.is_none_or(|asked| asked.age(now) >= every);
    if !entry.alive && due {
        entry.echo = Some(EchoSent::at(now));
        cx.send(node, Message::Echo { generation: entry.endpoint.heart_beat.generation });
    }
}

pub(crate) fn on_request(cx: Cx, table: &Table, from: Origin, generation: u64) {
    if generation == table.own().heart_beat.generation {
        cx.reply(from.path, Message::EchoReply { generation });
    }
}

/// Marks a node as alive if its reply matches a request from the last ten rounds and the node's
/// current generation.
pub(crate) fn on_reply(cx: Cx, table: &mut Table, from: Origin, generation: u64) {
    let timeout: Duration = table.config().every * 10;
    let Some((node, entry)) = from.peer.and_then(|node| Some((node, table.get_mut(node)?))) else {
        return cx.reject(from, "echo from an unknown node");
    };
    let asked = entry.echo.take().is_some_and(|asked| asked.age(cx.now) <= timeout);
    let is_current = entry.endpoint.heart_beat.generation == generation
        && entry.endpoint.status == Status::Running;
    if asked && is_current && !entry.alive {
        phi::record_arrival(cx.now, table, node);
        table.mark_alive(cx, node);
    }
}

/// A restarted node counts as alive only after it has answered an echo in its new generation.
pub(crate) fn on_generation(cx: Cx, table: &mut Table, node: PeerId, status: Status) {
    match status {
        _ if !table.phi_decides() => {}
        Status::Running => table.clear_alive(node),
        Status::Shutdown | Status::Removed => table.mark_dead(cx, node),
    }
}
