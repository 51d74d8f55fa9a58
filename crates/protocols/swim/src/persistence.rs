//! State that survives a restart: the local incarnation, the Lamport clock of intents, and members
//! to rejoin through.
//!
//! Stored members are *restored* at the next start, with their current status unknown. They serve
//! as join contacts, so a restart needs no seeds. Until an update about one arrives, it is
//! [absent](crate::missing).
//!
//! A member that leaves is deleted from disk. If no live peer remains, it is marked as left
//! instead: it is then still a join contact after a restart, but is not listed.
//!
//! A member that was stored as live is stored as dead only while another member shares this node's
//! view. A stored death has therefore had a witness.

use crate::member::Status;
use crate::members::Members;
use crate::missing::Cause;
use crate::{Member, MissingMember, Swim};
use bruit_proto::{
    Batch, Context, Duration, Malformed, PeerId, PersistError, Reader, Receipt, Record, Restored,
    Time, Wall, Wire, put_varint,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of members stored. If all 256 have moved, so has the cluster. Rewriting all
/// of them takes 256 x 60 bytes with short names, and 256 x 800 bytes with the longest names and
/// tags.
const MAX_STORED: usize = 256;
/// The entries reserved for dead members, which may be the other side of a partition that outlasts
/// this process.
const RESERVED_FOR_DEAD: usize = MAX_STORED / 4;
/// A node with this many live members on disk finds its cluster again without any particular one.
const ENOUGH_STORED: usize = 8;
/// How long a write of the members is worth waiting for.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
const LOCAL_KEY: &[u8] = b"me";
/// The first byte of a member's storage key.
const MEMBER_PREFIX: u8 = b'm';
/// Set in the stored time of death of a member that has left. Earlier releases read the value as a
/// recent death.
const LEFT_FLAG: u64 = 1 << 62;

/// The state that is on disk or is being written.
#[derive(Clone, Default)]
struct Persisted {
    /// The local incarnation and Lamport clock.
    me: Option<(u64, u64)>,
    /// The record digest of each stored member and, if it is dead, the time of its death.
    members: BTreeMap<PeerId, (u64, Option<Wall>)>,
}

/// The members to store, each with its time of death if it is dead.
type Selection = BTreeMap<PeerId, (Arc<Record>, Option<Wall>)>;

/// The stored state.
#[derive(Default)]
pub(crate) struct Persistence {
    persisted: Persisted,
    /// The view from which the stored members were last selected: the digests of its live and its
    /// missing members.
    last_view: Option<(u32, Option<u32>)>,
    /// The batch in flight, and the state to roll back to if it fails.
    in_flight: Option<(Receipt, Persisted)>,
    /// When the last batch was started, and whether the one before it failed.
    last_write: Time,
    is_failing: bool,
    /// Whether no other member is known to share this node's view.
    is_unconfirmed: bool,
    /// The sessions of the live members that have begun to stop irrevocably.
    stopping: BTreeMap<PeerId, u64>,
    /// The records read from disk, each with its time of death if it was dead. Consumed when the
    /// node starts.
    loaded: Vec<(Arc<Record>, Option<Wall>)>,
}

impl Swim {
    /// Enables persistence and loads the state that an earlier process with the same name stored.
    ///
    /// The node starts above the stored incarnation and rejoins through the stored members.
    pub fn with_persistence(mut self, restored: &Restored) -> Swim {
        let mut persistence = Persistence::default();
        let mut incarnation = None;
        let mut unreadable = 0;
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
                        persistence
                            .persisted
                            .members
                            .insert(record.id(), (record.digest(), dead_since));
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

    /// Returns whether the disk has `peer` or enough other members to rejoin through. It is also
    /// `true` if waiting cannot help: without persistence, and while the disk fails or stalls.
    pub fn is_stored(&self, peer: PeerId, now: Time) -> bool {
        let Some(persistence) = &self.active.persistence else { return true };
        let is_stalled =
            persistence.in_flight.is_some() && now.since(persistence.last_write) >= STORE_TIMEOUT;
        let on_disk = &persistence
            .in_flight
            .as_ref()
            .map_or(&persistence.persisted, |(_, before)| before)
            .members;
        let has_peer =
            on_disk.get(&peer).is_some_and(|(_, dead_since)| !dead_since.is_some_and(is_left));
        let has_enough = on_disk
            .values()
            .filter(|(_, dead_since)| dead_since.is_none())
            .nth(ENOUGH_STORED - 1)
            .is_some();
        has_peer || has_enough || persistence.is_failing || is_stalled
    }

    /// Reports whether another member shares this node's view, or none has to.
    pub fn set_confirmed(&mut self, is_confirmed: bool) {
        if let Some(persistence) = &mut self.active.persistence
            && std::mem::replace(&mut persistence.is_unconfirmed, !is_confirmed)
            && is_confirmed
        {
            persistence.last_view = None;
        }
    }

    /// Notes that a process has begun to stop irrevocably. If this node leaves first, it stores
    /// that member as left. Returns whether that is news.
    pub fn note_stopping(&mut self, peer: PeerId, session: u64) -> bool {
        let Some(persistence) = &mut self.active.persistence else { return false };
        let is_new = persistence.stopping.insert(peer, session) != Some(session);
        persistence.stopping.retain(|peer, session| {
            self.members
                .get(*peer)
                .is_some_and(|it| it.is_live() && it.record.session() == *session)
        });
        is_new && persistence.stopping.contains_key(&peer)
    }

    /// Returns whether a live member has [begun to stop](Swim::note_stopping).
    pub fn is_stopping(&self, member: &Member) -> bool {
        let session = self.active.persistence.as_ref().and_then(|it| it.stopping.get(&member.id()));
        member.is_live() && session == Some(&member.record.session())
    }

    /// Returns whether a write of the members is in flight.
    pub fn is_storing(&self) -> bool {
        self.active.persistence.as_ref().is_some_and(|persistence| persistence.in_flight.is_some())
    }

    /// Writes the members now instead of in the next period, unless a write is in flight.
    pub fn store_members(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(persistence) =
            self.active.get_mut().and_then(|active| active.persistence.as_mut())
        {
            persistence.last_view = None;
        }
        self.flush(cx);
    }

    /// Writes the leave of a stored member now, so that a restart does not wait for it.
    pub(crate) fn store_leave(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self
            .active
            .persistence
            .as_ref()
            .is_some_and(|persistence| persistence.persisted.members.contains_key(&peer))
        {
            self.flush(cx);
        }
    }

    /// Starts a join through the stored members.
    pub(crate) fn rejoin(&mut self, cx: &mut Context<'_, Self>) {
        let Some(persistence) =
            self.active.get_mut().and_then(|active| active.persistence.as_mut())
        else {
            return;
        };
        for (record, dead_since) in std::mem::take(&mut persistence.loaded) {
            let cause = if dead_since.is_some_and(is_left) { Cause::Left } else { Cause::Failed };
            // An age of zero stands for a member that was stored as live.
            let age = Duration::from_millis(
                dead_since
                    .map_or(0, |Wall(ms)| cx.wall.0.saturating_sub(ms & !LEFT_FLAG).max(1000)),
            );
            self.add_absent(
                cx,
                MissingMember { record, incarnation: 0, age, lifetime: None },
                cause,
            );
        }
        self.trim_absent(cx);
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

    /// Persists any changes, unless a write is already in flight.
    ///
    /// Called every one or two periods, and after a join or leave. The changes in between are
    /// written as one batch.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        if self
            .active
            .persistence
            .as_ref()
            .is_none_or(|persistence| persistence.in_flight.is_some())
        {
            return;
        }
        let now = (self.members.me().incarnation, self.active.clock.now());
        let is_alone = self.members.live_count() == 0 && !self.is_partial();
        let view = Some((self.members.digest(), self.missing_digest()));
        // A node without live peers leaves the stored members unchanged, since they are its best
        // contacts.
        let selected = match &self.active.persistence {
            Some(persistence) if self.members.live_count() > 0 && persistence.last_view != view => {
                Some(self.select_members(cx, persistence))
            }
            _ => None,
        };
        let Some(persistence) =
            self.active.get_mut().and_then(|active| active.persistence.as_mut())
        else {
            return;
        };
        let before = persistence.persisted.clone();
        let mut batch = Batch::new();
        if persistence.persisted.me.replace(now) != Some(now) {
            let write = |out: &mut Vec<u8>| {
                put_varint(out, now.0);
                put_varint(out, now.1);
            };
            batch.push((LOCAL_KEY.to_vec(), Some(bytes(write))));
        }
        if is_alone {
            persistence.write_leaves(&self.members, cx.wall, &mut batch);
            persistence.write_witnessed_deaths(&self.members, cx.wall, &mut batch);
        } else if let Some(selected) = selected {
            persistence.last_view = view;
            persistence.write_members(selected, &mut batch);
        }
        if !batch.is_empty() {
            persistence.in_flight = Some((cx.persist(batch), before));
            persistence.last_write = cx.now;
        }
    }

    /// Selects up to [`MAX_STORED`] members.
    ///
    /// The [`RESERVED_FOR_DEAD`] dead members that are most likely to return come first, then the
    /// live ones, then the remaining dead ones. Live members that are already stored take priority
    /// over other live ones.
    fn select_members(&self, cx: &Context<'_, Self>, persistence: &Persistence) -> Selection {
        let persisted = &persistence.persisted;
        let mut live: Vec<&Member> =
            self.members.iter().skip(1).filter(|member| member.is_live()).collect();
        live.sort_by_cached_key(|member| {
            (!persisted.members.contains_key(&member.id()), member.id())
        });
        let mut dead = self.ranked(self.missing_members(), cx.now);
        let remaining_dead = dead.split_off(dead.len().min(RESERVED_FOR_DEAD));
        // A stored time is kept. Recomputing it would give a different value as the clocks drift.
        let time_of_death = |member: &Member| {
            let stored = persisted.members.get(&member.id()).map(|stored| stored.1);
            let age = member.status_age(cx.now).as_millis() as u64;
            let stops_too = self.is_leaving() && self.is_stopping(member);
            match stored {
                Some(Some(at)) if stops_too && is_left(at) => Some(at),
                _ if stops_too => Some(Wall(cx.wall.0 | LEFT_FLAG)),
                _ if member.is_live() => None,
                Some(None) if persistence.is_unconfirmed => None,
                Some(Some(at)) if !is_left(at) => Some(at),
                _ => Some(Wall(cx.wall.0.saturating_sub(age))),
            }
        };
        let all = dead.into_iter().chain(live).chain(remaining_dead).take(MAX_STORED);
        all.map(|member| (member.id(), (member.record.clone(), time_of_death(member)))).collect()
    }

    pub(crate) fn stored(&mut self, receipt: Receipt, outcome: Result<(), PersistError>) {
        let Some(persistence) =
            self.active.get_mut().and_then(|active| active.persistence.as_mut())
        else {
            return;
        };
        let Some((_, before)) = persistence.in_flight.take_if(|in_flight| in_flight.0 == receipt)
        else {
            return;
        };
        persistence.is_failing = outcome.is_err();
        if outcome.is_err() {
            persistence.persisted = before;
            persistence.last_view = None;
            self.active.counters.unsaved += 1;
        }
    }
}

impl Persistence {
    /// Marks the stored members that have left, and deletes those that were pruned.
    fn write_leaves(&mut self, members: &Members, wall: Wall, batch: &mut Batch) {
        self.persisted.members.retain(|id, stored| {
            let Some(member) = members.get(*id).filter(|member| member.status == Status::Left)
            else {
                return true;
            };
            self.last_view = None;
            if member.pruned {
                batch.push((key(*id), None));
            } else if !stored.1.is_some_and(is_left) {
                *stored = (member.record.digest(), Some(Wall(wall.0 | LEFT_FLAG)));
                batch
                    .push((key(*id), Some(bytes(|out| put_member(&member.record, stored.1, out)))));
            }
            !member.pruned
        });
    }

    /// Marks the stored members as dead that died while the last peer to leave was in contact.
    fn write_witnessed_deaths(&mut self, members: &Members, wall: Wall, batch: &mut Batch) {
        let with = |status| members.tombstones().filter(move |member| member.status == status);
        let leavers = with(Status::Left).filter(|member| member.id() != members.me().id());
        let last_contact =
            leavers.map(|member| member.heard).max().filter(|_| !self.is_unconfirmed);
        for member in with(Status::Dead).filter(|member| Some(member.since) < last_contact) {
            if let Some(stored @ (_, None)) = self.persisted.members.get_mut(&member.id()) {
                *stored = (member.record.digest(), Some(wall));
                let row = bytes(|out| put_member(&member.record, Some(wall), out));
                batch.push((key(member.id()), Some(row)));
            }
        }
    }

    /// Adds the changes to the stored members to `batch`.
    fn write_members(&mut self, selected: Selection, batch: &mut Batch) {
        let removed: Vec<PeerId> = self
            .persisted
            .members
            .keys()
            .copied()
            .filter(|id| !selected.contains_key(id))
            .collect();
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
    if input.is_empty() {
        Ok(found)
    } else {
        Err(Malformed("trailing bytes after a stored record"))
    }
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
    if input.is_empty() {
        Ok((record, dead_since))
    } else {
        Err(Malformed("trailing bytes after a stored record"))
    }
}
