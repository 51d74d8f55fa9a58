use crate::name::Name;
use crate::row::{Life, MAX_KEY, MAX_VALUE, Row};
use crate::stamp::Stamp;
use bruit_kit::{Hlc, Version};
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

/// That a key is gone. For good, or until nobody can have an earlier value of it any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone {
    /// When it was deleted, and by whom; or the stamp of the value that has expired.
    pub stamp: Stamp,
    /// When this may be forgotten, in milliseconds as a row's life; nothing: never.
    pub(crate) until: Option<u64>,
}

/// What nodes give each other: a value, or that it is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A key and its value.
    Value(Row),
    /// What is gone needs no text.
    Gone(Name, Gone),
}

impl Item {
    /// Which key, and the stamp.
    pub fn version(&self) -> Version<Name> {
        match self {
            Item::Value(row) => version(row.name(), row.stamp()),
            Item::Gone(name, gone) => version(*name, gone.stamp),
        }
    }

    /// The milliseconds that a replicated value has left: zero for a tombstone, and the maximum without a TTL.
    pub(crate) fn remaining(&self) -> u64 {
        match self {
            Item::Value(row) => row.life().map_or(u64::MAX, |life| life.until),
            Item::Gone(..) => 0,
        }
    }
}

pub(crate) fn version(name: Name, stamp: Stamp) -> Version<Name> {
    Version::new(name, stamp.at).by(stamp.by)
}

/// Whether a key may be called that: 1 to [`MAX_KEY`] bytes of text without control characters.
pub(crate) fn is_key(key: &str) -> bool {
    (1..=MAX_KEY).contains(&key.len()) && !key.chars().any(char::is_control)
}

const GONE: u8 = 1;
const MORTAL: u8 = 2;

/// A byte that says what it is, 16 of stamp and writer, what is left of its life if it has an end; then key and value with their
/// lengths, or the name of what is gone.
impl Wire for Item {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut head = |what: u8, stamp: Stamp| {
            out.push(what);
            out.extend_from_slice(&stamp.at.0.to_be_bytes());
            out.extend_from_slice(&stamp.by.0.to_be_bytes());
        };
        match self {
            Item::Value(row) => {
                let life = row.life();
                head(if life.is_some() { MORTAL } else { 0 }, row.stamp());
                if let Some(Life { until, past }) = life {
                    put_varint(out, until);
                    // One more, so that `NEVER` is the shortest.
                    put_varint(out, past.wrapping_add(1));
                }
                put_bytes(out, row.key_bytes());
                put_bytes(out, row.value());
            }
            Item::Gone(name, gone) => {
                head(GONE | if gone.until.is_some() { MORTAL } else { 0 }, gone.stamp);
                gone.until.iter().for_each(|until| put_varint(out, *until));
                name.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Item, Malformed> {
        let what = input.u8()?;
        let stamp = Stamp { at: Hlc(input.u64()?), by: PeerId(input.u64()?) };
        if what & !(GONE | MORTAL) != 0 {
            return Err(Malformed("an item of unknown form"));
        }
        let until = if what & MORTAL == 0 { None } else { Some(input.varint()?) };
        if what & GONE != 0 {
            return Ok(Item::Gone(Name::decode(input)?, Gone { stamp, until }));
        }
        let life = until.map(|until| Ok(Life { until, past: input.varint()?.wrapping_sub(1) })).transpose()?;
        let key = input.text(MAX_KEY)?;
        if !is_key(key) {
            return Err(Malformed("a key that is none"));
        }
        Ok(Item::Value(Row::new(stamp, life, key, input.bytes(MAX_VALUE)?)))
    }

    fn size(&self) -> usize {
        let long = |text: &[u8]| varint_size(text.len() as u64) + text.len();
        17 + match self {
            Item::Value(row) => {
                let life = row.life().map_or(0, |life| varint_size(life.until) + varint_size(life.past.wrapping_add(1)));
                life + long(row.key_bytes()) + long(row.value())
            }
            Item::Gone(_, gone) => 16 + gone.until.map_or(0, varint_size),
        }
    }
}
