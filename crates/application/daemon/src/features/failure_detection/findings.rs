//! The likely causes of a member's problems, from the evidence that this agent has.

use super::cause;
use crate::agent::Agent;
use crate::features::clock;
use crate::health::{Freshness, Health};
use bruit::proto::Time;
use bruit::stacks::progress::StallCause;
use bruit::stacks::swim::{Disruptions, Series, StallLengths, Swim};
use bruit::{Member, NetworkFaultKind, Node, PeerId, Status, Stopped};
use std::fmt::Display;
use std::time::Duration;

/// The recoveries from which the network is blamed. A single partition can cause two.
const MIN_FLAPS: u64 = 3;
const STALL_CAUSES: &str = "a stopped process, a suspended machine, swapping or a lack of CPU";

/// Returns each finding about a member with its remedy.
pub(super) async fn about(agent: &Agent, member: &Member) -> Result<Vec<String>, Stopped> {
    let node = &agent.node;
    if member.name() == node.name() {
        about_self(agent).await
    } else {
        about_peer(node, member).await
    }
}

async fn disruptions(node: &Node) -> Result<Disruptions, Stopped> {
    node.handle()
        .inspect(|stack| stack.swim().diagnostics().disruptions().cloned().unwrap_or_default())
        .await
}

async fn about_peer(node: &Node, member: &Member) -> Result<Vec<String>, Stopped> {
    let now = node.now();
    let id = member.id();
    let name = member.name();
    let mut findings = Vec::new();
    if member.status != Status::Alive {
        for host in member.record.addresses().iter().map(|address| address.ip()) {
            let mismatch = node.mismatch_with(host).await?;
            findings.extend(mismatch.map(|why| format!("a node on its host {host} {why}")));
        }
    }
    if findings.is_empty() {
        findings.extend(cause::of(node, member).await?);
    }
    let recoveries = node.handle().inspect(move |stack| describe_recoveries(stack.swim(), id, now));
    let flapping = recoveries.await?;
    // Failed connections to a member that nobody can reach are a symptom, not a second cause.
    let is_unreachable = flapping.as_ref().is_some_and(|flapping| flapping.is_unreachable);
    findings.extend(flapping.map(|flapping| format!("{name} {}", flapping.text)));
    for repair in node.stalled_repairs().await? {
        let is_symptom = is_unreachable && repair.cause == StallCause::ConnectionsTimeOut;
        if !is_symptom && repair.peers.iter().any(|peer| peer == name) {
            findings.push(repair.to_string());
        }
    }
    if let Some(fault) = node.network_fault().await? {
        let is_symptom =
            is_unreachable && fault.kind == NetworkFaultKind::TcpBlocked && !fault.is_local;
        if !is_symptom && fault.peers.iter().any(|peer| peer == name) {
            findings.push(fault.to_string());
        }
    }
    if let Some(claims) = current(disruptions(node).await?.name_claims, now)
        && claims.detail.holder == id
    {
        findings.push(format!(
            "another node, at {}, tried to join under this name {} ago and was refused; give it \
             another `node` name",
            claims.detail.address,
            age(claims.last, now)
        ));
    }
    if member.status == Status::Alive {
        findings.extend(clock::member_problem(node, member).await?);
    }
    Ok(findings)
}

/// Returns the problems of the failed health checks, and earlier stalls that may explain an
/// accusation.
async fn about_self(agent: &Agent) -> Result<Vec<String>, Stopped> {
    let disruptions = disruptions(&agent.node).await?;
    let now = agent.node.now();
    let health = Health::with(agent, Freshness::Cached).await?;
    let mut findings: Vec<String> = health.problems().map(|(_, problem)| problem.into()).collect();
    let accusation = current(disruptions.suspicions, now).or(current(disruptions.deaths, now));
    if findings.is_empty() && accusation.is_some() {
        findings.extend(current(disruptions.stalls, now).map(|all| describe_stalls(all, now)));
    }
    Ok(findings)
}

/// Describes this agent's recent stalls, if they affect its health.
pub(crate) fn stall_problem(stack: &bruit::stacks::Stack, now: Time) -> Option<String> {
    stack.swim().diagnostics().harmful_stalls(now).map(|stalls| describe_stalls(stalls, now))
}

fn current<T: Copy>(series: Option<Series<T>>, now: Time) -> Option<Series<T>> {
    series.filter(|series| series.is_current(now))
}

fn describe_stalls(stalls: Series<StallLengths>, now: Time) -> String {
    format!(
        "this agent was stalled {}, for {}{:.1?}; look for {STALL_CAUSES}",
        frequency(&stalls, now),
        if stalls.count > 1 { "up to " } else { "" },
        stalls.detail.longest
    )
}

/// The finding about a member that has refuted suspicions.
struct Flapping {
    text: String,
    /// Whether the cause is that traffic does not reach the member.
    is_unreachable: bool,
}

fn describe_recoveries(swim: &Swim, peer: PeerId, now: Time) -> Option<Flapping> {
    let recoveries = current(swim.diagnostics().recoveries(peer), now)?;
    let evidence = recoveries.detail;
    let stalls = evidence.pauses.min(recoveries.count);
    let others = recoveries.count - stalls;
    if stalls == 0 && others < MIN_FLAPS {
        return None;
    }
    let stall = format!(
        "its host accepted connections meanwhile, so it was probably stalled; look there for \
         {STALL_CAUSES}"
    );
    let other = match evidence.accuser.and_then(|accuser| swim.member(accuser)) {
        Some(accuser) if !evidence.is_confirmed => format!(
            "only {0} suspected it, so the fault may be at {0} or between the two; run `bruit \
             health` on both",
            accuser.name()
        ),
        _ => "probes of it fail; look for packet loss, a partition, a firewall that drops its \
              incoming traffic, or a wrong `advertise`, and run `bruit health` there"
            .into(),
    };
    let causes = match (stalls, others) {
        (_, 0) => format!(": {stall}"),
        (0, _) => format!(": {other}"),
        _ => format!(". In {stalls} of these, {stall}. In the other {others}, {other}"),
    };
    let frequency = frequency(&recoveries, now);
    Some(Flapping {
        text: format!("fell silent and returned without a restart {frequency}{causes}"),
        is_unreachable: others >= MIN_FLAPS && evidence.is_confirmed,
    })
}

fn frequency<T>(series: &Series<T>, now: Time) -> String {
    let last = age(series.last, now);
    match series.count {
        1 => format!("{last} ago"),
        count => format!("{count} times in {}, last {last} ago", age(series.first, now)),
    }
}

fn age(at: Time, now: Time) -> impl Display {
    humantime::format_duration(Duration::from_secs(now.since(at).as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::testkit::{Network, for_each_seed};
    use tokio::time::sleep;

    const SECOND: Duration = Duration::from_secs(1);

    async fn start(network: &Network) -> [Node; 3] {
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            let builder =
                Node::bind("0.0.0.0:7946").name(name).seeds(["a"]).kv(bruit::kv::Config::default());
            nodes.push(network.host(name).run(builder.start()).await.unwrap());
        }
        sleep(20 * SECOND).await;
        nodes.try_into().unwrap()
    }

    async fn findings(observer: &Node, name: &str) -> String {
        let member = observer.member(name).await.unwrap().unwrap();
        about_peer(observer, &member).await.unwrap().join("\n")
    }

    #[test]
    fn a_wrong_mtu_is_found() {
        for_each_seed([1], async |network| {
            let [a, _b, c] = start(&network).await;
            assert_eq!(findings(&c, "a").await, "");
            network.set_path_mtu("c", 1_400);
            a.kv().put("config", vec![7; 20_000]).await.unwrap();
            sleep(70 * SECOND).await;
            let found = findings(&c, "a").await;
            assert!(found.contains("MTU"), "{found}");
        });
    }

    #[test]
    fn each_cause_of_silence_is_counted() {
        for_each_seed([1], async |network| {
            let [a, _b, _c] = start(&network).await;
            network.partition(["c"]);
            sleep(4 * SECOND).await;
            network.heal();
            sleep(20 * SECOND).await;
            network.host("c").pause();
            sleep(6 * SECOND).await;
            network.host("c").resume();
            sleep(20 * SECOND).await;
            let found = findings(&a, "c").await;
            assert!(found.contains("In 1 of these, its host accepted"), "{found}");
            assert!(found.contains("In the other 1, "), "{found}");
        });
    }

    #[test]
    fn a_flapping_node_is_blamed_instead_of_those_that_it_accuses() {
        for_each_seed(1..4, async |network| {
            let [a, b, c] = start(&network).await;
            for _ in 0..5 {
                network.partition(["c"]);
                sleep(15 * SECOND).await;
                network.heal();
                sleep(40 * SECOND).await;
            }
            let found = findings(&c, "a").await;
            assert!(found.contains("only c suspected it"), "{found}");
            let found = findings(&b, "a").await;
            assert!(found.is_empty() || found.contains("only c suspected it"), "{found}");
            let found = findings(&a, "c").await;
            assert!(found.contains("probes of it fail"), "{found}");
        });
    }
}
