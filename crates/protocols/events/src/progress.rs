//! Watches whether repair sessions close the differences that digests show.
//!
//! A digest does not show which events differ, or which side lacks them, so the subject of a
//! difference is the peer. A complete session with that peer closes it, or its matching digest.

use crate::events::Events;
use crate::id::Stamp;
use crate::message::Message;
use bruit_data_structures::{Recheck, Stall, StallCause, Stalls};
use bruit_proto::{Context, Duration, PeerId, Time};
use std::collections::BTreeMap;

/// Twice the default timeout of a session, so that a stalled peer leaves time for the others.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The repair of a younger event is no progress: it may have overtaken the stuck ones.
pub(crate) const BACKLOG_AGE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) stalls: Stalls<PeerId>,
    /// What sessions have shown about the peers in `stalls`.
    attempts: BTreeMap<PeerId, Attempt>,
}

#[derive(Debug, Default)]
struct Attempt {
    /// When a session last broke or timed out. A refusal by a busy peer is not a failure.
    failed_at: Option<Time>,
    /// Whether the peer has refused a session since then. It may be catching up from another node.
    is_busy: bool,
    /// The oldest event that the peer lacked.
    oldest_lacking: Option<Stamp>,
}

impl Progress {
    /// Notes that a mismatch has started a session. This opens a difference, but does not age one.
    pub(crate) fn on_session(&mut self, now: Time, peer: PeerId) {
        if !self.stalls.contains(peer) {
            self.attempts.remove(&peer);
            self.stalls.observe(now, peer, &[peer]);
        }
    }

    pub(crate) fn on_refusal(&mut self, peer: PeerId) {
        if let Some(attempt) = self.attempt(peer) {
            attempt.is_busy = true;
        }
    }

    fn attempt(&mut self, peer: PeerId) -> Option<&mut Attempt> {
        self.attempts.retain(|peer, _| self.stalls.contains(*peer));
        self.stalls.contains(peer).then(|| self.attempts.entry(peer).or_default())
    }
}

impl Events {
    /// Returns the differences from live peers that repair is failing to close. That from a dead
    /// peer keeps its age for a while, in case the peer is flapping.
    pub fn stall(&self, now: Time, is_live: impl Fn(PeerId) -> bool) -> Option<Stall> {
        self.progress.stalls.stall_among(now, is_live)
    }

    /// Notes a digest that differs. Events in flight explain that, unless there are none or a
    /// session with the peer has just failed.
    pub(crate) fn note_mismatch(&mut self, now: Time, peer: PeerId) {
        let is_idle = self.last_new_event.is_none_or(|at| now.since(at) >= BACKLOG_AGE);
        let attempt = self.progress.attempt(peer);
        let is_busy = attempt.as_ref().is_some_and(|attempt| attempt.is_busy);
        let failed_at = attempt.and_then(|attempt| attempt.failed_at);
        if failed_at.is_some_and(|at| now.since(at) < RECHECK_INTERVAL)
            || (is_idle && !is_busy && self.progress.stalls.has_failure())
        {
            self.progress.stalls.observe(now, peer, &[peer]);
        }
    }

    /// Notes a failed session, and asks the peer whether the difference remains.
    pub(crate) fn note_failure(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        cause: StallCause,
    ) {
        let Some(attempt) = self.progress.attempt(peer) else { return };
        attempt.failed_at = Some(cx.now);
        attempt.is_busy = false;
        self.progress.stalls.on_failure(peer, cause);
        if cx.peers.is_member(peer) {
            cx.send(peer, Message::DigestRequest);
        }
    }

    /// Notes the events that a peer lacks. A session that timed out has still made progress if it
    /// delivered the oldest one, which is not the case if that has merely left the window.
    pub(crate) fn note_backlog(&mut self, now: Time, peer: PeerId, lacking: &[Stamp]) {
        let Some(attempt) = self.progress.attempt(peer) else { return };
        let is_backlog = |stamp: &Stamp| {
            self.store.get(stamp).is_some_and(|event| event.age(now) >= BACKLOG_AGE)
        };
        let oldest = lacking.iter().copied().filter(is_backlog).min();
        let previous = std::mem::replace(&mut attempt.oldest_lacking, oldest);
        if previous.is_some_and(|stamp| is_backlog(&stamp) && !lacking.contains(&stamp)) {
            self.progress.stalls.on_progress(now, peer);
        }
    }

    /// Repeats the comparison and the session with the peer that has differed the longest.
    pub(crate) fn recheck_difference(&mut self, cx: &mut Context<'_, Self>) {
        if !self.progress.stalls.is_empty()
            && !self.is_receiving_backlog()
            && self.sessions.may_begin(cx.now, true, |stream| cx.close(stream))
            && let Some(Recheck { peer, .. }) =
                self.progress.stalls.recheck(cx.now, RECHECK_INTERVAL)
            && cx.peers.is_member(peer)
        {
            cx.send(peer, Message::DigestRequest);
            self.open_session(cx, peer);
        }
    }
}
