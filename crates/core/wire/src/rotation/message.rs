//! The direct messages of a rotation. A key in them is [wrapped](KeyRing::wrap_key), so no buffer
//! on its way holds its bytes.

use super::keys::{Change, MAX_REPLACED};
use super::status::{Proposal, Status};
use crate::{KeyId, KeyRing};
use bruit_proto::{Malformed, Reader, put_bytes};

const STATUS: u8 = 1;
const FETCH: u8 = 2;
const INSTALL: u8 = 3;
const PRUNE: u8 = 4;
const USE: u8 = 5;
const RETIRE: u8 = 6;
const REPLY: u8 = 128;

const FORCED: u8 = 0x01;
const DECIDED: u8 = 0x02;

/// The maximum size of a status, an error or a wrapped key, in bytes. The longest status of this
/// version has 174.
const MAX_FIELD: usize = 1024;

/// A coordinator's request to a member.
#[derive(Clone, Debug)]
pub enum Request {
    /// Report the status.
    Status,
    /// Return a key that came from a rotation.
    Fetch(KeyId),
    /// Apply a step.
    Change {
        /// The step.
        change: Change,
        /// Whether to apply it even if it cannot be stored.
        is_forced: bool,
        /// The ids that any member has retired, to be stored with the step. The last
        /// [`MAX_REPLACED`] are sent.
        retired: Vec<KeyId>,
    },
}

/// A member's reply, after the request has taken effect.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The member's status.
    pub status: Status,
    /// The number of members that it knows, without those that have left.
    pub members: u32,
    /// The Lamport time of the latest leave in its history, or 0.
    pub last_leave: u64,
    /// The ids that it knows to be retired. The last [`MAX_REPLACED`] are sent.
    pub retired: Vec<KeyId>,
    /// Why a change could not be stored.
    pub error: Option<String>,
    /// The key that was fetched.
    pub key: Option<KeyRing>,
}

/// A request or its reply, with the random number that they share.
#[derive(Clone, Debug)]
pub enum Message {
    /// A request.
    Request(u64, Request),
    /// A reply.
    Reply(u64, Reply),
}

impl Message {
    /// Encodes the message. A key is wrapped with the primary key of `ring` and `nonce`, which must
    /// be random.
    pub fn encode(&self, ring: &KeyRing, nonce: [u8; 12]) -> Vec<u8> {
        let (Message::Request(number, _) | Message::Reply(number, _)) = self;
        let mut out = number.to_be_bytes().to_vec();
        let wrap = |key: &KeyRing| ring.wrap_key(key, nonce);
        match self {
            Message::Request(_, Request::Status) => out.push(STATUS),
            Message::Request(_, Request::Fetch(key)) => {
                out.push(FETCH);
                out.extend(key.0.to_be_bytes());
            }
            Message::Request(_, Request::Change { change, is_forced, retired }) => {
                put_change(&mut out, change, *is_forced, wrap);
                put_retired(&mut out, retired);
            }
            Message::Reply(_, Reply { status, members, last_leave, retired, error, key }) => {
                out.push(REPLY);
                out.extend(members.to_be_bytes());
                out.extend(last_leave.to_be_bytes());
                put_retired(&mut out, retired);
                put_bytes(&mut out, status.to_string().as_bytes());
                // A character takes at most four bytes.
                let error: String =
                    error.iter().flat_map(|error| error.chars()).take(MAX_FIELD / 4).collect();
                put_bytes(&mut out, error.as_bytes());
                put_bytes(&mut out, &key.as_ref().map(wrap).unwrap_or_default());
            }
        }
        out
    }

    /// Decodes a message. Bytes after its last field are ignored, so that later versions can add
    /// fields.
    ///
    /// # Errors
    /// [`Malformed`] if the message is invalid, or no key of `ring` unwraps the key in it.
    pub fn decode(bytes: &[u8], ring: &KeyRing) -> Result<Message, Malformed> {
        let input = &mut Reader::new(bytes);
        let number = input.u64()?;
        let request = match input.u8()? {
            STATUS => Request::Status,
            FETCH => Request::Fetch(KeyId(input.u32()?)),
            REPLY => return Ok(Message::Reply(number, take_reply(input, ring)?)),
            kind => take_change(kind, input, ring)?,
        };
        Ok(Message::Request(number, request))
    }
}

fn put_change(
    out: &mut Vec<u8>,
    change: &Change,
    is_forced: bool,
    wrap: impl Fn(&KeyRing) -> Vec<u8>,
) {
    let (kind, proposal, is_decided) = match change {
        Change::Install { epoch, key, is_decided } => {
            (INSTALL, Proposal { epoch: *epoch, key: key.primary_id() }, *is_decided)
        }
        Change::Prune { proposal, .. } => (PRUNE, *proposal, false),
        Change::Use { proposal, is_decided } => (USE, *proposal, *is_decided),
        Change::Retire(proposal) => (RETIRE, *proposal, false),
    };
    out.extend([kind, if is_forced { FORCED } else { 0 } | if is_decided { DECIDED } else { 0 }]);
    out.extend(proposal.epoch.to_be_bytes());
    out.extend(proposal.key.0.to_be_bytes());
    match change {
        Change::Install { key, .. } => put_bytes(out, &wrap(key)),
        Change::Prune { keep, .. } => {
            out.push(keep.len() as u8);
            out.extend(keep.iter().flat_map(|id| id.0.to_be_bytes()));
        }
        Change::Use { .. } | Change::Retire(_) => {}
    }
}

fn take_change(kind: u8, input: &mut Reader<'_>, ring: &KeyRing) -> Result<Request, Malformed> {
    let flags = input.u8()?;
    let proposal = Proposal { epoch: input.u32()?, key: KeyId(input.u32()?) };
    let is_decided = flags & DECIDED != 0;
    let change = match kind {
        INSTALL => {
            let key = take_key(input, ring)?.filter(|key| key.primary_id() == proposal.key);
            Change::Install {
                epoch: proposal.epoch,
                key: key.ok_or(Malformed("key does not match its id"))?,
                is_decided,
            }
        }
        PRUNE => Change::Prune {
            proposal,
            keep: (0..input.u8()?).map(|_| input.u32().map(KeyId)).collect::<Result<_, _>>()?,
        },
        USE => Change::Use { proposal, is_decided },
        RETIRE => Change::Retire(proposal),
        _ => return Err(Malformed::UNKNOWN),
    };
    Ok(Request::Change { change, is_forced: flags & FORCED != 0, retired: take_retired(input)? })
}

fn take_reply(input: &mut Reader<'_>, ring: &KeyRing) -> Result<Reply, Malformed> {
    Ok(Reply {
        members: input.u32()?,
        last_leave: input.u64()?,
        retired: take_retired(input)?,
        status: Status::parse(input.text(MAX_FIELD)?).ok_or(Malformed("invalid key status"))?,
        error: Some(input.text(MAX_FIELD)?).filter(|error| !error.is_empty()).map(str::to_owned),
        key: take_key(input, ring)?,
    })
}

fn put_retired(out: &mut Vec<u8>, ids: &[KeyId]) {
    let newest = &ids[ids.len().saturating_sub(MAX_REPLACED)..];
    put_bytes(out, &newest.iter().flat_map(|id| id.0.to_be_bytes()).collect::<Vec<u8>>());
}

fn take_retired(input: &mut Reader<'_>) -> Result<Vec<KeyId>, Malformed> {
    let bytes = input.bytes(4 * MAX_REPLACED)?;
    bytes.chunks(4).map(|id| Reader::new(id).u32().map(KeyId)).collect()
}

fn take_key(input: &mut Reader<'_>, ring: &KeyRing) -> Result<Option<KeyRing>, Malformed> {
    match input.bytes(MAX_FIELD)? {
        [] => Ok(None),
        wrapped => {
            ring.unwrap_key(wrapped).map(Some).ok_or(Malformed("key wrapped with an unknown key"))
        }
    }
}
