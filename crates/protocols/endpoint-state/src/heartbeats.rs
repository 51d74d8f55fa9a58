//! Cassandra's gossip: in every round, a node advances its heartbeat and starts an
//! [exchange](crate::exchange) with a few peers. `State::round` in `state/lifecycle.rs` runs it.
//! State that a packet does not hold waits for a later round, except that with
//! [`Config::spread`](crate::Config::spread) the rest of a truncated delta is requested at once.
//!
//! [`Round::pick`] draws the peers, and [`phi`] judges from the heartbeats that the exchanges bring
//! which nodes are alive. A starting node first runs the [`shadow`] round.

mod dormant;
pub(crate) mod echo;
pub(crate) mod phi;
pub(crate) mod shadow;

use crate::table::{Entry, Table};
use crate::{
    Candidates, Counters, Cx, Difference, MAX_ID, MIN_ID, Meaning, Message, Outbox, Round, Status,
    Syn, Timer, To,
};
use bruit_proto::{Duration, Origin, PeerId, Time};
use phi::Phi;

#[derive(Debug, Default)]
pub(crate) struct Heartbeats {
    /// Sorted by id, and empty unless phi decides liveness.
    seeds: Vec<PeerId>,
    /// The index of the next step within the current round. A round has [`Round::live`] steps.
    step: u32,
    phi: Phi,
    /// A peer, and its checksum of the nodes that its next SYN omits.
    omitted_checksum: Option<(PeerId, u64)>,
    rounds: u64,
    differing: u64,
}

impl Heartbeats {
    /// Schedules the first round, at a random offset.
    pub(crate) fn on_start(&self, cx: Cx, table: &Table) {
        let first = cx.rng.between(Duration::ZERO, table.config().every);
        cx.set(Timer::Round, first);
    }

    /// Begins a step, and returns whether it is the first of its round. That one evaluates phi, and
    /// the caller then advances the heartbeat and drops expired nodes.
    pub(crate) fn begin_step(&mut self, cx: Cx, table: &mut Table) -> bool {
        let steps = table.config().round.live;
        cx.set(Timer::Round, table.config().every / steps);
        let is_first = self.step == 0;
        self.step = (self.step + 1) % steps;
        if is_first {
            self.rounds += 1;
            self.phi.evaluate(cx, table);
        }
        is_first
    }

    /// Ends a step with a SYN to a live peer. The first of a round may also contact an unreachable
    /// peer and a seed.
    pub(crate) fn end_step(&self, cx: Cx, table: &Table, outbox: &mut Outbox, is_first: bool) {
        let live: Vec<PeerId> =
            table.with_peers(cx.peers, |peers| (0..peers.len()).map(|i| peers.get(i)).collect());
        // If membership decides liveness, it probes the dead nodes itself.
        let may_return = |entry: &Entry| {
            table.phi_decides() && entry.endpoint.status == Status::Running && !entry.left
        };
        let unreachable =
            Vec::from_iter(table.dead_nodes().filter(|x| may_return(x.1)).map(|x| x.0));
        let runs_state = |seed: &PeerId| !table.partners().is_stateless(*seed);
        let seeds = Vec::from_iter(self.seeds.iter().copied().filter(runs_state));
        let candidates = Candidates { live: &live, unreachable: &unreachable, seeds: &seeds };

        let round = table.config().round;
        let mut peers = Vec::new();
        Round { others: is_first && round.others, ..round }.pick(cx.rng, candidates, &mut peers);
        for peer in peers {
            start_exchange(cx, table, outbox, peer);
        }
    }

    /// Handles the checksum that may precede a SYN. Returns any other message.
    pub(crate) fn on_message(&mut self, from: Origin, message: Message) -> Option<Message> {
        let meaning = Meaning::with_heartbeats(message);
        let Meaning::OmittedChecksum { sum } = meaning else { return Some(meaning.encode()) };
        self.omitted_checksum = from.peer.map(|peer| (peer, sum));
        None
    }

    /// Keeps the [`dormant`] nodes that a SYN has omitted out of its ACK. Returns whether the
    /// sender's digests of them differ from the local ones.
    pub(crate) fn on_syn(
        &mut self,
        now: Time,
        table: &Table,
        from: Origin,
        syn: &Syn,
        difference: &mut Difference,
    ) -> bool {
        // Without a checksum before it, the SYN lists every node that its sender knows.
        let received = self.omitted_checksum.take().filter(|(peer, _)| Some(*peer) == from.peer);
        let Some((_, theirs)) = received else { return false };
        dormant::skip_omitted(now, table, syn, &mut difference.to_send);
        let differs = theirs != dormant::unlisted_checksum(now, table, syn);
        self.differing += u64::from(differs);
        differs
    }

    pub(crate) fn seeds(&self) -> &[PeerId] {
        &self.seeds
    }

    pub(crate) fn set_seeds(&mut self, table: &Table, seeds: &[PeerId]) {
        if table.phi_decides() {
            self.seeds = seeds.iter().copied().filter(|seed| *seed != table.me()).collect();
            self.seeds.sort();
            self.seeds.dedup();
        }
    }

    pub(crate) fn phi(&self) -> &Phi {
        &self.phi
    }

    pub(crate) fn phi_mut(&mut self) -> &mut Phi {
        &mut self.phi
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.rounds = self.rounds;
        counters.differing = self.differing;
        self.phi.count(counters);
    }
}

/// Starts the exchange of a round, which covers all node ids.
pub(crate) fn start_exchange(cx: Cx, table: &Table, outbox: &mut Outbox, with: PeerId) {
    let mut syn = table.syn(MIN_ID, MAX_ID);
    let omitted = dormant::omit(cx.now, table, &mut syn);
    outbox.send_syn(cx, table, To::Peer(with), &syn, &omitted);
}
