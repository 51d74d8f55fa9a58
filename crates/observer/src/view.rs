//! What the watched nodes see now.

use super::json::{member, status, unix_ms};
use super::{Observer, Runs, Watched, lock, packets};
use crate::rounded;
use axum::Json;
use axum::extract::State;
use bruit::proto::{Protocol, Time};
use bruit::stacks::beside;
use bruit::{Full, Node, PeerId, Record, Status};
use bruit_http::{Answer, Path};
use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};
use tokio::time::timeout;

/// A node that does not answer within this is left out of the picture: it may just have been paused.
const ANSWERS: Duration = Duration::from_secs(1);

/// What one node holds of another.
pub struct Belief {
    /// Who it is.
    pub record: Arc<Record>,
    /// Alive, suspect, dead or left.
    pub status: Status,
    /// The incarnation of that status.
    pub incarnation: u64,
    /// How long it has had this status.
    pub since: Duration,
    /// Who accuses it, the first one first.
    pub by: Vec<PeerId>,
    /// Accrued suspicion, where heartbeats are watched.
    pub phi: Option<f64>,
}

/// What one node holds of everyone it knows.
pub type View = BTreeMap<PeerId, Belief>;

/// What this node holds of everyone; nothing if it does not answer.
async fn view(node: &Node) -> Option<View> {
    let now = node.now();
    timeout(ANSWERS, node.handle().look(move |full| beliefs(full, now))).await.ok()?.ok()
}

fn beliefs(full: &Full, now: Time) -> View {
    let swim = full.swim();
    let belief = |m: &bruit::Member| Belief {
        record: Arc::clone(&m.record),
        status: m.status,
        incarnation: m.incarnation,
        since: now.since(m.since),
        by: swim.accusers(m.id()).to_vec(),
        phi: full.state().and_then(|state| state.phi(m.id(), now)),
    };
    swim.members().map(|m| (m.id(), belief(m))).collect()
}

impl Observer {
    /// What each of these sees; nothing of those that cannot be asked.
    pub async fn views(&self, of: &[Watched]) -> Vec<Option<View>> {
        join_all(of.iter().map(|watched| async {
            match watched.asked() {
                Some(node) => view(node).await,
                None => None,
            }
        }))
        .await
    }
}

pub(super) async fn picture(State(observer): State<Observer>) -> Answer {
    // Before anything is looked at: whoever reads on after it misses nothing.
    let entry = observer.journal.id(observer.journal.newest());
    let watched = observer.everyone();
    let views = observer.views(&watched).await;
    let names = names(&views);
    let mut seen = Map::new();
    for (one, view) in watched.iter().zip(&views) {
        if let Some(view) = view {
            seen.insert(one.name.clone(), view.values().map(|belief| (belief.name(), told(belief, &names))).collect());
        }
    }
    let infections = lock(&observer.infections);
    Ok(Json(json!({
        "demo": observer.is_demo(),
        "me": observer.me,
        "membership": format!("{:?}", observer.membership).to_lowercase(),
        "ring": watched.iter().filter_map(Watched::asked).any(|node| node.ring().shares().is_ok()),
        "entry": entry,
        "now_ms": unix_ms(SystemTime::now()),
        "round_ms": observer.round.as_millis() as u64,
        "loss": observer.loss.load(Ordering::Relaxed),
        "nodes": nodes(&watched, &views),
        "views": seen,
        "events": infections.events(),
        "infections": infections.infections(),
    })))
}

impl Belief {
    fn name(&self) -> String {
        self.record.name().into()
    }
}

fn told(belief: &Belief, names: &BTreeMap<PeerId, String>) -> Value {
    let name = |id: &PeerId| names.get(id).cloned().unwrap_or_else(|| format!("{id:?}"));
    let suspected = belief.status == Status::Suspect;
    json!({
        "status": status(belief.status),
        "incarnation": belief.incarnation,
        "since_ms": belief.since.as_millis() as u64,
        "by": suspected.then(|| belief.by.iter().map(name).collect::<Vec<_>>()),
        "phi": belief.phi.map(rounded),
    })
}

/// Everyone that somebody knows, by id.
fn names(views: &[Option<View>]) -> BTreeMap<PeerId, String> {
    views.iter().flatten().flatten().map(|(id, belief)| (*id, belief.name())).collect()
}

/// Those watched, in order, then the others that they know.
fn nodes(watched: &[Watched], views: &[Option<View>]) -> Vec<Value> {
    let own = watched.iter().map(
        |one| json!({ "name": one.name, "address": one.address, "zone": one.zone, "watched": true, "runs": one.runs.word() }),
    );
    let known: BTreeMap<&str, &Belief> =
        views.iter().flatten().flatten().map(|(_, belief)| (belief.record.name(), belief)).collect();
    let others = known.into_iter().filter(|x| !watched.iter().any(|one| one.name == x.0)).map(|(name, belief)| {
        let (at, zone) = (belief.record.addresses().first(), belief.record.tags().get("zone"));
        json!({ "name": name, "address": at, "zone": zone, "watched": false, "runs": Runs::Freely.word() })
    });
    own.chain(others).collect()
}

/// What one watched node knows and plans.
pub(super) async fn node(State(observer): State<Observer>, Path(name): Path<String>) -> Answer {
    let node = observer.node(Some(&name))?;
    observer.lease(&name);
    let (members, now) = (node.members().await?, node.now());
    let mut view: Vec<Value> = members.iter().map(|m| member(m, now)).collect();
    view.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    let (health, queue) = node.handle().look(|full| (full.swim().health(), queue(full))).await?;
    let timers = node.handle().timers().await?;
    let timers = timers.iter().map(|(name, left)| json!({ "name": timer_name(name), "in_ms": left.as_millis() as u64 }));
    Ok(Json(json!({
        "name": name,
        "health": health,
        "view": view,
        "timers": timers.collect::<Vec<_>>(),
        "queue": queue,
        "packets": packets::opened(&node).await,
    })))
}

/// How much of each kind a node holds.
fn queue(full: &Full) -> Value {
    json!({
        "events": full.events().store().len(),
        "history": full.history().book().len(),
        "state": full.state().map(|state| state.nodes().count()),
    })
}

/// A timer as `part.timer`.
fn timer_name(timer: &<Full as Protocol>::Timer) -> String {
    match timer {
        beside::Timer::Swim(timer) => format!("swim.{timer:?}"),
        beside::Timer::Events(timer) => format!("events.{timer:?}"),
        beside::Timer::Carrier(timer) => format!("events.{timer:?}"),
        beside::Timer::View(timer) => format!("hyparview.{timer:?}"),
        beside::Timer::Own(timer) => format!("history.{timer:?}"),
        beside::Timer::Also(timer) => format!("state.{timer:?}"),
        beside::Timer::Guest(timer) => format!("own.{timer:?}"),
        beside::Timer::Aggregate(timer) => format!("aggregate.{timer:?}"),
        beside::Timer::Kv(timer) => format!("kv.{timer:?}"),
        beside::Timer::Ring(timer) => format!("ring.{timer:?}"),
        beside::Timer::RingControl(timer) => format!("ring.{timer:?}"),
        beside::Timer::Unicast(timer) => match *timer {},
    }
    .to_lowercase()
}
