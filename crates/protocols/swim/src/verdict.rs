//! Decides whether a death that another member has declared holds for the local node too.
//!
//! The declaring member may have been cut off from a member that this node still reaches. A verdict
//! therefore takes effect only once this node has suspected the member itself, and the member has
//! had the chance to refute that. After a real crash that is already so when the verdict arrives,
//! because every node makes its own last calls. Otherwise the verdict counts as an accusation, and
//! the member is pinged at once.
//!
//! A node that missed a verdict learns of the death in a sync. After a partition, a sync also
//! reports every member of the node's own side. So such a report shortens a suspicion only if this
//! node then pings the member three times without an answer.

use crate::pacing::Limited;
use crate::{Silence, Status, Swim, Update};
use bruit_proto::{Context, Origin, PeerId, Time, mutant};

/// For this many periods after a member has refuted a suspicion or returned, its verdicts may date
/// from its absence.
const RETURN_PERIODS: u32 = 10;
/// With more suspects than this, refutations travel mainly by sync, so only a ping shows that a
/// suspect is silent. The value spares clusters of up to 64 members that wait at each gossip hop.
const MAX_GOSSIPED_SUSPECTS: usize = 64;

/// A received verdict that takes effect unless the suspect refutes it first.
#[derive(Clone, Copy)]
pub(crate) struct PendingVerdict {
    by: PeerId,
    from: Option<PeerId>,
    pub(crate) at: Time,
}

impl Swim {
    /// Returns whether verdicts are checked. That needs pings that carry the suspicion, and gossip
    /// for a prompt refutation.
    pub(crate) fn checks_verdicts(&self) -> bool {
        self.native()
            && self.config.buddy
            && self.config.gossip
            && !mutant("verdict of a cut-off node spreads as a death")
    }

    /// Handles the verdict of `by` that the live member `peer` is dead.
    pub(crate) fn on_verdict(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
        by: PeerId,
    ) {
        let timeout = self.probe_timeout_for(peer);
        let is_credible = self.is_credible(by, from, cx.now);
        let mut verdict = PendingVerdict { by, from: from.peer, at: cx.now };
        let suspicion = self
            .active
            .suspicions
            .get(peer)
            .filter(|suspicion| suspicion.incarnation == incarnation);
        let trusts_gossip = is_credible && self.active.suspicions.count() <= MAX_GOSSIPED_SUSPECTS;
        let is_confirmed = suspicion.is_some_and(|suspicion| {
            suspicion.pinged.is_some_and(|at| at + timeout <= cx.now)
                || (trusts_gossip && suspicion.since + timeout <= cx.now)
        });
        let is_early =
            suspicion.is_some_and(|it| cx.now < it.since + self.evidence(peer).earliest_verdict());
        // Only the watcher of a port decides long before the timeout (`port_watch.rs`).
        let precedes_timeout =
            suspicion.is_some_and(|it| cx.now.since(it.since) * 2 < self.evidence(peer).deadline());
        if precedes_timeout && self.members.previous(peer) == Some(by) {
            self.active.suspicions.log.observed(peer, Silence::ProbablyExited);
        }
        if is_confirmed && !is_early {
            return self.accept_verdict(cx, peer, incarnation, verdict);
        }
        self.accuse(cx, peer, incarnation, &[by], from.peer);
        match self.active.suspicions.get(peer).and_then(|suspicion| suspicion.pinged) {
            Some(at) => verdict.at = at + timeout,
            None if self.admit_check(Limited::VerdictCheck, cx.now) => {
                self.last_call(cx, peer);
                self.check_pause(cx, peer);
                verdict.at = cx.now + timeout;
            }
            // A repetition of the verdict, or a sync, starts the check in a later period.
            None => return,
        }
        if is_credible {
            self.active.suspicions.shorten(peer, verdict);
        }
        self.schedule_suspicion_timer(cx);
    }

    /// Handles a sync's report that `by` lists `peer` as dead.
    pub(crate) fn on_synced_death(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
        by: PeerId,
    ) {
        let by = self.accuser_for_synced_death(by, from.peer);
        self.on_suspect(cx, from, peer, incarnation, &[by]);
        let lacks_verdict = self.active.suspicions.note_synced_death(peer, incarnation);
        if lacks_verdict
            && self.checks_verdicts()
            && self.is_credible(by, from, cx.now)
            && self.admit_check(Limited::SyncedDeath, cx.now)
        {
            self.last_call(cx, peer);
            self.check_pause(cx, peer);
            let at = cx.now + self.probe_timeout_for(peer) * 3 / 2;
            let verdict = PendingVerdict { by, from: from.peer, at };
            self.active.suspicions.shorten_after_last_calls(peer, verdict);
            self.schedule_suspicion_timer(cx);
        }
    }

    pub(crate) fn accept_verdict(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        verdict: PendingVerdict,
    ) {
        self.mark_gone(cx, peer, incarnation, Status::Dead, verdict.from);
        self.note_recent_change(peer);
        if self.is_input_stale(cx.now) {
            self.cancel_broadcast(peer);
        } else {
            self.broadcast(cx, Update::Dead { peer, incarnation, by: verdict.by }, verdict.from);
        }
    }

    /// Returns whether neither the author of a verdict nor its sender can have been cut off.
    fn is_credible(&self, by: PeerId, from: Origin, now: Time) -> bool {
        [Some(by), from.peer].into_iter().flatten().all(|member| self.was_in_contact(member, now))
    }

    /// Returns whether `member` is alive, and has not been suspect or dead recently.
    pub(crate) fn was_in_contact(&self, member: PeerId, now: Time) -> bool {
        let window = self.paced(self.config.probe_every) * RETURN_PERIODS;
        self.members.get(member).is_some_and(|m| {
            m.status == Status::Alive && (m.incarnation == 0 || now.since(m.since) >= window)
        })
    }
}
