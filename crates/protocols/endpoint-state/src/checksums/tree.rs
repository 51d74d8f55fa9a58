//! A spanning tree that carries the state of joining nodes, with one copy per node and many nodes'
//! updates per packet.
//!
//! A node links to a parent with a lower id, so the links form a tree even if member lists differ.
//! The two then reconcile their tables, and from then on forward to each other whatever they learn,
//! except for pushed updates, which reach every node anyway. A link lasts until one of its nodes
//! fails, leaves or restarts. The exchange repairs whatever the tree misses.
//!
//! A node that finds no parent pushes its state like any other change.
//!
//! The tree has no timer of its own. Its owner sets one for the earliest deadline.

mod batch;
mod repeat;

use crate::ranges::table_checksum_message;
use crate::{Cx, MAX_ID, MIN_ID, Meaning, Message, Outbox, Table, To};
use batch::Link;
use bruit_proto::{Change, Duration, Origin, PeerId, Rng, Time};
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

    /// Stops withholding the local node's state.
    pub(crate) fn release(&mut self) {
        self.is_withholding = false;
    }

    /// Returns whether no update is waiting to be forwarded.
    pub(crate) fn is_quiet(&self) -> bool {
        self.flush_at.is_none()
    }

    /// Returns whether the local node's state will reach all nodes along the tree.
    pub(crate) fn is_usable(&self, table: &Table) -> bool {
        let is_root = || rank_by_id(table) == 0 && !self.links.is_empty();
        self.is_withholding || self.parent.is_some() || is_root()
    }

    pub(crate) fn enable(&mut self, now: Time, is_alone: bool) -> bool {
        self.is_enabled = true;
        self.is_withholding = is_alone;
        !is_alone && self.attach_soon(now)
    }

    /// Schedules a search for a parent, unless the node has one or is searching.
    pub(crate) fn attach_soon(&mut self, now: Time) -> bool {
        let is_needed = self.is_enabled && self.parent.is_none() && self.attach_at.is_none();
        if is_needed {
            self.attach_at = Some(now + ATTACH_DELAY);
        }
        is_needed
    }

    pub(crate) fn on_peer(&mut self, now: Time, me: PeerId, peer: PeerId, change: Change) -> bool {
        match change {
            Change::Up => {
                if peer < me {
                    self.attempts = 0;
                }
                self.attach_soon(now)
            }
            Change::Down | Change::Left => self.unlink(now, peer),
            // A restart changes the member's record.
            Change::Changed | Change::Suspected if self.parent == Some(peer) => {
                self.unlink(now, peer)
            }
            Change::Changed | Change::Suspected => false,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        [self.attach_at, self.flush_at, self.check_at, self.repeat_at].into_iter().flatten().min()
    }

    pub(crate) fn on_deadline(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        let now = cx.now;
        if self.attach_at.take_if(|at| *at <= now).is_some() {
            self.attach(cx, table);
        }
        if self.flush_at.take_if(|at| *at <= now).is_some() {
            self.flush_links(cx, table, outbox);
        }
        if self.check_at.take_if(|at| *at <= now).is_some() {
            self.check_links(cx, table);
        }
        if self.repeat_at.take_if(|at| *at <= now).is_some() {
            self.repeat_pushes(cx, table, outbox);
        }
    }

    /// Returns whether the local node's state must be pushed, because no link has come about.
    pub(crate) fn has_waited_too_long(&self, now: Time, table: &Table) -> bool {
        let is_due = self.attach_at.is_some_and(|at| at <= now);
        self.is_withholding && is_due && !table.partners().ids().is_empty() && self.is_late(table)
    }

    fn is_late(&self, table: &Table) -> bool {
        let is_large = table.partners().ids().len() > SMALL_CLUSTER;
        self.attempts >= if is_large { MAX_FAST_ATTEMPTS_IF_LARGE } else { MAX_FAST_ATTEMPTS }
    }

    /// Sends the next request to link.
    fn attach(&mut self, cx: Cx, table: &Table) {
        if table.partners().ids().is_empty() {
            return;
        }
        let is_late = self.is_late(table);
        let parent = self.choose_parent(cx.rng, table, is_late);
        match parent {
            Some(parent) => cx.send(parent, Meaning::LinkRequest.encode()),
            // The root waits for its first child for as long as another node would for a parent.
            None if self.is_withholding => {}
            None => return,
        }
        self.attempts += 1;
        let interval = if is_late { table.config().every } else { retry_interval(self.attempts) };
        let round_trip = parent.map_or(Duration::ZERO, |parent| cx.peers.round_trip(parent));
        self.attach_at = Some(cx.now + interval.max(round_trip));
    }

    /// Selects the peer that the next request goes to.
    fn choose_parent(&self, rng: &mut Rng, table: &Table, is_late: bool) -> Option<PeerId> {
        let rank = rank_by_id(table);
        let lower = &table.partners().ids()[..rank];
        if rank == 0 || self.attempts >= MAX_ATTEMPTS {
            return None;
        }
        if is_late {
            // Members without endpoint state never respond.
            let has_state = |peer: &PeerId| table.endpoint(*peer).is_some_and(|it| !it.is_blank());
            return pick(rng, &Vec::from_iter(lower.iter().copied().filter(has_state)));
        }
        if self.attempts >= PREFERRED_ATTEMPTS {
            return pick(rng, lower);
        }
        let preferred = &lower[(rank - 1) / FAN_OUT..];
        preferred
            .iter()
            .find(|peer| Some(**peer) != self.former_parent)
            .or(preferred.first())
            .copied()
    }

    /// Accepts a child, if there is room for it.
    pub(crate) fn on_link_request(&mut self, cx: Cx, table: &Table, from: Origin) {
        let Some(child) = from.peer else { return };
        if self.links.len() < MAX_LINKS || self.links.contains_key(&child) {
            self.links.entry(child).or_default();
            self.is_withholding &= rank_by_id(table) > 0;
            cx.reply(from.path, Meaning::LinkAccepted.encode());
        }
    }

    /// Handles an acceptance or a batch. A batch also counts as an acceptance, which may have been
    /// lost.
    pub(crate) fn on_link_traffic(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
    ) -> bool {
        let Some(peer) = from.peer else { return false };
        let is_new_parent = peer < table.me() && self.parent.is_none();
        if is_new_parent {
            self.link_to_parent(cx.now, peer);
            start_exchange(cx, table, outbox, peer);
        } else if !self.links.contains_key(&peer) {
            cx.reply(from.path, Message::NotLinked);
        }
        if self.check_at.is_some() {
            self.postpone_check(cx.now);
        }
        is_new_parent
    }

    fn link_to_parent(&mut self, now: Time, parent: PeerId) {
        // The time since the first request is at least a round trip.
        let round_trip: Duration =
            (1..self.attempts.min(MAX_FAST_ATTEMPTS + 1)).map(retry_interval).sum();
        self.parent = Some(parent);
        self.attach_at = None;
        self.is_withholding = false;
        self.links.insert(parent, Link::unchecked());
        self.postpone_check(now + round_trip);
    }

    pub(crate) fn unlink(&mut self, now: Time, peer: PeerId) -> bool {
        self.links.remove(&peer);
        if self.parent == Some(peer) {
            self.parent = None;
            self.former_parent = Some(peer);
            self.attempts = 0;
        }
        self.attach_soon(now)
    }
}

/// Returns the number of live peers with lower ids.
fn rank_by_id(table: &Table) -> usize {
    table.partners().ids().partition_point(|peer| *peer < table.me())
}

/// Returns the wait after a number of requests. It grows, because the network may be congested.
fn retry_interval(attempts: u32) -> Duration {
    RETRY_INTERVAL * (1 + attempts.saturating_sub(PREFERRED_ATTEMPTS))
}

fn pick(rng: &mut Rng, peers: &[PeerId]) -> Option<PeerId> {
    (!peers.is_empty()).then(|| peers[rng.below(peers.len() as u32) as usize])
}

/// Starts an exchange: with all digests if the state of most nodes is missing, and otherwise
/// with the checksum of the table.
fn start_exchange(cx: Cx, table: &Table, outbox: &mut Outbox, with: PeerId) {
    if table.known(MIN_ID, MAX_ID).count() <= (table.len() - table.retired()).div_ceil(2) {
        outbox.send_syn(cx, table, To::Peer(with), &table.syn(MIN_ID, MAX_ID), &[]);
    } else {
        cx.send(with, table_checksum_message(table));
    }
}
