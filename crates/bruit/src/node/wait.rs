//! Broadcasts an event and waits until enough of the addressed members have delivered it.

use crate::node::Node;
use crate::node::release::ReleaseOnDrop;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::{PeerId, Peers};
use bruit_stacks::Stack;
use bruit_stacks::events::{Covered, EventId, Events, Filter};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How many of the addressed members must deliver an event before [`Node::event_wait`] returns.
///
/// It is parsed from and displayed as `all`, a count such as `5`, or a percentage such as `50%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// All addressed members.
    All,
    /// This number of members.
    Count(u32),
    /// This percentage of the addressed members, rounded up. At most 100.
    Percent(u8),
}

/// The error from parsing an invalid [`Coverage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `all`, a number of members, or a percentage of at most 100%")]
pub struct ParseCoverageError;

/// Writes the format that [`FromStr`] parses.
impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Coverage::All => f.write_str("all"),
            Coverage::Count(n) => write!(f, "{n}"),
            Coverage::Percent(p) => write!(f, "{p}%"),
        }
    }
}

impl FromStr for Coverage {
    type Err = ParseCoverageError;

    fn from_str(text: &str) -> Result<Coverage, ParseCoverageError> {
        let percent = |n: &str| n.parse().ok().filter(|n| *n <= 100).map(Coverage::Percent);
        match text.strip_suffix('%') {
            Some(n) => percent(n).ok_or(ParseCoverageError),
            None if text == "all" => Ok(Coverage::All),
            None => text.parse().map(Coverage::Count).map_err(|_| ParseCoverageError),
        }
    }
}

impl Coverage {
    fn required(self, addressed: usize) -> usize {
        match self {
            Coverage::All => addressed,
            Coverage::Count(n) => n as usize,
            Coverage::Percent(p) => (addressed * usize::from(p)).div_ceil(100),
        }
    }
}

/// The result of [`Node::event_wait`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "the event may not have reached its coverage; check `met`"]
pub struct DeliveryReport {
    /// The id of the event.
    pub id: EventId,
    /// The number of live members that matched the filter when the event was sent, possibly
    /// including this node. Under partial membership this is the estimated cluster size.
    pub addressed: usize,
    /// The number of addressed members that confirmed delivery.
    pub covered: usize,
    /// The sorted names of the addressed members that did not confirm. `None` if confirmations are
    /// only counted: under partial membership, and in clusters of more than 2,000 members.
    pub missing: Option<Vec<Arc<str>>>,
    /// The time from sending the event until the coverage was reached or the deadline passed.
    pub took: Duration,
    /// Whether the requested coverage was reached. False if no member is addressed.
    pub met: bool,
}

/// The members that an event is addressed to.
enum Addressed {
    /// The ids and names of the members.
    Known(Vec<(PeerId, Arc<str>)>),
    /// An unknown subset of a cluster of about this size.
    Estimated(usize),
}

impl Node {
    /// Broadcasts an event to the members that match `group`, and waits until `coverage` of them
    /// have delivered it or `deadline` has elapsed. The deadline is capped at
    /// [`EVENT_WAIT_MAX`](Node::EVENT_WAIT_MAX).
    ///
    /// Confirmations are aggregated along the tree in which the event spread, so this node receives
    /// only a few messages. A member that fails meanwhile is reported as missing. Clusters of more
    /// than 2,000 members report only a count, which can be too low if nodes fail meanwhile but is
    /// never too high.
    ///
    /// Under [partial membership](crate::Builder::membership) the number of addressed members is
    /// unknown, so `coverage` must be a [`Coverage::Count`].
    ///
    /// # Errors
    /// Fails in the same cases as [`event`](Node::event). A missed deadline is not an error, nor is
    /// a filter that matches no member, which ends the wait at once; check [`DeliveryReport::met`].
    ///
    /// For all members or a percentage, the node first waits until it is in contact with its
    /// cluster. If the deadline passes before that, this returns [`CallError::NoCluster`] and sends
    /// nothing.
    ///
    /// # Cancel safety
    /// The event may have been sent; the node stops collecting reports for it.
    pub async fn event_wait(
        &self,
        group: Filter,
        name: &str,
        payload: impl AsRef<[u8]>,
        coverage: Coverage,
        deadline: Duration,
    ) -> Result<DeliveryReport, CallError> {
        if self.is_partial().await? && !matches!(coverage, Coverage::Count(_)) {
            return Err(CallError::Partial("waiting for all members or a percentage of them"));
        }
        let mut deadline = deadline.min(Node::EVENT_WAIT_MAX);
        // Without its cluster, the node would count only itself as addressed.
        if !matches!(coverage, Coverage::Count(_)) {
            deadline = self.time_left_with_cluster(deadline).await?;
        }
        let mut subscription = self.internal_events();
        let name = name.to_owned();
        let payload = payload.as_ref().to_vec();
        let commands = self.handle().commands().clone();
        let sent = self.queue(move |stack, cx| {
            let addressed = addressed(stack, &group, coverage);
            let group = group.clone();
            let id = stack
                .in_events(cx, |events, cx| events.event_covered(cx, &name, &payload, group))?;
            let slot = ReleaseOnDrop::new(commands.clone(), move |stack, cx| {
                stack.in_events(cx, |events, _| events.cancel_coverage(id))
            });
            Ok((id, (addressed, slot)))
        });
        let (queued, (addressed, _slot)) = sent.await?;
        let id = queued.id();
        let start = Instant::now();
        let end = start + deadline;
        let mut seen = None;
        loop {
            seen = self.handle().inspect(move |stack| stack.events().covered(id)).await?.or(seen);
            let report = report(id, &addressed, seen.as_ref(), coverage, start.elapsed());
            if report.met || report.addressed == 0 || Instant::now() >= end {
                return queued.accepted().await.map(|_| report);
            }
            let more = async {
                loop {
                    match subscription.next().await.ok_or(Stopped)? {
                        Event::Covered(covered) if covered == id => return Ok::<_, Stopped>(()),
                        // A confirmation may be among the dropped events.
                        Event::Lagged(_) => return Ok(()),
                        _ => {}
                    }
                }
            };
            // After the deadline, the loop reads the coverage one last time.
            if let Ok(more) = timeout_at(end, more).await {
                more?;
            }
        }
    }

    /// The longest wait of [`event_wait`](Node::event_wait). Members stop reporting deliveries
    /// after one minute.
    pub const EVENT_WAIT_MAX: Duration = Events::COVERED_FOR;
}

fn addressed(stack: &Stack, group: &Filter, coverage: Coverage) -> Addressed {
    // With `Membership::Both`, the cluster may also contain partial nodes that are not in the
    // member list.
    if let (Some(view), Coverage::Count(_)) = (stack.view(), coverage) {
        return Addressed::Estimated(view.size().max(stack.swim().len() + 1) as usize);
    }
    let matching = stack
        .swim()
        .members()
        .filter(|m| m.is_live() && group.matches(m.record.name(), m.record.tags()));
    Addressed::Known(matching.map(|m| (m.id(), m.record.name().into())).collect())
}

fn report(
    id: EventId,
    addressed: &Addressed,
    seen: Option<&Covered>,
    coverage: Coverage,
    took: Duration,
) -> DeliveryReport {
    let all = match addressed {
        Addressed::Known(all) => all.len(),
        Addressed::Estimated(size) => *size,
    };
    let (covered, missing) = match (addressed, seen) {
        (Addressed::Estimated(_), Some(Covered::Named(ids))) => (ids.len(), None),
        (Addressed::Estimated(_), Some(Covered::Counted(n))) => (*n as usize, None),
        (Addressed::Estimated(_), None) => (0, None),
        (Addressed::Known(_), Some(Covered::Counted(n))) => (all.min(*n as usize), None),
        (Addressed::Known(addressed), named) => {
            let has =
                |peer: &PeerId| matches!(named, Some(Covered::Named(ids)) if ids.contains(peer));
            let mut missing: Vec<Arc<str>> =
                addressed.iter().filter(|x| !has(&x.0)).map(|x| Arc::clone(&x.1)).collect();
            missing.sort_unstable();
            (all - missing.len(), Some(missing))
        }
    };
    DeliveryReport {
        id,
        addressed: all.max(covered),
        covered,
        missing,
        took,
        met: all > 0 && covered >= coverage.required(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coverage_round_trips_through_text() {
        let of = |text: &str| text.parse::<Coverage>().map(|coverage| coverage.required(31));
        ["all", "5", "50%"].iter().for_each(|text| {
            assert_eq!(text.parse::<Coverage>().map(|s| s.to_string()).as_deref(), Ok(*text))
        });
        assert_eq!(
            [of("all"), of("5"), of("50%"), of("0%"), of("100%")],
            [31, 5, 16, 0, 31].map(Ok)
        );
        ["", "some", "101%", "-1", "%", "5 %"]
            .iter()
            .for_each(|bad| assert_eq!(of(bad), Err(ParseCoverageError), "{bad}"));
    }

    #[test]
    fn only_addressed_members_count() {
        let id = EventId { origin: PeerId(1), serial: 1 };
        let all = Addressed::Known((1..=3).map(|i| (PeerId(i), format!("n{i}").into())).collect());
        let of =
            |covered: &Covered, coverage| report(id, &all, Some(covered), coverage, Duration::ZERO);
        let two = of(&Covered::Named([2, 9, 10].map(PeerId).into()), Coverage::All);
        assert_eq!(
            (two.covered, two.met, two.missing),
            (1, false, Some(vec!["n1".into(), "n3".into()]))
        );
        let more = of(&Covered::Counted(9), Coverage::All);
        assert_eq!((more.covered, more.met, more.missing), (3, true, None));
        assert!(!report(id, &all, None, Coverage::Count(1), Duration::ZERO).met);
    }

    #[test]
    fn a_wait_for_nobody_is_not_met() {
        let id = EventId { origin: PeerId(1), serial: 1 };
        let nobody = Addressed::Known(Vec::new());
        for coverage in [Coverage::All, Coverage::Percent(50), Coverage::Count(0)] {
            assert!(!report(id, &nobody, None, coverage, Duration::ZERO).met, "{coverage}");
        }
    }
}
