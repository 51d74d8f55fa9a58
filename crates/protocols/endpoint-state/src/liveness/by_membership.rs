use super::Liveness;
use crate::endpoint::Status;
use crate::event::{Disagreement, Event, Refused};
use crate::state::State;
use crate::table::Entry;
use bruit_proto::{Change, Context, Duration, PeerId, Peers, Time};

/// Liveness decided by the membership protocol, which also probes dead nodes. Disagreements with
/// phi are only recorded.
pub(super) struct ByMembership;

impl Liveness for ByMembership {
    fn peers<'a>(&self, _: &'a dyn Peers, members: &'a dyn Peers) -> &'a dyn Peers {
        members
    }
    fn admits(&self, peer: Option<PeerId>, members: &dyn Peers) -> bool {
        peer.is_some_and(|peer| members.is_member(peer))
    }
    fn keeps_contacting(&self, _: &Entry) -> bool {
        false
    }
    fn tracks_heartbeats(&self, entry: &Entry) -> bool {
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

    fn on_start(&self, state: &mut State, cx: &mut Context<'_, State>) {
        state.start(cx, None);
    }

    fn on_peer(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        node: PeerId,
        change: Change,
    ) {
        match change {
            Change::Up => state.on_member_up(cx, node),
            Change::Suspected => state.record_suspicion(node, cx.now),
            Change::Down => state.on_member_down(cx, node),
            Change::Left => state.on_member_left(cx, node),
            Change::Changed => {}
        }
    }

    fn on_disagreement(
        &self,
        state: &mut State,
        _: &mut Context<'_, State>,
        disagreement: Disagreement,
    ) {
        state.record_disagreement(disagreement);
    }
}

impl State {
    /// Handles a member that membership reports as alive.
    fn on_member_up(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.make_room(cx, node);
        let new = self.table.get(node).is_none();
        let Some(entry) = self.table.entry(node, cx.now) else { return };
        let was_alive = entry.alive;
        self.expiry.end_quarantine(node);
        if new {
            cx.notify(Event::Joined(node));
        }
        if !was_alive {
            self.mark_alive(cx, node);
        }
    }
}
