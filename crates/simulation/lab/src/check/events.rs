//! The invariants of event delivery: D1 to D4, and D6.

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

/// Once this many later events have been sent, an event may have been evicted everywhere. The
/// threshold is only half a window, because nodes order events by Lamport time and not by send
/// time.
const EVICTION_THRESHOLD: usize = WINDOW / 2;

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
    /// Whether every member that must deliver the event has done so.
    done: bool,
}

impl SentEvent {
    /// Returns a member that must deliver the event but has not.
    fn missing(&self, members: &[(Process, Duration)]) -> Option<Process> {
        let mut required =
            members.iter().filter(|m| m.1 + JOIN_MARGIN <= self.at || m.0 == self.origin);
        required.find(|m| !self.delivered_by.contains(&m.0)).map(|m| m.0)
    }

    /// Returns whether a live process has the event. If all of its holders have crashed, its loss
    /// is unavoidable.
    fn has_live_holder(&self, members: &[(Process, Duration)]) -> bool {
        members.iter().any(|m| m.0 == self.origin || self.emitted_by.contains(&m.0))
    }
}

/// All events of a run.
#[derive(Debug, Default)]
pub(super) struct EventLog(BTreeMap<EventId, SentEvent>);

impl EventLog {
    pub(super) fn record_sent(
        &mut self,
        id: EventId,
        origin: Process,
        before_join: bool,
        at: Duration,
        payload: Vec<u8>,
    ) {
        let number = self.0.len() as u32;
        self.0.insert(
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
                done: false,
            },
        );
    }

    pub(super) fn record_emitted(
        &mut self,
        at: Process,
        event: &Delivered,
    ) -> Result<(), (Invariant, String)> {
        let Some(sent) = self.0.get_mut(&event.id) else {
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
        if let Some(sent) = self.0.get_mut(&id) {
            sent.delivered_by.insert(at);
            sent.delivered_by_nodes.insert(node);
        }
    }

    /// Checks the delivery report at the origin of an event against the actual deliveries (D4).
    pub(super) fn check_report(&self, id: EventId, covered: &Covered) -> Result<(), String> {
        let Some(sent) = self.0.get(&id) else { return Err(format!("{id:?} was never sent")) };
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
        self.0.values().filter(|sent| sent.at >= at).count() as u64
    }

    /// Returns whether enough events followed the one sent at `at` that it may have been evicted
    /// everywhere. If its origin had not joined yet, its Lamport time may precede that of every
    /// other event, so all events count as later.
    fn may_be_evicted(&self, at: Duration, before_join: bool) -> bool {
        self.0
            .values()
            .filter(|other| before_join || other.at > at)
            .take(EVICTION_THRESHOLD)
            .count()
            == EVICTION_THRESHOLD
    }

    /// Returns whether a full window of events has a higher Lamport time than `sent`. Some of them
    /// may have been sent earlier, while the origin of `sent` was disconnected.
    fn is_below_the_window(&self, sent: &SentEvent) -> bool {
        sent.ltime.is_some()
            && self.0.values().filter(|other| other.ltime > sent.ltime).count() >= WINDOW
    }

    /// Checks the delivery deadline of the events sent since `since` (D3). The error names a node
    /// at which an event is overdue.
    pub(super) fn check_deadlines(
        &mut self,
        now: Duration,
        since: Duration,
        members: &[(Process, Duration)],
    ) -> Result<(), (u32, String)> {
        // Track only the newest overdue event: if it may have been evicted, so may all older ones.
        let mut late: Option<(Duration, (u32, String))> = None;
        for (id, sent) in
            self.0.iter_mut().filter(|(_, s)| s.at >= since && !s.before_join && !s.done)
        {
            let missing = match sent.missing(members) {
                Some(process) if sent.has_live_holder(members) => Some(process),
                _ => None,
            };
            sent.done = missing.is_none();
            if let Some(process) = missing
                && sent.at + DELIVERY_DEADLINE <= now
                && late.as_ref().is_none_or(|late| late.0 <= sent.at)
            {
                let text = format!(
                    "{id:?}, sent at {:?} by node {:?}, was not delivered within \
                     {DELIVERY_DEADLINE:?}",
                    sent.at, sent.origin.0
                );
                late = Some((sent.at, (process.0, text)));
            }
        }
        late.filter(|(at, _)| !self.may_be_evicted(*at, false))
            .map_or(Ok(()), |(_, late)| Err(late))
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
            self.0.iter().filter(|(id, _)| !delivered.contains(id)).map(|(_, sent)| sent);
        undelivered
            .filter(|sent| sent.at >= since + JOIN_MARGIN && sent.has_live_holder(members))
            .count() as u64
    }

    /// Checks at the end of the run that every event was delivered (D3). `members` lists the live
    /// processes with their join times.
    pub(super) fn check_all_delivered(
        &self,
        members: &[(Process, Duration)],
    ) -> Result<(), (u32, String)> {
        for (id, sent) in self.0.iter().filter(|(_, sent)| sent.has_live_holder(members)) {
            if let Some(process) = sent.missing(members)
                && !self.may_be_evicted(sent.at, sent.before_join)
                && !self.is_below_the_window(sent)
            {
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
        let Some(sent) = log.0.get(&id) else { return Ok(()) };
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
