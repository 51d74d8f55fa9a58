//! Three nodes with the full stack on an in-memory network whose traffic can be rewritten with
//! valid checksums.

use bruit_cluster::Process;
use bruit_node::{Node, Now, Output, Settings};
use bruit_proto::{
    CloseReason, Context, NoPeers, PeerId, Reader, Restored, StreamId, Time, Wall,
};
use bruit_stacks::counters::{Counters, Tally};
use bruit_stacks::stack::Mailbox;
use bruit_stacks::query::{self, Answer, Outcome, QueryId, Reply, Request};
use bruit_stacks::unicast::{DirectMessage, Undelivered};
use bruit_stacks::{Membership, Spread, Stack};
use bruit_wire::{Envelope, Hello, MAX_FRAME};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

pub const NAMES: [&str; 3] = ["a", "b", "c"];
/// The wall clock at the start, in milliseconds.
const EPOCH: u64 = 1_800_000_000_000;
const FIRST_PORT: u16 = 7946;

/// A node's index and one of its streams.
type End = (usize, StreamId);

/// A datagram or stream event in transit to a node.
enum Transit {
    Packet { from: usize, to: usize, body: Vec<u8> },
    Hello { to: End, bytes: Vec<u8> },
    Frame { to: End, body: Vec<u8> },
    Closed { to: End },
    Reset { to: End },
}

/// The sending side of a connection.
struct Pipe {
    to: End,
    hello_sent: bool,
    /// Bytes that do not make up a complete frame yet.
    partial: Vec<u8>,
}

struct AcceptAll;

impl query::Listener for AcceptAll {
    fn on_request(&mut self, request: Request) -> Option<Outcome> {
        (request.name == "echo").then(|| Answer::ok(request.payload).into())
    }
    fn on_reply(&mut self, _: QueryId, _: Reply) {}
    fn on_finished(&mut self, _: QueryId) {}
}

impl Mailbox for AcceptAll {
    fn take(&mut self, _: PeerId, _: DirectMessage) -> bool {
        true
    }

    fn done(&mut self, _: StreamId, _: Result<(), Undelivered>) {}
}

pub struct Cluster {
    nodes: Vec<Node<Stack>>,
    /// What each node has persisted.
    disks: [BTreeMap<Vec<u8>, Vec<u8>>; 3],
    pipes: BTreeMap<End, Pipe>,
    transit: VecDeque<Transit>,
    spread: Spread,
    membership: Membership,
    sessions: u64,
    micros: u64,
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], FIRST_PORT + index as u16))
}

fn index_of(to: SocketAddr) -> Option<usize> {
    (0..NAMES.len()).find(|index| address(*index) == to)
}

pub fn id(index: usize) -> PeerId {
    PeerId::named(NAMES[index])
}

fn envelope(index: usize) -> Envelope {
    Envelope::plaintext("", id(index))
}

impl Cluster {
    /// Starts the nodes, which have not joined yet. `variant` selects the dissemination protocol
    /// and the membership.
    pub fn new(variant: u8) -> Cluster {
        let every = Duration::from_millis(200);
        let spreads =
            [Spread::Backlog, Spread::rumor(every), Spread::mail(every), Spread::tree(every)];
        let mut cluster = Cluster {
            nodes: Vec::new(),
            disks: Default::default(),
            pipes: BTreeMap::new(),
            transit: VecDeque::new(),
            spread: spreads[usize::from(variant % 4)].clone(),
            membership: if variant & 4 == 0 { Membership::Full } else { Membership::Both },
            sessions: 0,
            micros: 1,
        };
        for index in 0..NAMES.len() {
            let node = cluster.start(index);
            cluster.nodes.push(node);
        }
        cluster
    }

    fn now(&self) -> Now {
        Now { mono: Time(self.micros), wall: Wall(EPOCH + self.micros / 1000) }
    }

    fn start(&mut self, index: usize) -> Node<Stack> {
        self.sessions += 1;
        let seed = self.sessions;
        let mut process = Process::new(index as u32, NAMES[index].into(), address(index), seed);
        process.restored = Restored::new(self.disks[index].clone());
        process.config.spread = self.spread.clone();
        process.membership = self.membership;
        process.lifecycle.has_seeds = index != 0;
        let stack = process.agent(|parts| {
            parts.mailbox = Some(Box::new(AcceptAll));
            parts.queries = Some(Box::new(AcceptAll));
            let tally = Tally::new(Default::default(), process.session);
            parts.counters = Some(Counters::new(process.record().id(), tally));
        });
        let mut node = Node::new(Settings::new(id(index), seed), stack, Box::new(NoPeers));
        node.start(self.now());
        node
    }

    /// Replaces a node with a new process, with or without its disk.
    pub fn restart(&mut self, index: usize, wipe: bool) {
        if wipe {
            self.disks[index].clear();
        }
        let broken = self
            .pipes
            .keys()
            .filter(|end| self.pipes[end].to.0 == index && end.0 != index)
            .copied()
            .collect::<Vec<_>>();
        self.pipes.retain(|end, pipe| end.0 != index && pipe.to.0 != index);
        self.transit.retain(|transit| match transit {
            Transit::Packet { .. } => true,
            Transit::Hello { to, .. }
            | Transit::Frame { to, .. }
            | Transit::Closed { to }
            | Transit::Reset { to } => to.0 != index,
        });
        self.transit.extend(broken.into_iter().map(|to| Transit::Reset { to }));
        self.nodes[index] = self.start(index);
        self.join(index);
    }

    /// Joins a node through the previous one.
    pub fn join(&mut self, index: usize) {
        let contact = self.nodes[index].contact(address((index + NAMES.len() - 1) % NAMES.len()));
        self.command(index, |stack, cx| stack.join(cx, &[contact]));
    }

    /// Runs a command on a node and discards its result: any command may be refused.
    pub fn command<R>(
        &mut self,
        index: usize,
        f: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> R,
    ) {
        let now = self.now();
        self.nodes[index].command(now, f);
        self.collect(index);
    }

    pub fn advance(&mut self, millis: u64) {
        self.micros += millis * 1000;
        for index in 0..NAMES.len() {
            let now = self.now();
            self.nodes[index].tick(now);
            self.collect(index);
        }
    }

    /// Queues a datagram with these messages.
    pub fn inject(&mut self, from: usize, to: usize, body: &[u8]) {
        self.transit.push_front(Transit::Packet { from, to, body: body.to_vec() });
    }

    /// The messages of the datagrams and frames in transit.
    pub fn bodies(&mut self) -> Vec<&mut Vec<u8>> {
        let bodies = self.transit.iter_mut().filter_map(|transit| match transit {
            Transit::Packet { body, .. } | Transit::Frame { body, .. } => Some(body),
            _ => None,
        });
        bodies.collect()
    }

    /// Drops all datagrams in transit.
    pub fn lose_packets(&mut self) {
        self.transit.retain(|transit| !matches!(transit, Transit::Packet { .. }));
    }

    /// Delivers up to `count` items, including those that the deliveries cause.
    pub fn deliver(&mut self, count: usize) {
        let now = self.now();
        for _ in 0..count {
            let Some(transit) = self.transit.pop_front() else { return };
            let mut bytes = Vec::new();
            let receiver = match transit {
                Transit::Packet { from, to, body } => {
                    envelope(from).begin(&mut bytes);
                    bytes.extend(body);
                    envelope(from).finish_plaintext(id(to), &mut bytes);
                    self.nodes[to].receive(now, address(from), &bytes);
                    to
                }
                Transit::Hello { to: (node, stream), bytes } => {
                    self.nodes[node].stream_receive(now, stream, &bytes);
                    node
                }
                Transit::Frame { to: (node, stream), body } => {
                    envelope(node).frame(&body[..body.len().min(MAX_FRAME)], &mut bytes);
                    self.nodes[node].stream_receive(now, stream, &bytes);
                    node
                }
                Transit::Closed { to: (node, stream) } => {
                    self.nodes[node].stream_ended(now, stream);
                    node
                }
                Transit::Reset { to: (node, stream) } => {
                    self.nodes[node].stream_failed(now, stream, CloseReason::Reset);
                    node
                }
            };
            self.collect(receiver);
        }
    }

    /// Carries out a node's effects.
    fn collect(&mut self, index: usize) {
        let now = self.now();
        while let Some(output) = self.nodes[index].poll() {
            match output {
                Output::Packet { to, bytes } => {
                    assert!(bytes.len() <= 1200, "a datagram of {} bytes", bytes.len());
                    let Some(to) = index_of(to) else { continue };
                    if let Ok(opened) = envelope(to).open_plaintext(&bytes) {
                        self.transit.push_back(Transit::Packet {
                            from: index,
                            to,
                            body: opened.body.into_owned(),
                        });
                    }
                }
                Output::Dial { stream, to } => self.connect((index, stream), to),
                Output::Write { stream, bytes } => {
                    if let Some(pipe) = self.pipes.get_mut(&(index, stream)) {
                        pipe.write(&bytes, &mut self.transit);
                    }
                    self.nodes[index].stream_sent(now, stream, bytes.len());
                }
                Output::Shut { stream } => {
                    self.transit.extend(
                        self.pipes
                            .remove(&(index, stream))
                            .map(|pipe| Transit::Closed { to: pipe.to }),
                    );
                }
                Output::Drop { stream } => {
                    self.transit.extend(
                        self.pipes
                            .remove(&(index, stream))
                            .map(|pipe| Transit::Reset { to: pipe.to }),
                    );
                }
                Output::Persist { receipt, batch, .. } => {
                    for (key, value) in batch {
                        match value {
                            Some(value) => self.disks[index].insert(key, value),
                            None => self.disks[index].remove(&key),
                        };
                    }
                    self.nodes[index].stored(now, receipt, Ok(()));
                }
                Output::WriteAhead(_) | Output::Event(_) => {}
            }
        }
    }

    fn connect(&mut self, initiator: End, to: SocketAddr) {
        let now = self.now();
        let accepted = index_of(to)
            .and_then(|to| Some((to, self.nodes[to].stream_accepted(now, address(initiator.0))?)));
        let Some(acceptor) = accepted else {
            return self.nodes[initiator.0].stream_failed(now, initiator.1, CloseReason::Refused);
        };
        for (from, to) in [(initiator, acceptor), (acceptor, initiator)] {
            self.pipes.insert(from, Pipe { to, hello_sent: false, partial: Vec::new() });
        }
        self.nodes[initiator.0].stream_opened(now, initiator.1);
    }
}

impl Pipe {
    /// Splits the byte stream into its hello and the bodies of its frames.
    fn write(&mut self, bytes: &[u8], transit: &mut VecDeque<Transit>) {
        self.partial.extend_from_slice(bytes);
        if !self.hello_sent {
            if self.partial.len() < Hello::SIZE {
                return;
            }
            self.hello_sent = true;
            transit.push_back(Transit::Hello {
                to: self.to,
                bytes: self.partial.drain(..Hello::SIZE).collect(),
            });
        }
        while let Ok(length) = Reader::new(&self.partial).varint() {
            // The length, a checksum of four bytes, the body.
            let start = bruit_proto::varint_size(length) + 4;
            let end = start + length as usize;
            let Some(body) = self.partial.get(start..end) else { return };
            transit.push_back(Transit::Frame { to: self.to, body: body.to_vec() });
            self.partial.drain(..end);
        }
    }
}
