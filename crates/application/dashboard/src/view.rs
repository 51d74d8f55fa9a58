//! Snapshots of the watched nodes' membership views and internal state.

use super::convert::{self, status, unix_ms};
use super::{Observer, Watched, lock, packets};
use crate::rounded;
use axum::Json;
use axum::extract::State;
use bruit::proto::Time;
use bruit::stacks::Stack;
use bruit::stacks::Timer as StackTimer;
use bruit::{Node, PeerId, Record, Status, Stopped};
use bruit_api::observer::{self as api, NodeDetails, Picture, PictureNode, Timer};
use bruit_http::{Audience, JsonResult, Path};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};
use tokio::time::timeout;

/// A node that does not respond within this time is omitted from the snapshot. It may have just
/// been paused.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// One node's view of one member.
pub struct MemberView {
    /// The member's name, addresses and tags.
    pub record: Arc<Record>,
    /// The member's status: alive, suspect, dead or left.
    pub status: Status,
    /// The incarnation number to which the status applies.
    pub incarnation: u64,
    /// How long the member has had this status.
    pub since: Duration,
    /// The nodes that suspect the member, starting with the first to do so.
    pub by: Vec<PeerId>,
    /// The phi accrual value, if heartbeats are enabled.
    pub phi: Option<f64>,
}

/// One node's view of all its members.
pub type View = BTreeMap<PeerId, MemberView>;

/// Returns the node's membership view, or `None` if the node does not respond.
async fn view(node: &Node) -> Option<View> {
    let now = node.now();
    timeout(QUERY_TIMEOUT, node.handle().inspect(move |stack| read_view(stack, now)))
        .await
        .ok()?
        .ok()
}

fn read_view(stack: &Stack, now: Time) -> View {
    let swim = stack.swim();
    let to_view = |m: &bruit::Member| MemberView {
        record: Arc::clone(&m.record),
        status: m.status,
        incarnation: m.incarnation,
        since: m.status_age(now),
        by: swim.diagnostics().accusers(m.id()).to_vec(),
        phi: stack.state().and_then(|state| state.phi(m.id(), now)),
    };
    swim.members().map(|m| (m.id(), to_view(m))).collect()
}

impl Observer {
    /// Returns the view of each given node, or `None` for a node that is paused, stopped or
    /// unresponsive.
    pub async fn views(&self, nodes: &[Watched]) -> Vec<Option<View>> {
        join_all(nodes.iter().map(|watched| async {
            match watched.queryable() {
                Some(node) => view(node).await,
                None => None,
            }
        }))
        .await
    }
}

pub(super) async fn picture(State(observer): State<Observer>) -> JsonResult<Picture> {
    // Read the journal position first, so that a client that resumes from it misses no change.
    let entry = observer.journal.id(observer.journal.newest());
    let watched = observer.watched_nodes();
    let views = observer.views(&watched).await;
    let names = names(&views);
    let convert = |view: &View| {
        view.values().map(|member| (member.name(), member_view(member, &names))).collect()
    };
    let scenes = lock(&observer.scenes).clone();
    let infections = lock(&observer.infections);
    Ok(Json(Picture {
        demo: observer.is_demo(),
        me: observer.local_name.clone(),
        membership: format!("{:?}", observer.membership).to_lowercase().as_str().into(),
        ring: watched
            .iter()
            .filter_map(Watched::queryable)
            .any(|node| node.ring().snapshot().is_ok()),
        entry,
        now_ms: unix_ms(SystemTime::now()),
        round_ms: observer.round.as_millis() as u64,
        loss: observer.loss.load(Ordering::Relaxed),
        nodes: nodes(&watched, &views),
        views: watched
            .iter()
            .zip(&views)
            .filter_map(|(node, view)| Some((node.name.clone(), convert(view.as_ref()?))))
            .collect(),
        events: infections.events(),
        infections: infections.infections(),
        caption: scenes.caption,
        scenes: observer.is_demo().then_some(scenes.results),
        steps: observer.is_demo().then_some(scenes.names),
    }))
}

impl MemberView {
    fn name(&self) -> String {
        self.record.name().into()
    }
}

fn member_view(member: &MemberView, names: &BTreeMap<PeerId, String>) -> api::MemberView {
    let name = |id: &PeerId| names.get(id).cloned().unwrap_or_else(|| format!("{id:?}"));
    api::MemberView {
        status: status(member.status),
        incarnation: member.incarnation,
        since_ms: member.since.as_millis() as u64,
        by: (member.status == Status::Suspect).then(|| member.by.iter().map(name).collect()),
        phi: member.phi.map(rounded),
    }
}

/// Returns the name of every member that appears in any view.
fn names(views: &[Option<View>]) -> BTreeMap<PeerId, String> {
    views.iter().flatten().flatten().map(|(id, member)| (*id, member.name())).collect()
}

/// Lists the watched nodes in order, followed by the other members in their views.
fn nodes(watched: &[Watched], views: &[Option<View>]) -> Vec<PictureNode> {
    let own = watched.iter().map(|node| PictureNode {
        name: node.name.clone(),
        address: Some(node.address.to_string()),
        zone: node.zone.clone(),
        watched: true,
        runs: node.run_state.as_str().into(),
    });
    let known: BTreeMap<&str, &MemberView> = views
        .iter()
        .flatten()
        .flatten()
        .map(|(_, member)| (member.record.name(), member))
        .collect();
    let others = known.into_iter().filter(|x| !watched.iter().any(|node| node.name == x.0)).map(
        |(name, member)| PictureNode {
            name: name.into(),
            address: member.record.addresses().first().map(ToString::to_string),
            zone: member.record.tags().get("zone").map(str::to_owned),
            watched: false,
            runs: api::RunState::Running,
        },
    );
    own.chain(others).collect()
}

/// Returns the details of one watched node: its members, timers, store sizes and recent packets.
/// Packets may hold the direct messages and queries of other members, so a token needs `admin` for
/// them.
pub(super) async fn node(
    State(observer): State<Observer>,
    audience: Audience,
    Path(name): Path<String>,
) -> JsonResult<NodeDetails> {
    let node = observer.node(Some(&name))?;
    let mut packets = Vec::new();
    if audience.is_admin {
        observer.lease(&name);
        packets = packets::recent_decoded(&node).await;
    }
    details(&node, name.clone(), packets)
        .await
        .map(Json)
        .map_err(|stopped| observer.stopped_meanwhile(&name, stopped))
}

async fn details(
    node: &Node,
    name: String,
    packets: Vec<api::Packet>,
) -> Result<NodeDetails, Stopped> {
    let members = node.members().await?;
    let now = node.now();
    let mut view: Vec<_> = members.iter().map(|m| convert::member(m, now)).collect();
    view.sort_by(|a, b| a.name.cmp(&b.name));
    let (health, queue) =
        node.handle().inspect(|stack| (stack.swim().health(), store_sizes(stack))).await?;
    let timers = node.handle().timers().await?;
    let timers = timers
        .iter()
        .map(|(name, left)| Timer { name: timer_name(name), in_ms: left.as_millis() as u64 })
        .collect();
    Ok(NodeDetails { name, health, view, timers, queue, packets })
}

/// Returns the number of events, history entries and endpoints that the node stores.
fn store_sizes(stack: &Stack) -> BTreeMap<String, Option<usize>> {
    BTreeMap::from([
        ("events".into(), Some(stack.events().store().len())),
        ("history".into(), Some(stack.history().log().len())),
        ("state".into(), stack.state().map(|state| state.nodes().count())),
    ])
}

/// Formats a timer's name as `protocol.timer`.
fn timer_name(timer: &StackTimer) -> String {
    match timer {
        StackTimer::Swim(timer) => format!("swim.{timer:?}"),
        StackTimer::Events(timer) => format!("events.{timer:?}"),
        StackTimer::Carrier(timer) => format!("events.{timer:?}"),
        StackTimer::View(timer) => format!("hyparview.{timer:?}"),
        StackTimer::History(timer) => format!("history.{timer:?}"),
        StackTimer::State(timer) => format!("state.{timer:?}"),
        StackTimer::Custom(timer) => format!("custom.{timer:?}"),
        StackTimer::Aggregate(timer) => format!("aggregate.{timer:?}"),
        StackTimer::Kv(timer) => format!("kv.{timer:?}"),
        StackTimer::Counters(timer) => format!("counters.{timer:?}"),
        StackTimer::Ring(timer) => format!("ring.{timer:?}"),
        StackTimer::RingControl(timer) => format!("ring.{timer:?}"),
        StackTimer::Queries(timer) => format!("query.{timer:?}"),
        StackTimer::Alarm(()) => "lifecycle.wake".into(),
        StackTimer::Unicast(timer) => format!("unicast.{timer:?}"),
        StackTimer::Lifecycle(timer) => match *timer {},
    }
    .to_lowercase()
}
