//! Joins and neighbour requests that have not been answered.
//!
//! A request holds a slot of the active view for [`Config::answer`]. It is then *overdue*, and the
//! node asks another candidate. Its answer still counts until it *expires*, after as long a silence
//! as fails a neighbour. So dead candidates are passed over quickly, and a link can be established
//! on every path on which it would survive.

use crate::Config;
use bruit_proto::{PeerId, Time};

/// The maximum number of overdue requests. With the default settings, each of five slots adds one
/// in each of the five timeouts for which it is kept.
const MAX_OVERDUE: usize = 25;

/// Whether a node will evict a neighbour to make room for the receiver of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    Allowed,
    Forbidden,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    /// The receiver. A contact id if the request is a join.
    pub(crate) id: PeerId,
    pub(crate) sent: Time,
    /// Whether a neighbour may be evicted to make room for the receiver.
    pub(crate) may_evict: bool,
    /// The neighbour chosen for eviction when swapping links. It will link with the neighbour that
    /// the receiver evicts.
    pub(crate) to_evict: Option<PeerId>,
}

/// The unanswered requests. Both lists start with the oldest.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    awaited: Vec<Request>,
    overdue: Vec<Request>,
}

impl Requests {
    pub(crate) fn push(&mut self, request: Request) {
        self.awaited.push(request);
    }

    /// Returns the requests that hold a slot.
    pub(crate) fn awaited(&self) -> &[Request] {
        &self.awaited
    }

    /// Returns the newest request to `id`, whether or not it is overdue.
    pub(crate) fn to(&self, id: PeerId) -> Option<Request> {
        self.overdue.iter().chain(&self.awaited).rfind(|request| request.id == id).copied()
    }

    /// Returns the newest request to any contact.
    pub(crate) fn newest_join(&self) -> Option<Request> {
        self.overdue.iter().chain(&self.awaited).rfind(|request| request.id.is_contact()).copied()
    }

    /// Removes all requests to `id`.
    pub(crate) fn remove(&mut self, id: PeerId) {
        self.awaited.retain(|request| request.id != id);
        self.overdue.retain(|request| request.id != id);
    }

    /// Returns when the next request becomes overdue or expires.
    pub(crate) fn next_deadline(&self, config: &Config) -> Option<Time> {
        let overdue = self.awaited.first().map(|request| request.sent + config.answer);
        let expiry = self.overdue.first().map(|request| request.sent + config.max_silence());
        overdue.into_iter().chain(expiry).min()
    }

    /// Frees the slot of one request that has become overdue, and returns its receiver.
    pub(crate) fn next_overdue(&mut self, now: Time, config: &Config) -> Option<PeerId> {
        if now < self.awaited.first()?.sent + config.answer {
            return None;
        }
        let request = self.awaited.remove(0);
        self.overdue.push(request);
        Some(request.id)
    }

    /// Removes one request that has expired or exceeds [`MAX_OVERDUE`], and returns its receiver.
    pub(crate) fn next_expired(&mut self, now: Time, config: &Config) -> Option<PeerId> {
        if now < self.overdue.first()?.sent + config.max_silence()
            && self.overdue.len() <= MAX_OVERDUE
        {
            return None;
        }
        let request = self.overdue.remove(0);
        self.overdue.shrink_to_fit();
        Some(request.id)
    }

    /// Returns the memory used, in bytes.
    pub(crate) fn memory(&self) -> usize {
        (self.awaited.capacity() + self.overdue.capacity()) * size_of::<Request>()
    }
}
