//! Keeps replicas in agreement about TTLs.
//!
//! A TTL runs on the monotonic clock and is replicated as the time that remains, so wall clocks do
//! not matter while a process runs. A restart or a suspend is measured by a clock that may be
//! wrong, however, and a frozen virtual machine measures nothing. Checksums cover versions but not
//! deadlines, so anti-entropy cannot find the resulting errors.
//!
//! An *audit* asks peers how much time remains for a sample of the entries with a TTL. It fetches a
//! whole entry only if that has expired locally, or from an earlier release. If any time differs,
//! it checks all entries:
//!
//! * After a restart or a long pause the local deadlines are *unverified*. The node takes its
//!   peers' deadlines and does not answer audits itself. If all replicas have restarted, one of
//!   them stops waiting first and becomes the reference.
//! * Otherwise the earlier deadline wins, because a delayed message or a stopped clock only ever
//!   makes a deadline later.
//!
//! Deadlines also become unverified when a handshake puts them [in doubt](super::downtime). All of
//! those are audited.
//!
//! An update that arrives late is audited too, and the time that a large entry takes to arrive is
//! deducted from its TTL. An update that has waited out a local pause is left to anti-entropy,
//! because the node may have nobody to audit it against.

use super::{Cx, Kv};
use crate::extended::{ExtendedMessage, LIFETIME_REVISION};
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::message::{Message, REVISION};
use bruit_antientropy as antientropy;
use bruit_kit::{Hlc, Set};
use bruit_proto::{Duration, PeerId, Rng, StreamId, Time, Wall, Wire};
use std::collections::{BTreeMap, BTreeSet};

/// Deadlines within this many milliseconds of each other count as equal.
const TOLERANCE_MS: u64 = 1000;
/// The number of entries in a sample. A wrong clock shifts all deadlines equally, so a few suffice.
const SAMPLE: usize = 16;
/// The maximum number of requests in flight, and the maximum total size of their replies unless a
/// single one is larger.
const WINDOW: usize = 32;
const WINDOW_BYTES: usize = 64 << 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// An entry is skipped after this many requests: the peers may not have its version.
const MAX_ATTEMPTS: u32 = 3;
/// About this many nodes audit a replica that appears, however large the cluster is.
const AUDITORS: u32 = 4;
/// The maximum number of late updates queued for an audit; more than a socket buffer holds.
const MAX_DELAYED: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// The entries with a TTL that predate the last downtime, by deadline, and those in doubt.
    /// Empty once they are verified.
    unverified: Vec<KeyHash>,
    /// Whether some unverified entries expired while the process was down, possibly because of a
    /// wrong clock.
    expired_while_down: bool,
    /// Rounds in which no peer has answered for the unverified entries.
    silent_rounds: u32,
    /// A pending request for an audit, optionally against a specific peer.
    requested: Option<Option<PeerId>>,
    /// Entries with a TTL whose update was older than the tolerance when it arrived.
    delayed: Vec<KeyHash>,
    /// The updates that arrive before this time may have been queued during a pause.
    backlog_until: Time,
    /// When the large entry that each stream is carrying began to arrive.
    first_pieces: BTreeMap<StreamId, Time>,
    audit: Option<Audit>,
}

#[derive(Debug, Default)]
struct Audit {
    peer: Option<PeerId>,
    queue: Vec<KeyHash>,
    pending: BTreeMap<KeyHash, AuditRequest>,
    is_sample: bool,
    answered: bool,
    retry_at: Time,
}

#[derive(Debug)]
struct AuditRequest {
    version: KeyVersion,
    size: usize,
    since: Time,
    attempts: u32,
    /// Until then, the answer may be on its way.
    expected_by: Time,
    /// Whether the last request was for the whole entry.
    is_fetch: bool,
}

/// Builds an audit's request for a whole entry: an anti-entropy request marked by its activation
/// time, which the store does not otherwise use.
fn fetch_request(version: KeyVersion) -> Message {
    Message::Repair(antientropy::Message::Want(KeyVersion {
        active: Hlc(version.at.0.saturating_add(1)),
        ..version
    }))
}

fn is_audit(requested: KeyVersion) -> bool {
    requested.active != requested.at
}

fn is_late(version: KeyVersion, wall: Wall) -> bool {
    version.at.wall().0 + TOLERANCE_MS < wall.0
}

impl Expiry {
    pub(super) fn new(unverified: Vec<KeyHash>, expired_while_down: bool) -> Expiry {
        Expiry { unverified, expired_while_down, ..Expiry::default() }
    }

    /// Returns `true` if this is an audit request that must be ignored because the local deadlines
    /// are unverified.
    pub(super) fn declines(&self, version: &KeyVersion) -> bool {
        is_audit(*version) && !self.unverified.is_empty()
    }

    pub(super) fn is_verified(&self) -> bool {
        self.unverified.is_empty()
    }

    /// Makes these entries unverified, and discards the audit in progress.
    pub(super) fn verify_again(&mut self, entries: Vec<KeyHash>, expired_while_down: bool) {
        self.expired_while_down = expired_while_down;
        self.unverified = entries;
        self.silent_rounds = 0;
        self.audit = None;
    }

    /// Starts an audit of all unverified entries and of the values in doubt, against the peer that
    /// has revealed the missed time.
    pub(super) fn on_doubt(&mut self, peer: PeerId, in_doubt: BTreeSet<KeyHash>) {
        if in_doubt.is_empty() {
            return;
        }
        self.unverified.retain(|hash| !in_doubt.contains(hash));
        self.unverified.extend(in_doubt);
        self.expired_while_down = true;
        self.silent_rounds = 0;
        self.audit =
            Some(Audit { peer: Some(peer), queue: self.unverified.clone(), ..Audit::default() });
    }

    /// Keeps waiting for the peer that has revealed missed time, whose silence would mean that it
    /// lacks the values. That peer had the greater age first, so no two wait for each other.
    pub(super) fn on_peer_verifying(&mut self, peer: PeerId) {
        if self.audit.as_ref().is_some_and(|audit| audit.peer == Some(peer)) {
            self.silent_rounds = 0;
        }
    }

    /// Schedules an audit against a newly readable replica, with probability [`AUDITORS`] /
    /// `replicas`.
    pub(super) fn on_replica(&mut self, rng: &mut Rng, peer: PeerId, replicas: usize) {
        if rng.below(replicas.max(1) as u32) < AUDITORS {
            self.requested = Some(Some(peer));
        }
    }

    /// Queues a newly received value with a TTL for an audit if its update arrived late.
    pub(super) fn on_update(&mut self, version: KeyVersion, wall: Wall) {
        if is_late(version, wall) {
            self.audit_later(version.key);
        }
    }

    fn audit_later(&mut self, hash: KeyHash) {
        if self.delayed.len() < MAX_DELAYED {
            self.delayed.push(hash);
        }
    }

    /// Records the arrival of a piece of a large entry. Returns the time since its first piece.
    pub(super) fn on_piece(&mut self, stream: StreamId, is_first: bool, now: Time) -> Duration {
        if is_first {
            self.first_pieces.insert(stream, now);
        }
        self.first_pieces.get(&stream).map_or(Duration::ZERO, |first| now.since(*first))
    }

    pub(super) fn retain_streams(&mut self, is_open: impl Fn(StreamId) -> bool) {
        self.first_pieces.retain(|stream, _| is_open(*stream));
    }

    pub(super) fn on_pause(&mut self, now: Time, lost: Duration) {
        let tolerance = Duration::from_millis(TOLERANCE_MS);
        if lost > tolerance {
            self.backlog_until = now + tolerance;
        }
        self.on_clock_step();
    }

    /// Returns `true` if an update may have been queued during a pause, so that its TTL is too long.
    pub(super) fn is_backlog(&self, version: KeyVersion, now: Time, wall: Wall) -> bool {
        now < self.backlog_until && is_late(version, wall)
    }

    /// Requests an audit, because the monotonic clock may have been stopped.
    pub(super) fn on_clock_step(&mut self) {
        self.requested = Some(None);
    }
}

impl Kv {
    /// Returns `true` if this is an audit request whose answer needs a stream.
    pub(super) fn is_audit_of_large_entry(&self, requested: KeyVersion) -> bool {
        is_audit(requested)
            && self
                .table()
                .get(requested)
                .is_some_and(|item| item.size() >= self.config.repair.packet)
    }

    /// Tells an auditor how long a value will live, unless the local deadlines are unverified.
    pub(super) fn on_lifetime_request(&self, cx: Cx<'_, '_>, peer: PeerId, version: KeyVersion) {
        let answer = match self.table().get(version) {
            Some(_) if !self.expiry.is_verified() => ExtendedMessage::Verifying.into_message(),
            Some(Item::Value(row)) => {
                let Some(lifetime) = row.lifetime() else { return };
                ExtendedMessage::Lifetime(version, lifetime).into_message()
            }
            Some(tombstone) => Message::Repair(antientropy::Message::Give(tombstone)),
            None => return,
        };
        self.tunnels.send(cx, peer, answer);
    }

    /// Starts or advances a TTL audit. Returns the next deadline.
    pub(super) fn audit_expiry(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let Expiry { audit, requested, unverified, delayed, .. } = &self.expiry;
        let is_due =
            audit.is_some() || requested.is_some() || !unverified.is_empty() || !delayed.is_empty();
        if !is_due || self.replicas.readable().next().is_none() {
            return None;
        }
        let mut audit = self.expiry.audit.take().unwrap_or_else(|| self.start_audit(cx.now));
        for item in self.table_mut().take_duplicates() {
            self.compare_deadline(cx.now, &mut audit, item);
        }
        if self.repair.source().is_some() && audit.pending.values().any(|request| request.is_fetch)
        {
            // The answer may be on its way over a slow link. A tombstone does not tell its size.
            audit.retry_at = cx.now + RETRY_INTERVAL;
        }
        let is_retry = cx.now >= audit.retry_at;
        if is_retry {
            audit.retry_at = cx.now + RETRY_INTERVAL;
            let is_awaited = |request: &AuditRequest| cx.now < request.expected_by;
            let is_silent = !audit.answered
                && (audit.pending.is_empty() || !audit.pending.values().all(is_awaited));
            let table = self.table();
            audit.pending.retain(|hash, request| {
                (request.attempts < MAX_ATTEMPTS || is_awaited(request))
                    && table.version_of(*hash) == Some(request.version)
            });
            self.expiry.silent_rounds += u32::from(is_silent && !self.expiry.is_verified());
        }
        self.send_audit_requests(cx, &mut audit, is_retry);
        let is_over = audit.pending.is_empty();
        if (is_over && audit.answered)
            || (!audit.answered && self.expiry.silent_rounds > self.rounds_to_wait())
        {
            self.end_verification(&mut audit);
        }
        self.table_mut().collect_duplicates(audit.pending.keys().copied().collect());
        if is_over && self.expiry.unverified.is_empty() {
            return (!self.expiry.delayed.is_empty() || self.expiry.requested.is_some())
                .then_some(cx.now);
        }
        if is_over {
            // The sample may have been overwritten or forgotten. The next round takes other
            // entries.
            let sampled = SAMPLE.min(self.expiry.unverified.len());
            self.expiry.unverified.rotate_right(sampled);
            audit.queue =
                if audit.is_sample { self.sample() } else { self.expiry.unverified.clone() };
        }
        Some(self.expiry.audit.insert(audit).retry_at)
    }

    /// Accepts the local deadlines. Values that are still in doubt are requested again for as long
    /// as that yields answers.
    fn end_verification(&mut self, audit: &mut Audit) {
        if self.expiry.is_verified() {
            return;
        }
        if !audit.answered {
            self.table_mut().deduct_missed_time();
        }
        self.expiry.unverified = self.table().in_doubt().collect();
        self.expiry.silent_rounds = 0;
        if !self.expiry.is_verified() {
            *audit = Audit { peer: audit.peer, retry_at: audit.retry_at, ..Audit::default() };
        }
    }

    fn start_audit(&mut self, now: Time) -> Audit {
        let audit = Audit { retry_at: now + RETRY_INTERVAL, ..Audit::default() };
        if self.expiry.unverified.is_empty() && !self.expiry.delayed.is_empty() {
            return Audit { queue: std::mem::take(&mut self.expiry.delayed), ..audit };
        }
        let requested = self.expiry.requested.take().flatten();
        let peer = if self.expiry.unverified.is_empty() { requested } else { None };
        Audit { peer, queue: self.sample(), is_sample: true, ..audit }
    }

    /// Returns the entries that expire last, since only an entry that is still live somewhere can
    /// reveal a difference.
    fn sample(&self) -> Vec<KeyHash> {
        match self.expiry.unverified.as_slice() {
            [] => self.table().expiring().rev().take(SAMPLE).collect(),
            unverified => unverified.iter().rev().take(SAMPLE).copied().collect(),
        }
    }

    /// Returns how many rounds a restarted node waits for a reply before it trusts its own
    /// deadlines. Lower ids wait less. A node whose entries expired during its downtime waits
    /// longest, so that one fast clock does not expire them everywhere.
    fn rounds_to_wait(&self) -> u32 {
        let rank = self.replicas.readable().take(4).filter(|peer| *peer < self.me).count() as u32;
        MAX_ATTEMPTS * (1 + rank + if self.expiry.expired_while_down { 5 } else { 0 })
    }

    fn send_audit_requests(&self, cx: Cx<'_, '_>, audit: &mut Audit, is_retry: bool) {
        let mut bytes: usize = audit.pending.values().map(|pending| pending.size).sum();
        while audit.pending.len() < WINDOW
            && bytes < WINDOW_BYTES
            && let Some(hash) = audit.queue.pop()
        {
            if !audit.pending.contains_key(&hash)
                && let Some(version) = self.table().version_of(hash)
            {
                let size = self.table().size_of(hash);
                bytes += size;
                audit.pending.insert(
                    hash,
                    AuditRequest {
                        version,
                        size,
                        since: cx.now,
                        attempts: 0,
                        expected_by: cx.now,
                        is_fetch: false,
                    },
                );
            }
        }
        if audit.is_sample && bytes >= WINDOW_BYTES {
            audit.queue.clear();
        }
        let mut peers = Vec::new();
        for pending in audit.pending.values_mut() {
            if pending.attempts > 0 && (!is_retry || cx.now < pending.expected_by) {
                continue;
            }
            if peers.is_empty() {
                peers.extend(self.replicas.readable());
            }
            // The lowest id is the first to answer when all replicas have restarted.
            let any = if pending.attempts == 1 {
                peers[0]
            } else {
                peers[cx.rng.below(peers.len() as u32) as usize]
            };
            // The writer's deadline includes no delay.
            let preferred = audit.peer.or((pending.attempts == 0).then_some(pending.version.by));
            let peer = preferred.filter(|peer| self.replicas.is_readable(*peer)).unwrap_or(any);
            self.send_audit_request(cx, peer, pending, audit.answered);
        }
    }

    fn send_audit_request(
        &self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        pending: &mut AuditRequest,
        has_answers: bool,
    ) {
        let is_expiring = (1..u64::MAX).contains(&self.table().remaining(pending.version.key));
        pending.is_fetch = !is_expiring || !cx.peers.supports(peer, LIFETIME_REVISION);
        let request = if pending.is_fetch {
            fetch_request(pending.version)
        } else {
            ExtendedMessage::LifetimeRequest(pending.version).into_message()
        };
        // After a restart, a peer's handshake can precede the announcement of its revision.
        // Waiting a round for that is cheaper than fetching a large value.
        let awaits_revision = pending.attempts == 0
            && !has_answers
            && pending.size >= self.config.repair.packet
            && !cx.peers.supports(peer, REVISION);
        if !awaits_revision {
            self.tunnels.send(cx, peer, request);
        }
        pending.attempts += 1;
        pending.expected_by = cx.now + cx.peers.round_trip(peer) * (1 << pending.attempts);
    }

    fn compare_deadline(&mut self, now: Time, audit: &mut Audit, theirs: Item) {
        let version = theirs.version();
        let Some(pending) = audit.pending.remove(&version.key) else { return };
        if self.table().version_of(version.key) != Some(version) {
            return;
        }
        audit.answered = true;
        self.table_mut().clear_doubt(version.key);
        let mine = self.table().remaining(version.key);
        let sent = theirs.remaining();
        let at_most = sent.saturating_sub(self.table().transit);
        let at_least = sent.saturating_sub(now.since(pending.since).as_millis() as u64);
        let is_unverified = !self.expiry.unverified.is_empty();
        if mine > at_most.saturating_add(TOLERANCE_MS)
            || (is_unverified && mine.saturating_add(TOLERANCE_MS) < at_least)
        {
            self.table_mut().correct(theirs);
            if mine == 0 && at_most.saturating_sub(at_least) > TOLERANCE_MS {
                // The restored value may have waited behind others, like a late update.
                self.expiry.audit_later(version.key);
            }
            if std::mem::take(&mut audit.is_sample) {
                audit.queue = if is_unverified {
                    self.expiry.unverified.clone()
                } else {
                    self.table().expiring().collect()
                };
            }
        }
    }
}
