//! Changes of the database as server-sent events. An event's id is the cursor from which a client
//! resumes.

use super::read::describe;
use crate::agent::Agent;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit::kv::{Cursor, MAX_VALUE, Watch, WatchEvent};
use bruit_api::kv::{self as api, WatchKind, WatchQuery};
use bruit_http::{Problem, Query};
use bruit_observer::{Names, StreamPermit};
use futures_util::{Stream, StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;

/// The state of one open stream.
struct Reader {
    agent: Arc<Agent>,
    watch: Watch,
    cut: usize,
    names: Names,
    _permit: StreamPermit,
}

pub(super) async fn watch(
    State(agent): State<Arc<Agent>>,
    Query(WatchQuery { prefix, from, cut }): Query<WatchQuery>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    // A browser reconnects with its original URL, so the header is the more recent of the two.
    let last = headers
        .get("last-event-id")
        .filter(|id| !id.is_empty())
        .map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let from = last.or(from).map(|cursor| {
        cursor.parse::<Cursor>().map_err(|why| Problem::bad_request(format!("{cursor:?}: {why}")))
    });
    let from = from.transpose()?;
    let permit = bruit_observer::permit(&agent.observer)?;
    // Fails like any read if the node is not synced.
    agent.node.kv().list(&prefix, None, 0).await?;
    let watch = agent.node.kv().watch(&prefix, from).await?;
    // An id without data lets a client resume even if its connection breaks before the first event.
    let start = Event::default().id(watch.cursor().to_string());
    let names = Names::of(&agent.node).await?;
    let reader = Reader { agent, watch, cut: cut.unwrap_or(MAX_VALUE), names, _permit: permit };
    let events =
        stream::unfold(reader, |mut reader| async move { Some((reader.next().await?, reader)) });
    Ok(Sse::new(stream::iter([start]).chain(events).map(Ok)).keep_alive(KeepAlive::default()))
}

impl Reader {
    async fn next(&mut self) -> Option<Event> {
        let change = self.watch.next().await?;
        let cursor = self.watch.cursor().to_string();
        let data = api::WatchEvent { place: cursor, ..self.describe(change).await? };
        Event::default().id(&data.place).event(data.kind.as_str()).json_data(&data).ok()
    }

    async fn describe(&mut self, change: WatchEvent) -> Option<api::WatchEvent> {
        let peers = match &change {
            WatchEvent::Put(entry) => [Some(entry.version.by), entry.via],
            WatchEvent::Gone { version, .. } => [Some(version.by), None],
            WatchEvent::Gap | WatchEvent::Caught => [None; 2],
        };
        for peer in peers.into_iter().flatten() {
            self.names.resolve(&self.agent.node, peer).await.ok()?;
        }
        let bare = |kind| api::WatchEvent { kind, ..Default::default() };
        Some(match change {
            WatchEvent::Put(entry) => api::WatchEvent::put(describe(&entry, self.cut, &self.names)),
            WatchEvent::Gone { key, version } => api::WatchEvent {
                key: Some(key),
                version: Some(version.to_string()),
                by: Some(self.names.name(version.by)),
                ..bare(WatchKind::Gone)
            },
            WatchEvent::Gap => bare(WatchKind::Gap),
            WatchEvent::Caught => bare(WatchKind::CaughtUp),
        })
    }
}
