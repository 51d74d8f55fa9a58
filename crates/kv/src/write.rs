//! What a user writes at this node.

use crate::acks::{MAX_PENDING_WRITES, PendingWrite, versions_per_request};
use crate::item::is_key;
use crate::kv::{Cx, Kv};
use crate::name::Name;
use crate::refused::{MAX_CHANGES, MAX_WRITE, Refused};
use crate::row::Row;
use crate::stamp::Stamp;
use bruit_kit::Segment;
use bruit_proto::{Context, Duration};
use std::collections::BTreeSet;

/// Changes that wait for the disk; of more it is too slow.
const UNSAVED: usize = 50_000;
/// A write that waits for acknowledgements is also sent by stream if it is larger than this. A burst of datagrams can overflow the
/// receiver's socket buffer, and anti-entropy would take a second to repair that.
const MAX_DATAGRAM_BURST: usize = 32 << 10;
/// The longest that a value with an end lasts: a hundred years.
const LONGEST: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// One change of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// Of which key.
    pub key: String,
    /// Its new value; nothing: it is deleted.
    pub value: Option<Vec<u8>>,
    /// After how long the value is gone by itself.
    pub ttl: Option<Duration>,
    /// Only if the key has this version at this node; [`Expected::Nothing`]: only if it has no value.
    pub only_if: Option<Expected>,
}

/// What a key must have, for it to be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// This version.
    Version(Stamp),
    /// No value.
    Nothing,
}

/// What a write is to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// At how many nodes it must be safe, this one included.
    pub nodes: u32,
    /// How long it waits for them.
    pub within: Duration,
}

/// A write that was accepted. [`Event::Written`] has its number when it is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// Its number.
    pub id: u32,
    /// The version that all its keys have now.
    pub stamp: Stamp,
}

impl Kv {
    /// Writes all of these here, or none of them. Others take them one by one.
    ///
    /// # Errors
    /// [`Refused`]; nothing was written.
    pub fn write(&mut self, cx: &mut Context<'_, Self>, orders: &[Order], ack: Option<Ack>) -> Result<Accepted, Refused> {
        self.expire(cx);
        let accepted = self.accept(cx, orders, ack);
        // Also after a refusal, to report the entries that have just expired.
        self.flush(cx);
        accepted
    }

    fn accept(&mut self, cx: Cx<'_, '_>, orders: &[Order], ack: Option<Ack>) -> Result<Accepted, Refused> {
        self.check(orders)?;
        if self.writes.len() >= MAX_PENDING_WRITES {
            return Err(Refused::Busy);
        }
        self.base_mut().hear(None);
        let replaced = orders.iter().filter_map(|order| self.base().version_of(Name::of(&order.key)));
        let replaced = replaced.map(|version| version.at).max().unwrap_or_default();
        let stamp = Stamp { at: self.base_mut().clock.next(replaced), by: self.me };
        let (mut versions, mut place, mut burst) = (Vec::new(), 0, Some(0));
        for order in orders {
            let ttl = order.ttl.map(|ttl| ttl.as_millis() as u64);
            let (version, at) = match &order.value {
                Some(value) => self.base_mut().put(stamp, &order.key, value, ttl),
                None => self.base_mut().delete(stamp, &order.key),
            };
            place = place.max(at);
            versions.push(version);
            burst = self.publish(self.me, Segment::ALL, version).zip(burst).map(|(size, sum)| size + sum);
        }
        self.base_mut().unsaved.tie(versions.iter().map(|version| version.key));
        self.counters.written += orders.len() as u64;
        self.saver.set_unreplicated_writes(true);
        let requests: Vec<_> = versions.chunks(versions_per_request(self.config.repair.packet)).map(<[_]>::to_vec).collect();
        let id = self.request_ids.take(requests.len());
        let ack = ack.unwrap_or(Ack { nodes: 1, within: Duration::from_secs(60) });
        let needs_stream = burst.is_none_or(|bytes| bytes > MAX_DATAGRAM_BURST);
        self.writes.push(PendingWrite::new(id, place, requests, cx.now, ack).by_stream(needs_stream));
        Ok(Accepted { id, stamp })
    }

    fn check(&self, orders: &[Order]) -> Result<(), Refused> {
        self.must_be_whole()?;
        if self.is_leaving() {
            return Err(Refused::NotWhole);
        }
        if !(1..=MAX_CHANGES).contains(&orders.len()) {
            return Err(Refused::TooMany(orders.len()));
        }
        let size: usize = orders.iter().filter_map(|order| order.value.as_ref()).map(Vec::len).sum();
        if size > MAX_WRITE {
            return Err(Refused::TooLarge(size));
        }
        let (base, mut grows, mut keys) = (self.base(), 0, BTreeSet::new());
        for order in orders {
            let held = base.row(&order.key);
            if !keys.insert(&order.key) {
                return Err(Refused::Twice(order.key.clone()));
            }
            if !is_key(&order.key) {
                return Err(Refused::Key(order.key.clone()));
            }
            if order.ttl.is_some_and(|ttl| !(Duration::from_millis(1)..=LONGEST).contains(&ttl)) {
                return Err(Refused::Life);
            }
            let stamp = held.map(Row::stamp);
            let expected = match order.only_if {
                None => true,
                Some(Expected::Nothing) => stamp.is_none(),
                Some(Expected::Version(version)) => stamp == Some(version),
            };
            if !expected {
                return Err(Refused::Changed(order.key.clone(), stamp));
            }
            match &order.value {
                Some(value) => grows += base.grows_by(&order.key, value.len()).max(0) as u64,
                None if held.is_none() => return Err(Refused::Unknown(order.key.clone())),
                None => {}
            }
        }
        if grows > 0 && base.bytes() + grows > base.write_limit() {
            return Err(Refused::Full(base.bytes()));
        }
        // A delete may be what makes room. It is not on the disk before that takes it.
        if self.saver.is_failing() && orders.iter().any(|order| order.value.is_some()) {
            return Err(Refused::Disk);
        }
        if base.unsaved.len() >= UNSAVED { Err(Refused::Busy) } else { Ok(()) }
    }
}
