//! Constructors for simulated clusters whose nodes run the same protocol stack as the library.

use bruit_kv::Kv;
use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Settings};
use bruit_proto::{NoPeers, PeerId, Peers, Record, Tags, Time, mix};
use bruit_sim::{Disk, Links, ProcessStart, World};
use bruit_stacks::lifecycle::Seed;
use bruit_stacks::parts::AggregatePart;
use bruit_stacks::{CoreConfig, Stack, state};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use bruit_sim::{id, name};

/// Creates a [`Stack`] node called `name`, with its state restored from the disk of its host.
/// Traffic is encrypted if `encryption` is given, and `add` enables optional protocols.
pub fn full_with(
    start: &ProcessStart<'_>,
    config: &CoreConfig,
    name: &str,
    encryption: Option<EncryptionConfig>,
    add: impl FnOnce(Stack) -> Stack,
) -> Node<Stack> {
    tagged_full_with(start, config, name, Tags::default(), encryption, add)
}

/// Returns the tag `zone` of a host, if the hosts are dealt out to a number of `zones` above zero.
pub(crate) fn zone_tag(host: u32, zones: u32) -> Option<(&'static str, String)> {
    host.checked_rem(zones).map(|zone| ("zone", format!("zone-{zone}")))
}

/// Like [`full_with`], for a node that starts with `tags`.
pub(crate) fn tagged_full_with(
    start: &ProcessStart<'_>,
    config: &CoreConfig,
    name: &str,
    tags: Tags,
    encryption: Option<EncryptionConfig>,
    add: impl FnOnce(Stack) -> Stack,
) -> Node<Stack> {
    let record = Record::new(name, start.seed, vec![start.address], tags);
    let record = Arc::new(record.expect("the record is within the size limits"));
    let stack =
        Stack::new(start.seed, config.clone(), config.history(), record, &start.disk.restored());
    let settings = Settings {
        encryption,
        group: start.group,
        ..Settings::new(PeerId::named(name), start.seed)
    };
    Node::new(settings, add(stack), Box::new(NoPeers))
}

/// Returns the aggregation of the node `full`, with one gauge.
pub(crate) fn gauge(stack: &Stack, name: &str, value: f64) -> AggregatePart {
    let mut part = AggregatePart::new(&stack.swim().me().record, Arc::default());
    part.protocol.set(Time::ZERO, name, value).expect("the gauge is valid");
    part
}

/// Returns the key-value replica that node `me` would restore from `disk`.
pub(crate) fn restore_replica(me: PeerId, disk: &Disk) -> Kv {
    Kv::new(me, Arc::default(), Stack::take_kv(&mut disk.restored()))
        .expect("the default settings are valid")
}

/// Returns the encryption settings of a simulated process: a fixed cluster key, and entropy derived
/// from `seed`.
pub fn encryption_config(seed: u64, mode: Mode) -> EncryptionConfig {
    let counter = AtomicU64::new(0);
    let fresh = Arc::new(move || mix(seed ^ mix(1 + counter.fetch_add(1, Ordering::Relaxed))));
    EncryptionConfig { mode, keys: KeyRing::generate([7; 32]), session: seed, fresh }
}

/// Creates a world of `n` hosts, none of them started. Traffic is encrypted if `mode` is given.
pub fn cluster(
    n: u32,
    seed: u64,
    links: Links,
    config: CoreConfig,
    mode: Option<Mode>,
) -> World<Stack> {
    World::new(n, seed, links, nodes(config, mode, |stack, _| stack))
}

/// Returns the constructor of a world's nodes. Each is named after its host, and `add` enables its
/// optional protocols.
pub(crate) fn nodes(
    config: CoreConfig,
    mode: Option<Mode>,
    add: impl Fn(Stack, &ProcessStart<'_>) -> Stack,
) -> impl Fn(ProcessStart<'_>) -> Node<Stack> {
    move |start| {
        let encryption = mode.map(|mode| encryption_config(start.seed, mode));
        full_with(&start, &config, &name(start.node), encryption, |stack| add(stack, &start))
    }
}

/// Creates an unencrypted world of `n` hosts whose nodes run endpoint state with the settings
/// `state`.
pub fn with_state(
    n: u32,
    seed: u64,
    links: Links,
    config: CoreConfig,
    state: Arc<state::Config>,
) -> World<Stack> {
    World::new(
        n,
        seed,
        links,
        nodes(config, None, move |stack, start| {
            stack.with_state(state.clone(), &start.disk.restored())
        }),
    )
}

/// Creates a world of `n` hosts that run the protocols of a default agent.
pub fn agents(n: u32, seed: u64, links: Links) -> World<Stack> {
    let make = nodes(CoreConfig::default(), Some(Mode::Require), |stack, start| {
        let load = gauge(&stack, "load", 1.0);
        stack.into_agent(Default::default(), &start.disk.restored(), |parts| {
            parts.aggregate = Some(load)
        })
    });
    World::new(n, seed, links, make)
}

/// Returns the lifecycle settings of a host in a cluster that [`form`] starts.
pub(crate) fn seeded_by_first(host: u32) -> bruit_stacks::lifecycle::Config {
    let mut config = bruit_stacks::lifecycle::Config::default();
    config.has_seeds = host != 0;
    config
}

/// Starts the first `n` hosts and joins them all through host 0 at once.
///
/// Returns the time until every node has all members in its view (with partial membership, at least
/// one neighbour), or `None` if `timeout` expires first.
pub fn form(world: &mut World<Stack>, n: u32, timeout: Duration) -> Option<Duration> {
    for i in 0..n {
        world.start(i);
    }
    for i in 1..n {
        join(world, i, &[0]);
    }
    let has_joined = |stack: &Stack| {
        if stack.swim().is_partial() {
            !stack.swim().is_empty()
        } else {
            stack.swim().len() == n - 1
        }
    };
    world.run_until(timeout, |world| (0..n).all(|i| has_joined(world.protocol(i))))
}

/// Passes node `i` the current addresses of its seeds, which may include itself, as a lookup would.
/// Returns the time until the next lookup.
pub fn report_seeds(world: &mut World<Stack>, i: u32, seeds: &[u32]) -> Duration {
    let others = seeds.iter().filter(|seed| **seed != i);
    let seeds: Vec<Seed> =
        others.map(|seed| Seed::at(world.contact(i, *seed), world.address(*seed))).collect();
    world.command(i, |stack, cx| stack.report_seeds(cx, &seeds))
}

/// Makes one node check its own state, which panics if it is inconsistent. The time selects the
/// node, because checking all of them at every step would dominate a campaign.
pub(crate) fn check_one_node(world: &World<Stack>) {
    let start = (mix(world.now().as_micros() as u64) % u64::from(world.len())) as u32;
    if let Some(i) = (start..world.len()).chain(0..start).find(|i| world.is_up(*i)) {
        world.protocol(i).check_invariants();
    }
}

/// Makes node `i` join the cluster through the given hosts.
pub fn join(world: &mut World<Stack>, i: u32, through: &[u32]) {
    let contacts: Vec<_> = through.iter().map(|host| world.contact(i, *host)).collect();
    world.command(i, |stack, cx| stack.join(cx, &contacts));
}
