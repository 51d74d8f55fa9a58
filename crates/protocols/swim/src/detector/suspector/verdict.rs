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

use super::{Suspector, last_call};
use crate::detector::limits::Limited;
use crate::detector::paths::Paths;
use crate::member::{is_far_ahead, supersedes};
use crate::pings::Pings;
use crate::view::View;
use crate::view::suspect::Accusation;
use crate::view::suspicions::{Suspicion, Verdict};
use crate::{Cx, Silence, Status};
use bruit_proto::{Origin, PeerId, Time, mutant};

/// In a cluster of this size, gossip carries every refutation in time.
const SMALL_CLUSTER: u32 = 64;
/// In a larger one, more suspects than this are the sign of a mass failure, of which one node may
/// have seen only a part. Refutations then travel mainly by sync, so only a ping shows that a
/// suspect is silent.
const MAX_GOSSIPED_SUSPECTS: usize = 8;

/// A received [`Update::Dead`](crate::Update::Dead).
#[derive(Clone, Copy)]
pub(crate) struct Death {
    pub(crate) peer: PeerId,
    pub(crate) incarnation: u64,
    pub(crate) by: PeerId,
    pub(crate) from: Origin,
}

impl Death {
    fn accusation(&self) -> Accusation<'_> {
        let accusers = std::slice::from_ref(&self.by);
        Accusation {
            peer: self.peer,
            incarnation: self.incarnation,
            accusers,
            from: self.from.peer,
        }
    }

    fn verdict(self, at: Time) -> Verdict {
        Verdict { by: self.by, from: self.from.peer, at }
    }

    /// Returns whether neither the author nor the sender can have been cut off.
    fn is_credible(self, view: &View, now: Time) -> bool {
        [Some(self.by), self.from.peer].into_iter().flatten().all(|it| view.was_in_contact(it, now))
    }
}

impl Suspector {
    pub(in crate::detector) fn on_dead(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        paths: &Paths,
        death: Death,
    ) {
        let Death { peer, incarnation, from, .. } = death;
        if from.path.stream().is_some() {
            return self.on_synced_death(cx, view, pings, paths, death);
        }
        let Some(held) = view.members().get(peer) else { return };
        if is_far_ahead(incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        if !mutant("left turned into dead by a late accusation")
            && view.reply_if_left(cx, from, peer, incarnation)
        {
            return;
        }
        let needs_check = held.is_live()
            && view.config().checks_verdicts()
            && !mutant("dead overrides a higher incarnation");
        if !supersedes((incarnation, Status::Dead), held.rank()) {
            if (incarnation, Status::Dead) == held.rank() {
                view.on_duplicate_update(peer);
            }
        } else if needs_check && !is_confirmed(view, death, cx.now) {
            self.check_verdict(cx, view, pings, paths, death);
        } else {
            view.accept_verdict(cx, peer, incarnation, death.verdict(cx.now));
            self.schedule(cx, view);
        }
    }

    /// Treats a verdict as an accusation, and lets it take effect once a ping is unanswered.
    fn check_verdict(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        paths: &Paths,
        death: Death,
    ) {
        let peer = death.peer;
        let is_credible = death.is_credible(view, cx.now);
        self.accuse(cx, view, pings, death.accusation());
        let pinged = match view.suspicions().get(peer).and_then(Suspicion::pinged) {
            Some(at) => at,
            None if self.limits.admit(Limited::VerdictCheck, view, cx.now) => {
                last_call(cx, view, pings, paths, peer);
                self.pause_checks.check(cx, view, &mut self.limits, peer);
                cx.now
            }
            // A repetition of the verdict, or a sync, starts the check in a later period.
            None => return,
        };
        let verdict = death.verdict(pinged + view.timing().probe_timeout_for(peer));
        if is_credible && let Some(suspicion) = view.suspicion_mut(peer) {
            suspicion.shorten(verdict);
        }
        self.schedule(cx, view);
    }

    /// Handles a sync's report of a death.
    fn on_synced_death(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        paths: &Paths,
        mut death: Death,
    ) {
        let Death { peer, incarnation, by, from } = death;
        death.by = view.config().accuser_for_synced_death(view.id(), by, from.peer);
        self.on_suspect(cx, view, pings, from, death.accusation());
        let suspicion = view.suspicion_mut(peer).filter(|it| it.incarnation() == incarnation);
        let Some(suspicion) = suspicion else { return };
        suspicion.mark_dead_elsewhere();
        if suspicion.verdict().is_none()
            && view.config().checks_verdicts()
            && death.is_credible(view, cx.now)
            && self.limits.admit(Limited::SyncedDeath, view, cx.now)
        {
            last_call(cx, view, pings, paths, peer);
            self.pause_checks.check(cx, view, &mut self.limits, peer);
            let verdict = death.verdict(cx.now + view.timing().probe_timeout_for(peer) * 3 / 2);
            view.suspicion_mut(peer).expect(super::IS_SUSPECT).shorten_after_last_calls(verdict);
            self.schedule(cx, view);
        }
    }
}

/// Returns whether the local suspicion of the member has lasted long enough to accept its death,
/// and logs what an early verdict shows.
fn is_confirmed(view: &mut View, death: Death, now: Time) -> bool {
    let Death { peer, incarnation, by, .. } = death;
    let Some(suspicion) = view.suspicions().at(peer, incarnation) else { return false };
    let since = suspicion.since();
    let timeout = view.timing().probe_timeout_for(peer);
    let is_gossip_prompt = view.members().count() <= SMALL_CLUSTER
        || view.suspicions().count() <= MAX_GOSSIPED_SUSPECTS;
    let trusts_gossip = is_gossip_prompt && death.is_credible(view, now);
    let could_refute = suspicion.pinged().is_some_and(|at| at + timeout <= now)
        || (trusts_gossip && since + timeout <= now);
    let evidence = view.evidence(peer);
    // Only the watcher of a port decides long before the timeout (`port_watch.rs`).
    if now.since(since) * 2 < evidence.deadline() && view.members().previous(peer) == Some(by) {
        view.log_mut().observed(peer, Silence::ProbablyExited);
    }
    could_refute && now >= since + evidence.earliest_verdict()
}
