//! Worlds of whole clusters: nodes that run what the library's do.

use bruit_aggregate::Aggregate;
use bruit_kv::Kv;
use bruit_node::{KeyRing, Mode, Node, Seal, Settings};
use bruit_proto::{Nobody, PeerId, Peers, Record, Tags, Time, mix};
use bruit_sim::{Birth, Disk, Links, World};
use bruit_stacks::beside::{Listener, Watcher};
use bruit_stacks::{CoreConfig, Full, Membership, history, state};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use bruit_sim::{id, name};

/// What the process of this birth runs: [`Full`] under a name, with what the disk of its host holds, in the open or sealed.
pub fn full(birth: &Birth<'_>, config: &CoreConfig, name: &str, seal: Option<Seal>) -> Node<Full> {
    full_and(birth, config, name, seal, |full| full)
}

/// The same, with what `add` adds to it.
pub(crate) fn full_and(
    birth: &Birth<'_>,
    config: &CoreConfig,
    name: &str,
    seal: Option<Seal>,
    add: impl FnOnce(Full) -> Full,
) -> Node<Full> {
    let settings = Settings { seal, group: birth.group, ..Settings::new(PeerId::named(name), birth.seed) };
    Node::new(settings, add(stack(birth, config, name)), Box::new(Nobody))
}

/// Takes part in adding up numbers: it has one, of this name, and `listener` hears what it is told.
pub(crate) fn with_number(full: Full, number: (&str, f64), listener: Listener) -> Full {
    let record = full.swim().me().record.clone();
    let mut part = Aggregate::new(record, Arc::default()).expect("the default settings");
    part.set(Time::ZERO, number.0, number.1).expect("a number with a name");
    full.with_aggregate(part, listener)
}

/// What a process of this id has of the database when it starts from this disk.
pub(crate) fn copy(me: PeerId, disk: &Disk) -> Kv {
    Kv::new(me, Arc::default(), Full::take_kv(&mut disk.restored())).expect("the default settings")
}

/// Has a copy of the database; `watcher` hears what becomes of it.
pub(crate) fn with_copy(full: Full, disk: &Disk, watcher: Watcher) -> Full {
    let kv = copy(full.swim().me().id(), disk);
    full.with_kv(kv, watcher)
}

fn stack(birth: &Birth<'_>, config: &CoreConfig, name: &str) -> Full {
    let record = Record::new(name, birth.seed, vec![birth.address], Tags::default());
    let record = Arc::new(record.expect("a short name and one address"));
    Full::full(birth.seed, config.clone(), history::Config::default(), record, &birth.disk.restored())
}

/// What the process that is born with this seed seals with: the key of all clusters here, and entropy that the seed decides.
pub fn seal(seed: u64, mode: Mode) -> Seal {
    let drawn = AtomicU64::new(0);
    let fresh = Arc::new(move || mix(seed ^ mix(1 + drawn.fetch_add(1, Ordering::Relaxed))));
    Seal { mode, keys: KeyRing::generate([7; 32]), session: seed, fresh }
}

/// A world of `n` hosts; none runs yet. With a mode they are sealed.
pub fn cluster(n: u32, seed: u64, links: Links, config: CoreConfig, mode: Option<Mode>) -> World<Full> {
    let make = move |birth: Birth<'_>| full(&birth, &config, &name(birth.node), mode.map(|mode| seal(birth.seed, mode)));
    World::new(n, seed, links, make)
}

/// The same in the open, of nodes that know everybody, or some neighbours.
pub(crate) fn cluster_of(membership: Membership, n: u32, seed: u64, links: Links, config: CoreConfig) -> World<Full> {
    let make = move |birth: Birth<'_>| {
        let add = |full: Full| full.with_membership(membership, Arc::default());
        full_and(&birth, &config, &name(birth.node), None, add)
    };
    World::new(n, seed, links, make)
}

/// The same in the open, and each node has endpoint state with these settings.
pub fn with_state(n: u32, seed: u64, links: Links, config: CoreConfig, state: Arc<state::Config>) -> World<Full> {
    let make = move |birth: Birth<'_>| {
        let name = name(birth.node);
        let full = stack(&birth, &config, &name).with_state(state.clone(), &birth.disk.restored());
        Node::new(Settings::new(PeerId::named(&name), birth.seed), full, Box::new(Nobody))
    };
    World::new(n, seed, links, make)
}

/// A world of `n` hosts whose nodes run the protocols of a default agent: endpoint state, aggregates and the key-value store.
pub fn agents(n: u32, seed: u64, links: Links) -> World<Full> {
    let make = move |birth: Birth<'_>| {
        full_and(&birth, &CoreConfig::default(), &name(birth.node), Some(seal(birth.seed, Mode::Require)), |full| {
            let full = full.with_state(Arc::default(), &birth.disk.restored());
            with_copy(with_number(full, ("load", 1.0), Box::new(drop)), birth.disk, Box::new(drop))
        })
    };
    World::new(n, seed, links, make)
}

/// The first `n` hosts run a process each, and all join the first at once; how long until all know all, or have a neighbour where
/// that is all that they know, if they do in time.
pub(crate) fn form(world: &mut World<Full>, n: u32, patience: Duration) -> Option<Duration> {
    (0..n).for_each(|i| world.start(i));
    (1..n).for_each(|i| join(world, i, &[0]));
    let knows = |full: &Full| if full.swim().is_partial() { !full.swim().is_empty() } else { full.swim().len() == n - 1 };
    world.run_until(patience, |world| (0..n).all(|i| knows(world.protocol(i))))
}

/// Node `i` joins through hosts.
pub fn join(world: &mut World<Full>, i: u32, through: &[u32]) {
    let contacts: Vec<_> = through.iter().map(|of| world.contact(i, *of)).collect();
    world.command(i, |full, cx| full.join(cx, &contacts));
}
