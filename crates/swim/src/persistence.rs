//! State that survives a restart: the local incarnation, the Lamport clock of intents, and members to rejoin through.
//!
//! Stored members are *restored* at the next start, with their current status unknown. They serve as join contacts, so a restart
//! needs no seeds. Until an update about one arrives, it is listed as dead and pinged like other dead members. Restored members
//! are kept outside the member table, so they are never gossiped.
//!
//! A member that leaves is deleted from disk. If no live peer remains, it is marked as left instead: it is then still a join
//! contact after a restart, but is not listed.

use crate::member::Status;
use crate::members::Members;
use crate::{Member, Swim};
use bruit_proto::{
    Batch, Context, Duration, Malformed, PeerId, PersistError, Reader, Receipt, Record, Restored, Time, Wall, Wire, put_varint,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of members stored. If all 256 have moved, so has the cluster. Rewriting all of them takes 256 x 60 bytes
/// with short names, and 256 x 800 bytes with the longest names and tags.
const MAX_STORED: usize = 256;
/// The entries reserved for dead members, which may be the other side of a partition that outlasts this process.
const RESERVED_FOR_DEAD: usize = MAX_STORED / 4;
/// A node with this many stored members finds its cluster again without any particular one.
const ENOUGH_STORED: usize = 8;
/// How long a write of the members is worth waiting for.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
const LOCAL_KEY: &[u8] = b"me";
/// The first byte of a member's storage key.
const MEMBER_PREFIX: u8 = b'm';
/// Set in the stored time of death of a member that has left. Earlier releases read the value as a recent death.
const LEFT_FLAG: u64 = 1 << 62;

/// The state that is on disk or is being written.
#[derive(Clone, Default)]
struct Persisted {
    /// The local incarnation and Lamport clock.
    me: Option<(u64, u64)>,
    /// The record digest of each stored member and, if it is dead, the time of its death.
    members: BTreeMap<PeerId, (u64, Option<Wall>)>,
}

/// A member restored from disk about which no update has arrived yet.
struct RestoredMember {
    member: Member,
    /// When the member was declared dead. If it was stored as live, when this process started.
    dead_since: Wall,
    /// Whether the member had left, so that it is only a join contact.
    has_left: bool,
}

/// The stored state, and the members restored from it.
#[derive(Default)]
pub(crate) struct Persistence {
    persisted: Persisted,
    /// The view from which the stored members were last selected: its digest, tombstone count and number of restored members.
    last_view: Option<(u32, usize, usize)>,
    /// The batch in flight, and the state to roll back to if it fails.
    in_flight: Option<(Receipt, Persisted)>,
    /// When the last batch was started, and whether the one before it failed.
    last_write: Time,
    is_failing: bool,
    /// The records read from disk, each with its time of death if it was dead. Consumed when the node starts.
    loaded: Vec<(Arc<Record>, Option<Wall>)>,
    restored: Vec<RestoredMember>,
}

impl Swim {
    /// Enables persistence and loads the state that an earlier process with the same name stored.
    ///
    /// The node starts above the stored incarnation and rejoins through the stored members.
    pub fn with_persistence(mut self, restored: &Restored) -> Swim {
        let mut persistence = Persistence::default();
        let (mut incarnation, mut unreadable) = (None, 0);
        for (key, value) in restored.iter() {
            if key == LOCAL_KEY {
                match decode_local(value) {
                    Ok(found) => {
                        incarnation = found.0.checked_add(1);
                        persistence.persisted.me = Some(found);
                    }
                    Err(_) => unreadable += 1,
                }
            } else {
                match decode_member(value) {
                    Ok((record, dead_since)) if key == self::key(record.id()) => {
                        persistence.persisted.members.insert(record.id(), (record.digest(), dead_since));
                        persistence.loaded.push((record, dead_since));
                    }
                    _ => unreadable += 1,
                }
            }
        }
        let me = self.id();
        persistence.loaded.retain(|(record, _)| record.id() != me);
        if let Some((_, clock)) = persistence.persisted.me {
            self.active.clock.witness_clamped(clock);
        }
        if let Some(incarnation) = incarnation {
            self.members.update(me, |m| m.incarnation = m.incarnation.max(incarnation));
        }
        if unreadable > 0 {
            self.active.counters.unreadable = unreadable;
        }
        self.active.persistence = Some(persistence);
        self
    }

    /// Returns whether an earlier process stored any member. Call this before the node starts.
    pub fn has_stored_members(&self) -> bool {
        self.active.persistence.as_ref().is_some_and(|persistence| !persistence.loaded.is_empty())
    }

    /// Returns whether the disk has `peer` or enough other members to rejoin through. It is also `true` if waiting cannot help:
    /// without persistence, and while the disk fails or stalls.
    pub fn is_stored(&self, peer: PeerId, now: Time) -> bool {
        let Some(persistence) = &self.active.persistence else { return true };
        let is_stalled = persistence.in_flight.is_some() && now.since(persistence.last_write) >= STORE_TIMEOUT;
        let on_disk = &persistence.in_flight.as_ref().map_or(&persistence.persisted, |(_, before)| before).members;
        let has_peer = on_disk.get(&peer).is_some_and(|(_, dead_since)| !dead_since.is_some_and(is_left));
        has_peer || on_disk.len() >= ENOUGH_STORED || persistence.is_failing || is_stalled
    }

    /// Returns whether a write of the members is in flight.
    pub fn is_storing(&self) -> bool {
        self.active.persistence.as_ref().is_some_and(|persistence| persistence.in_flight.is_some())
    }

    /// Writes the members now instead of in the next period, unless a write is in flight.
    pub fn store_members(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(persistence) = self.active.get_mut().and_then(|active| active.persistence.as_mut()) {
            persistence.last_view = None;
        }
        self.flush(cx);
    }

    /// Writes the leave of a stored member now, so that a restart does not wait for it.
    pub(crate) fn store_leave(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.active.persistence.as_ref().is_some_and(|persistence| persistence.persisted.members.contains_key(&peer)) {
            self.flush(cx);
        }
    }

    /// Starts a join through the stored members, except those that have been dead for longer than the tombstone time.
    pub(crate) fn rejoin(&mut self, cx: &mut Context<'_, Self>) {
        let tombstone = self.config.tombstone.as_millis() as u64;
        let Some(persistence) = self.active.get_mut().and_then(|active| active.persistence.as_mut()) else { return };
        for (record, dead_since) in std::mem::take(&mut persistence.loaded) {
            let has_left = dead_since.is_some_and(is_left);
            let dead_since = dead_since.map_or(cx.wall, |Wall(ms)| Wall(ms & !LEFT_FLAG));
            if cx.wall.0.saturating_sub(dead_since.0) <= tombstone {
                cx.set_peer_record(record.id(), Some(&record));
                persistence.restored.push(RestoredMember { member: Member::restored(record, cx.now), dead_since, has_left });
            }
        }
        self.begin_round(cx);
    }

    /// Takes the records read from disk, so that an overlay protocol can join through them.
    pub(crate) fn take_loaded_records(&mut self) -> Vec<Arc<Record>> {
        let persistence = self.active.get_mut().and_then(|active| active.persistence.as_mut());
        persistence
            .map_or(Vec::new(), |persistence| std::mem::take(&mut persistence.loaded))
            .into_iter()
            .map(|restored| restored.0)
            .collect()
    }

    /// Returns the restored members that are not in the member table, except those that had left.
    pub(crate) fn restored(&self) -> impl Iterator<Item = &Member> {
        self.all_restored().filter(|restored| !restored.has_left).map(|restored| &restored.member)
    }

    /// Returns the restored members that are not in the member table, including those that had left.
    pub(crate) fn restored_contacts(&self) -> impl Iterator<Item = &Member> {
        self.all_restored().map(|restored| &restored.member)
    }

    fn all_restored(&self) -> impl Iterator<Item = &RestoredMember> {
        let all = self.active.persistence.iter().flat_map(|persistence| &persistence.restored);
        all.filter(|restored| self.members.get(restored.member.id()).is_none())
    }

    /// Moves `peer` into the member table as dead if it is a restored member, so that an update can be applied to it.
    pub(crate) fn promote_restored(&mut self, peer: PeerId) {
        let found = self.restored().find(|member| member.id() == peer).map(|member| (member.record.clone(), member.since));
        if let Some((record, since)) = found {
            self.members.insert(record, 0, Status::Dead, since);
        }
    }

    /// Drops the restored members that are now in the table or have outlived the tombstone time.
    pub(crate) fn expire_restored(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.persistence.as_ref().is_none_or(|persistence| persistence.restored.is_empty()) {
            return;
        }
        let (members, tombstone) = (&self.members, self.config.tombstone);
        let Some(persistence) = self.active.get_mut().and_then(|active| active.persistence.as_mut()) else { return };
        persistence.restored.retain(|RestoredMember { member, .. }| {
            let unknown = members.get(member.id()).is_none();
            let old = cx.now.since(member.since) > tombstone;
            if unknown && old {
                cx.set_peer_record(member.id(), None);
            }
            unknown && !old
        });
    }

    /// Persists any changes, unless a write is already in flight.
    ///
    /// Called every one or two periods, and after a join or leave. The changes in between are written as one batch.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.persistence.as_ref().is_none_or(|persistence| persistence.in_flight.is_some()) {
            return;
        }
        let now = (self.members.me().incarnation, self.active.clock.now());
        let is_alone = self.members.live_count() == 0 && !self.is_partial();
        let Some(persistence) = self.active.get_mut().and_then(|active| active.persistence.as_mut()) else { return };
        let before = persistence.persisted.clone();
        let mut batch = Batch::new();
        if persistence.persisted.me.replace(now) != Some(now) {
            let write = |out: &mut Vec<u8>| [now.0, now.1].into_iter().for_each(|n| put_varint(out, n));
            batch.push((LOCAL_KEY.to_vec(), Some(bytes(write))));
        }
        if is_alone {
            persistence.write_leaves(&self.members, cx.wall, &mut batch);
        } else {
            persistence.write_members(&self.members, (cx.now, cx.wall), &mut batch);
        }
        if !batch.is_empty() {
            persistence.in_flight = Some((cx.persist(batch), before));
            persistence.last_write = cx.now;
        }
    }

    pub(crate) fn stored(&mut self, receipt: Receipt, outcome: Result<(), PersistError>) {
        let Some(persistence) = self.active.get_mut().and_then(|active| active.persistence.as_mut()) else { return };
        let Some((_, before)) = persistence.in_flight.take_if(|in_flight| in_flight.0 == receipt) else { return };
        persistence.is_failing = outcome.is_err();
        if outcome.is_err() {
            (persistence.persisted, persistence.last_view) = (before, None);
            self.active.counters.unsaved += 1;
        }
    }
}

impl Persistence {
    /// Marks the stored members that have left, and deletes those that were pruned.
    fn write_leaves(&mut self, members: &Members, wall: Wall, batch: &mut Batch) {
        self.persisted.members.retain(|id, stored| {
            let Some(member) = members.get(*id).filter(|member| member.status == Status::Left) else { return true };
            self.last_view = None;
            if member.pruned {
                batch.push((key(*id), None));
            } else if !stored.1.is_some_and(is_left) {
                *stored = (member.record.digest(), Some(Wall(wall.0 | LEFT_FLAG)));
                batch.push((key(*id), Some(bytes(|out| put_member(&member.record, stored.1, out)))));
            }
            !member.pruned
        });
    }

    /// Adds the changes to the stored members to `batch`. A node without live peers leaves them unchanged, since they are its
    /// best contacts.
    fn write_members(&mut self, members: &Members, now: (Time, Wall), batch: &mut Batch) {
        let last_view = Some((members.digest(), members.tombstone_count(), self.restored.len()));
        if members.live_count() == 0 || std::mem::replace(&mut self.last_view, last_view) == last_view {
            return;
        }
        let selected = self.select_members(members, now);
        let removed: Vec<PeerId> = self.persisted.members.keys().copied().filter(|id| !selected.contains_key(id)).collect();
        for id in removed {
            self.persisted.members.remove(&id);
            batch.push((key(id), None));
        }
        for (id, (record, dead_since)) in selected {
            let new = (record.digest(), dead_since);
            if self.persisted.members.insert(id, new) != Some(new) {
                batch.push((key(id), Some(bytes(|out| put_member(&record, dead_since, out)))));
            }
        }
    }

    /// Selects up to [`MAX_STORED`] members, each with its time of death if it is dead.
    ///
    /// Up to [`RESERVED_FOR_DEAD`] dead members come first, then the live ones, then the remaining dead ones. Within each group,
    /// members that are already stored take priority.
    fn select_members(&self, members: &Members, (now, wall): (Time, Wall)) -> BTreeMap<PeerId, (Arc<Record>, Option<Wall>)> {
        let me = members.me().id();
        let others = members.iter().filter(|m| m.id() != me && m.status != Status::Left && !m.pruned);
        let others =
            others.map(|m| (m, (!m.is_live()).then(|| Wall(wall.0.saturating_sub(now.since(m.since).as_millis() as u64)))));
        let restored = self
            .restored
            .iter()
            .filter(|r| !r.has_left && members.get(r.member.id()).is_none())
            .map(|r| (&r.member, Some(r.dead_since)));
        let (mut live, mut dead) = (Vec::new(), Vec::new());
        for (member, dead_since) in others.chain(restored) {
            let persisted = self.persisted.members.get(&member.id());
            // Keep the stored time of death. Recomputing it would give a different value as the clocks drift.
            let stored = persisted.and_then(|persisted| persisted.1).filter(|stored| !is_left(*stored));
            let dead_since = dead_since.map(|dead_since| stored.unwrap_or(dead_since));
            let all = if dead_since.is_some() { &mut dead } else { &mut live };
            all.push((persisted.is_none(), member.id(), &member.record, dead_since));
        }
        live.sort_unstable_by_key(|x| (x.0, x.1));
        dead.sort_unstable_by_key(|x| (x.0, x.1));
        let remaining_dead = dead.split_off(dead.len().min(RESERVED_FOR_DEAD));
        let all = dead.into_iter().chain(live).chain(remaining_dead).take(MAX_STORED);
        all.map(|(_, id, record, dead_since)| (id, (record.clone(), dead_since))).collect()
    }
}

fn is_left(dead_since: Wall) -> bool {
    dead_since.0 & LEFT_FLAG != 0
}

fn key(id: PeerId) -> Vec<u8> {
    [&[MEMBER_PREFIX], &id.0.to_be_bytes()[..]].concat()
}

fn bytes(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

fn decode_local(value: &[u8]) -> Result<(u64, u64), Malformed> {
    let mut input = Reader::new(value);
    let found = (input.varint()?, input.varint()?);
    if input.is_empty() { Ok(found) } else { Err(Malformed("more than a record")) }
}

/// Encodes a record, followed by the time of death if the member is dead.
fn put_member(record: &Record, dead_since: Option<Wall>, out: &mut Vec<u8>) {
    record.encode(out);
    if let Some(Wall(dead_since)) = dead_since {
        put_varint(out, dead_since);
    }
}

fn decode_member(value: &[u8]) -> Result<(Arc<Record>, Option<Wall>), Malformed> {
    let mut input = Reader::new(value);
    let record = Arc::new(Record::decode(&mut input)?);
    let dead_since = if input.is_empty() { None } else { Some(Wall(input.varint()?)) };
    if input.is_empty() { Ok((record, dead_since)) } else { Err(Malformed("more than a record")) }
}
