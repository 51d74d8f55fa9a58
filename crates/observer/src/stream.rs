//! `/v1/stream`: what happens, as server-sent events. An id is `session.number`; `Last-Event-ID` goes on after it. A stream
//! begins with the id of where it begins. With `?packets=RATE` packets on their way, too, which have no id.

use super::Observer;
use super::journal::{Entry, Found};
use super::packets::Claim;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit_http::{Problem, Query};
use futures_util::{Stream, stream};
use serde::Deserialize;
use serde_json::json;
use std::convert::Infallible;
use std::future::pending;
use tokio::sync::SemaphorePermit;
use tokio::sync::broadcast::error::RecvError;

/// Where a reader stands.
struct Reader {
    observer: Observer,
    after: u64,
    /// To be told first.
    first: Option<First>,
    packets: Option<Claim>,
}

/// How a stream begins. Either way with an id, from which a reader goes on whose connection breaks before the first event.
enum First {
    /// Only with that, which is no event.
    Id,
    /// What the reader last read is of another life of this agent.
    Restarted,
}

#[derive(Deserialize)]
pub(super) struct StreamQuery {
    /// So many packets a second of each watched node.
    #[serde(default)]
    packets: u32,
}

pub(super) async fn stream(
    State(observer): State<Observer>,
    Query(wanted): Query<StreamQuery>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let permit = permit(&observer)?;
    let packets = (wanted.packets > 0).then(|| observer.claim(wanted.packets));
    let reader = Reader::new(observer, packets, headers.get("last-event-id").and_then(|id| id.to_str().ok()));
    let events = stream::unfold((reader, permit), |(mut reader, permit)| async move {
        let event = reader.next().await?;
        Some((Ok(event), (reader, permit)))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

/// A place among the open streams, given back when dropped.
pub struct StreamPermit(Observer);

/// A place among them, if one is free.
pub fn permit(observer: &Observer) -> Result<StreamPermit, Problem> {
    let full = || format!("{} streams are open already", observer.streams.0);
    let free = observer.streams.1.try_acquire().map(SemaphorePermit::forget);
    free.map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too-many-streams", full()))?;
    Ok(StreamPermit(observer.clone()))
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.streams.1.add_permits(1);
    }
}

impl Reader {
    fn new(observer: Observer, packets: Option<Claim>, last: Option<&str>) -> Reader {
        let newest = observer.journal.newest();
        let (after, first) = match last.and_then(parse) {
            None => (newest, First::Id),
            // A number that was never given is as one of another life.
            Some((session, number)) if session == observer.journal.session && number <= newest => (number, First::Id),
            Some(_) => (0, First::Restarted),
        };
        Reader { observer, after, first: Some(first), packets }
    }

    async fn next(&mut self) -> Option<Event> {
        let id = |reader: &Reader| reader.observer.journal.id(reader.after);
        match self.first.take() {
            Some(First::Id) => return Some(Event::default().id(id(self))),
            Some(First::Restarted) => return Some(lagged(json!({ "kind": "lagged", "restarted": true })).id(id(self))),
            None => {}
        }
        let found = tokio::select! {
            biased;
            found = self.observer.journal.next(self.after) => found,
            event = passing(&mut self.packets) => return Some(event),
        };
        match found {
            Found::Entry(entry) => {
                self.after = entry.number;
                Some(told(id(self), &entry))
            }
            Found::Lagged(n) => {
                self.after += n;
                Some(lagged(json!({ "kind": "lagged", "missed": n })).id(id(self)))
            }
            Found::End => None,
        }
    }
}

/// The next packet; never for whoever asked for none.
async fn passing(packets: &mut Option<Claim>) -> Event {
    let Some(claim) = packets else { return pending().await };
    match claim.passing.recv().await {
        Ok(passing) => Event::default().event(passing.0).data(&passing.1),
        Err(RecvError::Lagged(n)) => lagged(json!({ "kind": "lagged", "missed": n, "of": "packets" })),
        Err(RecvError::Closed) => pending().await,
    }
}

fn told(id: String, entry: &Entry) -> Event {
    Event::default().id(id).event(entry.kind).data(&entry.data)
}

fn lagged(data: serde_json::Value) -> Event {
    Event::default().event("lagged").data(data.to_string())
}

fn parse(id: &str) -> Option<(u64, u64)> {
    let (session, number) = id.split_once('.')?;
    Some((u64::from_str_radix(session, 16).ok()?, number.parse().ok()?))
}
