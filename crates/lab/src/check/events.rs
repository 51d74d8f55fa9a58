//! What must hold of events: D1, D2, D3, D4.

use super::violation::Invariant;
use bruit_events::{Covered, Delivered, EventId};
use bruit_proto::PeerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node is sure to count as a member of old when it had joined so long before: an event's age is known to a second or
/// so, more when clocks drift and nodes pause.
const MARGIN: Duration = Duration::from_secs(10);

/// An event that is said in the calm is everywhere within this: push takes 50 ms, a gap is found by the next digests.
const BOUND: Duration = Duration::from_secs(5);

/// The events that a node keeps here, an eighth of the default: a stream said while some node is away overtakes what it lacks.
pub(super) const WINDOW: usize = 512;

/// Who was away while so many events were said may find that nobody keeps the first of them. Half a window: what nodes hold is
/// ordered by their clocks, not by when it was said.
const OVERTAKEN: usize = WINDOW / 2;

/// A process: host and life.
pub(super) type Process = (u32, u32);

/// An event that was said.
#[derive(Debug)]
struct SentEvent {
    at: Duration,
    payload: Vec<u8>,
    by: Process,
    /// Its origin had met nobody yet.
    alone: bool,
    /// Its Lamport time, once somebody has delivered it.
    ltime: Option<u64>,
    /// Processes that delivered it.
    at_processes: BTreeSet<Process>,
    /// And the nodes that these were.
    at_nodes: BTreeSet<PeerId>,
    /// Whether all members of old have.
    done: bool,
}

impl SentEvent {
    /// A member of old that has not delivered it.
    fn missing(&self, members: &[(Process, Duration)]) -> Option<Process> {
        let mut old = members.iter().filter(|m| m.1 + MARGIN <= self.at || m.0 == self.by);
        old.find(|m| !self.at_processes.contains(&m.0)).map(|m| m.0)
    }

    /// Whether a process that has it lives. What died with its only holders is lost, as it must be.
    fn is_held(&self, members: &[(Process, Duration)]) -> bool {
        members.iter().any(|m| m.0 == self.by || self.at_processes.contains(&m.0))
    }
}

/// All events of a run.
#[derive(Debug, Default)]
pub(super) struct EventLog(BTreeMap<EventId, SentEvent>);

impl EventLog {
    pub(super) fn said(&mut self, id: EventId, by: Process, alone: bool, at: Duration, payload: Vec<u8>) {
        self.0.insert(
            id,
            SentEvent {
                at,
                payload,
                by,
                alone,
                ltime: None,
                at_processes: BTreeSet::new(),
                at_nodes: BTreeSet::new(),
                done: false,
            },
        );
    }

    pub(super) fn delivered(&mut self, at: Process, node: PeerId, event: &Delivered) -> Result<(), (Invariant, String)> {
        let Some(said) = self.0.get_mut(&event.id) else {
            return Err((Invariant::D1, format!("{:?} was never said", event.id)));
        };
        if said.payload != event.payload[..] {
            return Err((Invariant::D1, format!("{:?} has another payload than it was said with", event.id)));
        }
        said.ltime = Some(event.ltime);
        said.at_nodes.insert(node);
        if !said.at_processes.insert(at) {
            return Err((Invariant::D2, format!("{:?} comes again", event.id)));
        }
        Ok(())
    }

    /// What the origin of an event was reported.
    pub(super) fn covered(&self, id: EventId, covered: &Covered) -> Result<(), String> {
        let Some(said) = self.0.get(&id) else { return Err(format!("{id:?} was never said")) };
        match covered {
            Covered::Named(nodes) => match nodes.difference(&said.at_nodes).next() {
                Some(node) => Err(format!("{id:?} is reported to be at {node:?}, which has not delivered it")),
                None => Ok(()),
            },
            Covered::Counted(n) if *n as usize > said.at_nodes.len() => {
                Err(format!("{id:?} is reported to be at {n} nodes, and is at {}", said.at_nodes.len()))
            }
            Covered::Counted(_) => Ok(()),
        }
    }

    /// How many events were said since then.
    pub(super) fn said_since(&self, at: Duration) -> u64 {
        self.0.values().filter(|said| said.at >= at).count() as u64
    }

    /// Whether a missing event may be lost: so many came after it that others need not keep it. The clock of who has met nobody
    /// is behind all that was ever said.
    fn is_overtaken(&self, at: Duration, alone: bool) -> bool {
        self.0.values().filter(|other| alone || other.at > at).take(OVERTAKEN).count() == OVERTAKEN
    }

    /// Whether a whole window is ordered after it. Some of that may be older: what its origin had missed while it was away.
    fn is_below_the_window(&self, said: &SentEvent) -> bool {
        said.ltime.is_some() && self.0.values().filter(|other| other.ltime > said.ltime).count() >= WINDOW
    }

    /// In the calm, which began at `calm`: what is overdue, and at which node.
    pub(super) fn in_time(
        &mut self,
        now: Duration,
        calm: Duration,
        members: &[(Process, Duration)],
    ) -> Result<(), (u32, String)> {
        // The youngest: if that is overtaken, so are the others.
        let mut late: Option<(Duration, (u32, String))> = None;
        for (id, said) in self.0.iter_mut().filter(|(_, s)| s.at >= calm && !s.alone && !s.done) {
            let missing = said.missing(members).filter(|_| said.is_held(members));
            said.done = missing.is_none();
            if let Some(process) = missing
                && said.at + BOUND <= now
                && late.as_ref().is_none_or(|late| late.0 <= said.at)
            {
                let text = format!("{id:?}, said at {:?} by {:?}, has not come after {BOUND:?}", said.at, said.by.0);
                late = Some((said.at, (process.0, text)));
            }
        }
        late.filter(|(at, _)| !self.is_overtaken(*at, false)).map_or(Ok(()), |(_, late)| Err(late))
    }

    /// How many events a node that joined at `since` must have counted as missed, given those that it delivered. It cannot notice
    /// an event whose Lamport time precedes its join.
    pub(super) fn detectable_losses(
        &self,
        since: Duration,
        delivered: &BTreeSet<EventId>,
        members: &[(Process, Duration)],
    ) -> u64 {
        let joined = self.0.values().filter(|sent| sent.at < since + MARGIN).filter_map(|sent| sent.ltime).max();
        let undelivered = self.0.iter().filter(|(id, _)| !delivered.contains(id)).map(|(_, sent)| sent);
        undelivered.filter(|sent| sent.ltime > joined && !sent.alone && sent.is_held(members)).count() as u64
    }

    /// At the end: `members` are the processes that live, each with the moment since which it is a member.
    pub(super) fn all_reached(&self, members: &[(Process, Duration)]) -> Result<(), (u32, String)> {
        for (id, said) in self.0.iter().filter(|(_, said)| said.is_held(members)) {
            if let Some(process) = said.missing(members)
                && !self.is_overtaken(said.at, said.alone)
                && !self.is_below_the_window(said)
            {
                let text = format!("{id:?}, said at {:?} by {:?}, never came", said.at, said.by.0);
                return Err((process.0, text));
            }
        }
        Ok(())
    }
}
