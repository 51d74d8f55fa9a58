//! A minimal driver that connects nodes in virtual time, without sockets.

#![allow(dead_code, unreachable_pub)]

mod test_protocol;
pub use test_protocol::*;

use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Now, Output, Settings};
use bruit_proto::{CloseReason, Context, NoPeers, PeerId, Record, StreamId, Tags, Time, Wall};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub const DELAY: Duration = Duration::from_millis(1);

pub fn at(i: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i as u8], 7000))
}

pub fn id(i: usize) -> PeerId {
    PeerId::named(&format!("node-{i}"))
}

pub fn record(i: usize) -> Arc<Record> {
    record_with_session(i, 1)
}

pub fn record_with_session(i: usize, session: u64) -> Arc<Record> {
    Arc::new(Record::new(&format!("node-{i}"), session, vec![at(i)], Tags::default()).unwrap())
}

pub fn settings(i: usize) -> Settings {
    Settings::new(id(i), 1).label("test")
}

/// Returns an encryption configuration whose only key is derived from `key`.
pub fn encryption_config(mode: Mode, key: u8, session: u64) -> EncryptionConfig {
    static FRESH: AtomicU64 = AtomicU64::new(1_000);
    let fresh = Arc::new(|| FRESH.fetch_add(1, Ordering::Relaxed));
    EncryptionConfig { mode, keys: KeyRing::generate([key; 32]), session, fresh }
}

pub fn new_node(settings: Settings) -> Node<TestProtocol> {
    Node::new(settings, TestProtocol::default(), Box::new(NoPeers))
}

/// A scheduled input for a node.
pub enum Due {
    Packet { from: SocketAddr, bytes: Vec<u8> },
    Accept { conn: usize, from: SocketAddr },
    Opened(usize),
    Failed(usize, CloseReason),
    Bytes(usize, Vec<u8>),
    Sent(usize, usize),
    Fin(usize),
    Stored(bruit_proto::Receipt),
}

/// A connection. Side 0 opened it.
pub struct Conn {
    pub ends: [Option<(usize, StreamId)>; 2],
    /// When the last chunk that each side has sent arrives.
    pub busy: [Time; 2],
}

pub struct World {
    pub nodes: BTreeMap<usize, Node<TestProtocol>>,
    pub now: Time,
    pub conns: Vec<Conn>,
    pub due: BTreeMap<(Time, u64), (usize, Due)>,
    /// Every datagram that was sent: from, to, bytes.
    pub sent: Vec<(usize, SocketAddr, Vec<u8>)>,
    /// Every write to a connection: connection index, side, bytes.
    pub written: Vec<(usize, usize, Vec<u8>)>,
    /// The streams for which a node emitted `Drop`.
    pub dropped: Vec<(usize, StreamId)>,
    /// The size of the chunks that writes are split into. Each chunk returns its credit separately.
    pub chunk: usize,
    /// The time between the arrivals of two chunks.
    pub pace: Duration,
    /// Whether connection attempts go unanswered.
    pub silent: bool,
    order: u64,
}

impl World {
    /// Creates nodes `1..=n`, which have each other's records.
    pub fn new(n: usize) -> World {
        let mut world = World {
            nodes: BTreeMap::new(),
            now: Time(5_000_000),
            conns: Vec::new(),
            due: BTreeMap::new(),
            sent: Vec::new(),
            written: Vec::new(),
            dropped: Vec::new(),
            chunk: 1_000,
            pace: Duration::from_micros(1),
            silent: false,
            order: 0,
        };
        for i in 1..=n {
            world.start(i, settings(i));
            for j in (1..=n).filter(|j| *j != i) {
                world.turn(i, |_, cx| cx.set_peer_record(id(j), Some(&record(j))));
            }
            world.drain(i);
        }
        world
    }

    /// Adds node `i` and starts it.
    pub fn start(&mut self, i: usize, settings: Settings) {
        self.nodes.insert(i, new_node(settings));
        let now = self.clock();
        self.node(i).start(now);
    }

    pub fn clock(&self) -> Now {
        Now { mono: self.now, wall: Wall(self.now.0 / 1000) }
    }

    pub fn node(&mut self, i: usize) -> &mut Node<TestProtocol> {
        self.nodes.get_mut(&i).unwrap()
    }

    pub fn log(&self, i: usize) -> &[String] {
        &self.nodes[&i].protocol().log
    }

    pub fn turn<R>(
        &mut self,
        i: usize,
        f: impl FnOnce(&mut TestProtocol, &mut Context<'_, TestProtocol>) -> R,
    ) -> R {
        let now = self.clock();
        let result = self.node(i).command(now, f);
        self.drain(i);
        result
    }

    pub fn schedule(&mut self, after: Duration, i: usize, due: Due) {
        self.order += 1;
        self.due.insert((self.now + after, self.order), (i, due));
    }

    /// Returns the connection index and side of a stream of node `i`.
    pub fn side(&self, i: usize, stream: StreamId) -> Option<(usize, usize)> {
        let find = |c: &Conn| c.ends.iter().position(|e| *e == Some((i, stream)));
        self.conns.iter().enumerate().find_map(|(n, c)| Some((n, find(c)?)))
    }

    /// Executes all outputs of node `i`.
    pub fn drain(&mut self, i: usize) {
        while let Some(output) = self.node(i).poll() {
            match output {
                Output::Packet { to, bytes } => {
                    self.sent.push((i, to, bytes.clone()));
                    if let Some(j) = self.index(to) {
                        self.schedule(DELAY, j, Due::Packet { from: at(i), bytes });
                    }
                }
                Output::Dial { stream, to } => self.connect(i, stream, to),
                Output::Write { stream, bytes } => {
                    assert!(!bytes.is_empty());
                    if let Some((conn, side)) = self.side(i, stream) {
                        bytes.chunks(self.chunk).for_each(|chunk| self.transmit(conn, side, chunk));
                    }
                }
                Output::Shut { stream } => {
                    if let Some((conn, side)) = self.side(i, stream)
                        && let Some((j, _)) = self.conns[conn].ends[1 - side]
                    {
                        let after = self.next_delay(conn, side);
                        self.schedule(after, j, Due::Fin(conn));
                    }
                }
                Output::Drop { stream } => {
                    self.dropped.push((i, stream));
                    if let Some((conn, side)) = self.side(i, stream) {
                        self.conns[conn].ends[side] = None;
                        if let Some((j, _)) = self.conns[conn].ends[1 - side] {
                            self.schedule(DELAY * 30, j, Due::Failed(conn, CloseReason::Reset));
                        }
                    }
                }
                Output::WriteAhead(_) => {}
                Output::Persist { receipt, .. } => self.schedule(DELAY, i, Due::Stored(receipt)),
                Output::Event(event) => self
                    .nodes
                    .get_mut(&i)
                    .unwrap()
                    .command(Now { mono: self.now, wall: Wall(self.now.0 / 1000) }, |p, _| {
                        p.log.push(format!("event {event}"))
                    }),
            }
        }
    }

    /// Returns the delay of the next chunk from `side`, such that chunks arrive in order.
    fn next_delay(&mut self, conn: usize, side: usize) -> Duration {
        let busy = &mut self.conns[conn].busy[side];
        *busy = (*busy).max(self.now + DELAY) + self.pace;
        busy.since(self.now)
    }

    fn transmit(&mut self, conn: usize, side: usize, chunk: &[u8]) {
        self.written.push((conn, side, chunk.to_vec()));
        let after = self.next_delay(conn, side);
        let [mine, theirs] = [side, 1 - side].map(|s| self.conns[conn].ends[s]);
        if let Some((i, _)) = mine {
            self.schedule(after, i, Due::Sent(conn, chunk.len()));
        }
        if let Some((j, _)) = theirs {
            self.schedule(after, j, Due::Bytes(conn, chunk.to_vec()));
        }
    }

    fn index(&self, to: SocketAddr) -> Option<usize> {
        self.nodes.keys().copied().find(|j| at(*j) == to)
    }

    fn connect(&mut self, i: usize, stream: StreamId, to: SocketAddr) {
        self.conns.push(Conn { ends: [Some((i, stream)), None], busy: [Time::ZERO; 2] });
        let conn = self.conns.len() - 1;
        match self.index(to) {
            _ if self.silent => {}
            Some(j) => self.schedule(DELAY, j, Due::Accept { conn, from: at(i) }),
            None => self.schedule(DELAY, i, Due::Failed(conn, CloseReason::Refused)),
        }
    }

    fn deliver(&mut self, i: usize, due: Due) {
        let now = self.clock();
        let end = |w: &World, conn: usize| {
            w.conns[conn].ends.iter().flatten().find(|e| e.0 == i).map(|e| e.1)
        };
        match due {
            Due::Packet { from, bytes } => self.node(i).receive(now, from, &bytes),
            Due::Accept { conn, from } => {
                let Some((initiator, _)) = self.conns[conn].ends[0] else { return };
                let accepted = self.node(i).stream_accepted(now, from).map(|stream| (i, stream));
                self.conns[conn].ends[1] = accepted;
                let result = if accepted.is_some() {
                    Due::Opened(conn)
                } else {
                    Due::Failed(conn, CloseReason::Reset)
                };
                self.schedule(DELAY, initiator, result);
            }
            Due::Stored(receipt) => self.node(i).stored(now, receipt, Ok(())),
            Due::Opened(conn) => {
                if let Some(s) = end(self, conn) {
                    self.node(i).stream_opened(now, s);
                }
            }
            Due::Failed(conn, why) => {
                if let Some(s) = end(self, conn) {
                    self.node(i).stream_failed(now, s, why);
                }
            }
            Due::Bytes(conn, bytes) => {
                if let Some(s) = end(self, conn) {
                    self.node(i).stream_receive(now, s, &bytes);
                }
            }
            Due::Sent(conn, n) => {
                if let Some(s) = end(self, conn) {
                    self.node(i).stream_sent(now, s, n);
                }
            }
            Due::Fin(conn) => {
                if let Some(s) = end(self, conn) {
                    self.node(i).stream_ended(now, s);
                }
            }
        }
        self.drain(i);
    }

    /// Advances virtual time by `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            let timer = self.nodes.iter().filter_map(|(i, n)| Some((n.deadline()?.0, *i))).min();
            let event = self.due.keys().next().copied();
            let next = timer.map_or(Time::MAX, |t| t.0).min(event.map_or(Time::MAX, |e| e.0));
            if next > end {
                break;
            }
            self.now = self.now.max(next);
            match event {
                Some(key) if key.0 <= next => {
                    let (i, due) = self.due.remove(&key).unwrap();
                    self.deliver(i, due);
                }
                _ => {
                    let i = timer.unwrap().1;
                    let now = self.clock();
                    self.node(i).tick(now);
                    self.drain(i);
                }
            }
        }
        self.now = end;
    }
}
