use super::{CYCLE_INTERVAL, K, Run, links};
use bruit_proto::{Rng, mix};
use bruit_sim::{LinkModel, Uplink};
use std::time::Duration;

/// The time span of a bucket in microseconds, equal to the minimum latency.
const BUCKET_WIDTH_US: u64 = 1_000;
/// The number of buckets. They cover four seconds, more than any latency that occurs in practice.
/// Later events are dropped.
const BUCKETS: usize = 1 << 12;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Cycle,
    Push,
    Feedback { was_new: bool },
}

#[derive(Clone, Copy)]
struct Event {
    at: u64,
    to: u32,
    from: u32,
    kind: Kind,
}

#[derive(Clone, Copy, Default)]
struct Node {
    sent: u32,
    cycle: u16,
    since: u16,
    counter: u8,
    known: bool,
    hot: bool,
    got_feedback: bool,
    useful: bool,
}

/// The baseline implementation: an array of nodes and an array of time buckets, without any
/// abstraction.
pub struct Baseline {
    seed: u64,
    nodes: Vec<Node>,
    buckets: Vec<Vec<Event>>,
    /// Empty buckets whose allocations can be reused.
    spare: Vec<Vec<Event>>,
    medium: LinkModel,
    now: u64,
    events: u64,
}

impl Baseline {
    /// Creates `nodes` nodes and starts a rumor at the first.
    pub fn new(nodes: u32, seed: u64) -> Baseline {
        let medium = LinkModel::new(links());
        let nodes = vec![Node::default(); nodes as usize];
        let mut run = Baseline {
            seed: mix(seed),
            nodes,
            buckets: vec![Vec::new(); BUCKETS],
            spare: Vec::new(),
            medium,
            now: 0,
            events: 0,
        };
        run.infect(0, 0);
        run
    }

    fn infect(&mut self, i: u32, now: u64) {
        let node = &mut self.nodes[i as usize];
        node.known = true;
        node.hot = true;
        node.since = node.cycle;
        self.push(Event {
            at: now + CYCLE_INTERVAL.as_micros() as u64,
            to: i,
            from: i,
            kind: Kind::Cycle,
        });
    }

    fn push(&mut self, event: Event) {
        let bucket = event.at / BUCKET_WIDTH_US;
        if bucket < self.now / BUCKET_WIDTH_US + BUCKETS as u64 {
            let bucket = &mut self.buckets[bucket as usize % BUCKETS];
            if bucket.capacity() == 0 {
                *bucket = self.spare.pop().unwrap_or_default();
            }
            bucket.push(event);
        }
    }

    fn rng(&mut self, i: u32) -> Rng {
        let node = &mut self.nodes[i as usize];
        node.sent += 1;
        Rng::seeded(self.seed ^ mix(u64::from(i) << 32 | u64::from(node.sent)))
    }

    fn send(&mut self, now: u64, from: u32, to: u32, kind: Kind, mut rng: Rng) {
        if let Some((at, _)) =
            self.medium.transmit((from, to), now, 30, &mut Uplink::default(), &mut rng)
        {
            self.push(Event { at, to, from, kind });
        }
    }

    fn handle(&mut self, Event { at, to, from, kind }: Event) {
        let n = self.nodes.len() as u32;
        let node = &mut self.nodes[to as usize];
        match kind {
            Kind::Push => {
                let was_new = !node.known || node.hot && node.since == node.cycle;
                if !node.known {
                    self.infect(to, at);
                }
                let rng = self.rng(to);
                self.send(at, to, from, Kind::Feedback { was_new }, rng);
            }
            Kind::Feedback { was_new } => {
                node.got_feedback = true;
                node.useful |= was_new;
            }
            Kind::Cycle => {
                if node.useful {
                    node.counter = 0;
                } else if node.got_feedback {
                    node.counter += 1;
                }
                node.got_feedback = false;
                node.useful = false;
                node.hot = u32::from(node.counter) < K;
                if node.hot {
                    node.cycle += 1;
                    let mut rng = self.rng(to);
                    let other = rng.below(n - 1);
                    self.send(at, to, other + u32::from(other >= to), Kind::Push, rng);
                    self.push(Event {
                        at: at + CYCLE_INTERVAL.as_micros() as u64,
                        to,
                        from: to,
                        kind: Kind::Cycle,
                    });
                }
            }
        }
    }
}

impl Run for Baseline {
    fn run(&mut self, span: Duration) {
        for _ in 0..span.as_micros() as u64 / BUCKET_WIDTH_US {
            let slot = (self.now / BUCKET_WIDTH_US) as usize % BUCKETS;
            let mut bucket = std::mem::take(&mut self.buckets[slot]);
            bucket.sort_unstable_by_key(|event| (event.to, event.at, event.from));
            self.events += bucket.len() as u64;
            for event in bucket.drain(..) {
                self.handle(event);
            }
            self.spare.push(bucket);
            self.now += BUCKET_WIDTH_US;
        }
    }
    fn events(&self) -> u64 {
        self.events
    }
    fn known(&self) -> u64 {
        self.nodes.iter().filter(|node| node.known).count() as u64
    }
}
