//! The messages of the lifecycle, and their encoding. Its probe is a
//! [message of membership](bruit_swim::Message::LifecycleProbe).

use super::Vote;
use bruit_proto::{Duration, Malformed, Notation, PeerId, Reader, Record, Wire, put_varint};
use bruit_swim::{LifecycleProbe, MAX_MISSING_LIST, MissingMember};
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
const ANSWER: u8 = 105;

/// The id of a database, and as many merged ones as it records.
const MAX_CLUSTER_IDS: u8 = 17;
/// The [clearance](ClusterStatus::New) at which a node may start a cluster. It sees an obstacle
/// that is two seeds away.
pub(super) const FULL_CLEARANCE: u8 = 3;
/// The encodings of the other cluster statuses.
const UNCONFIRMED: u8 = 16;
const MEMBER: u8 = 17;

/// A message of the lifecycle.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Message {
    /// The answer to a probe.
    Answer(Answer),
    /// The sender has missing members, with the digest `missing`. With `needs_witness`, it asks a
    /// new node to call them.
    MissingDigest { missing: u32, needs_witness: bool },
    /// Requests the missing members, on a stream.
    MissingRequest,
    /// The reply to `MissingRequest`.
    MissingList { members: Vec<MissingMember> },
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

/// Whether the sender of an [`Answer`] belongs to a cluster, and has found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterStatus {
    /// It has never belonged to a cluster.
    New {
        /// How far along its seeds nothing keeps a new cluster from forming: zero if the node
        /// itself waits for something, and otherwise one more than the lowest clearance of its
        /// seeds. Nodes that are each other's seeds count up together.
        clearance: u8,
    },
    /// It belongs to a cluster, but has restarted or is cut off.
    Unconfirmed,
    /// It has found its cluster.
    Member,
}

/// The answer to a probe. It is sent again, with the token zero, when the cluster status of a
/// searching node changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub(super) token: u16,
    pub(super) status: ClusterStatus,
    /// The digest of the sender's live members.
    pub(super) digest: u32,
}

impl Answer {
    /// Returns the answer that the ack of a probe stands for.
    pub(crate) fn from_ack(probe: LifecycleProbe, digest: u32) -> Answer {
        Answer { token: probe.token, status: ClusterStatus::Member, digest }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Answer(Answer { token, status, digest }) => {
                out.push(ANSWER);
                out.extend(token.to_be_bytes());
                out.push(match status {
                    ClusterStatus::New { clearance } => *clearance,
                    ClusterStatus::Unconfirmed => UNCONFIRMED,
                    ClusterStatus::Member => MEMBER,
                });
                out.extend(digest.to_be_bytes());
            }
            Message::MissingDigest { missing, needs_witness } => {
                out.push(MISSING_DIGEST);
                out.extend(missing.to_be_bytes());
                out.push(u8::from(*needs_witness));
            }
            Message::MissingRequest => out.push(MISSING_REQUEST),
            Message::MissingList { members } => {
                out.push(MISSING_LIST);
                encode_missing(members, out);
            }
            Message::MissingConfirmed { missing, live } => {
                out.push(MISSING_CONFIRMED);
                out.extend(missing.to_be_bytes());
                out.extend(live.to_be_bytes());
            }
            Message::StateQuery { session } => {
                out.push(STATE_QUERY);
                out.extend(session.to_be_bytes());
            }
            Message::NoState { session, runs_kv, runs_aggregation } => {
                out.push(NO_STATE);
                out.extend(session.to_be_bytes());
                out.push(u8::from(*runs_kv) | u8::from(*runs_aggregation) << 1);
            }
            Message::Introduction { ids, is_reply } => {
                out.extend([INTRODUCTION, u8::from(*is_reply), ids.len() as u8]);
                out.extend(ids.iter().flat_map(|id| id.to_be_bytes()));
            }
            Message::InitRequest { token, sent_ms } => {
                out.push(INIT_REQUEST);
                out.extend(token.to_be_bytes());
                put_varint(out, *sent_ms);
            }
            Message::InitAnswer { token, sent_ms, vote } => {
                out.push(INIT_ANSWER);
                out.extend(token.to_be_bytes());
                put_varint(out, *sent_ms);
                out.push(*vote as u8);
            }
            Message::Stopping { session } => {
                out.push(STOPPING);
                out.extend(session.to_be_bytes());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        match input.u8()? {
            ANSWER => Ok(Message::Answer(Answer {
                token: input.u16()?,
                status: match input.u8()? {
                    clearance @ 0..=FULL_CLEARANCE => ClusterStatus::New { clearance },
                    UNCONFIRMED => ClusterStatus::Unconfirmed,
                    MEMBER => ClusterStatus::Member,
                    _ => return Err(Malformed("unknown lifecycle status")),
                },
                digest: input.u32()?,
            })),
            MISSING_DIGEST => Ok(Message::MissingDigest {
                missing: input.u32()?,
                needs_witness: decode_flag(input)?,
            }),
            MISSING_REQUEST => Ok(Message::MissingRequest),
            MISSING_LIST => Ok(Message::MissingList { members: decode_missing(input)? }),
            MISSING_CONFIRMED => {
                Ok(Message::MissingConfirmed { missing: input.u32()?, live: input.u32()? })
            }
            STATE_QUERY => Ok(Message::StateQuery { session: input.u64()? }),
            NO_STATE => {
                let session = input.u64()?;
                let flags @ 0..=3 = input.u8()? else { return Err(Malformed("invalid flag")) };
                Ok(Message::NoState {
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
                Ok(Message::Introduction { ids, is_reply })
            }
            INIT_REQUEST => {
                Ok(Message::InitRequest { token: input.u16()?, sent_ms: input.varint()? })
            }
            INIT_ANSWER => Ok(Message::InitAnswer {
                token: input.u16()?,
                sent_ms: input.varint()?,
                vote: match input.u8()? {
                    0 => Vote::Agrees,
                    1 => Vote::Busy,
                    2 => Vote::HasCluster,
                    _ => return Err(Malformed("invalid flag")),
                },
            }),
            STOPPING => Ok(Message::Stopping { session: input.u64()? }),
            _ => Err(Malformed::UNKNOWN),
        }
    }

    fn crosses_boundary(&self) -> bool {
        use Message::{InitAnswer, InitRequest, Introduction};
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

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Answer(_) => "lifecycle.answer",
            Message::MissingDigest { .. } => "lifecycle.missing-digest",
            Message::MissingRequest => "lifecycle.missing-request",
            Message::MissingList { .. } => "lifecycle.missing-list",
            Message::MissingConfirmed { .. } => "lifecycle.missing-confirmed",
            Message::StateQuery { .. } => "lifecycle.state-query",
            Message::NoState { .. } => "lifecycle.no-state",
            Message::Introduction { .. } => "lifecycle.introduction",
            Message::InitRequest { .. } => "lifecycle.init-request",
            Message::InitAnswer { .. } => "lifecycle.init-answer",
            Message::Stopping { .. } => "lifecycle.stopping",
        }
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Answer(answer) => match answer.status {
                ClusterStatus::New { clearance } => format!("new, clearance {clearance}"),
                ClusterStatus::Unconfirmed => "unconfirmed".into(),
                ClusterStatus::Member => "member".into(),
            },
            Message::MissingDigest { missing, needs_witness: false } => {
                format!("missing {missing:08x}")
            }
            Message::MissingDigest { missing, needs_witness: true } => {
                format!("missing {missing:08x}, needs a witness")
            }
            Message::MissingRequest => "request for missing members".into(),
            Message::MissingList { members } => format!("{} missing members", members.len()),
            Message::MissingConfirmed { missing, .. } => {
                format!("missing {missing:08x} confirmed")
            }
            Message::Introduction { ids, .. } => {
                ids.first().map_or("no cluster".into(), |id| format!("cluster {id:016x}"))
            }
            Message::InitRequest { .. } => "request to create a cluster".into(),
            Message::InitAnswer { vote, .. } => format!("vote on a new cluster: {vote:?}"),
            Message::Stopping { .. } => "stopping".into(),
            Message::StateQuery { .. } => "query for endpoint state".into(),
            Message::NoState { runs_kv: false, .. } => "no endpoint state".into(),
            Message::NoState { runs_kv: true, .. } => {
                "no endpoint state, runs the key-value store".into()
            }
        }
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
                Message::MissingDigest { missing: 0x0102_0304, needs_witness: true },
                vec![65, 1, 2, 3, 4, 1],
            ),
            (
                Message::Introduction { ids: vec![2], is_reply: false },
                vec![71, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2],
            ),
            (Message::InitRequest { token: 1, sent_ms: 2 }, vec![72, 0, 1, 2]),
            (
                Message::InitAnswer { token: 1, sent_ms: 3, vote: Vote::HasCluster },
                vec![73, 0, 1, 3, 2],
            ),
            (Message::Stopping { session: 1 }, vec![74, 0, 0, 0, 0, 0, 0, 0, 1]),
            (Message::MissingRequest, vec![66]),
            (Message::MissingList { members: vec![member] }, list),
            (Message::MissingConfirmed { missing: 1, live: 2 }, vec![70, 0, 0, 0, 1, 0, 0, 0, 2]),
            (Message::StateQuery { session: 0x0102 }, vec![68, 0, 0, 0, 0, 0, 0, 1, 2]),
            (
                Message::NoState { session: 0x0102, runs_kv: true, runs_aggregation: false },
                vec![69, 0, 0, 0, 0, 0, 0, 1, 2, 1],
            ),
        ] {
            assert!(bruit_wire::tags!(lifecycle).contains(&bytes[0]));
            assert_eq!(encoded(&message), bytes);
            assert_eq!(Message::decode(&mut Reader::new(&bytes)), Ok(message));
            assert!(Message::decode(&mut Reader::new(&bytes[..bytes.len() - 1])).is_err());
        }
    }

    #[test]
    fn answer_has_the_documented_layout() {
        let answer = Answer { token: 0x0102, status: ClusterStatus::Member, digest: 0x0304_0506 };
        let mut bytes = encoded(&Message::Answer(answer));
        assert_eq!(bytes, [105, 1, 2, 17, 3, 4, 5, 6]);
        assert_eq!(Message::decode(&mut Reader::new(&bytes)), Ok(Message::Answer(answer)));
        bytes[3] = FULL_CLEARANCE + 1;
        assert!(Message::decode(&mut Reader::new(&bytes)).is_err());
    }

    #[test]
    fn tags_of_later_releases_are_unknown() {
        assert_eq!(Message::decode(&mut Reader::new(&[79])), Err(Malformed::UNKNOWN));
    }
}
