//! Constructors for simulated clusters whose nodes run the same protocol stack as the library.

use bruit_aggregate::Aggregate;
use bruit_kv::Kv;
use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Settings};
use bruit_proto::{NoPeers, PeerId, Peers, Record, Tags, Time, mix};
use bruit_sim::{Disk, Links, ProcessStart, World};
use bruit_stacks::beside::{Listener, Watcher};
use bruit_stacks::lifecycle::Seed;
use bruit_stacks::{CoreConfig, Full, Membership, history, state};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use bruit_sim::{id, name};

/// Creates a [`Full`] node called `name`, with its state restored from the disk of its host. Traffic is encrypted if
/// `encryption` is given.
pub fn full(start: &ProcessStart<'_>, config: &CoreConfig, name: &str, encryption: Option<EncryptionConfig>) -> Node<Full> {
    full_with(start, config, name, encryption, |full| full)
}

/// Creates a node like [`full`], and applies `add` to its stack to enable optional protocols.
pub(crate) fn full_with(
    start: &ProcessStart<'_>,
    config: &CoreConfig,
    name: &str,
    encryption: Option<EncryptionConfig>,
    add: impl FnOnce(Full) -> Full,
) -> Node<Full> {
    let settings = Settings { encryption, group: start.group, ..Settings::new(PeerId::named(name), start.seed) };
    Node::new(settings, add(stack(start, config, name)), Box::new(NoPeers))
}

/// Enables aggregation with one gauge, given as name and value. `listener` receives the aggregation events.
pub(crate) fn with_gauge(full: Full, gauge: (&str, f64), listener: Listener) -> Full {
    let record = full.swim().me().record.clone();
    let mut aggregate = Aggregate::new(record, Arc::default()).expect("the default settings are valid");
    aggregate.set(Time::ZERO, gauge.0, gauge.1).expect("the gauge is valid");
    full.with_aggregate(aggregate, listener)
}

/// Returns the key-value replica that node `me` would restore from `disk`.
pub(crate) fn restore_replica(me: PeerId, disk: &Disk) -> Kv {
    Kv::new(me, Arc::default(), Full::take_kv(&mut disk.restored())).expect("the default settings are valid")
}

/// Enables the key-value store, restored from `disk`. `watcher` receives its events.
pub(crate) fn with_replica(full: Full, disk: &Disk, watcher: Watcher) -> Full {
    let kv = restore_replica(full.swim().me().id(), disk);
    full.with_kv(kv, watcher)
}

fn stack(start: &ProcessStart<'_>, config: &CoreConfig, name: &str) -> Full {
    let record = Record::new(name, start.seed, vec![start.address], Tags::default());
    let record = Arc::new(record.expect("the record is within the size limits"));
    Full::full(start.seed, config.clone(), history::Config::default(), record, &start.disk.restored())
}

/// Returns the encryption settings of a simulated process: a fixed cluster key, and entropy derived from `seed`.
pub fn encryption_config(seed: u64, mode: Mode) -> EncryptionConfig {
    let counter = AtomicU64::new(0);
    let fresh = Arc::new(move || mix(seed ^ mix(1 + counter.fetch_add(1, Ordering::Relaxed))));
    EncryptionConfig { mode, keys: KeyRing::generate([7; 32]), session: seed, fresh }
}

/// Creates a world of `n` hosts, none of them started. Traffic is encrypted if `mode` is given.
pub fn cluster(n: u32, seed: u64, links: Links, config: CoreConfig, mode: Option<Mode>) -> World<Full> {
    let make = move |start: ProcessStart<'_>| {
        full(&start, &config, &name(start.node), mode.map(|mode| encryption_config(start.seed, mode)))
    };
    World::new(n, seed, links, make)
}

/// Creates an unencrypted world of `n` hosts with full or partial membership.
pub(crate) fn cluster_with_membership(
    membership: Membership,
    n: u32,
    seed: u64,
    links: Links,
    config: CoreConfig,
) -> World<Full> {
    let make = move |start: ProcessStart<'_>| {
        let add = |full: Full| full.with_membership(membership, Arc::default());
        full_with(&start, &config, &name(start.node), None, add)
    };
    World::new(n, seed, links, make)
}

/// Creates an unencrypted world of `n` hosts whose nodes run endpoint state with the settings `state`.
pub fn with_state(n: u32, seed: u64, links: Links, config: CoreConfig, state: Arc<state::Config>) -> World<Full> {
    let make = move |start: ProcessStart<'_>| {
        let name = name(start.node);
        let full = stack(&start, &config, &name).with_state(state.clone(), &start.disk.restored());
        Node::new(Settings::new(PeerId::named(&name), start.seed), full, Box::new(NoPeers))
    };
    World::new(n, seed, links, make)
}

/// Creates a world of `n` hosts that run the protocols of a default agent: endpoint state, aggregates and the key-value store.
pub fn agents(n: u32, seed: u64, links: Links) -> World<Full> {
    let make = move |start: ProcessStart<'_>| {
        full_with(&start, &CoreConfig::default(), &name(start.node), Some(encryption_config(start.seed, Mode::Require)), |full| {
            let full = full.with_state(Arc::default(), &start.disk.restored());
            with_replica(with_gauge(full, ("load", 1.0), Box::new(drop)), start.disk, Box::new(drop))
        })
    };
    World::new(n, seed, links, make)
}

/// Starts the first `n` hosts and joins them all through host 0 at once.
///
/// Returns the time until every node has all members in its view (with partial membership, at least one neighbour), or `None`
/// if `timeout` expires first.
pub(crate) fn form(world: &mut World<Full>, n: u32, timeout: Duration) -> Option<Duration> {
    (0..n).for_each(|i| world.start(i));
    (1..n).for_each(|i| join(world, i, &[0]));
    let has_joined = |full: &Full| if full.swim().is_partial() { !full.swim().is_empty() } else { full.swim().len() == n - 1 };
    world.run_until(timeout, |world| (0..n).all(|i| has_joined(world.protocol(i))))
}

/// Passes node `i` the current addresses of its seeds, which may include itself, as a lookup would. Returns the time until the next
/// lookup.
pub(crate) fn report_seeds(world: &mut World<Full>, i: u32, seeds: &[u32]) -> Duration {
    let others = seeds.iter().filter(|seed| **seed != i);
    let seeds: Vec<Seed> = others.map(|seed| Seed::at(world.contact(i, *seed), world.address(*seed))).collect();
    world.command(i, |full, cx| full.report_seeds(cx, &seeds))
}

/// Makes node `i` join the cluster through the given hosts.
pub fn join(world: &mut World<Full>, i: u32, through: &[u32]) {
    let contacts: Vec<_> = through.iter().map(|host| world.contact(i, *host)).collect();
    world.command(i, |full, cx| full.join(cx, &contacts));
}
