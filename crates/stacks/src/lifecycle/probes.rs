//! Asks other nodes for their cluster status, calls the seeds that are missing, and answers such
//! probes.
//!
//! A member whose seeds are all live and whose peers answer sends nothing. A probe that gets no
//! answer is repeated over TCP as well, so that it reaches a node behind a firewall that blocks one
//! of the two transports.

use super::link::Witness;
use super::listening::Reason;
use super::message::{Answer, ClusterStatus};
use super::{CALL_INTERVAL, Cx, LISTEN_TIME, Lifecycle, Phase, Request, earliest};
use bruit_data_structures::Backoff;
use bruit_proto::{Class, Duration, Origin, PeerId, Peers, Time, mutant};
use bruit_swim::{LifecycleProbe, Swim, call_index};
use std::collections::{BTreeMap, BTreeSet};

/// About this many members call a missing seed in each interval, whatever the size of the cluster.
/// The chance that none does while the seed listens is e^-12.
const CALLERS: u32 = 3;
/// The maximum number of seeds that a node calls in one interval.
pub(super) const MAX_CALLS: usize = 4;
/// The delay until a peer is asked again, if there was no answer or the member lists differed.
const ASK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The delay after an answer that does not count. Its sender reports a change by itself, so this
/// only makes up for loss.
const ASK_INTERVAL: Duration = LISTEN_TIME;
/// After this many probes without progress, a node also uses TCP, and starts a sync instead of
/// leaving that to membership.
const ESCALATION_THRESHOLD: u32 = 2;
/// The deadline of a probe over TCP. At most twice [`MAX_CALLS`] + 19 are opened in that time.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of peers that are told of a change. The others learn of it with their next
/// probe.
const MAX_ASKERS: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// The probes and answers of the current turn.
    received: Vec<(Origin, LifecycleProbe)>,
    answers: Vec<(PeerId, Answer)>,
    /// The live peers that have not been told that this node is a member.
    askers: BTreeSet<PeerId>,
    /// The cluster status that the askers were last told.
    reported: Option<ClusterStatus>,
    /// Whether a new node waits for nothing but its seeds.
    pub(super) is_clear: bool,
    /// Whether an answer has not counted since the node last asked.
    was_turned_away: bool,
    next_ask: Time,
    /// The number of times that the node has asked since it last was a member or got an answer that
    /// does not count.
    attempts: u32,
    /// The number of times that the node has asked since any peer last answered in a datagram.
    unanswered: u32,
    /// The same for each live peer that it has asked.
    unanswered_by_peer: BTreeMap<PeerId, u32>,
    pub(super) next_call: Time,
    calls: usize,
    listed_calls: usize,
    /// When a live member last sent this node a membership message or an answer.
    heard_at: Time,
    /// The same for the calls to stored members.
    next_recall: Time,
    recalls: usize,
    /// The former members that have answered the last call, but were not live then. Bounded by the
    /// member table.
    found: BTreeSet<PeerId>,
}

impl Probes {
    /// Makes the node ask at the end of this turn.
    pub(super) fn ask_now(&mut self) {
        self.next_ask = Time::ZERO;
        self.attempts = 0;
    }

    /// Counts a probe to `peer`, and returns how many earlier ones no datagram has answered.
    fn count_ask(&mut self, peer: PeerId) -> u32 {
        let unanswered = self.unanswered_by_peer.entry(peer).or_default();
        std::mem::replace(unanswered, unanswered.saturating_add(1))
    }

    /// Lets a join finish before the node asks. Its first peer may not know it yet, unlike the
    /// seed.
    pub(super) fn on_first_peer(&mut self, now: Time) {
        self.next_ask = now + ASK_BACKOFF.delay(0);
    }

    /// Drops the input of a turn. A node that has announced its leave confirms nobody.
    pub(super) fn discard_input(&mut self, cx: Cx<'_, '_>) {
        self.answers.clear();
        for stream in self.received.drain(..).filter_map(|(from, _)| from.path.stream()) {
            cx.close(stream);
        }
    }
}

impl Lifecycle {
    pub(crate) fn on_probe(&mut self, from: Origin, probe: LifecycleProbe, now: Time) {
        if probe.knows_cluster {
            self.listening.on_called(now);
        }
        self.probes.received.push((from, probe));
    }

    pub(crate) fn on_message_of_member(&mut self, now: Time) {
        self.probes.heard_at = now;
    }

    pub(crate) fn on_ping_of_unknown_peer(&mut self, from: Origin, now: Time) {
        if !self.link.knows_cluster() {
            self.listening.on_ping_of_unknown_peer(from.peer, now);
        }
    }

    pub(crate) fn on_answer(&mut self, cx: Cx<'_, '_>, from: Origin, answer: Answer) {
        match from.path.stream() {
            Some(stream) => cx.close(stream),
            None => {
                self.probes.unanswered = 0;
                self.probes.unanswered_by_peer.retain(|peer, _| Some(*peer) != from.peer);
            }
        }
        self.probes.answers.extend(from.peer.map(|peer| (peer, answer)));
    }

    pub(super) fn handle_answers(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        // Without a member list, an answer confirms nothing.
        if swim.is_partial() {
            self.probes.answers.clear();
        }
        for (peer, Answer { token, status, digest }) in std::mem::take(&mut self.probes.answers) {
            if status == ClusterStatus::Member {
                self.listening.on_answer_of_member(cx.now);
            }
            if !swim.contains(peer) {
                if token == 0 && (swim.missing().contains(peer) || swim.member(peer).is_some()) {
                    self.missing.on_member_found();
                    self.probes.found.insert(peer);
                    cx.notify(Request::Reconcile(peer));
                }
                self.on_seed_found(cx, swim, peer, token, status);
                continue;
            }
            self.on_message_of_member(cx.now);
            self.seeds.on_answer(peer, token, status);
            if self.link.phase() == Phase::Member {
                continue;
            }
            let witness = Witness { peer, status, digest };
            if !self.link.accepts(witness) {
                cx.notify(Request::OfferMissing(peer));
                self.probes.was_turned_away = true;
                self.probes.next_ask = cx.now + ASK_INTERVAL;
                self.probes.attempts = 0;
                continue;
            }
            let is_first = self.link.search().is_some_and(|search| search.witness.is_none());
            if is_first
                && swim.missing().iter().next().is_some()
                && !mutant("late joiner calls no missing member")
            {
                self.listening.await_hidden_members_if_late(cx.now);
            }
            self.on_witness(witness, swim);
            if digest != swim.digest() && self.probes.attempts > ESCALATION_THRESHOLD {
                cx.notify(Request::Reconcile(peer));
            } else if digest != swim.digest() {
                self.probes.next_ask =
                    self.probes.next_ask.min(cx.now + ASK_BACKOFF.delay(self.probes.attempts));
            }
        }
    }

    /// Handles the answer of a seed that is running, but is not a live member.
    fn on_seed_found(
        &mut self,
        cx: Cx<'_, '_>,
        swim: &Swim,
        peer: PeerId,
        token: u16,
        status: ClusterStatus,
    ) {
        let Some(contact) = self.seeds.contact(token) else { return };
        if status == ClusterStatus::Member && self.link.phase() == Phase::Member {
            cx.notify(Request::Merging(peer));
        }
        // A node without peers is joining through its seeds already.
        if !swim.is_empty() || self.link.knows_cluster() {
            cx.notify(Request::Reconcile(contact));
        }
    }

    /// Answers the probes of this turn, and tells earlier askers of a change.
    pub(super) fn answer_probes(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        if self.probes.received.is_empty() && self.probes.askers.is_empty() {
            return;
        }
        let status = self.cluster_status();
        let answer = Answer { token: 0, status, digest: swim.digest() };
        if self.probes.reported.replace(status) != Some(status) || status == ClusterStatus::Member {
            for peer in std::mem::take(&mut self.probes.askers)
                .into_iter()
                .filter(|peer| swim.contains(*peer))
            {
                let may_answer = self.may_answer(cx, swim, peer);
                if may_answer {
                    cx.notify(Request::Tell { to: peer, answer });
                }
                if !may_answer || status != ClusterStatus::Member {
                    self.probes.askers.insert(peer);
                }
            }
        }
        for (from, LifecycleProbe { token, .. }) in std::mem::take(&mut self.probes.received) {
            let peer = from.peer.filter(|peer| swim.contains(*peer));
            let may_answer = peer.is_none_or(|peer| self.may_answer(cx, swim, peer));
            if (!may_answer || status != ClusterStatus::Member)
                && self.probes.askers.len() < MAX_ASKERS
            {
                self.probes.askers.extend(peer);
            }
            if may_answer {
                cx.notify(Request::Reply { path: from.path, answer: Answer { token, ..answer } });
            } else if let Some(stream) = from.path.stream() {
                cx.close(stream);
            }
        }
    }

    /// A member confirms a peer only once it would itself remember their cluster after a crash.
    fn may_answer(&mut self, cx: Cx<'_, '_>, swim: &Swim, peer: PeerId) -> bool {
        self.link.phase() != Phase::Member || self.is_on_disk(cx, swim, peer)
    }

    /// Sends the probes that are due. Returns when the next ones are.
    pub(super) fn send_probes(&mut self, cx: Cx<'_, '_>, swim: &Swim) -> Option<Time> {
        let asks = self.link.phase() != Phase::Member && !swim.is_empty();
        if !asks {
            self.probes.ask_now();
        } else if cx.now >= self.probes.next_ask {
            self.ask(cx, swim);
        }
        let misses_seeds = self.seeds.to_call(swim).next().is_some();
        let overdue_at = self.silence_deadline(swim);
        let doubts_seeds = (swim.diagnostics().is_unanswered()
            || overdue_at.is_some_and(|at| cx.now >= at))
            && self.link.knows_cluster()
            && self.seeds.listed().next().is_some()
            && !mutant("survivor calls no listed seed");
        let calls = misses_seeds || doubts_seeds;
        if calls && cx.now >= self.probes.next_call {
            self.probes.next_call = cx.now + CALL_INTERVAL;
            if misses_seeds {
                self.call_missing_seeds(cx, swim);
            }
            if doubts_seeds {
                self.call_listed_seed(cx, swim);
            }
        }
        self.probes.found.retain(|peer| !swim.contains(*peer));
        let recalls = self.misses_stored_members()
            || self.seeks_hidden_members(cx.now)
            || !self.probes.found.is_empty();
        if recalls && cx.now >= self.probes.next_recall {
            self.call_former_members(cx, swim);
        }
        let next_call = earliest(
            calls.then_some(self.probes.next_call),
            recalls.then_some(self.probes.next_recall),
        );
        // In good health, the overdue probe wakes the node, so an idle one needs no timer.
        let next_doubt = overdue_at.filter(|at| cx.now < *at && swim.health() > 0);
        earliest(asks.then_some(self.probes.next_ask), earliest(next_call, next_doubt))
    }

    /// Returns when a member has heard from nobody for so long that it may be the sole survivor.
    /// It cannot wait for a probe to fail, because poor health lengthens its periods beyond the
    /// time for which a replaced seed listens.
    fn silence_deadline(&self, swim: &Swim) -> Option<Time> {
        (self.link.phase() == Phase::Member && !mutant("survivor waits for a probe to fail"))
            .then(|| self.probes.heard_at + swim.config().probe_every.saturating_mul(3) / 2)
    }

    /// Calls the stored members that have not appeared. The join ends at the first that answers,
    /// and needs TCP, so it may miss those that have carried on without this node. One that answers
    /// is called until it is live, even if it is reported as left.
    fn call_former_members(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        self.probes.next_recall = cx.now + CALL_INTERVAL;
        let probe = LifecycleProbe { token: 0, knows_cluster: true };
        for peer in std::mem::take(&mut self.probes.found).into_iter().take(MAX_CALLS) {
            send(cx, peer, probe, true);
        }
        let calls_all = self.seeks_hidden_members(cx.now);
        if !calls_all && !self.misses_stored_members() {
            return;
        }
        let mut lost = swim.missing().to_call(cx.now);
        lost.retain(|peer| calls_all || self.link.has_lost(*peer));
        let probe = LifecycleProbe { knows_cluster: self.link.knows_cluster(), ..probe };
        let first = self.probes.recalls * MAX_CALLS;
        let uses_stream = self.probes.recalls.is_multiple_of(2);
        self.probes.recalls += 1;
        for turn in first..first + lost.len().min(MAX_CALLS) {
            send(cx, lost[call_index(turn as u64, lost.len())], probe, uses_stream);
        }
    }

    /// Returns whether the node also calls the members that its peers miss. Those cannot call a
    /// node that they do not know.
    fn seeks_hidden_members(&self, now: Time) -> bool {
        !self.link.has_found_cluster() && self.listening.reasons(now).has(Reason::HiddenMembers)
    }

    fn misses_stored_members(&self) -> bool {
        !self.link.has_found_cluster() && self.link.lost().next().is_some()
    }

    /// Asks a peer whether it is a member. A new node asks its seeds, which also decide whether it
    /// may start a cluster.
    fn ask(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        let probes = &mut self.probes;
        let probe = LifecycleProbe { token: 0, knows_cluster: false };
        let wanted = match (self.link.knows_cluster(), probes.is_clear) {
            (true, _) => 0,
            (false, false) => 1,
            (false, true) => usize::MAX,
        };
        let seeds: BTreeSet<PeerId> =
            self.seeds.consulted().map(|(peer, _)| peer).take(wanted).collect();
        probes.unanswered_by_peer.retain(|peer, _| swim.contains(*peer));
        for seed in &seeds {
            send(cx, *seed, probe, probes.count_ask(*seed) >= ESCALATION_THRESHOLD);
        }
        // A seed that is silent or still searching must not hide the other members.
        let was_turned_away = std::mem::take(&mut probes.was_turned_away);
        if (seeds.is_empty() || was_turned_away || probes.attempts > 0 || probes.is_clear)
            && let Some(peer) = cx.pick_one(&|peer| seeds.contains(&peer))
        {
            let unanswered = probes.count_ask(peer).max(probes.unanswered);
            send(cx, peer, probe, unanswered >= ESCALATION_THRESHOLD);
        }
        self.probes.next_ask =
            cx.now + ASK_BACKOFF.delay(self.probes.attempts).mul_f64(swim.diagnostics().slowdown());
        self.probes.attempts = self.probes.attempts.saturating_add(1);
        self.probes.unanswered = self.probes.unanswered.saturating_add(1);
    }

    /// Calls the address of one seed that is listed as live, unless the network is congested. A
    /// sole survivor takes minutes to probe all members, while replacements at the addresses of its
    /// seeds listen only for seconds. That leaves no time to try one transport after the other.
    fn call_listed_seed(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        let turn = self.probes.listed_calls % self.seeds.listed().count();
        self.probes.listed_calls += 1;
        if swim.diagnostics().slowdown() <= 1.0
            && let Some(seed) = self.seeds.listed().nth(turn)
        {
            send(cx, seed.contact, LifecycleProbe { token: seed.token, knows_cluster: true }, true);
        }
    }

    /// Calls the seeds that are not alive. One may have been rebuilt, and then knows nobody.
    fn call_missing_seeds(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        let is_member = self.link.phase() == Phase::Member;
        if is_member && cx.rng.below(swim.len() + 1) >= CALLERS {
            return;
        }
        let missing = self.seeds.to_call(swim);
        let count = missing.clone().count();
        let first = self.probes.calls * MAX_CALLS % count;
        self.probes.calls += 1;
        // A node that is alone and new opens connections to its seeds anyway.
        let uses_stream =
            self.probes.calls % 2 == 1 && (self.link.knows_cluster() || !swim.is_empty());
        for seed in missing.cycle().skip(first).take(count.min(MAX_CALLS)) {
            send(
                cx,
                seed.contact,
                LifecycleProbe { token: seed.token, knows_cluster: self.link.knows_cluster() },
                uses_stream,
            );
        }
    }
}

/// Connects to a seed after a failed join under partial membership. That join uses datagrams, so
/// only a connection tells a seed that rejects the node from one that is down.
pub(super) fn examine_seed(cx: Cx<'_, '_>, swim: &Swim, to: PeerId) {
    if swim.is_partial() && swim.is_empty() {
        // A hang-up on a stream of `Class::Ask` does not count as a mismatch.
        let stream = Some(cx.open(to, Class::Bulk, STREAM_TIMEOUT));
        let probe = LifecycleProbe { token: 0, knows_cluster: false };
        cx.notify(Request::Probe { to, probe, stream });
    }
}

pub(super) fn send(cx: Cx<'_, '_>, to: PeerId, probe: LifecycleProbe, uses_stream: bool) {
    cx.notify(Request::Probe { to, probe, stream: None });
    if uses_stream {
        let stream = Some(cx.open(to, Class::Ask, STREAM_TIMEOUT));
        cx.notify(Request::Probe { to, probe, stream });
    }
}
