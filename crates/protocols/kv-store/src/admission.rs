//! Whether a node's database is that of its cluster.
//!
//! ```text
//!                                                           created with, or taken from, a member
//!                                                                                   v
//!  created alone --> Alone --- another node joins it -------------------------> Admitted
//!                      | joins a cluster                                         ^    ^
//!                      +-----> Joining --+-- no member has another database -----+    |
//!  another node's log -------> Copied ---+-- a member has another --> Stray ----------+
//!                                                                            merged, or its
//!                                                                            members have left
//! ```
//!
//! A peer with the same database admits nobody, because machines from one image all have the same.
//! A node that has never had a second replica returns to `Alone` when no other member remains.

use bruit_proto::{Malformed, PeerId, Reader, Wire};

/// How a node's database relates to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The node is the only member of its cluster.
    Alone,
    /// The node has brought its own database to a cluster, and not all members have reported
    /// theirs.
    Joining,
    /// The log was written under another name, and not all members have reported their databases.
    Copied,
    /// The cluster has another database, with this id.
    Stray { cluster: u64 },
    /// The database is the cluster's, whatever other databases appear.
    Admitted,
}

/// What a node knows of the other members.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence<'a> {
    /// The node has found its cluster.
    pub(crate) is_member: bool,
    /// Another member is live.
    pub(crate) has_members: bool,
    /// Some live member has reported its database, or that it has none.
    pub(crate) has_reply: bool,
    /// The node has found its cluster, and all live members have reported.
    pub(crate) has_all_replies: bool,
    /// A live member has the same database.
    pub(crate) has_replica: bool,
    /// A member that may hold data has failed.
    pub(crate) has_failed_members: bool,
    /// An independently created database of a live member.
    pub(crate) other: Option<u64>,
    /// Such a database that its member offers as complete, which a stray node does not.
    pub(crate) other_offered: Option<u64>,
    /// The databases that were merged into the local one.
    pub(crate) merged: &'a [u64],
}

/// The standing and the past of the local database. It is stored with the database's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    /// The node that writes the log.
    pub(crate) owner: PeerId,
    pub(crate) standing: Standing,
    /// Whether the database has ever had a second replica. Copies of one log count only once they
    /// are admitted. The database of a cluster that the operator has created counts as replicated.
    pub(crate) is_replicated: bool,
}

impl Admission {
    /// Returns the state of a node that shares its database with its cluster.
    pub(crate) fn shared(owner: PeerId) -> Admission {
        Admission { owner, standing: Standing::Admitted, is_replicated: true }
    }

    /// Returns the state with which the node `me` opens a log.
    pub(crate) fn opened_by(self, me: PeerId) -> Admission {
        if self.owner == me {
            self
        } else {
            Admission { owner: me, standing: Standing::Copied, ..self }
        }
    }

    /// Returns `true` if the cluster has, or may have, another database. A new node must not copy
    /// this one then.
    pub(crate) fn is_pending(self) -> bool {
        !matches!(self.standing, Standing::Alone | Standing::Admitted)
    }

    /// Returns `true` if the node must not be ready. The clone of a member only has to catch up,
    /// like a restarted member.
    pub(crate) fn blocks_readiness(self) -> bool {
        matches!(self.standing, Standing::Stray { .. })
            || (self.is_pending() && !self.is_replicated)
    }

    /// Returns `true` if no other database may give way to this one, whatever their ages.
    pub(crate) fn is_withheld(self) -> bool {
        self.blocks_readiness() && self.standing != Standing::Joining
    }

    pub(crate) fn next(self, evidence: Evidence<'_>) -> Admission {
        use Standing::{Admitted, Alone, Copied, Joining, Stray};
        // A database that nobody offers may be stray itself, so it counts only against a copy that
        // no member shares.
        let rival = if self.standing == Joining || evidence.has_replica {
            evidence.other_offered
        } else {
            evidence.other
        };
        let is_alone =
            evidence.has_all_replies && !evidence.has_members && !evidence.has_failed_members;
        let standing = match (self.standing, rival) {
            _ if is_alone && !self.is_replicated => Alone,
            (Alone, _) if evidence.is_member && evidence.has_reply => Admitted,
            (Stray { cluster }, _) if evidence.merged.contains(&cluster) => Admitted,
            (Joining | Copied, Some(cluster)) => Stray { cluster },
            // The failed members may be the only ones that have the cluster's database.
            (Stray { .. }, _) if evidence.has_failed_members => self.standing,
            (Copied, _)
                if evidence.has_failed_members && !evidence.has_replica && !self.is_replicated =>
            {
                Copied
            }
            (Joining | Copied | Stray { .. }, None) if evidence.has_all_replies => Admitted,
            (standing, _) => standing,
        };
        let is_replicated =
            self.is_replicated || (evidence.has_replica && matches!(standing, Alone | Admitted));
        Admission { standing, is_replicated, ..self }
    }
}

impl Wire for Admission {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.owner.0.to_be_bytes());
        out.push(self.is_replicated.into());
        match self.standing {
            Standing::Alone => out.push(0),
            Standing::Joining => out.push(1),
            Standing::Copied => out.push(2),
            Standing::Admitted => out.push(3),
            Standing::Stray { cluster } => {
                out.push(4);
                out.extend_from_slice(&cluster.to_be_bytes());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Admission, Malformed> {
        let owner = PeerId(input.u64()?);
        let is_replicated = input.u8()? != 0;
        let standing = match input.u8()? {
            0 => Standing::Alone,
            1 => Standing::Joining,
            2 => Standing::Copied,
            3 => Standing::Admitted,
            4 => Standing::Stray { cluster: input.u64()? },
            _ => return Err(Malformed::UNKNOWN),
        };
        Ok(Admission { owner, standing, is_replicated })
    }

    fn size(&self) -> usize {
        if matches!(self.standing, Standing::Stray { .. }) { 18 } else { 10 }
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Admitted, Alone, Copied, Joining};
    use super::*;

    const STRAY: Standing = Standing::Stray { cluster: 7 };
    const ALL: [Standing; 5] = [Alone, Joining, Copied, STRAY, Admitted];

    fn unreplicated(standing: Standing) -> Admission {
        Admission { owner: PeerId(1), standing, is_replicated: false }
    }

    #[test]
    fn transitions_follow_the_table() {
        let alone = Evidence { is_member: true, has_all_replies: true, ..Evidence::default() };
        let agreed = Evidence { has_members: true, has_reply: true, has_replica: true, ..alone };
        let table = [
            (Evidence::default(), ALL),
            (alone, [Alone; 5]),
            (agreed, [Admitted; 5]),
            (
                Evidence { has_all_replies: false, ..agreed },
                [Admitted, Joining, Copied, STRAY, Admitted],
            ),
            (
                Evidence { other: Some(7), other_offered: Some(7), ..agreed },
                [Admitted, STRAY, STRAY, STRAY, Admitted],
            ),
            (Evidence { other: Some(7), ..agreed }, [Admitted; 5]),
            (
                Evidence { other: Some(7), has_replica: false, ..agreed },
                [Admitted, Admitted, STRAY, STRAY, Admitted],
            ),
            (
                Evidence { has_failed_members: true, ..alone },
                [Alone, Admitted, Copied, STRAY, Admitted],
            ),
            (
                Evidence { has_failed_members: true, ..agreed },
                [Admitted, Admitted, Admitted, STRAY, Admitted],
            ),
            (Evidence { has_failed_members: true, merged: &[7], ..agreed }, [Admitted; 5]),
        ];
        for (evidence, expected) in table {
            assert_eq!(
                ALL.map(|standing| unreplicated(standing).next(evidence).standing),
                expected,
                "{evidence:?}"
            );
            assert_eq!(Admission::shared(PeerId(1)).next(evidence), Admission::shared(PeerId(1)));
        }
    }

    #[test]
    fn the_standing_is_restored_only_under_the_same_name() {
        for admission in ALL.map(unreplicated) {
            let mut bytes = Vec::new();
            admission.encode(&mut bytes);
            assert_eq!(bytes.len(), admission.size());
            let stored = Admission::decode(&mut Reader::new(&bytes)).unwrap();
            assert_eq!(stored.opened_by(PeerId(1)), admission);
            assert_eq!(stored.opened_by(PeerId(2)).standing, Copied);
        }
    }
}
