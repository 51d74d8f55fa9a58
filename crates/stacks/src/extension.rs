//! The messages that were added after the `Message` enums of the protocols had become stable API.
//!
//! Those enums are exhaustive, so they cannot grow. To add a message:
//!
//! 1. Give it a variant of [`Extension`], and the next free tag in the range `extension`.
//! 2. Pass it to its owner in `Composite::on_extension`. The owner sends it through the stack, as
//!    `Message::Extension`.
//! 3. Describe it in `docs/internals/wire.md`.
//!
//! An earlier release skips the message in a datagram, and resets a stream that carries it. A
//! message that needs an answer must therefore go only to nodes that have shown or announced their
//! support, or its sender must cope with silence.

use crate::Never;
use crate::lifecycle::Vote;
use bruit_proto::{
    Context, Duration, Malformed, Notation, Origin, PeerId, Protocol, Reader, Record, Wire,
    put_varint,
};
use bruit_swim::{MAX_MISSING_LIST, MissingMember};
use std::sync::Arc;

const MISSING_DIGEST: u8 = 65;
const MISSING_REQUEST: u8 = 66;
const MISSING_LIST: u8 = 67;
const STATE_QUERY: u8 = 68;
const NO_STATE: u8 = 69;
const MISSING_CONFIRMED: u8 = 70;
const INTRODUCTION: u8 = 71;
const INIT_REQUEST: u8 = 72;
const INIT_ANSWER: u8 = 73;
const STOPPING: u8 = 74;

/// The id of a database, and as many merged ones as it records.
const MAX_CLUSTER_IDS: u8 = 17;

/// A message that belongs to no protocol's own enum.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Extension {
    /// The sender has missing members, with the digest `missing`. With `needs_witness`, it asks a
    /// new node to call them.
    MissingDigest { missing: u32, needs_witness: bool },
    /// Requests the missing members, on a stream.
    MissingRequest,
    /// The reply to `MissingRequest`.
    MissingList(Vec<MissingMember>),
    /// The sender has called the members with the digest `missing` in vain. Its live members have
    /// the digest `live`.
    MissingConfirmed { missing: u32, live: u32 },
    /// The sender lacks the endpoint state of the process `session`, and asks whether it has any.
    StateQuery { session: u64 },
    /// The reply to `StateQuery` from a process without endpoint state, which may still run the
    /// key-value store or aggregation.
    NoState { session: u64, runs_kv: bool, runs_aggregation: bool },
    /// The id of the sender's cluster and those merged into it, or none. It answers input from
    /// outside that cluster, or with `is_reply` another introduction.
    Introduction { ids: Vec<u64>, is_reply: bool },
    /// Asks the seed `token` whether the sender may create a cluster, at `sent_ms` on its clock.
    InitRequest { token: u16, sent_ms: u64 },
    /// The reply to `InitRequest`, whose fields it repeats.
    InitAnswer { token: u16, sent_ms: u64, vote: Vote },
    /// The sender's process `session` will stop, whatever becomes of its handover.
    Stopping { session: u64 },
}

impl Wire for Extension {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Extension::MissingDigest { missing, needs_witness } => {
                out.push(MISSING_DIGEST);
                out.extend(missing.to_be_bytes());
                out.push(u8::from(*needs_witness));
            }
            Extension::MissingRequest => out.push(MISSING_REQUEST),
            Extension::MissingList(list) => {
                out.push(MISSING_LIST);
                encode_missing(list, out);
            }
            Extension::MissingConfirmed { missing, live } => {
                out.push(MISSING_CONFIRMED);
                out.extend(missing.to_be_bytes());
                out.extend(live.to_be_bytes());
            }
            Extension::StateQuery { session } => {
                out.push(STATE_QUERY);
                out.extend(session.to_be_bytes());
            }
            Extension::NoState { session, runs_kv, runs_aggregation } => {
                out.push(NO_STATE);
                out.extend(session.to_be_bytes());
                out.push(u8::from(*runs_kv) | u8::from(*runs_aggregation) << 1);
            }
            Extension::Introduction { ids, is_reply } => {
                out.extend([INTRODUCTION, u8::from(*is_reply), ids.len() as u8]);
                out.extend(ids.iter().flat_map(|id| id.to_be_bytes()));
            }
            Extension::InitRequest { token, sent_ms } => {
                out.push(INIT_REQUEST);
                out.extend(token.to_be_bytes());
                put_varint(out, *sent_ms);
            }
            Extension::InitAnswer { token, sent_ms, vote } => {
                out.push(INIT_ANSWER);
                out.extend(token.to_be_bytes());
                put_varint(out, *sent_ms);
                out.push(*vote as u8);
            }
            Extension::Stopping { session } => {
                out.push(STOPPING);
                out.extend(session.to_be_bytes());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Extension, Malformed> {
        match input.u8()? {
            MISSING_DIGEST => Ok(Extension::MissingDigest {
                missing: input.u32()?,
                needs_witness: decode_flag(input)?,
            }),
            MISSING_REQUEST => Ok(Extension::MissingRequest),
            MISSING_LIST => decode_missing(input).map(Extension::MissingList),
            MISSING_CONFIRMED => {
                Ok(Extension::MissingConfirmed { missing: input.u32()?, live: input.u32()? })
            }
            STATE_QUERY => Ok(Extension::StateQuery { session: input.u64()? }),
            NO_STATE => {
                let session = input.u64()?;
                let flags @ 0..=3 = input.u8()? else { return Err(Malformed("invalid flag")) };
                Ok(Extension::NoState {
                    session,
                    runs_kv: flags & 1 != 0,
                    runs_aggregation: flags & 2 != 0,
                })
            }
            INTRODUCTION => {
                let is_reply = decode_flag(input)?;
                let count @ 0..=MAX_CLUSTER_IDS = input.u8()? else {
                    return Err(Malformed("too many merged databases"));
                };
                let ids = (0..count).map(|_| input.u64()).collect::<Result<_, _>>()?;
                Ok(Extension::Introduction { ids, is_reply })
            }
            INIT_REQUEST => {
                Ok(Extension::InitRequest { token: input.u16()?, sent_ms: input.varint()? })
            }
            INIT_ANSWER => Ok(Extension::InitAnswer {
                token: input.u16()?,
                sent_ms: input.varint()?,
                vote: match input.u8()? {
                    0 => Vote::Agrees,
                    1 => Vote::Busy,
                    2 => Vote::HasCluster,
                    _ => return Err(Malformed("invalid flag")),
                },
            }),
            STOPPING => Ok(Extension::Stopping { session: input.u64()? }),
            _ => Err(Malformed::UNKNOWN),
        }
    }

    fn crosses_boundary(&self) -> bool {
        use Extension::{InitAnswer, InitRequest, Introduction};
        matches!(self, Introduction { .. } | InitRequest { .. } | InitAnswer { .. })
    }
}

fn decode_flag(input: &mut Reader<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("invalid flag")),
    }
}

fn encode_missing(list: &[MissingMember], out: &mut Vec<u8>) {
    put_varint(out, list.len() as u64);
    for member in list {
        member.record.encode(out);
        put_varint(out, member.incarnation);
        put_varint(out, member.age.as_secs());
        put_varint(out, member.lifetime.map_or(0, |lifetime| lifetime.as_secs().saturating_add(1)));
    }
}

fn decode_missing(input: &mut Reader<'_>) -> Result<Vec<MissingMember>, Malformed> {
    let count = input.varint()?;
    if count > MAX_MISSING_LIST as u64 {
        return Err(Malformed("too many missing members"));
    }
    let mut list = Vec::new();
    for _ in 0..count {
        list.push(MissingMember {
            record: Arc::new(Record::decode(input)?),
            incarnation: input.varint()?,
            age: Duration::from_secs(input.varint()?),
            lifetime: input.varint()?.checked_sub(1).map(Duration::from_secs),
        });
    }
    Ok(list)
}

impl Notation for Extension {
    fn kind(&self) -> &'static str {
        match self {
            Extension::MissingDigest { .. } => "lifecycle.missing-digest",
            Extension::MissingRequest => "lifecycle.missing-request",
            Extension::MissingList(_) => "lifecycle.missing-list",
            Extension::MissingConfirmed { .. } => "lifecycle.missing-confirmed",
            Extension::StateQuery { .. } => "lifecycle.state-query",
            Extension::NoState { .. } => "lifecycle.no-state",
            Extension::Introduction { .. } => "lifecycle.introduction",
            Extension::InitRequest { .. } => "lifecycle.init-request",
            Extension::InitAnswer { .. } => "lifecycle.init-answer",
            Extension::Stopping { .. } => "lifecycle.stopping",
        }
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Extension::MissingDigest { missing, needs_witness: false } => {
                format!("missing {missing:08x}")
            }
            Extension::MissingDigest { missing, needs_witness: true } => {
                format!("missing {missing:08x}, needs a witness")
            }
            Extension::MissingRequest => "request for missing members".into(),
            Extension::MissingList(list) => format!("{} missing members", list.len()),
            Extension::MissingConfirmed { missing, .. } => {
                format!("missing {missing:08x} confirmed")
            }
            Extension::Introduction { ids, .. } => {
                ids.first().map_or("no cluster".into(), |id| format!("cluster {id:016x}"))
            }
            Extension::InitRequest { .. } => "request to create a cluster".into(),
            Extension::InitAnswer { vote, .. } => format!("vote on a new cluster: {vote:?}"),
            Extension::Stopping { .. } => "stopping".into(),
            Extension::StateQuery { .. } => "query for endpoint state".into(),
            Extension::NoState { runs_kv: false, .. } => "no endpoint state".into(),
            Extension::NoState { runs_kv: true, .. } => {
                "no endpoint state, runs the key-value store".into()
            }
        }
    }
}

/// The row of the stack that decodes [`Extension`] messages. It has no state: the stack passes each
/// message to its owner.
#[derive(Debug)]
pub struct Extensions;

impl Protocol for Extensions {
    type Message = Extension;
    type Timer = Never;
    type Event = Never;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, _: Extension) {}

    fn on_timer(&mut self, _: &mut Context<'_, Self>, timer: Never) {
        match timer {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Tags;

    fn encoded(value: &impl Wire) -> Vec<u8> {
        let mut bytes = Vec::new();
        value.encode(&mut bytes);
        bytes
    }

    #[test]
    fn messages_have_the_documented_layouts() {
        let record = Arc::new(
            Record::new("n1", 1, vec!["10.0.0.1:1".parse().unwrap()], Tags::default()).unwrap(),
        );
        let list = [&[67, 1], &encoded(&*record)[..], &[3, 4, 6]].concat();
        let member = MissingMember {
            record,
            incarnation: 3,
            age: Duration::from_secs(4),
            lifetime: Some(Duration::from_secs(5)),
        };
        for (message, bytes) in [
            (
                Extension::MissingDigest { missing: 0x0102_0304, needs_witness: true },
                vec![65, 1, 2, 3, 4, 1],
            ),
            (
                Extension::Introduction { ids: vec![2], is_reply: false },
                vec![71, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2],
            ),
            (Extension::InitRequest { token: 1, sent_ms: 2 }, vec![72, 0, 1, 2]),
            (
                Extension::InitAnswer { token: 1, sent_ms: 3, vote: Vote::HasCluster },
                vec![73, 0, 1, 3, 2],
            ),
            (Extension::Stopping { session: 1 }, vec![74, 0, 0, 0, 0, 0, 0, 0, 1]),
            (Extension::MissingRequest, vec![66]),
            (Extension::MissingList(vec![member]), list),
            (Extension::MissingConfirmed { missing: 1, live: 2 }, vec![70, 0, 0, 0, 1, 0, 0, 0, 2]),
            (Extension::StateQuery { session: 0x0102 }, vec![68, 0, 0, 0, 0, 0, 0, 1, 2]),
            (
                Extension::NoState { session: 0x0102, runs_kv: true, runs_aggregation: false },
                vec![69, 0, 0, 0, 0, 0, 0, 1, 2, 1],
            ),
        ] {
            assert!(bruit_wire::tags!(extension).contains(&bytes[0]));
            assert_eq!(encoded(&message), bytes);
            assert_eq!(Extension::decode(&mut Reader::new(&bytes)), Ok(message));
            assert!(Extension::decode(&mut Reader::new(&bytes[..bytes.len() - 1])).is_err());
        }
    }

    #[test]
    fn tags_of_later_releases_are_unknown() {
        assert_eq!(Extension::decode(&mut Reader::new(&[79])), Err(Malformed::UNKNOWN));
    }
}
