//! Keeps replicas in agreement about TTLs.
//!
//! A TTL runs on the monotonic clock and is replicated as the time that remains, so wall clocks do
//! not matter while a process runs. A restart or a suspend is measured by a clock that may be
//! wrong, however, and a frozen virtual machine measures nothing. Checksums cover versions but not
//! deadlines, so anti-entropy cannot find the resulting errors.
//!
//! An *audit* asks peers how much time remains for a sample of the entries with a TTL. It fetches a
//! whole entry only if the local value is gone. If any time differs, it checks all entries:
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
//!
//! A repair, or the answer to an audit, can wait in a queue as well, so those deadlines stay
//! [unconfirmed](crate::unconfirmed) until an answer arrives promptly.

use super::{Cx, Kv};
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::message::{LifetimeAnswer, Message};
use bruit_antientropy as antientropy;
use bruit_data_structures::Set;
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
    /// Whether the audit is about the unconfirmed deadlines.
    is_confirmation: bool,
    answered: bool,
    /// Whether an answer has confirmed a deadline.
    has_confirmed: bool,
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

impl AuditRequest {
    fn id(&self) -> u16 {
        self.since.since(Time::default()).as_millis() as u16
    }
}

fn is_late(version: KeyVersion, wall: Wall) -> bool {
    version.at.wall().0 + TOLERANCE_MS < wall.0
}

impl Expiry {
    pub(super) fn new(unverified: Vec<KeyHash>, expired_while_down: bool) -> Expiry {
        Expiry { unverified, expired_while_down, ..Expiry::default() }
    }

    pub(super) fn is_verified(&self) -> bool {
        self.unverified.is_empty()
    }

    /// Returns `true` if the deadlines are unverified, and peers are answering or may yet.
    pub(super) fn expects_verification(&self) -> bool {
        let has_answers = self.audit.as_ref().is_some_and(|audit| audit.answered);
        !self.is_verified() && (has_answers || self.silent_rounds < MAX_ATTEMPTS)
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
    /// Queues a newly received value with a TTL for an audit if its update arrived late.
    pub(super) fn audit_if_late(&mut self, version: KeyVersion) {
        if is_late(version, self.table().clock.wall()) {
            self.table_mut().unconfirmed.add_delayed(version.key);
            if self.expiry.delayed.len() < MAX_DELAYED {
                self.expiry.delayed.push(version.key);
            }
        }
    }

    /// Returns `true` if the answer to an entry request needs a stream.
    pub(super) fn is_large_entry(&self, version: KeyVersion) -> bool {
        self.table().get(version).is_some_and(|item| item.size() >= self.config.repair.packet)
    }

    /// Tells an auditor how long a value will live, unless the local deadlines are unverified.
    pub(super) fn on_lifetime_request(
        &self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        version: KeyVersion,
        id: u16,
    ) {
        let answer = match self.table().get(version) {
            Some(_) if !self.expiry.is_verified() => Message::Verifying,
            Some(Item::Value(row)) => {
                let Some(lifetime) = row.lifetime() else { return };
                let key = version.key;
                let is_confirmed = !self.table().unconfirmed.contains(key);
                Message::Lifetime(LifetimeAnswer { key, lifetime, id, is_confirmed })
            }
            Some(tombstone) => Message::Repair(antientropy::Message::Item(tombstone)),
            None => return,
        };
        self.tunnels.send(cx, peer, answer);
    }

    /// Handles the answer to a lifetime request. Unlike a whole entry, which may be a repeated
    /// update, it names its request, so its delay is known.
    pub(super) fn on_lifetime(&mut self, now: Time, answer: LifetimeAnswer) {
        let LifetimeAnswer { key, lifetime, id, is_confirmed } = answer;
        let Some(mut audit) = self.expiry.audit.take() else { return };
        if let Some(request) = audit.pending.get(&key).filter(|request| request.id() == id)
            && self.table().version_of(key) == Some(request.version)
            && let Some(row) = self.table().auditable_row(key)
        {
            let delay = now.since(request.since).as_millis() as u64;
            self.compare_deadline(now, &mut audit, Item::Value(row.with_lifetime(Some(lifetime))));
            if is_confirmed && delay <= TOLERANCE_MS {
                audit.has_confirmed = true;
                self.table_mut().unconfirmed.remove(key);
            }
        }
        self.expiry.audit = Some(audit);
    }

    /// Starts or advances a TTL audit. Returns the next deadline.
    pub(super) fn audit_expiry(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let Expiry { audit, requested, unverified, delayed, .. } = &self.expiry;
        let is_due =
            audit.is_some() || requested.is_some() || !unverified.is_empty() || !delayed.is_empty();
        let may_confirm = self.next_confirmation().is_some_and(|due| due <= cx.now);
        if !(is_due || may_confirm) || self.replicas.readable().next().is_none() {
            return None;
        }
        let mut audit = match self.expiry.audit.take() {
            Some(audit) => audit,
            None if is_due => self.start_audit(cx.now),
            None => self.start_confirmation(cx.now),
        };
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
            self.table_mut().unverified.clear();
            if audit.is_confirmation {
                self.table_mut().unconfirmed.end_batch(cx.now, audit.has_confirmed);
            }
            return (!self.expiry.delayed.is_empty() || self.expiry.requested.is_some())
                .then_some(cx.now)
                .or(self.next_confirmation().map(|due| due.max(cx.now)));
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

    /// Accepts the local deadlines. If those were wrong or in doubt, the entries without an answer
    /// are requested again for as long as that yields answers.
    fn end_verification(&mut self, audit: &mut Audit) {
        if self.expiry.is_verified() {
            return;
        }
        if !audit.answered {
            self.table_mut().deduct_missed_time();
        }
        let mut rest: BTreeSet<KeyHash> = self.table().inherited.in_doubt().collect();
        if audit.answered && !audit.is_sample {
            rest.extend(
                self.expiry.unverified.iter().filter(|hash| self.table().is_unverified(**hash)),
            );
        }
        self.expiry.unverified = Vec::from_iter(rest);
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

    /// Confirmations wait for the end of a copy, which they would slow down.
    fn next_confirmation(&self) -> Option<Time> {
        self.table().unconfirmed.due().filter(|_| self.state().is_readable())
    }

    fn start_confirmation(&mut self, now: Time) -> Audit {
        Audit {
            queue: self.table_mut().unconfirmed.start_batch(WINDOW),
            is_confirmation: true,
            retry_at: now + RETRY_INTERVAL,
            ..Audit::default()
        }
    }

    /// Returns the entries that expire last, since only an entry that is still live somewhere can
    /// reveal a difference.
    fn sample(&mut self) -> Vec<KeyHash> {
        // An entry that has been replaced since the downtime would agree, whatever the clock.
        let table = self.repair.ledger();
        self.expiry.unverified.retain(|hash| table.is_unverified(*hash));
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
        // Fetching values again would cause the delay that a confirmation is meant to remove.
        let may_fetch = !audit.is_confirmation;
        let mut bytes: usize = audit.pending.values().map(|pending| pending.size).sum();
        while audit.pending.len() < WINDOW
            && bytes < WINDOW_BYTES
            && let Some(hash) = audit.queue.pop()
        {
            if !audit.pending.contains_key(&hash)
                && let Some(version) = self.table().version_of(hash)
            {
                let row = self.table().auditable_row(hash).filter(|_| may_fetch);
                let size = row.map_or(0, |row| row.key().len() + row.value().len());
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
            self.send_audit_request(cx, peer, pending, may_fetch);
        }
    }

    fn send_audit_request(
        &self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        pending: &mut AuditRequest,
        may_fetch: bool,
    ) {
        let version = pending.version;
        pending.is_fetch = false;
        if self.table().auditable_row(version.key).is_some() {
            let request = Message::LifetimeRequest { version, id: pending.id() };
            self.tunnels.send(cx, peer, request);
        } else if may_fetch {
            pending.is_fetch = true;
            self.tunnels.send(cx, peer, Message::EntryRequest { version });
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
        self.table_mut().inherited.clear_doubt(version.key);
        self.table_mut().unverified.remove(&version.key);
        let mine = self.table().remaining(version.key);
        let sent = theirs.remaining();
        let at_most = sent.saturating_sub(self.table().transit);
        let at_least = sent.saturating_sub(now.since(pending.since).as_millis() as u64);
        let is_unverified = !self.expiry.unverified.is_empty();
        if mine > at_most.saturating_add(TOLERANCE_MS)
            || (is_unverified && mine.saturating_add(TOLERANCE_MS) < at_least)
        {
            self.table_mut().correct(theirs);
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
