//! Graceful leaves, and the invariant N6.

use super::scenario::Stop;
use super::script::{Run, Step};
use super::writes::Write;
use crate::check::Invariant::N6;
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Phase};
use std::time::Duration;

/// The time in which a leave must end: two handovers, the entry in the history and the announcement.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

impl Run<'_> {
    /// Tells a node to leave, either by a signal or by a command, after which it stays if the handover fails.
    pub(super) fn begin_leave(&mut self, node: u32) {
        let stays_on_failure = self.rng.below(2) == 0;
        self.truth.process_mut(node).leaving_since = Some(self.now());
        self.depart(node, stays_on_failure);
    }

    fn depart(&mut self, node: u32, stays_on_failure: bool) {
        let request = Departure { handover: Some(DEFAULT_HANDOVER_TIMEOUT), stays_on_failure, requester: "operator".into() };
        self.hosts.world.command(node, |full, cx| full.depart(cx, request));
        self.record_change(|| format!("n{node} is told to leave by {}", if stays_on_failure { "a command" } else { "a signal" }));
    }

    /// Checks the leaves that have ended, and stops their processes.
    pub(super) fn finish_leaves(&mut self) -> Step {
        for node in self.truth.running().collect::<Vec<_>>() {
            let Some(since) = self.truth.process(node).leaving_since else { continue };
            let now = self.now();
            if self.hosts.world.protocol(node).swim().is_leaving() {
                self.truth.process_mut(node).announced_at.get_or_insert(now);
            }
            let status = self.hosts.world.protocol(node).lifecycle().status();
            let has_ended_handover = matches!(status.phase, Phase::Leaving | Phase::Left);
            if has_ended_handover && !std::mem::replace(&mut self.truth.process_mut(node).has_ended_handover, true) {
                self.check_handover(node, status.handover_failed)?;
            }
            if status.phase == Phase::Left {
                self.truth.remove_member(node, node);
                self.record_heard_leaves(node);
                self.stop(node, Stop::Leave);
            } else if !status.phase.is_departing() {
                self.check_handover(node, true)?;
                if !status.handover_failed || !self.hosts.answers(node).accepts_writes {
                    return Err(self.violation(N6, node, "stays, but reports no failure or refuses writes".into()));
                }
                self.depart(node, false);
            } else if now > since + LEAVE_TIMEOUT {
                return Err(self.violation(N6, node, format!("is still {}", status.phase)));
            }
        }
        Ok(())
    }

    /// Records the leaves that a stopping node has heard of, although they have not ended yet.
    fn record_heard_leaves(&mut self, node: u32) {
        let has_left = |other: &u32| self.truth.process(*other).announced_at.is_some() && self.hosts.lists_as_left(node, *other);
        for other in self.truth.running().filter(has_left).collect::<Vec<_>>() {
            self.truth.host_mut(node).members.remove(&other);
        }
    }

    fn check_handover(&mut self, node: u32, has_failed: bool) -> Step {
        self.log(|| format!("n{node} reports that its handover {}", if has_failed { "failed" } else { "succeeded" }));
        let truth = &self.truth;
        if has_failed {
            let stays = |other: &u32| self.scenario.founders[*other as usize].stop == Stop::Never && !truth.is_faulty(*other);
            return match truth.contacts(node).find(stays).filter(|_| !truth.is_faulty(node)) {
                Some(other) => Err(self.violation(N6, node, format!("fails to hand over to n{other}"))),
                None => Ok(()),
            };
        }
        // A replica that has left successfully has passed the duty on, and no longer counts.
        let keeps = |other: u32, write: Write| other != node && truth.holds(other, write) && !truth.host(other).has_handed_over;
        let is_only_here = |write: &Write| write.is_final() && !(0..self.scenario.size()).any(|other| keeps(other, *write));
        if let Some(write) = truth.host(node).writes.iter().copied().find(is_only_here) {
            let excuse = truth.excuse_lost_write(node, write);
            return self.excuse(excuse, N6, node, || format!("reports a handover, but no other replica has the write {write:?}"));
        }
        self.truth.host_mut(node).has_handed_over = true;
        Ok(())
    }
}
