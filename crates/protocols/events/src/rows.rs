//! The format of the persisted state.
//!
//! ```text
//! header    key: 1                      value: owner 8 | 0, or 1 + clock at the join varint
//!                                              | horizon varint | floor varint | confirmed varint
//! segment   key: 2 | origin 8 | 1       value: gone runs | done runs | known runs
//! event     key: 3 | serial 4           value: wall time of sending 8 | position varint | event
//! stamp     key: ltime 8 | origin 8 | serial 4
//! ```
//!
//! An event row holds a local event. Its position is zero, or its place among the events that have
//! no Lamport time yet. The key of a segment has the highest byte of its serials.
//!
//! A stamp is only [written ahead](bruit_proto::Context::write_ahead), and says that its event is
//! done. One with the origin zero is a *marker*: its Lamport time is above every event that is gone
//! or precedes the join. Only release 0.8.0 needs that, after a downgrade.
//!
//! Up to that release, there were only stamps and markers, all persisted: the newest 4,096 stamps
//! or more, and one older stamp of each origin. A marker had the time of the join, and a value:
//!
//! ```text
//! wall time of the join 8 | Lamport time up to which losses were counted 8 [| number of stamps 8]
//! ```

use crate::config::Config;
use crate::id::{EventId, Stamp};
use crate::ledger::{Bounds, Record};
use crate::run::Segment;
use crate::table::{put_runs, take_runs};
use crate::user_event::UserEvent;
use bruit_proto::{Malformed, PeerId, Reader, Restored, Wall, mutant, put_varint};

const HEADER: u8 = 1;
const SEGMENT: u8 = 2;
const EVENT: u8 = 3;
const STAMP_KEY_SIZE: usize = 20;

pub(crate) type Key = Vec<u8>;
/// A key with its value, or with `None` to delete it.
pub(crate) type Change = (Key, Option<Vec<u8>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The node that has written the rows.
    pub(crate) owner: PeerId,
    pub(crate) bounds: Bounds,
    /// The local events up to this Lamport time need not be kept for a peer.
    pub(crate) confirmed: u64,
}

impl Header {
    pub(crate) fn row(&self) -> Change {
        let Bounds { joined, horizon, floor } = self.bounds;
        let mut value = self.owner.0.to_be_bytes().to_vec();
        for field in [joined.map_or(0, |clock| clock + 1), horizon, floor, self.confirmed] {
            put_varint(&mut value, field);
        }
        (vec![HEADER], Some(value))
    }

    fn decode(value: &[u8]) -> Result<Header, Malformed> {
        let input = &mut Reader::new(value);
        let owner = PeerId(input.u64()?);
        let joined = input.varint()?.checked_sub(1);
        let bounds = Bounds { joined, horizon: input.varint()?, floor: input.varint()? };
        Ok(Header { owner, bounds, confirmed: input.varint()? })
    }
}

/// A local event.
#[derive(Debug)]
pub(crate) struct EventRow {
    pub(crate) event: UserEvent,
    pub(crate) sent: Wall,
    /// If the event has no Lamport time yet, its place among such events, from one.
    pub(crate) position: u64,
}

pub(crate) fn event_row(event: &UserEvent, sent: Wall, position: u64) -> Change {
    let mut value = sent.0.to_be_bytes().to_vec();
    put_varint(&mut value, position);
    event.encode(&mut value);
    (event_key(event.stamp.id), Some(value))
}

pub(crate) fn event_key(id: EventId) -> Key {
    [&[EVENT][..], &id.serial.to_be_bytes()].concat()
}

pub(crate) fn segment_row(segment: Segment, record: &Record) -> Change {
    let EventId { origin, serial } = segment.start();
    let key = [&[SEGMENT][..], &origin.0.to_be_bytes(), &serial.to_be_bytes()[..1]].concat();
    let mut value = Vec::new();
    for runs in [&record.gone, &record.done, &record.known] {
        put_runs(&mut value, runs);
    }
    (key, (*record != Record::default()).then_some(value))
}

pub(crate) fn stamp_key(stamp: &Stamp) -> Key {
    let Stamp { ltime, id } = stamp;
    [&ltime.to_be_bytes()[..], &id.origin.0.to_be_bytes(), &id.serial.to_be_bytes()].concat()
}

pub(crate) fn marker_key(ltime: u64) -> Key {
    stamp_key(&Stamp { ltime, id: EventId { origin: PeerId::NONE, serial: 0 } })
}

/// What the earlier processes of a node have left.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// The header as it is stored, if it belongs to the node.
    pub(crate) header: Option<Header>,
    pub(crate) records: Vec<Record>,
    pub(crate) events: Vec<EventRow>,
    /// The done events that may be in no record, in ascending order.
    pub(crate) stamps: Vec<Stamp>,
    /// The Lamport time of the highest marker.
    pub(crate) marker: Option<u64>,
    /// If release 0.8.0 has joined or run since the header was written, the Lamport time up to
    /// which it has dealt with all events.
    pub(crate) floor: Option<u64>,
    /// The rows to delete.
    pub(crate) obsolete: Vec<Key>,
    pub(crate) unreadable: u64,
}

impl Contents {
    pub(crate) fn read(restored: &Restored, me: PeerId) -> Contents {
        let header = restored.get(&[HEADER]).and_then(|value| Header::decode(value).ok());
        if header.is_some_and(|it| it.owner != me) && !mutant("rows of another name are kept") {
            let obsolete = restored.iter().map(|(key, _)| key.to_vec()).collect();
            return Contents { obsolete, ..Contents::default() };
        }
        let mut contents = Contents { header, ..Contents::default() };
        let mut marker = None;
        for (key, value) in restored.iter() {
            let outcome = match read_stamp(key) {
                Some(stamp) if stamp.id.origin == PeerId::NONE => {
                    contents.obsolete.extend(contents.marker.replace(stamp.ltime).map(marker_key));
                    marker = Some(value).filter(|value| !value.is_empty()).or(marker);
                    Ok(())
                }
                Some(stamp) => {
                    contents.stamps.push(stamp);
                    Ok(())
                }
                None => contents.read_row(key, value),
            };
            contents.unreadable += u64::from(outcome.is_err());
        }
        if header.is_none() || marker.is_some() {
            contents.migrate(marker.unwrap_or_default());
            let keys = restored.iter().map(|(key, _)| key.to_vec());
            contents.obsolete = keys.filter(|key| key.len() == STAMP_KEY_SIZE).collect();
            contents.marker = None;
        }
        contents
    }

    fn read_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), Malformed> {
        let input = &mut Reader::new(value);
        match key {
            [HEADER] => _ = Header::decode(value)?,
            [SEGMENT, ..] => {
                let mut runs = || take_runs(input, usize::MAX);
                self.records.push(Record { gone: runs()?, done: runs()?, known: runs()? });
            }
            [EVENT, ..] => {
                let (sent, position) = (Wall(input.u64()?), input.varint()?);
                self.events.push(EventRow { event: UserEvent::decode(input)?, sent, position });
            }
            _ => return Err(Malformed("unknown row")),
        }
        Ok(())
    }

    /// Derives the floor from the rows of release 0.8.0, given the value of its marker. A marker at
    /// time zero was left by a node that had not completed its join.
    fn migrate(&mut self, value: &[u8]) {
        let Some(joined) = self.marker.and_then(|ltime| ltime.checked_sub(1)) else { return };
        let field = |index: usize| value.as_chunks().0.get(index).copied().map(u64::from_be_bytes);
        let kept = field(2).and_then(|kept| usize::try_from(kept).ok());
        let kept = kept.filter(|kept| *kept <= self.stamps.len()).unwrap_or(0);
        let oldest = self.stamps.iter().rev().nth(kept.max(Config::MAX_WINDOW) - 1);
        let dealt_with = oldest.map(|stamp| stamp.ltime).max(field(1));
        self.floor = dealt_with.max(Some(joined));
    }
}

fn read_stamp(key: &[u8]) -> Option<Stamp> {
    let input = &mut Reader::new(key);
    let ltime = input.u64().ok()?;
    let id = EventId { origin: PeerId(input.u64().ok()?), serial: input.u32().ok()? };
    input.is_empty().then_some(Stamp { ltime, id })
}
