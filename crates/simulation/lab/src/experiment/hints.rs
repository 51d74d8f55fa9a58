//! Hints for well-known names that are not protocols of the [catalog](super::CATALOG).

/// Lower-case names, each group with the commands that show their subject.
const HINTS: &[(&[&str], &str)] = &[
    (
        &["swim", "swim-crash", "failure-detection", "failure-detector"],
        "`bruit lab compare swim phi` shows how SWIM detects a crash, `bruit lab run membership` \
         how it spreads an update, and `bruit lab serve` animates it (?preset=swim)",
    ),
    (
        &["phi", "phi-accrual", "accrual", "heartbeat"],
        "`bruit lab compare swim phi` shows the phi accrual failure detector",
    ),
    (&["lifeguard"], "`bruit lab paper lifeguard --quick` shows Lifeguard's extensions of SWIM"),
    (
        &["serf", "consul", "memberlist"],
        "`bruit lab compare membership events --nodes 100` shows membership and events as in Serf \
         and Consul",
    ),
    (
        &["cassandra", "syn-ack"],
        "`bruit lab paper cassandra-wiki` shows Cassandra's SYN, ACK and ACK2, and `bruit lab \
         serve` animates them (?preset=syn-ack)",
    ),
    (
        &["scuttlebutt"],
        "`bruit lab run endpoint-state --nodes 100` shows Scuttlebutt reconciliation",
    ),
    (
        &["dynamo", "state"],
        "`bruit lab run state --peers 1` shows Dynamo's exchange with one peer per second",
    ),
    (
        &["ring", "ringpop", "riak", "consistent-hashing"],
        "`bruit lab paper ring --quick` shows consistent hash rings",
    ),
    (&["si"], "`bruit lab run anti-entropy --step` shows the SI model"),
    (
        &["sir", "epidemic", "rumour", "rumor-mongering", "rumour-mongering"],
        "`bruit lab run gossip --step` shows rumor mongering, which follows the SIR model",
    ),
    (
        &["merkle", "merkle-tree", "checksum"],
        "`bruit lab compare anti-entropy:compare=full,items=1000 \
         anti-entropy:compare=merkle,items=1000 --nodes 100` shows what checksums and Merkle \
         trees save",
    ),
    (
        &["broadcast", "multicast", "centralized"],
        "`bruit lab compare direct-mail tree gossip` shows three ways to multicast",
    ),
    (
        &["spanning-tree", "tree-repair", "ack", "nak", "srm", "rmtp"],
        "`bruit lab compare tree tree:repair=ack tree:repair=nak --loss 5%` shows trees with and \
         without repair",
    ),
    (
        &["overlay", "overlay-healing", "peer-sampling", "hyparview", "plumtree", "cyclon"],
        "`bruit lab run hyparview`, `bruit lab run plumtree` and `bruit lab run cyclon` show \
         overlays",
    ),
    (
        &["average", "averaging", "aggregation"],
        "`bruit lab compare aggregate push-sum` shows two ways to compute an average",
    ),
];

/// Returns a sentence with the commands that show `name`, if it is a well-known term but not a
/// protocol of the catalog.
pub fn hint(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace(['_', ' '], "-");
    HINTS.iter().find(|(names, _)| names.contains(&name.as_str())).map(|(_, hint)| *hint)
}
