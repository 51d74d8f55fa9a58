//! The cells of all nodes, and which of their updates have arrived.

use crate::id::{CounterId, IdMap, Salt};
use crate::limit::Window;
use crate::message::{Cell, ColumnId};
use crate::sequences::Sequences;
use crate::tally::Tally;
use bruit_proto::{Rng, Wall, mix, mutant};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The columns of the live windows. The [`Tally`] has their sums, and accounts for their memory.
#[derive(Debug, Default)]
pub(crate) struct Table {
    columns: BTreeMap<ColumnId, Column>,
    /// The writer of the local node's column in each window. It is random, so the cells of an
    /// earlier process, or from before a jump of the clock, are like those of any other node.
    writers: BTreeMap<Window, u64>,
}

/// What one node has counted in one window.
#[derive(Debug)]
pub(crate) struct Column {
    cells: IdMap<Latest>,
    /// The updates that need not be sent to this node.
    seen: Sequences,
    /// Whether some of them did not fit into memory.
    is_partial: bool,
    /// The updates below this number should have reached all nodes by now.
    settled: u64,
    /// The value of `settled` after the next round.
    settling: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Latest {
    total: u64,
    sequence: u64,
}

impl Column {
    fn new(salt: Salt) -> Column {
        Column {
            cells: IdMap::with_hasher(salt),
            seen: Sequences::default(),
            is_partial: false,
            settled: 0,
            settling: 0,
        }
    }

    pub(crate) fn seen(&self) -> &Sequences {
        &self.seen
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Returns whether a peer that has seen `theirs` lacks an update that is no longer in flight:
    /// one that has settled, or that a later one has overtaken.
    pub(crate) fn has_lost_update(&self, theirs: &Sequences) -> bool {
        !theirs.includes(&self.seen, self.settled.max(theirs.end()))
    }

    /// Iterates over the cells from the index `start`, each with its index.
    pub(crate) fn cells_from(&self, start: usize) -> impl Iterator<Item = (usize, Cell)> {
        let cells = self.cells.get_range(start..).into_iter().flatten();
        (start..).zip(cells.map(|(id, it)| Cell {
            id: *id,
            total: it.total,
            sequence: it.sequence,
        }))
    }

    /// Stores a cell unless it is outdated. Returns `false` if it did not fit.
    fn merge(&mut self, tally: &mut Tally, window: Window, cell: Cell) -> bool {
        self.seen.insert(cell.sequence..cell.sequence + 1);
        let latest = match self.cells.entry(cell.id) {
            indexmap::map::Entry::Occupied(entry) => entry.into_mut(),
            indexmap::map::Entry::Vacant(entry) => {
                if !tally.allocate_foreign_cell(window, cell.id) {
                    self.is_partial = !mutant("full node vouches for cells that it has dropped");
                    return false;
                }
                entry.insert(Latest::default())
            }
        };
        if cell.total > latest.total {
            let known = if mutant("counts merge by sum") { 0 } else { latest.total };
            tally.add_foreign(window, cell.id, cell.total - known);
            *latest = Latest { total: cell.total, sequence: cell.sequence };
        }
        true
    }
}

impl Table {
    pub(crate) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    pub(crate) fn column(&self, id: ColumnId) -> Option<&Column> {
        self.columns.get(&id)
    }

    pub(crate) fn columns(&self) -> impl Iterator<Item = (ColumnId, &Column)> {
        self.columns.iter().map(|(id, column)| (*id, column))
    }

    /// Returns a number that is equal on nodes that have seen the same updates.
    pub(crate) fn checksum(&self) -> u64 {
        let sums = self.columns().map(|(id, column)| column.seen.checksum(mix(id.writer)));
        sums.fold(0, u64::wrapping_add)
    }

    /// Stores a new total of the local node, and returns the update for the other nodes.
    pub(crate) fn write(
        &mut self,
        rng: &mut Rng,
        salt: Salt,
        window: Window,
        id: CounterId,
        total: u64,
    ) -> (ColumnId, Cell) {
        let writer = *self.writers.entry(window).or_insert_with(|| rng.bits());
        let column_id = ColumnId { window, writer };
        let column = self.columns.entry(column_id).or_insert_with(|| Column::new(salt));
        let sequence = column.seen.end();
        column.seen.insert(sequence..sequence + 1);
        column.cells.insert(id, Latest { total, sequence });
        (column_id, Cell { id, total, sequence })
    }

    /// Stores received cells, and adds their increases to the tally.
    pub(crate) fn merge(&mut self, tally: &mut Tally, id: ColumnId, cells: &[Cell], wall: Wall) {
        if !id.window.is_live(wall) {
            return tally.on_dropped_clock(cells.len(), wall);
        }
        if self.is_own(id) {
            return;
        }
        let column = match self.columns.entry(id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) if tally.allocate_column(id.window) => {
                entry.insert(Column::new(tally.salt()))
            }
            Entry::Vacant(_) => return tally.on_dropped_full(cells.len(), wall),
        };
        for cell in cells {
            if !column.merge(tally, id.window, *cell) {
                tally.on_dropped_full(1, wall);
            }
        }
    }

    /// Records that a peer has sent the current cells of these updates. The tree has missed this
    /// node, so they are settled: it may have missed others too.
    pub(crate) fn on_covered(&mut self, id: ColumnId, covered: &Sequences) {
        if !self.is_own(id)
            && let Some(column) = self.columns.get_mut(&id)
        {
            column.seen.extend(covered);
            column.settled = column.settled.max(covered.end());
        }
    }

    /// Starts a round of repair: removes the windows that are no longer live, and settles the
    /// updates that arrived before the previous round.
    pub(crate) fn start_round(&mut self, tally: &mut Tally, wall: Wall) {
        if !mutant("windows never expire") {
            tally.expire(wall);
            self.writers.retain(|window, _| window.is_live(wall));
            self.columns.retain(|id, _| id.window.is_live(wall));
        }
        for column in self.columns.values_mut() {
            column.settled = column.settled.max(column.settling);
            column.settling = column.seen.end();
        }
    }

    fn is_own(&self, id: ColumnId) -> bool {
        self.writers.get(&id.window) == Some(&id.writer)
    }
}
