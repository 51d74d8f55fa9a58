//! Detects two processes with one name under partial membership, where no member admits a joiner or keeps incarnations.
//!
//! A neighbour of both sees datagrams of one node arrive alternately from two addresses. It sends the record that it holds to both.
//! A process that receives a record with its own name and another session reports the conflict. It keeps running, because different
//! neighbours may hold different records.

use crate::{Message, Swim};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Peers, Record, Time};
use std::net::SocketAddr;

/// Returns to the previous address that show a conflict. A node that has moved causes one at most, by reordering.
const SWITCHES: u32 = 3;
/// Switches further apart than this are not counted together. Each process pings its neighbours every few seconds.
const SWITCH_WINDOW: Duration = Duration::from_secs(10);
/// A conflict that is not confirmed for this long is over.
const LIFETIME: Duration = Duration::from_secs(30);

/// Where the neighbours' datagrams come from, and what neighbours have said about this node.
#[derive(Debug, Default)]
pub(crate) struct DuplicateName {
    senders: Vec<Sender>,
    /// The address of the other process with this node's name, and when a neighbour last reported it.
    rival: Option<(SocketAddr, Time)>,
}

#[derive(Debug)]
struct Sender {
    peer: PeerId,
    current: Path,
    previous: Path,
    switches: u32,
    switched: Time,
}

impl Swim {
    /// Notes where a neighbour's datagram came from. Does nothing unless the membership is partial.
    pub fn note_sender(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let is_neighbour = |peer: &PeerId| self.is_partial() && from.path.stream().is_none() && self.contains(*peer);
        let Some(peer) = from.peer.filter(is_neighbour) else { return };
        let (members, Some(view)) = (&self.members, &mut self.shown) else { return };
        let senders = &mut view.duplicate_name.senders;
        let Some(sender) = senders.iter_mut().find(|sender| sender.peer == peer) else {
            senders.retain(|sender| members.get(sender.peer).is_some_and(|member| member.is_live()));
            return senders.push(Sender { peer, current: from.path, previous: from.path, switches: 0, switched: cx.now });
        };
        if from.path == sender.current {
            return;
        }
        let alternates = from.path == sender.previous && cx.now.since(sender.switched) <= SWITCH_WINDOW;
        sender.switches = if alternates { sender.switches + 1 } else { 0 };
        (sender.previous, sender.current, sender.switched) = (sender.current, from.path, cx.now);
        if let Some(member) = members.get(peer).filter(|_| sender.switches >= SWITCHES) {
            sender.switches = 0;
            cx.report(peer, "identity check", "two running nodes use this name");
            [sender.current, sender.previous].into_iter().for_each(|path| cx.reply(path, Message::Update(member.alive())));
        }
    }

    /// A neighbour has sent the record that it holds under this node's name.
    pub(crate) fn on_own_record(&mut self, now: Time, record: &Record) {
        let is_other = record.session() != self.me().record.session() && record.addresses() != self.me().record.addresses();
        if let (Some(view), Some(address)) = (&mut self.shown, record.addresses().first().filter(|_| is_other)) {
            view.duplicate_name.rival = Some((*address, now));
        }
    }

    /// Under partial membership, the address of another running process with this node's name, if a neighbour has reported one.
    pub fn duplicate_name(&self, now: Time) -> Option<SocketAddr> {
        let (address, reported) = self.shown.as_ref()?.duplicate_name.rival?;
        (now.since(reported) <= LIFETIME).then_some(address)
    }
}
