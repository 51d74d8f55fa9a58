//! Checks the bounds on time and traffic of membership and events: M3, M8, M9 and D3.

use super::{ProcessState, Run};
use crate::case::{MAX_PACKET_BYTES, MAX_PACKETS_PER_S};
use crate::check::excuses::Excuse;
use crate::check::timing::{MAX_OVERTIME, Overdue, Overrun, Wait};
use crate::check::violation::{Invariant, Violation};
use bruit_proto::Peers;
use bruit_swim::Status;
use std::time::Duration;

/// Every wait is checked again within this time.
const RECHECK_TIME: Duration = Duration::from_secs(2);
/// The interval over which traffic rates are measured, in milliseconds.
pub(super) const TRAFFIC_WINDOW_MS: u64 = 10_000;
/// M9: the time after the faults by which every live node must be alive in all views. Disconnected
/// groups find each other when they retry the seeds, once a minute. The other 30 seconds allow for
/// dissemination, suspicion and refutation.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(90);
/// M3: probe coverage is checked from this far into the fault-free phase. Earlier, poor local
/// health may lengthen the periods.
const PROBE_CHECK_DELAY: Duration = Duration::from_secs(30);
/// M3: the default protocol period.
const PROTOCOL_PERIOD: Duration = Duration::from_secs(1);
/// M3: how late a probe may be, allowing for its own period and the link latency.
const PROBE_SLACK: Duration = Duration::from_secs(2);
/// M3: the largest factor by which an overload slows failure detection.
const MAX_SLOWDOWN: f64 = 16.0;
const MAX_BYTES_PER_S: u64 = 100_000;
/// The size of a packet with one event of the default maximum size: 512 bytes of payload plus the
/// event and packet headers.
const MAX_EVENT_PACKET_BYTES: u64 = 640;
/// M8: the maximum number of streams of one node, 256 in each direction.
const MAX_STREAMS: usize = 512;

impl Run<'_> {
    /// Records a timing miss, or returns a safety failure if the wait does not end.
    pub(super) fn record_overdue(
        &mut self,
        invariant: Invariant,
        overdue: impl IntoIterator<Item = Overdue>,
    ) -> Result<(), Violation> {
        for Overdue { node, message, wait } in overdue {
            self.overdue_at = Some(self.cluster.now());
            self.misses.record_wait(self.violation(invariant, Some(node), message), wait)?;
        }
        Ok(())
    }

    /// Returns whether the run must continue past its end, to measure a wait that is overdue.
    pub(super) fn needs_overtime(&self) -> bool {
        let limit = self.case.end() + MAX_OVERTIME;
        self.overdue_at.is_some_and(|at| self.cluster.now() < at.min(limit) + RECHECK_TIME)
    }

    /// Returns the factor by which an overload may delay the detection of a crash that has just
    /// happened. `docs/reference/failure-detection.md`: "All timeouts and intervals grow in
    /// proportion, up to 16 times (`bruit_probe_slowdown`). One prompt ack resets them."
    ///
    /// A node gets such an ack unless it loses its only peer within one slowed period of the
    /// faults.
    pub(super) fn lasting_slowdown(&self) -> f64 {
        let survivors: Vec<u32> = self.members().map(|(node, _)| node).collect();
        let [survivor] = survivors[..] else { return 1.0 };
        let slowdown =
            self.cluster.protocol(survivor).swim().diagnostics().slowdown().min(MAX_SLOWDOWN);
        let next_probe = self.case.calm() + PROTOCOL_PERIOD.mul_f64(slowdown) + PROBE_SLACK;
        if self.cluster.now() < next_probe { slowdown } else { 1.0 }
    }

    /// Checks that membership changes and events in the fault-free phase propagate within their
    /// deadlines (M3, D3).
    pub(super) fn check_deadlines(&mut self, now: Duration) -> Result<(), Violation> {
        let established = self.established_members();
        if !self.case.partial {
            let views = established
                .iter()
                .map(|process| (process.0, self.cluster.protocol(process.0).swim()));
            let overdue = self.pending_changes.check(now, views, &self.excuses);
            self.record_overdue(Invariant::M3, overdue)?;
        }
        // The deadline for events only applies once membership has converged after the faults.
        let Some(agreed) = self.converged_after else { return Ok(()) };
        let overdue = self.event_log.check_deadlines(now, self.case.calm() + agreed, &established);
        self.record_overdue(Invariant::D3, overdue)
    }

    /// Checks that every live node is alive in all views, from the deadline until it is (M9).
    pub(super) fn check_recovery(&mut self, before: Duration) -> Result<(), Violation> {
        let due = self.case.calm() + RECOVERY_DEADLINE;
        if self.is_recovery_late || (before < due && self.cluster.now() >= due) {
            let overdue = self.unrecovered_view();
            self.is_recovery_late = overdue.is_some();
            self.record_overdue(Invariant::M9, overdue)?;
        }
        Ok(())
    }

    fn unrecovered_view(&self) -> Option<Overdue> {
        let established = |p: &ProcessState| p.since < self.case.calm() && !self.case.partial;
        for (node, _) in self.members().filter(|m| established(m.1)) {
            let swim = self.cluster.protocol(node).swim();
            for (other, process) in self.members().filter(|m| established(m.1)) {
                let status = swim.member(process.id).map(|m| m.status);
                if status != Some(Status::Alive) {
                    let message = format!("node {other} is alive but listed as {status:?}");
                    let wait = Wait { since: self.case.calm(), bound: RECOVERY_DEADLINE };
                    return Some(Overdue { node, message, wait });
                }
            }
        }
        None
    }

    /// Checks that each member probes every other within the bound of SWIM section 4.3 (M3). The
    /// bound only applies while the view is stable, because the view determines the probe order.
    /// A probe shows in the time at which its round trip was measured.
    pub(super) fn check_probe_coverage(&mut self) -> Result<(), Violation> {
        let now = self.cluster.now();
        let members = || self.members().filter(|m| m.1.since < self.case.calm());
        if self.case.partial {
            return Ok(());
        }
        let mut overdue = Vec::new();
        for (i, _) in members() {
            let swim = self.cluster.protocol(i).swim();
            let n = swim.len() + 1;
            let bound = PROTOCOL_PERIOD * (2 * n - 1) + PROBE_SLACK;
            let steady_since =
                (self.case.calm() + PROBE_CHECK_DELAY).max(self.views[i as usize].steady_since());
            for (j, peer) in members().filter(|m| m.0 != i) {
                let measured = swim.member(peer.id).and_then(|member| member.rtt());
                let age = measured.map_or(now, |(_, at)| self.cluster.monotonic(i).since(at));
                let since = steady_since.max(now.saturating_sub(age));
                if since + bound < now && !self.excuse_duplicate(peer.id) {
                    let message = format!("has not probed node {j}");
                    overdue.push(Overdue { node: i, message, wait: Wait { since, bound } });
                }
            }
        }
        self.record_overdue(Invariant::M3, overdue)
    }

    /// Checks the limits on packet size, traffic rate and open streams (M8).
    pub(super) fn check_traffic(&mut self) -> Result<(), Violation> {
        let recent =
            self.cluster.now().saturating_sub(2 * Duration::from_millis(TRAFFIC_WINDOW_MS));
        // Each new process fetches the events of its window, and all may ask the same peer.
        let new_processes = self.processes.iter().flatten().filter(|it| it.since >= recent).count();
        let refills = new_processes as u64 * self.event_log.sent_since(Duration::ZERO) * 1_000
            / TRAFFIC_WINDOW_MS;
        for i in 0..self.cluster.len() {
            // Allow extra traffic for each recent event or write, which is relayed, acknowledged
            // and repaired. With direct mail one node does all of that. The allowance extends back
            // to the start of a recent slowdown or partition, because a slow node sends its backlog
            // when it recovers, and partitioned nodes have missed everything since then.
            let recent_faults = [self.slow[i as usize], self.partition_interval]
                .into_iter()
                .filter(|(_, until)| *until >= recent);
            let since = recent_faults.map(|(from, _)| from).fold(recent, Duration::min);
            let (changes, size) = self.clients.model.since(since);
            let copies = 2
                * u64::from(self.cluster.len())
                * (self.event_log.sent_since(since) + changes)
                * 1_000
                / TRAFFIC_WINDOW_MS;
            let values = 2 * u64::from(self.cluster.len()) * size * 1_000 / TRAFFIC_WINDOW_MS;
            self.check_replica_size(i)?;
            let total = self.cluster.traffic(i);
            let spent = total - std::mem::replace(&mut self.last_traffic[i as usize], total);
            let packets = spent.packets * 1_000 / TRAFFIC_WINDOW_MS;
            let bytes = spent.bytes() * 1_000 / TRAFFIC_WINDOW_MS;
            self.peak_packet_rate = self.peak_packet_rate.max(packets);
            let max_packets = MAX_PACKETS_PER_S + copies;
            let max_bytes = MAX_BYTES_PER_S + (copies + refills) * MAX_EVENT_PACKET_BYTES + values;
            if (packets > MAX_PACKETS_PER_S || bytes > MAX_BYTES_PER_S)
                && !self.excuses.grant(Excuse::Load, packets <= max_packets && bytes <= max_bytes)
            {
                let overrun = std::cmp::max_by(
                    Overrun { measured: packets, bound: max_packets, unit: "packets/s" },
                    Overrun { measured: bytes, bound: max_bytes, unit: "bytes/s" },
                    |a, b| a.ratio().total_cmp(&b.ratio()),
                );
                let message = format!("sends {packets} packets and {bytes} bytes per second");
                self.misses.record(self.violation(Invariant::M8, Some(i), message), overrun);
            }
            self.check_hard_limits(i)?;
        }
        Ok(())
    }

    /// Checks the limits that a node enforces itself, so that any excess is a safety failure (M8).
    fn check_hard_limits(&self, i: u32) -> Result<(), Violation> {
        let largest = self.cluster.traffic(i).largest;
        let message = if largest > MAX_PACKET_BYTES as u64 {
            format!("sent a packet of {largest} bytes")
        } else if self.cluster.is_up(i) && self.cluster.node(i).counters().dropped().too_large > 0 {
            "dropped a message that was too large for a packet".into()
        } else if self.cluster.streams(i) > MAX_STREAMS {
            format!("has {} open streams", self.cluster.streams(i))
        } else {
            return Ok(());
        };
        Err(self.violation(Invariant::M8, Some(i), message))
    }
}
