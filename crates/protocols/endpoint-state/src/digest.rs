use crate::heart_beat::HeartBeat;
use bruit_proto::PeerId;
use std::fmt;

/// A summary of one copy of a node's state: its generation and highest version.
#[doc(alias = "GossipDigest")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest {
    /// The node whose state is summarised.
    pub node: PeerId,
    /// The generation of the copy.
    pub generation: u64,
    /// The highest version in the copy, or [`HeartBeat::REMOVED`] if the node was removed.
    pub version: u64,
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HeartBeat { generation, version } =
            HeartBeat { generation: self.generation, version: self.version };
        write!(f, "{:?}:{:?}", self.node, HeartBeat { generation, version })
    }
}

/// The result of comparing a peer's digest with the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The copies are equal.
    Equal,
    /// The peer's copy is newer. Request everything above this version of the peer's generation.
    Ask(u64),
    /// The local copy is newer. Send everything above this version of the local generation.
    Tell(u64),
}

/// Compares the local digest of a node, if there is one, with a peer's digest, as in section 4 of
/// the Cassandra notes.
pub fn compare(mine: Option<Digest>, theirs: Digest) -> Verdict {
    let Some(mine) = mine else { return Verdict::Ask(0) };
    if theirs.generation > mine.generation {
        Verdict::Ask(0)
    } else if theirs.generation < mine.generation {
        Verdict::Tell(0)
    } else if theirs.version > mine.version {
        Verdict::Ask(mine.version)
    } else if theirs.version < mine.version {
        Verdict::Tell(theirs.version)
    } else {
        Verdict::Equal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digest is given as (generation, version).
    fn check(theirs: (u64, u64), mine: Option<(u64, u64)>, verdict: Verdict) {
        let digest = |(generation, version)| Digest { node: PeerId(1), generation, version };
        assert_eq!(
            compare(mine.map(digest), digest(theirs)),
            verdict,
            "theirs {theirs:?}, mine {mine:?}"
        );
    }

    #[test]
    fn every_line_of_the_comparison_table() {
        // unknown endpoint: request everything
        check((5, 9), None, Verdict::Ask(0));
        // their generation is later: request everything
        check((6, 1), Some((5, 9)), Verdict::Ask(0));
        // their generation is earlier: send everything
        check((4, 99), Some((5, 9)), Verdict::Tell(0));
        // equal generations, their version is higher: request the versions above mine
        check((5, 12), Some((5, 9)), Verdict::Ask(9));
        // equal generations, their version is lower: send the versions above theirs
        check((5, 3), Some((5, 9)), Verdict::Tell(3));
        // all equal: skip
        check((5, 9), Some((5, 9)), Verdict::Equal);
        // one side has only the node's id
        check((5, 9), Some((0, 0)), Verdict::Ask(0));
        check((0, 0), Some((5, 9)), Verdict::Tell(0));
        // unlike in Cassandra, a removal ranks above every version of its generation and below the
        // next generation
        check((5, HeartBeat::REMOVED), Some((5, 9)), Verdict::Ask(9));
        check((5, 9), Some((5, HeartBeat::REMOVED)), Verdict::Tell(9));
        check((6, 1), Some((5, HeartBeat::REMOVED)), Verdict::Ask(0));
        check((5, HeartBeat::REMOVED), Some((6, 1)), Verdict::Tell(0));
    }
}
