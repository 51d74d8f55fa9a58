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
//! Deadlines also become unverified when a handshake puts them in doubt (`store/downtime.rs`). All
//! of those are audited.
//!
//! An update that arrives late is audited too, and the time that a large entry takes to arrive is
//! deducted from its TTL. An update that has waited out a local pause is left to anti-entropy,
//! because the node may have nobody to audit it against.
//!
//! A repair, or the answer to an audit, can wait in a queue as well, so those deadlines stay
//! [unconfirmed](crate::unconfirmed) until an answer arrives promptly.

use crate::item::KeyVersion;
use crate::message::LifetimeAnswer;
use crate::store::DOWNTIME_TOLERANCE_MS;
use crate::{Cx, Item, KeyHash, Links, Message, Store, Table};
use bruit_antientropy as antientropy;
use bruit_data_structures::Set;
use bruit_proto::{Duration, PeerId, Rng, StreamId, Time, Wall};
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

/// The audits of a replica's deadlines.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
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

// The reasons for an audit.
impl Expiry {
    /// Creates the state of a replica that has just started, whose deadlines are unverified.
    pub(crate) fn new(table: &Table) -> Expiry {
        let unverified: Vec<KeyHash> = table.expiring().collect();
        let expired_while_down = unverified.first().is_some_and(|hash| table.remaining(*hash) == 0);
        Expiry { unverified, expired_while_down, ..Expiry::default() }
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.unverified.is_empty()
    }

    /// Returns `true` if the deadlines are unverified, and peers are answering or may yet.
    pub(crate) fn expects_verification(&self) -> bool {
        let has_answers = self.audit.as_ref().is_some_and(|audit| audit.answered);
        !self.is_verified() && (has_answers || self.silent_rounds < MAX_ATTEMPTS)
    }

    /// Handles a pause, before any value expires by it. A long one is probably a suspend. The
    /// hardware clock has measured that, like the downtime before a start, so the peers' deadlines
    /// take precedence.
    pub(crate) fn distrust_long_pause(&mut self, store: &mut Store, now: Time, lost: Duration) {
        if lost <= Duration::from_millis(DOWNTIME_TOLERANCE_MS) {
            return;
        }
        let table = store.table();
        let elapsed = store.millis(now).saturating_sub(table.now);
        let unverified: Vec<_> = table.expiring().collect();
        let has_expired = unverified.first().is_some_and(|hash| table.remaining(*hash) <= elapsed);
        self.unverified = unverified;
        self.expired_while_down = has_expired;
        self.silent_rounds = 0;
        self.audit = None;
        let now = store.millis(now);
        store.table_mut().distrust_deadlines(now);
    }

    /// Starts an audit of all unverified entries and of the values in doubt, against the peer that
    /// has revealed the missed time.
    pub(crate) fn on_doubt(&mut self, peer: PeerId, in_doubt: BTreeSet<KeyHash>) {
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
    pub(crate) fn on_peer_verifying(&mut self, peer: PeerId) {
        if self.audit.as_ref().is_some_and(|audit| audit.peer == Some(peer)) {
            self.silent_rounds = 0;
        }
    }

    /// Schedules an audit against a newly readable replica, with probability [`AUDITORS`] /
    /// `replicas`.
    pub(crate) fn on_replica(&mut self, rng: &mut Rng, peer: PeerId, replicas: usize) {
        if rng.below(replicas.max(1) as u32) < AUDITORS {
            self.requested = Some(Some(peer));
        }
    }

    /// Records the arrival of a piece of a large entry. Returns the time since its first piece.
    pub(crate) fn on_piece(&mut self, stream: StreamId, is_first: bool, now: Time) -> Duration {
        if is_first {
            self.first_pieces.insert(stream, now);
        }
        self.first_pieces.get(&stream).map_or(Duration::ZERO, |first| now.since(*first))
    }

    pub(crate) fn retain_streams(&mut self, is_open: impl Fn(StreamId) -> bool) {
        self.first_pieces.retain(|stream, _| is_open(*stream));
    }

    pub(crate) fn on_pause(&mut self, now: Time, lost: Duration) {
        let tolerance = Duration::from_millis(TOLERANCE_MS);
        if lost > tolerance {
            self.backlog_until = now + tolerance;
        }
        self.on_clock_step();
    }

    /// Returns `true` if an update may have been queued during a pause, so that its TTL is too long.
    pub(crate) fn is_backlog(&self, version: KeyVersion, now: Time, wall: Wall) -> bool {
        now < self.backlog_until && is_late(version, wall)
    }

    /// Requests an audit, because the monotonic clock may have been stopped.
    pub(crate) fn on_clock_step(&mut self) {
        self.requested = Some(None);
    }

    /// Queues a newly received value with a TTL for an audit if its update arrived late.
    pub(crate) fn audit_if_late(&mut self, store: &mut Store, version: KeyVersion) {
        if is_late(version, store.table().clock.wall()) {
            store.table_mut().unconfirmed.add_delayed(version.key);
            if self.delayed.len() < MAX_DELAYED {
                self.delayed.push(version.key);
            }
        }
    }
}

// The audit.
impl Expiry {
    /// Tells an auditor how long a value will live, unless the local deadlines are unverified.
    pub(crate) fn on_lifetime_request(
        &self,
        cx: Cx,
        store: &Store,
        links: &Links,
        peer: PeerId,
        version: KeyVersion,
        id: u16,
    ) {
        let answer = match store.table().get(version) {
            Some(_) if !self.is_verified() => Message::Verifying,
            Some(Item::Value(row)) => {
                let Some(lifetime) = row.lifetime() else { return };
                let key = version.key;
                let is_confirmed = !store.table().unconfirmed.contains(key);
                Message::Lifetime(LifetimeAnswer { key, lifetime, id, is_confirmed })
            }
            Some(tombstone) => Message::Repair(antientropy::Message::Item(tombstone)),
            None => return,
        };
        links.send(cx, peer, answer);
    }

    /// Handles the answer to a lifetime request. Unlike a whole entry, which may be a repeated
    /// update, it names its request, so its delay is known.
    pub(crate) fn on_lifetime(&mut self, store: &mut Store, now: Time, answer: LifetimeAnswer) {
        let LifetimeAnswer { key, lifetime, id, is_confirmed } = answer;
        let Some(mut audit) = self.audit.take() else { return };
        if let Some(request) = audit.pending.get(&key).filter(|request| request.id() == id)
            && store.table().version_of(key) == Some(request.version)
            && let Some(row) = store.table().auditable_row(key)
        {
            let delay = now.since(request.since).as_millis() as u64;
            let theirs = Item::Value(row.with_lifetime(Some(lifetime)));
            self.compare_deadline(store, now, &mut audit, theirs);
            if is_confirmed && delay <= TOLERANCE_MS {
                audit.has_confirmed = true;
                store.table_mut().unconfirmed.remove(key);
            }
        }
        self.audit = Some(audit);
    }

    /// Starts or advances a TTL audit. `is_receiving` says whether bulk data is arriving. Returns
    /// the next deadline.
    pub(crate) fn advance(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &Links,
        is_receiving: bool,
    ) -> Option<Time> {
        let Expiry { audit, requested, unverified, delayed, .. } = &*self;
        let is_due =
            audit.is_some() || requested.is_some() || !unverified.is_empty() || !delayed.is_empty();
        let may_confirm = next_confirmation(store).is_some_and(|due| due <= cx.now);
        if !(is_due || may_confirm) || links.replicas().readable().next().is_none() {
            return None;
        }
        let mut audit = match self.audit.take() {
            Some(audit) => audit,
            None if is_due => self.start_audit(store, cx.now),
            None => start_confirmation(store, cx.now),
        };
        for item in store.table_mut().take_duplicates() {
            self.compare_deadline(store, cx.now, &mut audit, item);
        }
        if is_receiving && audit.pending.values().any(|request| request.is_fetch) {
            // The answer may be on its way over a slow link. A tombstone does not tell its size.
            audit.retry_at = cx.now + RETRY_INTERVAL;
        }
        let is_retry = cx.now >= audit.retry_at;
        if is_retry {
            audit.retry_at = cx.now + RETRY_INTERVAL;
            let is_awaited = |request: &AuditRequest| cx.now < request.expected_by;
            let is_silent = !audit.answered
                && (audit.pending.is_empty() || !audit.pending.values().all(is_awaited));
            let table = store.table();
            audit.pending.retain(|hash, request| {
                (request.attempts < MAX_ATTEMPTS || is_awaited(request))
                    && table.version_of(*hash) == Some(request.version)
            });
            self.silent_rounds += u32::from(is_silent && !self.is_verified());
        }
        send_audit_requests(cx, store, links, &mut audit, is_retry);
        let is_over = audit.pending.is_empty();
        if (is_over && audit.answered)
            || (!audit.answered && self.silent_rounds > self.rounds_to_wait(store, links))
        {
            self.end_verification(store, &mut audit);
        }
        store.table_mut().collect_duplicates(audit.pending.keys().copied().collect());
        if is_over && self.unverified.is_empty() {
            store.table_mut().unverified.clear();
            if audit.is_confirmation {
                store.table_mut().unconfirmed.end_batch(cx.now, audit.has_confirmed);
            }
            return (!self.delayed.is_empty() || self.requested.is_some())
                .then_some(cx.now)
                .or(next_confirmation(store).map(|due| due.max(cx.now)));
        }
        if is_over {
            // The sample may have been overwritten or forgotten. The next round takes other
            // entries.
            let sampled = SAMPLE.min(self.unverified.len());
            self.unverified.rotate_right(sampled);
            audit.queue =
                if audit.is_sample { self.sample(store) } else { self.unverified.clone() };
        }
        Some(self.audit.insert(audit).retry_at)
    }

    /// Accepts the local deadlines. If those were wrong or in doubt, the entries without an answer
    /// are requested again for as long as that yields answers.
    fn end_verification(&mut self, store: &mut Store, audit: &mut Audit) {
        if self.is_verified() {
            return;
        }
        if !audit.answered {
            store.table_mut().deduct_missed_time();
        }
        let mut rest: BTreeSet<KeyHash> = store.table().inherited.in_doubt().collect();
        if audit.answered && !audit.is_sample {
            rest.extend(self.unverified.iter().filter(|hash| store.table().is_unverified(**hash)));
        }
        self.unverified = Vec::from_iter(rest);
        self.silent_rounds = 0;
        if !self.is_verified() {
            *audit = Audit { peer: audit.peer, retry_at: audit.retry_at, ..Audit::default() };
        }
    }

    fn start_audit(&mut self, store: &Store, now: Time) -> Audit {
        let audit = Audit { retry_at: now + RETRY_INTERVAL, ..Audit::default() };
        if self.unverified.is_empty() && !self.delayed.is_empty() {
            return Audit { queue: std::mem::take(&mut self.delayed), ..audit };
        }
        let requested = self.requested.take().flatten();
        let peer = if self.unverified.is_empty() { requested } else { None };
        Audit { peer, queue: self.sample(store), is_sample: true, ..audit }
    }

    /// Returns the entries that expire last, since only an entry that is still live somewhere can
    /// reveal a difference.
    fn sample(&mut self, store: &Store) -> Vec<KeyHash> {
        // An entry that has been replaced since the downtime would agree, whatever the clock.
        let table = store.table();
        self.unverified.retain(|hash| table.is_unverified(*hash));
        match self.unverified.as_slice() {
            [] => store.table().expiring().rev().take(SAMPLE).collect(),
            unverified => unverified.iter().rev().take(SAMPLE).copied().collect(),
        }
    }

    /// Returns how many rounds a restarted node waits for a reply before it trusts its own
    /// deadlines. Lower ids wait less. A node whose entries expired during its downtime waits
    /// longest, so that one fast clock does not expire them everywhere.
    fn rounds_to_wait(&self, store: &Store, links: &Links) -> u32 {
        let rank =
            links.replicas().readable().take(4).filter(|peer| *peer < store.me()).count() as u32;
        MAX_ATTEMPTS * (1 + rank + if self.expired_while_down { 5 } else { 0 })
    }

    fn compare_deadline(&self, store: &mut Store, now: Time, audit: &mut Audit, theirs: Item) {
        let version = theirs.version();
        let Some(pending) = audit.pending.remove(&version.key) else { return };
        if store.table().version_of(version.key) != Some(version) {
            return;
        }
        audit.answered = true;
        store.table_mut().inherited.clear_doubt(version.key);
        store.table_mut().unverified.remove(&version.key);
        let mine = store.table().remaining(version.key);
        let sent = theirs.remaining();
        let at_most = sent.saturating_sub(store.table().transit);
        let at_least = sent.saturating_sub(now.since(pending.since).as_millis() as u64);
        let is_unverified = !self.unverified.is_empty();
        if mine > at_most.saturating_add(TOLERANCE_MS)
            || (is_unverified && mine.saturating_add(TOLERANCE_MS) < at_least)
        {
            store.table_mut().correct(theirs);
            if std::mem::take(&mut audit.is_sample) {
                audit.queue = if is_unverified {
                    self.unverified.clone()
                } else {
                    store.table().expiring().collect()
                };
            }
        }
    }
}

/// Confirmations wait for the end of a copy, which they would slow down.
fn next_confirmation(store: &Store) -> Option<Time> {
    store.table().unconfirmed.due().filter(|_| store.state().is_readable())
}

fn start_confirmation(store: &mut Store, now: Time) -> Audit {
    Audit {
        queue: store.table_mut().unconfirmed.start_batch(WINDOW),
        is_confirmation: true,
        retry_at: now + RETRY_INTERVAL,
        ..Audit::default()
    }
}

fn send_audit_requests(cx: Cx, store: &Store, links: &Links, audit: &mut Audit, is_retry: bool) {
    // Fetching values again would cause the delay that a confirmation is meant to remove.
    let may_fetch = !audit.is_confirmation;
    let mut bytes: usize = audit.pending.values().map(|pending| pending.size).sum();
    while audit.pending.len() < WINDOW
        && bytes < WINDOW_BYTES
        && let Some(hash) = audit.queue.pop()
    {
        if !audit.pending.contains_key(&hash)
            && let Some(version) = store.table().version_of(hash)
        {
            let row = store.table().auditable_row(hash).filter(|_| may_fetch);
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
            peers.extend(links.replicas().readable());
        }
        // The lowest id is the first to answer when all replicas have restarted.
        let any = if pending.attempts == 1 {
            peers[0]
        } else {
            peers[cx.rng.below(peers.len() as u32) as usize]
        };
        // The writer's deadline includes no delay.
        let preferred = audit.peer.or((pending.attempts == 0).then_some(pending.version.by));
        let peer = preferred.filter(|peer| links.replicas().is_readable(*peer)).unwrap_or(any);
        let version = pending.version;
        pending.is_fetch = false;
        if store.table().auditable_row(version.key).is_some() {
            let request = Message::LifetimeRequest { version, id: pending.id() };
            links.send(cx, peer, request);
        } else if may_fetch {
            pending.is_fetch = true;
            links.send(cx, peer, Message::EntryRequest { version });
        }
        pending.attempts += 1;
        pending.expected_by = cx.now + cx.peers.round_trip(peer) * (1 << pending.attempts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn a_restarted_replica_trusts_its_deadlines_once_its_peers_stay_silent() {
        let mut node = Node::synced(&[2]);
        node.put("a", 1, Some(Duration::from_secs(60)));
        node.store.table_mut().distrust_deadlines(0);
        let mut expiry = Expiry::new(node.store.table());
        for (round, expected) in ["kv.lifetime-request>2"; 3].into_iter().enumerate() {
            let sent = node.turn(1000, |cx, it, links| _ = expiry.advance(cx, it, links, false));
            assert!(sent == expected && !expiry.is_verified(), "{round}: {sent}");
        }
        for _ in 0..2 {
            node.turn(1000, |cx, store, links| _ = expiry.advance(cx, store, links, false));
        }
        assert!(expiry.is_verified());
    }
}
