//! A test stack of endpoint state and a protocol that only generates packets, which stands in for
//! `swim`.

use super::{World, disk, secs};
use bruit_proto::harness::{Beat, Harness, Links};
use bruit_proto::{Change, Context, Duration, PeerId, Protocol, Restored, Rng, Wiring, compose};
use bruit_state::{Config, Event, State};
use std::sync::Arc;

/// A node that runs the packet generator and endpoint state.
pub struct Node {
    pub beat: Beat,
    pub state: State,
    rngs: (Rng, Rng),
    wiring: Wiring<PartEvent>,
}

impl Node {
    pub fn new(me: PeerId, seed: u64, config: Arc<Config>, stored: Option<u64>) -> Node {
        Node::restored(me, seed, config, &disk(stored))
    }

    pub fn restored(me: PeerId, seed: u64, config: Arc<Config>, rows: &Restored) -> Node {
        Node {
            beat: Beat::default(),
            state: State::new(me, config).with_persistence(rows),
            rngs: (Rng::named(seed, me, "beat"), Rng::named(seed, me, "state")),
            wiring: Wiring::default(),
        }
    }

    /// Reports every peer as a live member.
    pub fn meet_all(&mut self, cx: &mut Context<'_, Self>) {
        for i in 0..cx.peers.len() {
            let peer = cx.peers.get(i);
            self.in_state(cx, |state, cx| state.on_peer(cx, peer, Change::Up));
        }
    }

    pub fn in_state<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut State, &mut Context<'_, State>) -> R,
    ) -> R {
        let result = self.call_state(cx, f);
        self.drain(cx);
        result
    }

    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(emitted) = self.wiring.next_event() {
            if let PartEvent::State(event) = emitted {
                cx.notify(event);
            }
        }
    }
}

compose! {
    impl [] Node;
    event: Event;
    markers: at;
    piggyback: [State, Beat];
    parts in self: Node {
        /// The packet generator.
        Beat: Beat {
            index: 0, field: [beat], rng: [rngs.0], peers: [outer], accessor: call_beat,
        }
        /// Endpoint state.
        State: State {
            index: 1, field: [state], rng: [rngs.1], peers: [outer], accessor: call_state,
        }
    }
}

/// A cluster of `n` nodes with simulated membership. The constructors take the packet loss in
/// percent.
pub struct Members {
    pub net: Harness<Node>,
    pub n: u32,
    seed: u64,
    config: Arc<Config>,
}

impl Members {
    pub fn new(n: u32, seed: u64, loss: u32) -> Members {
        Members::with(n, seed, loss, Config::default())
    }

    pub fn with(n: u32, seed: u64, loss: u32, config: Config) -> Members {
        let links = Links { loss_ppm: loss * 10_000, ..Links::default() };
        let config = Arc::new(config);
        let mut net = Harness::new(n, seed, links, |me| Node::new(me, seed, config.clone(), None))
            .without_trace_hash();
        (1..=n).for_each(|i| net.turn(i, Node::meet_all));
        Members { net, n, seed, config }
    }

    /// Reports a membership change of node `of` to all other running nodes.
    pub fn membership(&mut self, of: u32, change: Change) {
        let peer = PeerId(of.into());
        let others: Vec<u32> = (1..=self.n).filter(|i| *i != of && self.net.is_up(*i)).collect();
        others
            .into_iter()
            .for_each(|i| self.net.turn(i, |node, cx| node.on_peer(cx, peer, change)));
    }

    /// Restarts node `i` with everything that it persisted.
    pub fn restart_from_disk(&mut self, i: u32) {
        let rows = Restored::new(self.net.disk(i).clone()).part::<at::State<Node>>();
        let node = Node::restored(PeerId(i.into()), self.seed, self.config.clone(), &rows);
        self.net.restart(i, node);
        self.net.turn(i, Node::meet_all);
        self.membership(i, Change::Up);
    }

    pub fn all_have_shared(&self, namespace: &str, key: &str, value: &str) -> bool {
        self.up().into_iter().all(|i| {
            self.state(i).get_in(namespace, key).is_some_and(|shared| &*shared.value.value == value)
        })
    }

    pub fn all_equal(&self) -> bool {
        let up = self.up();
        up.iter().all(|i| self.state(*i).checksum() == self.state(up[0]).checksum())
    }

    pub fn until(&mut self, seconds: u64, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        let start = self.net.now();
        while !done(self) {
            if self.net.now().since(start) >= secs(seconds) {
                return None;
            }
            self.net.run(Duration::from_millis(10));
        }
        Some(self.net.now().since(start))
    }
}

impl World for Members {
    type Node = Node;

    fn net_mut(&mut self) -> &mut Harness<Node> {
        &mut self.net
    }

    fn size(&self) -> u32 {
        self.n
    }

    fn is_up(&self, i: u32) -> bool {
        self.net.is_up(i)
    }

    fn state(&self, i: u32) -> &State {
        &self.net.site(i).state
    }

    fn turn<R>(&mut self, i: u32, f: impl FnOnce(&mut State, &mut Context<'_, State>) -> R) -> R {
        self.net.turn(i, |node, cx| node.in_state(cx, f))
    }

    fn kill(&mut self, i: u32) {
        self.net.kill(i);
        self.membership(i, Change::Down);
    }

    fn restart(&mut self, i: u32, stored: Option<u64>) {
        let node = Node::new(PeerId(i.into()), self.seed, self.config.clone(), stored);
        self.net.restart(i, node);
        self.net.turn(i, Node::meet_all);
        self.membership(i, Change::Up);
    }
}
