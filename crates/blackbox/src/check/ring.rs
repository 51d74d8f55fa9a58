//! The rules of the ring and of forwarding.

mod ownership;
#[cfg(test)]
mod tests;

pub(crate) use ownership::{first_owner, slot};

use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::Fault;
use crate::history::ring::{Event, Lookup, Reply, Request, Route};
use crate::history::{self, Entry, History, Span};
use crate::node::{Node, NodeSet};
use std::collections::BTreeMap;

/// The statuses with which an agent reports that it could not forward a request.
const GATEWAY_ERRORS: [u16; 3] = [502, 503, 504];

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let events = || {
        history.select(
            |event| if let history::Event::Ring(event) = event { Some(event) } else { None },
        )
    };
    let mut arrivals = BTreeMap::<u64, Vec<&Entry>>::new();
    for (entry, event) in events() {
        if let Event::Arrival { upstream, serial, is_intact } = event {
            arrivals.entry(*serial).or_default().push(entry);
            verdict.require(Rule::Forwarding, entry, *is_intact, || {
                evidence(format!("{upstream} got an altered request"), [entry])
            });
        }
    }
    for (entry, event) in events() {
        let mut require = |rule, finding: Option<String>, related: &[&Entry]| {
            verdict.require(rule, entry, finding.is_none(), || {
                evidence(
                    finding.unwrap_or_default(),
                    timeline.recent_faults(entry).chain(related.iter().copied()).chain([entry]),
                )
            });
        };
        let (node, claims_keys) = match event {
            Event::Lookup(lookup) => {
                require(Rule::RingOwner, wrong_owner(lookup), &[]);
                let node = lookup.node;
                (
                    node,
                    lookup.answer.as_ref().is_ok_and(|owners| {
                        owners.nodes.contains(&node) && !owners.held.contains(node)
                    }),
                )
            }
            Event::Request(request) => {
                let arrivals = arrivals.get(&request.serial).map_or(&[][..], Vec::as_slice);
                require(Rule::Forwarding, wrong_forwarding(request, arrivals.len()), arrivals);
                (request.node, request.reply == Reply::Served(request.node))
            }
            Event::Snapshot(routes) => {
                let finding = misroutes(history.nodes, routes).into_iter().next();
                verdict.require(Rule::RingConvergence, entry, finding.is_none(), || {
                    evidence(finding.unwrap_or_default(), timeline.recent_faults(entry))
                });
                continue;
            }
            Event::Arrival { .. } => continue,
        };
        if has_never_reached_a_peer(history.nodes, timeline, node, entry.span) {
            require(
                Rule::RingClaim,
                claims_keys
                    .then(|| format!("{node} claims keys, but has been cut off since it started")),
                &[],
            );
        }
    }
}

/// Lists the routes that are not those of a ring with all `nodes`.
pub(crate) fn misroutes(nodes: NodeSet, routes: &[Route]) -> Vec<String> {
    let is_correct = |Route { lookup, reply }: &Route| {
        let has_all = lookup
            .answer
            .as_ref()
            .is_ok_and(|owners| owners.nodes.len() == nodes.len() && owners.held.is_empty());
        let is_served = first_owner(nodes, lookup.renamed(), slot(&lookup.key))
            .is_some_and(|owner| *reply == Reply::Served(owner));
        let agrees =
            |other: &Route| other.lookup.key != lookup.key || other.lookup.answer == lookup.answer;
        has_all && is_served && wrong_owner(lookup).is_none() && routes.iter().all(agrees)
    };
    let describe = |Route { lookup, reply }: &Route| {
        let Lookup { node, key, answer } = lookup;
        let owner = first_owner(nodes, lookup.renamed(), slot(key))
            .map(|owner| owner.to_string())
            .unwrap_or_default();
        format!(
            "{key} belongs to {owner}; at {node} a lookup gives {answer:?} and a request {reply:?}"
        )
    };
    routes.iter().filter(|route| !is_correct(route)).map(describe).collect()
}

fn wrong_owner(lookup: &Lookup) -> Option<String> {
    let owners = lookup.answer.as_ref().ok()?;
    let members: NodeSet = owners.nodes.iter().copied().collect();
    let slot = slot(&lookup.key);
    let owner = first_owner(members, owners.renamed, slot);
    let is_correct = owners.slot == slot
        && owners.nodes.first().copied() == owner
        && members.len() == owners.nodes.len();
    (!is_correct).then(|| {
        format!(
            "{} is in slot {slot}, whose first owner among {members:?} is {owner:?}",
            lookup.key
        )
    })
}

fn wrong_forwarding(request: &Request, arrivals: usize) -> Option<String> {
    match &request.reply {
        _ if request.is_post && arrivals > 1 => {
            Some(format!("a POST reached an upstream {arrivals} times"))
        }
        Reply::Altered => Some("a response was altered, or belongs to another request".into()),
        Reply::Problem(status, _) if !GATEWAY_ERRORS.contains(status) => {
            Some(format!("a valid request got status {status}"))
        }
        _ => None,
    }
}

/// Whether the process that answered within `span` has been cut off from all other nodes since
/// before its start.
fn has_never_reached_a_peer(
    nodes: NodeSet,
    timeline: &Timeline<'_>,
    node: Node,
    span: Span,
) -> bool {
    timeline
        .faults(Fault::Start(node))
        .filter(|started| started.start < span.start)
        .last()
        .is_some_and(|started| {
            nodes.without(node).iter().all(|peer| {
                timeline.are_separated(node, peer, Span { start: started.start, end: span.end })
            })
        })
}
