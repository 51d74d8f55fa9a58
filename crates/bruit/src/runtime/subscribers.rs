//! Delivers events to subscribers through bounded queues, and reports the events that a slow
//! subscriber loses.

use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The number of events buffered for each subscriber. 4,096 events of about 100 bytes take 400 kB.
/// A subscriber that falls further behind receives [`Lagged`] and should read the member list
/// again.
///
/// [`Builder::max_event_rate`](crate::Builder::max_event_rate) enlarges the buffer in proportion to
/// the rate.
pub const EVENT_QUEUE_CAPACITY: usize = 4096;

/// The windows of events that a subscription buffers if it precedes the start: the user events of a
/// catch-up, one `Quiet` for each, and as much again for members, state and the history.
const CATCH_UP_WINDOWS: usize = 4;
/// Its further windows for user events alone, since a large cluster has any number of other events:
/// one for the user events, and one for a report of a gap before each. All six take 2.4 MB if full.
const RESERVED_WINDOWS: usize = 2;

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
/// It buffers up to [`EVENT_QUEUE_CAPACITY`] events, or more if it [precedes the
/// start](crate::Builder::start_with). It implements [`Stream`], and ends when the node stops.
#[derive(Debug)]
#[must_use = "a subscription does nothing unless it is polled"]
pub struct Events<E> {
    queue: Receiver<Queued<E>>,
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
        self.queue.try_recv().ok().map(Queued::receive).or_else(|| self.lagged())
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<E>> {
        match self.queue.poll_recv(cx).map(|queued| queued.map(Queued::receive)) {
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

#[derive(Debug)]
struct Queued<E> {
    event: E,
    receipt: Option<Arc<Receipt>>,
}

impl<E> Queued<E> {
    fn receive(self) -> E {
        if let Some(receipt) = self.receipt {
            receipt.is_received.store(true, Relaxed);
        }
        self.event
    }
}

/// Shared by the program's copies of a user event. Counts the event if all are dropped unread.
#[derive(Debug)]
struct Receipt {
    is_received: AtomicBool,
    unreceived: Arc<AtomicU64>,
}

impl Drop for Receipt {
    fn drop(&mut self) {
        if !*self.is_received.get_mut() {
            self.unreceived.fetch_add(1, Relaxed);
        }
    }
}

/// The subscribers to a node's events.
#[derive(Debug)]
pub(crate) struct Subscribers<E> {
    listeners: Mutex<Listeners<E>>,
    /// The number of events that a subscription buffers by default.
    pub(crate) capacity: usize,
    /// Recognises the events that cannot be recovered by reading the node's state.
    is_user_event: fn(&E) -> bool,
    has_started: AtomicBool,
    /// The number of user events that the program has not read and no longer can.
    unreceived: Arc<AtomicU64>,
}

/// `None` once the node has stopped.
type Listeners<E> = Option<Vec<Subscriber<E>>>;

#[derive(Debug)]
struct Subscriber<E> {
    queue: Sender<Queued<E>>,
    lost: Arc<AtomicU64>,
    /// The places of the queue that only user events may take.
    reserved: usize,
    reader: Reader,
}

#[derive(Debug, PartialEq)]
enum Reader {
    Program,
    Library,
}

impl<E> Default for Subscribers<E> {
    fn default() -> Self {
        let subscribers = Subscribers::before_start(EVENT_QUEUE_CAPACITY, |_| false);
        subscribers.mark_started();
        subscribers
    }
}

impl<E> Subscribers<E> {
    /// Until [`mark_started`](Subscribers::mark_started), subscriptions are sized for a catch-up,
    /// which may arrive before the program reads them.
    pub(crate) fn before_start(capacity: usize, is_user_event: fn(&E) -> bool) -> Self {
        Subscribers {
            listeners: Mutex::new(Some(Vec::new())),
            capacity,
            is_user_event,
            has_started: AtomicBool::new(false),
            unreceived: Arc::default(),
        }
    }

    pub(crate) fn mark_started(&self) {
        self.has_started.store(true, Relaxed);
    }

    pub(crate) fn unreceived(&self) -> u64 {
        self.unreceived.load(Relaxed)
    }
}

impl<E: Clone + From<Lagged>> Subscribers<E> {
    pub(crate) fn add(&self) -> Events<E> {
        if self.has_started.load(Relaxed) {
            return self.add_with(self.capacity);
        }
        let reserved = RESERVED_WINDOWS * self.capacity;
        self.insert(CATCH_UP_WINDOWS * self.capacity + reserved, reserved, Reader::Program)
    }

    pub(crate) fn add_with(&self, capacity: usize) -> Events<E> {
        self.insert(capacity, 0, Reader::Program)
    }

    /// Adds a subscription that passes no user event on to the program.
    pub(crate) fn add_internal(&self) -> Events<E> {
        self.insert(self.capacity, 0, Reader::Library)
    }

    fn insert(&self, capacity: usize, reserved: usize, reader: Reader) -> Events<E> {
        let (queue, receiver) = channel(capacity);
        let lost = Arc::default();
        if let Some(all) = self.all().as_mut() {
            // A quiet node sends no event that would remove dropped subscribers. Doing it before
            // the list grows takes amortised constant time.
            if all.len() == all.capacity() {
                all.retain(|subscriber| !subscriber.queue.is_closed());
                all.reserve(all.len());
            }
            all.push(Subscriber { queue, lost: Arc::clone(&lost), reserved, reader });
        }
        Events { queue: receiver, lost }
    }

    /// Sends an event to every subscriber, and removes those that have been dropped.
    pub(crate) fn publish(&self, event: &E) {
        let receipt = (self.is_user_event)(event).then(|| {
            let unreceived = Arc::clone(&self.unreceived);
            Arc::new(Receipt { is_received: AtomicBool::new(false), unreceived })
        });
        if let Some(all) = self.all().as_mut() {
            all.retain(|subscriber| !subscriber.queue.is_closed());
            for subscriber in all {
                subscriber.publish(event, receipt.as_ref());
            }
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
    /// Queues an event if there is room for it. Only a user event has a receipt.
    fn publish(&self, event: &E, receipt: Option<&Arc<Receipt>>) {
        let reserved = if receipt.is_some() { 0 } else { self.reserved };
        let send = |event, receipt| {
            self.queue.capacity() > reserved
                && self.queue.try_send(Queued { event, receipt }).is_ok()
        };
        let receipt = if self.reader == Reader::Program { receipt.cloned() } else { None };
        let lost = self.lost.swap(0, AcqRel);
        // Report a gap at its position in the stream, before the next event.
        if lost > 0 && !send(Lagged(lost).into(), None) {
            self.lost.fetch_add(lost + 1, AcqRel);
        } else if !send(event.clone(), receipt) {
            self.lost.fetch_add(1, AcqRel);
        }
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
    fn other_events_leave_room_for_a_window_of_user_events() {
        let user_event = Notification::Event(true);
        let all = Subscribers::before_start(8, |event| *event == Notification::Event(true));
        let mut events = all.add();
        for _ in 0..9 {
            (0..100).for_each(|_| all.publish(&Notification::Event(false)));
            all.publish(&user_event);
        }
        let queued = std::iter::from_fn(|| events.try_next());
        assert_eq!(queued.filter(|event| *event == user_event).count(), 8);
        assert_eq!(all.unreceived(), 1);
    }

    #[test]
    fn dropped_subscriber_is_removed() {
        let all = Subscribers::default();
        drop(all.add());
        all.publish(&Notification::Event(1));
        assert!(all.all().as_ref().is_some_and(Vec::is_empty));
    }
}
