//! The operator, who reads only what a node waits for and does what that names, and the invariant
//! N5.

use super::hosts::number;
use super::run::{Run, Step};
use super::scenario::{SeedList, Stop};
use super::truth::Process;
use crate::check::Invariant::N5;
use bruit_cluster::{id, name};
use bruit_kv::Awaiting;
use bruit_stacks::lifecycle::Wait;
use bruit_stacks::swim::Status;
use std::time::Duration;

/// The number of remedies after which every node must be ready: three for each of four nodes.
const MAX_REMEDIES: u32 = 12;
/// How long the operator watches a wait before acting on it. Listening for a cluster and creating a
/// database take less.
const PATIENCE: Duration = Duration::from_secs(10);

/// What a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Complaint {
    Lifecycle(Wait),
    Store(Awaiting),
    /// A member has an independently created database.
    Conflict,
    /// The node is not ready for another reason.
    Other,
}

/// What the message of a complaint advises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    /// Restart the node without the seeds that are missing.
    DropSeeds,
    /// Restart the node with this `bootstrap_expect`.
    Expect(u32),
    /// Remove the missing members.
    ForceLeave,
    /// `kv merge --yes`.
    Merge,
}

impl Complaint {
    fn remedy(self) -> Option<Remedy> {
        match self {
            Complaint::Lifecycle(Wait::Lookup | Wait::Seeds) => Some(Remedy::DropSeeds),
            Complaint::Lifecycle(Wait::Nodes { met, .. }) => Some(Remedy::Expect(met)),
            Complaint::Lifecycle(Wait::Members) | Complaint::Store(Awaiting::FailedMembers) => {
                Some(Remedy::ForceLeave)
            }
            Complaint::Store(Awaiting::Donor) | Complaint::Conflict => Some(Remedy::Merge),
            _ => None,
        }
    }
}

impl Run {
    fn complaint(&self, node: u32) -> Option<Complaint> {
        let kv = self.hosts.kv(node);
        if let Some(wait) = self.hosts.stack(node).lifecycle().status().wait {
            Some(Complaint::Lifecycle(wait))
        } else if self.clients[node as usize].answers.is_ready {
            self.hosts.has_conflicting_database(node).then_some(Complaint::Conflict)
        } else {
            Some(match kv.sync_status(self.hosts.monotonic(node)).awaiting {
                Some(Awaiting::Merge) => Complaint::Conflict,
                Some(awaiting)
                    if awaiting == Awaiting::FailedMembers || !kv.state().is_readable() =>
                {
                    Complaint::Store(awaiting)
                }
                _ => Complaint::Other,
            })
        }
    }

    /// Returns the complaints that the operator attends to. A node with a blocked transport needs
    /// its network repaired, and so may the nodes that depend on it.
    fn complaints(&self) -> Vec<(u32, Complaint)> {
        let is_blocked = |node: u32| {
            self.truth
                .contacts(node)
                .any(|other| self.truth.is_faulty(other) || self.truth.is_faulty(node))
        };
        let complaints =
            self.truth.running().filter_map(|node| Some((node, self.complaint(node)?)));
        complaints.filter(|(node, _)| !is_blocked(*node)).collect()
    }

    /// Follows the nodes' advice until none waits.
    pub(super) fn end_all_waits(&mut self) -> Step {
        for _ in 0..MAX_REMEDIES {
            let end = self.now() + PATIENCE;
            while self.now() < end && !self.complaints().is_empty() {
                self.step()?;
            }
            let complaints = self.complaints();
            let Some(&(node, complaint)) =
                complaints.iter().find(|(_, it)| it.remedy().is_some()).or(complaints.first())
            else {
                return self.come_to_rest(Duration::ZERO);
            };
            if let Some(remedy) = complaint.remedy() {
                self.apply(node, complaint, remedy);
            }
            self.eventually(|run| {
                let message = match complaint.remedy() {
                    _ if run.complaint(node) != Some(complaint) => return Ok(()),
                    Some(remedy) => {
                        format!("still reports {complaint:?} after the remedy {remedy:?}")
                    }
                    None => format!("names no remedy: {}", run.hosts.cause(node)),
                };
                Err(run.violation(N5, node, message))
            })?;
        }
        let Some(&(node, complaint)) = self.complaints().first() else { return Ok(()) };
        Err(self.violation(
            N5,
            node,
            format!("reports {complaint:?} after {MAX_REMEDIES} remedies"),
        ))
    }

    fn apply(&mut self, node: u32, complaint: Complaint, remedy: Remedy) {
        self.record_change(|| {
            format!("n{node} reports {complaint:?}, and the operator applies {remedy:?}")
        });
        let process = self.truth.process(node).clone();
        match remedy {
            Remedy::DropSeeds => {
                let missing: Vec<_> = self.hosts.stack(node).lifecycle().missing_seeds().collect();
                let mut seeds = if self.truth.setup.seeds == SeedList::Name {
                    Vec::new()
                } else {
                    self.truth.seeds(node).unwrap_or_default()
                };
                seeds.retain(|seed| !missing.contains(&self.hosts.cluster.address(*seed)));
                self.restart(node, Process { edited_seeds: Some(seeds), ..process });
            }
            Remedy::Expect(bootstrap_expect) => {
                self.restart(node, Process { bootstrap_expect, ..process })
            }
            Remedy::ForceLeave => self.remove_dead(node),
            Remedy::Merge => {
                if complaint == Complaint::Conflict {
                    self.truth.is_merged_by_operator = true;
                } else {
                    self.truth.process_mut(node).is_overridden = true;
                }
                self.hosts.command(node, |stack, cx| stack.merge_kv(cx));
            }
        }
    }

    /// Restarts a node with other settings.
    fn restart(&mut self, node: u32, process: Process) {
        self.stop(node, Stop::Kill);
        if process.is_diskless {
            self.hosts.cluster.wipe(process.address);
        }
        self.spawn(node, process);
    }

    /// Runs `force-leave --dead` on a node.
    pub(super) fn remove_dead(&mut self, node: u32) {
        let swim = self.hosts.stack(node).swim();
        let is_dead = |other: &u32| {
            swim.member(id(*other)).is_some_and(|member| member.status == Status::Dead)
        };
        for member in self.truth.nodes().filter(is_dead).collect::<Vec<_>>() {
            self.force_leave(node, member);
        }
        for member in self.hosts.command(node, |stack, cx| stack.give_up_missing(cx, false)) {
            self.record_removal(node, number(&member));
        }
        self.truth.process_mut(node).has_given_up = true;
    }

    fn force_leave(&mut self, node: u32, member: u32) {
        if self.hosts.command(node, |stack, cx| stack.force_leave(cx, &name(member), false)).is_ok()
        {
            self.truth.process_mut(node).has_given_up = true;
            self.record_removal(node, member);
        }
    }

    fn record_removal(&mut self, node: u32, member: u32) {
        self.truth.remove_member(node, member);
        self.truth.removed.insert(member);
        self.record_change(|| format!("the operator removes n{member} on n{node}"));
    }

    /// Removes members that never return, on one of the running nodes.
    pub(super) fn remove_lost(&mut self, lost: impl Iterator<Item = u32>) -> Step {
        let running: Vec<u32> = self.truth.running().collect();
        if running.is_empty() {
            return Ok(());
        }
        let node = self.choose(&running);
        for member in lost {
            self.force_leave(node, member);
        }
        self.come_to_rest(Duration::from_secs(1))
    }
}
