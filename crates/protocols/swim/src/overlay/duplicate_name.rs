//! Detects duplicate node names under partial membership, where joins are not checked and
//! incarnations are not tracked.
//!
//! A neighbour of both sees datagrams of one node arrive alternately from two addresses. It sends
//! the record that it holds to both. A process that receives a record with its own name and another
//! session reports the conflict. It keeps running, because different neighbours may hold different
//! records.

use crate::view::members::Members;
use crate::{Cx, Message};
use bruit_proto::{Duration, Origin, Path, PeerId, Record, Time};
use std::net::SocketAddr;

/// The number of returns to the previous address that indicate a conflict. After a move, reordering
/// causes at most one.
const MIN_SWITCHES: u32 = 3;
/// Switches further apart than this are not counted together. Each process pings its neighbours
/// every few seconds.
const SWITCH_WINDOW: Duration = Duration::from_secs(10);
/// A conflict expires if it is not reported again within this time.
const CONFLICT_LIFETIME: Duration = Duration::from_secs(30);

/// The source addresses of each neighbour's datagrams, and any conflict reported for the local
/// node's name.
#[derive(Debug, Default)]
pub(crate) struct DuplicateName {
    senders: Vec<Sender>,
    /// The address of the other process with this node's name, and when a neighbour last reported
    /// it.
    duplicate: Option<(SocketAddr, Time)>,
}

#[derive(Debug)]
struct Sender {
    peer: PeerId,
    current: Path,
    previous: Path,
    switches: u32,
    switched: Time,
}

impl DuplicateName {
    /// Records the source of a datagram, if it comes from a neighbour.
    pub(crate) fn note_sender(&mut self, cx: Cx, members: &Members, from: Origin) {
        let is_neighbour =
            |peer: &PeerId| from.path.stream().is_none() && members.is_live_peer(*peer);
        let Some(peer) = from.peer.filter(is_neighbour) else { return };
        let senders = &mut self.senders;
        let Some(sender) = senders.iter_mut().find(|sender| sender.peer == peer) else {
            senders
                .retain(|sender| members.get(sender.peer).is_some_and(|member| member.is_live()));
            return senders.push(Sender {
                peer,
                current: from.path,
                previous: from.path,
                switches: 0,
                switched: cx.now,
            });
        };
        if from.path == sender.current {
            return;
        }
        let alternates =
            from.path == sender.previous && cx.now.since(sender.switched) <= SWITCH_WINDOW;
        sender.switches = if alternates { sender.switches + 1 } else { 0 };
        sender.previous = sender.current;
        sender.current = from.path;
        sender.switched = cx.now;
        if sender.switches >= MIN_SWITCHES
            && let Some(member) = members.get(peer)
        {
            sender.switches = 0;
            cx.report(peer, "identity check", "two running nodes use this name");
            for path in [sender.current, sender.previous] {
                cx.reply(path, Message::Update(member.alive()));
            }
        }
    }

    /// Handles a record under the local node's name that a neighbour has sent, and notes a conflict
    /// if it is another process's.
    pub(crate) fn on_own_record(&mut self, mine: &Record, record: &Record, now: Time) {
        let is_other = record.session() != mine.session() && record.addresses() != mine.addresses();
        if is_other && let Some(address) = record.addresses().first() {
            self.duplicate = Some((*address, now));
        }
    }

    /// Returns the address of the other process, if it has been reported recently.
    pub(crate) fn address(&self, now: Time) -> Option<SocketAddr> {
        let (address, reported) = self.duplicate?;
        (now.since(reported) <= CONFLICT_LIFETIME).then_some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, from};

    #[test]
    fn alternating_addresses_are_a_conflict_and_a_move_is_not() {
        for (routes, replies) in [([1, 2, 1, 2, 1], 2), ([1, 2, 1, 2, 2], 0)] {
            let mut rig = Rig::new(1);
            let mut names = DuplicateName::default();
            for route in routes {
                let from = Origin { path: Path::new(route, None), ..from(1) };
                rig.at(0, |cx, view, _| names.note_sender(cx, view.members(), from));
            }
            assert_eq!(rig.sent().len(), replies, "{routes:?}");
        }
    }
}
