use crate::message::Message;
use bruit_proto::{Malformed, Reader, Wire, put_varint};

const RUMOR: u8 = 0;
const NEW: u8 = 1;
const OLD: u8 = 2;
const PULL: u8 = 3;
const OFFER: u8 = 4;
const KNOWN: u8 = 5;
const WANT: u8 = 6;
const CALL: u8 = 7;
const ACCEPT: u8 = 8;
const BUSY: u8 = 9;

/// The counter in [`Message::Known`] of a rumor that is no longer hot.
const NOT_HOT: u32 = u32::MAX;

impl<Id: Wire, Item: Wire> Wire for Message<Id, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut put_id = |tag, id: &Id, counter: Option<u32>| {
            out.push(tag);
            id.encode(out);
            if let Some(counter) = counter {
                put_varint(out, counter.into());
            }
        };
        match self {
            Message::Feedback { id, was_new: true } => put_id(NEW, id, None),
            Message::Feedback { id, was_new: false } => put_id(OLD, id, None),
            Message::Offer { id, counter } => put_id(OFFER, id, Some(*counter)),
            Message::Known { id, counter } => put_id(KNOWN, id, Some(counter.unwrap_or(NOT_HOT))),
            Message::Want(id) => put_id(WANT, id, None),
            Message::Rumor { item, hop } => {
                out.extend([RUMOR, *hop]);
                item.encode(out);
            }
            Message::Pull => out.push(PULL),
            Message::Call => out.push(CALL),
            Message::Accept => out.push(ACCEPT),
            Message::Busy => out.push(BUSY),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            RUMOR => {
                let hop = input.u8()?;
                Message::Rumor { item: Item::decode(input)?, hop }
            }
            NEW => Message::Feedback { id: Id::decode(input)?, was_new: true },
            OLD => Message::Feedback { id: Id::decode(input)?, was_new: false },
            PULL => Message::Pull,
            OFFER => Message::Offer { id: Id::decode(input)?, counter: counter(input)? },
            KNOWN => Message::Known {
                id: Id::decode(input)?,
                counter: Some(counter(input)?).filter(|counter| *counter != NOT_HOT),
            },
            WANT => Message::Want(Id::decode(input)?),
            CALL => Message::Call,
            ACCEPT => Message::Accept,
            BUSY => Message::Busy,
            _ => return Err(Malformed("unknown rumor message")),
        })
    }
}

fn counter(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("counter too large"))
}
