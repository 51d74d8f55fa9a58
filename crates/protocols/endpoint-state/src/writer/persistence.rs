//! Persists the generation, so that the next process starts above it, and the shared keys that this
//! node wrote, which are part of no other node's state.

use super::{Action, Writer};
use crate::{Counters, Cx, Key, Table, Timer, Value};
use bruit_data_structures::Hlc;
use bruit_proto::{Batch, Duration, PersistError, Reader, Receipt, Restored, put_bytes};
use std::collections::BTreeSet;

/// The key of the row that holds the generation, as eight big-endian bytes.
const GENERATION_KEY: &[u8] = b"generation";
/// The first byte of the row key of a shared value. The length-prefixed namespace and name follow.
/// The row holds an 8-byte timestamp, followed by the value or by `TOMBSTONE`.
const SHARED_PREFIX: u8 = b's';
/// The marker of a removed key. It is invalid UTF-8, so it is no value.
const TOMBSTONE: &[u8] = &[0xff];
/// The delay before a failed write is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The changes that have not reached the disk yet.
#[derive(Debug, Default)]
pub(crate) struct Persistence {
    generation: bool,
    /// The shared keys that must be written. The limit on a node's values bounds the set.
    shared: BTreeSet<Key>,
    writing: Option<(Receipt, bool, BTreeSet<Key>)>,
    /// The shared values of an earlier process, which are republished at the start.
    restored: Vec<(Key, Value)>,
    unreadable: u64,
    unsaved: u64,
}

impl Writer {
    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.renewed = self.renewed;
        counters.unreadable = self.persistence.as_ref().map_or(0, |it| it.unreadable);
        counters.unsaved = self.persistence.as_ref().map_or(0, |it| it.unsaved);
    }

    /// Enables persistence, and loads the rows of an earlier process.
    pub(crate) fn load(&mut self, restored: &Restored) {
        let mut persistence = Persistence::default();
        for (row, bytes) in restored.iter() {
            if row == GENERATION_KEY {
                match bytes.try_into() {
                    Ok(bytes) => self.versions.restore(u64::from_be_bytes(bytes)),
                    Err(_) => persistence.unreadable += 1,
                }
            } else {
                match (decode_value(row, bytes), decode_tombstone(row, bytes)) {
                    (Some(found), _) => persistence.restored.push(found),
                    (_, Some((key, at))) => self.tombstones.restore(key, at),
                    (None, None) => persistence.unreadable += 1,
                }
            }
        }
        self.persistence = Some(Box::new(persistence));
    }

    /// Returns whether all persistent state has reached the disk.
    pub(crate) fn is_saved(&self) -> bool {
        self.persistence.as_ref().is_none_or(|persistence| {
            !persistence.generation
                && persistence.shared.is_empty()
                && persistence.writing.is_none()
        })
    }

    /// Republishes the shared values of an earlier process, with their original timestamps.
    pub(crate) fn restore_shared(&mut self, cx: Cx, table: &mut Table) -> Action {
        for at in self.tombstones.timestamps() {
            // Later writes must be ordered after the removal. A timestamp that is too far ahead is
            // ignored.
            table.validator_mut().witness(at, cx.wall);
        }
        let values = self.persistence.as_mut().map(|it| std::mem::take(&mut it.restored));
        self.adopt(cx, table, &values.unwrap_or_default())
    }

    pub(super) fn persist_generation(&mut self, cx: Cx, table: &Table) {
        if let Some(persistence) = &mut self.persistence {
            persistence.generation = true;
            self.flush(cx, table);
        }
    }

    pub(super) fn persist_shared(&mut self, cx: Cx, table: &Table, key: &Key) {
        if let Some(persistence) = &mut self.persistence
            && key.is_shared()
        {
            persistence.shared.insert(key.clone());
            self.flush(cx, table);
        }
    }

    /// Writes the pending changes unless a write is in flight. Changes made in the meantime are
    /// batched into the next write.
    pub(crate) fn flush(&mut self, cx: Cx, table: &Table) {
        let own = table.own();
        let Some(persistence) =
            self.persistence.as_mut().filter(|persistence| persistence.writing.is_none())
        else {
            return;
        };
        let generation = std::mem::take(&mut persistence.generation);
        let shared = std::mem::take(&mut persistence.shared);
        let mut batch = Batch::new();
        if generation {
            batch.push((
                GENERATION_KEY.to_vec(),
                Some(own.heart_beat.generation.to_be_bytes().to_vec()),
            ));
        }
        let gone =
            |key| self.tombstones.get(key).map(|at| [&at.0.to_be_bytes()[..], TOMBSTONE].concat());
        batch.extend(
            shared
                .iter()
                .map(|key| (encode_key(key), own.get(key).map(encode_value).or_else(|| gone(key)))),
        );
        if !batch.is_empty() {
            persistence.writing = Some((cx.persist(batch), generation, shared));
        }
    }

    pub(crate) fn on_stored(
        &mut self,
        cx: Cx,
        table: &Table,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        let Some(persistence) = &mut self.persistence else { return };
        let Some((_, generation, shared)) =
            persistence.writing.take_if(|writing| writing.0 == receipt)
        else {
            return;
        };
        if outcome.is_err() {
            persistence.unsaved += 1;
            persistence.generation |= generation;
            persistence.shared.extend(shared);
            cx.set(Timer::RetryWrite, RETRY_INTERVAL);
        } else {
            self.flush(cx, table);
        }
    }
}

fn encode_key(key: &Key) -> Vec<u8> {
    let mut out = vec![SHARED_PREFIX];
    put_bytes(&mut out, key.namespace.as_bytes());
    put_bytes(&mut out, key.name.as_bytes());
    out
}

fn encode_value(value: &Value) -> Vec<u8> {
    [&value.stamp.unwrap_or_default().0.to_be_bytes()[..], value.value.as_bytes()].concat()
}

/// Decodes the shared key from a row key.
fn decode_key(row: &[u8]) -> Option<Key> {
    let mut input = Reader::new(row);
    let tag = input.u8().ok()?;
    let key = Key {
        namespace: input.text(Key::MAX).ok()?.into(),
        name: input.text(Key::MAX).ok()?.into(),
    };
    (tag == SHARED_PREFIX && input.is_empty() && key.is_shared()).then_some(key)
}

fn decode_value(row: &[u8], bytes: &[u8]) -> Option<(Key, Value)> {
    let key = decode_key(row)?;
    let mut value = Reader::new(bytes);
    let stamp = Some(Hlc(value.u64().ok()?));
    let text = std::str::from_utf8(value.rest()).ok().filter(|text| text.len() <= Value::MAX)?;
    Some((key, Value { value: text.into(), version: 0, stamp }))
}

fn decode_tombstone(row: &[u8], bytes: &[u8]) -> Option<(Key, Hlc)> {
    let key = decode_key(row)?;
    let mut value = Reader::new(bytes);
    let at = Hlc(value.u64().ok()?);
    (value.rest() == TOMBSTONE).then_some((key, at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::{Recorder, call};
    use crate::{Config, State};
    use bruit_proto::{PeerId, Protocol, Time, Wall};
    use std::collections::BTreeMap;
    use std::sync::Arc;

    /// A node with an in-memory disk.
    struct Node {
        state: State,
        sink: Recorder,
        rows: BTreeMap<Vec<u8>, Vec<u8>>,
    }

    impl Node {
        fn start(rows: BTreeMap<Vec<u8>, Vec<u8>>) -> Node {
            let state = State::new(PeerId(1), Arc::new(Config::default()))
                .with_persistence(&Restored::new(rows.clone()));
            let mut node = Node { state, sink: Recorder::default(), rows };
            node.turn(|state, cx| state.on_start(cx));
            node
        }

        fn turn<R>(&mut self, f: impl FnOnce(&mut State, Cx) -> R) -> R {
            call(&mut self.sink, Time(1), Wall(50_000_000), |cx| f(&mut self.state, cx))
        }

        /// Completes the pending disk write with `outcome`.
        fn settle(&mut self, outcome: Result<(), PersistError>) {
            let batch = std::mem::take(&mut self.sink.batches);
            if outcome.is_ok() {
                for (key, value) in batch.into_iter().flatten() {
                    value.map(|value| self.rows.insert(key, value));
                }
            }
            self.turn(|state, cx| state.on_stored(cx, Receipt::default(), outcome));
        }
    }

    #[test]
    fn restart_increments_generation_and_restores_shared_keys() {
        let mut node = Node::start(BTreeMap::new());
        assert_eq!(node.state.endpoint(PeerId(1)).unwrap().heart_beat.generation, 50_000);
        node.turn(|state, cx| state.set_in(cx, "bucket", "w", "2").map(drop)).unwrap();
        node.turn(|state, cx| state.set(cx, "load", "1").map(drop)).unwrap();
        node.settle(Ok(()));
        node.settle(Ok(()));
        let stamp = node.state.get_in("bucket", "w").unwrap().value.stamp;
        let next = Node::start(node.rows);
        assert_eq!(next.state.endpoint(PeerId(1)).unwrap().heart_beat.generation, 50_001);
        let shared = next.state.get_in("bucket", "w").unwrap();
        assert_eq!((&*shared.value.value, shared.value.stamp), ("2", stamp));
        assert_eq!(
            next.state.get(PeerId(1), "load"),
            None,
            "a node's own keys do not survive a restart"
        );
        assert_eq!(next.state.counters().unreadable, 0);
    }

    #[test]
    fn failed_writes_are_retried_and_unreadable_rows_are_counted() {
        let mut node = Node::start(BTreeMap::new());
        node.turn(|state, cx| state.set_in(cx, "bucket", "w", "2").map(drop)).unwrap();
        node.settle(Err(PersistError));
        assert_eq!(
            (node.rows.len(), node.state.counters().unsaved, node.state.is_saved()),
            (0, 1, false)
        );
        node.turn(|state, cx| state.on_timer(cx, Timer::RetryWrite));
        node.settle(Ok(()));
        assert_eq!((node.rows.len(), node.state.is_saved()), (2, true));
        let garbage = [
            (b"generation".to_vec(), vec![1]),
            (b"sx".to_vec(), vec![]),
            (vec![SHARED_PREFIX, 1, b'a', 0], vec![7]),
        ];
        assert_eq!(Node::start(BTreeMap::from(garbage)).state.counters().unreadable, 3);
    }
}
