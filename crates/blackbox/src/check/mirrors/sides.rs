//! The rule that the sides of a route end equal.

use super::events;
use super::originals::Horizons;
use crate::history::History;
use crate::history::mirrors::{Event, Mark, Reported, Sides, State};
use crate::node::NodeSet;
use crate::sites::Route;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// A key whose values differ. `None` means that a side has not even a tombstone.
pub(crate) struct Difference<'a> {
    key: &'a str,
    source: Option<State>,
    destination: Option<State>,
}

impl Difference<'_> {
    fn is_extra(&self) -> bool {
        self.source.is_none()
    }

    fn is_ahead(&self) -> bool {
        self.source.zip(self.destination).is_some_and(|(source, copy)| {
            copy.mark() == Mark::Exact && copy.timestamp() >= source.timestamp()
        })
    }

    /// Whether the mirrors' streams need not have shown the difference by `time`.
    fn may_need_pass(&self, history: &History, route: Route, time: Duration) -> bool {
        let Some(source) = self.source else { return false };
        let Some(copy) = self.destination else {
            // The key may have been ahead, with a tombstone that was then purged.
            return Horizons::new(history).at(route.destination(), time)
                >= Some(source.timestamp());
        };
        // A late offer may have been lifted over a newer one, and an agent that lacks a value does
        // not stream its delete.
        copy.mark() == Mark::Lifted
            || (source.value.is_none()
                && self.streamed_by(history, time) != route.source().among(history.nodes))
    }

    /// The nodes whose streams had shown the source's state before `time`.
    fn streamed_by(&self, history: &History, time: Duration) -> NodeSet {
        let earlier = events(history).take_while(|(entry, _)| entry.span.end < time);
        let nodes = earlier.filter_map(|(_, event)| match event {
            Event::Change(change)
                if Some(change.state) == self.source && change.key == self.key =>
            {
                Some(change.node)
            }
            _ => None,
        });
        nodes.collect()
    }
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |state: Option<State>| state.map_or("absent".into(), |state| state.to_string());
        let source = show(self.source);
        let destination = show(self.destination);
        write!(f, "{} is {source} at the source, but {destination} at the destination", self.key)
    }
}

/// The keys whose values differ, if both sides are known.
pub(crate) fn differences(sides: &Sides) -> impl Iterator<Item = Difference<'_>> {
    let both = sides.source.iter().zip(&sides.destination);
    let all = both.flat_map(|(source, destination)| {
        let keys: BTreeSet<&String> = source.keys().chain(destination.keys()).collect();
        keys.into_iter().map(|key| Difference {
            key,
            source: source.get(key).copied(),
            destination: destination.get(key).copied(),
        })
    });
    let value = |state: Option<State>| state?.value;
    all.filter(move |difference| value(difference.source) != value(difference.destination))
}

/// Describes what is wrong with sides that were read at `time`.
pub(crate) fn findings(history: &History, time: Duration, sides: &Sides) -> Vec<String> {
    let errors = [&sides.source, &sides.destination].map(|side| side.as_ref().err().cloned());
    let mut findings = Vec::from_iter(errors.into_iter().flatten());
    let mut actual = Reported::default();
    for difference in differences(sides) {
        if difference.is_extra() {
            actual.extra += 1;
        } else if difference.is_ahead() {
            actual.ahead += 1;
        } else if sides.reports.is_some() || !difference.may_need_pass(history, sides.route, time) {
            findings.push(difference.to_string());
        }
    }
    for (mirror, reported) in sides.reports.iter().flatten() {
        // Without metrics, a mirror reports no key.
        let reported = reported.unwrap_or_default();
        if reported != actual {
            findings.push(format!("{mirror:?} has {reported:?}, but the sides have {actual:?}"));
        }
    }
    findings
}
