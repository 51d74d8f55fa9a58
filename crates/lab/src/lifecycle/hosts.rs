//! The simulated hosts: builds each node as an agent does, looks up its seeds, and passes the clients' requests to it.

use super::scenario::SeedList;
use super::truth::Truth;
use super::writes::{SHARED_KEY, Write};
use crate::cluster::{encryption_config, full_with, id, name, with_gauge};
use bruit_kv::{self as kv, Kv};
use bruit_node::{Mode, Node};
use bruit_proto::{Context, PeerId};
use bruit_sim::{Links, ProcessStart, World};
use bruit_stacks::events::{EventId, Filter};
use bruit_stacks::lifecycle::{self, Seed, SeedAddress};
use bruit_stacks::query::{Answer, Listener, Outcome, Query, QueryId, Reply, Request};
use bruit_stacks::service::{Catalog, DEFAULT_STALE_FOR, Service};
use bruit_stacks::sharing::{self, RingStatus};
use bruit_stacks::{CoreConfig, Full};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The service that every node registers.
pub(super) const SERVICE: &str = "web";
/// A service of which every node has several instances, at an address of their own.
pub(super) const CONTAINERS: &str = "app";
pub(super) const CONTAINER_IDS: [&str; 2] = ["app-1", "app-2"];

/// What a node answers to the requests that change nothing. `None` is a refusal.
#[derive(Clone, Debug, Default)]
pub(super) struct Answers {
    pub(super) is_ready: bool,
    pub(super) has_shared_key: Option<bool>,
    pub(super) accepts_writes: bool,
    pub(super) catalog: Option<Catalog>,
    pub(super) ring: Option<Vec<PeerId>>,
    pub(super) is_ring_synced: bool,
    pub(super) reaches_all_members: bool,
}

/// The settings of the process that starts next.
#[derive(Clone, Copy, Default)]
struct Settings {
    lifecycle: lifecycle::Config,
    has_disk: bool,
    port: u16,
}

/// Answers every query, and reports whether those of its own node succeeded.
struct QueryHandler {
    node: u32,
    failed: BTreeSet<QueryId>,
    finished: Sender<(u32, QueryId, bool)>,
}

impl Listener for QueryHandler {
    fn on_request(&mut self, _: Request) -> Option<Outcome> {
        Some(Answer::ok([]).into())
    }

    fn on_reply(&mut self, id: QueryId, reply: Reply) {
        if !reply.outcome.is_ok() {
            self.failed.insert(id);
        }
    }

    fn on_finished(&mut self, id: QueryId) {
        _ = self.finished.send((self.node, id, !self.failed.remove(&id)));
    }
}

/// Returns a node's instances, which all have the same port. With every other port, the first changes to the extended format.
fn instances(port: u16) -> Vec<Service> {
    let valid = "the service is valid";
    let first = Service::new(SERVICE, port).expect(valid).with_weight(1 + port % 2).expect(valid);
    let others = CONTAINER_IDS.map(|id| Service::new(CONTAINERS, port)?.with_id(id)?.with_address("192.0.2.1"));
    others.into_iter().map(|service| service.expect(valid)).chain([first]).collect()
}

fn agent(start: &ProcessStart<'_>, settings: Settings, handler: QueryHandler) -> Node<Full> {
    let mut restored = start.disk.restored();
    let mut config = kv::Config { disk: settings.has_disk, ..kv::Config::default() };
    if !settings.lifecycle.has_seeds {
        config.alone = Duration::ZERO;
    }
    let replica = Kv::new(id(start.node), Arc::new(config), Full::take_kv(&mut restored)).expect("the settings are valid");
    let encryption = Some(encryption_config(start.seed, Mode::Require));
    full_with(start, &CoreConfig::default(), &name(start.node), encryption, |full| {
        let full = full.with_lifecycle(settings.lifecycle, Box::new(drop)).with_state(Arc::default(), &restored);
        with_gauge(full, ("load1", 1.0), Box::new(drop))
            .with_kv(replica, Box::new(drop))
            .with_ring(Arc::default(), Some(RingStatus::Ready), &restored, Box::new(|_| {}))
            .with_services(instances(settings.port), DEFAULT_STALE_FOR, Box::new(drop))
            .with_queries(Box::new(handler))
    })
}

pub(super) struct Hosts {
    pub(super) world: World<Full>,
    settings: Rc<Cell<Settings>>,
    /// When each process last looked up its seeds.
    lookups: Vec<Option<Duration>>,
    finished_queries: Receiver<(u32, QueryId, bool)>,
    /// The id of the database that accepted each write.
    databases: BTreeMap<Write, u64>,
    ring: sharing::Config,
}

impl Hosts {
    pub(super) fn new(count: u32, seed: u64) -> Hosts {
        let (finished, finished_queries) = channel();
        let settings = Rc::new(Cell::new(Settings::default()));
        let next_settings = Rc::clone(&settings);
        let make = move |start: ProcessStart<'_>| {
            let handler = QueryHandler { node: start.node, failed: BTreeSet::new(), finished: finished.clone() };
            agent(&start, next_settings.get(), handler)
        };
        Hosts {
            world: World::new(count, seed, Links::default(), make),
            settings,
            lookups: vec![None; count as usize],
            finished_queries,
            databases: BTreeMap::new(),
            ring: sharing::Config::default(),
        }
    }

    /// Starts the process that `truth` describes.
    pub(super) fn start(&mut self, node: u32, truth: &Truth<'_>) {
        let process = truth.process(node);
        let mut lifecycle = lifecycle::Config::default();
        lifecycle.has_seeds = truth.has_seeds(node);
        lifecycle.may_be_seed = true;
        lifecycle.bootstrap_expect = process.bootstrap_expect;
        lifecycle.records_join = lifecycle.has_seeds && self.world.disk(node).rows().is_empty();
        self.settings.set(Settings { lifecycle, has_disk: truth.scenario.has_disk(node), port: process.port });
        self.lookups[node as usize] = None;
        self.world.start(node);
    }

    /// Makes the lookups that are due.
    pub(super) fn look_up_seeds(&mut self, truth: &mut Truth<'_>) {
        let now = self.world.now();
        for node in 0..self.world.len() {
            let is_due = || self.lookups[node as usize].is_none_or(|at| now >= at + self.world.protocol(node).lookup_interval());
            if !(truth.is_running(node) && truth.has_seeds(node) && is_due()) {
                continue;
            }
            self.lookups[node as usize] = Some(now);
            let is_name = truth.scenario.seeds == SeedList::Name;
            let is_complete = !is_name || truth.dns_down_since.is_none();
            if is_complete {
                truth.process_mut(node).resolved_seeds = truth.seeds(node).unwrap_or_default();
                truth.update_contacts(now);
            }
            let hosts = &truth.process(node).resolved_seeds;
            let per_seed = if is_name { vec![&hosts[..]] } else { hosts.chunks(1).collect() };
            let seeds: Vec<Seed> =
                per_seed.into_iter().map(|hosts| Seed { is_name, is_complete, ..self.seed(node, hosts) }).collect();
            self.world.command(node, |full, cx| full.report_seeds(cx, &seeds));
        }
    }

    fn seed(&mut self, node: u32, hosts: &[u32]) -> Seed {
        let mut seed = Seed::default();
        for &host in hosts {
            let address = self.world.address(host);
            if host == node {
                seed.own.push(address);
            } else {
                seed.others.push(SeedAddress { contact: self.world.contact(node, host), address });
            }
        }
        seed
    }

    pub(super) fn kv(&self, node: u32) -> &Kv {
        self.world.protocol(node).kv().expect("every node has a replica")
    }

    pub(super) fn answers(&self, node: u32) -> Answers {
        let full = self.world.protocol(node);
        let has_ring = full.ring_control().is_some_and(|control| control.is_discovered());
        let now = self.world.monotonic(node);
        Answers {
            is_ready: full.readiness(now).is_ok(),
            is_ring_synced: full.is_ring_synced(now),
            has_shared_key: self.kv(node).get(SHARED_KEY).ok().map(|row| row.is_some()),
            accepts_writes: self.kv(node).check_write(&[Write::Recent.mutation()]).is_ok(),
            catalog: full.catalog().ok(),
            ring: has_ring.then(|| full.ring_members(&self.ring).iter().map(|member| member.record.id()).collect()),
            reaches_all_members: full.check_cluster().is_ok(),
        }
    }

    /// Returns the node's own account of why it is not ready.
    pub(super) fn cause(&self, node: u32) -> String {
        let full = self.world.protocol(node);
        let now = self.world.monotonic(node);
        let store = self.kv(node).sync_status(now).awaiting;
        format!("{:?}, waiting for {:?}, its store for {store:?}", full.unready(now), full.lifecycle().status().wait)
    }

    /// Returns a line of the timeline.
    pub(super) fn describe(&self, node: u32, answers: &Answers) -> String {
        let full = self.world.protocol(node);
        let status = full.lifecycle().status();
        let wait = status.wait.map(|wait| format!(" ({wait:?})")).unwrap_or_default();
        let readiness = if answers.is_ready { "ready" } else { "not ready" };
        let services = answers.catalog.as_ref().map_or("refused".into(), |catalog| {
            let healthy = catalog.instances(SERVICE).iter().filter(|instance| instance.is_healthy());
            let ports: Vec<u16> = healthy.map(|instance| instance.port()).collect();
            format!("{ports:?}{}", if catalog.is_stale() { " stale" } else { "" })
        });
        let kv = self.kv(node);
        let store = format!("{:?} with {} keys in {:04x}", kv.state(), kv.table().len(), kv.id() as u16);
        format!("{}{wait}, {readiness}, members {:?}, services {services}, store {store}", status.phase, self.live_members(node))
    }

    pub(super) fn live_members(&self, node: u32) -> Vec<u32> {
        let swim = self.world.protocol(node).swim();
        (0..self.world.len()).filter(|other| swim.member(id(*other)).is_some_and(|member| member.is_live())).collect()
    }

    pub(super) fn lists_as_left(&self, node: u32, other: u32) -> bool {
        self.world.protocol(node).swim().member(id(other)).is_some_and(|member| member.status == bruit_stacks::swim::Status::Left)
    }

    /// Returns whether a node lists the running process of another as live.
    pub(super) fn has_met(&self, node: u32, other: u32) -> bool {
        let session = self.world.protocol(other).swim().me().record.session();
        let member = self.world.protocol(node).swim().member(id(other));
        member.is_some_and(|member| member.is_live() && member.record.session() == session)
    }

    pub(super) fn register(&mut self, node: u32, port: u16) {
        let register = |full: &mut Full, cx: &mut Context<'_, Full>| {
            instances(port).iter().try_for_each(|service| full.register_service(cx, service))
        };
        self.world.command(node, register).expect("the node has room for its services");
    }

    /// Returns whether the node accepts the writes.
    pub(super) fn write(&mut self, node: u32, writes: &[Write]) -> bool {
        let mutations: Vec<_> = writes.iter().map(|write| write.mutation()).collect();
        let database = self.kv(node).id();
        self.databases.extend(writes.iter().map(|write| (*write, database)));
        matches!(self.world.command(node, |full, cx| full.write(cx, &mutations, None)), Some(Ok(_)))
    }

    pub(super) fn database_of(&self, write: Write) -> Option<u64> {
        self.databases.get(&write).copied()
    }

    /// Returns whether the node has saved the write as lost in a merge.
    pub(super) fn has_saved(&self, node: u32, write: Write) -> bool {
        self.kv(node).lost().any(|lost| lost.key == write.key() && lost.value == write.value())
    }

    pub(super) fn has_conflicting_database(&self, node: u32) -> bool {
        self.kv(node).conflicting_peers().next().is_some()
    }

    /// Sends an event that waits for all members, unless the node refuses.
    pub(super) fn send_event(&mut self, node: u32) -> Option<EventId> {
        self.world.protocol(node).check_cluster().ok()?;
        let send = |full: &mut Full, cx: &mut bruit_proto::Context<'_, Full>| {
            full.in_events(cx, |events, cx| events.event_covered(cx, "probe", &[], Filter::default()))
        };
        self.world.command(node, send).ok()
    }

    /// Sends a query to all members, unless the node refuses. Returns its id and the nodes that it addresses.
    pub(super) fn ask(&mut self, node: u32) -> Option<(QueryId, Vec<u32>)> {
        let started = self.world.command(node, |full, cx| full.query(cx, Query::new("probe")))?.ok()?;
        Some((started.id, (0..self.world.len()).filter(|other| started.addressed.contains(&name(*other))).collect()))
    }

    /// Returns the node and id of each query that has finished since the last call, and whether all its members answered.
    pub(super) fn finished_queries(&self) -> Vec<(u32, QueryId, bool)> {
        self.finished_queries.try_iter().collect()
    }
}
