//! Changes of the database as server-sent events. An event's id is the cursor from which a client
//! resumes.
//!
//! A stream reads only small values ahead. It takes a larger one from the store when the client is
//! ready for it, within the memory budget and together with the other streams that need it.

use super::compare;
use super::read::{SMALL_VALUE, Stored, describe, peers};
use crate::agent::Agent;
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bruit::PeerId;
use bruit::kv::{Cursor, MAX_VALUE, PURGE_WRITER, Version, Watch, WatchEvent};
use bruit::stacks::Stack;
use bruit::stacks::kv::{Change, CopyOrigin, Kv};
use bruit_api::kv::{self as api, WatchKind, WatchQuery};
use bruit_api::mirror::Replica;
use bruit_dashboard::{Names, StreamPermit};
use bruit_http::{Caller, Problem, ProblemCode, Query, Rendered, Room};
use futures_util::{Stream, StreamExt, stream};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// An idle stream sends its cursor this often, which advances with the changes of other keys.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// A stream that waits for memory sends a comment this often. Its cursor is ahead of its events.
const BUSY_INTERVAL: Duration = Duration::from_secs(16);
/// An open stream cannot be answered with 429, so it asks for memory again after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of one open stream.
struct Reader {
    agent: Arc<Agent>,
    prefix: String,
    omitted: Omitted,
    watch: Watch,
    cut: usize,
    /// The names in the last event, which the next one usually has too.
    names: Names,
    /// The last statement about the replica, if the client has asked for them.
    replica: Option<Replica>,
    /// Whether events were read since it was checked. Those that are read together need one check.
    is_unchecked: bool,
    /// Whether a gap has ended the stream. A client that asks for statements about the replica
    /// compares digests after a gap, and does not need all keys.
    has_ended: bool,
    _permit: StreamPermit,
}

/// The changes under its prefix that a stream leaves out.
#[derive(Clone, Debug, Default)]
struct Omitted {
    /// One on each line.
    prefixes: String,
    copies: bool,
}

impl Omitted {
    fn contains(&self, event: &WatchEvent) -> bool {
        let (key, version) = match event {
            WatchEvent::Put(entry) => (&entry.key, entry.version),
            WatchEvent::Gone { key, version } => (key, *version),
            WatchEvent::Gap | WatchEvent::Caught => return false,
        };
        (self.copies && CopyOrigin::of_writer(version.by).is_some())
            || self.prefixes.lines().any(|prefix| key.starts_with(prefix))
    }
}

pub(super) async fn watch(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(WatchQuery { prefix, from, cut, replica, except, own }): Query<WatchQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    caller.require_readable(&prefix)?;
    // A browser reconnects with its original URL, so the header is the more recent of the two.
    let last = headers
        .get("last-event-id")
        .filter(|id| !id.is_empty())
        .map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let from = last.or(from).map(|cursor| {
        cursor.parse::<Cursor>().map_err(|why| Problem::bad_request(format!("{cursor:?}: {why}")))
    });
    let from = from.transpose()?;
    let permit = bruit_dashboard::permit(&agent.observer)?;
    // Fails like any read if the node is not synced.
    agent.node.kv().list(&prefix, None, 0).await?;
    let watch = open(&agent, &prefix, from).await?;
    let cut = cut.unwrap_or(MAX_VALUE);
    let replica = replica.then(Replica::default);
    let names = Names::default();
    let omitted = Omitted { prefixes: except, copies: own };
    let mut reader = Reader {
        agent,
        prefix,
        omitted,
        watch,
        cut,
        names,
        replica,
        is_unchecked: false,
        has_ended: false,
        _permit: permit,
    };
    // This lets a client resume even if its connection breaks before the first change.
    let start = reader.keep_alive().await?;
    let events =
        stream::unfold(reader, |mut reader| async move { Some((reader.next().await?, reader)) });
    let frames = stream::unfold(Box::pin(events), |mut events| async move {
        let next = timeout(BUSY_INTERVAL, events.next()).await;
        Some((next.unwrap_or(Some(Bytes::from_static(b":\n\n")))?, events))
    });
    let body = Body::from_stream(stream::iter([start]).chain(frames).map(Ok::<_, Infallible>));
    let headers =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, body).into_response())
}

async fn open(agent: &Agent, prefix: &str, from: Option<Cursor>) -> Result<Watch, Problem> {
    let from = match from {
        Some(cursor) => cursor,
        None => agent.node.kv().cursor().await?,
    };
    Ok(agent.node.kv().watch_from(prefix, from)?.truncate(SMALL_VALUE + 1))
}

impl Reader {
    /// Returns a frame with the current cursor, and a statement if the client wants them.
    async fn keep_alive(&mut self) -> Result<Bytes, Problem> {
        let cursor = self.watch.cursor();
        Ok(match &mut self.replica {
            Some(stated) => {
                *stated = compare::replica(&self.agent).await?;
                encode_replica(stated, cursor).into()
            }
            None => format!("id: {cursor}\n\n").into(),
        })
    }

    /// Returns the next event, after a statement if the replica is not as last stated.
    async fn next(&mut self) -> Option<Bytes> {
        if self.has_ended {
            return None;
        }
        let before = self.watch.cursor();
        let frame = self.next_frame().await?;
        let is_unchecked = std::mem::take(&mut self.is_unchecked);
        let (Some(stated), true) = (&mut self.replica, is_unchecked) else { return Some(frame) };
        let current = compare::replica(&self.agent).await.ok()?;
        if current == *stated {
            return Some(frame);
        }
        *stated = current;
        Some([&encode_replica(stated, before), &*frame].concat().into())
    }

    async fn next_frame(&mut self) -> Option<Bytes> {
        let keep_alive_at = Instant::now() + KEEP_ALIVE_INTERVAL;
        loop {
            self.is_unchecked |= self.watch.size_hint().0 == 0;
            let Ok(event) = timeout_at(keep_alive_at, self.watch.next()).await else {
                return self.keep_alive().await.ok();
            };
            let event = event?;
            if self.omitted.contains(&event) {
                continue;
            }
            self.has_ended = self.replica.is_some() && matches!(event, WatchEvent::Gap);
            let cursor = self.watch.cursor();
            let put = match event {
                WatchEvent::Put(entry) if entry.value.len() > SMALL_VALUE => LargePut {
                    prefix: self.prefix.clone(),
                    omitted: self.omitted.clone(),
                    key: entry.key,
                    version: entry.version,
                    cursor,
                    cut: self.cut,
                },
                event => return self.encode_small(event, cursor).await.ok(),
            };
            let frame = Box::pin(put.fetch(&self.agent)).await.ok()?;
            let Some(sent) = cursor_of(&frame) else { continue };
            if sent != cursor {
                self.watch = open(&self.agent, &self.prefix, Some(sent)).await.ok()?;
            }
            return Some(frame);
        }
    }

    async fn encode_small(&mut self, event: WatchEvent, cursor: Cursor) -> Result<Bytes, Problem> {
        let ids = named_in(&event);
        if !ids.iter().all(|id| self.names.contains(*id)) {
            self.names = self.agent.names.find(&self.agent.node, ids).await?;
        }
        Ok(encode(event, cursor, self.cut, &self.names).into())
    }
}

/// A put whose value the watch has truncated.
#[derive(Clone, Debug)]
struct LargePut {
    prefix: String,
    omitted: Omitted,
    key: String,
    version: Version,
    cursor: Cursor,
    cut: usize,
}

impl LargePut {
    /// Returns the encoded event that [`read`](Self::read) finds, or no bytes.
    async fn fetch(&self, agent: &Agent) -> Result<Bytes, Problem> {
        let key = format!("kv-event {self:?}");
        loop {
            match agent.http.budget.coalesce(&key, |room| self.render(agent, room)).await {
                Err(problem) if *problem.code() == ProblemCode::Busy => sleep(RETRY_INTERVAL).await,
                result => return Ok(result?.body),
            }
        }
    }

    async fn render(&self, agent: &Agent, room: Room) -> Result<Rendered, Problem> {
        let put = self.clone();
        let found = agent.node.handle().inspect(move |stack: &Stack| put.read(stack.kv()?)).await?;
        let mut frame = Vec::new();
        if let Some((event, cursor)) = found {
            let names = agent.names.find(&agent.node, named_in(&event)).await?;
            frame = encode(event, cursor, self.cut, &names);
        }
        Ok(Rendered { body: room.hold(frame)?, tag: 0 })
    }

    /// Reads the whole put. If it has been superseded, a snapshot takes the key's current value,
    /// and otherwise the next change takes its place: changes stay in order, and the stream makes
    /// progress however often the key is written.
    fn read(&self, kv: &Kv) -> Option<(WatchEvent, Cursor)> {
        let is_snapshot = self.cursor == Cursor::default();
        let row = kv.table().row(&self.key);
        if is_snapshot || row.is_some_and(|row| row.version() == self.version) {
            return Some((WatchEvent::Put(Stored::of(kv, row?).copy(MAX_VALUE)), self.cursor));
        }
        kv.store().check_readable().ok()?;
        let mut found = kv.table().changes(self.cursor, &self.prefix, 1);
        let event = match found.changes.pop()? {
            Change::Put(row) => WatchEvent::Put(Stored::of(kv, &row).copy(MAX_VALUE)),
            Change::Gone(key, version) => WatchEvent::Gone { key: key.into(), version },
        };
        (!self.omitted.contains(&event)).then_some((event, found.next))
    }
}

fn named_in(event: &WatchEvent) -> BTreeSet<PeerId> {
    match event {
        WatchEvent::Put(entry) => peers(entry).collect(),
        WatchEvent::Gone { version, .. } => [version.by].into(),
        WatchEvent::Gap | WatchEvent::Caught => BTreeSet::new(),
    }
}

/// Encodes a server-sent event. Streams could not share one of axum's.
fn encode(event: WatchEvent, cursor: Cursor, cut: usize, names: &Names) -> Vec<u8> {
    let bare = |kind| api::WatchEvent { kind, ..Default::default() };
    let data = match event {
        WatchEvent::Put(entry) => api::WatchEvent::put(describe(&entry, cut, names)),
        WatchEvent::Gone { key, version } => api::WatchEvent {
            key: Some(key),
            version: Some(version.to_string()),
            by: Some(if version.by == PURGE_WRITER {
                "(purge)".into()
            } else {
                names.name(version.by)
            }),
            ..bare(WatchKind::Gone)
        },
        WatchEvent::Gap => bare(WatchKind::Gap),
        WatchEvent::Caught => bare(WatchKind::CaughtUp),
    };
    frame(data, cursor)
}

fn encode_replica(replica: &Replica, cursor: Cursor) -> Vec<u8> {
    let replica = Some(replica.clone());
    frame(api::WatchEvent { kind: WatchKind::Replica, replica, ..Default::default() }, cursor)
}

fn frame(mut data: api::WatchEvent, cursor: Cursor) -> Vec<u8> {
    data.place = cursor.to_string();
    let mut frame = format!("id: {cursor}\nevent: {}\ndata: ", data.kind.as_str()).into_bytes();
    serde_json::to_writer(&mut frame, &data).expect("plain data serializes to JSON");
    frame.extend(b"\n\n");
    frame
}

/// Returns the id of an event that [`encode`] has written.
fn cursor_of(frame: &[u8]) -> Option<Cursor> {
    let id = frame.strip_prefix(b"id: ")?.split(|byte| *byte == b'\n').next()?;
    std::str::from_utf8(id).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_superseded_put_gives_way_to_the_next_change() {
        let config = bruit::kv::Config::default();
        let node = bruit::Node::bind("127.0.0.1:0").kv(config).start().await.unwrap();
        node.kv().ready(Duration::from_secs(60)).await.unwrap();
        let mut watch = node.kv().watch_from("", node.kv().cursor().await.unwrap()).unwrap();
        node.kv().put("a", "first").await.unwrap();
        let Some(WatchEvent::Put(entry)) = watch.next().await else { panic!("expected a put") };
        let read = async |cursor| {
            let version = entry.version;
            let omitted = Omitted::default();
            let put = LargePut {
                prefix: String::new(),
                omitted,
                key: "a".into(),
                version,
                cursor,
                cut: 9,
            };
            let found = node.handle().inspect(move |stack| put.read(stack.kv()?)).await.unwrap();
            let frame = found.map(|(event, cursor)| encode(event, cursor, 9, &Names::default()));
            String::from_utf8(frame.unwrap_or_default()).unwrap()
        };
        assert!(read(watch.cursor()).await.contains("first"));
        node.kv().put("b", "second").await.unwrap();
        node.kv().put("a", "third").await.unwrap();
        let next = read(watch.cursor()).await;
        watch.next().await.unwrap();
        assert!(next.contains("second"), "{next}");
        assert_eq!(cursor_of(next.as_bytes()), Some(watch.cursor()));

        assert!(read(Cursor::default()).await.contains("third"));
        node.kv().delete("a").await.unwrap();
        assert_eq!(read(Cursor::default()).await, "");
    }
}
