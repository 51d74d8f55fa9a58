//! Graceful leaves, and the invariant N6.

use super::excuses::Excuse;
use super::run::{Run, Step};
use super::scenario::Stop;
use super::writes::Write;
use crate::check::Invariant::N6;
use crate::check::timing::Wait;
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Phase};
use std::time::Duration;

/// The time in which a leave must end: two handovers, the entry in the history and the
/// announcement.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

impl Run {
    /// Tells a node to leave, either by a signal or by a command, after which it stays if the
    /// handover fails.
    pub(super) fn begin_leave(&mut self, node: u32, by_command: bool) {
        self.truth.process_mut(node).leaving_since = Some(self.now());
        self.depart(node, by_command);
    }

    /// Tells a node to leave by a command, and accepts that it stays if the handover fails.
    pub(super) fn request_leave(&mut self, node: u32) {
        self.truth.process_mut(node).leaving_since = Some(self.now());
        self.truth.process_mut(node).may_stay = true;
        self.depart(node, true);
    }

    /// Runs until every leave has ended.
    pub(super) fn await_leaves(&mut self) -> Step {
        while self.truth.running().any(|node| self.truth.process(node).leaving_since.is_some()) {
            self.step()?;
        }
        Ok(())
    }

    fn depart(&mut self, node: u32, stays_on_failure: bool) {
        let request = Departure {
            handover: Some(DEFAULT_HANDOVER_TIMEOUT),
            stays_on_failure,
            requester: "operator".into(),
        };
        let process = self.truth.process_mut(node);
        process.needs_disk = stays_on_failure && !process.is_diskless;
        self.hosts.command(node, |stack, cx| stack.depart(cx, request));
        self.record_change(|| {
            format!(
                "n{node} is told to leave by {}",
                if stays_on_failure { "a command" } else { "a signal" }
            )
        });
    }

    /// Checks the leaves that have ended, and stops their processes.
    pub(super) fn finish_leaves(&mut self) -> Step {
        for node in self.truth.running().collect::<Vec<_>>() {
            let Some(since) = self.truth.process(node).leaving_since else { continue };
            let now = self.now();
            if self.hosts.stack(node).swim().is_leaving() {
                self.truth.process_mut(node).announced_at.get_or_insert(now);
            }
            let status = self.hosts.stack(node).lifecycle().status();
            let has_ended_handover = matches!(status.phase, Phase::Leaving | Phase::Left);
            if has_ended_handover
                && !std::mem::replace(&mut self.truth.process_mut(node).has_ended_handover, true)
            {
                self.check_handover(node, status.handover_failed)?;
            }
            if status.phase == Phase::Left {
                if !status.handover_failed {
                    self.check_job_event(node)?;
                }
                self.pass_on_members(node);
                self.truth.remove_member(node, node);
                self.truth.host_mut(node).has_left = true;
                self.record_heard_leaves(node);
                self.stop(node, Stop::Leave);
            } else if !status.phase.is_departing() {
                self.check_handover(node, true)?;
                let answers = self.hosts.answers(node);
                if !status.handover_failed
                    || (answers.has_shared_key.is_some() && !answers.accepts_writes)
                {
                    return Err(self.violation(
                        N6,
                        node,
                        "stays, but reports no failure or refuses writes".into(),
                    ));
                }
                if std::mem::take(&mut self.truth.process_mut(node).may_stay) {
                    self.truth.process_mut(node).leaving_since = None;
                } else {
                    self.depart(node, false);
                }
            } else if now > since + LEAVE_TIMEOUT {
                let violation = self.violation(N6, node, format!("is still {}", status.phase));
                self.misses.record_wait(violation, Wait { since, bound: LEAVE_TIMEOUT })?;
            }
        }
        Ok(())
    }

    /// Records the leaves that a stopping node has heard of, although they have not ended yet.
    fn record_heard_leaves(&mut self, node: u32) {
        let has_left = |other: &u32| {
            let process = self.truth.process(*other);
            (process.announced_at.is_some() && self.hosts.lists_as_left(node, *other))
                || (process.leaving_since.is_some() && self.hosts.lists_as_stopping(node, *other))
        };
        for other in self.truth.running().filter(has_left).collect::<Vec<_>>() {
            self.truth.host_mut(node).members.remove(&other);
        }
    }

    /// Checks that the event of a job has reached another node.
    fn check_job_event(&self, node: u32) -> Step {
        let has_event = |other: u32| other != node && self.hosts.has_job_event(other, node);
        if self.truth.process(node).has_job_event && !self.truth.running().any(has_event) {
            return Err(self.violation(
                N6,
                node,
                "has left without a failure, but its event has reached nobody".into(),
            ));
        }
        Ok(())
    }

    fn check_handover(&mut self, node: u32, has_failed: bool) -> Step {
        self.log(|| {
            format!(
                "n{node} reports that its handover {}",
                if has_failed { "failed" } else { "succeeded" }
            )
        });
        let truth = &self.truth;
        let is_diskless = |other: u32| truth.is_running(other) && truth.process(other).is_diskless;
        let counts = |other: u32| !(truth.process(node).needs_disk && is_diskless(other));
        if has_failed {
            let since = truth.process(node).leaving_since.expect("the node is leaving");
            let is_fit = |node: u32| {
                !truth.is_faulty(node)
                    && !self.allows(Excuse::Unmerged, truth.process(node).has_second_database)
            };
            let can_take_over = |other: &u32| {
                let process = truth.process(*other);
                let stays =
                    !process.will_stop && process.ready_since.is_some_and(|ready| ready <= since);
                stays
                    && counts(*other)
                    && is_fit(node)
                    && is_fit(*other)
                    && !truth
                        .excuse_reunion(node, *other, since)
                        .is_some_and(|excuse| self.allows(excuse, true))
                    && !self.allows(Excuse::Diverged, self.purges.has_diverged_since(node, since))
            };
            return match truth.contacts(node).find(can_take_over) {
                Some(other) => {
                    Err(self.violation(N6, node, format!("fails to hand over to n{other}")))
                }
                None => Ok(()),
            };
        }
        // A replica that has left successfully has passed the duty on, and no longer counts.
        let keeps = |other: u32, write: Write| {
            other != node
                && counts(other)
                && truth.keeps(other, write)
                && !truth.host(other).has_handed_over
        };
        let is_only_here = |write: &Write| {
            write.is_final()
                && !truth.nodes().any(|other| keeps(other, *write))
                && !self.is_discarded(*write)
                && !self.is_revived(node, *write)
        };
        if let Some(write) = truth.host(node).writes.iter().copied().find(is_only_here) {
            let excuse = truth.excuse_lost_write(node, write);
            return self.excuse(excuse, N6, node, || {
                format!("reports a handover, but no other replica has the write {write:?}")
            });
        }
        self.truth.host_mut(node).has_handed_over = true;
        Ok(())
    }

    /// Records the members of a leaving node that its contacts still list as live. The contacts
    /// will lose those without a witness, even if they have never reached them.
    fn pass_on_members(&mut self, node: u32) {
        for heir in self.truth.contacts(node).collect::<Vec<_>>() {
            let live = self.hosts.live_members(heir);
            let mut members = self.truth.host(node).members.clone();
            members.retain(|member, _| {
                live.contains(member) && !self.truth.side(node).any(|other| other == *member)
            });
            self.truth.host_mut(heir).members.append(&mut members);
        }
    }
}
