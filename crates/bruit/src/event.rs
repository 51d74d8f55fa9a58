//! The [`Event`] type that subscribers receive, and its conversion from the protocol stack's events.

use crate::error::CallError;
use crate::handle::Handle;
use crate::subscribers::Lagged;
use crate::task::Inspect;
use bruit_node::Mismatch;
use bruit_proto::{Change, CloseReason, Context, PeerId, Peers};
use bruit_stacks::events::{Delivered, EventId, Refused, Trace};
use bruit_stacks::history::{Entry, EntryId};
use bruit_stacks::swim::Member;
use bruit_stacks::{Full, FullEvent, history};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a broadcast waits for the cluster's event rate limit: twenty of the limit's 250 ms periods.
const RATE_LIMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum time between two [`Event::Missed`]. Losses in between are added up.
const MISSED_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A change in the cluster, as observed by the local node. [`Node::events`](crate::Node::events) subscribes to these.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A member joined or recovered.
    Up(Member),
    /// A member failed a probe and is suspected. It can still refute the suspicion.
    Suspect {
        /// The suspected member.
        member: Member,
        /// The member that first reported the suspicion.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion and is alive.
    Refuted(Member),
    /// A member was declared dead.
    Down(Member),
    /// A member left gracefully or was removed by an operator. Under partial membership, this is also emitted when a member
    /// stops being a neighbour.
    Left(Member),
    /// A member's tags or addresses changed.
    Changed(Member),
    /// A user event addressed to this node, to a group that includes it, or to all members was delivered.
    Delivered(Delivered),
    /// This many events were sent while this node was a member, and peers no longer had them when it could have received them.
    /// The count includes events addressed to other members only.
    Missed(u64),
    /// This node stopped gossiping the event, and will send it again only to a peer that turns out to lack it. In epidemic
    /// terms, the node went from infective to removed.
    Quiet(EventId),
    /// More members have confirmed delivery of an event that [`Node::event_wait`](crate::Node::event_wait) is waiting for.
    Covered(EventId),
    /// A member responded to a trace request from [`Node::event_tree`](crate::Node::event_tree).
    Traced {
        /// The member that responded.
        peer: PeerId,
        /// The traced event.
        id: EventId,
        /// How the event reached the member, or `None` if the member does not have it.
        trace: Option<Trace>,
    },
    /// This node joined the cluster through a contact.
    Joined {
        /// The contact's id. [`Node::contact`](crate::Node::contact) returns its address.
        contact: PeerId,
    },
    /// A join through a contact failed. The contact is retried for as long as this node has no peers.
    JoinFailed {
        /// The contact's id. [`Node::contact`](crate::Node::contact) returns its address.
        contact: PeerId,
        /// The reason for the failure.
        why: CloseReason,
    },
    /// A remote node is reachable but incompatible, for example because its key or label differs. Both nodes emit this, at most
    /// once a minute per address.
    Mismatch {
        /// The remote node's address. For an incoming connection, the port is the connection's source port.
        address: SocketAddr,
        /// The kind of incompatibility.
        why: Mismatch,
    },
    /// A ping from [`Node::ping`](crate::Node::ping) was answered or timed out.
    Pinged {
        /// The pinged member.
        peer: PeerId,
        /// The sequence number of the ping.
        seq: u32,
        /// The round-trip time, or `None` if no reply arrived within a probe period.
        rtt: Option<Duration>,
    },
    /// A seed's name could not be resolved. The lookup will be retried.
    SeedUnresolved {
        /// The configured seed.
        seed: Arc<str>,
        /// The resolver's error message.
        why: Arc<str>,
    },
    /// Another process has the same node name and won the conflict. Stop this node or rename it.
    NameTaken,
    /// This node's graceful leave was acknowledged or timed out.
    Gone,
    /// This node lost contact with all peers (`true`), or regained contact (`false`).
    Isolated(bool),
    /// An operator action on this or another node was added to the history. A local entry is already on disk.
    Recorded(Arc<Entry>),
    /// A local history entry could not be written to disk and was discarded.
    NotRecorded(EntryId),
    /// The newest local history entry was replicated to another node, so it survives the loss of this one.
    HandedOn(EntryId),
    /// This many history entries from other nodes could not be written to disk. They stay in memory and the write is retried.
    Unsaved(usize),
    /// A key of endpoint state was set: either one of a node's own keys or a shared key.
    #[cfg(feature = "state")]
    State {
        /// The node that wrote the value.
        node: PeerId,
        /// The key that changed.
        key: bruit_stacks::state::Key,
        /// The new value.
        value: Arc<str>,
    },
    /// A key of endpoint state no longer has a value: it was removed, or its node restarted, was pruned or has expired.
    #[cfg(feature = "state")]
    StateRemoved {
        /// The node that owned or wrote the key.
        node: PeerId,
        /// The removed key.
        key: bruit_stacks::state::Key,
    },
    /// The ring has been unhealthy for five seconds, or has recovered.
    #[cfg(feature = "ring")]
    Ring(crate::ring::Health),
    /// This many events were dropped because the subscriber fell behind. Read [`Node::members`](crate::Node::members) again to
    /// resynchronise.
    Lagged(u64),
}

impl From<Lagged> for Event {
    fn from(Lagged(n): Lagged) -> Event {
        Event::Lagged(n)
    }
}

/// Converts a configuration mismatch into an event.
pub(crate) fn map_mismatch(address: SocketAddr, why: Mismatch) -> Option<Event> {
    Some(Event::Mismatch { address, why })
}

/// Reports each increase of the number of missed events.
pub(crate) fn report_missed() -> Inspect<Full, Event> {
    let (mut reported, mut next_report) = (0, Instant::now());
    Box::new(move |full| {
        let missed = full.events().missed();
        if missed == reported || Instant::now() < next_report {
            return None;
        }
        next_report = Instant::now() + MISSED_REPORT_INTERVAL;
        Some(Event::Missed(missed - std::mem::replace(&mut reported, missed)))
    })
}

/// Runs `send` in the node's task as soon as the event rate limit allows another event.
pub(crate) async fn send_rate_limited<R: Send + 'static>(
    handle: &Handle<Full, Event>,
    send: impl Fn(&mut Full, &mut Context<'_, Full>) -> Result<R, Refused> + Send + Sync + 'static,
) -> Result<R, CallError> {
    let (send, end) = (Arc::new(send), Instant::now() + RATE_LIMIT_TIMEOUT);
    loop {
        let send = Arc::clone(&send);
        let turn =
            move |full: &mut Full, cx: &mut Context<'_, Full>| match full.events().throttle_delay(cx.now, full.swim().len()) {
                Some(pause) => Err(pause),
                None => Ok(send(full, cx)),
            };
        match handle.command(turn).await? {
            Ok(sent) => return Ok(sent?),
            Err(_) if Instant::now() >= end => return Err(CallError::TooManyEvents),
            Err(pause) => sleep(pause).await,
        }
    }
}

/// Converts an event of the default stack into an [`Event`], resolving peer ids to members.
pub(crate) fn from_stack_event(full: &Full, event: FullEvent) -> Option<Event> {
    match event {
        FullEvent::Core(event) => from_core_event(full, event),
        FullEvent::Own(history::Event::Stored(id)) => full.history().log().get(&id).cloned().map(Event::Recorded),
        FullEvent::Own(history::Event::Learned(entry)) => Some(Event::Recorded(entry)),
        FullEvent::Own(history::Event::Lost(id)) => Some(Event::NotRecorded(id)),
        FullEvent::Own(history::Event::Shared(id)) => Some(Event::HandedOn(id)),
        FullEvent::Own(history::Event::Unsaved(entries)) => Some(Event::Unsaved(entries)),
        #[cfg(feature = "state")]
        FullEvent::Also(event) => from_state_event(full, event),
        #[cfg(not(feature = "state"))]
        #[allow(unreachable_patterns)]
        FullEvent::Also(_) => None,
    }
}

/// Converts an endpoint state event. Liveness changes are dropped, because membership already reports them.
#[cfg(feature = "state")]
fn from_state_event(full: &Full, event: bruit_stacks::state::Event) -> Option<Event> {
    let bruit_stacks::state::Event::Changed { node, key, value } = event else { return None };
    let has_value = |state: &bruit_stacks::state::State| {
        if key.is_shared() { state.get_in(&key.namespace, &key.name).is_some() } else { state.get(node, &key.name).is_some() }
    };
    let removed = value.is_empty() && !full.state().is_some_and(has_value);
    Some(if removed { Event::StateRemoved { node, key } } else { Event::State { node, key, value } })
}

fn from_core_event(full: &Full, event: bruit_stacks::Event) -> Option<Event> {
    let member = |peer, make: fn(Member) -> Event| full.swim().last_known(peer).cloned().map(make);
    match event {
        bruit_stacks::Event::Member { peer, change: Change::Up } => member(peer, Event::Up),
        bruit_stacks::Event::Member { peer, change: Change::Down } => member(peer, Event::Down),
        bruit_stacks::Event::Member { peer, change: Change::Left } => member(peer, Event::Left),
        bruit_stacks::Event::Member { peer, change: Change::Changed } => member(peer, Event::Changed),
        // The separate `Suspected` event below also names the accuser.
        bruit_stacks::Event::Member { change: Change::Suspected, .. } => None,
        bruit_stacks::Event::Suspected { peer, by } => {
            full.swim().member(peer).cloned().map(|member| Event::Suspect { member, by })
        }
        bruit_stacks::Event::Refuted { peer } => member(peer, Event::Refuted),
        bruit_stacks::Event::Joined { contact } => Some(Event::Joined { contact }),
        bruit_stacks::Event::JoinFailed { contact, why } => Some(Event::JoinFailed { contact, why }),
        bruit_stacks::Event::Pinged { peer, seq, rtt } => Some(Event::Pinged { peer, seq, rtt }),
        bruit_stacks::Event::NameTaken => Some(Event::NameTaken),
        bruit_stacks::Event::Gone => Some(Event::Gone),
        bruit_stacks::Event::Isolated(is) => Some(Event::Isolated(is)),
        bruit_stacks::Event::Delivered(delivered) => Some(Event::Delivered(delivered)),
        bruit_stacks::Event::Quiet(id) => Some(Event::Quiet(id)),
        bruit_stacks::Event::Covered(id) => Some(Event::Covered(id)),
        bruit_stacks::Event::Traced { peer, id, trace } => Some(Event::Traced { peer, id, trace }),
    }
}
