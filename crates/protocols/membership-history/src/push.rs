//! Pushes new entries by datagram, so that they reach all nodes without a sync session each.
//!
//! The members form a [`SpanningTree`] in which ids ascend from the root. The origin of an entry
//! sends it to the root, which gathers entries briefly and sends them down the tree, many per
//! packet. An entry from a higher id is therefore on its way up, and one from a lower id on its way
//! down, so no entry circulates even if member lists differ. Sync sessions reach the nodes that the
//! tree misses, which under partial membership are most.

use crate::config::Config;
use crate::entry::{Entry, EntryId};
use crate::history::{History, Timer};
use crate::message::Message;
use bruit_data_structures::SpanningTree;
use bruit_proto::{Context, Duration, Origin, PeerId, Time};
use std::collections::BTreeSet;
use std::sync::Arc;

const FAN_OUT: u32 = 8;
/// The root sends its entries once none has arrived for this long. By then the nodes of a burst of
/// joins agree on the tree.
const GATHER_IDLE_TIME: Duration = Duration::from_millis(200);
/// The longest time for which the root gathers entries.
const MAX_GATHER_TIME: Duration = Duration::from_secs(1);
/// The root sends at most this many bytes to a child at once, 14 packets, so that socket buffers do
/// not overflow. That is at most 900 entries, and 7,200 effects in a turn.
const MAX_BURST_BYTES: usize = 16_000;
const BURST_INTERVAL: Duration = Duration::from_millis(5);
/// The time in which a pushed entry reaches every node: three levels of the tree on a wide-area
/// network.
const PROPAGATION_TIME: Duration = Duration::from_millis(500);
/// The longest time for which entries in flight suspend the comparison of digests, so that a stream
/// of them cannot prevent repair.
const MAX_SUSPENSION: Duration = Duration::from_secs(5);

/// The entries in flight at the local node.
#[derive(Debug, Default)]
pub(crate) struct Push {
    /// The entries that this node is gathering as the root: at most [`Config::MAX_LIMIT`]. Sessions
    /// replicate any others.
    gathered: BTreeSet<EntryId>,
    gathering_since: Time,
    send_at: Time,
    /// The newest local entry that was sent to the root, until it comes back down the tree.
    outstanding: Option<Outstanding>,
    /// The time by which the entries that passed through this node have reached all others.
    settled_at: Time,
    /// The time of the first of the digest mismatches that were ignored in a row.
    ignoring_since: Option<Time>,
    /// The children in the tree, and the time at which they were computed. The entries of one
    /// packet share them.
    children: Option<(Time, Vec<PeerId>)>,
}

#[derive(Debug)]
struct Outstanding {
    id: EntryId,
    deadline: Time,
    /// Whether all earlier local entries had been replicated when this one was sent.
    is_only_unreplicated: bool,
}

impl Push {
    /// Returns whether a local entry was sent to the root and has yet to come back.
    pub(crate) fn has_outstanding(&self) -> bool {
        self.outstanding.is_some()
    }

    /// Returns whether digests are expected to differ because of entries in flight, and have been
    /// for a short time only.
    pub(crate) fn suspends_comparison(&self, now: Time, since: Time) -> bool {
        (self.has_outstanding() || now < self.settled_at) && now.since(since) < MAX_SUSPENSION
    }

    /// Handles a digest mismatch, and returns whether entries in flight explain it.
    pub(crate) fn explains_mismatch(&mut self, now: Time) -> bool {
        let since = self.ignoring_since.take().unwrap_or(now);
        self.ignoring_since = self.suspends_comparison(now, since).then_some(since);
        self.ignoring_since.is_some()
    }

    pub(crate) fn on_digest_match(&mut self) {
        self.ignoring_since = None;
    }
}

impl History {
    /// Starts pushing a local entry. Returns whether it was sent to a peer.
    pub(crate) fn push_local_entry(
        &mut self,
        cx: &mut Context<'_, Self>,
        id: EntryId,
        is_only_unreplicated: bool,
    ) -> bool {
        let is_sent = self.send_up(cx, id);
        if is_sent {
            let deadline = cx.now + MAX_GATHER_TIME + PROPAGATION_TIME;
            self.push.outstanding = Some(Outstanding { id, deadline, is_only_unreplicated });
            cx.set(Timer::Deadline, Duration::ZERO);
        }
        is_sent
    }

    /// Sends a local entry straight to several peers, for a node that will not be there to repeat
    /// it. The root and the peer of a session may both have just failed.
    pub(crate) fn send_copies(&self, cx: &mut Context<'_, Self>, id: EntryId) {
        let Some(entry) = self.log.get(&id) else { return };
        let mut peers = Vec::new();
        cx.pick(FAN_OUT, &|_| false, &mut peers);
        for peer in peers {
            cx.send(peer, Message::Entry(Arc::clone(entry)));
        }
    }

    /// Handles an entry that arrived in a datagram. It is forwarded even if it is not new, because
    /// a session may have been faster.
    pub(crate) fn on_pushed_entry(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        entry: Arc<Entry>,
    ) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer))
        else {
            return cx.reject(from, "history entry from a node that is not a member");
        };
        let id = entry.id;
        self.receive_entry(cx, from, entry);
        if peer > self.me {
            self.send_up(cx, id);
            return;
        }
        self.send_down(cx, id);
        if self
            .push
            .outstanding
            .take_if(|outstanding| outstanding.id == id)
            .is_some_and(|it| it.is_only_unreplicated)
        {
            self.on_replicated(cx, id);
        }
    }

    /// Sends the gathered entries if they are due, retries an entry that has not come back, and
    /// schedules the next call.
    pub(crate) fn advance_push(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        if let Some(lost) = self.push.outstanding.take_if(|outstanding| outstanding.deadline <= now)
        {
            self.send_up(cx, lost.id);
            self.replicate_local_entries(cx);
        }
        if !self.push.gathered.is_empty() && self.push.send_at <= now {
            self.send_gathered(cx);
        }
        let send_at = (!self.push.gathered.is_empty()).then_some(self.push.send_at);
        if let Some(at) =
            send_at.into_iter().chain(self.push.outstanding.as_ref().map(|it| it.deadline)).min()
        {
            cx.set(Timer::Deadline, at.since(now));
        }
    }

    /// Sends an entry to the root and returns `true`, or gathers it if the local node is the root.
    fn send_up(&mut self, cx: &mut Context<'_, Self>, id: EntryId) -> bool {
        let Some(entry) = self.log.get(&id) else { return false };
        let push = &mut self.push;
        let lowest = cx.peers.next(PeerId::NONE);
        if lowest.is_some() {
            push.settled_at = cx.now + GATHER_IDLE_TIME + PROPAGATION_TIME;
        }
        if let Some(root) = lowest.filter(|lowest| *lowest < self.me) {
            cx.send(root, Message::Entry(Arc::clone(entry)));
            return true;
        }
        if push.gathered.is_empty() {
            push.gathering_since = cx.now;
            cx.set(Timer::Deadline, Duration::ZERO);
        }
        if push.gathered.len() < Config::MAX_LIMIT {
            push.gathered.insert(id);
        }
        push.send_at = (cx.now + GATHER_IDLE_TIME).min(push.gathering_since + MAX_GATHER_TIME);
        false
    }

    /// Sends the next burst of gathered entries down the tree, or to the root if the local node is
    /// no longer the root.
    fn send_gathered(&mut self, cx: &mut Context<'_, Self>) {
        let is_root = cx.peers.next(PeerId::NONE).is_none_or(|lowest| lowest > self.me);
        let mut bytes = 0;
        while bytes < MAX_BURST_BYTES
            && let Some(id) = self.push.gathered.pop_first()
        {
            bytes += self.log.get(&id).map_or(0, |entry| entry.size());
            if is_root {
                self.send_down(cx, id);
            } else {
                self.send_up(cx, id);
            }
        }
        self.push.send_at = cx.now + BURST_INTERVAL;
    }

    fn send_down(&mut self, cx: &mut Context<'_, Self>, id: EntryId) {
        let Some(entry) = self.log.get(&id) else { return };
        let now = cx.now;
        let me = self.me;
        self.push.children.take_if(|(computed_at, _)| *computed_at != now);
        let (_, children) = self.push.children.get_or_insert_with(|| {
            (
                now,
                SpanningTree { peers: cx.peers, me, root: PeerId::NONE, fan_out: FAN_OUT }
                    .edges()
                    .children,
            )
        });
        for child in children.iter() {
            cx.send(*child, Message::Entry(Arc::clone(entry)));
        }
        if id.origin != me || !children.is_empty() {
            self.push.settled_at = self.push.settled_at.max(now + PROPAGATION_TIME);
        }
    }
}
