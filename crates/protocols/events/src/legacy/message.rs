//! The digest and the session of release 0.8.0, and their encoding.

use super::want_list::WantList;
use crate::config::Config;
use crate::id::Stamp;
use crate::rate::MaxRate;
use crate::wire::flag;
use bruit_proto::{Malformed, Reader, Wire, put_varint};

const DIGEST: u8 = 33;
const HELLO: u8 = 34;
const REPLY: u8 = 35;
const WANT: u8 = 36;

/// Maximum length of a list of fingerprints that every node accepts.
pub(super) const MAX_LIST: usize = Config::MAX_WINDOW;
/// Maximum length of a list of older events. With one other list, it takes 216 KiB of a
/// frame's 256.
const MAX_LONG_LIST: usize = MaxRate::MAX.window();

/// The words that end the recent fingerprints of a node with a large window.
const LARGE_WINDOW_MARKER: [u32; 2] = [0xffff_ffff, 1];
/// Maximum number of recent fingerprints before that marker.
pub(super) const MAX_RECENT_IF_LARGE: usize = MAX_LIST - LARGE_WINDOW_MARKER.len();

/// A message that only a peer of release 0.8.0 needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LegacyMessage {
    /// The digest of the sender's window.
    Digest(u32),
    /// The first message of a repair session.
    Hello(Hello),
    /// The response. It is followed by the recent events that the initiator lacks.
    Reply(Reply),
    /// The older events that the initiator lacks. It then sends only events.
    Want(WantList),
}

/// The first message of a repair session.
///
/// Differences are usually among the recent events, so those are listed individually and the rest
/// are covered by one digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's Lamport clock.
    pub clock: u64,
    /// The floor of the sender's window. The sender discards events at or below this stamp.
    pub floor: Option<Stamp>,
    /// The salt of all fingerprints in this session.
    pub salt: u32,
    /// The Lamport time at which the recent events start.
    pub since: u64,
    /// The fingerprints of the sender's recent events, newest first.
    pub recent: Vec<u32>,
    /// Whether the sender's window exceeds [`Config::MAX_WINDOW`](crate::Config::MAX_WINDOW), which
    /// allows the responder to list all its older events.
    pub has_large_window: bool,
    /// The digest of the sender's older events.
    pub older: u32,
}

/// The response to a [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The sender's Lamport clock.
    pub clock: u64,
    /// The floor of the sender's window. The sender discards events at or below this stamp.
    pub floor: Option<Stamp>,
    /// The recent events that the sender lacks.
    pub want: WantList,
    /// The fingerprints of the sender's older events, if their digest differs from the initiator's.
    pub rest: Option<Vec<u32>>,
}

/// ```text
/// 33 digest   4
/// 34 hello    clock varint | floor | salt 4 | since varint | recent list | older 4
/// 35 reply    clock varint | floor | want list | 0, or 1 and rest list
/// 36 want     want list
///    floor    0, or 1 and a stamp
///    list     count varint (at most 4,096), then fingerprints, 4 each
///             the recent list of a large window ends with ffffffff 00000001
///             a want list may end with a ledger (`want_list.rs`)
///             the rest list and message 36 may hold 51,200 if the hello allows it
/// ```
impl Wire for LegacyMessage {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            LegacyMessage::Digest(digest) => {
                out.push(DIGEST);
                out.extend_from_slice(&digest.to_be_bytes());
            }
            LegacyMessage::Hello(hello) => {
                out.push(HELLO);
                put_varint(out, hello.clock);
                put_floor(out, hello.floor);
                out.extend_from_slice(&hello.salt.to_be_bytes());
                put_varint(out, hello.since);
                put_fingerprints(out, &[&hello.recent[..], large_window_marker(hello)].concat());
                out.extend_from_slice(&hello.older.to_be_bytes());
            }
            LegacyMessage::Reply(reply) => {
                out.push(REPLY);
                put_varint(out, reply.clock);
                put_floor(out, reply.floor);
                put_fingerprints(out, &reply.want.to_words());
                out.push(u8::from(reply.rest.is_some()));
                if let Some(rest) = &reply.rest {
                    put_fingerprints(out, rest);
                }
            }
            LegacyMessage::Want(want) => {
                out.push(WANT);
                put_fingerprints(out, &want.to_words());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<LegacyMessage, Malformed> {
        Ok(match input.u8()? {
            DIGEST => LegacyMessage::Digest(input.u32()?),
            HELLO => LegacyMessage::Hello(hello(input)?),
            REPLY => LegacyMessage::Reply(Reply {
                clock: input.varint()?,
                floor: floor(input)?,
                want: WantList::from_words(fingerprints(input, MAX_LIST)?),
                rest: flag(input)?.then(|| fingerprints(input, MAX_LONG_LIST)).transpose()?,
            }),
            WANT => LegacyMessage::Want(WantList::from_words(fingerprints(input, MAX_LONG_LIST)?)),
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.len()
    }
}

fn large_window_marker(hello: &Hello) -> &'static [u32] {
    if hello.has_large_window { &LARGE_WINDOW_MARKER } else { &[] }
}

fn hello(input: &mut Reader<'_>) -> Result<Hello, Malformed> {
    let clock = input.varint()?;
    let floor = floor(input)?;
    let salt = input.u32()?;
    let since = input.varint()?;
    let mut recent = fingerprints(input, MAX_LIST)?;
    let has_large_window = recent.ends_with(&LARGE_WINDOW_MARKER);
    if has_large_window {
        recent.truncate(recent.len() - LARGE_WINDOW_MARKER.len());
    }
    Ok(Hello { clock, floor, salt, since, recent, has_large_window, older: input.u32()? })
}

fn put_floor(out: &mut Vec<u8>, floor: Option<Stamp>) {
    out.push(u8::from(floor.is_some()));
    if let Some(stamp) = floor {
        stamp.encode(out);
    }
}

fn put_fingerprints(out: &mut Vec<u8>, fingerprints: &[u32]) {
    put_varint(out, fingerprints.len() as u64);
    for fingerprint in fingerprints.iter() {
        out.extend_from_slice(&fingerprint.to_be_bytes());
    }
}

fn floor(input: &mut Reader<'_>) -> Result<Option<Stamp>, Malformed> {
    flag(input)?.then(|| Stamp::decode(input)).transpose()
}

fn fingerprints(input: &mut Reader<'_>, max: usize) -> Result<Vec<u32>, Malformed> {
    let count = input.varint()?;
    if count > max as u64 {
        return Err(Malformed("too many event fingerprints"));
    }
    let bytes = input.take(4 * count as usize)?;
    Ok(bytes.as_chunks().0.iter().map(|chunk| u32::from_be_bytes(*chunk)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EventId;
    use bruit_proto::PeerId;

    fn hex(message: &LegacyMessage) -> String {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(LegacyMessage::decode(&mut Reader::new(&out)).as_ref(), Ok(message));
        out.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn hello(recent: Vec<u32>) -> Hello {
        let id = EventId { origin: PeerId::named("node-001"), serial: 0xDEAD_BEEF };
        let floor = Some(Stamp { ltime: 300, id });
        Hello { clock: 300, floor, salt: 1, since: 7, recent, has_large_window: false, older: 3 }
    }

    #[test]
    fn vectors() {
        assert_eq!(hex(&LegacyMessage::Digest(0x0102_0304)), "2101020304");
        let hello = hello(vec![0xA0B0_C0D0]);
        assert_eq!(
            hex(&LegacyMessage::Hello(hello.clone())),
            "22ac0201ac02490d5a3a4498a0c6deadbeef000000010701a0b0c0d000000003"
        );
        let large = LegacyMessage::Hello(Hello { has_large_window: true, ..hello });
        assert!(hex(&large).ends_with("03a0b0c0d0ffffffff0000000100000003"));
        let reply =
            Reply { clock: 1, floor: None, want: WantList::new(vec![2]), rest: Some(vec![]) };
        assert_eq!(hex(&LegacyMessage::Reply(reply)), "23010001000000020100");
        assert_eq!(hex(&LegacyMessage::Want(WantList::new(vec![5]))), "240100000005");
    }

    #[test]
    fn decoder_enforces_limits() {
        let error_for =
            |bytes: &[u8]| LegacyMessage::decode(&mut Reader::new(bytes)).unwrap_err().0;
        assert_eq!(error_for(&[WANT, 0xFF, 0xFF, 0xFF, 0x7F]), "too many event fingerprints");
        // A reply repeats the recent list, so a long one would make it exceed a frame.
        let mut bytes = Vec::new();
        LegacyMessage::Hello(hello(vec![1; 4_097])).encode(&mut bytes);
        assert_eq!(error_for(&bytes), "too many event fingerprints");
    }
}
