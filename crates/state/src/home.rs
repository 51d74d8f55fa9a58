//! Shared keys live in a database where there is one. Members that have none know them from endpoint state: as long as there are
//! such, each is said there, too, by its writer, or by the next on the ring who has the database.

use crate::common::Kept;
use crate::endpoint::{Endpoint, Status};
use crate::event::Event;
use crate::remove::NotRemoved;
use crate::spread::Spread;
use crate::state::State;
use crate::value::{Key, Value};
use bruit_proto::{Context, PeerId};
use std::collections::BTreeMap;

/// Shared keys that are looked at in one go, whether somebody must say them: as many as a node has room for.
const LOOK: usize = 256;

/// The database beside this node's endpoint state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Home {
    /// Members that have none, or another, by id.
    pub without: Vec<PeerId>,
    /// The key under which a node says that it has one.
    pub mark: &'static str,
    /// Whether it takes no more.
    pub full: bool,
    /// Whether it has all that it was given, on its disk, and all members have had it for a while: what it has need not be said here.
    pub settled: bool,
}

impl<S: Spread> State<S> {
    /// What was written to shared keys, here or by members without the database: since the last call, or at all at the first.
    pub fn take_fresh(&mut self) -> BTreeMap<Key, Kept> {
        if self.table.common.begin() {
            for key in self.table.shared().cloned().collect::<Vec<_>>() {
                let shown = self.table.shown(&key).map(|(writer, value)| Kept::of(writer, value));
                shown.into_iter().for_each(|kept| self.table.common.add_fresh(&key, || kept));
            }
        }
        self.table.common.take_fresh()
    }

    /// Whether the database is to tell all that it has of them, by [`keep_common`](State::keep_common): once.
    pub fn wants_all(&mut self) -> bool {
        std::mem::take(&mut self.table.common.wants_all)
    }

    /// What the database has of some shared keys now, or, if that is `all`, of any. A value that breaks its schema is not shown.
    pub fn keep_common(&mut self, cx: &mut Context<'_, Self>, news: impl IntoIterator<Item = (Key, Kept)>, all: bool) {
        let (mut void, mut news) = (Vec::new(), news.into_iter().collect::<BTreeMap<Key, Kept>>());
        if all {
            let gone = self.table.common.values(None).filter(|held| !news.contains_key(held.0));
            let gone = gone.map(|(key, writer, value)| (key.clone(), Kept { value: None, ..Kept::of(writer, value) }));
            news.extend(gone.collect::<Vec<_>>());
        }
        for (key, kept) in news {
            let known = self.table.shown(&key).is_some_and(|(_, value)| {
                value.stamp == Some(kept.stamp) && kept.value.as_ref().is_some_and(|text| *text == value.value)
            });
            if !known && !self.takes(cx, &key, &kept) {
                continue;
            }
            self.show(cx, &key, &kept);
            if kept.value.is_none() && self.own().get(&key).is_some_and(|own| own.stamp <= Some(kept.stamp)) {
                void.push(key);
            }
        }
        self.take_back(cx, &void);
    }

    /// Takes what the database has, or is to have, of a key, and tells what is shown now, if that is another value, or another's.
    fn show(&mut self, cx: &mut Context<'_, Self>, key: &Key, kept: &Kept) {
        let before = self.table.shown(key).map(|(writer, value)| Kept::of(writer, value));
        self.table.keep(key, kept);
        match (before, self.table.shown(key).map(|(writer, value)| Kept::of(writer, value))) {
            (None, None) => {}
            (Some(old), None) => self.tell_gone(cx, old.writer, key.clone()),
            (Some(old), Some(new)) if old.value == new.value && (old.writer == new.writer || old.stamp == new.stamp) => {}
            (_, Some(new)) => {
                cx.notify(Event::Changed { node: new.writer, key: key.clone(), value: new.value.unwrap_or_default() });
            }
        }
    }

    /// Whether what the database has is within its bounds: not from another century, as its schema says, and there is room.
    fn takes(&mut self, cx: &Context<'_, Self>, key: &Key, kept: &Kept) -> bool {
        if self.stamps.witness(kept.stamp, cx.wall).is_err() {
            self.counters.too_far += 1;
            return false;
        }
        let Some(text) = &kept.value else { return true };
        let value = Value { value: text.clone(), version: 0, stamp: Some(kept.stamp) };
        let fine = text.len() <= Value::MAX && self.validator.admits(kept.writer, key, &value, cx.now);
        self.counters.breaches += u64::from(!fine);
        let room = self.table.common.has_room(key);
        self.table.full += u64::from(!room);
        fine && room
    }

    /// How the database is, about once a second.
    pub fn set_home(&mut self, cx: &mut Context<'_, Self>, home: Home) {
        let settled = home.settled && home.without.is_empty();
        let home = self.home.insert(home);
        if !home.without.is_empty() {
            self.say_for_others(cx);
        } else if settled && self.is_running() {
            let own = self.own().values().filter(|(key, value)| key.is_shared() && self.table.common.has(key, value));
            let own: Vec<Key> = own.map(|x| x.0.clone()).collect();
            self.say_no_more(cx, &own);
        }
    }

    /// What each node says, with the shared keys that the database has of it; of who is forgotten those alone.
    pub fn all(&self) -> BTreeMap<PeerId, Endpoint> {
        let present = self.nodes().filter(|(_, endpoint)| endpoint.status != Status::Removed);
        let mut all: BTreeMap<PeerId, Endpoint> = present.map(|(node, endpoint)| (node, endpoint.clone())).collect();
        for (key, writer, value) in self.table.common.values(None) {
            all.entry(writer).or_default().show(key, value);
        }
        all
    }

    /// As [`all`](State::all), of one node.
    pub fn of(&self, node: PeerId) -> Option<Endpoint> {
        let mut endpoint = self.endpoint(node).filter(|endpoint| endpoint.status != Status::Removed).cloned();
        for (key, _, value) in self.table.common.values(None).filter(|held| held.1 == node) {
            endpoint.get_or_insert_default().show(key, value);
        }
        endpoint
    }

    /// Whether the database may be given this for a shared key, or with nothing have it removed.
    ///
    /// # Errors
    /// Why not, for a person.
    pub fn may_keep(&mut self, cx: &Context<'_, Self>, key: &Key, text: Option<&str>) -> Result<(), String> {
        let Some(text) = text else {
            let on = self.says_on(key);
            return on.map_or(Ok(()), |writer| Err(NotRemoved::Elsewhere { key: key.clone(), writer }.to_string()));
        };
        let value = Value { value: text.into(), version: 0, stamp: None };
        self.check(cx, key, &value).map_err(|refused| refused.to_string())
    }

    /// Whether shared keys are written to the database alone.
    pub(crate) fn is_homed(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.without.is_empty())
    }

    /// Says what the database has for those without one: what this node wrote, and what somebody wrote who is gone, if this node is
    /// the next.
    fn say_for_others(&mut self, cx: &mut Context<'_, Self>) {
        let mut looked = 0;
        let (mut unsaid, mut last) = (Vec::new(), None);
        for (key, writer, value) in self.table.common.values(self.said_upto.as_ref()).take(LOOK) {
            (looked, last) = (looked + 1, Some(key.clone()));
            let is_said = |(_, said): (PeerId, &Value)| said.stamp >= value.stamp;
            if self.is_mine(cx, writer) && !self.table.said(key).any(is_said) {
                unsaid.push((key.clone(), value.clone()));
            }
        }
        self.said_upto = last.filter(|_| looked == LOOK);
        self.say_again(cx, &unsaid);
    }

    /// Whether this node says what another wrote.
    fn is_mine(&self, cx: &Context<'_, Self>, writer: PeerId) -> bool {
        let lacks = |peer: &PeerId| self.home.as_ref().is_some_and(|home| home.without.binary_search(peer).is_ok());
        if writer == self.me || cx.peers.is_member(writer) {
            return writer == self.me;
        }
        let after = |peer: PeerId| peer.0.wrapping_sub(writer.0).wrapping_sub(1);
        let mut ring = std::iter::successors(cx.peers.next(writer), |peer| cx.peers.next(*peer)).take(cx.peers.len() as usize);
        ring.find(|peer| !lacks(peer)).is_none_or(|first| after(self.me) < after(first))
    }

    /// Writes a shared key to the database alone; its version there. Nothing, if there is no room.
    pub(crate) fn write_common(&mut self, cx: &mut Context<'_, Self>, key: Key, kept: Kept) -> Option<u64> {
        if self.home.as_ref().is_some_and(|home| home.full) || !self.table.common.has_room(&key) {
            return None;
        }
        self.show(cx, &key, &kept);
        let version = kept.stamp.wall().0;
        self.table.common.add_fresh(&key, || kept);
        Some(version)
    }

    /// Who would go on saying a key that is removed from the database, also if it is away now.
    fn says_on(&self, key: &Key) -> Option<PeerId> {
        let home = self.home.as_ref()?;
        let says_on = |node| home.without.binary_search(&node).is_ok() || self.get(node, home.mark).is_none();
        self.table.said(key).map(|said| said.0).find(|node| *node != self.me && says_on(*node))
    }

    /// Removes a key of the cluster from the database; not if somebody without one goes on saying it: who.
    pub(crate) fn remove_common(&mut self, cx: &mut Context<'_, Self>, key: &Key) -> Result<(), PeerId> {
        if let Some(node) = self.says_on(key) {
            return Err(node);
        }
        let stamp = self.stamps.tick(cx.wall);
        let kept = Kept { stamp, writer: self.me, value: None };
        self.show(cx, key, &kept);
        self.table.common.add_fresh(key, || kept);
        if self.own().get(key).is_some() {
            self.take_back(cx, std::slice::from_ref(key));
        }
        Ok(())
    }
}
