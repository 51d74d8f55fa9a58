//! What survives the process: its own incarnation, the clock of intents, and whom to join through next time.
//!
//! Those who were members are *recalled* at the next start: what became of them meanwhile others know. They are asked, like
//! seeds, so that a restart needs none; and they are listed as dead, and called as the dead are, until there is word of them.
//! They are no part of the table of members, so nothing is said of them to others.

use crate::member::Status;
use crate::members::Members;
use crate::{Member, Swim};
use bruit_proto::{Batch, Context, Lost, Malformed, PeerId, Reader, Receipt, Record, Restored, Time, Wall, Wire, put_varint};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Members whose addresses are kept: 256. When all of them are elsewhere, so is the cluster. Written anew, which a change
/// of all of them needs, they are 256 x 60 bytes with short names; with the longest names and tags 256 x 800.
const MAX_KEPT: usize = 256;
/// So many of them are for the dead, however many live: the other half of a partition that may outlast this process.
const KEPT_DEAD: usize = MAX_KEPT / 4;
const ME: &[u8] = b"me";
/// What the keys of members begin with.
const MEMBER: u8 = b'm';

/// What is on the disk, or soon will be.
#[derive(Clone, Default)]
struct Persisted {
    /// Own incarnation and clock.
    me: Option<(u64, u64)>,
    /// Members by id, with the digest of what is kept of each, and since when it is dead.
    members: BTreeMap<PeerId, (u64, Option<Wall>)>,
}

/// One whom an earlier process knew, and of whom there is no word yet.
struct Recalled {
    member: Member,
    /// Since when it is dead; of one that lived at the end of that process, since this one began.
    lost: Wall,
}

/// A node's memory beyond its process.
#[derive(Default)]
pub(crate) struct Persistence {
    kept: Persisted,
    /// The view that the members were chosen from: its digest, how many are gone, and how many recalled.
    seen: Option<(u32, usize, usize)>,
    /// The batch under way, and what is there if it is lost.
    writing: Option<(Receipt, Persisted)>,
    /// Records of an earlier process, and since when who is dead; taken at the start.
    restored: Vec<(Arc<Record>, Option<Wall>)>,
    recalled: Vec<Recalled>,
}

impl Swim {
    /// From now on what must survive this process is persisted; begins above what earlier ones of its name `restored`, and
    /// rejoins through whom they knew.
    pub fn keep(mut self, restored: &Restored) -> Swim {
        let mut keep = Persistence::default();
        let (mut incarnation, mut unreadable) = (None, 0);
        for (key, value) in restored.iter() {
            if key == ME {
                match me(value) {
                    Ok(found) => {
                        incarnation = found.0.checked_add(1);
                        keep.kept.me = Some(found);
                    }
                    Err(_) => unreadable += 1,
                }
            } else {
                match member(value) {
                    Ok((record, lost)) if key == self::key(record.id()) => {
                        keep.kept.members.insert(record.id(), (record.digest(), lost));
                        keep.restored.push((record, lost));
                    }
                    _ => unreadable += 1,
                }
            }
        }
        let me = self.id();
        keep.restored.retain(|(record, _)| record.id() != me);
        if let Some((_, clock)) = keep.kept.me {
            self.active.clock.approach(clock);
        }
        if let Some(incarnation) = incarnation {
            self.members.update(me, |m| m.incarnation = m.incarnation.max(incarnation));
        }
        if unreadable > 0 {
            self.active.counters.unreadable = unreadable;
        }
        self.active.keep = Some(keep);
        self
    }

    /// Joins through those whom an earlier process knew, but for those who had been dead for too long.
    pub(crate) fn rejoin(&mut self, cx: &mut Context<'_, Self>) {
        let tombstone = self.config.tombstone.as_millis() as u64;
        let Some(keep) = self.active.get_mut().and_then(|busy| busy.keep.as_mut()) else { return };
        for (record, lost) in std::mem::take(&mut keep.restored) {
            let lost = lost.unwrap_or(cx.wall);
            if cx.wall.0.saturating_sub(lost.0) <= tombstone {
                cx.know(record.id(), Some(&record));
                keep.recalled.push(Recalled { member: Member::recalled(record, cx.now), lost });
            }
        }
        self.begin_round(cx);
    }

    /// Whom an earlier process knew, for another protocol to join through.
    pub(crate) fn take_restored(&mut self) -> Vec<Arc<Record>> {
        let keep = self.active.get_mut().and_then(|busy| busy.keep.as_mut());
        keep.map_or(Vec::new(), |keep| std::mem::take(&mut keep.restored)).into_iter().map(|restored| restored.0).collect()
    }

    /// Those whom only an earlier process knew.
    pub(crate) fn recalled(&self) -> impl Iterator<Item = &Member> {
        let all = self.active.keep.iter().flat_map(|keep| &keep.recalled).map(|recalled| &recalled.member);
        all.filter(|member| self.members.get(member.id()).is_none())
    }

    /// Something is said of one that may be recalled: it is a member that is dead, of which more can be said.
    pub(crate) fn admit_recalled(&mut self, peer: PeerId) {
        let found = self.recalled().find(|member| member.id() == peer).map(|member| (member.record.clone(), member.since));
        if let Some((record, since)) = found {
            self.members.insert(record, 0, Status::Dead, since);
        }
    }

    /// Whoever is in the table is recalled no more; the others for as long as the dead are remembered.
    pub(crate) fn forget_recalled(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.keep.as_ref().is_none_or(|keep| keep.recalled.is_empty()) {
            return;
        }
        let (members, tombstone) = (&self.members, self.config.tombstone);
        let Some(keep) = self.active.get_mut().and_then(|busy| busy.keep.as_mut()) else { return };
        keep.recalled.retain(|Recalled { member, .. }| {
            let unknown = members.get(member.id()).is_none();
            let old = cx.now.since(member.since) > tombstone;
            if unknown && old {
                cx.know(member.id(), None);
            }
            unknown && !old
        });
    }

    /// Writes what has changed, unless that is under way. Called once in a period or two and when this node joined or left:
    /// what happens in between is written as one.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.keep.as_ref().is_none_or(|keep| keep.writing.is_some()) {
            return;
        }
        let now = (self.members.me().incarnation, self.active.clock.now());
        let Some(keep) = self.active.get_mut().and_then(|busy| busy.keep.as_mut()) else { return };
        let before = keep.kept.clone();
        let mut batch = Batch::new();
        if keep.kept.me.replace(now) != Some(now) {
            let write = |out: &mut Vec<u8>| [now.0, now.1].into_iter().for_each(|n| put_varint(out, n));
            batch.push((ME.to_vec(), Some(bytes(write))));
        }
        keep.write_members(&self.members, (cx.now, cx.wall), &mut batch);
        if !batch.is_empty() {
            keep.writing = Some((cx.persist(batch), before));
        }
    }

    pub(crate) fn stored(&mut self, receipt: Receipt, outcome: Result<(), Lost>) {
        let Some(keep) = self.active.get_mut().and_then(|busy| busy.keep.as_mut()) else { return };
        let Some((_, before)) = keep.writing.take_if(|writing| writing.0 == receipt) else { return };
        if outcome.is_err() {
            (keep.kept, keep.seen) = (before, None);
            self.active.counters.unsaved += 1;
        }
    }
}

impl Persistence {
    /// Some of the dead, those who live, then more of the dead, as many as are kept; whoever is kept stays rather than another.
    /// A node that is alone knows nobody better than those whom it knew.
    fn write_members(&mut self, members: &Members, now: (Time, Wall), batch: &mut Batch) {
        let seen = Some((members.digest(), members.gone(), self.recalled.len()));
        if members.live_count() == 0 || std::mem::replace(&mut self.seen, seen) == seen {
            return;
        }
        let wanted = self.wanted(members, now);
        let gone: Vec<PeerId> = self.kept.members.keys().copied().filter(|id| !wanted.contains_key(id)).collect();
        for id in gone {
            self.kept.members.remove(&id);
            batch.push((key(id), None));
        }
        for (id, (record, lost)) in wanted {
            let new = (record.digest(), lost);
            if self.kept.members.insert(id, new) != Some(new) {
                batch.push((key(id), Some(bytes(|out| put_member(&record, lost, out)))));
            }
        }
    }

    /// Who is to be kept, and since when who is dead.
    fn wanted(&self, members: &Members, (now, wall): (Time, Wall)) -> BTreeMap<PeerId, (Arc<Record>, Option<Wall>)> {
        let me = members.me().id();
        let others = members.iter().filter(|m| m.id() != me && m.status != Status::Left && !m.pruned);
        let others =
            others.map(|m| (m, (!m.is_live()).then(|| Wall(wall.0.saturating_sub(now.since(m.since).as_millis() as u64)))));
        let recalled = self.recalled.iter().filter(|r| members.get(r.member.id()).is_none()).map(|r| (&r.member, Some(r.lost)));
        let (mut live, mut dead) = (Vec::new(), Vec::new());
        for (member, lost) in others.chain(recalled) {
            let kept = self.kept.members.get(&member.id());
            // When it died is reckoned once: clocks drift.
            let lost = lost.map(|lost| kept.and_then(|kept| kept.1).unwrap_or(lost));
            let all = if lost.is_some() { &mut dead } else { &mut live };
            all.push((kept.is_none(), member.id(), &member.record, lost));
        }
        live.sort_unstable_by_key(|x| (x.0, x.1));
        dead.sort_unstable_by_key(|x| (x.0, x.1));
        let more = dead.split_off(dead.len().min(KEPT_DEAD));
        let all = dead.into_iter().chain(live).chain(more).take(MAX_KEPT);
        all.map(|(_, id, record, lost)| (id, (record.clone(), lost))).collect()
    }
}

fn key(id: PeerId) -> Vec<u8> {
    [&[MEMBER], &id.0.to_be_bytes()[..]].concat()
}

fn bytes(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

fn me(value: &[u8]) -> Result<(u64, u64), Malformed> {
    let mut input = Reader::new(value);
    let found = (input.varint()?, input.varint()?);
    if input.is_empty() { Ok(found) } else { Err(Malformed("more than a record")) }
}

/// A record; of one that is dead, since when.
fn put_member(record: &Record, lost: Option<Wall>, out: &mut Vec<u8>) {
    record.encode(out);
    if let Some(Wall(lost)) = lost {
        put_varint(out, lost);
    }
}

fn member(value: &[u8]) -> Result<(Arc<Record>, Option<Wall>), Malformed> {
    let mut input = Reader::new(value);
    let record = Arc::new(Record::decode(&mut input)?);
    let lost = if input.is_empty() { None } else { Some(Wall(input.varint()?)) };
    if input.is_empty() { Ok((record, lost)) } else { Err(Malformed("more than a record")) }
}
