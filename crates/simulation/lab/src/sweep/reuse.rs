//! Finds the runs of a sweep among stored rows.
//!
//! A run is determined by its cell and seed. A stored row can therefore stand for a run of any
//! sweep that includes both, whatever the number that it had in the sweep that produced it.

use super::{Cell, Row, Sweep};
use std::collections::BTreeSet;

/// The maximum number of values that a message lists for one setting.
const MAX_LISTED: usize = 8;

/// The relation of a stored row to a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// The row has the results of the run with this number.
    Run(u64),
    /// The row has the start of the run with this number: a fixed horizon cut it off, and that of
    /// the sweep is adaptive.
    CutOff(u64),
    /// The row is not part of the sweep.
    Foreign,
}

impl Sweep {
    /// Returns the run of this sweep that `row` belongs to.
    ///
    /// # Errors
    /// Returns an error if the settings of the row cannot be parsed.
    pub fn find(&self, row: &Row) -> Result<Match, String> {
        let cell = self.stored_cell(row)?;
        let Some(&index) = self.index.get(&cell.key()) else { return Ok(Match::Foreign) };
        let offset = row.seed.wrapping_sub(self.cells[index].experiment.seed);
        if offset >= self.runs {
            return Ok(Match::Foreign);
        }
        let run = index as u64 * self.runs + offset;
        let cut_off = self.horizon.would_continue(&cell.setup, &cell.experiment, &row.outcome());
        Ok(if cut_off { Match::CutOff(run) } else { Match::Run(run) })
    }

    /// Describes how a [foreign](Match::Foreign) row differs from the most similar cell, as in "k
    /// is 4 in the file, but 1, 2 in this command".
    ///
    /// # Errors
    /// Returns an error if the settings of the row cannot be parsed.
    pub fn difference(&self, row: &Row) -> Result<String, String> {
        let stored = self.stored_cell(row)?.settings();
        let cells: Vec<_> = self.cells.iter().map(Cell::settings).collect();
        let keys = cells
            .iter()
            .map(|cell| differing_keys(&stored, cell))
            .min_by_key(BTreeSet::len)
            .unwrap_or_default();
        // Different protocols also differ in their settings, which need no mention.
        let keys = if keys.contains("protocol") { BTreeSet::from(["protocol"]) } else { keys };
        let describe = |key: &str| {
            let mut seen = BTreeSet::new();
            let values =
                cells.iter().map(|cell| value(cell, key)).filter(|value| seen.insert(*value));
            let mut values: Vec<&str> = values.take(MAX_LISTED + 1).collect();
            if let Some(last) = values.get_mut(MAX_LISTED) {
                *last = "...";
            }
            format!(
                "{key} is {} in the file, but {} in this command",
                value(&stored, key),
                values.join(", ")
            )
        };
        let mut differences: Vec<String> = keys.into_iter().map(describe).collect();
        let first = self.cells[0].experiment.seed;
        if row.seed.wrapping_sub(first) >= self.runs {
            let seed = row.seed;
            let runs = self.runs;
            let last = first.wrapping_add(self.runs - 1);
            differences.push(format!(
                "seed is {seed} in the file, but {first} to {last} in this command (--seed \
                 {first} --runs {runs})"
            ));
        }
        Ok(differences.join("; "))
    }

    /// Returns the cell of `row`. A run that outlasted its horizon has that horizon only if it is
    /// adaptive.
    fn stored_cell(&self, row: &Row) -> Result<Cell, String> {
        let mut cell = row.cell()?;
        if self.horizon == super::Horizon::Adaptive {
            cell.experiment.horizon = row.horizon;
        }
        Ok(cell)
    }
}

fn value<'a>(settings: &'a [(String, String)], key: &str) -> &'a str {
    settings.iter().find(|(other, _)| other == key).map_or("unset", |(_, value)| value)
}

fn differing_keys<'a>(
    one: &'a [(String, String)],
    other: &'a [(String, String)],
) -> BTreeSet<&'a str> {
    one.iter()
        .chain(other)
        .map(|(key, _)| key.as_str())
        .filter(|key| value(one, key) != value(other, key))
        .collect()
}
