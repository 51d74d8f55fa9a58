//! Which nodes must have a write, given its acknowledgement and the faults after it.
//!
//! An acknowledgement states the number of copies but not their locations, and a handover does not
//! name its recipient. So this module follows every placement that is possible if no other
//! replication happens, and promises only what holds in all of them. "Has the write" always
//! includes having a later write to the same key.

use crate::history::Span;
use crate::node::{Node, NodeSet};
use std::collections::BTreeSet;
use std::time::Duration;

/// An event that affects where a write is stored. These events do not overlap each other.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Change {
    /// The node's data was lost or damaged. It must not serve before it has a peer's data.
    Lost(Node),
    BackedUp(Node),
    /// The node went back to its last backup, which it may serve at once.
    Restored(Node),
    HandedOver(Node),
    Started(Node),
    Ready(Node),
    /// All nodes had the same data. `seen` is set if that data included this write.
    Converged {
        seen: bool,
    },
}

/// One possible distribution of a write.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Placement {
    holders: NodeSet,
    /// Nodes that lost their data while every possible donor had the write. They have it by the
    /// time they serve.
    recovering: NodeSet,
    /// Nodes whose backup has the write.
    backups: NodeSet,
}

/// What holds in all placements from some time on.
#[derive(Clone, Copy)]
struct Guarantee {
    since: Duration,
    /// Nodes that have the write whenever they serve.
    visible_at: NodeSet,
    survives: bool,
}

/// The guarantees for one write over time.
pub(super) struct Copies(Vec<Guarantee>);

impl Copies {
    /// Follows a write through `changes`, which are ordered by time. `copies` is 0 if the write was
    /// not acknowledged.
    pub(super) fn trace(
        nodes: NodeSet,
        origin: Node,
        copies: usize,
        span: Span,
        changes: &[(Duration, Change)],
    ) -> Copies {
        let candidates = nodes.subsets().filter(|set| {
            set.len() == copies.min(nodes.len()) && (copies == 0 || set.contains(origin))
        });
        let initial: Vec<Placement> =
            candidates.map(|holders| Placement { holders, ..Placement::default() }).collect();
        let mut placements: BTreeSet<Placement> = initial.iter().copied().collect();
        let changes = &changes[changes.partition_point(|(time, _)| *time < span.start)..];
        let (concurrent, later) =
            changes.split_at(changes.partition_point(|(time, _)| *time <= span.end));

        // A copy may have been made before or after a concurrent change, so such a change can take
        // copies away but proves little.
        for (_, change) in concurrent {
            match *change {
                Change::Lost(node) | Change::Restored(node) => {
                    placements = placements
                        .into_iter()
                        .map(|p| Placement { holders: p.holders.without(node), ..p })
                        .collect();
                }
                Change::HandedOver(_) => placements = advance(nodes, &placements, *change),
                Change::Started(node) if node == origin => placements.extend(&initial),
                _ => {}
            }
        }
        let mut guarantees = vec![guarantee(nodes, &placements, span.end)];
        for (time, change) in later {
            placements = advance(nodes, &placements, *change);
            guarantees.push(guarantee(nodes, &placements, *time));
        }
        Copies(guarantees)
    }

    /// Whether any answer that `node` gives within `span` must reflect the write.
    pub(super) fn is_visible(&self, node: Node, span: Span) -> bool {
        self.throughout(span, |guarantee| guarantee.visible_at.contains(node))
    }

    /// Whether a copy exists at `time`, so that the replicas must converge to include the write.
    pub(super) fn survives(&self, time: Duration) -> bool {
        self.throughout(Span { start: time, end: time }, |guarantee| guarantee.survives)
    }

    fn throughout(&self, span: Span, holds: impl Fn(&Guarantee) -> bool) -> bool {
        let Some(first) =
            self.0.partition_point(|guarantee| guarantee.since < span.start).checked_sub(1)
        else {
            return false;
        };
        self.0[first..].iter().take_while(|guarantee| guarantee.since < span.end).all(holds)
    }
}

fn guarantee(nodes: NodeSet, placements: &BTreeSet<Placement>, since: Duration) -> Guarantee {
    let visible_at = placements
        .iter()
        .fold(nodes, |visible, p| visible.intersection(p.holders.union(p.recovering)));
    Guarantee { since, visible_at, survives: placements.iter().all(|p| !p.holders.is_empty()) }
}

fn advance(
    nodes: NodeSet,
    placements: &BTreeSet<Placement>,
    change: Change,
) -> BTreeSet<Placement> {
    let mut next = BTreeSet::new();
    for mut placement in placements.iter().copied() {
        let Placement { holders, recovering, backups } = &mut placement;
        match change {
            Change::Lost(node) => {
                *holders = holders.without(node);
                let stale = nodes.without(node).difference(holders.union(*recovering));
                *recovering = if stale.is_empty() && !holders.is_empty() {
                    recovering.with(node)
                } else {
                    NodeSet::EMPTY
                };
            }
            Change::BackedUp(node) => {
                *backups =
                    if holders.contains(node) { backups.with(node) } else { backups.without(node) }
            }
            Change::Restored(node) if backups.contains(node) => *holders = holders.with(node),
            // The restored node is a stale donor for every node that is still recovering.
            Change::Restored(node) => {
                *holders = holders.without(node);
                *recovering = NodeSet::EMPTY;
            }
            Change::HandedOver(node) if holders.contains(node) => {
                next.extend(
                    nodes.without(node).iter().map(|peer| Placement {
                        holders: placement.holders.with(peer),
                        ..placement
                    }),
                );
                continue;
            }
            Change::Ready(node) if recovering.contains(node) => {
                *holders = holders.with(node);
                *recovering = recovering.without(node);
            }
            Change::Converged { seen } if seen || !holders.is_empty() => {
                *holders = nodes;
                *recovering = NodeSet::EMPTY;
            }
            Change::HandedOver(_)
            | Change::Started(_)
            | Change::Ready(_)
            | Change::Converged { .. } => {}
        }
        next.insert(placement);
    }
    next
}
