//! `/v1/stream`: the journal as server-sent events. Event ids have the form `session.number`, and
//! `Last-Event-ID` resumes after that id. A stream first sends the id of its starting position.
//! `?packets=RATE` adds sampled packets, which have no id. `?replay=true` adds every user event
//! that the agent holds and the client may not have seen.

use super::Observer;
use super::journal::{Entry, ReadResult};
use super::packets::Subscription;
use crate::activity::{lagged, to_json};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit_api::activity::{Activity, ActivityKind, Gap, Missed, StreamQuery};
use bruit_http::{Problem, ProblemCode, Query};
use futures_util::{Stream, stream};
use std::convert::Infallible;
use std::future::pending;
use tokio::sync::SemaphorePermit;
use tokio::sync::broadcast::error::RecvError;

/// The state of one open stream.
struct Reader {
    observer: Observer,
    after: u64,
    /// The first message, until it has been sent.
    first: Option<First>,
    packets: Option<Subscription>,
    has_replays: bool,
    /// How many user events in the last gap have not been sent yet. `after` is already the end of
    /// that gap. They stay in the journal, so that a slow reader keeps none in memory.
    unrecovered: u64,
    /// The sequence number after which they begin.
    recovered: u64,
}

/// The first message of a stream. It always has an id, so a client can resume even if it
/// disconnects before the first event.
enum First {
    /// An id without an event.
    Id,
    /// A `lagged` event, because the client's last id is from a previous run of the agent.
    Restarted,
}

pub(super) async fn stream(
    State(observer): State<Observer>,
    Query(query): Query<StreamQuery>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let permit = permit(&observer)?;
    let packets = (query.packets > 0).then(|| observer.subscribe(query.packets));
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let reader = Reader { has_replays: query.replay, ..Reader::new(observer, packets, last) };
    let events = stream::unfold((reader, permit), |(mut reader, permit)| async move {
        let event = reader.next().await?;
        Some((Ok(event), (reader, permit)))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

/// A permit for one open stream, which is released on drop.
pub struct StreamPermit(Observer);

/// Acquires a stream permit. Fails with 503 if the limit on open streams has been reached.
pub fn permit(observer: &Observer) -> Result<StreamPermit, Problem> {
    let detail = || format!("the limit of {} open streams has been reached", observer.streams.0);
    let free = observer.streams.1.try_acquire().map(SemaphorePermit::forget);
    free.map_err(|_| {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::TooManyStreams, detail())
    })?;
    Ok(StreamPermit(observer.clone()))
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.streams.1.add_permits(1);
    }
}

impl Reader {
    fn new(observer: Observer, packets: Option<Subscription>, last: Option<&str>) -> Reader {
        let newest = observer.journal.newest();
        let (after, first) = match last.and_then(parse) {
            None => (newest, First::Id),
            // A sequence number that was never issued is treated like one from a previous run.
            Some((session, number)) if session == observer.journal.session && number <= newest => {
                (number, First::Id)
            }
            Some(_) => (0, First::Restarted),
        };
        Reader {
            observer,
            after,
            first: Some(first),
            packets,
            has_replays: false,
            unrecovered: 0,
            recovered: 0,
        }
    }

    async fn next(&mut self) -> Option<Event> {
        let id = |reader: &Reader| reader.observer.journal.id(reader.after);
        match self.first.take() {
            Some(First::Id) => return Some(Event::default().id(id(self))),
            Some(First::Restarted) => {
                return Some(
                    event(&Activity {
                        gap: Gap { restarted: Some(true), ..Gap::default() },
                        ..Activity::new(ActivityKind::Lagged)
                    })
                    .id(id(self)),
                );
            }
            None => {}
        }
        loop {
            if self.unrecovered > 0 {
                return Some(self.recover());
            }
            let result = tokio::select! {
                biased;
                result = self.observer.journal.next(self.after) => result,
                event = next_sample(&mut self.packets) => return Some(event),
            };
            match result {
                ReadResult::Entry(entry) => {
                    self.after = entry.number;
                    if self.has_replays || !entry.is_replayed {
                        return Some(entry_event(id(self), &entry));
                    }
                }
                ReadResult::Lagged(count) => return Some(self.skip(count)),
                ReadResult::End => return None,
            }
        }
    }

    /// Skips entries that the journal has evicted, and returns the report of that gap.
    fn skip(&mut self, count: u64) -> Event {
        self.recovered = self.after;
        self.after += count;
        self.unrecovered = count;
        self.report_loss()
    }

    /// Reports the unrecovered entries of the gap that the journal does not keep for this reader.
    fn report_loss(&mut self) -> Event {
        let journal = &self.observer.journal;
        let (position, kept) = match journal.events_among(self.recovered + 1..=self.after) {
            Some((first, kept)) if self.has_replays => (first.number - 1, kept),
            _ => (self.after, 0),
        };
        let lost = std::mem::replace(&mut self.unrecovered, kept) - kept;
        event(&lagged(lost)).id(journal.id(position))
    }

    /// Returns the next user event in the gap, or a report that the journal has evicted it too.
    fn recover(&mut self) -> Event {
        let journal = &self.observer.journal;
        match journal.events_among(self.recovered + 1..=self.after) {
            Some((entry, kept)) if kept == self.unrecovered => {
                self.unrecovered -= 1;
                // The last one ends the gap, so that a client that resumes after it is not told of
                // the gap again.
                self.recovered = if kept == 1 { self.after } else { entry.number };
                entry_event(journal.id(self.recovered), &entry)
            }
            _ => self.report_loss(),
        }
    }
}

/// Waits for the next sample. Never completes if the stream has no subscription.
async fn next_sample(packets: &mut Option<Subscription>) -> Event {
    let Some(subscription) = packets else { return pending().await };
    match subscription.receiver.recv().await {
        Ok(sample) => Event::default().event(sample.0.as_str()).data(&sample.1),
        Err(RecvError::Lagged(n)) => {
            let mut activity = lagged(n);
            activity.gap.of = Some(Missed::Packets);
            event(&activity)
        }
        Err(RecvError::Closed) => pending().await,
    }
}

fn entry_event(id: String, entry: &Entry) -> Event {
    Event::default().id(id).event(entry.kind.as_str()).data(&entry.data)
}

fn event(activity: &Activity) -> Event {
    Event::default().event(activity.kind.as_str()).data(to_json(activity))
}

fn parse(id: &str) -> Option<(u64, u64)> {
    let (session, number) = id.split_once('.')?;
    Some((u64::from_str_radix(session, 16).ok()?, number.parse().ok()?))
}
