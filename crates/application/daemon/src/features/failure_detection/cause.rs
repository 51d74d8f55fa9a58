//! Names the plain cause of a member's trouble. The agent tests the member when it is asked, because
//! most survivors only hear of a death from others.

use bruit::stacks::Stack;
use bruit::stacks::swim::Silence;
use bruit::text::name_some;
use bruit::{Member, Node, Status, Stopped};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Allows for one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const MAX_NAMED: usize = Silence::MAX_OTHERS;
/// The pings that measure packet loss, and their interval.
const PINGS: u32 = 20;
const PING_INTERVAL: Duration = Duration::from_millis(5);
/// The number of lost pings from which loss is reported.
const MIN_LOST: usize = 2;

/// Connects to the gossip port of a member.
async fn test_port(member: &Member) -> Silence {
    let attempts = member.record.addresses().iter().map(|address| async move {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => Silence::Paused,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Silence::Exited,
            _ => Silence::Unreachable,
        }
    });
    join_all(attempts).await.into_iter().max().unwrap_or(Silence::Untested)
}

fn is_unresponsive(member: &Member) -> bool {
    matches!(member.status, Status::Suspect | Status::Dead)
}

/// Returns why another member does not answer, or answers only some pings.
pub(super) async fn of(node: &Node, member: &Member) -> Result<Option<String>, Stopped> {
    Ok(match member.status {
        Status::Alive => measure_loss(node, member.name()).await,
        Status::Left => None,
        Status::Suspect | Status::Dead => {
            Some(explain_silence(member, &node.members().await?).await)
        }
    })
}

async fn explain_silence(member: &Member, all: &[Member]) -> String {
    let name = member.name();
    let fell_together = |other: &&Member| {
        let apart = other.since.since(member.since).max(member.since.since(other.since));
        other.id() != member.id() && is_unresponsive(other) && apart <= Silence::TOGETHER
    };
    let others: Vec<&Member> = all.iter().filter(fell_together).collect();
    let sample = others.iter().take(MAX_NAMED).copied().map(test_port);
    let (silence, sample) = tokio::join!(test_port(member), join_all(sample));
    let others = sample
        .contains(&Silence::Unreachable)
        .then(|| name_some(&Vec::from_iter(others.iter().map(|other| other.name())), MAX_NAMED));
    let remedy = match silence {
        Silence::Exited => {
            ", so the agent has crashed or was killed; read its log there, and start it again"
        }
        Silence::Unreachable if others.is_some() => {
            "; if `bruit health` on one of them lists this side as dead, repair the network"
        }
        _ => "",
    };
    silence.describe(name, others.as_deref()) + remedy
}

async fn measure_loss(node: &Node, name: &str) -> Option<String> {
    let pings = (0..PINGS).map(|i| async move {
        sleep(PING_INTERVAL * i).await;
        matches!(node.ping(name).await, Ok(None))
    });
    let lost = join_all(pings).await.into_iter().filter(|is_lost| *is_lost).count();
    (lost >= MIN_LOST).then(|| {
        format!(
            "packets are being lost or delayed: {name} did not answer {lost} of {PINGS} pings in \
             time; if other members answer well, check the network of {name}"
        )
    })
}

/// Describes the packet loss that this agent's regular probes have met lately.
pub(crate) async fn packet_loss(node: &Node) -> Result<Option<String>, Stopped> {
    let now = node.now();
    let count = move |stack: &Stack| {
        let mut lost = BTreeMap::<String, usize>::new();
        for member in
            stack.swim().diagnostics().lost_pings(now).filter_map(|peer| stack.swim().member(peer))
        {
            *lost.entry(member.name().into()).or_default() += 1;
        }
        lost
    };
    let lost = node.handle().inspect(count).await?;
    Ok((lost.values().sum::<usize>() >= MIN_LOST).then(|| {
        let names = name_some(&Vec::from_iter(lost.keys()), MAX_NAMED);
        format!("packets were lost between this agent and {names} in the last minute")
    }))
}
