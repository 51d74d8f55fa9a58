//! Watching a key prefix for changes.

use super::{Entry, PAGE, Place, Stamp, page};
use crate::handle::Orders;
use bruit_stacks::Full;
use bruit_stacks::kv::{Change, Kv};
use std::collections::VecDeque;
use tokio::sync::watch;

/// What a [`Watch`] tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A key has this value now.
    Put(Entry),
    /// A key is gone: deleted, or expired.
    Gone {
        /// Which.
        key: String,
        /// The version under which it is gone; that of the value, if it has expired.
        version: Stamp,
    },
    /// Some changes are not known any more: what follows is all that there is, as [`Seen::Put`]; what was there before and does not
    /// come is gone.
    Gap,
    /// All that there is has been told, and changes follow.
    Caught,
}

/// Changes of the database as they come: each key, deletions and expiries too. Of a key that changes faster than they are taken
/// maybe only the last.
#[must_use = "changes come by `next`"]
pub struct Watch {
    /// No [`Node`](crate::Node), which would run as long as this is held.
    orders: Orders<Full>,
    changed: watch::Receiver<()>,
    prefix: String,
    place: Place,
    seen: VecDeque<Seen>,
    /// After a gap: the last key of those that are told anew.
    again: Option<String>,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Watch({:?} from {})", self.prefix, self.place)
    }
}

impl Watch {
    pub(super) fn new(orders: Orders<Full>, changed: watch::Receiver<()>, prefix: &str, place: Place) -> Watch {
        Watch { orders, changed, prefix: prefix.into(), place, seen: VecDeque::new(), again: None }
    }

    /// Where to go on, for [`Database::watch`](super::Database::watch), once all that was told has been taken in.
    pub fn place(&self) -> Place {
        self.place
    }

    /// The next change; nothing when the node has stopped.
    ///
    /// Cancellation: nothing is lost.
    pub async fn next(&mut self) -> Option<Seen> {
        loop {
            if let Some(seen) = self.seen.pop_front() {
                return Some(seen);
            }
            self.changed.borrow_and_update();
            let more = match self.again.clone() {
                Some(after) => self.tell_all(after).await,
                None => self.tell_changes().await,
            };
            if !more? && self.seen.is_empty() {
                self.changed.changed().await.ok()?;
            }
        }
    }

    async fn look<R: Send + 'static>(&self, f: impl FnOnce(&Kv) -> R + Send + 'static) -> Option<R> {
        self.orders.order(move |node, _| node.protocol().kv().map(f)).await.ok()?
    }

    async fn tell_changes(&mut self) -> Option<bool> {
        let (place, prefix) = (self.place, self.prefix.clone());
        let (changes, seen) = self
            .look(move |kv| {
                let mut changes = kv.changes(place, &prefix, PAGE);
                let seen = std::mem::take(&mut changes.changes).into_iter().map(|change| match change {
                    Change::Put(row) => Seen::Put(Entry::new(kv, &row)),
                    Change::Gone(key, version) => Seen::Gone { key: key.into(), version },
                });
                let seen: VecDeque<Seen> = seen.collect();
                (changes, seen)
            })
            .await?;
        (self.seen, self.place) = (seen, changes.next);
        if changes.gap {
            self.seen.push_back(Seen::Gap);
            self.again = Some(String::new());
        }
        Some(changes.more || changes.gap)
    }

    async fn tell_all(&mut self, after: String) -> Option<bool> {
        let prefix = self.prefix.clone();
        let after = (!after.is_empty()).then_some(after);
        let rows = move |kv: &Kv| -> Vec<Entry> {
            page(kv.base().scan(&prefix, after.as_deref())).map(|row| Entry::new(kv, row)).collect()
        };
        let rows = self.look(rows).await?;
        self.again = rows.last().map(|row| row.key.clone());
        self.seen = rows.into_iter().map(Seen::Put).collect();
        if self.again.is_none() {
            self.seen.push_back(Seen::Caught);
        }
        Some(true)
    }
}
