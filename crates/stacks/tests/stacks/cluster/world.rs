//! Clusters of complete nodes in the simulator.

use super::{Process, Stack};
use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Settings};
use bruit_proto::{Duration, NoPeers, mix};
use bruit_sim::{Links, Traffic, World, id, name};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The size and the network of a [`World`].
pub(crate) struct Hosts {
    n: u32,
    seed: u64,
    links: Links,
    is_encrypted: bool,
}

impl Hosts {
    pub(crate) fn plaintext(n: u32, seed: u64) -> Hosts {
        Hosts { n, seed, links: Links::default(), is_encrypted: false }
    }

    pub(crate) fn encrypted(n: u32, seed: u64) -> Hosts {
        Hosts { is_encrypted: true, ..Hosts::plaintext(n, seed) }
    }

    pub(crate) fn links(self, links: Links) -> Hosts {
        Hosts { links, ..self }
    }

    /// Returns the hosts without processes. `make` builds the stack of each process that is
    /// started.
    pub(crate) fn build(self, make: impl Fn(Process) -> Stack + 'static) -> World<Stack> {
        World::new(self.n, self.seed, self.links, move |start| {
            let mut settings = Settings::new(id(start.node), start.seed);
            if self.is_encrypted {
                settings = settings.encryption(encryption(start.seed));
            }
            let process = Process::at(start.node).session(start.seed);
            let process = Process {
                name: name(start.node),
                address: start.address,
                restored: start.disk.restored(),
                ..process
            };
            Node::new(settings, make(process), Box::new(NoPeers))
        })
    }
}

pub(crate) fn keys() -> KeyRing {
    KeyRing::generate([7; 32])
}

/// Requires encryption with [`keys`], and derives all entropy from the `seed` of the process.
fn encryption(seed: u64) -> EncryptionConfig {
    let counter = AtomicU64::new(1);
    let fresh = Arc::new(move || mix(seed ^ mix(counter.fetch_add(1, Ordering::Relaxed))));
    EncryptionConfig { mode: Mode::Require, keys: keys(), session: seed, fresh }
}

/// Returns links that lose this percentage of datagrams.
pub(crate) fn lossy_udp(percent: u32) -> Links {
    Links { udp_loss_ppm: percent * 10_000, ..Links::default() }
}

pub(crate) fn join(world: &mut World<Stack>, i: u32, seed: u32) {
    let contact = world.contact(i, seed);
    world.command(i, |stack, cx| stack.join(cx, &[contact]));
}

/// Starts `nodes` at once, and joins them through `seed`.
pub(crate) fn start_all(world: &mut World<Stack>, nodes: Range<u32>, seed: u32) {
    for i in nodes.clone() {
        world.start(i);
    }
    for i in nodes.filter(|i| *i != seed) {
        join(world, i, seed);
    }
}

/// Starts node `i`, which joins through another running node. Returns whether there is one.
pub(crate) fn start(world: &mut World<Stack>, i: u32) -> bool {
    world.start(i);
    let Some(seed) = (0..world.len()).find(|seed| *seed != i && world.is_up(*seed)) else {
        return false;
    };
    join(world, i, seed);
    true
}

/// Runs until `is_done`, which is checked after each `step`. Returns the elapsed time, or `None`
/// after `timeout`.
pub(crate) fn until(
    world: &mut World<Stack>,
    step: Duration,
    timeout: Duration,
    is_done: impl Fn(&mut World<Stack>) -> bool,
) -> Option<Duration> {
    let start = world.now();
    while !is_done(world) {
        if world.now() - start >= timeout {
            return None;
        }
        world.run(step);
    }
    Some(world.now() - start)
}

/// Runs for `span`, and returns the traffic of all hosts in that time.
pub(crate) fn traffic(world: &mut World<Stack>, span: Duration) -> Traffic {
    let before = world.total_traffic();
    world.run(span);
    world.total_traffic() - before
}
