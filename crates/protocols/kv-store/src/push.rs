//! The streams on which a node pushes large items, and bursts of small ones, to its children in the
//! broadcast tree.
//!
//! Data follows a notice, which names the receiver's segment and tells it that
//! something is [on its way](crate::reassembly). Items of up to [`PIECE_SIZE`] bytes then travel in
//! an ordinary update, and a larger one in pieces. A stream stays open for further items, and ends
//! with [`END`].

use crate::compare::Repair;
use crate::item::{Item, KeyVersion};
use crate::kv::Kv;
use crate::message::{END, MAX_ITEMS, Message};
use crate::replicas::Replicas;
use crate::table::Table;
use crate::tree::Root;
use bruit_antientropy::{IDLE_TIMEOUT, PIECE_SIZE};
use bruit_data_structures::{Segment, Set};
use bruit_proto::{Class, Context, Duration, PeerId, Room, StreamId, Time, Wire};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of outbound streams. Among 1,000 nodes that all write, each has about this
/// many children in all trees together. Their buffers take 4 MiB.
const MAX_STREAMS: usize = 64;
/// The maximum number of queued items over all streams: 2,048 for each of 16 children, in 3 MiB.
/// Values stay in the table until their stream has room. Anti-entropy repairs the excess.
const MAX_QUEUED: usize = 32 << 10;
/// How long an idle stream stays open. It is well below the receiver's [`IDLE_TIMEOUT`].
const LINGER: Duration = Duration::from_secs(5);

/// A version to deliver to the replicas in a segment of the tree of `root`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push {
    pub(crate) root: Root,
    pub(crate) segment: Segment,
    pub(crate) version: KeyVersion,
}

impl Push {
    /// Returns the delivery of a local write, whose subtree has all replicas.
    pub(crate) fn to_all(root: Root, version: KeyVersion) -> Push {
        Push { root, segment: Segment::ALL, version }
    }
}

/// The outbound streams and their queues.
#[derive(Debug, Default)]
pub(crate) struct PushStreams {
    links: BTreeMap<PeerId, Link>,
    /// The streams that have ended on this side only.
    closing: BTreeSet<StreamId>,
    queued: usize,
}

/// The queue and the stream for one child.
#[derive(Debug, Default)]
struct Link {
    /// `None` while the link waits for a free stream.
    stream: Option<StreamId>,
    is_open: bool,
    /// Whether the node is going to call `fill`.
    is_awake: bool,
    queue: VecDeque<Push>,
    /// The messages that precede the rest of `item`, or that did not fit in the stream's buffer.
    ready: VecDeque<Message>,
    /// The item that is being sent in pieces, and the bytes of its value that remain.
    item: Option<(Item, usize)>,
    used_at: Time,
}

fn piece(item: &Item, remaining: usize, bytes: Vec<u8>) -> Message {
    let size = item.size();
    Message::Repair(Repair::Piece { at: (size - remaining) as u32, size: size as u32, bytes })
}

impl Link {
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.ready.is_empty() && self.item.is_none()
    }

    /// Returns the next message of the item that is being sent.
    fn next_message(&mut self) -> Option<Message> {
        self.ready.pop_front().or_else(|| {
            let (item, remaining) = self.item.take()?;
            let rest = &item.value()[item.value().len() - remaining..];
            let message = piece(&item, remaining, rest[..remaining.min(PIECE_SIZE)].to_vec());
            self.item = (remaining > PIECE_SIZE).then(|| (item, remaining - PIECE_SIZE));
            Some(message)
        })
    }

    /// Starts sending `item`, and the next queued items that fit in the same update. Returns their
    /// number.
    fn start_update(&mut self, Push { root, segment, .. }: Push, item: Item, table: &Table) -> u64 {
        let last = root.last_of(segment);
        self.ready.push_back(Message::UpdateNotice { root, last });
        let mut size = item.size();
        if size > PIECE_SIZE {
            let mut head = Vec::new();
            item.encode_head(&mut head);
            self.ready.push_back(piece(&item, size, head));
            let remaining = item.value().len();
            self.item = Some((item, remaining));
            return 1;
        }
        let mut items = vec![item];
        while items.len() < MAX_ITEMS
            && let Some(next) = self.queue.front()
            && (next.root, next.segment) == (root, segment)
            && let Some(item) = table.get(next.version)
            && size + item.size() <= PIECE_SIZE
        {
            size += item.size();
            items.push(item);
            self.queue.pop_front();
        }
        let count = items.len() as u64;
        self.ready.push_back(Message::Update { root, last, items });
        count
    }
}

impl PushStreams {
    /// Queues a version for a child. Returns `false` if the queues are full.
    pub(crate) fn add(&mut self, child: PeerId, push: Push) -> bool {
        let has_room = self.queued < MAX_QUEUED;
        if has_room {
            self.queued += 1;
            self.links.entry(child).or_default().queue.push_back(push);
        }
        has_room
    }

    /// Takes the versions that are queued for peers which are no longer replicas.
    pub(crate) fn take_undeliverable(&mut self, replicas: &Replicas) -> Vec<(PeerId, Push)> {
        let mut undeliverable = Vec::new();
        self.links.retain(|peer, link| {
            if !link.queue.is_empty() && !replicas.is_active(*peer) && !replicas.is_presumed(*peer)
            {
                undeliverable.extend(link.queue.drain(..).map(|push| (*peer, push)));
            }
            link.stream.is_some() || !link.is_idle()
        });
        self.queued -= undeliverable.len();
        undeliverable
    }

    /// Opens the streams that have data to send, and wakes them once the handshake with their peer
    /// is complete. Closes idle ones after [`LINGER`], or to make room for others.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_, Kv>, replicas: &Replicas) {
        let mut streams =
            self.closing.len() + self.links.values().filter(|link| link.stream.is_some()).count();
        let mut waiting = 0usize;
        for (peer, link) in self.links.iter_mut().filter(|(_, link)| !link.queue.is_empty()) {
            match link.stream {
                Some(stream) if link.is_open && !link.is_awake && replicas.is_active(*peer) => {
                    link.is_awake = true;
                    cx.wake(stream);
                }
                Some(_) => {}
                None if streams < MAX_STREAMS => {
                    let stream = cx.open(*peer, Class::Bulk, IDLE_TIMEOUT);
                    cx.label(stream, "replication");
                    link.stream = Some(stream);
                    streams += 1;
                }
                None => waiting += 1,
            }
        }
        self.links.retain(|_, link| {
            let is_due = self.closing.len() < waiting || cx.now.since(link.used_at) >= LINGER;
            if !is_due || !link.is_open || !link.is_idle() {
                return true;
            }
            let Some(stream) = link.stream else { return true };
            if cx.write(stream, END).is_err() {
                return true;
            }
            cx.close(stream);
            self.closing.insert(stream);
            false
        });
    }

    fn link_on(&mut self, stream: StreamId) -> Option<(PeerId, &mut Link)> {
        self.links
            .iter_mut()
            .find(|(_, link)| link.stream == Some(stream))
            .map(|(peer, link)| (*peer, link))
    }

    pub(crate) fn on_opened(&mut self, stream: StreamId, now: Time) {
        if let Some((_, link)) = self.link_on(stream) {
            link.is_open = true;
            link.used_at = now;
        }
    }

    /// Forgets a stream, and returns the versions that were still queued for it.
    pub(crate) fn on_closed(&mut self, stream: StreamId) -> Vec<(PeerId, Push)> {
        self.closing.remove(&stream);
        let Some((peer, link)) = self.link_on(stream) else { return Vec::new() };
        let queue = std::mem::take(&mut link.queue);
        self.links.remove(&peer);
        self.queued -= queue.len();
        queue.into_iter().map(|push| (peer, push)).collect()
    }

    /// Writes to a stream until `room` is full. Returns the number of items that were started.
    pub(crate) fn fill(
        &mut self,
        now: Time,
        stream: StreamId,
        table: &Table,
        replicas: &Replicas,
        room: &mut Room<'_, Message>,
    ) -> u64 {
        let Some((peer, link)) = self.link_on(stream) else { return 0 };
        let queued = link.queue.len();
        let mut started = 0;
        link.used_at = now;
        link.is_awake = loop {
            if let Some(message) = link.next_message() {
                if let Err(message) = room.offer(message) {
                    link.ready.push_front(message);
                    break true;
                }
                continue;
            }
            if !replicas.is_active(peer) {
                break false;
            }
            let Some(push) = link.queue.pop_front() else { break false };
            // A superseded version is skipped; the source of its successor sends that.
            if let Some(item) = table.get(push.version) {
                started += link.start_update(push, item, table);
            }
        };
        let taken = queued - link.queue.len();
        self.queued -= taken;
        started
    }
}
