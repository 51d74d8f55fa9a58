//! Delivers events to subscribers through bounded queues, and reports the events that a slow
//! subscriber loses.

use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::AcqRel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::mpsc::{Receiver, Sender, channel, error::TrySendError};

/// The number of events buffered for each subscriber. 4,096 events of about 100 bytes take 400 kB.
/// A subscriber that falls further behind receives [`Lagged`] and should read the member list
/// again.
///
/// [`Builder::max_event_rate`](crate::Builder::max_event_rate) enlarges the buffer in proportion to
/// the rate.
pub const EVENT_QUEUE_CAPACITY: usize = 4096;

/// The number of events that were dropped because a subscriber fell behind. The subscriber should
/// read the current state again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lagged(pub u64);

/// An item in a subscription to a protocol's events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification<E> {
    /// An event that the protocol emitted.
    Event(E),
    /// This many events were dropped because the subscriber fell behind.
    Lagged(u64),
}

impl<E> From<Lagged> for Notification<E> {
    fn from(Lagged(n): Lagged) -> Self {
        Notification::Lagged(n)
    }
}

/// A subscription to a node's events, starting from the moment it was created.
///
/// It buffers up to [`EVENT_QUEUE_CAPACITY`] events, implements [`Stream`], and ends when the node
/// stops.
#[derive(Debug)]
#[must_use = "a subscription does nothing unless it is polled"]
pub struct Events<E> {
    queue: Receiver<E>,
    lost: Arc<AtomicU64>,
}

impl<E: From<Lagged>> Events<E> {
    /// Waits for the next event or report of dropped events. Returns `None` once the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: nothing is lost.
    pub async fn next(&mut self) -> Option<E> {
        poll_fn(|cx| self.poll(cx)).await
    }

    /// Returns the next event without waiting, or `None` if none is queued.
    pub fn try_next(&mut self) -> Option<E> {
        self.queue.try_recv().ok().or_else(|| self.lagged())
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<E>> {
        match self.queue.poll_recv(cx) {
            Poll::Ready(Some(event)) => Poll::Ready(Some(event)),
            // The dropped events are newer than everything that was queued, so the gap is reported
            // last.
            nothing => self.lagged().map_or(nothing, |gap| Poll::Ready(Some(gap))),
        }
    }

    fn lagged(&self) -> Option<E> {
        let n = self.lost.swap(0, AcqRel);
        (n > 0).then(|| Lagged(n).into())
    }
}

impl<E: From<Lagged>> Stream for Events<E> {
    type Item = E;
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<E>> {
        self.poll(cx)
    }
}

/// The subscribers to a node's events.
#[derive(Debug)]
pub(crate) struct Subscribers<E> {
    listeners: Mutex<Listeners<E>>,
    /// The number of events that a subscription buffers by default.
    pub(crate) capacity: usize,
}

/// `None` once the node has stopped.
type Listeners<E> = Option<Vec<Subscriber<E>>>;

#[derive(Debug)]
struct Subscriber<E> {
    queue: Sender<E>,
    lost: Arc<AtomicU64>,
}

impl<E> Default for Subscribers<E> {
    fn default() -> Self {
        Subscribers::with_capacity(EVENT_QUEUE_CAPACITY)
    }
}

impl<E> Subscribers<E> {
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Subscribers { listeners: Mutex::new(Some(Vec::new())), capacity }
    }
}

impl<E: Clone + From<Lagged>> Subscribers<E> {
    pub(crate) fn add(&self) -> Events<E> {
        self.add_with(self.capacity)
    }

    pub(crate) fn add_with(&self, capacity: usize) -> Events<E> {
        let (queue, receiver) = channel(capacity);
        let lost = Arc::default();
        if let Some(all) = self.all().as_mut() {
            // A quiet node sends no event that would remove dropped subscribers. Doing it before
            // the list grows takes amortised constant time.
            if all.len() == all.capacity() {
                all.retain(|subscriber| !subscriber.queue.is_closed());
                all.reserve(all.len());
            }
            all.push(Subscriber { queue, lost: Arc::clone(&lost) });
        }
        Events { queue: receiver, lost }
    }

    /// Sends an event to every subscriber, and removes those that have been dropped.
    pub(crate) fn publish(&self, event: &E) {
        if let Some(all) = self.all().as_mut() {
            all.retain(|subscriber| subscriber.publish(event));
        }
    }

    /// Ends all current and future subscriptions.
    pub(crate) fn close(&self) {
        *self.all() = None;
    }

    fn all(&self) -> MutexGuard<'_, Listeners<E>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<E: Clone + From<Lagged>> Subscriber<E> {
    /// Queues an event. Returns whether the subscriber is still open.
    fn publish(&self, event: &E) -> bool {
        let lost = self.lost.swap(0, AcqRel);
        // Report a gap at its position in the stream, before the next event.
        if lost > 0 && self.queue.try_send(Lagged(lost).into()).is_err() {
            self.lost.fetch_add(lost + 1, AcqRel);
        } else if let Err(TrySendError::Full(_)) = self.queue.try_send(event.clone()) {
            self.lost.fetch_add(1, AcqRel);
        }
        !self.queue.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_is_reported_in_place_with_its_length() {
        let all = Subscribers::default();
        let mut events = all.add_with(3);
        (1..=5).for_each(|i| all.publish(&Notification::Event(i)));
        assert_eq!(events.try_next(), Some(Notification::Event(1)));
        assert_eq!(events.try_next(), Some(Notification::Event(2)));
        all.publish(&Notification::Event(6));
        let rest: Vec<_> = std::iter::from_fn(|| events.try_next()).collect();
        assert_eq!(rest, [Notification::Event(3), Notification::Lagged(2), Notification::Event(6)]);
        assert_eq!(events.try_next(), None);
    }

    #[test]
    fn gap_at_the_end_is_reported() {
        let all = Subscribers::default();
        let mut events = all.add_with(1);
        (1..=3).for_each(|i| all.publish(&Notification::Event(i)));
        all.close();
        let rest: Vec<_> = std::iter::from_fn(|| events.try_next()).collect();
        assert_eq!(rest, [Notification::Event(1), Notification::Lagged(2)]);
        let mut late = all.add();
        assert!(
            matches!(
                late.poll(&mut Context::from_waker(std::task::Waker::noop())),
                Poll::Ready(None)
            ),
            "a subscription to a stopped node ends immediately"
        );
    }

    #[test]
    fn dropped_subscribers_do_not_accumulate_without_events() {
        let all = Subscribers::<Notification<u8>>::default();
        (0..1000).for_each(|_| drop(all.add()));
        assert!(all.all().as_ref().is_some_and(|all| all.len() <= 8));
    }

    #[test]
    fn dropped_subscriber_is_removed() {
        let all = Subscribers::default();
        drop(all.add());
        all.publish(&Notification::Event(1));
        assert!(all.all().as_ref().is_some_and(Vec::is_empty));
    }
}
