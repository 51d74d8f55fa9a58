//! State that survives a restart: the local incarnation, the Lamport clock of intents, and members
//! to rejoin through.
//!
//! Stored members are *restored* at the next start, with their current status unknown. They serve
//! as join contacts, so a restart needs no seeds. Until an update about one arrives, it is
//! [absent](crate::view::missing).
//!
//! A member that leaves is deleted from disk. If no live peer remains, it is marked as left
//! instead: it is then still a join contact after a restart, but is not listed.
//!
//! A member that was stored as live is stored as dead only while another member shares this node's
//! view. A stored death has therefore had a witness.

use crate::member::Status;
use crate::view::View;
use crate::view::members::Members;
use crate::view::missing::Cause;
use crate::{Counters, Cx, Member, MissingMember};
use bruit_proto::{
    Batch, Duration, Malformed, PeerId, PersistError, Reader, Receipt, Record, Restored, Time,
    Wall, Wire, put_varint,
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

/// What a node has stored of its view.
#[derive(Default)]
pub struct Persistence {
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
    unreadable: u64,
    unsaved: u64,
}

impl Persistence {
    /// Reads the state that an earlier process stored. The view continues above its incarnation and
    /// its clock.
    pub(crate) fn load(restored: &Restored, view: &mut View) -> Persistence {
        let mut persistence = Persistence::default();
        for (key, value) in restored.iter() {
            persistence.unreadable += u64::from(persistence.load_row(key, value).is_none());
        }
        persistence.loaded.retain(|(record, _)| record.id() != view.id());
        if let Some((incarnation, clock)) = persistence.persisted.me {
            view.clock_mut().witness_clamped(clock);
            if let Some(next) = incarnation.checked_add(1) {
                view.raise_incarnation(next);
            }
        }
        persistence
    }

    fn load_row(&mut self, row: &[u8], value: &[u8]) -> Option<()> {
        if row == LOCAL_KEY {
            self.persisted.me = Some(decode_local(value).ok()?);
        } else {
            let member = decode_member(value).ok();
            let (record, dead_since) = member.filter(|(record, _)| row == key(record.id()))?;
            self.persisted.members.insert(record.id(), (record.digest(), dead_since));
            self.loaded.push((record, dead_since));
        }
        Some(())
    }

    /// Returns whether an earlier process stored any member. Call this before the node starts.
    pub fn has_members(&self) -> bool {
        !self.loaded.is_empty()
    }

    /// Takes the members that were read from disk. An age of zero stands for one that was stored as
    /// live.
    pub(crate) fn take_members(
        &mut self,
        wall: Wall,
    ) -> impl Iterator<Item = (MissingMember, Cause)> + use<> {
        std::mem::take(&mut self.loaded).into_iter().map(move |(record, dead_since)| {
            let cause = if dead_since.is_some_and(is_left) { Cause::Left } else { Cause::Failed };
            let age = |Wall(ms): Wall| wall.0.saturating_sub(ms & !LEFT_FLAG).max(1000);
            let age = Duration::from_millis(dead_since.map_or(0, age));
            (MissingMember { record, incarnation: 0, age, lifetime: None }, cause)
        })
    }

    /// Takes only their records, so that an overlay protocol can join through them.
    pub(crate) fn take_records(&mut self) -> Vec<Arc<Record>> {
        std::mem::take(&mut self.loaded).into_iter().map(|(record, _)| record).collect()
    }

    /// Returns whether the disk has `peer` or enough other members to rejoin through. It is also
    /// `true` if waiting cannot help: while the disk fails or stalls.
    pub fn is_stored(&self, peer: PeerId, now: Time) -> bool {
        let is_stalled = self.in_flight.is_some() && now.since(self.last_write) >= STORE_TIMEOUT;
        let on_disk =
            &self.in_flight.as_ref().map_or(&self.persisted, |(_, before)| before).members;
        let has_peer =
            on_disk.get(&peer).is_some_and(|(_, dead_since)| !dead_since.is_some_and(is_left));
        let has_enough = on_disk
            .values()
            .filter(|(_, dead_since)| dead_since.is_none())
            .nth(ENOUGH_STORED - 1)
            .is_some();
        has_peer || has_enough || self.is_failing || is_stalled
    }

    /// Returns whether a write of the members is in flight.
    pub fn is_storing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Returns whether a live member has [begun to stop](crate::Swim::note_stopping).
    pub fn is_stopping(&self, member: &Member) -> bool {
        member.is_live() && self.stopping.get(&member.id()) == Some(&member.record.session())
    }

    pub(crate) fn note_stopping(&mut self, members: &Members, peer: PeerId, session: u64) -> bool {
        let is_new = self.stopping.insert(peer, session) != Some(session);
        self.stopping.retain(|peer, session| {
            members.get(*peer).is_some_and(|it| it.is_live() && it.record.session() == *session)
        });
        is_new && self.stopping.contains_key(&peer)
    }

    pub(crate) fn set_confirmed(&mut self, is_confirmed: bool) {
        if std::mem::replace(&mut self.is_unconfirmed, !is_confirmed) && is_confirmed {
            self.select_anew();
        }
    }

    /// Makes the next flush select the members, even if the view is the same.
    pub(crate) fn select_anew(&mut self) {
        self.last_view = None;
    }

    /// Writes the leave of a stored member now, so that a restart does not wait for it.
    pub(crate) fn on_left(&mut self, cx: Cx, view: &View, peer: PeerId) {
        if self.persisted.members.contains_key(&peer) {
            self.flush(cx, view);
        }
    }

    /// Persists any changes, unless a write is already in flight.
    ///
    /// Called every one or two periods, and after a join or leave. The changes in between are
    /// written as one batch.
    pub(crate) fn flush(&mut self, cx: Cx, view: &View) {
        if self.is_storing() {
            return;
        }
        let members = view.members();
        let before = self.persisted.clone();
        let mut batch = Batch::new();
        let me = (view.me().incarnation, view.clock());
        if self.persisted.me.replace(me) != Some(me) {
            let write = |out: &mut Vec<u8>| {
                put_varint(out, me.0);
                put_varint(out, me.1);
            };
            batch.push((LOCAL_KEY.to_vec(), Some(bytes(write))));
        }
        let digests = Some((members.digest(), view.missing().digest()));
        // A node without live peers keeps the stored members, since they are its best contacts.
        if members.live_count() == 0 && !view.is_partial() {
            self.write_leaves(members, cx.wall, &mut batch);
            self.write_witnessed_deaths(members, cx.wall, &mut batch);
        } else if members.live_count() > 0 && self.last_view != digests {
            self.last_view = digests;
            self.write_members(self.select_members(cx, view), &mut batch);
        }
        if !batch.is_empty() {
            self.in_flight = Some((cx.persist(batch), before));
            self.last_write = cx.now;
        }
    }

    /// Selects up to [`MAX_STORED`] members.
    ///
    /// The [`RESERVED_FOR_DEAD`] dead members that are most likely to return come first, then the
    /// live ones, then the remaining dead ones. Live members that are already stored take priority
    /// over other live ones.
    fn select_members(&self, cx: Cx, view: &View) -> Selection {
        let persisted = &self.persisted;
        let mut live: Vec<&Member> =
            view.members().iter().skip(1).filter(|member| member.is_live()).collect();
        live.sort_by_cached_key(|member| {
            (!persisted.members.contains_key(&member.id()), member.id())
        });
        let mut dead = view.missing().ranked(view.missing().iter(), cx.now);
        let remaining_dead = dead.split_off(dead.len().min(RESERVED_FOR_DEAD));
        // A stored time is kept. Recomputing it would give a different value as the clocks drift.
        let time_of_death = |member: &Member| {
            let stored = persisted.members.get(&member.id()).map(|stored| stored.1);
            let age = member.status_age(cx.now).as_millis() as u64;
            let stops_too = view.is_leaving() && self.is_stopping(member);
            match stored {
                Some(Some(at)) if stops_too && is_left(at) => Some(at),
                _ if stops_too => Some(Wall(cx.wall.0 | LEFT_FLAG)),
                _ if member.is_live() => None,
                Some(None) if self.is_unconfirmed => None,
                Some(Some(at)) if !is_left(at) => Some(at),
                _ => Some(Wall(cx.wall.0.saturating_sub(age))),
            }
        };
        let all = dead.into_iter().chain(live).chain(remaining_dead).take(MAX_STORED);
        all.map(|member| (member.id(), (member.record.clone(), time_of_death(member)))).collect()
    }

    pub(crate) fn on_stored(&mut self, receipt: Receipt, outcome: Result<(), PersistError>) {
        let Some((_, before)) = self.in_flight.take_if(|it| it.0 == receipt) else { return };
        self.is_failing = outcome.is_err();
        if self.is_failing {
            self.persisted = before;
            self.last_view = None;
            self.unsaved += 1;
        }
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.unreadable = self.unreadable;
        counters.unsaved = self.unsaved;
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, n};

    #[test]
    fn failed_batch_is_written_again_and_restores_the_members() {
        let mut rig = Rig::new(1);
        let mut persistence = Persistence::default();
        for (receipt, outcome) in [(1, Err(PersistError)), (2, Ok(())), (3, Ok(()))] {
            rig.at(0, |cx, view, _| persistence.flush(cx, view));
            persistence.on_stored(Receipt(receipt), outcome);
        }
        let [failed, repeated] = &rig.out.batches[..] else { panic!("{:?}", rig.out.batches) };
        assert_eq!(failed, repeated);
        let rows = repeated.iter().map(|(key, value)| (key.clone(), value.clone().unwrap()));
        let mut view = Rig::new(0).view;
        let records = Persistence::load(&Restored::new(rows.collect()), &mut view).take_records();
        assert_eq!((records[0].id(), view.me().incarnation), (n(1), 1));
    }
}
