//! Replays the example exchange from Cassandra's architecture wiki and compares it with the
//! published messages.

use super::{Paper, Verdict};
use bruit_state::wiki::{PUBLISHED, name, run};

/// The description of each published message.
const LABELS: [&str; 3] = [
    "SYN from 10.0.0.1: its digests, node:generation:version",
    "ACK from 10.0.0.2: requested digests | newer state",
    "ACK2 from 10.0.0.1, by the protocol's rule: the requested state above the requested version",
];

const INTRODUCTION: &[&str] = &[
    "Two nodes reconcile their copies of every node's state in three messages. The SYN has one \
     digest per node: its generation, which rises with each restart, and the highest version \
     that the sender has. The ACK requests what is newer in the SYN, and carries what the SYN's \
     sender lacks. The ACK2 carries the requested state.",
    "Here 10.0.0.2 is behind on 10.0.0.1 (version 324, not 325) and ahead on itself (63, not \
     61). It has an old generation of 10.0.0.3 and nothing of 10.0.0.4, so it requests both from \
     version 0.",
    "State is written as key=value:version. The heartbeat is a version that rises in every round.",
];

/// Builds both nodes and runs one exchange between them.
pub fn paper() -> Paper {
    let exchange = run();
    let mut items = exchange.items(&name);
    items[1].insert(exchange.wants.len(), "|".into());
    let verdicts = LABELS.into_iter().zip(items).zip(PUBLISHED);
    Paper {
        source: "Cassandra wiki, ArchitectureGossip",
        introduction: INTRODUCTION,
        verdicts: verdicts
            .map(|((claim, items), published)| {
                Verdict::text(claim, items.join(" "), published).shown_as(items)
            })
            .collect(),
        notes: vec![
            "the expected ACK2 follows the protocol's rule, not the wiki's text: the published \
             message also resends values of 10.0.0.1 that were not requested, and misprints a \
             heartbeat. bruit sends only state above the requested version"
                .into(),
            "the wiki gives no values for 10.0.0.3 and 10.0.0.4, so here they have only heartbeats"
                .into(),
        ],
        ..Paper::default()
    }
}
