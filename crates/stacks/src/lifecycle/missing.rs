//! Passes the list of missing members on to joiners, and lets a newcomer witness that those members
//! are gone.
//!
//! ```text
//! node with missing members                          joiner
//!   MissingDigest, with its answer to a probe   ->
//!                                               <-   MissingRequest, on a stream
//!   MissingList                                 ->
//!                                                    calls them, if the other node is cut off
//!                                                    and has met enough nodes
//!   is a member again                           <-   MissingConfirmed, if none has answered
//! ```
//!
//! A cluster without missing members sends none of these messages.
//!
//! Syncs compare only live members, so a node that was paused or partitioned also sends a few
//! probes, to be offered the list.

use super::link::Witness;
use super::message::{ClusterStatus, Message};
use super::probes::{MAX_CALLS, send};
use super::{CALL_INTERVAL, Cx, Lifecycle, Phase, Request, earliest};
use bruit_data_structures::Backoff;
use bruit_proto::{Class, Duration, PeerId, Peers, StreamId, Time, mutant};
use bruit_swim::{LifecycleProbe, MissingMember, Swim};
use std::collections::VecDeque;

/// The idle timeout of a request for a list, like that of a join.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a list delays a joiner. If TCP is slow or blocked, the list follows later.
const MAX_DELAY: Duration = Duration::from_secs(1);
const FETCH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
/// The number of lists that are remembered as fetched, and that wait to be: one for each seed that
/// a joiner consults.
const MAX_LISTS: usize = 16;
/// The number of datagrams that a missing member must ignore before a newcomer confirms its
/// absence.
const CALLS_PER_MEMBER: usize = 3;
/// The number of members that a newcomer calls in one interval. The longest list takes 320 x 3 /
/// 64 = 15 intervals.
const CALLS_PER_INTERVAL: usize = 64;
/// The delay of each probe for the list after an absence. The live members and the history converge
/// in that time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_PROBES: u32 = 3;

/// The probes with which a node asks for the failures that happened in its absence.
#[derive(Debug)]
struct Refresh {
    /// A member on the other side of a healed partition. After a pause, any member will do.
    peer: Option<PeerId>,
    next_probe: Time,
    probes_left: u32,
}

/// A peer's report that it has missing members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer {
    pub(crate) peer: PeerId,
    pub(crate) digest: u32,
    pub(crate) needs_witness: bool,
}

/// A newcomer's attempt to reach the missing members of a peer.
#[derive(Debug)]
struct MissingProbeRound {
    offer: Offer,
    /// The number of intervals without an answer.
    intervals: usize,
    /// When the next interval begins. `None` once the members count as unreachable.
    next_interval: Option<Time>,
}

/// The lists of missing members that a node gets from its peers.
#[derive(Debug, Default)]
pub(super) struct MissingLists {
    /// The digests of the lists that have arrived, oldest first.
    fetched: VecDeque<u32>,
    wanted: VecDeque<Offer>,
    /// The request for the first of `wanted`.
    stream: Option<StreamId>,
    /// When `wanted` last ceased to be empty.
    wanted_since: Time,
    failures: u32,
    next_fetch: Time,
    /// The list that has arrived in this turn.
    pub(super) arrived: Vec<MissingMember>,
    probe_round: Option<MissingProbeRound>,
    refresh: Option<Refresh>,
}

impl MissingLists {
    pub(super) fn on_pause(&mut self, lost: Duration, now: Time) {
        if lost >= REFRESH_INTERVAL {
            self.start_refresh(None, now);
        }
    }

    pub(super) fn start_refresh(&mut self, peer: Option<PeerId>, now: Time) {
        self.refresh =
            Some(Refresh { peer, next_probe: now + REFRESH_INTERVAL, probes_left: REFRESH_PROBES });
    }

    /// Sends the next probe of a refresh if that is due. Returns when the following one is.
    fn advance_refresh(&mut self, cx: Cx<'_, '_>, swim: &Swim) -> Option<Time> {
        self.refresh.take_if(|refresh| refresh.probes_left == 0 || swim.is_partial());
        let refresh = self.refresh.as_mut()?;
        if cx.now >= refresh.next_probe {
            refresh.next_probe = cx.now + REFRESH_INTERVAL;
            // The list says nothing to a node about the members that it still takes for live.
            if !swim.diagnostics().is_surveying() {
                refresh.probes_left -= 1;
                // A list that arrived too early is worth fetching again.
                self.fetched.clear();
                if let Some(peer) = refresh
                    .peer
                    .filter(|peer| swim.contains(*peer))
                    .or_else(|| cx.pick_one(&|_| false))
                {
                    send(cx, peer, LifecycleProbe { token: 0, knows_cluster: false }, false);
                }
            }
        }
        Some(refresh.next_probe)
    }

    /// Returns until when a joiner waits for a list that is on its way.
    pub(super) fn awaited_until(&self, now: Time) -> Option<Time> {
        let until = self.wanted_since + MAX_DELAY;
        (!self.wanted.is_empty() && now < until).then_some(until)
    }

    /// Schedules another attempt if a request has ended without a list.
    pub(super) fn on_closed(&mut self, stream: StreamId, now: Time) {
        if self.stream.take_if(|open| *open == stream).is_some() {
            self.wanted.rotate_left(1);
            self.next_fetch = now + FETCH_BACKOFF.delay(self.failures);
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Handles the answer of a missing member, which is evidently not gone.
    pub(super) fn on_member_found(&mut self) {
        self.probe_round = None;
    }

    /// Requests the next list if that is due. Returns when it is otherwise.
    fn fetch(&mut self, cx: Cx<'_, '_>, swim: &Swim) -> Option<Time> {
        if self.stream.is_some() {
            return None;
        }
        let offer = self.wanted.front()?;
        if cx.now < self.next_fetch {
            return Some(self.next_fetch);
        }
        if !swim.contains(offer.peer) {
            self.wanted.pop_front();
            return Some(cx.now);
        }
        let stream = cx.open(offer.peer, Class::Bulk, FETCH_TIMEOUT);
        cx.label(stream, "request for missing members");
        cx.notify(Request::FetchMissing(stream));
        self.stream = Some(stream);
        None
    }
}

impl Lifecycle {
    /// Returns the message that offers this node's missing members to a peer. A node that has just
    /// started does not know them yet.
    pub(crate) fn missing_offer(&self, swim: &Swim) -> Option<Message> {
        if self.is_searching() {
            return None;
        }
        // The result of earlier calls could be outdated by the time that it counts.
        let needs_witness = self.link.phase() == Phase::CutOff && self.has_met_enough_nodes(swim);
        Some(Message::MissingDigest { missing: swim.missing().digest()?, needs_witness })
    }

    /// Returns whether a peer has offered a list of missing members that has not arrived.
    pub(crate) fn awaits_missing_list(&self) -> bool {
        !self.missing.wanted.is_empty()
    }

    fn has_met_enough_nodes(&self, swim: &Swim) -> bool {
        self.count_nodes(swim) >= self.config.bootstrap_expect
    }

    pub(crate) fn on_missing_offer(&mut self, cx: Cx<'_, '_>, swim: &Swim, offer: Offer) {
        let lists = &mut self.missing;
        if lists.fetched.contains(&offer.digest) || swim.missing().digest() == Some(offer.digest) {
            return self.act_as_witness(cx, offer);
        }
        if lists.wanted.is_empty() {
            lists.wanted_since = cx.now;
        }
        if lists.wanted.len() < MAX_LISTS
            && lists.wanted.iter().all(|wanted| wanted.digest != offer.digest)
        {
            lists.wanted.push_back(offer);
        }
    }

    /// Takes a list that has arrived on `stream`, if it was requested.
    pub(crate) fn on_missing_list(
        &mut self,
        cx: Cx<'_, '_>,
        stream: StreamId,
        list: Vec<MissingMember>,
    ) {
        let lists = &mut self.missing;
        let Some(offer) =
            lists.stream.take_if(|open| *open == stream).and_then(|_| lists.wanted.pop_front())
        else {
            return;
        };
        lists.arrived = list;
        lists.failures = 0;
        lists.fetched.push_back(offer.digest);
        if lists.fetched.len() > MAX_LISTS {
            lists.fetched.pop_front();
        }
        self.act_as_witness(cx, offer);
    }

    /// Starts calling the members of a list that this node has, or repeats the result.
    fn act_as_witness(&mut self, cx: Cx<'_, '_>, offer: Offer) {
        match &self.missing.probe_round {
            _ if !offer.needs_witness || self.link.knows_cluster() => {}
            Some(MissingProbeRound { next_interval: Some(_), .. }) => {}
            Some(done) if done.offer.digest == offer.digest => {
                cx.notify(Request::ConfirmMissing { to: offer.peer, digest: offer.digest });
            }
            _ => {
                self.missing.probe_round =
                    Some(MissingProbeRound { offer, intervals: 0, next_interval: Some(cx.now) })
            }
        }
    }

    /// Handles a newcomer's report that it has not reached this node's missing members either.
    /// `live` is the digest of its members.
    pub(crate) fn on_missing_confirmed(&mut self, swim: &Swim, peer: PeerId, live: u32) {
        if self.has_met_enough_nodes(swim) && !mutant("newcomer is never a witness") {
            self.on_witness(
                Witness { peer, status: ClusterStatus::New { clearance: 0 }, digest: live },
                swim,
            );
        }
    }

    /// Fetches lists and calls their members, as far as that is due. Returns the next deadline.
    pub(super) fn advance_missing(&mut self, cx: Cx<'_, '_>, swim: &Swim) -> Option<Time> {
        if self.link.knows_cluster() {
            self.missing.probe_round = None;
        }
        let next_request =
            earliest(self.missing.advance_refresh(cx, swim), self.missing.fetch(cx, swim));
        earliest(next_request, self.advance_probe_round(cx, swim))
    }

    fn advance_probe_round(&mut self, cx: Cx<'_, '_>, swim: &Swim) -> Option<Time> {
        let probe_round = self.missing.probe_round.as_mut()?;
        if cx.now < probe_round.next_interval? {
            return probe_round.next_interval;
        }
        let members = swim.missing().to_call(cx.now);
        let has_called_all =
            probe_round.intervals * CALLS_PER_INTERVAL >= members.len() * CALLS_PER_MEMBER;
        if has_called_all
            && CALL_INTERVAL * probe_round.intervals as u32 >= self.listening.duration()
        {
            probe_round.next_interval = None;
            cx.notify(Request::ConfirmMissing {
                to: probe_round.offer.peer,
                digest: probe_round.offer.digest,
            });
            return None;
        }
        let count = members.len().min(CALLS_PER_INTERVAL);
        for (index, peer) in
            members.iter().cycle().skip(probe_round.intervals * count).take(count).enumerate()
        {
            send(cx, *peer, LifecycleProbe { token: 0, knows_cluster: false }, index < MAX_CALLS);
        }
        probe_round.intervals += 1;
        probe_round.next_interval = Some(cx.now + CALL_INTERVAL);
        probe_round.next_interval
    }
}
