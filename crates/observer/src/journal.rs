//! What happened, numbered: the last events, kept once for all readers. A reader is only a number; one that is too slow
//! costs nothing and finds the gap.

use super::json;
use serde_json::Value;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Events kept: of some 300 bytes as JSON, at most 1.4 kB with the largest payload, so 6 MiB at the very most.
pub(crate) const KEPT: usize = 4096;

/// Kinds of entries that say that a member became this.
const TRANSITIONS: [(&str, &str); 4] = [("up", "alive"), ("suspect", "suspect"), ("dead", "dead"), ("left", "left")];

/// The same failure of a join is said again after this: a node that is alone tries every four seconds.
const SAID: Duration = Duration::from_secs(60);
/// Failures of joins that are remembered as said: 256 of a hundred bytes. The oldest is said again before its time.
const MAX_SAID: usize = 256;

/// One thing that happened.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    /// `up`, `dead`, `event` and so on.
    pub(crate) kind: &'static str,
    /// As JSON, written once for all readers.
    pub(crate) data: String,
}

/// What a reader finds.
pub(crate) enum Found {
    Entry(Arc<Entry>),
    /// So many are gone that it has not read.
    Lagged(u64),
    /// The agent has stopped.
    End,
}

/// Which joins failed why, and when that was said last.
#[derive(Default)]
struct JoinFailures(VecDeque<(String, Instant)>);

impl JoinFailures {
    /// Whether this is to be said: whose join through what failed why. Behind a name the address makes no difference.
    fn is_news(&mut self, data: &Value, now: Instant) -> bool {
        let through = if data["seed"].is_null() { &data["address"] } else { &data["seed"] };
        let failure = format!("{} {through} {}", data["at"], data["why"]);
        self.0.retain(|(_, at)| now.duration_since(*at) < SAID);
        let news = self.0.iter().all(|(said, _)| *said != failure);
        if news {
            self.0.push_back((failure, now));
            let many = self.0.len().saturating_sub(MAX_SAID);
            self.0.drain(..many);
        }
        news
    }
}

/// The last things that happened. Numbers start at 1.
pub struct Journal {
    /// Which process counts: numbers of another mean nothing.
    pub(crate) session: u64,
    kept: Mutex<VecDeque<Arc<Entry>>>,
    said: Mutex<JoinFailures>,
    /// Members that became alive, suspect, dead and left.
    transitions: [AtomicU64; 4],
    newest: watch::Sender<u64>,
    closed: watch::Sender<bool>,
}

impl Journal {
    pub(crate) fn new(session: u64) -> Journal {
        Journal {
            session,
            kept: Mutex::default(),
            said: Mutex::default(),
            transitions: Default::default(),
            newest: watch::Sender::new(0),
            closed: watch::Sender::new(false),
        }
    }

    /// The number of the last entry, zero before the first.
    pub(crate) fn newest(&self) -> u64 {
        *self.newest.borrow()
    }

    /// The name of this entry, among those of all processes.
    pub(crate) fn id(&self, number: u64) -> String {
        format!("{:016x}.{number}", self.session)
    }

    /// How many members became what.
    pub fn transitions(&self) -> [(&'static str, u64); 4] {
        std::array::from_fn(|i| (TRANSITIONS[i].1, self.transitions[i].load(Ordering::Relaxed)))
    }

    /// What follows entry `after`, when it is there.
    pub(crate) async fn next(&self, after: u64) -> Found {
        let (mut newest, mut closed) = (self.newest.subscribe(), self.closed.subscribe());
        loop {
            if let Some(found) = self.look(after) {
                return found;
            }
            if *closed.borrow() {
                return Found::End;
            }
            tokio::select! {
                _ = newest.changed() => {}
                _ = closed.changed() => {}
            }
        }
    }

    fn look(&self, after: u64) -> Option<Found> {
        let kept = self.kept();
        let oldest = kept.front()?.number;
        if after + 1 < oldest {
            return Some(Found::Lagged(oldest - after - 1));
        }
        kept.get((after + 1 - oldest) as usize).cloned().map(Found::Entry)
    }

    /// Writes down what happened, and tells the log; of joins that fail again and again only now and then.
    pub(crate) fn add(&self, kind: &'static str, data: &Value) {
        let said = || self.said.lock().unwrap_or_else(PoisonError::into_inner);
        if kind == "join-failed" && !said().is_news(data, Instant::now()) {
            return;
        }
        json::log(kind, data);
        if let Some(i) = TRANSITIONS.iter().position(|x| x.0 == kind) {
            self.transitions[i].fetch_add(1, Ordering::Relaxed);
        }
        let mut kept = self.kept();
        // Under the lock: many nodes write here.
        let number = self.newest() + 1;
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back(Arc::new(Entry { number, kind, data: data.to_string() }));
        self.newest.send_replace(number);
    }

    /// Nothing follows: readers end when they have read all.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<Arc<Entry>>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_reader_is_told_what_it_missed() {
        let journal = Journal::new(1);
        (0..KEPT + 10).for_each(|_| journal.add("up", &Value::Null));
        assert!(matches!(journal.next(0).await, Found::Lagged(10)));
        assert!(matches!(journal.next(10).await, Found::Entry(e) if e.number == 11));
        assert_eq!(journal.kept().len(), KEPT);
    }

    #[test]
    fn a_join_that_fails_again_is_said_once_a_minute_or_when_the_reason_changes() {
        let (mut said, start) = (JoinFailures::default(), Instant::now());
        let mut at = |second, address: &str, seed: Option<&str>, why: &str| {
            let data = serde_json::json!({ "at": "a", "address": address, "seed": seed, "why": why });
            said.is_news(&data, start + Duration::from_secs(second))
        };
        assert!(at(0, "10.0.0.1:1", None, "refused") && at(1, "10.0.0.2:1", None, "refused"));
        assert!((2..60).all(|second| !at(second, "10.0.0.1:1", None, "refused")));
        assert!(at(60, "10.0.0.1:1", None, "refused") && at(61, "10.0.0.1:1", None, "late"));
        assert!(at(62, "10.0.0.3:1", Some("pods:1"), "late") && !at(63, "10.0.0.4:1", Some("pods:1"), "late"));
        (0..2 * MAX_SAID).for_each(|i| assert!(at(64, &format!("{i}"), None, "late")));
        assert_eq!(said.0.len(), MAX_SAID);
    }

    #[tokio::test]
    async fn it_ends_after_the_last_entry() {
        let journal = Journal::new(1);
        journal.add("up", &Value::Null);
        journal.close();
        assert!(matches!(journal.next(0).await, Found::Entry(_)));
        assert!(matches!(journal.next(1).await, Found::End));
    }
}
