//! Each change of the database, as server-sent events. An id is a place, from which a reader goes on; what it had maybe not read
//! comes again.

use super::told;
use crate::agent::Agent;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit::kv::{MAX_VALUE, Place, Seen, Watch};
use bruit_http::{Problem, Query};
use bruit_observer::{Names, StreamPermit};
use futures_util::{FutureExt, Stream, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct WatchQuery {
    #[serde(default)]
    prefix: String,
    from: Option<String>,
    cut: Option<usize>,
}

/// What it holds for as long as somebody reads.
struct Reader {
    agent: Arc<Agent>,
    watch: Watch,
    most: usize,
    names: Names,
    /// What comes next, if it is known already.
    held: Option<Seen>,
    /// All before this place was told.
    place: Place,
    /// Whether all that there is is being told, after a gap.
    anew: bool,
    begun: bool,
    _seat: StreamPermit,
}

pub(in crate::api) async fn watch(
    State(agent): State<Arc<Agent>>,
    Query(wanted): Query<WatchQuery>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let WatchQuery { prefix, from, cut } = wanted;
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok()).map(str::to_owned);
    let from = last.or(from).map(|place| place.parse::<Place>().map_err(|why| Problem::bad(format!("{place:?}: {why}"))));
    let seat = bruit_observer::permit(&agent.observer)?;
    let watch = agent.node.kv().watch(&prefix, from.transpose()?).await?;
    let (place, most) = (watch.place(), cut.unwrap_or(MAX_VALUE));
    let names = Names::of(&agent.node).await?;
    let reader = Reader { agent, watch, most, names, held: None, place, anew: false, begun: false, _seat: seat };
    let events = stream::unfold(reader, |mut reader| async move {
        let event = reader.next().await?;
        Some((Ok(event), reader))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

impl Reader {
    async fn next(&mut self) -> Option<Event> {
        // An id alone is no event, and all that a reader needs whose connection breaks before the first one.
        if !std::mem::replace(&mut self.begun, true) {
            return Some(Event::default().id(self.place.to_string()));
        }
        let seen = match self.held.take() {
            Some(seen) => seen,
            None => self.watch.next().await?,
        };
        match seen {
            Seen::Gap => self.anew = true,
            Seen::Caught => self.anew = false,
            Seen::Put(_) | Seen::Gone { .. } => {}
        }
        // The watch's own place is behind all that it has taken up, of which there may be more to tell.
        self.held = self.watch.next().now_or_never().flatten();
        if self.held.is_none() && !self.anew {
            self.place = self.watch.place();
        }
        let (kind, mut data) = self.describe(seen).await?;
        bruit_observer::merge(&mut data, json!({ "kind": kind, "place": self.place.to_string() }));
        Some(Event::default().id(self.place.to_string()).event(kind).data(data.to_string()))
    }

    async fn describe(&mut self, seen: Seen) -> Option<(&'static str, Value)> {
        let peers = match &seen {
            Seen::Put(entry) => [Some(entry.version.by), entry.via],
            Seen::Gone { version, .. } => [Some(version.by), None],
            Seen::Gap | Seen::Caught => [None; 2],
        };
        for peer in peers.into_iter().flatten() {
            self.names.learn(&self.agent.node, peer).await.ok()?;
        }
        Some(match seen {
            Seen::Put(entry) => ("put", told(&entry, self.most, &self.names)),
            Seen::Gone { key, version } => {
                ("gone", json!({ "key": key, "version": version.to_string(), "by": self.names.name(version.by) }))
            }
            Seen::Gap => ("gap", json!({})),
            Seen::Caught => ("caught", json!({})),
        })
    }
}
