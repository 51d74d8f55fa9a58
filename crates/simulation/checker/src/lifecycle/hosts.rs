//! The simulated hosts: builds each node as an agent does, looks up its seeds, and passes the
//! clients' requests to it.

use super::scenario::SeedList;
use super::truth::{Agents, Dns, Truth};
use super::writes::{NAMESPACE, SHARED_KEY, Write};
use crate::hosts::{restore_replica, zone_tag};
use bruit_cluster::{Cluster, Process, id, name};
use bruit_kv::{self as kv, Kv, PurgeOptions, Version};
use bruit_proto::{Context, PeerId, Tags, Time};
use bruit_sim::Disk;
use bruit_stacks::events::{EventId, Filter};
use bruit_stacks::lifecycle::{self, Bootstrap, Seed, SeedAddress};
use bruit_stacks::parts::{KvPart, RingPart, ServicesPart};
use bruit_stacks::query::{Answer, Listener, Outcome, Query, QueryId, Reply, Request};
use bruit_stacks::ring_membership::{self, RingStatus};
use bruit_stacks::service::{Catalog, Service};
use bruit_stacks::{CoreConfig, Stack, state};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The service that every node registers.
const SERVICE: &str = "web";
/// A service of which every node has several instances, at an address of their own.
const CONTAINERS: &str = "app";
const CONTAINER_IDS: [&str; 2] = ["app-1", "app-2"];
/// The node on which machine images are prepared. No run has that many others.
const IMAGE_BUILDER: u32 = 9_999;

/// The ports of a node's healthy instances.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ports {
    pub(super) service: Option<u16>,
    pub(super) containers: [Option<u16>; CONTAINER_IDS.len()],
}

/// A catalog, indexed by node.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    pub(super) is_stale: bool,
    pub(super) ports: Vec<Ports>,
}

impl Listing {
    fn new(catalog: &Catalog, nodes: usize) -> Listing {
        let healthy =
            |service| catalog.instances(service).iter().filter(|instance| instance.is_healthy());
        let mut ports = vec![Ports::default(); nodes];
        for instance in healthy(SERVICE) {
            ports[number(instance.node()) as usize].service = Some(instance.port());
        }
        for instance in healthy(CONTAINERS) {
            let index = CONTAINER_IDS
                .iter()
                .position(|id| *id == instance.id())
                .expect("the instance was registered");
            ports[number(instance.node()) as usize].containers[index] = Some(instance.port());
        }
        Listing { is_stale: catalog.is_stale(), ports }
    }
}

/// Returns the node with this [`name`].
pub(super) fn number(name: &str) -> u32 {
    name.strip_prefix("node-")
        .and_then(|digits| digits.parse().ok())
        .expect("the name is that of a simulated node")
}

fn job_event(node: u32) -> String {
    format!("job-{node}")
}

/// What a node answers to the requests that change nothing. `None` is a refusal.
#[derive(Clone, Debug, Default)]
pub(super) struct Answers {
    pub(super) is_ready: bool,
    pub(super) has_shared_key: Option<bool>,
    pub(super) accepts_writes: bool,
    pub(super) catalog: Option<Listing>,
    pub(super) ring: Option<Vec<u32>>,
    pub(super) is_ring_synced: bool,
    pub(super) reaches_all_members: bool,
}

/// The settings of the process that starts next.
#[derive(Clone, Copy, Default)]
struct Settings {
    node: u32,
    retention: Option<Duration>,
    agents: Agents,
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

/// Returns a node's instances, which all have the same port. With every other port, the first
/// changes to the extended format.
fn instances(port: u16) -> Vec<Service> {
    let valid = "the service is valid";
    let first = Service::new(SERVICE, port).expect(valid).with_weight(1 + port % 2).expect(valid);
    let others = CONTAINER_IDS
        .map(|id| Service::new(CONTAINERS, port)?.with_id(id)?.with_address("192.0.2.1"));
    others.into_iter().map(|service| service.expect(valid)).chain([first]).collect()
}

fn agent(
    mut process: Process,
    settings: Settings,
    handler: QueryHandler,
    written: Sender<WriteId>,
) -> Stack {
    process.name = name(settings.node);
    let zone = Tags::from_iter(zone_tag(process.host, settings.agents.zones));
    process.tags = settings.agents.transports.of(process.host).announce(&zone);
    process.config = CoreConfig::of(settings.agents.profile());
    process.lifecycle = settings.lifecycle;
    process.kv.disk = settings.has_disk;
    let mut state = state::Config::default();
    if settings.agents.phi {
        state.detector = state::Detector::Phi;
    }
    if let Some(retention) = settings.retention {
        Arc::make_mut(&mut process.config.swim).tombstone = retention;
        state.expire = retention;
    }
    let watcher = Box::new(move |event| {
        if let kv::Event::Written { id, .. } = event {
            _ = written.send((settings.node, id));
        }
    });
    process.agent(|parts| {
        parts.queries = Some(Box::new(handler));
        parts.state = Some(Arc::new(state));
        parts.ring = Some(RingPart {
            config: Arc::default(),
            status: Some(RingStatus::Ready),
            listener: Box::new(|_| {}),
        });
        parts.services = Some(ServicesPart::new(instances(settings.port)));
        parts.aggregate = Some(process.gauge("load1", 1.0));
        parts.kv = parts.kv.take().map(|kv| KvPart { watcher, ..kv });
    })
}

/// How a machine image is prepared.
#[derive(Clone, Copy)]
pub(super) struct Image<'a> {
    pub(super) seed: u64,
    pub(super) built_at: Duration,
    /// The writes of its smoke test.
    pub(super) writes: &'a [Write],
    pub(super) is_purged: bool,
}

/// Returns the disk of a node that has run alone.
pub(super) fn build_image(image: Image<'_>) -> Disk {
    let Image { seed, built_at, writes, is_purged } = image;
    let Hosts { mut cluster, settings, .. } = Hosts::new(1, seed);
    settings.set(Settings { node: IMAGE_BUILDER, has_disk: true, port: 80, ..Settings::default() });
    cluster.run(built_at);
    cluster.start(0);
    for write in writes {
        cluster.run(Duration::from_secs(3));
        let outcome = cluster.command(0, |stack, cx| stack.write(cx, &[write.mutation()], None));
        assert!(matches!(outcome, Some(Ok(_))), "a node without seeds accepts writes");
    }
    cluster.run(Duration::from_secs(1));
    if is_purged {
        let options = PurgeOptions::default().without_min_age().older_than(Duration::ZERO);
        let outcome = cluster.command(0, |stack, cx| stack.purge_kv(cx, options));
        assert!(matches!(outcome, Some(Ok(_))), "a sole replica may purge: {outcome:?}");
        cluster.run(Duration::from_secs(2));
    }
    cluster.stop(0);
    cluster.disk(0).clone()
}

/// A node, and the id that it has given to a write.
type WriteId = (u32, u32);

struct Machine {
    id: PeerId,
    address: u32,
    /// When its process last looked up its seeds.
    looked_up: Option<Duration>,
}

pub(super) struct Hosts {
    /// Its hosts are indexed by address.
    pub(super) cluster: Cluster,
    settings: Rc<Cell<Settings>>,
    /// Indexed by node.
    machines: Vec<Machine>,
    finished_queries: Receiver<(u32, QueryId, bool)>,
    /// The id of the database that accepted each write.
    databases: BTreeMap<Write, u64>,
    /// The version of each accepted write.
    versions: BTreeMap<Write, Version>,
    /// The accepted writes whose result has not been taken from `results`.
    pending: BTreeMap<WriteId, Vec<Write>>,
    results: Receiver<WriteId>,
    ring: ring_membership::Config,
}

impl Hosts {
    pub(super) fn new(addresses: u32, seed: u64) -> Hosts {
        let (finished, finished_queries) = channel();
        let (written, results) = channel();
        let settings = Rc::new(Cell::new(Settings::default()));
        let next_settings = Rc::clone(&settings);
        let make = move |process| {
            let handler = QueryHandler {
                node: next_settings.get().node,
                failed: BTreeSet::new(),
                finished: finished.clone(),
            };
            agent(process, next_settings.get(), handler, written.clone())
        };
        Hosts {
            cluster: Cluster::builder(addresses).seed(seed).nodes(make).build(),
            settings,
            machines: Vec::new(),
            finished_queries,
            databases: BTreeMap::new(),
            versions: BTreeMap::new(),
            pending: BTreeMap::new(),
            results,
            ring: ring_membership::Config::default(),
        }
    }

    /// Adds a node, and returns its number.
    pub(super) fn add(&mut self, address: u32) -> u32 {
        let node = self.machines.len() as u32;
        self.machines.push(Machine { id: id(node), address, looked_up: None });
        node
    }

    pub(super) fn address(&self, node: u32) -> u32 {
        self.machines[node as usize].address
    }

    /// Moves a node that does not run, with its disk, to another address.
    pub(super) fn move_to(&mut self, node: u32, address: u32) {
        *self.cluster.disk(address) = std::mem::take(self.disk(node));
        self.machines[node as usize].address = address;
    }

    pub(super) fn disk(&mut self, node: u32) -> &mut Disk {
        self.cluster.disk(self.machines[node as usize].address)
    }

    pub(super) fn stored_replica(&mut self, node: u32) -> Kv {
        restore_replica(id(node), self.disk(node))
    }

    pub(super) fn stack(&self, node: u32) -> &Stack {
        self.cluster.protocol(self.address(node))
    }

    pub(super) fn monotonic(&self, node: u32) -> Time {
        self.cluster.monotonic(self.address(node))
    }

    pub(super) fn command<R>(
        &mut self,
        node: u32,
        f: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> R,
    ) -> R {
        self.cluster.command(self.machines[node as usize].address, f)
    }

    /// Starts the process that `truth` describes.
    pub(super) fn start(&mut self, node: u32, truth: &Truth) {
        let process = truth.process(node);
        let mut lifecycle = lifecycle::Config::default();
        lifecycle.has_seeds = truth.has_seeds(node);
        lifecycle.may_be_seed = true;
        lifecycle.bootstrap_expect = process.bootstrap_expect;
        if truth.setup.is_manual {
            lifecycle.bootstrap = Bootstrap::Manual;
        }
        lifecycle.records_join = lifecycle.has_seeds && self.disk(node).rows().is_empty();
        self.settings.set(Settings {
            node,
            retention: truth.setup.retention,
            agents: truth.setup.agents,
            lifecycle,
            has_disk: !process.is_diskless,
            port: process.port,
        });
        self.machines[node as usize].looked_up = None;
        self.cluster.spawn(process.address, lifecycle.has_seeds);
    }

    /// Starts a process of another cluster, with manual bootstrap and the name of `node`.
    pub(super) fn start_foreign(&mut self, node: u32, address: u32, seeds: &[u32]) {
        let mut lifecycle = lifecycle::Config::default();
        lifecycle.has_seeds = true;
        lifecycle.bootstrap = Bootstrap::Manual;
        self.settings.set(Settings {
            node,
            lifecycle,
            has_disk: true,
            port: 80,
            ..Settings::default()
        });
        self.cluster.start_with(address, seeds.iter().copied());
    }

    /// Makes the lookups that are due.
    pub(super) fn look_up_seeds(&mut self, truth: &mut Truth) {
        let now = self.cluster.now();
        for node in truth.nodes() {
            let is_due = || {
                self.machines[node as usize]
                    .looked_up
                    .is_none_or(|at| now >= at + self.stack(node).lookup_interval())
            };
            if !(truth.is_running(node) && truth.has_seeds(node) && is_due()) {
                continue;
            }
            self.machines[node as usize].looked_up = Some(now);
            let is_name = truth.setup.seeds == SeedList::Name;
            let is_complete = !is_name || !matches!(truth.dns, Dns::Down(_));
            let addresses = truth.seeds(node).unwrap_or_default();
            if is_complete && addresses != truth.process(node).resolved_seeds {
                truth.process_mut(node).resolved_seeds = addresses;
                truth.update_contacts(now);
            }
            let hosts = &truth.process(node).resolved_seeds;
            let per_seed = if is_name { vec![&hosts[..]] } else { hosts.chunks(1).collect() };
            let seeds: Vec<Seed> = per_seed
                .into_iter()
                .map(|hosts| Seed { is_name, is_complete, ..self.seed(node, hosts) })
                .collect();
            self.command(node, |stack, cx| stack.report_seeds(cx, &seeds));
        }
    }

    fn seed(&mut self, node: u32, hosts: &[u32]) -> Seed {
        let mut seed = Seed::default();
        for &host in hosts {
            let address = self.cluster.address(host);
            if host == self.address(node) {
                seed.own.push(address);
            } else {
                seed.others.push(SeedAddress {
                    contact: self.cluster.contact(self.machines[node as usize].address, host),
                    address,
                });
            }
        }
        seed
    }

    pub(super) fn kv(&self, node: u32) -> &Kv {
        self.stack(node).kv().expect("every node has a replica")
    }

    pub(super) fn answers(&self, node: u32) -> Answers {
        let stack = self.stack(node);
        let has_ring = stack.ring_control().is_some_and(|control| control.is_discovered());
        let now = self.monotonic(node);
        Answers {
            is_ready: stack.readiness(now).is_ok(),
            is_ring_synced: stack.is_ring_synced(now),
            has_shared_key: self.kv(node).get(SHARED_KEY).ok().map(|row| row.is_some()),
            accepts_writes: self.kv(node).check_write(&[Write::Recent.mutation()]).is_ok(),
            catalog: stack
                .catalog()
                .ok()
                .map(|catalog| Listing::new(&catalog, self.machines.len())),
            ring: has_ring.then(|| {
                stack
                    .ring_members(&self.ring)
                    .iter()
                    .map(|member| number(member.record.name()))
                    .collect()
            }),
            reaches_all_members: stack.check_cluster().is_ok(),
        }
    }

    /// Returns the node's own account of why it is not ready.
    pub(super) fn cause(&self, node: u32) -> String {
        let stack = self.stack(node);
        let now = self.monotonic(node);
        let store = self.kv(node).sync_status(now).awaiting;
        format!(
            "{:?}, waiting for {:?}, its store for {store:?}",
            stack.unready(now),
            stack.lifecycle().status().wait
        )
    }

    /// Returns a line of the timeline.
    pub(super) fn describe(&self, node: u32, answers: &Answers) -> String {
        let stack = self.stack(node);
        let status = stack.lifecycle().status();
        let wait = status.wait.map(|wait| format!(" ({wait:?})")).unwrap_or_default();
        let readiness = if answers.is_ready { "ready" } else { "not ready" };
        let services = answers.catalog.as_ref().map_or("refused".into(), |catalog| {
            let ports: Vec<u16> = catalog.ports.iter().filter_map(|ports| ports.service).collect();
            format!("{ports:?}{}", if catalog.is_stale { " stale" } else { "" })
        });
        let kv = self.kv(node);
        let mut store =
            format!("{:?} with {} keys in {:04x}", kv.state(), kv.table().len(), kv.id() as u16);
        if kv.generation().is_purged() {
            store = format!("{store}, generation {:04x}", kv.generation().id() as u16);
        }
        if kv.store().is_following() {
            store.push_str(", following");
        }
        format!(
            "{}{wait}, {readiness}, members {:?}, services {services}, store {store}",
            status.phase,
            self.live_members(node)
        )
    }

    pub(super) fn live_members(&self, node: u32) -> Vec<u32> {
        let swim = self.stack(node).swim();
        let is_live = |other: &u32| {
            swim.member(self.machines[*other as usize].id).is_some_and(|member| member.is_live())
        };
        (0..self.machines.len() as u32).filter(is_live).collect()
    }

    pub(super) fn lists_as_left(&self, node: u32, other: u32) -> bool {
        self.stack(node)
            .swim()
            .member(self.machines[other as usize].id)
            .is_some_and(|member| member.status == bruit_stacks::swim::Status::Left)
    }

    pub(super) fn lists_as_stopping(&self, node: u32, other: u32) -> bool {
        let swim = self.stack(node).swim();
        swim.member(id(other))
            .zip(swim.persistence())
            .is_some_and(|(it, disk)| disk.is_stopping(it))
    }

    /// Returns whether a node lists the running process of another as live.
    pub(super) fn has_met(&self, node: u32, other: u32) -> bool {
        let session = self.stack(other).swim().me().record.session();
        let member = self.stack(node).swim().member(self.machines[other as usize].id);
        member.is_some_and(|member| member.is_live() && member.record.session() == session)
    }

    pub(super) fn suspects(&self, node: u32, other: u32) -> bool {
        let member = self.stack(node).swim().member(self.machines[other as usize].id);
        member.is_some_and(|member| member.status == bruit_swim::Status::Suspect)
    }

    pub(super) fn register(&mut self, node: u32, port: u16) {
        let register = |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
            instances(port).iter().try_for_each(|service| stack.register_service(cx, service))
        };
        self.command(node, register).expect("the node has room for its services");
    }

    /// Returns whether the node accepts the writes.
    pub(super) fn write(&mut self, node: u32, writes: &[Write]) -> bool {
        let mutations: Vec<_> = writes.iter().map(|write| write.mutation()).collect();
        let database = self.kv(node).id();
        self.databases.extend(writes.iter().map(|write| (*write, database)));
        let version = if let [write] = writes
            && let Some(name) = write.shared_name()
        {
            self.write_shared(node, &name, *write)
        } else {
            let outcome = self.command(node, |stack, cx| stack.write(cx, &mutations, None));
            let accepted = outcome.and_then(Result::ok);
            self.pending.extend(accepted.map(|it| ((node, it.id), writes.to_vec())));
            accepted.map(|it| it.stamp)
        };
        let Some(version) = version else { return false };
        self.versions.extend(writes.iter().map(|write| (*write, version)));
        true
    }

    /// Writes through endpoint state. Returns the key's version in the store, unless the node refuses.
    fn write_shared(&mut self, node: u32, name: &str, write: Write) -> Option<Version> {
        self.kv(node).check_write(&[write.mutation()]).ok()?;
        let is_accepted = self.command(node, |stack, cx| {
            stack.in_state(cx, |state, cx| match write.value() {
                Some(value) => {
                    state.set_in(cx, NAMESPACE, name, &String::from_utf8_lossy(&value)).is_ok()
                }
                None => state.remove_in(cx, NAMESPACE, name).is_ok(),
            })
        })?;
        let confirmation = self.command(node, |stack, cx| {
            stack.in_kv(cx, |kv, cx| kv.confirm_adopted(cx, &write.key()))?
        });
        self.pending.extend(confirmation.map(|it| ((node, it.id), vec![write])));
        let last = self.kv(node).table().last_write(&write.key());
        is_accepted.then(|| last.map(|last| last.stamp).unwrap_or_default())
    }

    /// Takes the writes of a stopped node whose clients were still waiting for its disk.
    pub(super) fn take_unacknowledged(&mut self, node: u32) -> Vec<Write> {
        for id in self.results.try_iter() {
            self.pending.remove(&id);
        }
        let own = self.pending.iter_mut().filter(|((writer, _), _)| *writer == node);
        own.flat_map(|(_, writes)| std::mem::take(writes)).collect()
    }

    pub(super) fn version_of(&self, write: Write) -> Option<Version> {
        self.versions.get(&write).copied()
    }

    pub(super) fn database_of(&self, write: Write) -> Option<u64> {
        self.databases.get(&write).copied()
    }

    /// Returns whether the node has saved the write as lost in a merge or a purge.
    pub(super) fn has_saved(&self, node: u32, write: Write) -> bool {
        self.kv(node)
            .table()
            .lost()
            .any(|lost| lost.key == write.key() && lost.value == write.value())
    }

    pub(super) fn has_conflicting_database(&self, node: u32) -> bool {
        self.kv(node).links().conflicting_peers().next().is_some()
    }

    /// Sends an event that waits for all members, unless the node refuses.
    pub(super) fn send_event(&mut self, node: u32) -> Option<EventId> {
        self.stack(node).check_cluster().ok()?;
        let send = |stack: &mut Stack, cx: &mut bruit_proto::Context<'_, Stack>| {
            stack.in_events(cx, |events, cx| {
                events.event_covered(cx, "probe", &[], Filter::default())
            })
        };
        self.command(node, send).ok()
    }

    /// Sends an event that waits for nobody. Returns whether the node accepts it.
    pub(super) fn send_job_event(&mut self, node: u32) -> bool {
        let name = job_event(node);
        self.command(node, |stack, cx| {
            stack.in_events(cx, |events, cx| events.event(cx, &name, &[], Filter::default()))
        })
        .is_ok()
    }

    pub(super) fn has_job_event(&self, node: u32, sender: u32) -> bool {
        let name = job_event(sender);
        self.stack(node).events().store().iter().any(|event| *event.name == *name)
    }

    /// Sends a query to all members, unless the node refuses. Returns its id and the nodes that it
    /// addresses.
    pub(super) fn ask(&mut self, node: u32) -> Option<(QueryId, Vec<u32>)> {
        let started = self.command(node, |stack, cx| stack.query(cx, Query::new("probe")))?.ok()?;
        Some((started.id, started.addressed.iter().map(|name| number(name)).collect()))
    }

    /// Returns the node and id of each query that has finished since the last call, and whether all
    /// its members answered.
    pub(super) fn finished_queries(&self) -> Vec<(u32, QueryId, bool)> {
        self.finished_queries.try_iter().collect()
    }
}
