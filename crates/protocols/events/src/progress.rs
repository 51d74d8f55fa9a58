//! Watches whether repair sessions close the differences that digests show.
//!
//! A digest does not show which events differ, or which side lacks them, so the subject of a
//! difference is the peer. A complete session with that peer closes it, or its matching digest.

use crate::events::Events;
use crate::id::Stamp;
use crate::message::Message;
use crate::spread::Spread;
use bruit_kit::{Recheck, Stall, Stalls};
use bruit_proto::{Context, Duration, PeerId, Time};

/// Twice the default timeout of a session, so that a stalled peer leaves time for the others.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The repair of a younger event is no progress: it may have overtaken the stuck ones.
pub(crate) const BACKLOG_AGE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) stalls: Stalls<PeerId>,
    /// The peer whose digest has been requested.
    rechecked: Option<PeerId>,
}

impl Progress {
    /// Notes a digest that differs. Events in flight explain that, unless the node `is_quiet` or
    /// sessions with the peer keep failing.
    pub(crate) fn on_mismatch(&mut self, now: Time, peer: PeerId, is_quiet: bool) {
        let is_rechecked = self.rechecked.take_if(|rechecked| *rechecked == peer).is_some();
        if (is_rechecked && self.stalls.contains(peer)) || (is_quiet && self.stalls.has_failure()) {
            self.stalls.observe(now, peer, &[peer]);
        }
    }
}

impl<S: Spread> Events<S> {
    /// Returns the differences from peers that repair is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        self.progress.stalls.stall(now)
    }

    /// Notes the events that a peer lacks. Only their falling number shows a sender that sessions
    /// make progress before they time out.
    pub(crate) fn note_backlog(&mut self, now: Time, peer: PeerId, lacking: &[Stamp]) {
        let stored = lacking.iter().filter_map(|stamp| self.store.get(stamp));
        let backlog = stored.filter(|stored| stored.age(now) >= BACKLOG_AGE).count();
        self.progress.stalls.on_backlog(peer, backlog);
    }

    /// Repeats the comparison and the session with the peer that has differed the longest.
    pub(crate) fn recheck_difference(&mut self, cx: &mut Context<'_, Self>) {
        if !self.progress.stalls.is_empty()
            && self.sessions.may_begin(cx.now, true, |stream| cx.close(stream))
            && let Some(Recheck { peer, .. }) =
                self.progress.stalls.recheck(cx.now, RECHECK_INTERVAL)
            && cx.peers.is_member(peer)
        {
            self.progress.rechecked = Some(peer);
            cx.send(peer, Message::Check);
            self.open_session(cx, peer);
        }
    }
}
