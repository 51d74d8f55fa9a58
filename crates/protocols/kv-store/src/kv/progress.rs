//! Watches whether anti-entropy closes the differences that it finds.
//!
//! Checksums always differ under load, so a mismatch counts only until an exchange gets as far as
//! individual entries. From then on, each replica watches the entries that it lacks.

use super::{Cx, Kv};
use crate::compare::{self, Ranges, Repair};
use crate::message::Message;
use crate::table::Table;
use bruit_antientropy::Flow;
use bruit_data_structures::{Ledger, Order, Recheck, Span, Stall, StallCause, Stalls};
use bruit_proto::{CloseReason, Duration, PeerId, StreamId, Time, mutant};
use std::collections::BTreeSet;

const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A difference of this age has outlasted the timeout of a peer's stream. The replica then opens
/// one itself, which either passes a one-way firewall or shows what is wrong with the path.
const OWN_STREAM_AFTER: Duration = Duration::from_secs(15);
/// The largest surplus that is searched by datagram. Its lists take about 150 bytes for each entry.
const MAX_SEARCHED_SURPLUS: u64 = 500;
/// The interval between such searches, which keeps them below 3 kB/s.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The peer's checksum differs, and no entry is known to explain it.
    Checksum(PeerId),
    /// A peer has a later version of a key than the one with the fingerprint `held`.
    Entry { key_hash: u64, held: u64 },
    /// The peers are in another generation. Nothing is compared until the later one is copied.
    Generation,
}

impl Subject {
    fn entry(table: &Table, key_hash: u64) -> Subject {
        let held = Ledger::checksum(table, Order::KeyHash, Span::of_key_hash(key_hash)).prints;
        Subject::Entry { key_hash, held }
    }
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    stalls: Stalls<Subject>,
    /// The recheck that waits for the reply to a probe.
    probed: Option<Recheck<Subject>>,
    /// The readable replicas whose sketch has shown a surplus that may hide entries of their own.
    behind: BTreeSet<PeerId>,
    /// The earliest time of the next search for such entries.
    next_search: Time,
    /// Whether the copy of a later generation was stalled at the last review.
    is_copy_stalled: bool,
}

impl Progress {
    pub(super) fn is_copy_stalled(&self) -> bool {
        self.is_copy_stalled
    }
}

impl Kv {
    /// Returns the differences from other replicas that repair is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        let stalls = &self.progress.stalls;
        // Only a follower can tell whether its copy is stalled, or merely long.
        let is_copy_failing = self.follower.is_copying()
            || stalls.has_failure()
            || self.generations.values().any(|known| known.progress.is_stalled);
        let mut stall =
            stalls.stall_among(now, |subject| subject != Subject::Generation || is_copy_failing)?;
        if self.is_over_capacity() {
            stall.cause = Some(StallCause::Full);
        }
        Some(stall)
    }

    /// Notes a readable replica's checksum, if `message` has one.
    pub(super) fn note_checksum(&mut self, now: Time, peer: PeerId, message: &Repair) {
        let mine = || Ledger::checksum(self.repair.ledger(), Order::KeyHash, Span::ALL);
        let may_lack = match message {
            Repair::Checksum { flow, checksum, .. } if flow.pushes => *checksum != mine().prints,
            // A peer that accounts for most of the difference watches its own transfer.
            Repair::Sketch { checksum, .. } => {
                let surplus = mine().count.saturating_sub(checksum.count);
                let is_behind = surplus / 2 > self.comparisons.lag();
                if is_behind && surplus <= MAX_SEARCHED_SURPLUS {
                    self.progress.behind.insert(peer);
                }
                *checksum != mine() && !is_behind
            }
            _ => return,
        };
        if may_lack {
            self.progress.stalls.observe(now, peer, &[Subject::Checksum(peer)]);
        } else {
            self.progress.stalls.close(Subject::Checksum(peer));
        }
    }

    /// Notes what anti-entropy has found in a readable replica's message.
    pub(super) fn note_findings(&mut self, now: Time, peer: PeerId) {
        let findings = self.repair.take_findings();
        if self.is_over_capacity() {
            return;
        }
        let missing: Vec<Subject> =
            findings.missing.iter().map(|hash| Subject::entry(self.table(), *hash)).collect();
        if findings.is_located {
            self.progress.stalls.refine(now, peer, Subject::Checksum(peer), &missing);
        } else {
            self.progress.stalls.observe(now, peer, &missing);
        }
    }

    /// Counts the bulk data that has arrived as progress, unless there is no room for it.
    pub(super) fn note_transfers(&mut self, cx: Cx<'_, '_>) {
        let senders = self.repair.transfers_mut().take_senders();
        if self.is_over_capacity() || mutant("stall outlasts its repair") {
            return;
        }
        for peer in senders {
            let evidence = self.evidence(cx);
            let is_source = evidence.source.is_some_and(|source| source.peer == peer);
            if is_source && (evidence.is_fetching || self.copier.is_repairing(&evidence)) {
                // The differences from the other peers wait for this transfer.
                self.progress.stalls.retain_peers(|other| other == peer);
            }
            self.progress.stalls.on_progress(cx.now, peer);
        }
    }

    pub(super) fn note_stream_end(&mut self, stream: StreamId, reason: CloseReason) {
        if let Some((peer, cause)) = self.repair.failure(stream, reason) {
            self.progress.stalls.on_failure(peer, cause);
        }
    }

    /// Handles a stream with `peer` that has failed. If it lacks many entries, no sketch
    /// can show whether it also has some that this replica lacks, so datagrams have to find them.
    pub(super) fn look_behind_surplus(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let progress = &mut self.progress;
        if cx.now >= progress.next_search && progress.behind.remove(&peer) {
            progress.next_search = cx.now + SEARCH_INTERVAL;
            self.in_repair(cx, |repair, cx| repair.pull_by_datagram(cx, peer));
        }
    }

    /// Closes the differences that have ended, and asks a peer to confirm the oldest other one. The
    /// request and its reply are small enough for any path.
    pub(super) fn review_differences(&mut self, cx: Cx<'_, '_>) {
        let stalls = &mut self.progress.stalls;
        if mutant("stall outlasts its repair")
            && (stalls.has_failure() || stalls.contains(Subject::Checksum(self.me)))
        {
            return stalls.observe(cx.now, self.me, &[Subject::Checksum(self.me)]);
        }
        if self.copier.awaits_transfer(&self.evidence(cx)) && !self.is_over_capacity() {
            self.progress = Progress::default();
            return;
        }
        let is_copying = self.follower.is_copying();
        let counterparts =
            if is_copying { Vec::from_iter(self.repair.donor()) } else { self.awaited_followers() };
        let table = self.repair.ledger();
        self.progress.behind.retain(|peer| self.replicas.is_readable(*peer));
        let stalls = &mut self.progress.stalls;
        stalls.retain_peers(|peer| self.replicas.is_readable(peer));
        stalls.retain(|subject| match subject {
            Subject::Checksum(_) => true,
            Subject::Generation => is_copying || !counterparts.is_empty(),
            Subject::Entry { key_hash, .. } => subject == Subject::entry(table, key_hash),
        });
        for peer in counterparts {
            stalls.combine(cx.now, peer, Subject::Generation);
        }
        self.progress.is_copy_stalled = is_copying && stalls.stall(cx.now).is_some();
        let Some(recheck) = stalls.recheck(cx.now, RECHECK_INTERVAL) else { return };
        // The peer may have missed a purge unnoticed, if another process had its name meanwhile.
        if self.generation().is_purged() {
            self.tunnels.send(cx, recheck.peer, self.handshake_request(cx, recheck.peer));
        }
        match recheck.subject {
            // The follower repeats its transfer by itself.
            Subject::Generation => {}
            Subject::Checksum(peer) => {
                self.progress.probed = Some(recheck);
                self.tunnels.send(cx, peer, compare::probe(table));
            }
            Subject::Entry { key_hash, .. } => {
                let flow = Flow { pushes: false, pulls: true };
                let span = Span::of_key_hash(key_hash);
                let request = Repair::ListRequest { flow, order: Order::KeyHash, span };
                self.tunnels.send(cx, recheck.peer, Message::Repair(request));
                self.retry_repair(cx, recheck);
            }
        }
    }

    /// Handles the reply to a probe, in which `matching` ranges are equal.
    pub(super) fn note_probe_reply(&mut self, cx: Cx<'_, '_>, peer: PeerId, matching: Ranges) {
        let subject = Subject::Checksum(peer);
        if matching.is_all() {
            self.progress.stalls.close(subject);
        }
        if let Some(recheck) = self.progress.probed.take_if(|probed| probed.peer == peer)
            && self.progress.stalls.contains(subject)
        {
            self.progress.stalls.observe(cx.now, peer, &[subject]);
            self.retry_repair(cx, recheck);
        }
    }

    fn retry_repair(&mut self, cx: Cx<'_, '_>, recheck: Recheck<Subject>) {
        if !self.state().is_readable() || self.repair.is_fetching() {
            return;
        }
        self.in_repair(cx, |repair, cx| {
            repair.compare(cx, recheck.peer);
            if recheck.age >= OWN_STREAM_AFTER {
                repair.begin_on_stream(cx, recheck.peer);
                repair.resume_full_rate();
            }
        });
    }
}
