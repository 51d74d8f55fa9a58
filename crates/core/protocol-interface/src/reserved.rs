//! The values that bruit's own protocols reserve inside their messages. This is not stable API.
//!
//! Some messages are *disguised*: they are encoded as an older message with a reserved value, which
//! earlier releases ignore or answer harmlessly. `docs/internals/wire.md` describes each of them.
//! The list is closed: a new message takes a free tag instead. Numbers in parentheses are tags.
//!
//! These disguises need no constant, because they consist of a flag, an empty list or a position:
//!
//! | protocol | message | encoded as |
//! |---|---|---|
//! | endpoint state | request for a tree link | a shadow ACK (59) without deltas, from a higher id |
//! | endpoint state | acceptance of a link | the same, from a lower id |
//! | endpoint state | no such link | a shadow ACK with the flag `more` |
//! | endpoint state | batch for the tree | a shadow ACK with deltas |
//! | endpoint state | end of a stream | an empty ACK2 in place of a SYN or a checksum |
//! | endpoint state | request for a new generation | a digest with the highest possible version |
//! | endpoint state | checksum of omitted nodes | a checksum (56) before a SYN, with heartbeats |
//! | history | entry to forward | the entry of a sync session (49), in a datagram |
//! | key-value store | entries are on their way | an update (120) without entries |
//! | key-value store | the sender fetches for its zone | the same, with the sender as its root |
//! | key-value store | update to confirm | anti-entropy pieces (124), in datagrams |
//! | key-value store | request for range checksums | a comparison (124) in which no entries flow |
//! | key-value store | barrier of a handover | an acknowledgement request (121) without versions |
//! | key-value store | start of a tunnel | a handshake request (123) that opens a stream |
//! | key-value store | end of a tunnel or of updates | the end of an anti-entropy session |
//! | key-value store | purges, TTL audits and probes (125) | in memory only, an anti-entropy piece |
//! | direct messages | offer to keep a stream | an acknowledgement (119) of 1 from the initiator |
//! | direct messages | acceptance of that offer | a second acknowledgement of 1 |
//! | direct messages | end of a kept stream | an acknowledgement of 0 from the initiator |

use std::ops::RangeInclusive;

// Membership. Ordinary sequence numbers count up from a number below 2^14.

/// The sequence number that makes a ping in a datagram the probe of a query.
pub const QUERY_PROBE_SEQ: u32 = 0xffff_ffff;
/// The sequence numbers that make a ping a lifecycle probe. The low 13 bits hold its content.
pub const LIFECYCLE_PROBE_SEQS: RangeInclusive<u32> = 0xffff_0000..=0xffff_1fff;
/// The sequence number with which a nack on a stream asks whether the receiver exchanges endpoint
/// state over streams.
pub const STATE_STREAMS_QUERY_SEQ: u32 = 0xffff_ffff;
/// The sequence number with which a nack on a stream confirms that the sender exchanges endpoint
/// state over streams.
pub const STATE_STREAMS_REPLY_SEQ: u32 = 0xffff_fffe;
/// The message that carries a [cluster mark](crate::boundary): the reply to a name check. A new tag
/// cannot, because a joiner does not know the release of its seed, which would reset the stream.
pub const CLUSTER_MARK_TAG: u8 = 11;
/// The sequence numbers that make that message a mark.
pub const CLUSTER_MARK_SEQS: RangeInclusive<u32> = 0x8000_0000..=0xffff_ffff;

// Events.

/// The sequence number that makes the answer "not mine" (41) a request for the event.
pub const EVENT_REQUEST_SEQ: u32 = 0;
/// The words that start the ledger at the end of a list of requested fingerprints (35, 36).
pub const EVENT_LEDGER_MARKER: [u32; 2] = [0xffff_ffff, 0];
/// The age in a ledger that stands for an unknown age.
pub const EVENT_LEDGER_UNKNOWN_AGE: u32 = 0xffff_ffff;
/// The words that end the recent fingerprints (34) of a node that stores more than 4,096 events.
pub const EVENT_LARGE_WINDOW_MARKER: [u32; 2] = [0xffff_ffff, 1];
/// The event serials of a process start after a random multiple of this number, by which a receiver
/// recognises its first events.
pub const EVENT_SERIAL_ALIGNMENT: u32 = 16_384;

// Endpoint state.

/// The checksum of the range with only the sender's id that requests the receiver's version of the
/// sender's state. It differs from the checksum of an empty range, and from that of any digest
/// except one in 2^32.
pub const STATE_COPY_CHECKSUM: u32 = 1;
/// The key under which a node announces its wire revision.
pub const STATE_REVISION_KEY: &str = "bruit.wire";
/// The unlisted key under which a node without other announcements does so.
pub const STATE_REVISION_MARKER_KEY: &str = "bruit.wire.unlisted";
/// The unlisted key that names the process which has published a node's own keys.
pub const STATE_PROCESS_MARKER_KEY: &str = "bruit.process";
/// The prefix of the port that marks a service instance of format 1 as a copy of one of format 2.
pub const SERVICE_COPY_SIGN: &str = "+";

// The key-value store.

/// The total size that makes an anti-entropy piece (124) in a datagram the receipt for an update.
pub const KV_RECEIPT_SIZE: u32 = 0;
/// The root of an update that is relayed only within the receiver's zone. No node has this id.
pub const KV_ZONED_ROOT: crate::PeerId = crate::PeerId::NONE;
/// The database id in the handshake (123) of a node that has no database or declines to donate it.
pub const KV_NO_DATABASE_ID: u64 = 0;
/// The bits that are set in a new database id. Of two young databases, earlier releases keep the
/// one with the lower id, which is then almost always one that they have created.
pub const KV_DATABASE_ID_PREFIX: u64 = 0xfff << 52;
/// After an automatic merge, a handshake lists the merged id a second time, with this bit inverted.
pub const KV_AUTOMATIC_MERGE_BIT: u64 = 1;

// Direct messages (118).

/// The port of the application's direct messages.
pub const APPLICATION_PORT: u8 = 0;
/// The port of the direct messages that drain a member of the ring.
pub const DRAIN_PORT: u8 = 1;
/// The port of the requests and answers of queries.
pub const QUERY_PORT: u8 = 2;
/// The port of key rotation.
pub const KEY_ROTATION_PORT: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Debug;

    fn only<T: Copy>(value: T) -> RangeInclusive<T> {
        value..=value
    }

    #[track_caller]
    fn assert_disjoint<T: Ord + Debug>(ranges: &[RangeInclusive<T>]) {
        for (i, a) in ranges.iter().enumerate() {
            for b in &ranges[..i] {
                assert!(a.end() < b.start() || b.end() < a.start(), "{a:?} overlaps {b:?}");
            }
        }
    }

    #[test]
    fn values_of_the_same_field_do_not_overlap() {
        let ordinary_seqs = 0..=u32::MAX / 2;
        assert_disjoint(&[ordinary_seqs.clone(), LIFECYCLE_PROBE_SEQS, only(QUERY_PROBE_SEQ)]);
        assert_disjoint(&[
            ordinary_seqs,
            only(STATE_STREAMS_QUERY_SEQ),
            only(STATE_STREAMS_REPLY_SEQ),
        ]);
        assert_disjoint(&[EVENT_LEDGER_MARKER, EVENT_LARGE_WINDOW_MARKER].map(only));
        assert_disjoint(&[only(KV_NO_DATABASE_ID), KV_DATABASE_ID_PREFIX..=u64::MAX]);
        assert_eq!(KV_DATABASE_ID_PREFIX & KV_AUTOMATIC_MERGE_BIT, 0);
        assert_disjoint(&[APPLICATION_PORT, DRAIN_PORT, QUERY_PORT, KEY_ROTATION_PORT].map(only));
    }

    #[test]
    #[should_panic(expected = "overlaps")]
    fn overlap_is_detected() {
        assert_disjoint(&[LIFECYCLE_PROBE_SEQS, only(*LIFECYCLE_PROBE_SEQS.end())]);
    }
}
