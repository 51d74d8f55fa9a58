//! Follows the views of several nodes over time, and reports the differences that last. It does no
//! I/O and reads no clock.

use crate::compare::{Difference, compare};
use crate::report::{Disagreement, Kind, NodeReport, Report};
use crate::selection::Selection;
use crate::source::PollError;
use crate::view::View;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

/// The largest number of nodes that are asked at a time.
pub const MAX_NODES: usize = 16;

/// A difference is reported once every node has confirmed it this long after it was first seen.
/// Cassandra's gossip, the slower one, reaches 1,000 nodes in about as many one-second rounds, and
/// Serf's next view is just later than that.
const MIN_DURATION: Duration = Duration::from_secs(8);

/// After this many failed requests for each slot, a report no longer waits for nodes that have yet
/// to be tried.
const MAX_FAILURES_PER_SLOT: usize = 3;

/// A node rejected our key or certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{node}: {reason}")]
pub struct Denied {
    node: SocketAddr,
    reason: String,
}

/// The outcome of the requests to one node.
#[derive(Default)]
struct Answers {
    answered_at: Option<Duration>,
    latest: Option<Result<View, String>>,
}

/// What makes a difference the same one as before: its subject and its values, whichever nodes have
/// them.
type Identity = (Kind, Option<String>, Vec<String>);

/// Decides which nodes to ask, and turns their answers into a [`Report`]. Times are measured from
/// any fixed instant.
pub struct Tracker {
    selection: Selection,
    /// The nodes that are being asked, and the seeds whose last request failed.
    answers: BTreeMap<SocketAddr, Answers>,
    /// The seeds that are the address of no member in their own last view.
    aliases: BTreeSet<SocketAddr>,
    first_seen: BTreeMap<Identity, Duration>,
    reported_failed: BTreeSet<SocketAddr>,
    answered_at: Option<Duration>,
    remaining_failures: usize,
    has_pending: bool,
    has_new_answers: bool,
    report: Report,
}

impl Tracker {
    /// Prepares to ask up to `nodes` nodes, beginning with `seeds`.
    ///
    /// # Panics
    /// If `nodes` is 0 or more than [`MAX_NODES`].
    pub fn new(seeds: Vec<SocketAddr>, nodes: usize) -> Tracker {
        assert!((1..=MAX_NODES).contains(&nodes), "cannot ask {nodes} nodes");
        Tracker {
            selection: Selection::new(seeds, nodes),
            answers: BTreeMap::new(),
            aliases: BTreeSet::new(),
            first_seen: BTreeMap::new(),
            reported_failed: BTreeSet::new(),
            answered_at: None,
            remaining_failures: nodes * MAX_FAILURES_PER_SLOT,
            has_pending: false,
            has_new_answers: false,
            report: Report::default(),
        }
    }

    /// Replaces the seeds, whose names may have been resolved again.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.aliases.retain(|alias| seeds.contains(alias));
        self.selection.set_seeds(seeds);
    }

    /// Returns the nodes to ask, as of the last [`update`](Tracker::update).
    pub fn nodes(&self) -> BTreeSet<SocketAddr> {
        self.selection.nodes().collect()
    }

    /// Returns the report as of the last [`update`](Tracker::update).
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Records the outcome of a request.
    ///
    /// # Errors
    /// Fails if the node rejected our credentials. A member that is reported as failed is only
    /// dropped for that, because its address may belong to another cluster by now.
    pub fn record(
        &mut self,
        node: SocketAddr,
        outcome: Result<View, PollError>,
        now: Duration,
    ) -> Result<(), Denied> {
        if !self.selection.contains(node) {
            return Ok(());
        }
        self.has_new_answers = true;
        let answers = self.answers.entry(node).or_default();
        match &outcome {
            Ok(view) => {
                if view.is_identified
                    || view.members.values().any(|member| member.address == Some(node))
                {
                    self.aliases.remove(&node);
                } else if self.selection.seeds().contains(&node) {
                    self.aliases.insert(node);
                }
                answers.answered_at = Some(now);
                self.answered_at = Some(now);
                self.selection.on_answer(node);
            }
            Err(PollError::Denied(_)) if self.selection.abandon_trial(node) => {}
            Err(PollError::Denied(reason)) => return Err(Denied { node, reason: reason.clone() }),
            Err(_) => {
                self.remaining_failures = self.remaining_failures.saturating_sub(1);
                self.selection.on_failure(node, now);
            }
        }
        answers.latest = Some(outcome.map_err(|error| error.to_string()));
        Ok(())
    }

    /// Compares the recorded views, chooses the nodes to ask, and updates the report.
    pub fn update(&mut self, now: Duration) {
        if std::mem::take(&mut self.has_new_answers) {
            self.compare_views(now);
        }
        let views_differ = self.first_seen.keys().any(|(kind, ..)| *kind != Kind::Schema);
        self.selection
            .set_aliases(&self.aliases, self.first_seen.is_empty() && self.all_members_answer());
        let has_untried_nodes =
            self.selection.update(&self.report.members, &self.reported_failed, views_differ, now);
        let selection = &self.selection;
        let is_failed_seed = |node, answers: &Answers| {
            selection.seeds().contains(&node) && matches!(answers.latest, Some(Err(_)))
        };
        self.answers
            .retain(|node, answers| selection.contains(*node) || is_failed_seed(*node, answers));
        for node in selection.nodes() {
            _ = self.answers.entry(node).or_default();
        }

        let age = |time: Option<Duration>| time.map(|time| now.saturating_sub(time).as_secs());
        let node = |(address, answers): (&SocketAddr, &Answers)| NodeReport {
            address: *address,
            age_seconds: age(answers.answered_at),
            error: answers.latest.as_ref().and_then(|latest| latest.as_ref().err().cloned()),
            alias: self.aliases.contains(address),
            unauthenticated: matches!(
                answers.latest,
                Some(Ok(View { is_unauthenticated: true, .. }))
            ),
        };
        self.report.nodes = self.answers.iter().map(node).collect();
        self.report.age_seconds = age(self.answered_at);
        let awaits_nodes =
            has_untried_nodes || self.answers.values().any(|answers| answers.latest.is_none());
        let awaits_views = self.report.is_current()
            && (self.first_seen.len() > self.report.disagreements.len() || self.has_pending);
        self.report.settled = !awaits_views && (!awaits_nodes || self.remaining_failures == 0);
    }

    /// Returns whether every running member answers at its own address, so that an alias can add
    /// nothing.
    fn all_members_answer(&self) -> bool {
        let answers = |address| {
            self.answers.get(&address).is_some_and(|answers| matches!(answers.latest, Some(Ok(_))))
        };
        let mut running =
            self.report.members.iter().filter(|named| named.member.status.is_running()).peekable();
        running.peek().is_some() && running.all(|named| named.member.address.is_some_and(answers))
    }

    fn compare_views(&mut self, now: Duration) {
        let current = self.answers.iter().filter_map(|(node, answers)| {
            Some((*node, answers.latest.as_ref()?.as_ref().ok()?, answers.answered_at?))
        });
        // Without a current view, the last findings stay.
        let Some(oldest_view) = current.clone().map(|(_, _, at)| at).min() else { return };
        let views: Vec<_> = current.map(|(node, view, _)| (node, view)).collect();
        let comparison = compare(&views);

        self.reported_failed = comparison.reported_failed;
        self.has_pending = comparison.has_pending;

        let mut previous = std::mem::take(&mut self.first_seen);
        self.report.disagreements.clear();
        for Difference { kind, member, values } in comparison.differences {
            let identity = (kind, member.clone(), values.keys().cloned().collect());
            let since = previous.remove(&identity).unwrap_or(now);
            self.first_seen.insert(identity, since);
            if since + MIN_DURATION <= oldest_view {
                self.report.disagreements.push(Disagreement {
                    kind,
                    member,
                    seconds: (now - since).as_secs(),
                    values,
                });
            }
        }
        self.report.members = comparison.members;
        self.report.events = comparison.events;
    }
}
