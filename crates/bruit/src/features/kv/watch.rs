//! Watching a key prefix for changes.

use super::idle::Idle;
use super::{Cursor, Entry, MAX_VALUE, PAGE, PAGE_BYTES, Version, Waiters};
use crate::runtime::handle::CommandSender;
use crate::runtime::request::{ChangeWaiter, Request};
use crate::runtime::watch;
use crate::types::error::Stopped;
use bruit_stacks::Stack;
use bruit_stacks::kv::{Change, Kv};
use futures_core::Stream;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

/// How much a watch reads ahead if it [truncates](Watch::truncate) values.
const SMALL_PAGE_BYTES: usize = 8 << 10;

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
/// faster than the events are read, intermediate values may be skipped. A watch that waits
/// adds nothing to the cost of writes outside its prefix.
///
/// A watch reads nothing from a node that is not synced. It waits, and then delivers the changes
/// that it missed or a new snapshot.
#[must_use = "a watch does nothing unless it is polled"]
pub struct Watch {
    /// Not a [`Node`](crate::Node), which would keep the node running.
    commands: CommandSender<Stack>,
    waiters: Arc<Waiters>,
    changed: watch::Receiver<()>,
    change_waiter: ChangeWaiter,
    selection: Selection,
    /// Events that were read but not yet delivered, each with the cursor that is valid once it is.
    events: VecDeque<(WatchEvent, Cursor)>,
    /// The cursor after the last delivered event.
    delivered: Cursor,
    /// Where the next read begins.
    position: Position,
    wait: Option<Wait>,
    /// Whether `wait` has begun, because the caller has asked for more than `events` held.
    is_waiting: bool,
    request: Request<(Option<Page>, Option<Wait>)>,
}

/// What a watch waits for before its next read.
enum Wait {
    /// The node is not synced. `changed` is signalled when it may be.
    Sync,
    /// A change under its prefix.
    Change(Idle),
}

/// What a watch reads, and how much at a time.
#[derive(Clone)]
struct Selection {
    prefix: Arc<str>,
    max_value: usize,
    page_bytes: usize,
}

impl Selection {
    fn new(prefix: &str) -> Selection {
        Selection { prefix: prefix.into(), max_value: MAX_VALUE, page_bytes: PAGE_BYTES }
    }

    /// Returns whether a page may grow beyond `events` with this many bytes of keys and values.
    fn has_room(&self, events: usize, bytes: usize) -> bool {
        events < PAGE && events * size_of::<(WatchEvent, Cursor)>() + bytes < self.page_bytes
    }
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
        write!(f, "Watch({:?} from {})", self.selection.prefix, self.cursor())
    }
}

impl Watch {
    pub(super) fn new(
        commands: CommandSender<Stack>,
        waiters: Arc<Waiters>,
        prefix: &str,
        from: Cursor,
    ) -> Watch {
        Watch {
            commands,
            changed: waiters.changed.subscribe(),
            change_waiter: ChangeWaiter::default(),
            waiters,
            selection: Selection::new(prefix),
            events: VecDeque::new(),
            delivered: from,
            position: Position::Journal(from),
            wait: None,
            is_waiting: false,
            request: Request::default(),
        }
    }

    /// Cuts the values that are read from now on to `max_len` bytes, and reads only 8 KiB ahead
    /// instead of 1 MiB. This bounds the memory of a program with many watches.
    pub fn truncate(mut self, max_len: usize) -> Watch {
        self.selection.max_value = max_len;
        self.selection.page_bytes = SMALL_PAGE_BYTES;
        self
    }

    /// Returns the cursor after the last event that [`next`](Watch::next) returned. A watch that is
    /// opened there with [`watch_from`](super::Database::watch_from) misses nothing.
    ///
    /// During a snapshot this is `Cursor::default()`, which starts a new snapshot.
    pub fn cursor(&self) -> Cursor {
        match &self.wait {
            Some(Wait::Change(idle)) if self.is_waiting => idle.cursor(),
            _ => self.delivered,
        }
    }

    /// Waits for the next event. Returns `None` once the node has stopped.
    ///
    /// # Cancel safety
    /// No event is lost, and the watch makes progress however often this is cancelled.
    pub async fn next(&mut self) -> Option<WatchEvent> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Stopped>> {
        self.is_waiting = true;
        match &self.wait {
            Some(Wait::Sync) => ready!(self.change_waiter.poll(&self.changed, cx))?,
            Some(Wait::Change(idle)) => {
                self.delivered = ready!(idle.poll(cx))?;
                self.position = Position::Journal(self.delivered);
            }
            None => {}
        }
        self.wait = None;
        self.is_waiting = false;
        Poll::Ready(Ok(()))
    }

    fn request_page(&mut self) {
        self.changed.mark_unchanged();
        let position = self.position.clone();
        let selection = self.selection.clone();
        let waiters = Arc::clone(&self.waiters);
        let commands = self.commands.clone();
        self.request.send(&self.commands, move |stack: &Stack| {
            let Some(kv) = stack.kv() else { return (None, Some(Wait::Sync)) };
            let page = position.read(kv, &selection, waiters.syncs.load(Ordering::Relaxed));
            let wait = match &page {
                None => Some(Wait::Sync),
                Some(page) if page.more => None,
                Some(_) => Some(Wait::Change(waiters.idle.add(kv, selection.prefix, commands))),
            };
            (page, wait)
        });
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
            let Ok(()) = ready!(this.poll_wait(cx)) else { return Poll::Ready(None) };
            if !this.request.is_in_flight() {
                this.request_page();
            }
            let Ok((page, wait)) = ready!(this.request.poll_response(cx)) else {
                return Poll::Ready(None);
            };
            this.wait = wait;
            if let Some(page) = page {
                this.events = page.events;
                this.position = page.next;
            }
        }
    }

    /// The lower bound is the number of events that have been read ahead.
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.events.len(), None)
    }
}

impl Position {
    /// Reads one page, or nothing if the node is not synced.
    fn read(self, kv: &Kv, selection: &Selection, syncs: u64) -> Option<Page> {
        kv.store().check_readable().ok()?;
        Some(match self {
            Position::Journal(from) => {
                read_journal(kv, selection, from).unwrap_or_else(|| Snapshot::begin(kv, syncs))
            }
            // The node synced again in between, so the pages so far may lack keys that it had been
            // missing.
            Position::Snapshot(snapshot) if snapshot.syncs != syncs => Snapshot::begin(kv, syncs),
            Position::Snapshot(snapshot) => snapshot.read(kv, selection),
        })
    }
}

/// Reads all events that a watch at `cursor` would deliver now, and advances the cursor. Reads
/// nothing if the node is not synced.
#[cfg(feature = "testkit")]
pub(crate) fn read_all(kv: &Kv, prefix: &str, cursor: &mut Cursor) -> Vec<WatchEvent> {
    let mut all = Vec::new();
    let mut position = Position::Journal(*cursor);
    while let Some(Page { events, next, more }) = position.read(kv, &Selection::new(prefix), 0) {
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
fn read_journal(kv: &Kv, selection: &Selection, mut cursor: Cursor) -> Option<Page> {
    let mut events = VecDeque::new();
    let mut bytes = 0;
    let mut more = true;
    while more && selection.has_room(events.len(), bytes) {
        // One at a time, to learn the cursor of each.
        let found = kv.table().changes(cursor, &selection.prefix, 1);
        if found.gap {
            return None;
        }
        cursor = found.next;
        more = found.more;
        for change in found.changes {
            bytes += change.key().len();
            let event = match change {
                Change::Put(row) => {
                    let entry = Entry::truncated(kv, &row, selection.max_value);
                    bytes += entry.value.len();
                    WatchEvent::Put(entry)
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

    fn read(self, kv: &Kv, selection: &Selection) -> Page {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for row in kv.table().scan(&selection.prefix, self.after.as_deref()) {
            let entry = Entry::truncated(kv, row, selection.max_value);
            bytes += entry.key.len() + entry.value.len();
            entries.push(entry);
            if !selection.has_room(entries.len(), bytes) {
                break;
            }
        }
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
