use crate::config::Config;
use crate::message::Announcement;
use bruit_proto::{PeerId, Time};
use smallvec::SmallVec;

/// The items that were announced but have not arrived, each with the peers that announced it.
#[derive(Debug)]
pub(crate) struct Missing<Id>(Vec<Entry<Id>>);

#[derive(Debug)]
struct Entry<Id> {
    id: Id,
    /// The time of the next request.
    due: Time,
    attempts: u8,
    /// The announcing peers with their hop counts, in the order in which they will be tried.
    from: SmallVec<[(PeerId, u8); 1]>,
}

/// The number of times that an item is requested from each announcing peer. At 5% packet loss, all
/// attempts fail once in 10,000.
const ROUNDS: usize = 4;

impl<Id> Default for Missing<Id> {
    fn default() -> Self {
        Missing(Vec::new())
    }
}

impl<Id: Copy + PartialEq> Missing<Id> {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|entry| entry.from.len()).sum()
    }

    /// Returns the time of the next request.
    pub(crate) fn next(&self) -> Option<Time> {
        self.0.iter().map(|entry| entry.due).min()
    }

    /// Records that a peer has a missing item. Returns `false` if the peer has too many
    /// announcements that no other confirms.
    pub(crate) fn announce(&mut self, id: Id, peer: PeerId, hop: u8, due: Time) -> bool {
        if let Some(entry) = self.0.iter_mut().find(|entry| entry.id == id) {
            if entry.from.len() < Config::MAX_LINKS as usize
                && !entry.from.iter().any(|from| from.0 == peer)
            {
                entry.from.push((peer, hop));
            }
            return true;
        }
        let unconfirmed = |entry: &&Entry<Id>| entry.from.len() == 1 && entry.from[0].0 == peer;
        if self.0.iter().filter(unconfirmed).count() >= Config::MAX_UNCONFIRMED {
            return false;
        }
        let mut from = SmallVec::new();
        from.push((peer, hop));
        self.0.push(Entry { id, due, attempts: 0, from });
        true
    }

    /// Removes an item that has arrived. Returns the announcement with the fewest hops, if it had
    /// been announced.
    pub(crate) fn remove(&mut self, id: Id) -> Option<(PeerId, u8)> {
        let i = self.0.iter().position(|entry| entry.id == id)?;
        self.0.remove(i).from.into_iter().min_by_key(|from| from.1)
    }

    /// Returns the requests that are due, and reschedules each item for `retry_at` until all its
    /// peers have had [`ROUNDS`] tries.
    pub(crate) fn due(&mut self, now: Time, retry_at: Time) -> Vec<(PeerId, Announcement<Id>)> {
        let mut requests = Vec::new();
        self.0.retain_mut(|entry| {
            if entry.due > now {
                return true;
            }
            if usize::from(entry.attempts) >= ROUNDS * entry.from.len() {
                return false;
            }
            let next = entry.from.remove(0);
            entry.from.push(next);
            requests.push((next.0, Announcement { id: entry.id, hop: next.1 }));
            entry.due = retry_at;
            entry.attempts += 1;
            true
        });
        requests
    }

    /// Removes the announcements of a peer that has failed or left.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.0.retain_mut(|entry| {
            entry.from.retain_mut(|from| from.0 != peer);
            !entry.from.is_empty()
        });
    }
}
