use super::Liveness;
use crate::endpoint::Status;
use crate::event::{Disagreement, Event, Refused};
use crate::spread::Spread;
use crate::state::State;
use crate::table::Entry;
use bruit_proto::{Change, Context, Duration, PeerId, Peers, Time};

/// Disagreements that are kept: 256, of 40 bytes.
const MAX_DISAGREEMENTS: usize = 256;

/// The membership protocol decides, and calls the dead itself. Where phi disagrees, that is kept.
pub(super) struct ByMembership;

impl<S: Spread> Liveness<S> for ByMembership {
    fn peers<'a>(&self, _: &'a dyn Peers, members: &'a dyn Peers) -> &'a dyn Peers {
        members
    }
    fn admits(&self, peer: Option<PeerId>, members: &dyn Peers) -> bool {
        peer.is_some_and(|peer| members.is_member(peer))
    }
    fn calls(&self, _: &Entry) -> bool {
        false
    }
    fn watches(&self, entry: &Entry) -> bool {
        entry.endpoint.status == Status::Running && !entry.left
    }
    fn is_gone(&self, entry: &Entry, _: Time, _: Duration) -> bool {
        !entry.alive
    }
    fn is_alive_by_phi(&self, _: &Entry, below: bool) -> bool {
        below
    }
    fn may_remove(&self) -> Result<(), Refused> {
        Err(Refused::Membership)
    }

    fn on_start(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>) {
        state.begin(cx, None);
    }

    fn on_peer(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, node: PeerId, change: Change) {
        match change {
            Change::Up => state.up(cx, node),
            Change::Suspected => state.doubt(node, cx.now),
            Change::Down => state.down(cx, node),
            Change::Left => state.left(cx, node),
            Change::Changed => {}
        }
    }

    fn on_disagreement(&self, state: &mut State<S>, _: &mut Context<'_, State<S>>, disagreement: Disagreement) {
        state.counters.disagreements += 1;
        if state.disagreements.len() == MAX_DISAGREEMENTS {
            state.disagreements.pop_front();
        }
        state.disagreements.push_back(disagreement);
    }
}

impl<S: Spread> State<S> {
    /// Membership says that it is there.
    fn up(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.make_room(cx, node);
        let new = self.table.get(node).is_none();
        let Some(entry) = self.table.entry(node, cx.now) else { return };
        let was = entry.alive;
        self.quarantine.remove(&node);
        if new {
            cx.notify(Event::Joined(node));
        }
        if !was {
            self.alive(cx, node);
        }
    }
}
