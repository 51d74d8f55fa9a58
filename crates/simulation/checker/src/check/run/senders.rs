//! Sends the events of a script, checks refusals (D8), and observes where the events are.

use super::Run;
use crate::case::{Act, EVENT_WINDOW};
use crate::check::events::DELIVERY_DEADLINE;
use crate::check::violation::{Invariant, Violation};
use bruit_events::{Filter, Mark, Refused};
use bruit_proto::Peers;
use bruit_sim::NodeEvent;
use bruit_stacks::Event;
use std::time::Duration;

impl Run<'_> {
    /// Sends the events that are due in the active streams.
    pub(super) fn send_stream_events(&mut self, now: Duration) -> Result<(), Violation> {
        let mut streams = std::mem::take(&mut self.streams);
        for (next, _, act) in &mut streams {
            if let Act::Stream { node, bytes, every_ms, .. } = act
                && *next <= now
            {
                *next = now + Duration::from_millis((*every_ms).max(1));
                self.event(*node, *bytes, false)?;
            }
        }
        streams.retain(|(next, until, _)| next < until);
        self.streams = streams;
        Ok(())
    }

    pub(super) fn event(
        &mut self,
        node: u32,
        bytes: u32,
        wants_report: bool,
    ) -> Result<(), Violation> {
        if !self.can_act(node) {
            return Ok(());
        }
        self.track_listings();
        let payload: Vec<u8> = (0..bytes).map(|_| self.rng.bits() as u8).collect();
        let sent = self.cluster.command(node, |core, cx| {
            let all = Filter::all();
            if wants_report {
                core.in_events(cx, |events, cx| events.event_covered(cx, "lab", &payload, all))
            } else {
                core.event(cx, "lab", &payload, all)
            }
        });
        match sent {
            Ok(id) => {
                let before_join = self.processes[node as usize]
                    .as_ref()
                    .is_some_and(|process| process.member_since.is_none());
                let now = self.cluster.now();
                self.event_log.record_sent(id, self.process(node), before_join, now, payload);
                self.on_event_sent(node, id);
                Ok(())
            }
            Err(Refused::Unconfirmed) => self.check_refusal(node),
            Err(_) => Ok(()),
        }
    }

    /// Checks that a sender may have a window of unconfirmed events (D8). A fault can hide any
    /// confirmation, so an event counts as confirmed only after its deadline without faults.
    fn check_refusal(&self, node: u32) -> Result<(), Violation> {
        let due = self.cluster.now().saturating_sub(DELIVERY_DEADLINE);
        let has_peers = !self.cluster.protocol(node).swim().is_empty();
        let is_settled = self.converged_after.is_some_and(|after| self.case.calm() + after < due);
        let since = if has_peers && is_settled { due } else { Duration::ZERO };
        let unconfirmed = self.event_log.sent_by(node, since);
        if unconfirmed >= EVENT_WINDOW {
            return Ok(());
        }
        let message = format!("refused an event with at most {unconfirmed} unconfirmed ones");
        Err(self.violation(Invariant::D8, Some(node), message))
    }

    /// Records the events that have reached each process. Those among `emitted` may have left the
    /// window again.
    pub(super) fn track_windows(&mut self, emitted: &[NodeEvent<Event>]) {
        let now = self.cluster.now();
        for host in (0..self.cluster.len()).filter(|host| self.cluster.is_up(*host)) {
            let holder = self.process(host);
            let stack = self.cluster.protocol(host);
            let events = stack.events();
            let disk = &mut self.disks[host as usize];
            disk.has_had_peer |= !stack.swim().is_empty();
            let state = Some((holder, events.counters().news, events.store().len()));
            let has_changed = std::mem::replace(&mut disk.window_state, state) != state;
            let stored = has_changed.then(|| events.store().stamps().map(|stamp| stamp.id));
            let delivered = emitted.iter().filter_map(|it| match &it.event {
                Event::Delivered(event) if it.node == host => Some((it.at, event)),
                _ => None,
            });
            let ids = stored.into_iter().flatten().chain(delivered.clone().map(|it| it.1.id));
            self.event_log.record_held(holder, ids, self.is_alone(host), now);
            // A process that refills its window gets no backlog, however old the events are.
            let is_replayed = |event| matches!(events.mark(event), Some(Mark::Replayed { .. }));
            for (at, event) in delivered.filter(|it| !is_replayed(it.1)) {
                self.event_log.record_age(holder, event, at);
            }
        }
    }

    /// Returns whether a node has never had a peer, or has none left that runs or that it misses.
    fn is_alone(&self, host: u32) -> bool {
        !self.disks[host as usize].has_had_peer
            || (self.members().all(|(other, _)| other == host)
                && self.cluster.protocol(host).lost_members().is_empty())
    }
}
