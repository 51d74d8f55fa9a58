//! The encoding of direct mail's messages.

use super::Message;
use bruit_proto::{Malformed, Reader, Wire};

const ITEM: u8 = 0;
const ITEM_WITH_ACK: u8 = 1;
const ACK: u8 = 2;

impl<Id: Wire, Item: Wire> Wire for Message<Id, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Item { item, wants_ack } => {
                out.push(if *wants_ack { ITEM_WITH_ACK } else { ITEM });
                item.encode(out);
            }
            Message::Ack(id) => {
                out.push(ACK);
                id.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            tag @ (ITEM | ITEM_WITH_ACK) => {
                Message::Item { item: Item::decode(input)?, wants_ack: tag == ITEM_WITH_ACK }
            }
            ACK => Message::Ack(Id::decode(input)?),
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        1 + match self {
            Message::Item { item, .. } => item.size(),
            Message::Ack(id) => id.size(),
        }
    }
}
