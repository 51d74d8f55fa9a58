//! The probe, in which a node asks for the cluster status of another, and its answer.
//!
//! A probe is a ping with a reserved sequence number, so it needs no announcement. A node without
//! the lifecycle acknowledges it as usual, and then counts as a member of its cluster.

use bruit_proto::reserved::LIFECYCLE_PROBE_SEQS;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire};

const ANSWER: u8 = 105;
/// The bit of a probe's sequence number that holds [`Probe::knows_cluster`]. The token is below it.
const KNOWS_CLUSTER: u32 = 1 << 12;
/// The highest token of a seed.
pub(super) const MAX_TOKEN: u16 = (1 << 12) - 1;
/// The [clearance](ClusterStatus::New) at which a node may start a cluster. It sees an obstacle
/// that is two seeds away.
pub(super) const FULL_CLEARANCE: u8 = 3;

/// The content of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    /// Identifies the seed that was probed, or is zero. The answer repeats it.
    pub(super) token: u16,
    /// Whether the sender belongs to a cluster that lacks the receiver.
    pub(super) knows_cluster: bool,
}

impl Probe {
    /// Returns the probe that the sequence number of a ping or ack stands for, if any.
    pub(crate) fn from_seq(seq: u32) -> Option<Probe> {
        if !LIFECYCLE_PROBE_SEQS.contains(&seq) {
            return None;
        }
        Some(Probe { token: seq as u16 & MAX_TOKEN, knows_cluster: seq & KNOWS_CLUSTER != 0 })
    }

    pub(super) fn seq(self) -> u32 {
        let flag = if self.knows_cluster { KNOWS_CLUSTER } else { 0 };
        LIFECYCLE_PROBE_SEQS.start() | flag | u32::from(self.token)
    }

    /// Returns the answer that a plain ack to this probe stands for.
    pub(crate) fn acknowledged(self, digest: u32) -> Answer {
        Answer { token: self.token, status: ClusterStatus::Member, digest }
    }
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
///
/// Encoded as tag 105, the token (2 bytes), the cluster status (1: 0 to 3 for a clearance, 16 for
/// unconfirmed, 17 for a member) and the digest (4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub(super) token: u16,
    pub(super) status: ClusterStatus,
    /// The digest of the sender's live members.
    pub(super) digest: u32,
}

const UNCONFIRMED: u8 = 16;
const MEMBER: u8 = 17;

impl Wire for Answer {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(ANSWER);
        out.extend(self.token.to_be_bytes());
        out.push(match self.status {
            ClusterStatus::New { clearance } => clearance,
            ClusterStatus::Unconfirmed => UNCONFIRMED,
            ClusterStatus::Member => MEMBER,
        });
        out.extend(self.digest.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Answer, Malformed> {
        if input.u8()? != ANSWER {
            return Err(Malformed::UNKNOWN);
        }
        let token = input.u16()?;
        let status = match input.u8()? {
            clearance @ 0..=FULL_CLEARANCE => ClusterStatus::New { clearance },
            UNCONFIRMED => ClusterStatus::Unconfirmed,
            MEMBER => ClusterStatus::Member,
            _ => return Err(Malformed("unknown lifecycle status")),
        };
        Ok(Answer { token, status, digest: input.u32()? })
    }
}

impl Notation for Answer {
    fn kind(&self) -> &'static str {
        "lifecycle.answer"
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        match self.status {
            ClusterStatus::New { clearance } => format!("new, clearance {clearance}"),
            ClusterStatus::Unconfirmed => "unconfirmed".into(),
            ClusterStatus::Member => "member".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_use_neither_ordinary_sequence_numbers_nor_that_of_queries() {
        for probe in [
            Probe { token: 0, knows_cluster: false },
            Probe { token: MAX_TOKEN, knows_cluster: true },
        ] {
            assert_eq!(Probe::from_seq(probe.seq()), Some(probe));
        }
        assert_eq!([0, 0xfffe_ffff, u32::MAX].map(Probe::from_seq), [None; 3]);
    }

    #[test]
    fn probe_has_the_documented_layout() {
        assert_eq!(Probe { token: 0x123, knows_cluster: false }.seq(), 0xffff_0123);
        assert_eq!(Probe { token: MAX_TOKEN, knows_cluster: true }.seq(), 0xffff_1fff);
    }

    #[test]
    fn answer_has_the_documented_layout() {
        let answer = Answer { token: 0x0102, status: ClusterStatus::Member, digest: 0x0304_0506 };
        let mut bytes = Vec::new();
        answer.encode(&mut bytes);
        assert_eq!(bytes, [105, 1, 2, 17, 3, 4, 5, 6]);
        assert_eq!(Answer::decode(&mut Reader::new(&bytes)), Ok(answer));
        bytes[3] = FULL_CLEARANCE + 1;
        assert!(Answer::decode(&mut Reader::new(&bytes)).is_err());
    }
}
