//! A simulated client that watches one replica of the key-value store, for invariants K3 and K4.

use super::excuses::Excuse;
use super::kv_model::KvModel;
use super::violation::Invariant;
use bruit_kv::{Change, Cursor, Kv, Row, Table, Version};
use std::collections::BTreeMap;

/// The number of changes per read. It is small so that watchers sometimes fall behind.
const BATCH_SIZE: usize = 7;

/// A client that mirrors a replica by applying its changes. It rescans the replica only when the
/// change log has a gap.
#[derive(Debug, Default)]
pub(super) struct Watcher {
    /// The generation of the watched process on its host.
    generation: u32,
    /// The id of the database at the last read.
    database: u64,
    cursor: Cursor,
    rows: BTreeMap<String, Row>,
    /// The latest version of each key, and whether that version was a deletion or an expiry.
    last: BTreeMap<String, (Version, bool)>,
    is_behind: bool,
}

type CheckResult = Result<(), (Invariant, String)>;

impl Watcher {
    /// Records that the replica has reported new changes.
    pub(super) fn notify(&mut self) {
        self.is_behind = true;
    }

    /// Reads the next batch of changes, if any were reported, and checks them. `clock_changed`
    /// indicates that the clock of the host was changed, in which case a value with a TTL may have
    /// expired early.
    pub(super) fn read(
        &mut self,
        generation: u32,
        kv: &Kv,
        model: &KvModel,
        clock_changed: bool,
    ) -> CheckResult {
        let is_new = std::mem::replace(&mut self.generation, generation) != generation;
        if !self.is_behind && !is_new {
            return Ok(());
        }
        let base = kv.table();
        let batch = base.changes(self.cursor, "", BATCH_SIZE);
        if is_new {
            self.last.clear();
            if !batch.gap {
                return Err((
                    Invariant::K3,
                    "accepted a cursor from the previous process without reporting a gap".into(),
                ));
            }
        }
        // A replica that yields in a merge starts again with the established database, whose
        // versions may be older.
        if std::mem::replace(&mut self.database, kv.id()) != kv.id() && batch.gap {
            self.last.clear();
        }
        self.cursor = batch.next;
        self.is_behind = batch.more;
        if batch.gap {
            self.rows = base.scan("", None).map(|row| (row.key().into(), row.clone())).collect();
            return self.rows.values().try_for_each(|row| model.check_written(row));
        }
        for change in batch.changes {
            let (key, now) = match &change {
                Change::Put(row) => (row.key().to_owned(), (row.version(), false)),
                Change::Gone(key, stamp) => (key.to_string(), (*stamp, true)),
            };
            let before = self.last.insert(key.clone(), now);
            let is_revived = || matches!(&change, Change::Put(row) if model.is_revived(row));
            if before.is_some_and(|before| now < before)
                && !is_revived()
                && !model.excuses.grant(Excuse::ClockChange, clock_changed && model.has_ttl(&key))
            {
                return Err((Invariant::K4, format!("{key} regressed from {before:?} to {now:?}")));
            }
            match change {
                Change::Put(row) => {
                    model.check_written(&row)?;
                    self.rows.insert(key, row);
                }
                Change::Gone(..) => _ = self.rows.remove(&key),
            }
        }
        self.check_matches(base)
    }

    /// Checks that the mirror matches the replica, unless there are unread changes (K3).
    pub(super) fn check_matches(&self, base: &Table) -> CheckResult {
        let same = |(mirrored, stored): (&Row, &Row)| {
            (mirrored.version(), mirrored.key()) == (stored.version(), stored.key())
        };
        if self.is_behind
            || (self.rows.len() == base.len()
                && self.rows.values().zip(base.scan("", None)).all(same))
        {
            return Ok(());
        }
        let mirrored = self.rows.len();
        let stored = base.len();
        Err((
            Invariant::K3,
            format!("its {stored} keys differ from the {mirrored} keys that its changes produce"),
        ))
    }
}
