//! Runs stacks in a [`Harness`], which passes their messages on without encoding them.
//!
//! Tests that need packets, encryption or a real disk use a [`bruit_cluster::Cluster`] instead.

use bruit_cluster::{MS, Process, SECOND};
use bruit_proto::conformance::{ConformanceTest, corrupted};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Context, Duration, PeerId, Restored, Tags};
use bruit_stacks::events::Filter;
use bruit_stacks::{Event, Message, Stack};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Returns the id of the node at a site of a [`Network`].
pub(crate) fn id(site: u32) -> PeerId {
    process(site, 0).record().id()
}

/// Returns a process with an empty disk. Its host is its site, which is counted from 1.
pub(crate) fn process(site: u32, session: u64) -> Process {
    Process::new(site, format!("n{site}"), ([10, 0, 0, site as u8], 7946).into(), session)
}

/// Sets the tag `role` to `web` on every `n`th site, and to `db` on the others.
pub(crate) fn web_every(n: u32, mut process: Process) -> Process {
    let role = if process.host.is_multiple_of(n) { "web" } else { "db" };
    process.tags = Tags::from_iter([("role", role)]);
    process
}

/// Builds a library node without optional parts.
pub(crate) fn bare(process: Process) -> Stack {
    process.library(|_| {})
}

/// Builds a library node with endpoint state.
pub(crate) fn stateful(process: Process) -> Stack {
    process.library(|parts| parts.state = Some(Arc::default()))
}

/// Returns links that lose this percentage of packets.
pub(crate) fn lossy(percent: u32) -> Links {
    Links { loss_ppm: percent * 10_000, ..Links::default() }
}

/// Stacks at the sites `1..=n` of a [`Harness`].
pub(crate) struct Network {
    harness: Harness<Stack>,
    n: u32,
}

impl Network {
    /// Starts `n` nodes that do not know each other.
    pub(crate) fn new(n: u32, seed: u64, links: Links, make: impl Fn(Process) -> Stack) -> Self {
        let mut stacks = (1..=n).map(|site| make(process(site, site.into())));
        Network {
            harness: Harness::with_ids((1..=n).map(id).collect(), seed, links, |_| {
                stacks.next().unwrap()
            })
            .without_trace_hash(),
            n,
        }
    }

    /// Starts `n` nodes, joins them through site 1, and runs for `span`.
    pub(crate) fn joined(n: u32, span: Duration, make: impl Fn(Process) -> Stack) -> Self {
        let mut net = Network::new(n, 1, Links::default(), make);
        net.join_all();
        net.run(span);
        net
    }

    /// Returns an idle cluster in which all `n` nodes know each other, without the events of
    /// joining.
    pub(crate) fn converged(n: u32, links: Links, make: impl Fn(Process) -> Stack) -> Self {
        let mut net = Network::new(n, 1, links, make);
        net.join_all();
        net.run_until(10 * SECOND, |net| (1..=n).all(|i| live_members(net.site(i)) == n))
            .expect("all nodes join");
        net.run(2 * SECOND);
        net.discard_events();
        net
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
        let mut process = process(i, session);
        process.restored = Restored::new(self.disk(i).clone());
        self.restart(i, make(process));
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

impl Deref for Network {
    type Target = Harness<Stack>;
    fn deref(&self) -> &Harness<Stack> {
        &self.harness
    }
}

impl DerefMut for Network {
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
            make: &|site| make(process(site, site.into())),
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
