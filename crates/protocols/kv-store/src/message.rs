use crate::extended::{self, ExtendedMessage};
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::origin::Origin;
use bruit_antientropy as antientropy;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

/// The maximum number of items or versions in one message. A default-sized packet holds 40 of the
/// shortest.
pub(crate) const MAX_ITEMS: usize = 1000;

/// A message between replicas.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Updates on the broadcast tree: `(root, last, items)`. The receiver relays them to the
    /// replicas after itself, up to `last`, on the ring of ids that starts at `root`.
    Tell(PeerId, PeerId, Vec<Item>),
    /// An acknowledgement request: `(id, versions)`. The receiver replies with
    /// [`Kept`](Message::Kept) once it has stored them.
    Have(u32, Vec<KeyVersion>),
    /// An acknowledgement: `(id, on_disk)`. `on_disk` is `false` if the sender has no disk and
    /// holds the versions in memory.
    Kept(u32, bool),
    /// A handshake: `(origin, is_request)`. It identifies the sender's database, and a request
    /// solicits the receiver's.
    Meet(Origin, bool),
    /// An anti-entropy message.
    Repair(antientropy::Message<KeyHash, Item>),
}

const TELL: u8 = 120;
const HAVE: u8 = 121;
const KEPT: u8 = 122;
const MEET: u8 = 123;
const REPAIR: u8 = 124;
const EXTENDED: u8 = 125;

/// The bytes that a [`Message::Tell`] takes besides its items.
pub(crate) const UPDATE_OVERHEAD: usize = 1 + 16 + 2;

fn put_list<T: Wire>(out: &mut Vec<u8>, list: &[T]) {
    put_varint(out, list.len() as u64);
    for element in list.iter() {
        element.encode(out);
    }
}

fn take_list<T: Wire>(input: &mut Reader<'_>) -> Result<Vec<T>, Malformed> {
    let count = input.varint()?;
    if count > MAX_ITEMS as u64 {
        return Err(Malformed("too many items in one message"));
    }
    (0..count).map(|_| T::decode(input)).collect()
}

fn list_size<T: Wire>(list: &[T]) -> usize {
    varint_size(list.len() as u64) + list.iter().map(Wire::size).sum::<usize>()
}

pub(crate) fn take_bool(input: &mut Reader<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("invalid boolean")),
    }
}

fn take_u32(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("number too large"))
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        if let Some(bytes) = extended::payload(self) {
            out.push(EXTENDED);
            return put_bytes(out, bytes);
        }
        match self {
            Message::Tell(root, last, items) => {
                out.push(TELL);
                out.extend_from_slice(&root.0.to_be_bytes());
                out.extend_from_slice(&last.0.to_be_bytes());
                put_list(out, items);
            }
            Message::Have(id, versions) => {
                out.push(HAVE);
                put_varint(out, (*id).into());
                put_list(out, versions);
            }
            Message::Kept(id, disk) => {
                out.push(KEPT);
                put_varint(out, (*id).into());
                out.push((*disk).into());
            }
            Message::Meet(origin, is_request) => {
                out.push(MEET);
                origin.encode(out);
                out.push((*is_request).into());
            }
            Message::Repair(message) => {
                out.push(REPAIR);
                message.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            TELL => Message::Tell(PeerId(input.u64()?), PeerId(input.u64()?), take_list(input)?),
            HAVE => Message::Have(take_u32(input)?, take_list(input)?),
            KEPT => Message::Kept(take_u32(input)?, take_bool(input)?),
            MEET => Message::Meet(Origin::decode(input)?, take_bool(input)?),
            REPAIR => Message::Repair(antientropy::Message::decode(input)?),
            EXTENDED => extended::wrap(input.bytes(antientropy::PIECE_SIZE)?.to_vec()),
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        if let Some(bytes) = extended::payload(self) {
            return 1 + varint_size(bytes.len() as u64) + bytes.len();
        }
        1 + match self {
            Message::Tell(_, _, items) => 16 + list_size(items),
            Message::Have(id, versions) => varint_size((*id).into()) + list_size(versions),
            Message::Kept(id, _) => varint_size((*id).into()) + 1,
            Message::Meet(origin, _) => origin.size() + 1,
            Message::Repair(message) => message.size(),
        }
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Tell(..) => "kv.tell",
            Message::Have(..) => "kv.have",
            Message::Kept(..) => "kv.kept",
            Message::Meet(..) => "kv.meet",
            Message::Repair(_) if extended::is_purge(self) => "kv.purge",
            Message::Repair(_) => "kv.repair",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        if let Some(Ok(Some(decoded))) = extended::payload(self).map(ExtendedMessage::decode) {
            return format!("{} {decoded:x?}", decoded.topic());
        }
        match self {
            Message::Tell(root, last, items) => {
                let shown = items.iter().take(3).map(|item| match item {
                    Item::Value(row) => format!("{} {}", row.key(), row.version()),
                    Item::Gone(key, gone) => format!("{key:?} gone {}", gone.stamp),
                });
                let shown = shown.collect::<Vec<_>>().join(", ");
                let more = items.len().saturating_sub(3);
                let more = if more == 0 { String::new() } else { format!(" and {more} more") };
                format!("tell {shown}{more}, from {} on up to {}", name(*root), name(*last))
            }
            Message::Have(id, versions) => format!("have {id}: {} versions", versions.len()),
            Message::Kept(id, disk) => {
                format!("kept {id} {}", if *disk { "on disk" } else { "in memory" })
            }
            Message::Meet(origin, is_request) => {
                format!("meet {:x}{}", origin.id, if *is_request { ", and you?" } else { "" })
            }
            Message::Repair(message) => format!("repair {message:?}"),
        }
    }
}
