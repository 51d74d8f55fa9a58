use crate::config::Config;
use bruit_proto::{Malformed, Reader, Wire};

/// The messages of the [`Plumtree`](crate::Plumtree) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<Id, Item> {
    /// GOSSIP: a copy of an item.
    Gossip {
        /// The item.
        item: Item,
        /// The number of hops from the origin.
        hop: u8,
    },
    /// IHAVE: announces items that the sender has.
    Have(Vec<Announcement<Id>>),
    /// GRAFT: makes the link eager, and requests these announced items, if any.
    Graft(Vec<Announcement<Id>>),
    /// PRUNE: makes the link lazy, so that it carries only ids.
    Prune,
}

/// An item that a neighbour can supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement<Id> {
    /// The item's id.
    pub id: Id,
    /// The hop count that the item would arrive with.
    pub hop: u8,
}

const GOSSIP: u8 = 0;
const HAVE: u8 = 1;
const GRAFT: u8 = 2;
const PRUNE: u8 = 3;

fn put_ids<Id: Wire>(out: &mut Vec<u8>, tag: u8, ids: &[Announcement<Id>]) {
    out.extend([tag, ids.len() as u8]);
    for Announcement { id, hop } in ids {
        out.push(*hop);
        id.encode(out);
    }
}

fn ids<Id: Wire>(input: &mut Reader<'_>) -> Result<Vec<Announcement<Id>>, Malformed> {
    let n = usize::from(input.u8()?);
    if n > Config::MAX_IDS {
        return Err(Malformed("too many names"));
    }
    let entry = |_| {
        let hop = input.u8()?;
        Ok(Announcement { id: Id::decode(input)?, hop })
    };
    (0..n).map(entry).collect()
}

impl<Id: Wire, Item: Wire> Wire for Message<Id, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Gossip { item, hop } => {
                out.extend([GOSSIP, *hop]);
                item.encode(out);
            }
            Message::Have(ids) => put_ids(out, HAVE, ids),
            Message::Graft(ids) => put_ids(out, GRAFT, ids),
            Message::Prune => out.push(PRUNE),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            GOSSIP => {
                let hop = input.u8()?;
                Message::Gossip { item: Item::decode(input)?, hop }
            }
            HAVE => Message::Have(ids(input)?),
            GRAFT => Message::Graft(ids(input)?),
            PRUNE => Message::Prune,
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        match self {
            Message::Gossip { item, .. } => 2 + item.size(),
            Message::Have(ids) | Message::Graft(ids) => {
                2 + ids.iter().map(|entry| 1 + entry.id.size()).sum::<usize>()
            }
            Message::Prune => 1,
        }
    }
}
