//! The rules of service discovery.

#[cfg(test)]
mod tests;

use super::register::Register;
use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::Fault;
use crate::history::services::{Action, Answer, DRAINED, Event, Listing, PERMANENT, Write};
use crate::history::{self, Entry, History, Outcome, Span};
use crate::node::{Node, NodeSet};
use std::collections::{BTreeMap, BTreeSet};

struct Checker<'a> {
    nodes: NodeSet,
    timeline: &'a Timeline<'a>,
    writes: Vec<(&'a Entry, &'a Write)>,
    /// For each reader, owner and service: the last read that showed an acknowledged registration,
    /// and its serial number.
    last_seen: BTreeMap<(Node, Node, &'a str), (&'a Entry, u64)>,
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let events = || {
        history.select(
            |event| if let history::Event::Services(event) = event { Some(event) } else { None },
        )
    };
    let writes = events().filter_map(|(entry, event)| {
        if let Event::Write(write) = event { Some((entry, write)) } else { None }
    });
    let mut checker = Checker {
        nodes: history.nodes,
        timeline,
        writes: writes.collect(),
        last_seen: BTreeMap::new(),
    };
    for (entry, event) in events() {
        match event {
            Event::Write(_) => {}
            Event::Read(node, answer) => {
                checker.check_availability(entry, *node, answer, verdict);
                if let Ok(listing) = answer {
                    checker.check_registrations(entry, *node, listing, verdict);
                }
            }
            Event::Snapshot(answers) => {
                let finding = disagreement(answers);
                checker.require(verdict, Rule::ServiceConvergence, [entry], finding);
                for (node, listing) in
                    answers.iter().filter_map(|(node, answer)| Some((*node, answer.as_ref().ok()?)))
                {
                    checker.check_owner(entry, node, listing, verdict);
                }
            }
        }
    }
}

/// Describes why the answers are not those of a settled cluster, unless they are.
pub(crate) fn disagreement(answers: &BTreeMap<Node, Answer>) -> Option<String> {
    let (first, expected) = answers.first_key_value()?;
    answers.iter().find_map(|(node, answer)| match answer {
        Err(why) => Some(format!("{node} gives no list: {why}")),
        Ok(listing) if listing.is_stale => Some(format!("the list of {node} is stale")),
        Ok(_) if answer != expected => Some(format!("the lists of {first} and {node} differ")),
        Ok(listing) => {
            let ((owner, service), _) = listing
                .instances
                .iter()
                .find(|(_, instance)| instance.is_healthy == instance.is_draining)?;
            Some(format!("{node} shows the wrong health for {service} on {owner}"))
        }
    })
}

impl<'a> Checker<'a> {
    /// Applies a rule to the first of `entries`. The others are further evidence.
    fn require<const N: usize>(
        &self,
        verdict: &mut Verdict,
        rule: Rule,
        entries: [&'a Entry; N],
        finding: Option<String>,
    ) {
        verdict.require(rule, entries[0], finding.is_none(), || {
            evidence(
                finding.unwrap_or_default(),
                self.timeline.recent_faults(entries[0]).chain(entries),
            )
        });
    }

    fn writes_to(&self, node: Node, service: &str) -> impl Iterator<Item = (Span, &'a Write)> {
        let matching = self
            .writes
            .iter()
            .filter(move |(_, write)| write.node == node && write.service == service);
        matching.map(|(entry, write)| (entry.span, *write))
    }

    /// The serial number with which a service is registered on a node.
    fn registration(&self, node: Node, service: &str) -> Register<u64> {
        let writes = self.writes_to(node, service).filter_map(|(span, write)| match write.action {
            Action::Register(serial) => Some((span, Some(serial), &write.outcome)),
            Action::Remove => Some((span, None, &write.outcome)),
            Action::Drain | Action::Resume => None,
        });
        Register::persistent(self.timeline, node, writes)
    }

    fn check_owner(&self, entry: &'a Entry, node: Node, listing: &Listing, verdict: &mut Verdict) {
        let written = self
            .writes
            .iter()
            .filter(|(_, write)| write.node == node)
            .map(|(_, write)| &write.service);
        let listed = listing
            .instances
            .keys()
            .filter(|(owner, _)| *owner == node)
            .map(|(_, service)| service);
        for service in written.chain(listed).collect::<BTreeSet<_>>() {
            let serial =
                listing.instances.get(&(node, service.clone())).map(|instance| instance.serial);
            let is_wrong = !self.registration(node, service).may_hold(&serial, entry.span);
            self.require(
                verdict,
                Rule::ServiceOwner,
                [entry],
                is_wrong.then(|| format!("{node} has {service} = {serial:?}")),
            );
        }
        let drains = self
            .writes_to(node, DRAINED)
            .filter(|(_, write)| matches!(write.action, Action::Drain | Action::Resume));
        let drains = drains.map(|(span, write)| {
            (span, (write.action == Action::Drain).then_some(()), &write.outcome)
        });
        let is_draining = listing
            .instances
            .get(&(node, DRAINED.into()))
            .is_some_and(|instance| instance.is_draining);
        let is_wrong = !Register::persistent(self.timeline, node, drains)
            .may_hold(&is_draining.then_some(()), entry.span);
        self.require(
            verdict,
            Rule::ServiceOwner,
            [entry],
            is_wrong.then(|| format!("{node} has draining = {is_draining}")),
        );
    }

    fn check_registrations(
        &mut self,
        entry: &'a Entry,
        reader: Node,
        listing: &'a Listing,
        verdict: &mut Verdict,
    ) {
        for ((owner, service), instance) in &listing.instances {
            let shown =
                format!("{reader} lists {service} on {owner} with serial {}", instance.serial);
            let outcomes: Vec<&Outcome> = (self.writes_to(*owner, service))
                .filter(|(span, write)| {
                    write.action == Action::Register(instance.serial) && span.start < entry.span.end
                })
                .map(|(_, write)| &write.outcome)
                .collect();
            let is_unwritten =
                outcomes.iter().all(|outcome| matches!(outcome, Outcome::Refused(_)));
            self.require(
                verdict,
                Rule::ServiceOrder,
                [entry],
                is_unwritten.then(|| format!("{shown}, which was not registered")),
            );
            // A registration with an unknown outcome may take effect late, and a restored backup
            // brings back old ones.
            let is_restored = self
                .timeline
                .faults(Fault::Restore(*owner))
                .any(|restore| restore.start < entry.span.end);
            if is_restored || !outcomes.contains(&&Outcome::Acknowledged) {
                continue;
            }
            let Some((earlier, serial)) =
                self.last_seen.insert((reader, *owner, service), (entry, instance.serial))
            else {
                continue;
            };
            let has_restarted = self
                .timeline
                .stops(reader)
                .any(|stop| stop.end > earlier.span.start && stop.start < entry.span.end);
            let has_regressed =
                serial > instance.serial && earlier.span.end < entry.span.start && !has_restarted;
            self.require(
                verdict,
                Rule::ServiceOrder,
                [entry, earlier],
                has_regressed.then(|| format!("{shown}, after {serial}")),
            );
        }
    }

    fn check_availability(
        &self,
        entry: &'a Entry,
        reader: Node,
        answer: &Answer,
        verdict: &mut Verdict,
    ) {
        if self.timeline.has_been_cut_off_since_start(reader, entry.span) {
            let finding = answer
                .is_ok()
                .then(|| format!("{reader} gives a list, but has been cut off since its start"));
            self.require(verdict, Rule::ServiceSync, [entry], finding);
        }
        let may_lack = self
            .nodes
            .iter()
            .filter(|node| self.registration(*node, PERMANENT).may_hold(&None, entry.span))
            .count();
        if let (Ok(listing), 0..=1) = (answer, may_lack) {
            let is_empty = listing.instances.keys().all(|(_, service)| service != PERMANENT);
            self.require(
                verdict,
                Rule::ServiceSync,
                [entry],
                is_empty.then(|| format!("{reader} lists no instance of {PERMANENT}")),
            );
        }
    }
}
