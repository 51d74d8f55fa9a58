//! What the loops of a mirror share. It does no I/O, and takes the time as an input.

use super::compare::Page;
use super::cursor::{Position, Positions};
use super::due::{Attempt, DueKeys, Key, LaneKind, Queue};
use super::lane::{Effect, MAX_BATCHED_VALUE};
use super::passes::Passes;
use super::report::{KeySample, Notices, Tally};
use super::side::Role;
use bruit::kv::{PURGE_WRITER, Version};
use bruit_api::kv::{WatchEvent, WatchKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How long an edit at the destination stays. It may be a copy from a mirror of 0.8.0, whose source
/// agent was a little ahead.
const UNDO_DELAY: Duration = Duration::from_secs(10);

/// A result, or else the time at which there may be one even if nothing changes.
type Waiting<T> = Result<T, Option<Instant>>;

pub(super) struct State {
    positions: Positions,
    /// Whether the two clusters have been accepted, in this run or an earlier one.
    has_cursor: bool,
    is_forced: bool,
    /// When the stream of each [`Role`] last had a frame.
    last_frames: [Instant; 2],
    due: DueKeys,
    passes: Passes,
    /// The tally of the passes that have not been reported yet.
    tally: Option<Tally>,
    /// The numbers of keys that were ahead, and extra, in the last report.
    differences: (u64, u64),
}

/// The figures that show whether a mirror is current.
pub(super) struct Gauges {
    pub(super) lag: Duration,
    pub(super) keys: [(&'static str, u64); 4],
}

impl State {
    pub(super) fn new(positions: Positions, is_forced: bool, now: Instant) -> State {
        State {
            has_cursor: positions[Role::Source].cluster.is_some(),
            positions,
            is_forced,
            last_frames: [now; 2],
            due: DueKeys::default(),
            passes: Passes::new(now),
            tally: None,
            differences: (0, 0),
        }
    }

    pub(super) fn has_cursor(&self) -> bool {
        self.has_cursor
    }

    pub(super) fn accept_clusters(&mut self) {
        self.has_cursor = true;
    }

    pub(super) fn position(&self, role: Role) -> &Position {
        &self.positions[role]
    }

    /// Returns what the cursor must hold now. The keys that are due are not saved, so a pass must
    /// find them again.
    pub(super) fn resume_at(&self) -> Option<Positions> {
        let positions = self.has_cursor.then(|| self.positions.clone())?;
        let is_current = self.due.len() == 0 && self.passes.owed_since().is_none();
        Some(if is_current { positions } else { positions.owing_a_pass() })
    }

    /// Records where a new stream starts.
    pub(super) fn on_stream(&mut self, role: Role, start: Position, now: Instant) {
        self.last_frames[role as usize] = now;
        if std::mem::replace(&mut self.positions[role], start).after.is_none() {
            self.passes.on_missed_changes(now);
            // The agent may have restarted with a higher limit.
            self.due.on_room();
        }
    }

    /// Records an event of a stream. Its key is absent unless it is mirrored.
    pub(super) fn on_event(&mut self, role: Role, event: WatchEvent, now: Instant) {
        self.last_frames[role as usize] = now;
        if event.kind == WatchKind::Gap {
            self.positions[role].after = None;
            return self.due.on_gap();
        }
        // A forced pass ends, and leaves later changes to the next run.
        if self.is_forced {
            return;
        }
        self.positions[role].after = Some(event.place);
        let Some(key) = event.key else { return };
        if !self.make_room(&key) {
            return self.passes.on_missed_changes(now);
        }
        if role == Role::Destination {
            return self.due.on_edit(&key, now + UNDO_DELAY, now);
        }
        let queue = match event.size {
            None => Queue::Deletes,
            Some(0..=MAX_BATCHED_VALUE) => Queue::Values,
            Some(_) => Queue::Large,
        };
        // The delete that a purge announces is not the version that it stores.
        let version = event.version.and_then(|text| text.parse::<Version>().ok());
        self.due.on_change(&key, queue, version.filter(|it| it.by != PURGE_WRITER), now);
    }

    /// Forgets failed keys until the set has room for this one, and returns whether it has.
    fn make_room(&mut self, key: &str) -> bool {
        while self.due.is_full_for(key) {
            let Some(since) = self.due.forget_failed() else { return false };
            self.passes.on_forgotten_key(since);
        }
        true
    }

    /// Returns the key after which to compare a page.
    pub(super) fn next_page(&mut self, now: Instant) -> Waiting<Option<String>> {
        if !self.due.has_room_for_page() {
            return Err(None);
        }
        if let Some(after) = self.passes.position() {
            return Ok(after);
        }
        let is_routine = self.passes.start(now)?;
        // This pass finds the remaining differences again.
        let Tally { copied, deleted, .. } = self.tally.take().unwrap_or_default();
        self.tally = Some(Tally { copied, deleted, is_routine, ..Tally::default() });
        Ok(None)
    }

    pub(super) fn on_page(&mut self, page: Page, took: Duration, now: Instant) {
        let since = self.passes.on_page(page.next, took, now);
        for (key, pair) in page.differences {
            self.make_room(&key);
            let queue = if pair.is_at_source() { Queue::Values } else { Queue::Deletes };
            self.due.on_difference(&key, queue, since, now);
        }
    }

    /// Returns the tally of a pass once all its keys have been tried. A forced one also waits for
    /// the keys that may yet pass.
    pub(super) fn take_tally(&mut self, _: Instant) -> Waiting<Tally> {
        let is_busy = self.passes.is_busy()
            || self.due.has_untried()
            || (self.is_forced && !self.due.are_all_refused());
        let mut tally = self.tally.take_if(|_| !is_busy).ok_or(None)?;
        tally.failed = self.due.failed().count();
        self.differences = (tally.ahead.count(), tally.extra.count());
        if tally.differences() > 0 {
            self.passes.on_differences();
        }
        Ok(tally)
    }

    pub(super) fn take(&mut self, lane: LaneKind, limit: usize, now: Instant) -> Waiting<Vec<Key>> {
        self.due.take(lane, limit, now)
    }

    /// Ends the attempts for the keys of one request.
    pub(super) fn settle(
        &mut self,
        results: impl Iterator<Item = (Key, Attempt, Effect)>,
        now: Instant,
    ) -> Notices {
        let mut notices = Notices::default();
        for (key, attempt, effect) in results {
            let settled = self.due.settle(&key, attempt, now);
            if settled.has_begun_to_fail {
                notices.failed.add(&key);
            }
            if settled.has_recovered {
                notices.recovered.add(&key);
            }
            if let Effect::Stored { is_delete, was_own } = effect {
                if is_delete {
                    self.due.on_room();
                }
                if was_own && !self.is_forced {
                    notices.overwritten.add(&key);
                }
            }
            match (effect, self.tally.as_mut().filter(|_| settled.is_compared)) {
                (Effect::Stored { is_delete: true, .. }, Some(tally)) => tally.deleted += 1,
                (Effect::Stored { .. }, Some(tally)) => tally.copied += 1,
                _ if settled.is_behind => {}
                (Effect::Ahead, Some(tally)) => tally.ahead.add(&key),
                (Effect::Extra, Some(tally)) => tally.extra.add(&key),
                (Effect::Extra, None) => notices.extra.add(&key),
                _ => {}
            }
        }
        notices
    }

    pub(super) fn failed_keys(&self) -> KeySample {
        self.due.failed()
    }

    pub(super) fn gauges(&self, now: Instant) -> Gauges {
        let times = self.last_frames.into_iter().chain(self.due.oldest());
        let oldest = times.chain(self.passes.owed_since()).fold(now, Ord::min);
        let failed = self.due.failed().count();
        let due = self.due.len() as u64 - failed;
        let (ahead, extra) = self.differences;
        let keys = [("due", due), ("failed", failed), ("ahead", ahead), ("extra", extra)];
        Gauges { lag: now - oldest, keys }
    }
}

/// A [`State`] that loops can wait on. Clones share it.
#[derive(Clone)]
pub(super) struct Shared(Arc<(Mutex<State>, Notify)>);

impl Shared {
    pub(super) fn new(state: State) -> Shared {
        Shared(Arc::new((Mutex::new(state), Notify::new())))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.lock())
    }

    pub(super) fn update<T>(&self, update: impl FnOnce(&mut State, Instant) -> T) -> T {
        let result = update(&mut self.lock(), Instant::now());
        self.0.1.notify_waiters();
        result
    }

    /// Repeats `poll` after each update, and at the time that it names, until it has a result.
    pub(super) async fn until<T>(&self, poll: impl Fn(&mut State, Instant) -> Waiting<T>) -> T {
        loop {
            let updated = self.0.1.notified();
            let polled = poll(&mut self.lock(), Instant::now());
            match polled {
                Ok(result) => return self.update(|_, _| result),
                Err(Some(time)) => _ = timeout_at(time, updated).await,
                Err(None) => updated.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a state whose streams have resumed, and that owes nothing.
    fn current(now: Instant) -> State {
        let mut positions = Positions::default();
        for role in [Role::Source, Role::Destination] {
            let text = Some("1-1".to_owned());
            positions[role] = Position { cluster: text.clone(), agent: "a".into(), after: text };
        }
        State::new(positions, false, now)
    }

    fn put(state: &mut State, key: usize, now: Instant) {
        let key = Some(key.to_string());
        let event = WatchEvent { key, size: Some(1), place: "1-2".into(), ..Default::default() };
        state.on_event(Role::Source, event, now);
    }

    fn settle_all(state: &mut State, attempt: Attempt, now: Instant) {
        while let Ok(keys) = state.take(LaneKind::Batches, 1000, now) {
            state.settle(keys.into_iter().map(|key| (key, attempt, Effect::None)), now);
        }
    }

    fn saved(state: &State) -> Option<String> {
        state.resume_at().unwrap()[Role::Source].after.clone()
    }

    #[test]
    fn the_cursor_passes_a_change_only_once_it_is_copied() {
        let now = Instant::now();
        let mut state = current(now);
        put(&mut state, 0, now);
        assert_eq!(saved(&state), None);
        settle_all(&mut state, Attempt::Done(None), now);
        assert_eq!(saved(&state).as_deref(), Some("1-2"));
    }

    #[test]
    fn a_pass_finds_the_changes_that_do_not_fit() {
        let now = Instant::now();
        let mut state = current(now);
        for key in 0..20_000 {
            put(&mut state, key, now);
        }
        assert_eq!(state.gauges(now).keys[0], ("due", 10_000));
        settle_all(&mut state, Attempt::Done(None), now);
        assert_eq!((saved(&state), state.next_page(now)), (None, Ok(None)));
    }

    #[test]
    fn failed_keys_make_room_for_new_ones_and_still_count_as_lag() {
        let start = Instant::now();
        let mut state = current(start);
        for key in 0..10_000 {
            put(&mut state, key, start);
        }
        settle_all(&mut state, Attempt::Rejected, start);
        let now = start + Duration::from_secs(1);
        for key in 10_000..20_000 {
            put(&mut state, key, now);
        }
        settle_all(&mut state, Attempt::Done(None), now);
        state.on_event(Role::Destination, WatchEvent::default(), now);
        let Gauges { lag, keys } = state.gauges(now);
        assert_eq!((lag, keys[1], saved(&state)), (now - start, ("failed", 0), None));
        assert_eq!(state.next_page(now), Err(Some(start + Duration::from_secs(5))));
    }
}
