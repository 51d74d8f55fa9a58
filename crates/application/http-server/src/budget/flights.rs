//! Lines up the concurrent requests for the same thing, so that one passes its result to the next.

use crate::connection_limit::lock;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use tokio::sync::MutexGuard;

/// A result, with the number of its rendering.
type Latest<T> = Option<(u64, T)>;
type Slot<T> = Arc<tokio::sync::Mutex<Latest<T>>>;

/// The keys that are being requested, each with its number of requests.
pub(super) struct Flights<T>(Mutex<HashMap<String, (usize, Slot<T>)>>);

impl<T> Default for Flights<T> {
    fn default() -> Flights<T> {
        Flights(Mutex::default())
    }
}

impl<T> Flights<T> {
    pub(super) fn join<'a>(&'a self, key: &'a str) -> Flight<'a, T> {
        let mut flights = lock(&self.0);
        let (requests, slot) = flights.entry(key.into()).or_default();
        *requests += 1;
        Flight { flights: self, key, slot: Arc::clone(slot) }
    }
}

/// One request for a key. The result is dropped with the last one.
pub(super) struct Flight<'a, T> {
    flights: &'a Flights<T>,
    key: &'a str,
    slot: Slot<T>,
}

impl<T> Flight<'_, T> {
    /// Waits for the earlier requests, and returns the result that they have left.
    pub(super) async fn latest(&self) -> MutexGuard<'_, Latest<T>> {
        self.slot.lock().await
    }
}

impl<T> Drop for Flight<'_, T> {
    fn drop(&mut self) {
        let mut flights = lock(&self.flights.0);
        match flights.get_mut(self.key) {
            Some((requests, _)) if *requests > 1 => *requests -= 1,
            _ => drop(flights.remove(self.key)),
        }
    }
}
