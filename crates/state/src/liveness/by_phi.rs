use super::Liveness;
use crate::endpoint::Status;
use crate::event::{Disagreement, Event, Refused};
use crate::message::Message;
use crate::spread::Spread;
use crate::state::State;
use crate::table::{EchoSent, Entry};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Peers, Time};

/// As in Cassandra: phi convicts, and a node is alive once it has answered an echo. Membership only finds newcomers and tells of
/// goodbyes.
pub(super) struct ByPhi;

impl<S: Spread> Liveness<S> for ByPhi {
    fn peers<'a>(&self, live: &'a dyn Peers, _: &'a dyn Peers) -> &'a dyn Peers {
        live
    }
    fn admits(&self, _: Option<PeerId>, _: &dyn Peers) -> bool {
        true
    }
    fn calls(&self, entry: &Entry) -> bool {
        entry.endpoint.status == Status::Running && !entry.left
    }
    fn watches(&self, entry: &Entry) -> bool {
        entry.endpoint.status == Status::Running
    }
    /// Not before the news of its death has reached everybody.
    fn is_gone(&self, entry: &Entry, now: Time, quarantine: Duration) -> bool {
        entry.rests(now, quarantine)
    }
    fn is_alive_by_phi(&self, entry: &Entry, _: bool) -> bool {
        entry.alive
    }
    fn may_remove(&self) -> Result<(), Refused> {
        Ok(())
    }

    fn on_start(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>) {
        if state.seeds.is_empty() { state.begin(cx, None) } else { state.begin_shadow(cx) }
    }

    fn on_peer(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, node: PeerId, change: Change) {
        match change {
            Change::Up => state.found(cx, node),
            Change::Suspected => state.doubt(node, cx.now),
            Change::Left => state.left(cx, node),
            Change::Down | Change::Changed => {}
        }
    }

    fn on_disagreement(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, disagreement: Disagreement) {
        if disagreement.alive {
            state.counters.convicted += 1;
            state.dead(cx, disagreement.node);
        }
    }

    fn on_heartbeat(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, node: PeerId, began: bool) {
        state.ask_echo(cx, node, began);
    }

    /// It is alive once it has answered in that generation.
    fn on_generation(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, node: PeerId, status: Status) {
        if status != Status::Running {
            return state.dead(cx, node);
        }
        state.live.retain(|peer| *peer != node);
        if let Some(entry) = state.table.get_mut(node) {
            entry.alive = false;
        }
    }
}

impl<S: Spread> State<S> {
    /// It may be alive: that is believed once it answers. `began`: in a life that was not asked yet.
    fn ask_echo(&mut self, cx: &mut Context<'_, Self>, node: PeerId, began: bool) {
        let (now, every) = (cx.now, self.config.every);
        let Some(entry) = self.table.get_mut(node).filter(|entry| entry.endpoint.status == Status::Running) else { return };
        let due = began || entry.echo.is_none_or(|asked| asked.age(now) >= every);
        if !entry.alive && due {
            entry.echo = Some(EchoSent::at(now));
            cx.send(node, Message::Echo(entry.endpoint.heart_beat.generation));
        }
    }

    pub(crate) fn on_echo(&mut self, cx: &mut Context<'_, Self>, from: Origin, generation: u64) {
        if generation == self.own().heart_beat.generation {
            cx.reply(from.path, Message::Echoed(generation));
        }
    }

    /// It counts only if it was asked, in the last ten rounds, and lives the life that it was asked for.
    pub(crate) fn on_echoed(&mut self, cx: &mut Context<'_, Self>, from: Origin, generation: u64) {
        let patience: Duration = self.config.every * 10;
        let Some((node, entry)) = from.peer.and_then(|node| Some((node, self.table.get_mut(node)?))) else {
            return cx.reject(from, "an echo of nobody");
        };
        let asked = entry.echo.take().is_some_and(|asked| asked.age(cx.now) <= patience);
        let right = entry.endpoint.heart_beat.generation == generation && entry.endpoint.status == Status::Running;
        if asked && right && !entry.alive {
            self.arrive(cx, node);
            self.alive(cx, node);
        }
    }

    /// Membership has found it: it is called as one that is unreachable, until it answers.
    fn found(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.make_room(cx, node);
        let new = self.table.get(node).is_none();
        let Some(entry) = self.table.entry(node, cx.now) else { return };
        entry.left = false;
        if new {
            cx.notify(Event::Joined(node));
        }
    }
}
