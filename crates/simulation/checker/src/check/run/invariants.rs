//! Checks node events and membership views against the invariants, during a run and at its end.

use super::bounds::TRAFFIC_WINDOW_MS;
use super::{ProcessState, Run};
use crate::check::events::{Arrival, Process};
use crate::check::excuses::Excuse;
use crate::check::members::ExpectedMembership;
use crate::check::sums;
use crate::check::violation::{Invariant, Violation};
use bruit_cluster::id;
use bruit_events::{Delivered, EventId, Mark};
use bruit_proto::{Change, PeerId, Peers};
use bruit_sim::NodeEvent;
use bruit_stacks::Event;
use std::time::Duration;

/// The interval at which views are checked, in milliseconds.
const VIEW_CHECK_INTERVAL_MS: u64 = 200;
/// The interval at which reports of stalled repair are checked, in milliseconds.
const PROGRESS_CHECK_INTERVAL_MS: u64 = 1_000;
/// M4: a death reported for a process younger than this may refer to its predecessor.
const MIN_PROCESS_AGE: Duration = Duration::from_secs(30);
/// M7: two `NameTaken` events within this time belong to the same name conflict.
const CONFLICT_WINDOW: Duration = Duration::from_secs(60);

impl Run<'_> {
    pub(super) fn collect_events(&mut self) -> Result<(), Violation> {
        self.record_self_reports();
        let mut covered = Vec::new();
        let events = self.cluster.take_events();
        // Deliveries come first, because their marks are gone once another event ends the process.
        for emitted in &events {
            self.log_line(Some((emitted.at, emitted.node)), || format!("{:?}", emitted.event));
            if let Event::Delivered(event) = &emitted.event {
                self.check_delivery(emitted.node, emitted.at, event)?;
            }
        }
        self.track_windows(&events);
        for emitted in &events {
            self.handle_event(emitted)?;
            if let Event::Covered(id) = emitted.event {
                covered.push((emitted.node, id));
            }
        }
        covered.into_iter().try_for_each(|(node, id)| self.check_delivery_report(node, id))?;
        self.check_kv_events()?;
        self.sums
            .check()
            .map_err(|(node, message)| self.violation(Invariant::A1, Some(node), message))
    }

    /// Checks an emitted event (D1, D2, D5 to D7). A replay does not count as a delivery.
    fn check_delivery(
        &mut self,
        node: u32,
        at: Duration,
        event: &Delivered,
    ) -> Result<(), Violation> {
        let is_up = self.cluster.is_up(node);
        let mark = if is_up { self.cluster.protocol(node).events().mark(event) } else { None };
        let receiver = self.process(node);
        let result = self.event_log.record_emitted(receiver, event);
        result.map_err(|(invariant, message)| self.violation(invariant, Some(node), message))?;
        if !matches!(mark, Some(Mark::Replayed { .. })) {
            let peer = self.processes[node as usize].as_ref().map_or(id(node), |p| p.id);
            self.event_log.record_delivery(receiver, peer, event.id);
            self.check_delivered_once(node, event.id)?;
            self.check_not_older(node, event.id)?;
        }
        let arrival = Arrival { receiver, id: event.id, at, is_marked: mark.is_some() || !is_up };
        let result = self.delivery_order.check(&self.event_log, arrival);
        result.map_err(|message| self.violation(Invariant::D6, Some(node), message))
    }

    /// Checks the current delivery report at the origin of an event against the deliveries so far
    /// (D4).
    fn check_delivery_report(&self, node: u32, id: EventId) -> Result<(), Violation> {
        if !self.cluster.is_up(node) {
            return Ok(());
        }
        let Some(covered) = self.cluster.protocol(node).events().covered(id) else { return Ok(()) };
        self.event_log
            .check_report(id, &covered)
            .map_err(|message| self.violation(Invariant::D4, Some(node), message))
    }

    fn handle_event(&mut self, emitted: &NodeEvent<Event>) -> Result<(), Violation> {
        let node = emitted.node;
        let event = match &emitted.event {
            Event::History(event) => {
                self.acknowledged_entries.record(node, event);
                return Ok(());
            }
            Event::State(_) => return Ok(()),
            event => event,
        };
        if let Event::Member { peer, change } = event {
            let up = &mut self.reported_up[node as usize];
            match change {
                Change::Up => _ = up.insert(*peer),
                Change::Down | Change::Left => _ = up.remove(peer),
                Change::Changed | Change::Suspected => {}
            }
        }
        match event {
            Event::Member { peer, change: Change::Down } if self.case.is_benign() => {
                let is_alive = |p: &&ProcessState| {
                    p.id == *peer && p.since + MIN_PROCESS_AGE <= emitted.at && !p.leaving
                };
                if self.processes.iter().flatten().any(|p| is_alive(&p))
                    && !self.excuse_duplicate(*peer)
                {
                    return Err(self.violation(
                        Invariant::M4,
                        Some(node),
                        format!("{peer:?} is alive but was declared dead"),
                    ));
                }
            }
            Event::NameTaken => self.on_name_taken(node)?,
            Event::Gone => {
                self.end_process(node);
                self.cluster.kill(node);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the process on `host` is in the view of every member. Otherwise,
    /// disconnected groups may each have a different holder of its name.
    pub(super) fn is_in_all_views(&self, host: u32) -> bool {
        let Some(process) = self.processes[host as usize]
            .as_ref()
            .filter(|p| p.member_since.is_some() && !p.leaving)
        else {
            return false;
        };
        let session = self.cluster.protocol(host).swim().me().record.session();
        let is_in_view = |i: u32| {
            let listed = self.cluster.protocol(i).swim().member(process.id);
            listed.is_some_and(|m| m.is_live() && m.record.session() == session)
        };
        self.members().all(|(i, _)| is_in_view(i))
    }

    /// Returns the number of running processes with this node id.
    pub(super) fn holders(&self, id: PeerId) -> usize {
        self.processes.iter().flatten().filter(|p| p.id == id).count()
    }

    pub(super) fn excuse_duplicate(&self, id: PeerId) -> bool {
        self.excuses.grant(Excuse::DuplicateName, self.holders(id) > 1)
    }

    fn on_name_taken(&mut self, node: u32) -> Result<(), Violation> {
        let Some(process) = self.processes[node as usize].clone() else { return Ok(()) };
        self.end_process(node);
        self.cluster.kill(node);
        let now = self.cluster.now();
        if self.duplicate_names.iter().any(|c| c.1 == node) {
            return Err(self.violation(
                Invariant::M7,
                Some(node),
                "the original holder of the name had to stop".into(),
            ));
        }
        let before = self.name_taken_at.insert(process.id, now);
        if before.is_some_and(|at| at + CONFLICT_WINDOW > now) && self.holders(process.id) == 0 {
            return Err(self.violation(
                Invariant::M7,
                Some(node),
                "both processes with the same name had to stop".into(),
            ));
        }
        Ok(())
    }

    pub(super) fn run_periodic_checks(&mut self, before: Duration) -> Result<(), Violation> {
        let now = self.cluster.now();
        let passed =
            |every: u64| now.as_millis() as u64 / every > before.as_millis() as u64 / every;
        if passed(VIEW_CHECK_INTERVAL_MS) {
            for i in 0..self.cluster.len() {
                self.check_node(i)?;
            }
            self.run_operator(before);
            if self.is_fault_free
                && self.converged_after.is_none()
                && self.check_converged().is_ok()
            {
                self.converged_after = Some(now - self.case.calm());
            }
            if self.is_fault_free {
                self.check_deadlines(now)?;
            }
            self.check_recovery(before)?;
        }
        if passed(PROGRESS_CHECK_INTERVAL_MS) {
            self.check_progress()?;
        }
        if passed(TRAFFIC_WINDOW_MS) {
            self.check_traffic()?;
        }
        if now >= self.case.end() {
            self.check_probe_coverage()?;
        }
        Ok(())
    }

    fn check_node(&mut self, i: u32) -> Result<(), Violation> {
        if !self.cluster.is_up(i) {
            return Ok(());
        }
        let swim = self.cluster.protocol(i).swim();
        if let Some(process) = &mut self.processes[i as usize]
            && process.member_since.is_none()
            && !swim.is_empty()
        {
            process.member_since = Some(self.cluster.now());
        }
        let reported = self.reported_up[i as usize].len();
        let listed = swim.len() as usize;
        if reported != listed {
            let message =
                format!("reported {reported} members as up, but has {listed} in its table");
            return Err(self.violation(Invariant::M10, Some(i), message));
        }
        if self.case.partial {
            return Ok(());
        }
        let now = self.cluster.now();
        let generation = self.cluster.start_count(i);
        let result =
            self.views[i as usize].check(now, generation, swim, &self.self_reports, self.tombstone);
        result.map_err(|(invariant, message)| self.violation(invariant, Some(i), message))?;
        self.check_catalog(i)?;
        self.check_copies(i)?;
        self.poll_watcher(i)
    }

    /// Returns the members that joined before the faults ended.
    pub(super) fn established_members(&self) -> Vec<Process> {
        let established = |m: &(u32, &ProcessState)| {
            m.1.member_since.is_some_and(|since| since < self.case.calm())
        };
        // Messages for one of two processes with the same name may reach the other.
        let is_unique = |m: &(u32, &ProcessState)| !self.excuse_duplicate(m.1.id);
        self.members()
            .filter(|m| established(m) && is_unique(m))
            .map(|(i, _)| self.process(i))
            .collect()
    }

    /// Returns the members that have had a peer.
    pub(super) fn joined_members(&self) -> Vec<Process> {
        let joined = self.members().filter(|(_, process)| process.member_since.is_some());
        joined.map(|(i, _)| self.process(i)).collect()
    }

    /// Returns the hosts whose process is running and not leaving.
    pub(super) fn members(&self) -> impl Iterator<Item = (u32, &ProcessState)> {
        let hosts = self.processes.iter().zip(0..);
        hosts.filter_map(|(process, i)| Some((i, process.as_ref().filter(|p| !p.leaving)?)))
    }

    /// Checks the invariants that apply at the end of the run.
    pub(crate) fn check_final(&mut self) -> Result<(), Violation> {
        // A name conflict is reported by a third node, so it cannot be resolved if all members have
        // the same name.
        let ids: Vec<PeerId> = self.members().map(|m| m.1.id).collect();
        if ids.len() > 1 && ids.iter().all(|id| *id == ids[0]) && self.excuse_duplicate(ids[0]) {
            return Ok(());
        }
        if let Some((node, process)) = self.members().find(|m| self.holders(m.1.id) > 1) {
            return Err(self.violation(
                Invariant::M7,
                Some(node),
                format!("two processes have the id {:?}", process.id),
            ));
        }
        let agreement = if self.case.partial { Invariant::O1 } else { Invariant::M5 };
        self.check_converged()
            .map_err(|(node, message)| self.violation(agreement, Some(node), message))?;
        self.check_state_converged()?;
        self.check_catalogs_converged()?;
        self.check_queries_finished()?;
        self.check_losses_counted()?;
        self.check_standing_query()?;
        self.check_slot_ownership()?;
        self.check_ring_status()?;
        let members = self.joined_members();
        let histories = members.iter().map(|m| (m.0, self.cluster.protocol(m.0).history()));
        if !self.case.partial {
            self.acknowledged_entries
                .check_converged(histories)
                .map_err(|(node, message)| self.violation(Invariant::H1, Some(node), message))?;
        }
        let hosts: Vec<u32> = members.iter().map(|m| m.0).collect();
        hosts.iter().try_for_each(|host| self.check_older_not_counted(*host))?;
        self.check_purges_ended(&hosts)?;
        self.check_replicas_equal(&hosts)?;
        self.event_log
            .check_all_delivered(&members)
            .map_err(|(node, message)| self.violation(Invariant::D3, Some(node), message))
    }

    /// Checks that every member has the correct result of the standing query (A2).
    fn check_standing_query(&self) -> Result<(), Violation> {
        if !self.has_standing_query {
            return Ok(());
        }
        let all = || self.members().map(|(_, process)| process.id);
        for (i, _) in self.members() {
            let aggregate = self.cluster.protocol(i).aggregate();
            let result = aggregate.and_then(|aggregate| {
                aggregate.standing_results().next().map(|result| result.1.clone())
            });
            if !result.as_ref().is_some_and(|totals| sums::covers_all(totals, all())) {
                let sum = all().map(sums::gauge_value).sum::<f64>();
                let count = all().count();
                let message = format!(
                    "has the result {:?}, but {count} members sum to {sum}",
                    result.map(|f| (f.count, f.sum, f.missing.len()))
                );
                return Err(self.violation(Invariant::A2, Some(i), message));
            }
        }
        Ok(())
    }

    /// Checks that membership has converged (M5, or O1 with partial membership). The error names a
    /// node whose view is wrong.
    fn check_converged(&self) -> Result<(), (u32, String)> {
        if self.case.partial {
            return self.check_overlay();
        }
        let own_entry = |i: u32| {
            let me = self.cluster.protocol(i).swim().me();
            (me.id(), (me.incarnation, me.record.digest()))
        };
        let truth = ExpectedMembership {
            live: self.members().map(|m| own_entry(m.0)).collect(),
            left: self.left.clone(),
        };
        for (i, _) in self.members() {
            truth.check_view(self.cluster.protocol(i).swim()).map_err(|message| (i, message))?;
        }
        Ok(())
    }
}
