//! The wire format of SWIM messages: a tag byte, then the fields in order. Numbers are varints
//! unless they have a fixed width.
//!
//! Some messages share the tag of a ping, an ack or a nack, and differ in their sequence number.
//! Ordinary sequence numbers count up from below 2^14. Tag 11 with bit 31 set in that number is the
//! cluster mark, which the node removes before it decodes a message.

use crate::message::{LifecycleProbe, MAX_ACCUSERS, MAX_DEPTH, MAX_FINGERPRINTS, Message, Update};
use bruit_proto::{Malformed, PeerId, Reader, Record, Wire, put_varint, varint_size};
use std::ops::RangeInclusive;
use std::sync::Arc;

const PING: u8 = 1;
const ACK: u8 = 2;
const PING_REQ: u8 = 3;
const NACK: u8 = 4;
const ALIVE: u8 = 5;
const SUSPECT: u8 = 6;
const DEAD: u8 = 7;
const LEFT: u8 = 8;
const RECORD_REQUEST: u8 = 9;
const NAME_CHECK: u8 = 10;
const NAME_CHECK_ACK: u8 = 11;
const JOIN: u8 = 12;
const STALE_INCARNATION: u8 = 13;
const NAME_TAKEN: u8 = 14;
const BUSY: u8 = 15;
const RECENT_MEMBERS: u8 = 16;
const MEMBER_REQUEST: u8 = 17;
const SYNC_END: u8 = 18;
const CHECKSUMS: u8 = 19;
const DIFFERING_BUCKETS: u8 = 20;

/// The sequence number of a query probe and of its ack.
const QUERY_PROBE_SEQ: u32 = 0xffff_ffff;
/// The sequence numbers of a lifecycle probe and of its ack. The low 13 bits hold the content.
const LIFECYCLE_PROBE_SEQS: RangeInclusive<u32> = 0xffff_0000..=0xffff_1fff;
/// The bit that holds [`LifecycleProbe::knows_cluster`]. The token is below it.
const KNOWS_CLUSTER: u32 = 1 << 12;
/// The sequence numbers of the nacks that negotiate endpoint state over streams.
const STATE_STREAMS_QUERY_SEQ: u32 = 0xffff_ffff;
const STATE_STREAMS_REPLY_SEQ: u32 = 0xffff_fffe;

impl LifecycleProbe {
    fn from_seq(seq: u32) -> Option<LifecycleProbe> {
        LIFECYCLE_PROBE_SEQS.contains(&seq).then_some(LifecycleProbe {
            token: seq as u16 & LifecycleProbe::MAX_TOKEN,
            knows_cluster: seq & KNOWS_CLUSTER != 0,
        })
    }

    fn seq(self) -> u32 {
        let flag = if self.knows_cluster { KNOWS_CLUSTER } else { 0 };
        LIFECYCLE_PROBE_SEQS.start() | flag | u32::from(self.token)
    }
}

impl Message {
    fn ping(seq: u32, digest: u32) -> Message {
        match LifecycleProbe::from_seq(seq) {
            Some(probe) => Message::LifecycleProbe { probe, digest },
            None if seq == QUERY_PROBE_SEQ => Message::QueryProbe { digest },
            None => Message::Ping { seq, digest },
        }
    }

    /// Returns the reply to the ping or probe that was encoded with `seq`.
    pub(crate) fn ack(seq: u32, digest: u32) -> Message {
        match LifecycleProbe::from_seq(seq) {
            Some(probe) => Message::LifecycleProbeAck { probe, digest },
            None if seq == QUERY_PROBE_SEQ => Message::QueryProbeAck { digest },
            None => Message::Ack { seq, digest },
        }
    }

    fn nack(seq: u32) -> Message {
        match seq {
            STATE_STREAMS_QUERY_SEQ => Message::StateStreamsQuery,
            STATE_STREAMS_REPLY_SEQ => Message::StateStreamsReply,
            seq => Message::Nack { seq },
        }
    }

    /// Returns a probe or its ack as the ping or ack that it is to a node without that protocol.
    pub(crate) fn into_ping_or_ack(self) -> Message {
        match self {
            Message::QueryProbe { digest } => Message::Ping { seq: QUERY_PROBE_SEQ, digest },
            Message::QueryProbeAck { digest } => Message::Ack { seq: QUERY_PROBE_SEQ, digest },
            Message::LifecycleProbe { probe, digest } => Message::Ping { seq: probe.seq(), digest },
            Message::LifecycleProbeAck { probe, digest } => {
                Message::Ack { seq: probe.seq(), digest }
            }
            other => other,
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Ping { seq, digest } => put_ping(out, PING, *seq, *digest),
            Message::Ack { seq, digest } => put_ping(out, ACK, *seq, *digest),
            Message::PingReq { seq, target } => {
                put_tagged(out, PING_REQ, u64::from(*seq));
                put_id(out, *target);
            }
            Message::Nack { seq } => put_tagged(out, NACK, u64::from(*seq)),
            Message::QueryProbe { .. }
            | Message::QueryProbeAck { .. }
            | Message::LifecycleProbe { .. }
            | Message::LifecycleProbeAck { .. } => self.clone().into_ping_or_ack().encode(out),
            Message::StateStreamsQuery => put_tagged(out, NACK, STATE_STREAMS_QUERY_SEQ.into()),
            Message::StateStreamsReply => put_tagged(out, NACK, STATE_STREAMS_REPLY_SEQ.into()),
            Message::Update(update) => update.encode(out),
            Message::RecordRequest => out.push(RECORD_REQUEST),
            Message::NameCheck { seq, session } => {
                put_tagged(out, NAME_CHECK, u64::from(*seq));
                out.extend_from_slice(&session.to_be_bytes());
            }
            Message::NameCheckAck { seq } => put_tagged(out, NAME_CHECK_ACK, u64::from(*seq)),
            Message::Join { incarnation, record } => {
                put_tagged(out, JOIN, *incarnation);
                record.encode(out);
            }
            Message::StaleIncarnation { incarnation } => {
                put_tagged(out, STALE_INCARNATION, *incarnation)
            }
            Message::NameTaken => out.push(NAME_TAKEN),
            Message::Busy { ask } => {
                out.extend_from_slice(&[BUSY, u8::from(ask.is_some())]);
                if let Some(record) = ask {
                    record.encode(out);
                }
            }
            Message::RecentMembers { is_request, fingerprints } => {
                out.extend_from_slice(&[RECENT_MEMBERS, u8::from(*is_request)]);
                put_words(out, fingerprints);
            }
            Message::MemberRequest { fingerprints } => {
                out.push(MEMBER_REQUEST);
                put_words(out, fingerprints);
            }
            Message::SyncEnd { digest, clock } => {
                out.push(SYNC_END);
                out.extend_from_slice(&digest.to_be_bytes());
                put_varint(out, *clock);
            }
            Message::Checksums { depth, sums } => {
                out.extend_from_slice(&[CHECKSUMS, *depth]);
                for sum in sums.iter() {
                    out.extend_from_slice(&sum.to_be_bytes());
                }
            }
            Message::DifferingBuckets { depth, buckets, fingerprints } => {
                out.extend_from_slice(&[DIFFERING_BUCKETS, *depth]);
                put_varint(out, buckets.len() as u64);
                for b in buckets.iter() {
                    put_varint(out, u64::from(*b));
                }
                put_words(out, fingerprints);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        let tag = input.peek().ok_or(Malformed("truncated"))?;
        if (ALIVE..=LEFT).contains(&tag) {
            return Update::decode(input).map(Message::Update);
        }
        input.u8()?;
        Ok(match tag {
            PING => Message::ping(read_seq(input)?, input.u32()?),
            ACK => Message::ack(read_seq(input)?, input.u32()?),
            PING_REQ => Message::PingReq { seq: read_seq(input)?, target: read_peer(input)? },
            NACK => Message::nack(read_seq(input)?),
            RECORD_REQUEST => Message::RecordRequest,
            NAME_CHECK => Message::NameCheck { seq: read_seq(input)?, session: input.u64()? },
            NAME_CHECK_ACK => Message::NameCheckAck { seq: read_seq(input)? },
            JOIN => Message::Join {
                incarnation: input.varint()?,
                record: Arc::new(Record::decode(input)?),
            },
            STALE_INCARNATION => Message::StaleIncarnation { incarnation: input.varint()? },
            NAME_TAKEN => Message::NameTaken,
            BUSY => Message::Busy {
                ask: read_flag(input)?.then(|| Record::decode(input).map(Arc::new)).transpose()?,
            },
            RECENT_MEMBERS => Message::RecentMembers {
                is_request: read_flag(input)?,
                fingerprints: read_words(input)?,
            },
            MEMBER_REQUEST => Message::MemberRequest { fingerprints: read_words(input)? },
            SYNC_END => Message::SyncEnd { digest: input.u32()?, clock: input.varint()? },
            CHECKSUMS => {
                let depth = read_depth(input)?;
                Message::Checksums {
                    depth,
                    sums: (0..1u32 << depth).map(|_| input.u32()).collect::<Result<_, _>>()?,
                }
            }
            DIFFERING_BUCKETS => {
                let depth = read_depth(input)?;
                let count = input.varint()?;
                if count > 1 << depth {
                    return Err(Malformed("too many buckets"));
                }
                let bucket = |_| {
                    u16::try_from(input.varint()?)
                        .ok()
                        .filter(|b| *b < 1 << depth)
                        .ok_or(Malformed("bucket out of range"))
                };
                let buckets = (0..count).map(bucket).collect::<Result<_, _>>()?;
                Message::DifferingBuckets { depth, buckets, fingerprints: read_words(input)? }
            }
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        match self {
            Message::Ping { seq, .. } | Message::Ack { seq, .. } => {
                5 + varint_size(u64::from(*seq))
            }
            Message::PingReq { seq, .. } => 9 + varint_size(u64::from(*seq)),
            _ => {
                let mut out = Vec::new();
                self.encode(&mut out);
                out.len()
            }
        }
    }
}

impl Wire for Update {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Update::Alive { incarnation, record } => {
                put_tagged(out, ALIVE, *incarnation);
                record.encode(out);
            }
            Update::Suspect { peer, incarnation, accusers } => {
                put_tagged(out, SUSPECT, *incarnation);
                put_id(out, *peer);
                out.push(accusers.len() as u8);
                for a in accusers.iter() {
                    put_id(out, *a);
                }
            }
            Update::Dead { peer, incarnation, by } => {
                put_tagged(out, DEAD, *incarnation);
                put_id(out, *peer);
                put_id(out, *by);
            }
            Update::Left { peer, incarnation, clock, prune } => {
                put_tagged(out, LEFT, *incarnation);
                put_id(out, *peer);
                put_varint(out, *clock);
                out.push(u8::from(*prune));
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Update, Malformed> {
        let tag = input.u8()?;
        let incarnation = input.varint()?;
        Ok(match tag {
            ALIVE => Update::Alive { incarnation, record: Arc::new(Record::decode(input)?) },
            SUSPECT => {
                let peer = read_peer(input)?;
                let count = input.u8()?;
                if !(1..=MAX_ACCUSERS).contains(&usize::from(count)) {
                    return Err(Malformed("invalid number of accusers in a suspicion"));
                }
                Update::Suspect {
                    peer,
                    incarnation,
                    accusers: (0..count).map(|_| read_peer(input)).collect::<Result<_, _>>()?,
                }
            }
            DEAD => Update::Dead { peer: read_peer(input)?, incarnation, by: read_peer(input)? },
            LEFT => Update::Left {
                peer: read_peer(input)?,
                incarnation,
                clock: input.varint()?,
                prune: read_flag(input)?,
            },
            _ => return Err(Malformed("unknown tag")),
        })
    }
}

fn put_tagged(out: &mut Vec<u8>, tag: u8, value: u64) {
    out.push(tag);
    put_varint(out, value);
}

fn put_ping(out: &mut Vec<u8>, tag: u8, seq: u32, digest: u32) {
    put_tagged(out, tag, u64::from(seq));
    out.extend_from_slice(&digest.to_be_bytes());
}

fn put_id(out: &mut Vec<u8>, peer: PeerId) {
    out.extend_from_slice(&peer.0.to_be_bytes());
}

fn put_words(out: &mut Vec<u8>, words: &[u32]) {
    put_varint(out, words.len() as u64);
    for w in words.iter() {
        out.extend_from_slice(&w.to_be_bytes());
    }
}

fn read_seq(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("sequence number too large"))
}

fn read_peer(input: &mut Reader<'_>) -> Result<PeerId, Malformed> {
    let peer = PeerId(input.u64()?);
    if peer.is_contact() || peer == PeerId::NONE {
        Err(Malformed("invalid node id"))
    } else {
        Ok(peer)
    }
}

fn read_flag(input: &mut Reader<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("invalid boolean")),
    }
}

fn read_depth(input: &mut Reader<'_>) -> Result<u8, Malformed> {
    Some(input.u8()?).filter(|d| *d <= MAX_DEPTH).ok_or(Malformed("digest search too deep"))
}

fn read_words(input: &mut Reader<'_>) -> Result<Vec<u32>, Malformed> {
    let count = input.varint()?;
    if count > MAX_FINGERPRINTS as u64 {
        return Err(Malformed("too many fingerprints"));
    }
    let bytes = input.take(count as usize * 4)?;
    Ok(bytes.chunks_exact(4).map(|b| u32::from_be_bytes([b[0], b[1], b[2], b[3]])).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Tags;

    fn all() -> Vec<Message> {
        let record = Arc::new(
            Record::new("node-001", 7, vec!["10.0.0.1:7946".parse().unwrap()], Tags::default())
                .unwrap(),
        );
        let (peer, by) = (PeerId(7), PeerId(9));
        let mut messages = vec![
            Message::Ping { seq: 300, digest: 0xDEAD_BEEF },
            Message::Ack { seq: u32::MAX - 1, digest: 1 },
            Message::QueryProbe { digest: 1 },
            Message::QueryProbeAck { digest: 1 },
            Message::LifecycleProbe {
                probe: LifecycleProbe { token: 0, knows_cluster: false },
                digest: 1,
            },
            Message::LifecycleProbeAck {
                probe: LifecycleProbe { token: LifecycleProbe::MAX_TOKEN, knows_cluster: true },
                digest: 1,
            },
            Message::StateStreamsQuery,
            Message::StateStreamsReply,
            Message::PingReq { seq: 1, target: peer },
            Message::Nack { seq: 1 },
            Message::RecordRequest,
            Message::NameCheck { seq: 1, session: u64::MAX },
            Message::NameCheckAck { seq: 1 },
            Message::Join { incarnation: 3, record: record.clone() },
            Message::StaleIncarnation { incarnation: 9 },
            Message::NameTaken,
            Message::Busy { ask: None },
            Message::Busy { ask: Some(record.clone()) },
            Message::RecentMembers { is_request: true, fingerprints: vec![1, 2] },
            Message::MemberRequest { fingerprints: vec![] },
            Message::SyncEnd { digest: 5, clock: 70 },
            Message::Checksums { depth: 2, sums: vec![1, 2, 3, 4] },
            Message::DifferingBuckets { depth: 9, buckets: vec![0, 511], fingerprints: vec![9] },
        ];
        messages.extend(
            [
                Update::Alive { incarnation: 1, record },
                Update::Suspect { peer, incarnation: 200, accusers: vec![by, PeerId(10)] },
                Update::Dead { peer, incarnation: 1, by },
                Update::Left { peer, incarnation: 1, clock: 3, prune: true },
            ]
            .map(Message::Update),
        );
        messages
    }

    #[test]
    fn probes_have_the_documented_sequence_numbers() {
        let probe = |token, knows_cluster| LifecycleProbe { token, knows_cluster };
        for (seq, message) in [
            (0xfffe_ffff, Message::Ping { seq: 0xfffe_ffff, digest: 7 }),
            (0xffff_0123, Message::LifecycleProbe { probe: probe(0x123, false), digest: 7 }),
            (0xffff_1fff, Message::LifecycleProbe { probe: probe(0xfff, true), digest: 7 }),
            (0xffff_2000, Message::Ping { seq: 0xffff_2000, digest: 7 }),
            (0xffff_ffff, Message::QueryProbe { digest: 7 }),
        ] {
            assert_eq!(Message::ping(seq, 7), message);
            assert_eq!(message.into_ping_or_ack(), Message::Ping { seq, digest: 7 });
        }
        assert_eq!(Message::nack(0xffff_ffff), Message::StateStreamsQuery);
        assert_eq!(Message::nack(0xffff_fffe), Message::StateStreamsReply);
        assert_eq!(Message::nack(0xffff_fffd), Message::Nack { seq: 0xffff_fffd });
    }

    #[test]
    fn messages_round_trip_and_truncations_are_rejected() {
        for message in all() {
            let mut out = Vec::new();
            message.encode(&mut out);
            assert_eq!(out.len(), message.size(), "{message:?}");
            let mut input = Reader::new(&out);
            assert_eq!(Message::decode(&mut input), Ok(message.clone()));
            assert!(input.is_empty(), "{message:?}");
            for cut in 0..out.len() {
                assert!(
                    Message::decode(&mut Reader::new(&out[..cut])).is_err(),
                    "{message:?} cut at {cut}"
                );
            }
        }
    }

    /// Ten updates with eight-byte names, IPv4 addresses and no tags fit in 400 bytes, including
    /// the envelope.
    #[test]
    fn ten_updates_fit_400_bytes() {
        let ten: usize = all()
            .iter()
            .filter(|m| matches!(m, Message::Update(Update::Alive { .. })))
            .map(|m| m.size() * 10)
            .sum();
        assert!(ten + 13 <= 400, "{ten}");
    }
}
