//! A bounded, numbered log of recent node events, shared by all readers. Each reader holds only a
//! sequence number, so a slow reader costs no memory: it is notified of the entries that it missed.

use crate::activity;
use bruit_api::activity::{Activity, ActivityKind};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The entries kept for each event of the window, which arrives in one burst after a partition: its
/// delivery and its `infection` entry. One takes about 300 bytes as JSON, or 1.4 kB with the
/// largest payload: at most 12 MiB for the default window of 4,096.
const ENTRIES_PER_EVENT: usize = 2;

/// The minimum interval between reports of the same join failure. An isolated node retries every
/// four seconds.
const JOIN_FAILURE_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of remembered join failures, of about 100 bytes each. If one is evicted, it
/// may be reported again early.
const MAX_JOIN_FAILURES: usize = 256;

/// A journal entry.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    /// The entry's kind, such as `up`, `dead` or `event`.
    pub(crate) kind: ActivityKind,
    /// Whether it is a user event that only readers who ask for replays get.
    pub(crate) is_replayed: bool,
    /// The entry's JSON, serialised once for all readers.
    pub(crate) data: String,
}

/// The result of reading the next entry.
pub(crate) enum ReadResult {
    Entry(Arc<Entry>),
    /// This many entries were evicted before the reader got to them.
    Lagged(u64),
    /// The agent has stopped.
    End,
}

/// Recently reported join failures, each with the time of its last report.
#[derive(Default)]
struct JoinFailures(VecDeque<(String, Instant)>);

impl JoinFailures {
    /// Returns whether to report a failure, and records it if so. Failures are identified by node,
    /// seed and reason. All addresses of one DNS name count as the same seed.
    fn should_report(&mut self, data: &Activity, now: Instant) -> bool {
        let seed = data.fault.seed.as_ref().or(data.fault.address.as_ref());
        let failure = format!("{:?} {seed:?} {:?}", data.at, data.fault.why);
        self.0.retain(|(_, at)| now.duration_since(*at) < JOIN_FAILURE_INTERVAL);
        let is_new = self.0.iter().all(|(reported, _)| *reported != failure);
        if is_new {
            self.0.push_back((failure, now));
            let excess = self.0.len().saturating_sub(MAX_JOIN_FAILURES);
            self.0.drain(..excess);
        }
        is_new
    }
}

/// A log of the most recent node events. Sequence numbers start at 1.
pub struct Journal {
    /// Identifies this process. Sequence numbers are only meaningful within one session.
    pub(crate) session: u64,
    created: Instant,
    entries: Mutex<VecDeque<Arc<Entry>>>,
    max_entries: usize,
    /// A window of the last user events, which other entries do not displace.
    events: Mutex<VecDeque<Arc<Entry>>>,
    max_events: usize,
    failures: Mutex<JoinFailures>,
    newest: watch::Sender<u64>,
    closed: watch::Sender<bool>,
}

impl Journal {
    /// Creates a journal for nodes with a window of this many events.
    pub(crate) fn new(session: u64, window: usize) -> Journal {
        Journal {
            session,
            created: Instant::now(),
            entries: Mutex::default(),
            max_entries: ENTRIES_PER_EVENT * window,
            events: Mutex::default(),
            max_events: window,
            failures: Mutex::default(),
            newest: watch::Sender::new(0),
            closed: watch::Sender::new(false),
        }
    }

    /// Returns the sequence number of the last entry, or zero if there is none.
    pub(crate) fn newest(&self) -> u64 {
        *self.newest.borrow()
    }

    /// Returns the id of entry `number`, which is unique across processes.
    pub(crate) fn id(&self, number: u64) -> String {
        format!("{:016x}.{number}", self.session)
    }

    /// Waits for the entry that follows sequence number `after`.
    pub(crate) async fn next(&self, after: u64) -> ReadResult {
        let mut newest = self.newest.subscribe();
        let mut closed = self.closed.subscribe();
        loop {
            if let Some(result) = self.try_next(after) {
                return result;
            }
            if *closed.borrow() {
                return ReadResult::End;
            }
            tokio::select! {
                _ = newest.changed() => {}
                _ = closed.changed() => {}
            }
        }
    }

    fn try_next(&self, after: u64) -> Option<ReadResult> {
        let entries = self.entries();
        let oldest = entries.front()?.number;
        if after + 1 < oldest {
            return Some(ReadResult::Lagged(oldest - after - 1));
        }
        entries.get((after + 1 - oldest) as usize).cloned().map(ReadResult::Entry)
    }

    /// Returns the first user event with a sequence number in `numbers` that is still kept, and how
    /// many there are.
    pub(crate) fn events_among(&self, numbers: RangeInclusive<u64>) -> Option<(Arc<Entry>, u64)> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let start = events.partition_point(|entry| entry.number < *numbers.start());
        let end = events.partition_point(|entry| entry.number <= *numbers.end());
        (start < end).then(|| (Arc::clone(&events[start]), (end - start) as u64))
    }

    /// Appends an entry and logs it. Repeated join failures are rate-limited.
    pub(crate) fn add(&self, data: &Activity) {
        let failures = || self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        if data.kind == ActivityKind::JoinFailed && !failures().should_report(data, Instant::now())
        {
            return;
        }
        activity::log(data, self.created.elapsed());
        let mut entries = self.entries();
        // Assign the number under the lock, because several nodes may append concurrently.
        let number = self.newest() + 1;
        if entries.len() == self.max_entries {
            entries.pop_front();
        }
        let is_replayed = data.delivery.replayed.is_some();
        let entry = Arc::new(Entry {
            number,
            kind: data.kind.clone(),
            is_replayed,
            data: activity::to_json(data),
        });
        if data.kind == ActivityKind::Event {
            let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
            if events.len() == self.max_events {
                events.pop_front();
            }
            events.push_back(Arc::clone(&entry));
        }
        entries.push_back(entry);
        self.newest.send_replace(number);
    }

    /// Closes the journal. Each reader ends after the last entry.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Arc<Entry>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::EVENT_QUEUE_CAPACITY;
    use bruit_api::activity::Fault;

    const MAX_ENTRIES: usize = 8_192;

    #[tokio::test]
    async fn slow_reader_gets_the_number_of_missed_entries() {
        let journal = Journal::new(1, EVENT_QUEUE_CAPACITY);
        (0..MAX_ENTRIES + 10).for_each(|_| journal.add(&Activity::new(ActivityKind::Up)));
        assert!(matches!(journal.next(0).await, ReadResult::Lagged(10)));
        assert!(matches!(journal.next(10).await, ReadResult::Entry(e) if e.number == 11));
        assert_eq!(journal.entries().len(), MAX_ENTRIES);
    }

    #[test]
    fn repeated_join_failure_is_reported_once_a_minute_or_on_a_new_reason() {
        let (mut failures, start) = (JoinFailures::default(), Instant::now());
        let mut at = |second, address: &str, seed: Option<&str>, why: &str| {
            let data = Activity {
                fault: Fault {
                    address: Some(address.into()),
                    seed: seed.map(Into::into),
                    why: Some(why.into()),
                },
                ..Activity::default()
            };
            failures.should_report(&data, start + Duration::from_secs(second))
        };
        assert!(at(0, "10.0.0.1:1", None, "refused") && at(1, "10.0.0.2:1", None, "refused"));
        assert!((2..60).all(|second| !at(second, "10.0.0.1:1", None, "refused")));
        assert!(at(60, "10.0.0.1:1", None, "refused") && at(61, "10.0.0.1:1", None, "late"));
        assert!(
            at(62, "10.0.0.3:1", Some("pods:1"), "late")
                && !at(63, "10.0.0.4:1", Some("pods:1"), "late")
        );
        (0..2 * MAX_JOIN_FAILURES).for_each(|i| assert!(at(64, &format!("{i}"), None, "late")));
        assert_eq!(failures.0.len(), MAX_JOIN_FAILURES);
    }

    #[tokio::test]
    async fn closed_journal_ends_after_the_last_entry() {
        let journal = Journal::new(1, EVENT_QUEUE_CAPACITY);
        journal.add(&Activity::new(ActivityKind::Up));
        journal.close();
        assert!(matches!(journal.next(0).await, ReadResult::Entry(_)));
        assert!(matches!(journal.next(1).await, ReadResult::End));
    }

    /// The observer runs only after the whole burst has been queued, and the reader only after the
    /// observer.
    #[tokio::test]
    async fn a_window_of_events_and_their_infection_entries_fit() {
        let (node, mut source) =
            bruit::Node::bind("127.0.0.1:0").start_with(bruit::Node::events).await.unwrap();
        let journal = Journal::new(1, EVENT_QUEUE_CAPACITY);
        let burst = node.handle().command(|stack, cx| {
            let id = stack.event(cx, "e", b"", bruit::Filter::default()).unwrap();
            for _ in 0..2 * bruit::EVENT_QUEUE_CAPACITY {
                cx.notify(bruit::stacks::Event::Quiet(id));
            }
        });
        burst.await.unwrap();
        while journal.newest() < 2 * bruit::EVENT_QUEUE_CAPACITY as u64 {
            let event = source.next().await.expect("the node runs");
            assert!(!matches!(event, bruit::Event::Lagged(_)), "{event:?}");
            journal.add(&Activity::new(ActivityKind::Infection));
        }
        assert!(matches!(journal.next(0).await, ReadResult::Entry(entry) if entry.number == 1));
    }
}
