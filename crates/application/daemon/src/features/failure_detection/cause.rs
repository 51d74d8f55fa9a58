//! Names the plain cause of a member's trouble. The agent tests the member when it is asked, because
//! most survivors only hear of a death from others.

use bruit::stacks::Stack;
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
/// Members that were declared dead within this time of each other fell silent together.
const TOGETHER: Duration = Duration::from_secs(20);
const MAX_NAMED: usize = 5;
/// The pings that measure packet loss, and their interval.
const PINGS: u32 = 20;
const PING_INTERVAL: Duration = Duration::from_millis(5);
/// The number of lost pings from which loss is reported.
const MIN_LOST: usize = 2;

/// How a host responds to a connection to the gossip port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Port {
    Open,
    Closed,
    Silent,
}

async fn test_port(member: &Member) -> Port {
    let attempts = member.record.addresses().iter().map(|address| async move {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => Port::Open,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Port::Closed,
            _ => Port::Silent,
        }
    });
    join_all(attempts).await.into_iter().min().unwrap_or(Port::Silent)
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
        other.id() != member.id() && is_unresponsive(other) && apart <= TOGETHER
    };
    let others: Vec<&Member> = all.iter().filter(fell_together).collect();
    let sample = others.iter().take(MAX_NAMED).copied().map(test_port);
    let (port, sample) = tokio::join!(test_port(member), join_all(sample));
    match port {
        Port::Closed => format!(
            "the process is gone: the host of {name} is up and refuses connections to its port, \
             so the agent has crashed or was killed; read its log there, and start it again"
        ),
        Port::Open => format!(
            "the host of {name} accepts connections, but the agent does not answer: it is paused \
             or hung, or another program has its port"
        ),
        Port::Silent if sample.contains(&Port::Silent) => format!(
            "several members fell silent together and may be partitioned from this one: {name}, \
             {}; if `bruit health` on one of them lists this side as dead, repair the network",
            name_some(&Vec::from_iter(others.iter().map(|other| other.name())), MAX_NAMED)
        ),
        Port::Silent => format!(
            "the host is silent: {name} neither accepts nor refuses connections, so its machine \
             is down, or a network fault or a firewall has cut it off"
        ),
    }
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
        for member in stack.swim().lost_pings(now).filter_map(|peer| stack.swim().member(peer)) {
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
