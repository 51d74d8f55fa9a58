//! Checks node events, membership views and traffic against the invariants, during a run and at its end.

use super::{ProcessState, Run};
use crate::case::PACKETS_PER_S;
use crate::check::events::Process;
use crate::check::members::Truth;
use crate::check::sums;
use crate::check::violation::{Invariant, Violation};
use crate::cluster::id;
use bruit_events::EventId;
use bruit_proto::{Change, PeerId, Peers};
use bruit_sim::Told;
use bruit_stacks::{Event, FullEvent};
use bruit_swim::Status;
use std::time::Duration;

/// The interval at which views are checked, in milliseconds.
const LOOK: u64 = 200;
/// The interval over which traffic rates are measured, in milliseconds.
const WEIGH: u64 = 10_000;
/// M9: the time after the faults by which every live node must be alive in all views. Disconnected groups find each other when
/// they retry the seeds, once a minute. The other 30 seconds allow for dissemination, suspicion and refutation.
const ALIVE: Duration = Duration::from_secs(90);
/// M3: probe coverage is checked from this far into the fault-free phase. Earlier, poor local health may lengthen the periods.
const PROBED_FROM: Duration = Duration::from_secs(30);
/// M3: the default protocol period.
const PERIOD: Duration = Duration::from_secs(1);
/// M3: how late a probe may be, allowing for its own period and the link latency.
const PROBE_SLACK: Duration = Duration::from_secs(2);
/// M4: a death reported for a process younger than this may refer to its predecessor.
const YOUNG: Duration = Duration::from_secs(30);
/// M7: two `NameTaken` events within this time belong to the same name conflict.
const CONFLICT: Duration = Duration::from_secs(60);
/// M8: the maximum packet size with the default settings, in bytes.
const LARGEST: u64 = 1_200;
const BYTES_PER_S: u64 = 100_000;
/// The size of a packet with one event of the default maximum size: 512 bytes of payload plus the event and packet headers.
const EVENT: u64 = 640;
/// M8: the maximum number of streams of one node, 256 in each direction.
const STREAMS: usize = 512;

impl Run<'_> {
    pub(super) fn hear(&mut self) -> Result<(), Violation> {
        self.issue();
        let mut covered = Vec::new();
        for told in self.world.told() {
            self.note(Some((told.at, told.node)), || format!("{:?}", told.event));
            self.hear_one(&told)?;
            if let FullEvent::Core(Event::Covered(id)) = told.event {
                covered.push((told.node, id));
            }
        }
        covered.into_iter().try_for_each(|(node, id)| self.is_true(node, id))?;
        self.hear_of_data()?;
        self.sums.check().map_err(|(node, what)| self.violation(Invariant::A1, Some(node), what))
    }

    /// Checks the current delivery report at the origin of an event against the deliveries so far (D4).
    fn is_true(&self, node: u32, id: EventId) -> Result<(), Violation> {
        if !self.world.is_up(node) {
            return Ok(());
        }
        let Some(covered) = self.world.protocol(node).events().covered(id) else { return Ok(()) };
        self.book.covered(id, &covered).map_err(|what| self.violation(Invariant::D4, Some(node), what))
    }

    fn hear_one(&mut self, told: &Told<FullEvent>) -> Result<(), Violation> {
        let node = told.node;
        let event = match &told.event {
            FullEvent::Core(event) => event,
            FullEvent::Own(event) => {
                self.asked.hear(node, event);
                return Ok(());
            }
            FullEvent::Also(_) => return Ok(()),
        };
        if let Event::Member { peer, change } = event {
            let up = &mut self.told_up[node as usize];
            match change {
                Change::Up => _ = up.insert(*peer),
                Change::Down | Change::Left => _ = up.remove(peer),
                Change::Changed | Change::Suspected => {}
            }
        }
        match event {
            Event::Delivered(event) => {
                let id = self.known[node as usize].as_ref().map_or(id(node), |k| k.id);
                let found = self.book.delivered(self.process(node), id, event);
                found.map_err(|(invariant, what)| self.violation(invariant, Some(node), what))?;
                self.check_delivered_once(node, event.id)?;
            }
            Event::Member { peer, change: Change::Down } if self.case.is_gentle() => {
                let lives = |k: &&ProcessState| k.id == *peer && k.since + YOUNG <= told.at && !k.leaving;
                if self.known.iter().flatten().any(|k| lives(&k)) && self.holders(*peer) == 1 {
                    return Err(self.violation(Invariant::M4, Some(node), format!("{peer:?} is alive but was declared dead")));
                }
            }
            Event::NameTaken => self.taken(node)?,
            Event::Gone => {
                self.end(node);
                self.world.kill(node);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the process on `host` is in the view of every member. Otherwise, disconnected groups may each have a
    /// different holder of its name.
    pub(super) fn is_known_to_all(&self, host: u32) -> bool {
        let Some(known) = self.known[host as usize].as_ref().filter(|k| k.member_since.is_some() && !k.leaving) else {
            return false;
        };
        let session = self.world.protocol(host).swim().me().record.session();
        let knows = |i: u32| {
            let held = self.world.protocol(i).swim().member(known.id);
            held.is_some_and(|m| m.is_live() && m.record.session() == session)
        };
        self.members().all(|(i, _)| knows(i))
    }

    /// Returns the number of running processes with this node id.
    pub(super) fn holders(&self, id: PeerId) -> usize {
        self.known.iter().flatten().filter(|k| k.id == id).count()
    }

    fn taken(&mut self, node: u32) -> Result<(), Violation> {
        let Some(known) = self.known[node as usize].clone() else { return Ok(()) };
        self.end(node);
        self.world.kill(node);
        let now = self.world.now();
        if self.claims.iter().any(|c| c.1 == node) {
            return Err(self.violation(Invariant::M7, Some(node), "the original holder of the name had to stop".into()));
        }
        let before = self.told_taken.insert(known.id, now);
        if before.is_some_and(|at| at + CONFLICT > now) && self.holders(known.id) == 0 {
            return Err(self.violation(Invariant::M7, Some(node), "both processes with the same name had to stop".into()));
        }
        Ok(())
    }

    pub(super) fn look(&mut self, before: Duration) -> Result<(), Violation> {
        let now = self.world.now();
        let passed = |every: u64| now.as_millis() as u64 / every > before.as_millis() as u64 / every;
        if passed(LOOK) {
            for i in 0..self.world.len() {
                self.look_at(i)?;
            }
            self.operate(before);
            if self.calm && self.agreed_after.is_none() && self.agree().is_ok() {
                self.agreed_after = Some(now - self.case.calm());
            }
            if self.calm {
                self.in_time(now)?;
            }
            let due = self.case.calm() + ALIVE;
            if before < due && now >= due {
                self.all_alive()?;
            }
        }
        if passed(WEIGH) { self.weigh() } else { Ok(()) }
    }

    fn look_at(&mut self, i: u32) -> Result<(), Violation> {
        if !self.world.is_up(i) {
            return Ok(());
        }
        let swim = self.world.protocol(i).swim();
        if let Some(known) = &mut self.known[i as usize]
            && known.member_since.is_none()
            && !swim.is_empty()
        {
            known.member_since = Some(self.world.now());
        }
        let (told, held) = (self.told_up[i as usize].len(), swim.len() as usize);
        if told != held {
            let what = format!("reported {told} members as up, but has {held} in its table");
            return Err(self.violation(Invariant::M10, Some(i), what));
        }
        if self.case.partial {
            return Ok(());
        }
        let (now, life) = (self.world.now(), self.world.life(i));
        let found = self.views[i as usize].look(now, life, swim, &self.selves, self.tombstone);
        found.map_err(|(invariant, what)| self.violation(invariant, Some(i), what))?;
        self.watch(i)
    }

    /// Checks that membership changes and events in the fault-free phase propagate within their deadlines (M3, D3).
    fn in_time(&mut self, now: Duration) -> Result<(), Violation> {
        let old = self.old_members();
        let views = old.iter().map(|(process, _)| (process.0, self.world.protocol(process.0).swim()));
        let found = if self.case.partial { Ok(()) } else { self.facts.look(now, views) };
        found.map_err(|(node, what)| self.violation(Invariant::M3, Some(node), what))?;
        // The deadline for events only applies once membership has converged after the faults.
        let Some(agreed) = self.agreed_after else { return Ok(()) };
        let found = self.book.in_time(now, self.case.calm() + agreed, &old);
        found.map_err(|(node, what)| self.violation(Invariant::D3, Some(node), what))
    }

    /// Returns the members that joined before the faults ended, with their join times.
    fn old_members(&self) -> Vec<(Process, Duration)> {
        let old = |m: &(u32, &ProcessState)| m.1.member_since.is_some_and(|since| since < self.case.calm());
        // Messages for one of two processes with the same name may reach the other.
        let alone = |m: &(u32, &ProcessState)| self.holders(m.1.id) == 1;
        self.members()
            .filter(|m| old(m) && alone(m))
            .filter_map(|(i, known)| Some((self.process(i), known.member_since?)))
            .collect()
    }

    /// Checks that each member probes every other within the bound of SWIM section 4.3 (M3). The bound only applies while the view
    /// is stable, because the view determines the probe order. Encrypted cases are skipped, because the tap cannot decode pings.
    fn all_probed(&self) -> Result<(), Violation> {
        let now = self.world.now();
        let members: Vec<u32> = self.members().filter(|m| m.1.since < self.case.calm()).map(|m| m.0).collect();
        if self.case.sealed || self.case.partial {
            return Ok(());
        }
        for i in &members {
            let n = self.world.protocol(*i).swim().len() + 1;
            let bound = PERIOD * (2 * n - 1) + PROBE_SLACK;
            let since = (self.case.calm() + PROBED_FROM).max(self.views[*i as usize].steady_since());
            let silent = |j: &&u32| *j != i && self.pings.last(*i, **j).max(since) + bound < now;
            if let Some(j) = members.iter().find(silent) {
                let what = format!("has not probed node {j} for {bound:?}, which is two periods per member");
                return Err(self.violation(Invariant::M3, Some(*i), what));
            }
        }
        Ok(())
    }

    /// Checks the limits on packet size, traffic rate and open streams (M8).
    fn weigh(&mut self) -> Result<(), Violation> {
        let recent = self.world.now().saturating_sub(2 * Duration::from_millis(WEIGH));
        for i in 0..self.world.len() {
            // Allow extra traffic for each recent event or write, which is relayed, acknowledged and repaired. With direct mail one
            // node does all of that. The allowance extends back to the start of a recent slowdown or partition, because a slow node
            // sends its backlog when it recovers, and partitioned nodes have missed everything since then.
            let late = [self.slow[i as usize], self.apart].into_iter().filter(|(_, until)| *until >= recent);
            let since = late.map(|(from, _)| from).fold(recent, Duration::min);
            let (changes, size) = self.users.data.since(since);
            let copies = 2 * u64::from(self.world.len()) * (self.book.said_since(since) + changes) * 1_000 / WEIGH;
            let values = 2 * u64::from(self.world.len()) * size * 1_000 / WEIGH;
            self.measure(i)?;
            let total = self.world.traffic(i);
            let spent = total - std::mem::replace(&mut self.weighed[i as usize], total);
            let (packets, bytes) = (spent.packets * 1_000 / WEIGH, spent.bytes() * 1_000 / WEIGH);
            self.busiest = self.busiest.max(packets);
            let what = if total.largest > LARGEST {
                format!("sent a packet of {} bytes", total.largest)
            } else if self.world.is_up(i) && self.world.node(i).counters().dropped().too_large > 0 {
                "dropped a message that was too large for a packet".into()
            } else if packets > PACKETS_PER_S + copies || bytes > BYTES_PER_S + copies * EVENT + values {
                format!("sends {packets} packets and {bytes} bytes per second")
            } else if self.world.streams(i) > STREAMS {
                format!("has {} open streams", self.world.streams(i))
            } else {
                continue;
            };
            return Err(self.violation(Invariant::M8, Some(i), what));
        }
        Ok(())
    }

    /// Returns the hosts whose process is running and not leaving.
    pub(super) fn members(&self) -> impl Iterator<Item = (u32, &ProcessState)> {
        let hosts = self.known.iter().zip(0..);
        hosts.filter_map(|(known, i)| Some((i, known.as_ref().filter(|k| !k.leaving)?)))
    }

    /// Checks that every live node is alive in all views (M9).
    fn all_alive(&self) -> Result<(), Violation> {
        let old = |k: &ProcessState| k.since < self.case.calm() && !self.case.partial;
        for (i, _) in self.members().filter(|m| old(m.1)) {
            let swim = self.world.protocol(i).swim();
            for (j, known) in self.members().filter(|m| old(m.1)) {
                let status = swim.member(known.id).map(|m| m.status);
                if status != Some(Status::Alive) {
                    let what = format!("node {j} is alive but listed as {status:?} {ALIVE:?} after the faults ended");
                    return Err(self.violation(Invariant::M9, Some(i), what));
                }
            }
        }
        Ok(())
    }

    /// Checks the invariants that apply at the end of the run.
    pub(crate) fn at_the_end(&mut self) -> Result<(), Violation> {
        self.all_probed()?;
        // A name conflict is reported by a third node, so it cannot be resolved if all members have the same name.
        let ids: Vec<PeerId> = self.members().map(|m| m.1.id).collect();
        if ids.len() > 1 && ids.iter().all(|id| *id == ids[0]) {
            return Ok(());
        }
        if let Some((node, known)) = self.members().find(|m| self.holders(m.1.id) > 1) {
            return Err(self.violation(Invariant::M7, Some(node), format!("two processes have the id {:?}", known.id)));
        }
        let agreement = if self.case.partial { Invariant::O1 } else { Invariant::M5 };
        self.agree().map_err(|(node, what)| self.violation(agreement, Some(node), what))?;
        self.check_state_converged()?;
        self.check_losses_counted()?;
        self.all_know_the_sum()?;
        self.one_acts_for_each_slot()?;
        self.commands_have_taken_effect()?;
        let members = self.members().filter_map(|(i, known)| Some((self.process(i), known.member_since?)));
        let members: Vec<_> = members.collect();
        let histories = members.iter().map(|m| (m.0.0, self.world.protocol(m.0.0).history()));
        if !self.case.partial {
            self.asked.agree(histories).map_err(|(node, what)| self.violation(Invariant::H1, Some(node), what))?;
        }
        self.all_hold_the_same(&members.iter().map(|m| m.0.0).collect::<Vec<_>>())?;
        self.book.all_reached(&members).map_err(|(node, what)| self.violation(Invariant::D3, Some(node), what))
    }

    /// Checks that every member has the correct result of the standing query (A2).
    fn all_know_the_sum(&self) -> Result<(), Violation> {
        let all = || self.members().map(|(_, known)| known.id);
        for (i, _) in self.members().filter(|_| self.keeps) {
            let aggregate = self.world.protocol(i).aggregate();
            let found = aggregate.and_then(|aggregate| aggregate.found().next().map(|found| found.1.clone()));
            if !found.as_ref().is_some_and(|totals| sums::is_of_all(totals, all())) {
                let (sum, count) = (all().map(sums::number).sum::<f64>(), all().count());
                let what = format!("has the result {:?}, but {count} members sum to {sum}", found.map(|f| (f.count, f.sum, f.missing.len())));
                return Err(self.violation(Invariant::A2, Some(i), what));
            }
        }
        Ok(())
    }

    /// Checks that membership has converged (M5, or O1 with partial membership). The error names a node whose view is wrong.
    fn agree(&self) -> Result<(), (u32, String)> {
        if self.case.partial {
            return self.is_one_island();
        }
        let of = |i: u32| {
            let me = self.world.protocol(i).swim().me();
            (me.id(), (me.incarnation, me.record.digest()))
        };
        let truth = Truth { live: self.members().map(|m| of(m.0)).collect(), left: self.left.clone() };
        for (i, _) in self.members() {
            truth.agrees(self.world.protocol(i).swim()).map_err(|what| (i, what))?;
        }
        Ok(())
    }
}
