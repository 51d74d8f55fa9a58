//! The rules in which the native protocol differs from memberlist.
//!
//! | rule | native | memberlist |
//! |---|---|---|
//! | minimum suspicion timeout | 0.8 periods x max(1, log10 n) | 4 periods x max(1, log10 n) |
//! | confirmations counted | 3, or as many as the cluster allows | multiplier - 2; none if the cluster is too small |
//! | effect of a helper's nack | confirms the suspicion | only spares the prober's local health |
//! | nack is sent after | 80 % of the probe timeout | the full timeout, which the dialect does not imitate |
//! | member reported dead in a sync | suspected with the reporter as accuser, and dead after three unanswered pings | suspected, with the local node as accuser |
//! | member reported dead in gossip | suspected, unless it has already failed to refute a local suspicion | dead |
//! | direct ping timeout | 300 ms | 500 ms |
//! | probe order | shared by all nodes | independent on each node |
//! | direct ping after its timeout | repeated twice, alongside the indirect pings | not repeated |
//! | a probe fails | at the end of its period, or earlier if all helpers have nacked and the stream has failed | at the end of its period |
//! | a probe fails with a nack | shows that the node is not isolated | counts towards isolation |
//! | most helpers are silent too | starts a survey of all members | only raises the local health score |
//! | slow round trips | lengthen all timeouts and intervals | have no effect |
//! | last call before a suspicion expires | two pings that carry the suspicion; at most 8 per period | none |
//! | a port that was open refuses connections | ends the suspicion early if other members do not reach the suspect | has no effect |
//! | a suspect's host accepts connections | extends the suspicion to 10 s | has no effect |
//! | a refutation goes to | the accuser directly, and into gossip | gossip only |
//! | updates are sent | at once to ring neighbours and random peers, then piggybacked | every 200 ms to 3 random peers |
//! | anti-entropy | a digest on each ping and ack | a full exchange every 30 s x log2 n |
//! | a probe is answered over TCP | a digest mismatch starts a delta sync; suspicions are sent over TCP too | has no further effect |
//! | packet from a dead member | answered with its tombstone | no special handling |
//! | left against dead at equal incarnation | left wins | the first to arrive wins |
//! | accusation of a member that left | answered with its tombstone | no special handling |

use crate::{Config, Dialect, Status};
use bruit_proto::{Duration, PeerId, mutant};

/// memberlist's `PushPullInterval` on a LAN: 30 s.
const PUSH_PULL: Duration = Duration::from_secs(30);

impl Config {
    /// Returns the number of confirmations that reduce a suspicion to its minimum timeout in a
    /// cluster of `n` members.
    pub(crate) fn confirmations(&self, n: u32) -> u32 {
        match self.dialect {
            // The initiator and the accused cannot confirm.
            Dialect::Native => 3.min(n.saturating_sub(2)),
            Dialect::Memberlist => {
                let k = (self.suspicion_tenths / 10).saturating_sub(2);
                if n.saturating_sub(2) < k { 0 } else { k }
            }
        }
    }

    /// Returns memberlist's push/pull interval for `n` members: 30 s up to 32 members, then growing
    /// with log2 n.
    pub(crate) fn push_pull_every(n: u32) -> Duration {
        PUSH_PULL * if n <= 32 { 1 } else { (n - 1).ilog2() - 5 + 2 }
    }
}

impl Config {
    pub(crate) fn is_native(&self) -> bool {
        self.dialect == Dialect::Native
    }

    /// Returns whether a helper that sends a nack counts as an accuser.
    pub(crate) fn nacks_accuse(&self) -> bool {
        self.is_native()
    }

    /// Returns the accuser to record when the sync peer `from` reports that `by` declared a member
    /// dead.
    pub(crate) fn accuser_for_synced_death(
        &self,
        me: PeerId,
        by: PeerId,
        from: Option<PeerId>,
    ) -> PeerId {
        if !self.is_native() {
            return me;
        }
        if by == me { from.unwrap_or(by) } else { by }
    }

    /// Returns whether a node distinguishes the failure of most members from its own isolation.
    pub(crate) fn detects_mass_failures(&self) -> bool {
        self.is_native() && !mutant("survivors probe one member at a time")
    }

    /// Returns whether timeouts adapt to measured round trips.
    pub(crate) fn adapts_to_round_trips(&self) -> bool {
        self.is_native()
    }

    /// Returns whether a suspect is pinged directly just before its suspicion expires.
    pub(crate) fn has_last_call(&self) -> bool {
        self.is_native()
    }

    /// Returns whether a refused connection can end a suspicion early. Confirming it needs indirect
    /// pings.
    pub(crate) fn uses_refusals(&self) -> bool {
        self.is_native() && self.helpers > 0
    }

    /// Returns whether a ping or ack from a member with this status is answered with its tombstone.
    pub(crate) fn replies_with_tombstone(&self, status: Status) -> bool {
        self.is_native() && !status.is_live()
    }

    /// Returns whether verdicts are checked. That needs pings that carry the suspicion, and gossip
    /// for a prompt refutation.
    pub(crate) fn checks_verdicts(&self) -> bool {
        self.is_native()
            && self.buddy
            && self.gossip
            && !mutant("verdict of a cut-off node spreads as a death")
    }

    /// Returns whether a probe that is answered over TCP leads to a sync, and carries a suspicion.
    pub(crate) fn catches_up_over_tcp(&self) -> bool {
        self.is_native() && !mutant("no catch-up over TCP")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Profile;

    /// memberlist's `pushPullScale` multiplies the interval by 2 at 33 members, 3 at 65, 4 at 129,
    /// 6 at 1,000 and 10 at 10,000.
    #[test]
    fn push_pull_scales_as_memberlist_does() {
        let multiplier = |n| Config::push_pull_every(n).as_secs() / 30;
        assert_eq!(
            [2, 32, 33, 64, 65, 129, 1000, 10_000].map(multiplier),
            [1, 1, 2, 2, 3, 4, 6, 10]
        );
    }

    /// In memberlist's `suspectNode`, a multiplier of 4 requires two confirmations, and none in a
    /// cluster of three.
    #[test]
    fn confirmation_counts_of_both_dialects() {
        let k = |config: &Config| [2, 3, 4, 100].map(|n| config.confirmations(n));
        assert_eq!(k(&Config::memberlist(Profile::Lan)), [0, 0, 2, 2]);
        assert_eq!(k(&Config::of(Profile::Lan)), [0, 1, 2, 3]);
    }
}
