//! Mirrors keys for as long as the links to both clusters last.

use super::super::progress::Progress;
use super::cursor::{Comparison, Cursor, KeySample, Tally};
use super::edits::{CONTESTED_DELAY, Edits};
use super::link::{Link, Received, Role, fitting};
use super::{compare, counted, log};
use crate::client::Failure;
use bruit_api::kv::{Change, WatchEvent, WatchKind};
use bruit_api::mirror::{KeyState, LOOKUP_BYTES};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The agent closes a connection that is idle for 125 s, and nginx one that is idle for 75 s.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest time between two saves of the cursor.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a session has ended without a failure.
pub(super) enum End {
    /// The agent of this side no longer has the changes after the cursor.
    Gap(Role),
    /// The pass of `--force` is complete.
    Forced(Tally),
}

pub(super) struct Session<'a> {
    source: Link,
    destination: Link,
    cursor: &'a mut Cursor,
    is_forced: bool,
    /// The source's events that have been taken from its link, but not copied yet.
    changes: Vec<Received>,
    edits: Edits,
    /// The cursor of the destination's stream, which is saved once no edit waits.
    edited_until: Option<String>,
    /// The progress line of a comparison, and the number of keys that it shows.
    progress: Option<(Progress, u64)>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        source: Link,
        destination: Link,
        cursor: &'a mut Cursor,
        is_forced: bool,
    ) -> Session<'a> {
        Session {
            edited_until: destination.start.after.clone(),
            source,
            destination,
            cursor,
            is_forced,
            changes: Vec::new(),
            edits: Edits::default(),
            progress: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<End, Failure> {
        let mut ping_at = Instant::now() + PING_INTERVAL;
        let mut save_at = None;
        loop {
            if self.cursor.saved.comparison.is_none() && self.changes.is_empty() {
                let wake =
                    [self.edits.next_due(), save_at].into_iter().flatten().fold(ping_at, Ord::min);
                tokio::select! {
                    () = self.source.wait() => {}
                    () = self.destination.wait() => {}
                    () = sleep_until(wake) => {}
                }
            }
            if let Some(end) = self.step().await? {
                return Ok(end);
            }
            let now = Instant::now();
            if now >= ping_at {
                self.source.ping().await?;
                self.destination.ping().await?;
                ping_at = now + PING_INTERVAL;
            }
            if now >= *save_at.get_or_insert(now + SAVE_INTERVAL) {
                self.cursor.save().await?;
                save_at = None;
            }
        }
    }

    /// Does a bounded part of each kind of work, so that none delays the others for long.
    async fn step(&mut self) -> Result<Option<End>, Failure> {
        let has_gap =
            |events: &[Received]| events.iter().any(|one| one.event.kind == WatchKind::Gap);
        if self.changes.is_empty() {
            self.changes = self.source.take_events()?;
            drop_superseded(&mut self.changes);
        }
        let edits = self.destination.take_events()?;
        if has_gap(&self.changes) {
            self.cursor.saved.source.after = None;
            return Ok(Some(End::Gap(Role::Source)));
        }
        if has_gap(&edits) {
            self.cursor.saved.destination.after = None;
            return Ok(Some(End::Gap(Role::Destination)));
        }
        self.note_edits(edits);
        self.copy_changes().await?;
        if self.edits.next_due().is_some_and(|due| due <= Instant::now()) {
            self.undo_edits().await?;
        }
        if self.edits.is_empty() {
            self.cursor.saved.destination.after.clone_from(&self.edited_until);
        }
        self.compare_page().await
    }

    fn note_edits(&mut self, events: Vec<Received>) {
        for Received { event: WatchEvent { key, version, place, .. }, at } in events {
            self.edited_until = Some(place);
            if let Some((key, version)) = key.zip(version) {
                self.edits.on_change(key, &version, at);
            }
        }
        if self.edits.take_overflow() {
            self.cursor.saved.request_comparison();
        }
    }

    async fn undo_edits(&mut self) -> Result<(), Failure> {
        let has_dead_members = self.source.ping().await?.has_dead_members;
        let (keys, contested) = self.edits.take_due(Instant::now(), has_dead_members);
        if contested.count > 0 {
            log(&format!(
                "warning: leaving {} to another writer for up to {}, because the source has dead \
                 members, and another mirror may read from them: {}",
                counted(contested.count, "key"),
                humantime::format_duration(CONTESTED_DELAY),
                contested.names()
            ));
        }
        let mut tally = Tally::default();
        self.copy(&keys, &mut tally).await?;
        report_extra(&tally.extra);
        Ok(())
    }

    /// Copies one batch of changes. A small value comes with its event, and all else is looked up.
    /// That includes deletes, because a replica can also lose a key without a tombstone.
    async fn copy_changes(&mut self) -> Result<(), Failure> {
        let size = |one: &Received| one.event.key.as_ref().and(one.event.size).unwrap_or(0);
        let count = fitting(&self.changes, LOOKUP_BYTES, size);
        let events = Vec::from_iter(self.changes.drain(..count));
        let Some(after) = events.last().map(|last| last.event.place.clone()) else { return Ok(()) };
        let mut puts = Vec::new();
        let mut others = Vec::new();
        for mut received in events {
            let Some(key) = received.event.key.take() else { continue };
            self.edits.on_source_change(&key);
            match whole_value(received) {
                Some(state) => puts.push(put(key, state)),
                None => others.push(key),
            }
        }
        let mut tally = Tally::default();
        self.copy(&others, &mut tally).await?;
        self.write(puts).await?;
        report_extra(&tally.extra);
        self.cursor.saved.source.after = Some(after);
        Ok(())
    }

    /// Compares and repairs the next page, if a comparison is under way.
    async fn compare_page(&mut self) -> Result<Option<End>, Failure> {
        let Some(Comparison { after, tally, .. }) = &self.cursor.saved.comparison else {
            return Ok(None);
        };
        let mut tally = tally.clone();
        let page = compare::page(&mut self.source, &mut self.destination, after.as_deref()).await?;
        self.copy(&Vec::from_iter(page.differences.into_keys()), &mut tally).await?;
        let (line, compared) =
            self.progress.get_or_insert_with(|| (Progress::new("keys compared", None), 0));
        *compared += page.keys;
        line.set(*compared);
        let is_outdated = self.cursor.saved.comparison.take().is_some_and(|pass| pass.is_outdated);
        if page.next.is_some() || is_outdated {
            let is_outdated = is_outdated && page.next.is_some();
            if page.next.is_none() {
                // The next pass finds them again.
                tally.extra = KeySample::default();
            }
            self.cursor.saved.comparison =
                Some(Comparison { after: page.next, is_outdated, tally });
            return Ok(None);
        }
        self.progress = None;
        if self.is_forced {
            return Ok(Some(End::Forced(tally)));
        }
        self.cursor.save().await?;
        report_extra(&tally.extra);
        log(&format!("compared the sides: {tally}"));
        Ok(None)
    }

    /// Gives `keys` the state that they now have at the source.
    async fn copy(&mut self, mut keys: &[String], tally: &mut Tally) -> Result<(), Failure> {
        while !keys.is_empty() {
            let states = self.source.lookup(keys, None).await?;
            let answered;
            (answered, keys) = keys.split_at(states.len());
            let mut deletes = Vec::new();
            let mut puts = Vec::new();
            let mut unknown = Vec::new();
            for (key, state) in answered.iter().cloned().zip(states) {
                if state.has_value() {
                    puts.push(put(key, state));
                } else if state.deleted || self.is_forced {
                    deletes.push(Change::delete(&key).repeatable());
                } else {
                    unknown.push(key);
                }
            }
            tally.copied += puts.len() as u64;
            tally.deleted += deletes.len() as u64;
            // A full store accepts the deletes, which may make room for the puts.
            self.write(deletes).await?;
            self.write(puts).await?;
            for (key, state) in unknown.iter().zip(self.destination.states(&unknown).await?) {
                if state.has_value() {
                    tally.extra.add(key);
                }
            }
        }
        Ok(())
    }

    async fn write(&mut self, mut changes: Vec<Change>) -> Result<(), Failure> {
        let size = |change: &Change| {
            change.key.len()
                + change.value.as_ref().or(change.value_base64.as_ref()).map_or(0, String::len)
        };
        while !changes.is_empty() {
            let rest = changes.split_off(fitting(&changes, LOOKUP_BYTES, size));
            let version = self.destination.write(std::mem::replace(&mut changes, rest)).await?;
            self.edits.on_own_write(version);
        }
        Ok(())
    }
}

/// Removes the key from each event that a later one supersedes.
fn drop_superseded(events: &mut [Received]) {
    let mut later = BTreeSet::new();
    for Received { event, .. } in events.iter_mut().rev() {
        event.key.take_if(|key| !later.insert(key.clone()));
    }
}

/// Returns the value of a put, unless the stream has truncated it or it has expired since.
fn whole_value(Received { event, at }: Received) -> Option<KeyState> {
    let WatchEvent { value, value_base64, size, left_ms, .. } = event;
    let length =
        bruit_api::bytes::decode("value", value.as_deref(), value_base64.as_deref()).ok()?.len();
    let left_ms = match left_ms.flatten() {
        Some(left) => Some(left.checked_sub(at.elapsed().as_millis() as u64)?),
        None => None,
    };
    (size == Some(length)).then_some(KeyState { value, value_base64, left_ms, deleted: false })
}

fn put(key: String, KeyState { value, value_base64, left_ms, .. }: KeyState) -> Change {
    let ttl = left_ms.map(|left| format!("{}ms", left.max(1)));
    Change { key, value, value_base64, ttl, ..Change::default() }
}

fn report_extra(keys: &KeySample) {
    if keys.count > 0 {
        log(&format!(
            "warning: kept {} that the source neither has nor has deleted: {}",
            counted(keys.count, "key"),
            keys.names()
        ));
    }
}
