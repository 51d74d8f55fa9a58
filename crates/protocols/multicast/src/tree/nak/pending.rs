//! The bounded tables of requests and repairs that wait for their random delay.

use super::MAX_REQUEST_ROUNDS;
use crate::tree::{Config, Key};
use bruit_proto::Time;
use std::collections::BTreeMap;

/// A scheduled repair request.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRequest {
    pub(super) due: Time,
    /// The number of times that the request has been sent, by any node.
    pub(super) round: u32,
    /// The time until which another node's request counts as part of the same round.
    pub(super) same_round_until: Time,
}

/// A repair that is scheduled, or that was already sent and is suppressed until the given time.
#[derive(Clone, Copy, Debug)]
enum PendingRepair {
    Due(Time),
    Suppressed(Time),
}

/// A node's pending repair requests and repairs.
#[derive(Debug, Default)]
pub(super) struct Pending {
    requests: BTreeMap<(Key, u64), PendingRequest>,
    repairs: BTreeMap<(Key, u64), PendingRepair>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && !self.repairs.values().any(|answer| matches!(answer, PendingRepair::Due(_)))
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len() + self.repairs.len()
    }

    pub(super) fn forget(&mut self, gone: Key) {
        self.requests.retain(|name, _| name.0 != gone);
        self.repairs.retain(|name, _| name.0 != gone);
    }

    pub(super) fn has_room_for_request(&self) -> bool {
        self.requests.len() < Config::PENDING
    }

    /// Schedules a request, unless one for the item is pending.
    pub(super) fn schedule_request(&mut self, item: (Key, u64), due: Time) {
        let request = PendingRequest { due, round: 0, same_round_until: Time::ZERO };
        self.requests.entry(item).or_insert(request);
    }

    /// Returns the next round of a pending request, unless its current round has just begun.
    pub(super) fn next_round(&self, item: (Key, u64), now: Time) -> Option<u32> {
        let request = self.requests.get(&item)?;
        (now >= request.same_round_until).then_some(request.round + 1)
    }

    pub(super) fn reschedule_request(&mut self, item: (Key, u64), request: PendingRequest) {
        self.requests.insert(item, request);
    }

    pub(super) fn cancel_request(&mut self, item: (Key, u64)) {
        self.requests.remove(&item);
    }

    pub(super) fn has_rounds_left(&self, item: (Key, u64)) -> bool {
        self.requests.get(&item).is_some_and(|request| request.round < MAX_REQUEST_ROUNDS)
    }

    pub(super) fn due_requests(&self, now: Time) -> Vec<(Key, u64)> {
        let due = self.requests.iter().filter(|(_, request)| request.due <= now);
        due.map(|(item, _)| *item).collect()
    }

    /// Returns `true` if no repair of the item is scheduled or suppressed, and there is room for
    /// one.
    pub(super) fn may_schedule_repair(&mut self, item: (Key, u64), now: Time) -> bool {
        match self.repairs.get(&item) {
            Some(PendingRepair::Due(_)) => false,
            Some(PendingRepair::Suppressed(until)) if *until > now => false,
            _ => self.has_room(now),
        }
    }

    pub(super) fn schedule_repair(&mut self, item: (Key, u64), due: Time) {
        self.repairs.insert(item, PendingRepair::Due(due));
    }

    /// Returns `true` if the item has an entry among the repairs, or there is room for one.
    pub(super) fn has_room_for_repair(&mut self, item: (Key, u64), now: Time) -> bool {
        self.repairs.contains_key(&item) || self.has_room(now)
    }

    /// Cancels any repair of the item, and schedules none until the given time.
    pub(super) fn suppress_repair(&mut self, item: (Key, u64), until: Time) {
        self.repairs.insert(item, PendingRepair::Suppressed(until));
    }

    pub(super) fn due_repairs(&self, now: Time) -> Vec<(Key, u64)> {
        let is_due =
            |repair: &PendingRepair| matches!(repair, PendingRepair::Due(due) if *due <= now);
        self.repairs.iter().filter(|(_, repair)| is_due(repair)).map(|(item, _)| *item).collect()
    }

    /// Returns the earliest time at which a request or repair is due.
    pub(super) fn next(&self) -> Option<Time> {
        let repairs = self.repairs.values().filter_map(|answer| {
            if let PendingRepair::Due(due) = answer { Some(*due) } else { None }
        });
        self.requests.values().map(|ask| ask.due).chain(repairs).min()
    }

    /// Discards expired suppressions and returns `true` if there is room for another repair.
    fn has_room(&mut self, now: Time) -> bool {
        self.repairs.retain(
            |_, answer| !matches!(answer, PendingRepair::Suppressed(until) if *until <= now),
        );
        self.repairs.len() < Config::PENDING
    }
}
