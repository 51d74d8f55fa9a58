//! A spanning tree that carries the state of joining nodes, with one copy per node and many nodes'
//! updates per packet.
//!
//! A node links to a parent with a lower id, so the links form a tree even if member lists differ.
//! The two then reconcile their tables, and from then on forward to each other whatever they learn,
//! except for pushed updates, which reach every node anyway. A link lasts until one of its nodes
//! fails, leaves or restarts. The exchange repairs whatever the tree misses.
//!
//! A node that finds no parent pushes its state like any other change.

mod batch;
mod repeat;

use crate::delta::Delta;
use crate::meaning::Meaning;
use crate::message::Message;
use crate::state::{State, Timer};
use batch::Link;
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Rng, Time};
use std::collections::BTreeMap;

/// The number of children of a node if all nodes join at once.
const FAN_OUT: usize = 8;
/// The maximum number of links. In a cluster that grows one node at a time, the root gets about 8
/// ln n children. A node that is refused tries another parent.
const MAX_LINKS: usize = 64;
/// The delay before a parent is chosen, in which the rest of the member list arrives.
const ATTACH_DELAY: Duration = Duration::from_millis(3);
/// The first interval between requests to link. A parent ignores them until it has joined and has
/// the sender in its member list.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The number of requests to the preferred parent. Later ones go to random candidates.
const PREFERRED_ATTEMPTS: u32 = 3;
/// The number of requests, half a second's worth, after which a node pushes its state instead and
/// retries only once per round.
const MAX_FAST_ATTEMPTS: u32 = 8;
/// The same above [`SMALL_CLUSTER`] members: two seconds' worth. Membership batches a burst of
/// joins there, so a parent may take that long to list the sender. A push would cost every member a
/// packet.
const MAX_FAST_ATTEMPTS_IF_LARGE: u32 = 16;
const SMALL_CLUSTER: usize = 64;
/// The number of requests after which a node stays without a parent until a member with a lower id
/// joins.
const MAX_ATTEMPTS: u32 = MAX_FAST_ATTEMPTS + 25;

/// The local node's place in the tree.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    is_enabled: bool,
    /// Whether the local node's state is waiting for a link instead of being pushed.
    is_withholding: bool,
    parent: Option<PeerId>,
    /// The last parent. If it has restarted, each of its children would have to send it the whole
    /// table.
    former_parent: Option<PeerId>,
    /// The links to the parent and the children.
    links: BTreeMap<PeerId, Link>,
    attempts: u32,
    attach_at: Option<Time>,
    flush_at: Option<Time>,
    check_at: Option<Time>,
    /// The pushes to repeat, by the node that they describe, and when.
    unconfirmed: BTreeMap<PeerId, repeat::Unconfirmed>,
    repeat_at: Option<Time>,
    /// The earliest time of the next flush.
    next_flush: Time,
}

impl Tree {
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn is_withholding(&self) -> bool {
        self.is_withholding
    }

    /// Stops withholding the local node's state. Returns whether it was withheld.
    pub(crate) fn release(&mut self) -> bool {
        std::mem::take(&mut self.is_withholding)
    }

    /// Returns whether no update is waiting to be forwarded.
    pub(crate) fn is_quiet(&self) -> bool {
        self.flush_at.is_none()
    }
}

/// Returns the wait after a number of requests. It grows, because the network may be congested.
fn retry_interval(attempts: u32) -> Duration {
    RETRY_INTERVAL * (1 + attempts.saturating_sub(PREFERRED_ATTEMPTS))
}

fn pick(rng: &mut Rng, peers: &[PeerId]) -> Option<PeerId> {
    (!peers.is_empty()).then(|| peers[rng.below(peers.len() as u32) as usize])
}

impl State {
    /// Takes part in the tree from now on, if the settings allow it.
    pub(crate) fn enable_tree(&mut self, cx: &mut Context<'_, Self>) {
        if self.tree.is_enabled || self.config.beats() || !self.config.spread || !self.is_running()
        {
            return;
        }
        self.tree.is_enabled = true;
        if cx.peers.is_empty() {
            self.tree.is_withholding = true;
            self.spread.forget(self.me);
        } else {
            self.attach_soon(cx);
        }
    }

    /// Sends the local node's state above a version along the tree. Returns `false` if the tree may
    /// not reach all nodes.
    pub(crate) fn publish_on_tree(&mut self, cx: &mut Context<'_, Self>, above: u64) -> bool {
        let is_attached =
            self.tree.parent.is_some() || (self.rank_by_id() == 0 && !self.tree.links.is_empty());
        let is_usable = self.tree.is_withholding || is_attached;
        if is_usable {
            self.forward(cx, self.me, above, None);
        }
        is_usable
    }

    /// Schedules a search for a parent, unless the node has one or is searching.
    pub(crate) fn attach_soon(&mut self, cx: &mut Context<'_, Self>) {
        if self.tree.is_enabled && self.tree.parent.is_none() && self.tree.attach_at.is_none() {
            self.tree.attach_at = Some(cx.now + ATTACH_DELAY);
            self.set_deadline(cx);
        }
    }

    pub(crate) fn update_tree(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        match change {
            Change::Up => {
                if peer < self.me {
                    self.tree.attempts = 0;
                }
                self.attach_soon(cx);
            }
            Change::Down | Change::Left => self.unlink(cx, peer),
            // A restart changes the member's record.
            Change::Changed | Change::Suspected if self.tree.parent == Some(peer) => {
                self.unlink(cx, peer)
            }
            Change::Changed | Change::Suspected => {}
        }
    }

    pub(crate) fn on_deadline(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        if self.tree.attach_at.take_if(|at| *at <= now).is_some() {
            self.attach(cx);
        }
        if self.tree.flush_at.take_if(|at| *at <= now).is_some() {
            self.flush_links(cx);
        }
        if self.tree.check_at.take_if(|at| *at <= now).is_some() {
            self.check_links(cx);
        }
        if self.tree.repeat_at.take_if(|at| *at <= now).is_some() {
            self.repeat_pushes(cx);
        }
        self.retry_fetches(cx);
        self.compare_with_partner(cx);
        self.send_digest_requests(cx);
        self.set_deadline(cx);
    }

    /// Sets the timer to the earliest deadline of the tree, the [fetches](crate::fetch) and the
    /// [comparisons](crate::partners).
    pub(crate) fn set_deadline(&self, cx: &mut Context<'_, Self>) {
        let Tree { attach_at, flush_at, check_at, repeat_at, .. } = self.tree;
        let request_at = (!self.digest_requests.is_empty()).then_some(cx.now);
        let deadlines =
            [attach_at, flush_at, check_at, repeat_at, request_at, self.fetches.deadline()];
        if let Some(at) = deadlines.into_iter().flatten().chain(self.comparison_deadline()).min() {
            cx.set(Timer::Deadline, at.since(cx.now));
        }
    }

    /// Returns the number of live peers with lower ids.
    fn rank_by_id(&self) -> usize {
        self.detection.partners().partition_point(|peer| *peer < self.me)
    }

    /// Sends the next request to link, or falls back to pushing the local node's state.
    fn attach(&mut self, cx: &mut Context<'_, Self>) {
        if self.detection.partners().is_empty() {
            return;
        }
        let is_large = self.detection.partners().len() > SMALL_CLUSTER;
        let fast_attempts = if is_large { MAX_FAST_ATTEMPTS_IF_LARGE } else { MAX_FAST_ATTEMPTS };
        let is_late = self.tree.attempts >= fast_attempts;
        if self.tree.is_withholding && is_late {
            self.disseminate(cx, self.me, 0, None);
        }
        let parent = self.choose_parent(cx.rng, is_late);
        match parent {
            Some(parent) => cx.send(parent, Meaning::LinkRequest.encode()),
            // The root waits for its first child for as long as another node would for a parent.
            None if self.tree.is_withholding => {}
            None => return,
        }
        self.tree.attempts += 1;
        let interval = if is_late { self.config.every } else { retry_interval(self.tree.attempts) };
        let round_trip = parent.map_or(Duration::ZERO, |parent| cx.peers.round_trip(parent));
        self.tree.attach_at = Some(cx.now + interval.max(round_trip));
    }

    /// Selects the peer that the next request goes to.
    fn choose_parent(&self, rng: &mut Rng, is_late: bool) -> Option<PeerId> {
        let rank = self.rank_by_id();
        let lower = &self.detection.partners()[..rank];
        if rank == 0 || self.tree.attempts >= MAX_ATTEMPTS {
            return None;
        }
        if is_late {
            // Members without endpoint state never respond.
            let has_state = |peer: &PeerId| self.endpoint(*peer).is_some_and(|it| !it.is_blank());
            return pick(rng, &Vec::from_iter(lower.iter().copied().filter(has_state)));
        }
        if self.tree.attempts >= PREFERRED_ATTEMPTS {
            return pick(rng, lower);
        }
        let preferred = &lower[(rank - 1) / FAN_OUT..];
        preferred
            .iter()
            .find(|peer| Some(**peer) != self.tree.former_parent)
            .or(preferred.first())
            .copied()
    }

    /// Accepts a child, if there is room for it.
    pub(crate) fn on_link_request(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let Some(child) = from.peer else { return };
        // The checksum that follows in the packet is expected to differ.
        self.pacer.record_change(cx.now);
        if self.tree.links.len() < MAX_LINKS || self.tree.links.contains_key(&child) {
            self.tree.links.entry(child).or_default();
            self.tree.is_withholding &= self.rank_by_id() > 0;
            cx.reply(from.path, Meaning::LinkAccepted.encode());
        }
    }

    /// Handles an acceptance or a batch. A batch also counts as an acceptance, which may have been
    /// lost.
    pub(crate) fn on_link_traffic(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        deltas: &[Delta],
    ) {
        let Some(peer) = from.peer else { return };
        self.pacer.record_change(cx.now);
        if peer < self.me && self.tree.parent.is_none() {
            self.link_to_parent(cx, peer);
        } else if !self.tree.links.contains_key(&peer) {
            cx.reply(from.path, Message::NotLinked);
        }
        self.on_batch(cx, from, deltas);
    }

    pub(crate) fn on_not_linked(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        if let Some(peer) = from.peer {
            self.unlink(cx, peer);
        }
    }

    fn link_to_parent(&mut self, cx: &mut Context<'_, Self>, parent: PeerId) {
        // The time since the first request is at least a round trip.
        let round_trip: Duration =
            (1..self.tree.attempts.min(MAX_FAST_ATTEMPTS + 1)).map(retry_interval).sum();
        self.tree.parent = Some(parent);
        self.tree.attach_at = None;
        self.tree.is_withholding = false;
        self.tree.links.insert(parent, Link::unchecked());
        self.start_exchange(cx, parent);
        self.postpone_check(cx.now + round_trip);
        self.set_deadline(cx);
    }

    fn unlink(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.tree.links.remove(&peer);
        if self.tree.parent == Some(peer) {
            self.tree.parent = None;
            self.tree.former_parent = Some(peer);
            self.tree.attempts = 0;
        }
        self.attach_soon(cx);
    }
}
