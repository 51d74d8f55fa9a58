//! A cluster of agents in the simulator, for tests, invariant checks and benchmarks.
//!
//! ```text
//! let mut cluster = Cluster::builder(3).seed(seed).settled();
//! cluster.put(0, "key", "value");
//! cluster.cut(0, 1);
//! cluster.restart(2);
//! cluster.until(0..3, 5 * SECOND, |cluster, i| cluster.has(i, "key"));
//! ```
//!
//! A [`Cluster`] dereferences to its [`World`], which has the clock and all faults. Its nodes are
//! encrypted agents with a disk and default settings, unless [`Builder::nodes`] changes their
//! [`Process`].

mod clients;
mod operator;
mod process;
mod waiting;

use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Settings};
use bruit_proto::{Duration, NoPeers, mix};
use bruit_sim::{Links, ProcessStart, World};
use bruit_stacks::Stack;
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};

pub use bruit_sim::{id, name};
pub use clients::Acknowledgement;
pub use operator::Leave;
pub use process::Process;

/// One millisecond.
pub const MS: Duration = Duration::from_millis(1);
/// One second.
pub const SECOND: Duration = Duration::from_secs(1);

/// Simulated hosts, numbered from 0, each of which runs at most one node.
pub struct Cluster {
    world: World<Stack>,
    next: Rc<RefCell<NextProcess>>,
    acknowledgements: Receiver<clients::Written>,
}

/// How the next process is built.
struct NextProcess {
    make: Box<dyn Fn(Process) -> Stack>,
    has_seeds: bool,
}

impl Cluster {
    /// Returns a builder for a cluster of `hosts` hosts.
    pub fn builder(hosts: u32) -> Builder {
        Builder {
            hosts,
            seed: 1,
            links: Links::default(),
            encryption: Some(Mode::Require),
            make: Box::new(|process| process.agent(|_| {})),
        }
    }

    /// Replaces the function of [`Builder::nodes`] for the processes that start from now on.
    pub fn set_nodes(&mut self, make: impl Fn(Process) -> Stack + 'static) {
        self.next.borrow_mut().make = Box::new(make);
    }

    /// Makes one node check its own state, which panics if it is inconsistent. The time selects the
    /// node, because checking all of them at every step would dominate a campaign.
    pub fn check_one_node(&self) {
        let start = (mix(self.now().as_micros() as u64) % u64::from(self.len())) as u32;
        if let Some(i) = (start..self.len()).chain(0..start).find(|i| self.is_up(*i)) {
            self.protocol(i).check_invariants();
        }
    }
}

impl Deref for Cluster {
    type Target = World<Stack>;

    fn deref(&self) -> &World<Stack> {
        &self.world
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut World<Stack> {
        &mut self.world
    }
}

/// The settings of a [`Cluster`].
#[must_use]
pub struct Builder {
    hosts: u32,
    seed: u64,
    links: Links,
    encryption: Option<Mode>,
    make: Box<dyn Fn(Process) -> Stack>,
}

impl Builder {
    /// Sets the random seed, which is 1 by default.
    pub fn seed(self, seed: u64) -> Builder {
        Builder { seed, ..self }
    }

    /// Sets the network, which is that of one data centre by default.
    pub fn links(self, links: Links) -> Builder {
        Builder { links, ..self }
    }

    /// Sets whether traffic is encrypted with [`keys`], as it is by default.
    pub fn encrypted(self, is_encrypted: bool) -> Builder {
        Builder { encryption: is_encrypted.then_some(Mode::Require), ..self }
    }

    /// Sets the function that builds each node, with [`Process::agent`] or [`Process::library`].
    pub fn nodes(self, make: impl Fn(Process) -> Stack + 'static) -> Builder {
        Builder { make: Box::new(make), ..self }
    }

    /// Returns the hosts without processes.
    pub fn build(self) -> Cluster {
        let Builder { hosts, seed, links, encryption, make } = self;
        let next = Rc::new(RefCell::new(NextProcess { make, has_seeds: false }));
        let (sender, acknowledgements) = channel();
        let shared = Rc::clone(&next);
        let world = World::new(hosts, seed, links, move |start: ProcessStart<'_>| {
            let next = shared.borrow();
            let stack = (next.make)(Process::starting(&start, next.has_seeds, sender.clone()));
            let settings = Settings {
                encryption: encryption.map(|mode| encryption_config(start.seed, mode)),
                group: start.group,
                ..Settings::new(stack.swim().me().id(), start.seed)
            };
            Node::new(settings, stack, Box::new(NoPeers))
        });
        Cluster { world, next, acknowledgements }
    }

    /// Starts all nodes, and returns the cluster once it is idle.
    pub fn settled(self) -> Cluster {
        let mut cluster = self.build();
        cluster.settle(0..cluster.len());
        cluster
    }
}

/// Returns the key ring of all encrypted clusters.
pub fn keys() -> KeyRing {
    KeyRing::generate([7; 32])
}

/// Returns the encryption settings of a process, whose entropy derives from its `session`.
pub fn encryption_config(session: u64, mode: Mode) -> EncryptionConfig {
    let counter = AtomicU64::new(1);
    let fresh = Arc::new(move || mix(session ^ mix(counter.fetch_add(1, Ordering::Relaxed))));
    EncryptionConfig { mode, keys: keys(), session, fresh }
}

/// Returns links that lose this percentage of datagrams.
pub fn lossy_udp(percent: u32) -> Links {
    Links { udp_loss_ppm: percent * 10_000, ..Links::default() }
}
