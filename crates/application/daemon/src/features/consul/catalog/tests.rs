//! A client that reads again only when it is woken ends with the same view as a fresh read.
//!
//! The clients follow the blocking queries of the catalog, and the library's watches, on which the
//! agent's other streams are built. They run in virtual time, so they act within every gap between
//! two updates.

use super::*;
use crate::features::consul::answer::Body;
use bruit::kv::WatchEvent;
use bruit::service::{NodeCheck, Service, Status};
use bruit::testkit::{Network, for_each_seed};
use bruit::{Event, Filter, Node};
use futures_util::future::{FutureExt, LocalBoxFuture, join_all};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::sleep;

/// The clients run on the first host, which is never stopped.
const HOSTS: [&str; 4] = ["a", "b", "c", "d"];
const MS: Duration = Duration::from_millis(1);

type Route = fn() -> Query;

fn route(view: View) -> Query {
    Query::new(view, Selection::default())
}

fn web(part: Part) -> View {
    View::Service("web".into(), part)
}

const ALL_CHECKS: Route = || route(View::AllChecks);
const PASSING: Route =
    || Query::new(web(Part::Health), Selection { is_passing_only: true, ..Selection::default() });
/// What Traefik and Fabio read when [`ALL_CHECKS`] has changed.
const READ_BY_PROXIES: [Route; 4] =
    [|| route(View::Services), || route(web(Part::Catalog)), || route(web(Part::Health)), PASSING];
const OTHER_ROUTES: [Route; 5] = [
    ALL_CHECKS,
    || route(View::Nodes),
    || route(View::Node("b".into())),
    || route(View::NodeChecks("b".into())),
    || route(web(Part::Checks)),
];

/// The pairs of the route that a client waits on and the one that it then reads.
fn route_pairs() -> impl Iterator<Item = [Route; 2]> {
    let direct = READ_BY_PROXIES.into_iter().chain(OTHER_ROUTES).map(|route| [route, route]);
    direct.chain(READ_BY_PROXIES.map(|route| [ALL_CHECKS, route]))
}

/// A view by the name of its client. One that the node cannot give now is absent.
#[derive(Default)]
struct Views(RefCell<BTreeMap<String, String>>);

impl Views {
    fn set(&self, client: impl ToString, view: impl Debug) {
        self.0.borrow_mut().insert(client.to_string(), format!("{view:?}"));
    }
}

/// Reads a route without any cache.
async fn get(node: &Node, route: Route) -> Option<String> {
    let catalog = node.services().catalog().ok()?;
    let rendered = route().answer(&Budget::default(), &catalog, "dc1").await.unwrap();
    Some(String::from_utf8_lossy(&rendered.body).into_owned())
}

/// Returns the tag and the keys of each live member.
async fn read_keys(node: &Node) -> BTreeMap<String, [Option<String>; 3]> {
    let mut all = BTreeMap::new();
    for member in node.members().await.unwrap().iter().filter(|member| member.is_live()) {
        let get = async |key| Some(node.state().get(member.name(), key).await.ok()??.value);
        let keys = [get("run").await, get("ready").await].map(|it| it.map(|it| it.to_string()));
        let [run, ready] = keys;
        all.insert(member.name().into(), [member.tags().get("run").map(Into::into), run, ready]);
    }
    all
}

async fn read_all(node: &Node) -> Views {
    let views = Views::default();
    for (i, [_, read]) in route_pairs().enumerate() {
        if let Some(body) = get(node, read).await {
            views.set(format!("route {i}"), body);
        }
    }
    let mut members = node.members().await.unwrap();
    members.retain(|member| member.is_live());
    members.sort_by(|a, b| a.name().cmp(b.name()));
    views.set("members", Vec::from_iter(members.iter().map(|member| &member.record)));
    let keys = read_keys(node).await;
    views.set("state", &keys);
    views.set("events", &keys);
    if let Ok(resolved) = node.services().resolve("web") {
        views.set("service", describe(resolved.instances()));
    }
    views.set("ring", node.ring().snapshot().unwrap());
    if let Ok(bruit::kv::Listing { entries, .. }) = node.kv().list("", None, 100).await {
        views.set("kv", BTreeMap::from_iter(entries.into_iter().map(|it| (it.key, it.value))));
    }
    views
}

fn describe(instances: &[bruit::service::Instance]) -> impl Debug {
    Vec::from_iter(instances.iter().map(|it| (it.node(), it.definition())))
}

async fn follow_routes(node: &Node, views: &Views) {
    let budget = &Budget::default();
    let subscriptions = &Subscriptions::default();
    let follow = async |(i, [waited, read]): (usize, [Route; 2])| {
        let source = |query| CatalogSource {
            services: node.services(),
            budget,
            datacenter: "dc1",
            subscriptions,
            query,
            version: 0,
        };
        let mut waited = source(waited());
        let mut seen = None;
        loop {
            let Ok(answer) = waited.read().await else {
                seen = None;
                waited.services.changed().await.unwrap();
                continue;
            };
            if seen.replace(answer.fingerprint) != Some(answer.fingerprint)
                && let Ok(Answer { body: Body::Json(body), .. }) = source(read()).read().await
            {
                views.set(format!("route {i}"), String::from_utf8_lossy(&body));
            }
            drop(answer);
            waited.changed().await;
        }
    };
    let clients = join_all(route_pairs().enumerate().map(follow));
    tokio::join!(biased; wake_queries(node.services(), subscriptions), clients);
}

fn library_clients<'a>(node: &'a Node, views: &'a Views) -> [LocalBoxFuture<'a, ()>; 6] {
    let members = async move {
        let mut watch = node.watch_members(Filter::all());
        while let Some(members) = watch.next().await {
            views.set("members", members);
        }
    };
    let state = async move {
        let mut watch = node.state().watch("r");
        while let Some(members) = watch.next().await {
            let mut all = BTreeMap::new();
            for member in &members {
                let run = member.tags().get("run");
                assert!(member.get("run").is_none_or(|key| Some(key) == run), "{member:?}");
                all.insert(member.name(), [run, member.get("run"), member.get("ready")]);
            }
            views.set("state", all);
        }
    };
    let events = async move {
        let mut events = node.events();
        views.set("events", read_keys(node).await);
        while let Some(event) = events.next().await {
            let is_member =
                matches!(event, Event::Up(_) | Event::Changed(_) | Event::Down(_) | Event::Left(_));
            let is_key = matches!(&event, Event::State { key, .. } | Event::StateRemoved { key, .. }
                if ["run", "ready"].contains(&&*key.name));
            if is_member || is_key {
                views.set("events", read_keys(node).await);
            }
        }
    };
    let service = async move {
        let mut watch = node.services().watch("web");
        while let Some(outcome) = watch.next().await {
            if let Ok(resolved) = outcome {
                views.set("service", describe(resolved.instances()));
            }
        }
    };
    let ring = async move {
        let mut watch = node.ring().watch().unwrap();
        while let Some(ring) = watch.next().await {
            views.set("ring", ring);
        }
    };
    let kv = async move {
        let mut watch = node.kv().watch("").unwrap();
        let mut entries = BTreeMap::new();
        while let Some(event) = watch.next().await {
            match event {
                WatchEvent::Put(entry) => _ = entries.insert(entry.key, entry.value),
                WatchEvent::Gone { key, .. } => _ = entries.remove(&key),
                WatchEvent::Gap => entries.clear(),
                WatchEvent::Caught => {}
            }
            views.set("kv", &entries);
        }
    };
    [
        members.boxed_local(),
        state.boxed_local(),
        events.boxed_local(),
        service.boxed_local(),
        ring.boxed_local(),
        kv.boxed_local(),
    ]
}

fn instance() -> Service {
    Service::new("web", 80).unwrap()
}

struct Cluster<'a> {
    network: &'a Network,
    nodes: Vec<Node>,
    views: &'a Views,
}

impl Cluster<'_> {
    async fn start(&mut self, name: &str) -> Node {
        // Some processes differ from their predecessor, and others only in their session.
        let run = self.network.random(4).min(1).to_string();
        let mut builder = Node::bind("0.0.0.0:7946")
            .name(name)
            .seeds(["a"])
            .data_dir("data")
            .tag("run", &run)
            .state_key("run", &run)
            .kv(bruit::kv::Config::default())
            .ring(bruit::ring::Config::default())
            .service(instance());
        if self.network.random(2) == 0 {
            builder = builder.state_key("ready", "yes");
        }
        self.network.host(name).run(builder.start()).await.unwrap()
    }

    /// Compares the clients with a fresh read, several times during this many milliseconds.
    async fn watch_for(&self, millis: u32) {
        for part in [100, 10, 4, 2] {
            sleep(MS * (millis / part)).await;
            let mut stale = Vec::new();
            // An update can fall between two reads, but not between all of these.
            for _ in 0..5 {
                let mut fresh = read_all(&self.nodes[0]).await.0.into_inner();
                fresh.retain(|client, view| self.views.0.borrow().get(client) != Some(view));
                stale = Vec::from_iter(fresh);
                if stale.is_empty() {
                    break;
                }
                sleep(MS).await;
            }
            let passing = get(&self.nodes[0], PASSING).await.unwrap_or_default();
            assert!(!passing.contains("critical") && !passing.contains("warning\""), "{passing}");
            if let Some((client, fresh)) = stale.first() {
                let view = self.views.0.borrow().get(client).cloned();
                panic!("the client of {client} has\n{view:?}\nbut a fresh read gives\n{fresh}");
            }
        }
    }

    async fn restart(&mut self, i: usize, kind: u32) {
        let host = self.network.host(HOSTS[i]);
        match kind {
            0 => _ = self.nodes[i].leave().await,
            1 => host.wipe().await,
            _ => host.crash().await,
        }
        self.watch_for([0, 10_000, 20_000][self.network.random(3) as usize]).await;
        self.nodes[i] = self.start(HOSTS[i]).await;
    }

    async fn change(&self, node: &Node, kind: u32) {
        let pick = self.network.random(3) as usize;
        let status = [Status::Passing, Status::Warning, Status::Failing][pick];
        let services = node.services();
        match kind {
            0 => services.register(instance().with_status(status)).await.unwrap(),
            1 => services.register(instance().drained("", ["", "x", "y"][pick])).await.unwrap(),
            2 => _ = services.deregister("web").await.unwrap(),
            3 => {
                let check = NodeCheck::new("disk", status, "full");
                services.publish_node_checks(vec![check]).await.unwrap();
                self.watch_for(100).await;
                let service = instance().with_status(status).with_reason("disk: full");
                services.register(service).await.unwrap();
            }
            4 => {
                let run = node.tags().await.unwrap().get("run").unwrap().to_owned();
                node.set_tags([("run", run), ("rack", pick.to_string())]).await.unwrap();
            }
            5 if pick == 0 => _ = node.state().remove("ready").await,
            5 => _ = node.state().set("ready", ["", "yes", "no"][pick]).await.unwrap(),
            _ if pick == 0 => _ = node.kv().delete("key").await,
            _ => _ = node.kv().put("key", node.name()).await,
        }
    }

    async fn step(&mut self) {
        let any = self.network.random(4) as usize;
        let other = 1 + self.network.random(3) as usize;
        match self.network.random(12) {
            kind @ 0..4 => self.restart(other, kind).await,
            4 => {
                self.network.partition([HOSTS[any]]);
                self.watch_for(20_000).await;
                self.network.heal();
            }
            kind => self.change(&self.nodes[any], kind - 5).await,
        }
        self.watch_for(5_000).await;
    }
}

#[test]
fn no_client_is_left_with_an_old_view() {
    let is_exhaustive = std::env::var_os("BRUIT_TEST_EXHAUSTIVE").is_some_and(|it| it == "1");
    for_each_seed(1..=if is_exhaustive { 30 } else { 1 }, async |network| {
        network.set_time_limit(Duration::from_secs(3_600));
        let views = Views::default();
        let mut cluster = Cluster { network: &network, nodes: Vec::new(), views: &views };
        for name in HOSTS {
            let node = cluster.start(name).await;
            cluster.nodes.push(node);
        }
        sleep(Duration::from_secs(15)).await;
        network.set_packet_loss(0.05);
        let node = cluster.nodes[0].clone();
        tokio::select! {
            biased;
            () = follow_routes(&node, &views) => unreachable!(),
            _ = join_all(library_clients(&node, &views)) => unreachable!(),
            () = async {
                for _ in 0..25 {
                    cluster.step().await;
                }
            } => {}
        }
    });
}
