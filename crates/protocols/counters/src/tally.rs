//! The sums from which a node decides, and the memory limit of all counts.

use crate::error::Error;
use crate::id::{CounterId, IdMap, Salt};
use crate::limit::{Counts, Limit, Usage, Window};
use bruit_data_structures::Invalid;
use bruit_proto::{Wall, mutant};
use std::collections::{BTreeMap, VecDeque};
use std::ops::DerefMut;

/// The memory of a sum or of a cell, in a map that has just doubled its capacity.
const ENTRY_BYTES: u64 = 128;
/// The memory of a column without cells, whose sequence numbers have the most gaps.
const COLUMN_BYTES: u64 = 4096;
/// How long a problem is reported after it last occurred.
const PROBLEM_MS: u64 = 60_000;

/// The settings of counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The memory limit in bytes, which should be the same on all nodes. The default is 128 MiB.
    ///
    /// A key takes up to 128 bytes in each window, and as much again for each node that counts it.
    /// New keys may fill half of the limit. The rest is reserved for the keys that have a count.
    pub max: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config { max: 128 << 20 }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Fails if the memory limit is too small.
    pub fn check(&self) -> Result<(), Invalid> {
        Invalid::unless(self.max >= 1 << 20, "the memory limit of counters must be at least 1 MiB")
    }
}

/// The statistics of a node's counters. All but `bytes` are totals since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The memory that counts towards [`Config::max`].
    pub bytes: u64,
    /// The calls of `take` that were admitted.
    pub admitted: u64,
    /// The calls of `take` that were refused.
    pub refused: u64,
    /// The calls that failed with [`Error::Full`].
    pub failed: u64,
    /// The received cells that did not fit into memory.
    pub dropped_full: u64,
    /// The received cells whose window is too far from the local clock.
    pub dropped_clock: u64,
    /// The cells that were not relayed because the queue was full. Repair delivers them.
    pub dropped_queue: u64,
}

/// The reason why a node's counts are missing, or may be too low.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The node is not [synced](Error::NotSynced).
    #[error("the counts of the cluster have not been copied yet")]
    NotSynced,
    /// Counts did not fit into memory within the last minute.
    #[error("counts did not fit into memory within the last minute")]
    Full,
    /// Counts arrived two or more windows early or late within the last minute.
    #[error("counts arrived two or more windows early or late within the last minute")]
    Clock,
}

/// Gives the protocol access to a [`Tally`], which the driver may share with other threads.
pub trait SharedTally: Send {
    /// Returns the tally, for a few microseconds.
    fn lock(&mut self) -> Box<dyn DerefMut<Target = Tally> + '_>;
}

impl SharedTally for Tally {
    fn lock(&mut self) -> Box<dyn DerefMut<Target = Tally> + '_> {
        Box::new(self)
    }
}

/// The count of each counter in each window, as far as this node knows.
#[derive(Debug)]
pub struct Tally {
    config: Config,
    salt: Salt,
    windows: BTreeMap<Window, Sums>,
    /// The error of all calls, unless the node is synced and running.
    unavailable: Option<Error>,
    flush: Flush,
    stats: Stats,
    last_problem: Option<(Problem, Wall)>,
}

/// When the protocol will next collect this node's own counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flush {
    Idle,
    NeedsWake,
    Scheduled,
}

#[derive(Debug)]
struct Sums {
    counters: IdMap<Sum>,
    /// The indices of the counters whose `own` has grown since it was collected.
    unsent: VecDeque<u32>,
    /// The window's share of [`Stats::bytes`], including its columns in the table.
    bytes: u64,
}

#[derive(Debug, Default)]
struct Sum {
    total: u64,
    own: u64,
    is_unsent: bool,
}

impl Tally {
    /// Creates the tally of a node that has not copied the counts yet. `seed` must be random.
    pub fn new(config: Config, seed: u64) -> Tally {
        Tally {
            config,
            salt: Salt(seed),
            windows: BTreeMap::new(),
            unavailable: Some(Error::NotSynced),
            flush: Flush::Idle,
            stats: Stats::default(),
            last_problem: None,
        }
    }

    /// Counts `amount` if it fits within `limit`. A refusal counts and sends nothing.
    ///
    /// # Errors
    /// Returns an [`Error`], and counts nothing.
    pub fn take(
        &mut self,
        id: CounterId,
        amount: u64,
        limit: Limit,
        wall: Wall,
    ) -> Result<Usage, Error> {
        let window = self.current_window(limit, wall)?;
        let mut usage = limit.decide(self.counts(window, id), amount, wall)?;
        if usage.allowed {
            self.count(window, id, amount, wall)?;
            usage.used += amount;
            usage.remaining -= amount;
        }
        self.stats.admitted += u64::from(usage.allowed);
        self.stats.refused += u64::from(!usage.allowed);
        Ok(usage)
    }

    /// Counts `amount`, even beyond `limit`.
    ///
    /// # Errors
    /// Returns an [`Error`], and counts nothing.
    pub fn add(
        &mut self,
        id: CounterId,
        amount: u64,
        limit: Limit,
        wall: Wall,
    ) -> Result<(), Error> {
        self.count(self.current_window(limit, wall)?, id, amount, wall)
    }

    fn count(
        &mut self,
        window: Window,
        id: CounterId,
        amount: u64,
        wall: Wall,
    ) -> Result<(), Error> {
        if amount == 0 {
            return Ok(());
        }
        let found = self.windows.get(&window).and_then(|sums| sums.counters.get_full(&id));
        let index = match found.filter(|(.., sum)| sum.own > 0).map(|(index, ..)| index) {
            Some(index) => index,
            None if self.allocate_cell(window, id, self.config.max / 2) => {
                let entry = self.sums(window).counters.entry(id);
                let index = entry.index();
                entry.or_default();
                index
            }
            None => {
                self.stats.failed += 1;
                self.last_problem = Some((Problem::Full, wall));
                return Err(Error::Full);
            }
        };
        let sums = self.sums(window);
        let sum = &mut sums.counters[index];
        sum.total = sum.total.saturating_add(amount);
        sum.own = sum.own.saturating_add(amount);
        if !std::mem::replace(&mut sum.is_unsent, true) {
            sums.unsent.push_back(index as u32);
        }
        if self.flush == Flush::Idle {
            self.flush = Flush::NeedsWake;
        }
        Ok(())
    }

    /// Returns the usage of a counter.
    ///
    /// # Errors
    /// Fails if the limit is invalid, or the node is not synced or has stopped.
    pub fn get(&self, id: CounterId, limit: Limit, wall: Wall) -> Result<Usage, Error> {
        limit.decide(self.counts(self.current_window(limit, wall)?, id), 1, wall)
    }

    /// Returns whether the caller of `take` or `add` must now call
    /// [`Counters::wake`](crate::Counters::wake). Under load that is rare.
    pub fn take_wake(&mut self) -> bool {
        let needs_wake = self.flush == Flush::NeedsWake;
        if needs_wake {
            self.flush = Flush::Scheduled;
        }
        needs_wake
    }

    /// Makes all further calls fail, because their counts would no longer be shared.
    pub fn stop(&mut self) {
        self.unavailable = Some(Error::Stopped);
    }

    /// Returns the statistics.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Returns the current problem, if there is one.
    pub fn problem(&self, wall: Wall) -> Option<Problem> {
        if self.unavailable == Some(Error::NotSynced) {
            return Some(Problem::NotSynced);
        }
        let (problem, at) = self.last_problem?;
        (wall.0.abs_diff(at.0) < PROBLEM_MS).then_some(problem)
    }

    /// Returns the window in which a call counts, unless calls fail.
    fn current_window(&self, limit: Limit, wall: Wall) -> Result<Window, Error> {
        let window = limit.window_at(wall)?;
        self.unavailable.map_or(Ok(window), Err)
    }

    fn counts(&self, window: Window, id: CounterId) -> Counts {
        let count = |window| self.sum(window, id).map_or(0, |sum| sum.total);
        Counts { current: count(window), previous: count(window.offset(-1)) }
    }

    fn sum(&self, window: Window, id: CounterId) -> Option<&Sum> {
        self.windows.get(&window)?.counters.get(&id)
    }

    fn sums(&mut self, window: Window) -> &mut Sums {
        self.windows.entry(window).or_insert_with(|| Sums {
            counters: IdMap::with_hasher(self.salt),
            unsent: VecDeque::new(),
            bytes: 0,
        })
    }

    /// Reserves the memory of a new cell. A counter without any count gets it only below
    /// `max_if_new`, so that a flood of new keys cannot stop the others.
    fn allocate_cell(&mut self, window: Window, id: CounterId, max_if_new: u64) -> bool {
        let has_sum = |offset| self.sum(window.offset(offset), id).is_some();
        let bytes = if has_sum(0) { ENTRY_BYTES } else { 2 * ENTRY_BYTES };
        let has_room = self.stats.bytes < max_if_new
            || [0, -1, 1].into_iter().any(has_sum)
            || mutant("new keys may fill all memory");
        has_room && self.allocate(window, bytes)
    }

    /// Reserves memory until `window` expires. A window includes the local node's column.
    fn allocate(&mut self, window: Window, bytes: u64) -> bool {
        let bytes = if self.windows.contains_key(&window) { bytes } else { bytes + COLUMN_BYTES };
        let fits = self.stats.bytes + bytes <= self.config.max;
        if fits {
            self.stats.bytes += bytes;
            self.sums(window).bytes += bytes;
        }
        fits
    }
}

/// The side of the protocol.
impl Tally {
    pub(crate) fn salt(&self) -> Salt {
        self.salt
    }

    pub(crate) fn set_synced(&mut self) {
        self.unavailable = None;
    }

    /// Passes up to `max` of this node's changed totals to `collect`, window by window.
    pub(crate) fn collect(&mut self, max: usize, mut collect: impl FnMut(Window, CounterId, u64)) {
        let mut left = max;
        for (window, sums) in &mut self.windows {
            for index in sums.unsent.drain(..left.min(sums.unsent.len())) {
                let (id, sum) = sums.counters.get_index_mut(index as usize).expect("sums stay");
                sum.is_unsent = false;
                collect(*window, *id, sum.own);
                left -= 1;
            }
        }
    }

    /// Records whether the protocol will call [`collect`](Tally::collect) again without a wake.
    pub(crate) fn set_flush_scheduled(&mut self, is_scheduled: bool) {
        self.flush = if is_scheduled { Flush::Scheduled } else { Flush::Idle };
    }

    /// Reserves the memory of another node's column.
    pub(crate) fn allocate_column(&mut self, window: Window) -> bool {
        self.allocate(window, COLUMN_BYTES)
    }

    pub(crate) fn has_room_for_column(&self) -> bool {
        self.stats.bytes + 2 * COLUMN_BYTES <= self.config.max
    }

    /// Reserves the memory of another node's cell. New counters get more than they do locally,
    /// because other nodes admit them until they learn that their half is full.
    pub(crate) fn allocate_foreign_cell(&mut self, window: Window, id: CounterId) -> bool {
        self.allocate_cell(window, id, self.config.max / 4 * 3)
    }

    /// Adds the increase of another node's cell, whose memory is reserved.
    pub(crate) fn add_foreign(&mut self, window: Window, id: CounterId, increase: u64) {
        let sum = self.sums(window).counters.entry(id).or_default();
        sum.total = sum.total.saturating_add(increase);
    }

    pub(crate) fn on_dropped_full(&mut self, cells: usize, wall: Wall) {
        self.stats.dropped_full += cells as u64;
        self.last_problem = Some((Problem::Full, wall));
    }

    pub(crate) fn on_dropped_clock(&mut self, cells: usize, wall: Wall) {
        self.stats.dropped_clock += cells as u64;
        self.last_problem = Some((Problem::Clock, wall));
    }

    pub(crate) fn on_dropped_queue(&mut self, cells: usize) {
        self.stats.dropped_queue += cells as u64;
    }

    /// Removes the windows that are no longer live.
    pub(crate) fn expire(&mut self, wall: Wall) {
        self.windows.retain(|window, _| window.is_live(wall));
        self.stats.bytes = self.windows.values().map(|sums| sums.bytes).sum();
    }
}
