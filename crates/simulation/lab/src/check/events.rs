//! The invariants of event delivery: D1 to D4, and D6.

use super::excuses::{Excuse, Excuses};
use super::timing::{Overdue, Wait};
use super::violation::Invariant;
use bruit_events::{Covered, Delivered, EventId, MAX_ORDER_WAIT};
use bruit_proto::PeerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node must deliver an event only if it joined at least this long before the event was sent. The
/// age of an event is only accurate to about a second, and less with clock drift and pauses.
const JOIN_MARGIN: Duration = Duration::from_secs(10);

/// The delivery deadline for an event sent in the fault-free phase. A push takes 50 ms, and the
/// next digests reveal any gap.
const DELIVERY_DEADLINE: Duration = Duration::from_secs(5);

/// The number of events that each node retains. It is an eighth of the default, so that a stream of
/// events can evict those that a disconnected node has missed.
pub(super) const WINDOW: usize = 512;

/// How much faster than virtual time a node's clock may run, and the error of a time in the
/// checker.
const ORDER_MARGIN: Duration = Duration::from_millis(500);

/// Identifies a process by its host and its generation on that host.
pub(super) type Process = (u32, u32);

/// An event that was broadcast.
#[derive(Debug)]
struct SentEvent {
    at: Duration,
    payload: Vec<u8>,
    origin: Process,
    /// The number of events that were sent before it.
    number: u32,
    /// Whether the origin had not yet joined any peer.
    before_join: bool,
    /// The Lamport time of the event, known after its first delivery.
    ltime: Option<u64>,
    /// The processes that delivered or replayed the event.
    emitted_by: BTreeSet<Process>,
    /// The processes that delivered the event.
    delivered_by: BTreeSet<Process>,
    /// The node ids of those processes.
    delivered_by_nodes: BTreeSet<PeerId>,
}

/// All events of a run.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    sent: BTreeMap<EventId, SentEvent>,
    /// No event that was sent before this time is still overdue.
    checked_until: Duration,
    pub(super) excuses: Excuses,
}

impl EventLog {
    pub(super) fn record_sent(
        &mut self,
        id: EventId,
        origin: Process,
        before_join: bool,
        at: Duration,
        payload: Vec<u8>,
    ) {
        let number = self.sent.len() as u32;
        self.sent.insert(
            id,
            SentEvent {
                at,
                payload,
                origin,
                number,
                before_join,
                ltime: None,
                emitted_by: BTreeSet::new(),
                delivered_by: BTreeSet::new(),
                delivered_by_nodes: BTreeSet::new(),
            },
        );
    }

    pub(super) fn record_emitted(
        &mut self,
        at: Process,
        event: &Delivered,
    ) -> Result<(), (Invariant, String)> {
        let Some(sent) = self.sent.get_mut(&event.id) else {
            return Err((Invariant::D1, format!("{:?} was delivered but never sent", event.id)));
        };
        if sent.payload != event.payload[..] {
            return Err((
                Invariant::D1,
                format!(
                    "{:?} was delivered with a different payload than it was sent with",
                    event.id
                ),
            ));
        }
        sent.ltime = Some(event.ltime);
        if !sent.emitted_by.insert(at) {
            return Err((Invariant::D2, format!("{:?} was delivered twice", event.id)));
        }
        Ok(())
    }

    pub(super) fn record_delivery(&mut self, at: Process, node: PeerId, id: EventId) {
        if let Some(sent) = self.sent.get_mut(&id) {
            sent.delivered_by.insert(at);
            sent.delivered_by_nodes.insert(node);
        }
    }

    /// Checks the delivery report at the origin of an event against the actual deliveries (D4).
    pub(super) fn check_report(&self, id: EventId, covered: &Covered) -> Result<(), String> {
        let Some(sent) = self.sent.get(&id) else { return Err(format!("{id:?} was never sent")) };
        match covered {
            Covered::Named(nodes) => match nodes.difference(&sent.delivered_by_nodes).next() {
                Some(node) => Err(format!(
                    "{id:?} is reported as delivered at {node:?}, which has not delivered it"
                )),
                None => Ok(()),
            },
            Covered::Counted(n) if *n as usize > sent.delivered_by_nodes.len() => Err(format!(
                "{id:?} is reported as delivered at {n} nodes, but only {} delivered it",
                sent.delivered_by_nodes.len()
            )),
            Covered::Counted(_) => Ok(()),
        }
    }

    /// Returns the number of events sent since `at`.
    pub(super) fn sent_since(&self, at: Duration) -> u64 {
        self.sent.values().filter(|sent| sent.at >= at).count() as u64
    }

    /// Returns whether a node that joined at `since` need neither deliver nor count an event.
    fn is_excused(
        &self,
        sent: &SentEvent,
        since: Duration,
        members: &[(Process, Duration)],
    ) -> bool {
        let has_holder =
            || members.iter().any(|m| m.0 == sent.origin || sent.emitted_by.contains(&m.0));
        sent.at < since
            || self.excuses.grant(Excuse::NewMember, sent.at < since + JOIN_MARGIN)
            || self.excuses.grant(Excuse::NoHolder, !has_holder())
    }

    /// Returns a member that must deliver an event but has not.
    fn missing(&self, id: &EventId, members: &[(Process, Duration)]) -> Option<Process> {
        let sent = &self.sent[id];
        let mut lacking = members.iter().filter(|m| !sent.delivered_by.contains(&m.0));
        let (process, _) =
            lacking.find(|m| m.0 == sent.origin || !self.is_excused(sent, m.1, members))?;
        // These may have been sent earlier, while the origin was cut off.
        let later = self.sent.iter().filter(|other| (other.1.ltime, other.0) > (sent.ltime, id));
        (!self.excuses.grant(Excuse::Evicted, later.count() >= WINDOW)).then_some(*process)
    }

    /// Returns the oldest overdue delivery among the events sent since `since` (D3).
    pub(super) fn check_deadlines(
        &mut self,
        now: Duration,
        since: Duration,
        members: &[(Process, Duration)],
    ) -> Option<Overdue> {
        let due = since.max(self.checked_until)..now.saturating_sub(DELIVERY_DEADLINE);
        self.checked_until = due.end;
        let (id, sent, (node, _)) = self
            .sent
            .iter()
            .filter(|(_, sent)| due.contains(&sent.at) && !sent.before_join)
            .filter_map(|(id, sent)| Some((id, sent, self.missing(id, members)?)))
            .min_by_key(|(_, sent, _)| sent.at)?;
        self.checked_until = sent.at;
        let message =
            format!("{id:?}, sent at {:?} by node {}, was not delivered", sent.at, sent.origin.0);
        Some(Overdue { node, message, wait: Wait { since: sent.at, bound: DELIVERY_DEADLINE } })
    }

    /// Returns how many events a node that joined at `since` must have counted as missed, given
    /// those that it delivered.
    pub(super) fn losses(
        &self,
        since: Duration,
        delivered: &BTreeSet<EventId>,
        members: &[(Process, Duration)],
    ) -> u64 {
        let undelivered =
            self.sent.iter().filter(|(id, _)| !delivered.contains(id)).map(|(_, sent)| sent);
        undelivered.filter(|sent| !self.is_excused(sent, since, members)).count() as u64
    }

    /// Checks at the end of the run that every event was delivered (D3). `members` lists the live
    /// processes with their join times.
    pub(super) fn check_all_delivered(
        &self,
        members: &[(Process, Duration)],
    ) -> Result<(), (u32, String)> {
        for (id, sent) in &self.sent {
            if let Some(process) = self.missing(id, members) {
                let text = format!(
                    "{id:?}, sent at {:?} by node {:?}, was never delivered",
                    sent.at, sent.origin.0
                );
                return Err((process.0, text));
            }
        }
        Ok(())
    }
}

/// The order in which each process has delivered the events of each other one (D6).
#[derive(Debug, Default)]
pub(super) struct DeliveryOrder {
    /// For a receiver and an origin, the delivered event that was sent last, with its number.
    newest: BTreeMap<(Process, Process), (u32, EventId)>,
}

/// A delivery, as [`DeliveryOrder`] needs it.
pub(super) struct Arrival {
    pub(super) receiver: Process,
    pub(super) id: EventId,
    pub(super) at: Duration,
    /// Whether the event is marked as late or replayed.
    pub(super) is_marked: bool,
}

impl DeliveryOrder {
    pub(super) fn check(
        &mut self,
        log: &EventLog,
        Arrival { receiver, id, at, is_marked }: Arrival,
    ) -> Result<(), String> {
        let Some(sent) = log.sent.get(&id) else { return Ok(()) };
        let newest = self.newest.entry((receiver, sent.origin)).or_insert((sent.number, id));
        if sent.number >= newest.0 {
            *newest = (sent.number, id);
            return Ok(());
        }
        if !is_marked {
            return Err(format!(
                "{id:?} was delivered after {:?}, and not marked as late",
                newest.1
            ));
        }
        if at + ORDER_MARGIN < sent.at + MAX_ORDER_WAIT {
            return Err(format!(
                "{:?} did not wait for {id:?}, which was sent {:?} ago",
                newest.1,
                at.saturating_sub(sent.at)
            ));
        }
        Ok(())
    }
}
