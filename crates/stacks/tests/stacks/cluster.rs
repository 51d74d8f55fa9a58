//! Builds the simulated clusters of all tests.
//!
//! A test supplies a function that turns a [`Process`] into a stack with the features it needs.
//! [`Cluster`] runs these stacks without encoding their messages. [`world`] runs them as complete
//! nodes, with packets, encryption and disks.

pub(crate) mod world;

use bruit_proto::conformance::{ConformanceTest, corrupted};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Context, Duration, PeerId, Record, Restored, Tags};
use bruit_stacks::aggregate::{self, Aggregate};
use bruit_stacks::events::Filter;
use bruit_stacks::kv::{self, Kv};
use bruit_stacks::{CoreConfig, Event, Message, Stack};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Returns the id of the node at a site of a [`Cluster`].
pub(crate) fn id(site: u32) -> PeerId {
    Process::at(site).record().id()
}

/// The identity, settings and stored state from which a stack is built.
pub(crate) struct Process {
    /// The site in a [`Cluster`], counted from 1, or the host in a [`world`], counted from 0.
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) tags: Tags,
    pub(crate) session: u64,
    pub(crate) seed: u64,
    pub(crate) config: CoreConfig,
    pub(crate) restored: Restored,
}

impl Process {
    /// Returns a process with an empty disk, whose session and seed are the number of its site.
    pub(crate) fn at(site: u32) -> Process {
        Process {
            index: site,
            name: format!("n{site}"),
            address: ([10, 0, 0, site as u8], 7946).into(),
            tags: Tags::default(),
            session: site.into(),
            seed: site.into(),
            config: CoreConfig::default(),
            restored: Restored::default(),
        }
    }

    /// Sets both the session and the seed.
    pub(crate) fn session(self, session: u64) -> Process {
        Process { session, seed: session, ..self }
    }

    /// Sets the tag `role` to `web` if the index is a multiple of `n`, and to `db` otherwise.
    pub(crate) fn web_every(self, n: u32) -> Process {
        let role = if self.index.is_multiple_of(n) { "web" } else { "db" };
        Process { tags: Tags::from_iter([("role", role)]), ..self }
    }

    fn record(&self) -> Arc<Record> {
        Arc::new(
            Record::new(&self.name, self.session, vec![self.address], self.tags.clone()).unwrap(),
        )
    }

    /// Builds the full stack without optional protocols.
    pub(crate) fn full(&self) -> Stack {
        Stack::new(
            self.seed,
            self.config.clone(),
            self.config.history(),
            self.record(),
            &self.restored,
        )
    }

    /// Builds the full stack with endpoint state.
    pub(crate) fn stateful(&self) -> Stack {
        self.full().with_state(Arc::default(), &self.restored)
    }

    /// Builds the stack of an agent. `adjust` may replace or omit parts.
    pub(crate) fn agent(
        &self,
        lifecycle: bruit_stacks::lifecycle::Config,
        adjust: impl FnOnce(&mut bruit_stacks::parts::Parts),
    ) -> Stack {
        self.full().into_agent(lifecycle, &self.restored, adjust)
    }

    pub(crate) fn kv(&self, config: kv::Config) -> Kv {
        Kv::new(self.record().id(), Arc::new(config), Stack::take_kv(&mut self.restored.clone()))
            .unwrap()
    }

    pub(crate) fn aggregate(&self, config: Arc<aggregate::Config>) -> Aggregate {
        Aggregate::new(self.record(), config).unwrap()
    }
}

/// Returns links that lose this percentage of packets.
pub(crate) fn lossy(percent: u32) -> Links {
    Links { loss_ppm: percent * 10_000, ..Links::default() }
}

/// Stacks at the sites `1..=n` of a [`Harness`].
pub(crate) struct Cluster {
    harness: Harness<Stack>,
    n: u32,
}

impl Cluster {
    /// Starts `n` nodes that do not know each other.
    pub(crate) fn new(n: u32, seed: u64, links: Links, make: impl Fn(Process) -> Stack) -> Self {
        let mut stacks = (1..=n).map(|site| make(Process::at(site)));
        Cluster {
            harness: Harness::with_ids((1..=n).map(id).collect(), seed, links, |_| {
                stacks.next().unwrap()
            })
            .without_trace_hash(),
            n,
        }
    }

    /// Starts `n` nodes, joins them through site 1, and runs for `span`.
    pub(crate) fn joined(n: u32, span: Duration, make: impl Fn(Process) -> Stack) -> Self {
        let mut cluster = Cluster::new(n, 1, Links::default(), make);
        cluster.join_all();
        cluster.run(span);
        cluster
    }

    /// Returns an idle cluster in which all `n` nodes know each other, without the events of
    /// joining.
    pub(crate) fn converged(n: u32, links: Links, make: impl Fn(Process) -> Stack) -> Self {
        let mut cluster = Cluster::new(n, 1, links, make);
        cluster.join_all();
        cluster
            .run_until(10 * SECOND, |net| (1..=n).all(|i| live_members(net.site(i)) == n))
            .expect("all nodes join");
        cluster.run(2 * SECOND);
        cluster.discard_events();
        cluster
    }

    pub(crate) fn join(&mut self, i: u32, seeds: &[u32]) {
        let contacts: Vec<PeerId> =
            seeds.iter().map(|seed| PeerId::contact((*seed).into())).collect();
        self.turn(i, |stack, cx| stack.join(cx, &contacts));
    }

    fn join_all(&mut self) {
        for i in 2..=self.n {
            self.join(i, &[1]);
        }
    }

    /// Joins the nodes 20 ms apart, each through its `seeds`, and runs until partial views have
    /// settled.
    pub(crate) fn join_in_turn(&mut self, seeds: impl Fn(u32) -> Vec<u32>) {
        for i in 2..=self.n {
            self.join(i, &seeds(i));
            self.run(20 * MS);
        }
        self.run(20 * SECOND);
    }

    /// Replaces the process at site `i` with one that restores its disk.
    pub(crate) fn restore(&mut self, i: u32, session: u64, make: impl Fn(Process) -> Stack) {
        let restored = Restored::new(self.disk(i).clone());
        self.restart(i, make(Process { restored, ..Process::at(i).session(session) }));
    }

    pub(crate) fn kill_all(&mut self) {
        for i in 1..=self.n {
            self.kill(i);
        }
    }

    pub(crate) fn discard_events(&mut self) {
        for i in 1..=self.n {
            self.events(i);
        }
    }

    pub(crate) fn broadcast(&mut self, i: u32, name: &str) {
        self.turn(i, |stack, cx| stack.event(cx, name, b"", Filter::all())).unwrap();
    }

    /// Returns the names of the events that node `i` has delivered since the last call.
    pub(crate) fn delivered(&mut self, i: u32) -> Vec<String> {
        delivered_names(&self.events(i))
    }
}

impl Deref for Cluster {
    type Target = Harness<Stack>;
    fn deref(&self) -> &Harness<Stack> {
        &self.harness
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Harness<Stack> {
        &mut self.harness
    }
}

pub(crate) fn delivered_names(events: &[Event]) -> Vec<String> {
    events
        .iter()
        .filter_map(
            |event| if let Event::Delivered(x) = event { Some(x.name.to_string()) } else { None },
        )
        .collect()
}

/// Returns the number of live members that a node knows, including itself.
pub(crate) fn live_members(stack: &Stack) -> u32 {
    stack.swim().members().filter(|member| member.is_live()).count() as u32
}

/// The conformance tests of a stack, on five nodes that join through site 1.
pub(crate) struct Conformance {
    pub(crate) max_timers: usize,
    /// The limit for the sum of a node's members, its events and `other_size`.
    pub(crate) max_size: usize,
    pub(crate) other_size: fn(&Stack) -> usize,
    pub(crate) before_join: fn(u32, &mut Stack, &mut Context<'_, Stack>),
}

impl Conformance {
    pub(crate) fn new(max_timers: usize, max_size: usize) -> Self {
        Conformance { max_timers, max_size, other_size: |_| 0, before_join: |_, _, _| {} }
    }

    /// Runs the tests with corrupted variants of `samples`.
    pub(crate) fn check(&self, make: impl Fn(Process) -> Stack, samples: &[Message]) {
        let common_size =
            |stack: &Stack| stack.swim().members().count() + stack.events().store().len();
        let test = ConformanceTest {
            ids: (1..=5).map(id).collect(),
            make: &|site| make(Process::at(site)),
            greet: &|site, stack: &mut Stack, cx| {
                (self.before_join)(site, stack, cx);
                if site > 1 {
                    stack.join(cx, &[PeerId::contact(1)]);
                }
            },
            arbitrary: &|rng| corrupted(samples, rng),
            timers: self.max_timers,
            holds: &|stack| common_size(stack) + (self.other_size)(stack),
            most: self.max_size,
        };
        test.check();
        test.check_composition();
    }
}
