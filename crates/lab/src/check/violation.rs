use std::fmt;
use std::time::Duration;

macro_rules! invariants {
    ($($code:ident: $meaning:literal,)+) => {
        /// What must hold of every run. `docs/simulator.md` has the same table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Invariant {
            $(#[doc = $meaning] $code,)+
        }

        /// Each with its meaning, in their order.
        const MEANINGS: &[(Invariant, &str)] = &[$((Invariant::$code, $meaning)),+];
    };
}

invariants! {
    M1: "nobody holds an incarnation of a member that the member has not issued",
    M2: "no node's view of a member goes back to an older incarnation or status",
    M3: "while no faults happen, all nodes learn of a crash or a change in time, and each member probes every other within \
         three laps",
    M4: "without severe faults no living node is declared dead",
    M5: "after the faults all live nodes have the same view, and members that left are shown as left",
    M6: "a member that is dead or left comes back only with a higher incarnation or as a new process",
    M7: "of two processes with one name, one goes on and the other learns of it",
    M8: "packets, rates and streams stay within their bounds",
    M9: "a living node is alive in all views soon after the faults end",
    M10: "the members that a node has reported as up are the live ones in its table",
    D1: "what is delivered was sent, byte by byte",
    D2: "a process delivers an event at most once",
    D3: "an event that any node has is delivered at every node that was a member when it was sent",
    D4: "a node that is reported to have an event has delivered it",
    D5: "a node with a disk does not deliver an event again after a crash, and each event sent \
         while it was down is delivered or counted as missed",
    S1: "after the faults all members have the endpoint state that each owner publishes, also after restarts without a disk",
    H1: "after the faults all histories are equal, and nothing that was acknowledged is missing",
    A1: "an answer is the sum of the numbers of the members that it says it covers",
    A2: "after the faults, what some node has asked each second is the sum of all, at all nodes",
    K1: "a replica that becomes readable has what the others had when it started, unless the operator accepted its copy; after the \
         faults all members are ready and have the same data",
    K2: "a write is on as many disks as its user is told; after the faults it is at all members, or a later write of its key \
         is, unless every disk that had it was lost",
    K3: "what follows from the changes that a watcher reads is what its node holds",
    K4: "no node goes back to an earlier version of a key, so no delete is undone",
    K5: "what a node holds was written, and no two writes have one version",
    K6: "a node holds no more keys than were written, and a bounded number of things that wait",
    L1: "the accusers of a suspicion are different members, and the accused is not among them",
    O1: "where nodes know their neighbours alone, these are one island, and both ends know of each link",
    R1: "nodes that know the same owners have the same ring",
    R2: "after the faults all have one ring, and exactly one running owner acts for each slot",
    R3: "while nodes join and leave the ring by plan, an owner serves each request after two forwards at most",
    R4: "after the faults each node has the standing in the ring that it was last commanded to take",
    P1: "nothing panics",
}

/// An invariant that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When it was seen, in virtual time.
    pub at: Duration,
    /// Which.
    pub invariant: Invariant,
    /// At which node, as far as it is one's.
    pub node: Option<u32>,
    /// What was seen.
    pub what: String,
}

impl Violation {
    /// Whether the same was seen: names and figures may differ.
    pub(crate) fn is_like(&self, other: &Violation) -> bool {
        fn words(what: &str) -> impl Iterator<Item = &str> {
            what.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()))
        }
        self.invariant == other.invariant && words(&self.what).eq(words(&other.what))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3} s: {:?}", self.at.as_secs_f64(), self.invariant)?;
        self.node.iter().try_for_each(|node| write!(f, " at node {node}"))?;
        write!(f, ": {} (must hold: {})", self.what, MEANINGS[self.invariant as usize].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_is_explained_where_it_is_printed_and_in_the_manual() {
        let manual = include_str!("../../../../docs/simulator.md");
        for &(invariant, meaning) in MEANINGS {
            assert!(Violation { at: Duration::ZERO, invariant, node: None, what: String::new() }.to_string().contains(meaning));
            assert!(manual.contains(&format!("| {invariant:?} | {meaning} |")), "{invariant:?}");
        }
    }

    #[test]
    fn alike_is_what_says_the_same_of_others() {
        let of = |invariant, what: &str| Violation { at: Duration::ZERO, invariant, node: None, what: what.into() };
        let stop = of(Invariant::M7, "both of one name are told to stop");
        assert!(!stop.is_like(&of(Invariant::M7, "two processes go by 24115845fe5ac2fb")));
        let dead = of(Invariant::M4, "24115845fe5ac2fb lives and is declared dead");
        assert!(dead.is_like(&of(Invariant::M4, "7fdde2311b350f20 lives and is declared dead")));
        assert!(!dead.is_like(&of(Invariant::M5, &dead.what)));
    }
}
