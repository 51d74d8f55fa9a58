//! Compares the agent's wall clock with those of other members.

use super::{Agent, Feature, Freshness, Health, Node, Outcome, Stopped, async_trait};
use crate::LOG;
use bruit::proto::Peers;
use bruit::stacks::Stack;
use bruit::{Member, PeerId};
use bruit_api::health::HealthCheck;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

/// The largest difference that is tolerated: ten times the worst error of a measurement.
const TOLERANCE_MS: u64 = 5_000;
/// The interval between comparisons. While the clocks agree, each takes two small datagrams.
const INTERVAL: Duration = Duration::from_secs(60);
/// The interval while the check fails, or the agent has no peer.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which a measurement is checked for its result.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of members that decide whose clock is wrong.
const SAMPLE_SIZE: u32 = 5;
const REMEDY: &str = "of two concurrent writes to a key, the earlier one may win; check the time \
                      synchronisation (NTP)";

pub(super) struct ClockFeature;

#[async_trait]
impl Feature for ClockFeature {
    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(compare_continually(Arc::clone(agent)));
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        health.report(HealthCheck::Clock, own_problem(agent));
        Ok(())
    }
}

/// The result of the last comparison.
#[derive(Default)]
pub(super) struct ClockProblem(watch::Sender<Option<String>>);

/// By how much the clock of a member is ahead of this agent's.
struct Reading {
    member: String,
    lead_ms: i64,
}

/// Describes how this agent's clock differs from those of most members, if it does.
fn own_problem(agent: &Agent) -> Option<String> {
    agent.state.clock_problem.0.borrow().clone()
}

/// Measures a member's clock, and describes how it differs from this agent's, if it does.
pub(super) async fn member_problem(
    node: &Node,
    member: &Member,
) -> Result<Option<String>, Stopped> {
    let lead = measure(node, member.id()).await?.filter(|lead| is_excessive(*lead));
    Ok(lead.map(|lead| {
        format!(
            "the clock of {} is {} that of {}: {REMEDY}",
            member.name(),
            relation(lead),
            node.name()
        )
    }))
}

async fn compare_continually(agent: Arc<Agent>) -> Result<(), Stopped> {
    agent.node.wait_for_lifecycle(|status| status.has_found_cluster).await?;
    loop {
        let start = getrandom::u32().unwrap_or_default();
        let members = agent.node.handle().inspect(move |stack| sample(stack, start)).await?;
        let previous = own_problem(&agent);
        let was_failing = previous.is_some();
        let mut readings = Vec::new();
        for member in &members {
            let Some(lead_ms) = measure(&agent.node, member.id()).await? else { continue };
            readings.push(Reading { member: member.name().into(), lead_ms });
            if !was_failing && !is_excessive(readings[0].lead_ms) {
                break;
            }
        }
        let problem = revise(previous, &readings, members.len());
        match &problem {
            Some(problem) if !was_failing => warn!(target: LOG, "{problem}"),
            None if was_failing => info!(target: LOG, "the clock difference is no longer observed"),
            _ => {}
        }
        let pause = if problem.is_some() || members.is_empty() { RETRY_INTERVAL } else { INTERVAL };
        agent.state.clock_problem.0.send_replace(problem);
        sleep(pause).await;
    }
}

/// Returns some consecutive live members, beginning at an arbitrary index.
fn sample(stack: &Stack, start: u32) -> Vec<Member> {
    let swim = stack.swim();
    let count = swim.len();
    let peers = (0..count.min(SAMPLE_SIZE)).map(|i| swim.get((start % count + i) % count));
    peers.filter_map(|peer| swim.member(peer).cloned()).collect()
}

async fn measure(node: &Node, member: PeerId) -> Result<Option<i64>, Stopped> {
    loop {
        match node.handle().command(move |stack, cx| stack.clock_lead(cx, member)).await? {
            Poll::Ready(lead_ms) => return Ok(lead_ms),
            Poll::Pending => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Returns the new result after `asked` members were asked. Silence is no evidence, and one
/// differing clock among several may be the wrong one, so both leave the previous result.
fn revise(previous: Option<String>, readings: &[Reading], asked: usize) -> Option<String> {
    match readings {
        [] if asked > 0 => previous,
        [only] if asked > 1 && is_excessive(only.lead_ms) => previous,
        _ => judge(readings),
    }
}

/// Describes the problem if most of the readings differ from the local clock.
fn judge(readings: &[Reading]) -> Option<String> {
    let mut differing: Vec<_> =
        readings.iter().filter(|reading| is_excessive(reading.lead_ms)).collect();
    if 2 * differing.len() <= readings.len() {
        return None;
    }
    differing.sort_by_key(|reading| reading.lead_ms);
    let median = differing[differing.len() / 2];
    let support = match readings.len() {
        1 => "either may be wrong".into(),
        all => format!("differs from {} of the {all} members compared", differing.len()),
    };
    let relation = relation(median.lead_ms.saturating_neg());
    Some(format!(
        "this agent's clock is {relation} that of {}, and {support}: {REMEDY}",
        median.member
    ))
}

fn is_excessive(lead_ms: i64) -> bool {
    lead_ms.unsigned_abs() > TOLERANCE_MS
}

fn relation(lead_ms: i64) -> String {
    let amount = Duration::from_secs((lead_ms.unsigned_abs() + 500) / 1000);
    let direction = if lead_ms > 0 { "ahead of" } else { "behind" };
    format!("{} {direction}", humantime::format_duration(amount))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(leads: &[i64]) -> Option<String> {
        let reading = |lead_ms: &i64| Reading { member: "b".into(), lead_ms: *lead_ms };
        judge(&leads.iter().map(reading).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_clock_that_differs_from_most_is_blamed() {
        for leads in [&[][..], &[5_000], &[60_000, 0], &[60_000, 60_000, 3, -3]] {
            assert_eq!(judged(leads), None, "{leads:?}");
        }
        for (leads, expected) in [
            (&[59_990, 0, 59_980][..], "1m behind that of b, and differs from 2 of the 3"),
            (&[-9_000], "9s ahead of that of b, and either may be wrong"),
            (&[i64::MIN], "ahead of"),
        ] {
            assert!(judged(leads).unwrap().contains(expected), "{:?}", judged(leads));
        }
    }

    #[test]
    fn too_few_answers_leave_the_previous_result() {
        let one = |lead_ms| [Reading { member: "b".into(), lead_ms }];
        for previous in [None, Some("wrong".to_owned())] {
            assert_eq!(revise(previous.clone(), &[], 5), previous);
            assert_eq!(revise(previous.clone(), &one(60_000), 5), previous);
            assert!(revise(previous.clone(), &one(60_000), 1).is_some());
            assert_eq!(revise(previous.clone(), &one(0), 5), None);
            assert_eq!(revise(previous, &[], 0), None);
        }
    }
}
