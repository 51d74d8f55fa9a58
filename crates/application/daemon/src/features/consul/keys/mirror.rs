//! The replica's keys with their indexes.
//!
//! The mirror follows the replica's journal, so it numbers writes, expiries and repairs alike, in
//! the order in which this agent applied them. It shares the replica's rows, and adds about 30
//! bytes for each key.

use super::counter::{MAX_INDEX, random_start};
use super::deletions::Deletions;
use crate::features::consul::interest::{END, Interest, Subscriptions};
use bruit::kv::{Cursor, PAGE};
use bruit::stacks::Stack;
use bruit::stacks::kv::{Change, KeyIndex, Row};
use bruit::{CallError, Node};
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// A row with its indexes.
pub(super) struct Indexed {
    pub(super) row: Row,
    pub(super) created: u32,
    pub(super) modified: u32,
}

impl AsRef<Row> for Indexed {
    fn as_ref(&self) -> &Row {
        &self.row
    }
}

/// How far the mirror has read the replica.
#[derive(Clone, Default)]
struct Position {
    cursor: Option<Cursor>,
    /// At first, and after a gap in the journal, all keys are compared page by page. This is the
    /// key after which that continues.
    scan_after: Option<String>,
}

/// What one visit to the node's task reads.
struct Update {
    changes: Vec<Change>,
    cursor: Cursor,
    page: Option<Page>,
}

struct Page {
    after: String,
    rows: Vec<Row>,
}

impl Position {
    /// Reads the whole rest of the journal, so that writers cannot outrun the mirror.
    fn read(self, stack: &Stack) -> Result<Update, CallError> {
        let kv = stack.kv().ok_or(CallError::NoKv)?;
        kv.store().check_readable()?;
        let end = kv.table().cursor();
        let mut cursor = self.cursor;
        let mut changes = Vec::new();
        while let Some(from) = cursor.filter(|from| *from != end) {
            let found = kv.table().changes(from, "", usize::MAX);
            changes.extend(found.changes);
            cursor = (!found.gap).then_some(found.next);
        }
        let after = if cursor.is_some() { self.scan_after } else { Some(String::new()) };
        let page = after.map(|after| {
            // The scan loads the rows into the cache, several at a time. An atomic clone in the
            // same loop would wait for each of them in turn.
            let rows = Vec::from_iter(kv.table().scan("", Some(&after)).take(PAGE));
            let rows = rows.into_iter().cloned().collect();
            Page { after, rows }
        });
        Ok(Update { changes, cursor: end, page })
    }
}

pub(super) struct Mirror {
    rows: KeyIndex<Indexed>,
    deletions: Deletions,
    position: Position,
    /// The index of a key that has not existed since the start.
    first: u32,
    latest: u32,
}

impl Mirror {
    pub(super) fn new(first: u32) -> Mirror {
        Mirror {
            rows: KeyIndex::default(),
            deletions: Deletions::default(),
            position: Position::default(),
            first,
            latest: first,
        }
    }

    /// Returns the index of the last change.
    pub(super) fn latest(&self) -> u32 {
        self.latest
    }

    pub(super) fn cursor(&self) -> Cursor {
        self.position.cursor.unwrap_or_default()
    }

    pub(super) fn get(&self, key: &str) -> Option<&Indexed> {
        self.rows.get(key.as_bytes())
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Rows<'_> {
        Box::new(self.rows.range(from, to))
    }

    pub(super) fn select(&self, interest: &Interest) -> Rows<'_> {
        match interest.bytes() {
            [key @ .., END] => self.range(Included(key), Included(key)),
            prefix => self.range(Included(prefix), Excluded(&[prefix, &[END]].concat())),
        }
    }

    /// Returns the rows below `prefix` that follow those below the longer prefix `skipped`.
    pub(super) fn select_after(&self, prefix: &str, skipped: &str) -> Rows<'_> {
        let [from, to] = [skipped, prefix].map(Interest::name);
        self.range(Included(from.bytes()), Excluded(to.bytes()))
    }

    /// Returns the index of the last change that concerns the interest.
    pub(super) fn index(&self, interest: &Interest) -> u32 {
        if *interest == Interest::ALL {
            return self.latest;
        }
        match (interest.bytes(), self.select(interest).map(|found| found.modified).max()) {
            // Some clients wait with a key's `ModifyIndex` instead of the header.
            ([.., END], Some(modified)) => modified,
            (_, modified) => modified.max(self.deletions.latest(interest)).unwrap_or(self.first),
        }
    }

    /// Applies all that the replica has applied so far, and wakes the requests that it concerns.
    /// If this is cancelled, the next call continues.
    pub(super) async fn catch_up(
        &mut self,
        node: &Node,
        waiting: &Subscriptions,
    ) -> Result<(), CallError> {
        loop {
            let position = self.position.clone();
            let update = node.handle().inspect(move |stack| position.read(stack)).await??;
            if self.latest as usize + update.changes.len() >= MAX_INDEX as usize {
                *self = Mirror::new(random_start());
                waiting.wake_all();
                continue;
            }
            for change in update.changes {
                self.apply(change, self.latest + 1, waiting);
            }
            let scan_after = update.page.and_then(|page| self.compare(page, waiting));
            self.position = Position { cursor: Some(update.cursor), scan_after };
            if self.position.scan_after.is_none() {
                return Ok(());
            }
        }
    }

    /// Applies the differences from a page as one change. Returns its last key if more may follow.
    fn compare(&mut self, Page { after, rows }: Page, waiting: &Subscriptions) -> Option<String> {
        let last = rows.get(PAGE - 1).map(|row| row.key().to_owned());
        let end = last.as_ref().map_or(Unbounded, |last| Included(last.as_bytes()));
        let index = self.latest + 1;
        // In the first scan, all keys are new.
        if self.range(Excluded(after.as_bytes()), end).next().is_none() {
            if !rows.is_empty() {
                self.latest = index;
            }
            if !waiting.is_empty() {
                for row in &rows {
                    waiting.wake(row.key());
                }
            }
            let indexed = |row| Indexed { row, created: index, modified: index };
            self.rows.insert_run(rows.into_iter().map(indexed));
            return last;
        }
        let gone: Vec<Change> = self
            .range(Excluded(after.as_bytes()), end)
            .filter(|old| rows.binary_search_by_key(&old.row.key_bytes(), Row::key_bytes).is_err())
            .map(|old| Change::Gone(old.row.key().into(), old.row.version()))
            .collect();
        for change in gone.into_iter().chain(rows.into_iter().map(Change::Put)) {
            self.apply(change, index, waiting);
        }
        last
    }

    fn apply(&mut self, change: Change, index: u32, waiting: &Subscriptions) {
        match &change {
            Change::Put(row) => {
                let old = self.get(row.key());
                let created = old.map_or(index, |old| old.created);
                // As in Consul, a write of the same value is no change.
                let same = old.filter(|old| old.row.value() == row.value());
                let modified = same.map_or(index, |old| old.modified);
                self.rows.replace(Indexed { row: row.clone(), created, modified });
                if modified != index {
                    return;
                }
            }
            Change::Gone(key, _) => {
                self.rows.remove(key.as_bytes());
                self.deletions.record(key, index);
            }
        }
        self.latest = index;
        waiting.wake(change.key());
    }
}

pub(super) type Rows<'a> = Box<dyn Iterator<Item = &'a Indexed> + Send + 'a>;

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::kv::{Config, Write};
    use futures_util::FutureExt;
    use std::time::Duration;

    async fn node() -> Node {
        let node = Node::bind("127.0.0.1:0").kv(Config::default()).start().await.unwrap();
        node.kv().ready(Duration::from_secs(600)).await.unwrap();
        node
    }

    /// A merge of databases and an overflow of the journal both leave such a gap.
    #[tokio::test]
    async fn after_a_gap_only_the_keys_that_differ_get_new_indexes() {
        let node = node().await;
        let keys = Vec::from_iter((0..2 * PAGE).map(|number| format!("{number:04}")));
        for batch in keys.chunks(100) {
            let write = batch.iter().fold(Write::new(), |write, key| write.put(key, "old"));
            node.kv().write(write).await.unwrap();
        }
        let waiting = Subscriptions::default();
        let mut mirror = Mirror::new(1);
        mirror.catch_up(&node, &waiting).await.unwrap();
        let before = mirror.latest();
        let write = Write::new().put("0001", "old").put("1500", "new").put("added", "");
        node.kv().write(write.delete("0000").delete("1000").delete("1999")).await.unwrap();
        mirror.position.cursor = Some("0-99999999".parse().unwrap());
        mirror.catch_up(&node, &waiting).await.unwrap();
        let all = keys.iter().map(String::as_str).chain(["added", "absent"]);
        let changed = all.filter(|key| mirror.index(&Interest::name(key)) > before);
        assert_eq!(Vec::from_iter(changed), ["0000", "1000", "1500", "1999", "added"]);
        assert_eq!(mirror.select(&Interest::ALL).count(), 2 * PAGE - 2);
        assert!(mirror.get("1500").unwrap().created <= before);
    }

    #[tokio::test]
    async fn the_counter_wraps_once_for_all_keys_and_wakes_every_request() {
        let node = node().await;
        node.kv().put("still", "").await.unwrap();
        let waiting = Subscriptions::default();
        let mut unrelated = waiting.subscribe(Interest::name("absent"));
        let mut mirror = Mirror::new(MAX_INDEX - 5);
        let mut previous = 0;
        let mut falls = 0;
        for value in 0..10_u8 {
            node.kv().put("busy", [value]).await.unwrap();
            mirror.catch_up(&node, &waiting).await.unwrap();
            let index = mirror.index(&Interest::name("busy"));
            assert!(index != previous && i32::try_from(index).is_ok());
            assert!(mirror.get("still").unwrap().modified <= index);
            assert_eq!(unrelated.changed().now_or_never().is_some(), index < previous);
            falls += u32::from(index < previous);
            previous = index;
        }
        assert_eq!(falls, 1);
    }
}
