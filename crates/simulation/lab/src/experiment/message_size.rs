//! The encoded sizes of messages whose item has no contents.
//!
//! To save memory, most subjects simulate the item as `()`. So that the bytes of all subjects are
//! comparable, their messages are measured as if they carried the item of anti-entropy: an
//! eight-byte key with a version and an empty value.

use crate::antientropy::backed::{Id, Item};
use crate::antientropy::item;
use bruit_multicast::{mail, tree};
use bruit_proto::{Wire, varint_size};
use bruit_rumor as rumor;

const TAG_SIZE: usize = 1;
const HOP_COUNT_SIZE: usize = 1;

/// Returns the item to disseminate.
pub(super) fn the_item() -> Item {
    item(1, 1)
}

/// Returns the size of a message that carries the item and a hop count.
pub(super) fn forwarded_item() -> usize {
    TAG_SIZE + HOP_COUNT_SIZE + the_item().size()
}

/// Returns the size of a rumor message. Its [`Wire::size`] would allocate a buffer each time.
pub(super) fn rumor<I, T>(message: &rumor::Message<I, T>) -> usize {
    use rumor::Message::{Accept, Busy, Call, Feedback, Known, Offer, Pull, Rumor, Want};
    let with_counter = |n: u32| TAG_SIZE + the_item().version.size() + varint_size(n.into());
    match message {
        Rumor { .. } => forwarded_item(),
        Feedback { .. } | Want(_) => TAG_SIZE + the_item().version.size(),
        Offer { counter, .. } | Known { counter: Some(counter), .. } => with_counter(*counter),
        Known { counter: None, .. } => with_counter(u32::MAX),
        Pull | Call | Accept | Busy => TAG_SIZE,
    }
}

/// Returns the size of a direct mail message.
pub(super) fn mail<I, T>(message: &mail::Message<I, T>) -> usize {
    let filled: mail::Message<Id, Item> = match message {
        mail::Message::Item { wants_ack, .. } => {
            mail::Message::Item { item: the_item(), wants_ack: *wants_ack }
        }
        mail::Message::Ack(_) => mail::Message::Ack(the_item().version),
    };
    filled.size()
}

/// Returns the size of a tree multicast message.
pub(super) fn tree(message: &tree::Message<()>) -> usize {
    use tree::Message::{Ack, Data, Detach, Join, Nak, Poll, Redirect, Repair, Session, Welcome};
    let filled = match message.clone() {
        Data { key, seq, hop, item: () } => Data { key, seq, hop, item: the_item() },
        Repair { key, seq, hop, item: (), hops_left } => {
            Repair { key, seq, hop, item: the_item(), hops_left }
        }
        Session { key, highest, round, hop } => Session { key, highest, round, hop },
        Poll { key, highest } => Poll { key, highest },
        Ack { key, received, is_reply } => Ack { key, received, is_reply },
        Nak { key, seq, hop, hops_left } => Nak { key, seq, hop, hops_left },
        Join => Join,
        Welcome { ancestors } => Welcome { ancestors },
        Redirect { to } => Redirect { to },
        Detach => Detach,
    };
    filled.size()
}
