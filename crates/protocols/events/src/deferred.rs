//! The local events that wait for the cluster's Lamport clock.
//!
//! They are saved without a time, so that they survive a restart. Once they have one, they wait
//! until that is saved too. Otherwise a crash could publish one event under two stamps.

use crate::user_event::UserEvent;
use bruit_proto::Time;

/// Maximum number of deferred events. 64 events fill a packet or two.
const MAX_DEFERRED: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Deferred {
    /// The events that have no Lamport time.
    unstamped: Vec<UserEvent>,
    /// When they get one from a clock that is not synced.
    pub(crate) deadline: Option<Time>,
    /// The events that have a time, and the number of the batch that saves it.
    stamped: Option<(u64, Vec<UserEvent>)>,
}

impl Deferred {
    pub(crate) fn len(&self) -> usize {
        self.unstamped.len() + self.stamped.as_ref().map_or(0, |(_, events)| events.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() >= MAX_DEFERRED
    }

    pub(crate) fn needs_clock(&self) -> bool {
        !self.unstamped.is_empty()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut UserEvent> {
        self.stamped.iter_mut().flat_map(|(_, events)| events).chain(&mut self.unstamped)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &UserEvent> {
        self.stamped.iter().flat_map(|(_, events)| events).chain(&self.unstamped)
    }

    /// Returns the place of the next event among those that have no time, from one.
    pub(crate) fn next_position(&self) -> u64 {
        self.unstamped.len() as u64 + 1
    }

    /// Adds an event that has no time.
    pub(crate) fn push(&mut self, event: UserEvent) {
        self.unstamped.push(event);
    }

    pub(crate) fn take_unstamped(&mut self) -> Vec<UserEvent> {
        self.deadline = None;
        std::mem::take(&mut self.unstamped)
    }

    /// Adds an event that has a time. It waits for this batch, and for the events before it.
    pub(crate) fn push_stamped(&mut self, event: UserEvent, batch: u64) {
        let (awaited, events) = self.stamped.get_or_insert_default();
        *awaited = batch.max(*awaited);
        events.push(event);
    }

    /// Takes the events that have a time, if it is saved after this many batches.
    pub(crate) fn take_stamped(&mut self, saved_batches: u64) -> Vec<UserEvent> {
        let saved = self.stamped.take_if(|(batch, _)| *batch <= saved_batches);
        saved.map(|(_, events)| events).unwrap_or_default()
    }
}
