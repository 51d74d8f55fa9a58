//! Watching a key prefix for changes.

use super::{Cursor, Entry, PAGE, PAGE_BYTES, Version, Waiters, page};
use crate::runtime::handle::CommandSender;
use crate::runtime::request::{ChangeWaiter, Request};
use crate::runtime::watch;
use crate::types::error::Stopped;
use bruit_stacks::Full;
use bruit_stacks::kv::{Change, Kv};
use futures_core::Stream;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

/// An event of a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum WatchEvent {
    /// A key has a new value.
    Put(Entry),
    /// A key was deleted or has expired.
    #[cfg_attr(feature = "serde", serde(rename = "deleted"))]
    Gone {
        /// The key.
        key: String,
        /// The version of the delete, or of the value if it expired.
        version: Version,
    },
    /// A snapshot begins, because the changes since the cursor are no longer known. Every key
    /// follows as a [`WatchEvent::Put`]; a key that does not is gone. Another `Gap` before
    /// [`WatchEvent::Caught`] restarts the snapshot.
    Gap,
    /// The snapshot is complete, and changes follow.
    #[cfg_attr(feature = "serde", serde(rename = "caught_up"))]
    Caught,
}

/// A [`Stream`] of the changes under a key prefix, including deletes and expiries. If a key changes
/// faster than the events are read, intermediate values may be skipped.
///
/// A watch reads nothing from a node that is not synced. It waits, and then delivers the changes
/// that it missed or a new snapshot.
#[must_use = "a watch does nothing unless it is polled"]
pub struct Watch {
    /// Not a [`Node`](crate::Node), which would keep the node running.
    commands: CommandSender<Full>,
    waiters: Arc<Waiters>,
    changed: watch::Receiver<()>,
    change_waiter: ChangeWaiter,
    prefix: Arc<str>,
    /// Events that were read but not yet delivered, each with the cursor that is valid once it is.
    events: VecDeque<(WatchEvent, Cursor)>,
    /// The cursor after the last delivered event.
    delivered: Cursor,
    /// Where the next read begins.
    position: Position,
    /// Whether there is nothing to read until `changed` is signalled.
    idle: bool,
    request: Request<Option<Page>>,
}

/// Where a watch reads next.
#[derive(Clone)]
enum Position {
    /// In the journal of recent changes.
    Journal(Cursor),
    Snapshot(Snapshot),
}

/// A snapshot in progress.
#[derive(Clone)]
struct Snapshot {
    /// The end of the journal when the snapshot began. Changes from there on follow the snapshot.
    began: Cursor,
    /// How often the node had become synced by then.
    syncs: u64,
    /// The last key that was read.
    after: Option<String>,
}

/// The result of one read.
struct Page {
    events: VecDeque<(WatchEvent, Cursor)>,
    next: Position,
    /// Whether another read would return more right away.
    more: bool,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Watch({:?} from {})", self.prefix, self.delivered)
    }
}

impl Watch {
    pub(super) fn new(
        commands: CommandSender<Full>,
        waiters: Arc<Waiters>,
        prefix: &str,
        from: Cursor,
    ) -> Watch {
        Watch {
            commands,
            changed: waiters.changed.subscribe(),
            change_waiter: ChangeWaiter::default(),
            waiters,
            prefix: prefix.into(),
            events: VecDeque::new(),
            delivered: from,
            position: Position::Journal(from),
            idle: false,
            request: Request::default(),
        }
    }

    /// Returns the cursor after the last event that [`next`](Watch::next) returned. A watch that is
    /// opened there with [`Database::watch`](super::Database::watch) misses nothing.
    ///
    /// During a snapshot this is `Cursor::default()`, which starts a new snapshot.
    pub fn cursor(&self) -> Cursor {
        self.delivered
    }

    /// Waits for the next event. Returns `None` once the node has stopped.
    ///
    /// # Cancel safety
    /// No event is lost, and the watch makes progress however often this is cancelled.
    pub async fn next(&mut self) -> Option<WatchEvent> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Watch {
    type Item = WatchEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<WatchEvent>> {
        let this = self.get_mut();
        loop {
            if let Some((event, cursor)) = this.events.pop_front() {
                this.delivered = cursor;
                return Poll::Ready(Some(event));
            }
            if let Position::Journal(cursor) = this.position {
                // Skips the changes of other prefixes.
                this.delivered = cursor;
            }
            if this.idle {
                let Ok(()) = ready!(this.change_waiter.poll(&this.changed, cx)) else {
                    return Poll::Ready(None);
                };
                this.idle = false;
            }
            if !this.request.is_in_flight() {
                this.changed.mark_unchanged();
                let position = this.position.clone();
                let prefix = Arc::clone(&this.prefix);
                let waiters = Arc::clone(&this.waiters);
                let read = move |full: &Full| {
                    position.read(full.kv()?, &prefix, waiters.syncs.load(Ordering::Relaxed))
                };
                this.request.send(&this.commands, read);
            }
            match ready!(this.request.poll_response(cx)) {
                Ok(Some(Page { events, next, more })) => {
                    this.events = events;
                    this.position = next;
                    this.idle = !more;
                }
                Ok(None) => this.idle = true,
                Err(Stopped) => return Poll::Ready(None),
            }
        }
    }
}

impl Position {
    /// Reads one page, or nothing if the node is not synced.
    fn read(self, kv: &Kv, prefix: &str, syncs: u64) -> Option<Page> {
        kv.check_readable().ok()?;
        Some(match self {
            Position::Journal(from) => {
                read_journal(kv, prefix, from).unwrap_or_else(|| Snapshot::begin(kv, syncs))
            }
            // The node synced again in between, so the pages so far may lack keys that it had been
            // missing.
            Position::Snapshot(snapshot) if snapshot.syncs != syncs => Snapshot::begin(kv, syncs),
            Position::Snapshot(snapshot) => snapshot.read(kv, prefix),
        })
    }
}

/// Reads all events that a watch at `cursor` would deliver now, and advances the cursor. Reads
/// nothing if the node is not synced.
#[cfg(feature = "testkit")]
pub(crate) fn read_all(kv: &Kv, prefix: &str, cursor: &mut Cursor) -> Vec<WatchEvent> {
    let mut all = Vec::new();
    let mut position = Position::Journal(*cursor);
    while let Some(Page { events, next, more }) = position.read(kv, prefix, 0) {
        all.extend(events.into_iter().map(|(event, _)| event));
        if let (Position::Journal(end), false) = (&next, more) {
            *cursor = *end;
            break;
        }
        position = next;
    }
    all
}

/// The changes after `cursor`, or `None` if the journal no longer has them.
fn read_journal(kv: &Kv, prefix: &str, mut cursor: Cursor) -> Option<Page> {
    let mut events = VecDeque::new();
    let mut bytes = 0;
    let mut more = true;
    while more && events.len() < PAGE && bytes < PAGE_BYTES {
        // One at a time, to learn the cursor of each.
        let found = kv.changes(cursor, prefix, 1);
        if found.gap {
            return None;
        }
        cursor = found.next;
        more = found.more;
        for change in found.changes {
            let event = match change {
                Change::Put(row) => {
                    bytes += row.value().len();
                    WatchEvent::Put(Entry::new(kv, &row))
                }
                Change::Gone(key, version) => WatchEvent::Gone { key: key.into(), version },
            };
            events.push_back((event, cursor));
        }
    }
    Some(Page { events, next: Position::Journal(cursor), more })
}

impl Snapshot {
    fn begin(kv: &Kv, syncs: u64) -> Page {
        let next = Position::Snapshot(Snapshot { began: kv.table().cursor(), syncs, after: None });
        Page { events: [(WatchEvent::Gap, Cursor::default())].into(), next, more: true }
    }

    fn read(self, kv: &Kv, prefix: &str) -> Page {
        let entries: Vec<Entry> = page(kv.table().scan(prefix, self.after.as_deref()))
            .map(|row| Entry::new(kv, row))
            .collect();
        let Some(last) = entries.last() else {
            return Page {
                events: [(WatchEvent::Caught, self.began)].into(),
                next: Position::Journal(self.began),
                more: true,
            };
        };
        let next = Position::Snapshot(Snapshot { after: Some(last.key.clone()), ..self });
        Page {
            events: entries
                .into_iter()
                .map(|entry| (WatchEvent::Put(entry), Cursor::default()))
                .collect(),
            next,
            more: true,
        }
    }
}
