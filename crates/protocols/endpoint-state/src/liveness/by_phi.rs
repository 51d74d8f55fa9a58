use super::Liveness;
use crate::endpoint::Status;
use crate::event::{Disagreement, Event, Refused};
use crate::message::Message;
use crate::state::State;
use crate::table::{EchoSent, Entry};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Peers, Time};

/// Liveness as in Cassandra: phi declares nodes dead, and a node is alive once it has answered an
/// echo. Membership only reports new members and graceful leaves.
pub(super) struct ByPhi;

impl Liveness for ByPhi {
    fn peers<'a>(&self, live: &'a dyn Peers, _: &'a dyn Peers) -> &'a dyn Peers {
        live
    }
    fn admits(&self, _: Option<PeerId>, _: &dyn Peers) -> bool {
        true
    }
    fn keeps_contacting(&self, entry: &Entry) -> bool {
        entry.endpoint.status == Status::Running && !entry.left
    }
    fn tracks_heartbeats(&self, entry: &Entry) -> bool {
        entry.endpoint.status == Status::Running
    }
    /// A failed node becomes dormant after `quarantine`, by which time its last state has reached
    /// every node.
    fn is_gone(&self, entry: &Entry, now: Time, quarantine: Duration) -> bool {
        entry.is_dormant(now, quarantine)
    }
    fn is_alive_by_phi(&self, entry: &Entry, _: bool) -> bool {
        entry.alive
    }
    fn may_remove(&self) -> Result<(), Refused> {
        Ok(())
    }

    fn on_start(&self, state: &mut State, cx: &mut Context<'_, State>) {
        if state.detection.seeds().is_empty() {
            state.start(cx, None)
        } else {
            state.begin_shadow(cx)
        }
    }

    fn on_peer(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        node: PeerId,
        change: Change,
    ) {
        match change {
            Change::Up => state.on_member_discovered(cx, node),
            Change::Suspected => state.record_suspicion(node, cx.now),
            Change::Left => state.on_member_left(cx, node),
            Change::Down | Change::Changed => {}
        }
    }

    fn on_disagreement(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        disagreement: Disagreement,
    ) {
        if disagreement.alive {
            state.counters.convicted += 1;
            state.mark_dead(cx, disagreement.node);
        }
    }

    fn on_heartbeat(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        node: PeerId,
        is_new_generation: bool,
    ) {
        state.request_echo(cx, node, is_new_generation);
    }

    /// A restarted node counts as alive only after it has answered an echo in its new generation.
    fn on_generation(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        node: PeerId,
        status: Status,
    ) {
        if status != Status::Running {
            return state.mark_dead(cx, node);
        }
        state.detection.remove_live(node);
        if let Some(entry) = state.table.get_mut(node) {
            entry.alive = false;
        }
    }
}

impl State {
    /// Sends an echo request to a node that is not marked as alive: at most once per round, unless
    /// `is_new_generation` marks a new generation.
    fn request_echo(&mut self, cx: &mut Context<'_, Self>, node: PeerId, is_new_generation: bool) {
        let now = cx.now;
        let every = self.config.every;
        let Some(entry) =
            self.table.get_mut(node).filter(|entry| entry.endpoint.status == Status::Running)
        else {
            return;
        };
        let due = is_new_generation || entry.echo.is_none_or(|asked| asked.age(now) >= every);
        if !entry.alive && due {
            entry.echo = Some(EchoSent::at(now));
            cx.send(node, Message::Echo { generation: entry.endpoint.heart_beat.generation });
        }
    }

    pub(crate) fn on_echo(&mut self, cx: &mut Context<'_, Self>, from: Origin, generation: u64) {
        if generation == self.own().heart_beat.generation {
            cx.reply(from.path, Message::EchoReply { generation });
        }
    }

    /// Marks a node as alive if its reply matches a request from the last ten rounds and the node's
    /// current generation.
    pub(crate) fn on_echo_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        generation: u64,
    ) {
        let timeout: Duration = self.config.every * 10;
        let Some((node, entry)) =
            from.peer.and_then(|node| Some((node, self.table.get_mut(node)?)))
        else {
            return cx.reject(from, "echo from an unknown node");
        };
        let asked = entry.echo.take().is_some_and(|asked| asked.age(cx.now) <= timeout);
        let is_current = entry.endpoint.heart_beat.generation == generation
            && entry.endpoint.status == Status::Running;
        if asked && is_current && !entry.alive {
            self.record_arrival(cx, node);
            self.mark_alive(cx, node);
        }
    }

    /// Adds a node that membership discovered. Rounds contact it as an unreachable peer until it
    /// responds.
    fn on_member_discovered(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.make_room(cx, node);
        let new = self.table.get(node).is_none();
        let Some(entry) = self.table.entry(node, cx.now) else { return };
        entry.left = false;
        if new {
            cx.notify(Event::Joined(node));
        }
    }
}
