//! The requests that a member has accepted, and must not run again before their deadlines.
//!
//! When the memory is full, the request with the earliest deadline makes room. Its asker's *floor*
//! then rises to cover it, and a request below the floor is refused, because it may have run. Only
//! a copy that has been delayed for tens of thousands of later requests is that old. This is the
//! upper bound of Liskov, Shrira and Wroclawski (1991), kept for each asker.

use crate::QueryId;
use bruit_proto::{PeerId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of requests that are remembered one by one, in 4 MB.
const MAX_REQUESTS: usize = 65_536;
/// The maximum number of asking processes that have a floor.
const MAX_FLOORS: usize = 4_096;

/// The greatest `ltime` and the latest deadline of a process's forgotten requests.
#[derive(Clone, Copy, Debug, Default)]
struct Floor {
    ltime: u64,
    deadline: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Remembered {
    requests: BTreeSet<(Time, QueryId)>,
    /// The floors, by asker and session.
    floors: BTreeMap<(PeerId, u64), Floor>,
}

impl Remembered {
    pub(crate) fn expire(&mut self, now: Time) {
        while self.requests.first().is_some_and(|(deadline, _)| *deadline <= now) {
            self.requests.pop_first();
        }
        if self.requests.is_empty() || self.floors.len() == MAX_FLOORS {
            self.floors.retain(|_, floor| now < floor.deadline);
        }
    }

    pub(crate) fn contains(&self, id: QueryId, deadline: Time) -> bool {
        self.requests.contains(&(deadline, id))
    }

    /// Remembers a request. Returns `false` if it may have been forgotten before, or if there is no
    /// room.
    pub(crate) fn insert(&mut self, id: QueryId, deadline: Time) -> bool {
        let floor = self.floors.get(&(id.asker, id.session));
        if floor.is_some_and(|floor| id.ltime <= floor.ltime && deadline <= floor.deadline) {
            return false;
        }
        if self.requests.len() == MAX_REQUESTS {
            if self.floors.len() == MAX_FLOORS {
                return false;
            }
            self.forget_earliest();
        }
        self.requests.insert((deadline, id));
        true
    }

    fn forget_earliest(&mut self) {
        if let Some((deadline, id)) = self.requests.pop_first() {
            let floor = self.floors.entry((id.asker, id.session)).or_default();
            *floor =
                Floor { ltime: floor.ltime.max(id.ltime), deadline: floor.deadline.max(deadline) };
        }
    }
}
