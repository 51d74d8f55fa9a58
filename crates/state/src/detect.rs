//! Rounds, heartbeats and phi; what it takes to hold a node for alive or dead.

use crate::config::Form;
use crate::event::{Disagreement, Event};
use crate::round::{Candidates, Round};
use crate::spread::Spread;
use crate::state::{State, Timer};
use crate::table::{Entry, Quiet};
use bruit_kit::Arrivals;
use bruit_proto::{Context, PeerId, Sorted, Time};

/// Nodes that are convicted, or dropped, in one round; the others in the next. A turn may say 10,000 things.
pub(crate) const MAX_JUDGED: usize = 2_000;

impl<S: Spread> State<S> {
    /// How suspicious a node's silence is; none if its heart was never heard, or is its own.
    pub fn phi(&self, node: PeerId, now: Time) -> Option<f64> {
        let arrivals = self.table.get(node)?.arrivals.as_ref()?;
        Some(suspicion(self.config.form, arrivals, now))
    }

    /// One part of a round: a peer gets a SYN. In the first part the heart beats, others get one too, and suspicions are
    /// looked at.
    pub(crate) fn round(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Round, self.config.every / self.config.round.live);
        let first = self.part == 0;
        self.part = (self.part + 1) % self.config.round.live;
        if first {
            self.counters.rounds += 1;
            self.beat();
            self.look(cx);
            self.sweep(cx);
        }
        let mut out = Vec::new();
        let (liveness, live) = (self.liveness(), Sorted(&self.live));
        let peers = liveness.peers(&live, cx.peers);
        let live: Vec<PeerId> = (0..peers.len()).map(|i| peers.get(i)).collect();
        let unreachable: Vec<PeerId> = self.silent().filter(|x| liveness.calls(x.1)).map(|x| x.0).collect();
        let who = Candidates { live: &live, unreachable: &unreachable, seeds: &self.seeds };
        Round { others: first && self.config.round.others, ..self.config.round }.pick(cx.rng, who, &mut out);
        for peer in out {
            self.send_all_syns(cx, peer);
        }
    }

    /// Who else is not alive. Mostly nobody: then nobody is looked for.
    pub(crate) fn silent(&self) -> impl Iterator<Item = (PeerId, &Entry)> {
        let all = if self.live.len() + 1 < self.table.len() { self.table.len() } else { 0 };
        self.table.iter().take(all).filter(|(node, entry)| *node != self.me && !entry.alive)
    }

    /// Who has been silent for too long?
    fn look(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        if now < self.guarded {
            return;
        }
        let (me, form, threshold) = (self.me, self.config.form, self.config.threshold);
        let mut differing = Vec::new();
        for (node, entry) in self.table.iter_mut().filter(|(node, _)| *node != me) {
            let Some(arrivals) = &entry.arrivals else { continue };
            let phi = suspicion(form, arrivals, now);
            let differs = (phi > threshold) == entry.alive;
            if differs && !entry.differs {
                if differing.len() == MAX_JUDGED {
                    continue;
                }
                differing.push(Disagreement { node, at: now, alive: entry.alive, phi });
            }
            entry.differs = differs;
        }
        for disagreement in differing {
            self.liveness().on_disagreement(self, cx, disagreement);
        }
    }

    /// Somebody says something of it that nobody had heard, and holds it for alive: its heart beats.
    pub(crate) fn sign_of_life(&mut self, cx: &mut Context<'_, Self>, node: PeerId, began: bool) {
        self.arrive(cx, node);
        self.liveness().on_heartbeat(self, cx, node, began);
    }

    pub(crate) fn arrive(&mut self, cx: &Context<'_, Self>, node: PeerId) {
        let (now, every, window) = (cx.now, self.config.every, self.config.window);
        let liveness = self.liveness();
        let Some(entry) = self.table.get_mut(node).filter(|entry| liveness.watches(entry)) else { return };
        let arrivals = entry.arrivals.get_or_insert_with(|| Arrivals::new(window));
        // Cassandra's: the first counts as two rounds, and a gap of more is an outage.
        arrivals.arrive(now, every * 2, every * 2);
    }

    /// Membership says that it said goodbye: nobody waits for its heart.
    pub(crate) fn left(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.down(cx, node);
        if let Some(entry) = self.table.get_mut(node) {
            entry.left = true;
            entry.arrivals = None;
        }
    }

    /// Membership says that it is not.
    pub(crate) fn down(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.dead(cx, node);
        self.sweep_later(cx);
    }

    pub(crate) fn alive(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let Some(entry) = self.table.get_mut(node) else { return };
        entry.alive = true;
        entry.left = false;
        entry.differs = false;
        entry.quiet = Quiet::from(cx.now);
        if let Err(i) = self.live.binary_search(&node) {
            self.live.insert(i, node);
        }
        cx.notify(Event::Alive(node));
    }

    /// It is dead from now on, if it was not before.
    pub(crate) fn dead(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.live.retain(|peer| *peer != node);
        let Some(entry) = self.table.get_mut(node) else { return };
        entry.echo = None;
        if std::mem::replace(&mut entry.alive, false) {
            entry.quiet = Quiet::from(cx.now);
            cx.notify(Event::Dead(node));
        }
    }
}

fn suspicion(form: Form, arrivals: &Arrivals, now: Time) -> f64 {
    match form {
        Form::Exponential => arrivals.exponential(now),
        Form::Normal => arrivals.normal(now),
    }
}
