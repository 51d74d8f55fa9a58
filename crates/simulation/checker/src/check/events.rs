//! The record of all events, and the invariants of a single delivery: D1, D2, D4 and D6.

mod owed;
mod windows;

use super::excuses::Excuses;
use super::violation::Invariant;
use bruit_events::{Covered, Delivered, EventId, MAX_ORDER_WAIT};
use bruit_proto::PeerId;
use owed::Membership;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use windows::Window;

pub(super) use owed::DELIVERY_DEADLINE;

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
    /// Whether it was accepted, and must be on the disk of its origin's host.
    is_on_disk: bool,
    /// The number of events that had been sent when it first reached another host.
    shared_after: Option<u32>,
    /// The processes that have had the event, with its position among their arrivals.
    held_by: BTreeMap<Process, usize>,
    /// The hosts whose disk must have a record of the delivery.
    recorded_by: BTreeSet<u32>,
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
    /// The membership of each host, which lasts as long as its disk.
    memberships: BTreeMap<u32, Membership>,
    windows: BTreeMap<Process, Window>,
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
                is_on_disk: false,
                shared_after: None,
                held_by: BTreeMap::new(),
                recorded_by: BTreeSet::new(),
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

    /// Returns the number of events that a host has sent since `at`.
    pub(super) fn sent_by(&self, host: u32, at: Duration) -> usize {
        self.sent.values().filter(|sent| sent.origin.0 == host && sent.at >= at).count()
    }

    pub(super) fn len(&self) -> usize {
        self.sent.len()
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
