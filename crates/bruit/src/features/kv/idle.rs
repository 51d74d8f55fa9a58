//! The watches that have read all changes. One scan of the journal wakes those that a write
//! concerns, so the others cost nothing.

use super::Cursor;
use crate::runtime::handle::CommandSender;
use crate::runtime::task::ControlMessage;
use crate::types::error::Stopped;
use bruit_node::Node;
use bruit_stacks::Stack;
use bruit_stacks::kv::Kv;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// The idle watches of a node. Clones share them.
#[derive(Clone, Default)]
pub(super) struct IdleWatches(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// No change up to here concerns a watch in `by_prefix`.
    scanned: Cursor,
    /// The watches that have not been woken.
    by_prefix: BTreeMap<Vec<u8>, BTreeSet<u64>>,
    wakers: BTreeMap<u64, Waker>,
    /// The others, each with the cursor at which it resumes.
    woken: BTreeMap<u64, Cursor>,
    /// The wakers to call once the lock is released.
    due: Vec<Waker>,
    next_id: u64,
    /// `None` before the first watch, and once the node has stopped.
    commands: Option<CommandSender<Stack>>,
    is_scan_queued: bool,
}

impl std::fmt::Debug for IdleWatches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdleWatches").finish_non_exhaustive()
    }
}

impl IdleWatches {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a watch that has read the journal to its end.
    pub(super) fn add(&self, kv: &Kv, prefix: Arc<str>, commands: CommandSender<Stack>) -> Idle {
        let mut state = self.state();
        state.scan(kv);
        state.commands = Some(commands);
        let id = state.next_id;
        state.next_id += 1;
        state.by_prefix.entry(prefix.as_bytes().into()).or_default().insert(id);
        unlock(state);
        Idle { watches: self.clone(), prefix, id }
    }

    /// Has the node's task scan the new changes.
    pub(super) fn on_change(&self) {
        let mut state = self.state();
        if state.by_prefix.is_empty() || state.is_scan_queued {
            return;
        }
        let Some(commands) = state.commands.clone() else { return };
        state.is_scan_queued = true;
        drop(state);
        let watches = self.clone();
        commands.send_detached(ControlMessage::Command(Box::new(
            move |node: &mut Node<Stack>, _| {
                let mut state = watches.state();
                state.is_scan_queued = false;
                if let Some(kv) = node.protocol().kv() {
                    state.scan(kv);
                }
                unlock(state);
            },
        )));
    }

    pub(super) fn on_stop(&self) {
        let mut state = self.state();
        state.commands = None;
        let wakers = std::mem::take(&mut state.wakers);
        state.due.extend(wakers.into_values());
        unlock(state);
    }
}

/// Calls the wakers without the lock, because an executor may poll or drop a watch from its waker.
fn unlock(mut state: MutexGuard<'_, State>) {
    let due = std::mem::take(&mut state.due);
    drop(state);
    for waker in due {
        waker.wake();
    }
}

impl State {
    fn scan(&mut self, kv: &Kv) {
        let end = kv.table().cursor();
        while self.scanned != end && !self.by_prefix.is_empty() {
            let found = kv.table().changes(self.scanned, "", 1);
            if found.gap {
                let all = std::mem::take(&mut self.by_prefix);
                self.wake(all.into_values().flatten());
            }
            for change in &found.changes {
                self.wake_prefixes_of(change.key().as_bytes());
            }
            self.scanned = found.next;
        }
        self.scanned = end;
    }

    /// Any prefix of `key` in the map is also a prefix of the last entry up to `key`.
    fn wake_prefixes_of(&mut self, mut key: &[u8]) {
        while let Some((last, _)) =
            self.by_prefix.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
        {
            key = &key[..last.iter().zip(key).take_while(|(a, b)| a == b).count()];
            let watches = self.by_prefix.remove(key);
            self.wake(watches.into_iter().flatten());
        }
    }

    fn wake(&mut self, watches: impl Iterator<Item = u64>) {
        for id in watches {
            self.woken.insert(id, self.scanned);
            self.due.extend(self.wakers.remove(&id));
        }
    }
}

/// The place of one watch among the [`IdleWatches`].
pub(super) struct Idle {
    watches: IdleWatches,
    prefix: Arc<str>,
    id: u64,
}

impl Idle {
    /// Returns a cursor up to which no further change concerns the watch.
    pub(super) fn cursor(&self) -> Cursor {
        let state = self.watches.state();
        state.woken.get(&self.id).copied().unwrap_or(state.scanned)
    }

    /// Polls for a change that concerns the watch, and returns the cursor before it.
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Result<Cursor, Stopped>> {
        let mut state = self.watches.state();
        if state.commands.is_none() {
            return Poll::Ready(Err(Stopped));
        }
        if let Some(cursor) = state.woken.get(&self.id) {
            return Poll::Ready(Ok(*cursor));
        }
        state.wakers.insert(self.id, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        let mut state = self.watches.state();
        state.wakers.remove(&self.id);
        state.woken.remove(&self.id);
        if let Some(watches) = state.by_prefix.get_mut(self.prefix.as_bytes())
            && watches.remove(&self.id)
            && watches.is_empty()
        {
            state.by_prefix.remove(self.prefix.as_bytes());
        }
    }
}
