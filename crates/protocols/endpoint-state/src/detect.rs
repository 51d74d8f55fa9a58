//! Gossip rounds, heartbeats and phi, and the transitions of nodes between alive and dead.

use crate::config::{Detector, PhiDistribution};
use crate::event::{Disagreement, Event};
use crate::partners::Partners;
use crate::round::{Candidates, Round};
use crate::state::{State, Timer};
use crate::table::{Entry, LastSeen};
use bruit_data_structures::ArrivalWindow;
use bruit_proto::{Context, Duration, PeerId, Sorted, Time};

/// The maximum number of nodes declared dead in one round; the rest follow in the next.
/// It keeps a turn within its limit of 10,000 events.
pub(crate) const MAX_NODES_PER_ROUND: usize = 2_000;

#[derive(Debug, Default)]
pub(crate) struct Detection {
    seeds: Vec<PeerId>,
    live: Vec<PeerId>,
    pub(crate) partners: Option<Partners>,
    /// The index of the next step within the current round.
    round_step: u32,
    /// The time before which phi is not evaluated, after a local pause.
    phi_suspended_until: Time,
}

impl Detection {
    pub(crate) fn seeds(&self) -> &[PeerId] {
        &self.seeds
    }

    /// Returns the remote nodes that are alive, sorted by id.
    pub(crate) fn live(&self) -> &[PeerId] {
        &self.live
    }

    pub(crate) fn remove_live(&mut self, node: PeerId) {
        if let Ok(i) = self.live.binary_search(&node) {
            self.live.remove(i);
        }
        if let Some(partners) = &mut self.partners {
            partners.set_live(node, false);
        }
    }
}

impl State {
    /// Replaces the seeds, which are used only if phi decides liveness. A node that has seeds when
    /// it starts begins with a shadow round.
    pub fn set_seeds(&mut self, seeds: &[PeerId]) {
        if self.config.detector != Detector::Phi {
            return;
        }
        self.detection.seeds = seeds.iter().copied().filter(|seed| *seed != self.me).collect();
        self.detection.seeds.sort();
        self.detection.seeds.dedup();
    }

    /// Keeps phi from counting a pause of the local node against its peers.
    pub(crate) fn discount_pause(&mut self, now: Time, lost: Duration) {
        self.detection.phi_suspended_until = now + self.config.guard;
        for arrivals in self.table.iter_mut().filter_map(|(_, entry)| entry.arrivals.as_mut()) {
            arrivals.pause(lost);
        }
    }

    /// Returns whether a pause of the local node has ended so recently that it explains a silence.
    pub(crate) fn has_just_resumed(&self, now: Time) -> bool {
        now < self.detection.phi_suspended_until
    }

    /// Returns the suspicion level of `node`, or `None` if it is the local node or none of its
    /// heartbeats has arrived.
    pub fn phi(&self, node: PeerId, now: Time) -> Option<f64> {
        let arrivals = self.table.get(node)?.arrivals.as_ref()?;
        Some(suspicion(self.config.form, arrivals, now))
    }

    /// Runs one step of a round, which sends a SYN to a live peer. The first step also advances the
    /// heartbeat, evaluates phi, drops expired nodes, and may contact an unreachable peer and a
    /// seed.
    pub(crate) fn round(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Round, self.config.every / self.config.round.live);
        let first = self.detection.round_step == 0;
        self.detection.round_step = (self.detection.round_step + 1) % self.config.round.live;
        if first {
            self.counters.rounds += 1;
            self.beat();
            self.evaluate_phi(cx);
            self.sweep(cx);
        }
        let mut out = Vec::new();
        let liveness = self.liveness();
        let live = Sorted(self.detection.partners());
        let peers = self.gossip_peers(&live, cx.peers);
        let live: Vec<PeerId> = (0..peers.len()).map(|i| peers.get(i)).collect();
        let unreachable: Vec<PeerId> =
            self.dead_nodes().filter(|x| liveness.keeps_contacting(x.1)).map(|x| x.0).collect();
        let seeds: Vec<PeerId> =
            self.detection.seeds.iter().copied().filter(|seed| !self.is_stateless(*seed)).collect();
        let candidates = Candidates { live: &live, unreachable: &unreachable, seeds: &seeds };
        Round { others: first && self.config.round.others, ..self.config.round }
            .pick(cx.rng, candidates, &mut out);
        for peer in out {
            self.send_all_syns(cx, peer);
        }
    }

    /// Returns the remote nodes that are not alive. Skips the scan in the common case that there
    /// are none.
    pub(crate) fn dead_nodes(&self) -> impl Iterator<Item = (PeerId, &Entry)> {
        let all =
            if self.detection.live.len() + 1 < self.table.len() { self.table.len() } else { 0 };
        self.table.iter().take(all).filter(|(node, entry)| *node != self.me && !entry.alive)
    }

    /// Evaluates phi for every node, and reports the nodes for which it has begun to contradict the
    /// recorded liveness.
    fn evaluate_phi(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        if self.has_just_resumed(now) {
            return;
        }
        let me = self.me;
        let form = self.config.form;
        let threshold = self.config.threshold;
        let mut differing = Vec::new();
        for (node, entry) in self.table.iter_mut().filter(|(node, _)| *node != me) {
            let Some(arrivals) = &entry.arrivals else { continue };
            let phi = suspicion(form, arrivals, now);
            let differs = (phi > threshold) == entry.alive;
            if differs && !entry.phi_disagrees {
                if differing.len() == MAX_NODES_PER_ROUND {
                    continue;
                }
                differing.push(Disagreement { node, at: now, alive: entry.alive, phi });
            }
            entry.phi_disagrees = differs;
        }
        for disagreement in differing {
            self.liveness().on_disagreement(self, cx, disagreement);
        }
    }

    /// Handles new state for a node that the sender considers alive, which counts as a heartbeat.
    pub(crate) fn on_heartbeat(
        &mut self,
        cx: &mut Context<'_, Self>,
        node: PeerId,
        is_new_generation: bool,
    ) {
        self.record_arrival(cx, node);
        self.liveness().on_heartbeat(self, cx, node, is_new_generation);
    }

    pub(crate) fn record_arrival(&mut self, cx: &Context<'_, Self>, node: PeerId) {
        let now = cx.now;
        let every = self.config.every;
        let window = self.config.window;
        let liveness = self.liveness();
        let Some(entry) =
            self.table.get_mut(node).filter(|entry| liveness.tracks_heartbeats(entry))
        else {
            return;
        };
        let arrivals = entry.arrivals.get_or_insert_with(|| ArrivalWindow::new(window));
        // As in Cassandra, the first interval counts as two rounds, and any longer interval is
        // treated as an outage.
        arrivals.record(now, every * 2, every * 2);
    }

    /// Handles a graceful leave reported by membership. The node's heartbeats are no longer
    /// tracked.
    pub(crate) fn on_member_left(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.on_member_down(cx, node);
        if let Some(entry) = self.table.get_mut(node) {
            entry.left = true;
            entry.arrivals = None;
        }
    }

    /// Handles a failure reported by membership.
    pub(crate) fn on_member_down(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.mark_dead(cx, node);
        self.sweep_later(cx);
    }

    pub(crate) fn mark_alive(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let Some(entry) = self.table.get_mut(node) else { return };
        entry.alive = true;
        entry.left = false;
        entry.is_needed_elsewhere = false;
        entry.phi_disagrees = false;
        entry.last_seen = LastSeen::from(cx.now);
        if let Err(i) = self.detection.live.binary_search(&node) {
            self.detection.live.insert(i, node);
        }
        if let Some(partners) = &mut self.detection.partners {
            partners.set_live(node, true);
        }
        cx.notify(Event::Alive(node));
        self.update_retirement(cx.now, node);
    }

    /// Marks a node as dead, and emits [`Event::Dead`] if it was alive.
    pub(crate) fn mark_dead(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        self.detection.remove_live(node);
        let Some(entry) = self.table.get_mut(node) else { return };
        entry.echo = None;
        if std::mem::replace(&mut entry.alive, false) {
            entry.last_seen = LastSeen::from(cx.now);
            cx.notify(Event::Dead(node));
        }
    }
}

fn suspicion(form: PhiDistribution, arrivals: &ArrivalWindow, now: Time) -> f64 {
    match form {
        PhiDistribution::Exponential => arrivals.phi_exponential(now),
        PhiDistribution::Normal => arrivals.phi_normal(now),
    }
}
