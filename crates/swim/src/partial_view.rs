//! The table where not everybody knows everybody: another protocol says who this node's neighbours are. Where they are all that it
//! knows, they are shown here to those who ask a table of members; nothing is said of them, and nobody is probed. Beside all members
//! they belong to the cluster, though they may be in nobody's table.

use crate::duplicate_name::DuplicateName;
use crate::member::{Member, Status};
use crate::{Event, Message, Swim, Update};
use bruit_proto::{Change, Context, Nobody, Origin, PeerId, Peers, Record};
use std::collections::VecDeque;
use std::sync::Arc;

/// Neighbours that failed and are still shown.
const FAILED: usize = 8;
/// Former neighbours that are remembered: one turn may end all links of the largest view.
const PARTED: usize = 16;

/// What another protocol says.
#[derive(Debug, Default)]
pub(crate) struct PartialView {
    /// Whether neighbours are all that this node knows.
    alone: bool,
    /// Neighbours beside all members.
    beside: Vec<PeerId>,
    /// Neighbours that were taken out of the table, the latest last: events that name them are read after the turn.
    parted: VecDeque<Member>,
    /// How many others the cluster has.
    others: u32,
    /// One who takes this node for a member among others that all know each other.
    full: Option<Arc<str>>,
    pub(crate) duplicate_name: DuplicateName,
}

impl Swim {
    /// From the start on another protocol says who there is, by [`show`](Swim::show) and [`hide`](Swim::hide). This one answers pings,
    /// and nothing else. Whom an earlier process knew is returned: they may be neighbours again.
    pub fn become_shown(&mut self) -> Vec<Arc<Record>> {
        self.shown = Some(Box::new(PartialView { alone: true, ..PartialView::default() }));
        self.take_restored()
    }

    /// Whether the members are this node's neighbours, and not all that there are.
    pub fn is_partial(&self) -> bool {
        self.shown.as_ref().is_some_and(|shown| shown.alone)
    }

    /// Whether somebody belongs to the cluster, in the table or not.
    pub(crate) fn belongs(&self, peer: PeerId) -> bool {
        let Some(shown) = &self.shown else { return self.contains(peer) };
        // Where neighbours alone are known, anybody may: who is not of the cluster, the node's label and keys keep out.
        let may = shown.alone && peer != self.id() && peer != PeerId::NONE && !peer.is_contact();
        may || self.contains(peer) || shown.beside.contains(&peer)
    }

    /// Somebody is a neighbour beside all members, or is one no more.
    pub fn set_beside(&mut self, peer: PeerId, change: Change) {
        let beside = &mut self.shown.get_or_insert_default().beside;
        beside.retain(|other| *other != peer);
        beside.extend((change == Change::Up).then_some(peer));
    }

    /// The table for those who need all members: where neighbours alone are known, nobody.
    pub fn everybody(&self) -> &dyn Peers {
        if self.is_partial() { &Nobody } else { self }
    }

    /// Somebody of a cluster in which all know each other, who was met by a node that knows its neighbours alone.
    pub fn full_member(&self) -> Option<&Arc<str>> {
        self.shown.as_ref()?.full.as_ref()
    }

    /// How many others the cluster has, which nobody knows exactly.
    pub fn set_others(&mut self, others: u32) {
        if let Some(shown) = &mut self.shown {
            shown.others = others;
        }
    }

    pub(crate) fn others(&self) -> Option<u32> {
        self.shown.as_ref().filter(|shown| shown.alone).map(|shown| shown.others)
    }

    /// Somebody is a neighbour from now on.
    pub fn show(&mut self, cx: &mut Context<'_, Self>, record: Arc<Record>) {
        let peer = record.id();
        let has_moved = self.member(peer).is_some_and(|old| old.is_live() && old.record.addresses() != record.addresses());
        self.members.remove(peer);
        self.members.insert(record, 0, Status::Alive, cx.now);
        cx.notify(Event::Peer { peer, change: if has_moved { Change::Changed } else { Change::Up } });
        self.flush(cx);
    }

    /// Somebody is a neighbour no more. Who failed is shown as dead for a while; who is another's neighbour now is not shown.
    pub fn hide(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if change == Change::Down {
            self.members.update(peer, |m| (m.status, m.since) = (Status::Dead, cx.now));
            while self.members.gone() > FAILED
                && let Some(first) = self.members.gone_ones().min_by_key(|m| m.since).map(|m| m.id())
            {
                self.part(first);
            }
        } else {
            self.members.update(peer, |m| (m.status, m.since) = (Status::Left, cx.now));
            self.part(peer);
        }
        cx.notify(Event::Peer { peer, change });
    }

    fn part(&mut self, peer: PeerId) {
        let member = self.member(peer).cloned();
        self.members.remove(peer);
        let parted = &mut self.shown.get_or_insert_default().parted;
        if parted.len() == PARTED {
            parted.pop_front();
        }
        parted.extend(member);
    }

    /// The member that an event names: as [`member`](Swim::member), or a neighbour that has just been taken out of the table.
    pub fn last_known(&self, peer: PeerId) -> Option<&Member> {
        self.member(peer).or_else(|| self.shown.as_ref()?.parted.iter().rfind(|member| member.id() == peer))
    }

    /// Asks a contact that let this node in by no other way whether it belongs to a cluster in which all know each other.
    pub fn ask_who(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        cx.send(contact, Message::Who);
    }

    /// What another says to this one, which knows its neighbours alone.
    pub(crate) fn overhear(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Ping { seq, .. } => cx.reply(from.path, Message::Ack { seq, digest: 0 }),
            Message::Ack { seq, .. } => _ = from.peer.is_some_and(|peer| self.answers_ping(cx, peer, seq)),
            Message::Update(Update::Alive { record, .. }) if record.id() == self.id() => self.on_own_record(cx.now, &record),
            Message::Update(Update::Alive { record, .. }) => {
                self.shown.iter_mut().for_each(|shown| shown.full = Some(record.name().into()));
            }
            _ => cx.reject(from, "membership of a cluster in which all know each other"),
        }
        from.path.stream().into_iter().for_each(|stream| cx.close(stream));
    }
}
