use crate::error::CallError;
use crate::handle::Handle;
use crate::subscribers::Lagged;
use crate::task::Inspect;
use bruit_node::Mismatch;
use bruit_proto::{Change, Context, PeerId, Peers, Why};
use bruit_stacks::events::{Delivered, EventId, Refused, Trace};
use bruit_stacks::history::{Entry, EntryId};
use bruit_stacks::swim::Member;
use bruit_stacks::{Full, FullEvent, history};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long an event waits until the others of the cluster have had time to reach all: twenty times as long as one turn of it.
const PATIENCE: Duration = Duration::from_secs(5);

/// The minimum time between two [`Event::Missed`]. Losses in between are added up.
const MISSED_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// What happens in the cluster, as one node sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A member came, or came back.
    Up(Member),
    /// It does not answer somebody; it may still refute.
    Suspect {
        /// Who.
        member: Member,
        /// Who says so first.
        by: PeerId,
    },
    /// It was suspected, and answers.
    Refuted(Member),
    /// It failed.
    Down(Member),
    /// It said goodbye, or an operator did for it. Where neighbours alone are known, also: it is a neighbour no more.
    Left(Member),
    /// Its record changed: tags or addresses.
    Changed(Member),
    /// Somebody said something to this node, to its group or to all.
    Delivered(Delivered),
    /// This many events were sent while this node was a member, and peers no longer had them when it could have received them.
    /// The count includes events addressed to other members only.
    Missed(u64),
    /// This node does not tell this event any more, unless somebody turns out to lack it: of susceptible, infective and
    /// removed, it is removed now.
    Quiet(EventId),
    /// More is known of who has an event that this node waits for: see [`Node::event_wait`](crate::Node::event_wait).
    Covered(EventId),
    /// A member that was asked how an event came to it has answered: see [`Node::event_tree`](crate::Node::event_tree).
    Traced {
        /// Who.
        peer: PeerId,
        /// Which event.
        id: EventId,
        /// How; nothing if it does not keep the event.
        trace: Option<Trace>,
    },
    /// A join reached the cluster through this contact.
    Joined {
        /// Through whom.
        contact: PeerId,
    },
    /// A contact could not be reached; it is tried again while nobody else is known.
    JoinFailed {
        /// Through whom; [`Node::contact`](crate::Node::contact) says where that is.
        contact: PeerId,
        /// Why not.
        why: Why,
    },
    /// The node at this address and this one reach each other and cannot talk. Told by both, of each address once a minute.
    Mismatch {
        /// Where it is; of a node that dialled this one the port is the connection's.
        address: SocketAddr,
        /// Why not.
        why: Mismatch,
    },
    /// A member that this node was told to ping answered, after so long, or did not: see [`Node::ping`](crate::Node::ping).
    Pinged {
        /// Who.
        peer: PeerId,
        /// Which ping.
        seq: u32,
        /// `None` if it was silent for a period.
        rtt: Option<Duration>,
    },
    /// The name of a seed cannot be looked up; it is tried again.
    SeedUnresolved {
        /// As it was given.
        seed: Arc<str>,
        /// What the resolver said.
        why: Arc<str>,
    },
    /// Another process holds this node's name and wins: stop this one, or give it another name.
    NameTaken,
    /// This node's leave has reached the cluster, or its time is up.
    Gone,
    /// Nobody answers any more (`true`), or somebody does again.
    Isolated(bool),
    /// What an operator asked for is part of the history: here, or elsewhere. Here it is on the disk.
    Recorded(Arc<Entry>),
    /// The disk lost what an operator asked for here: it is not part of the history.
    NotRecorded(EntryId),
    /// The newest that an operator asked for here was handed on: it outlives this node.
    HandedOn(EntryId),
    /// The disk lost this many entries that were asked for elsewhere. They are kept in memory, and written again.
    Unsaved(usize),
    /// A node says something else under a key of its own, or a shared key has another value now.
    #[cfg(feature = "state")]
    State {
        /// Who said it.
        node: PeerId,
        /// Under what.
        key: bruit_stacks::state::Key,
        /// What.
        value: Arc<str>,
    },
    /// A node removed a key, and nothing stands under it any more.
    #[cfg(feature = "state")]
    StateRemoved {
        /// Who removed it.
        node: PeerId,
        /// What.
        key: bruit_stacks::state::Key,
    },
    /// Something has been wrong with the ring for five seconds, or is not any more.
    #[cfg(feature = "ring")]
    Ring(crate::ring::Health),
    /// So many events were dropped here because they were not taken in time: look at the members again.
    Lagged(u64),
}

impl From<Lagged> for Event {
    fn from(Lagged(n): Lagged) -> Event {
        Event::Lagged(n)
    }
}

/// Who does not fit.
pub(crate) fn misfit(address: SocketAddr, why: Mismatch) -> Option<Event> {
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

/// Says an event in a turn of the node, as soon as there is room for it.
pub(crate) async fn say<R: Send + 'static>(
    handle: &Handle<Full, Event>,
    say: impl Fn(&mut Full, &mut Context<'_, Full>) -> Result<R, Refused> + Send + Sync + 'static,
) -> Result<R, CallError> {
    let (say, end) = (Arc::new(say), Instant::now() + PATIENCE);
    loop {
        let say = Arc::clone(&say);
        let turn = move |full: &mut Full, cx: &mut Context<'_, Full>| match full.events().pause(cx.now, full.swim().len()) {
            Some(pause) => Err(pause),
            None => Ok(say(full, cx)),
        };
        match handle.command(turn).await? {
            Ok(said) => return Ok(said?),
            Err(_) if Instant::now() >= end => return Err(CallError::TooManyEvents),
            Err(pause) => sleep(pause).await,
        }
    }
}

/// What the default stack says, with members where it names peers.
pub(crate) fn told(full: &Full, event: FullEvent) -> Option<Event> {
    match event {
        FullEvent::Core(event) => of_core(full, event),
        FullEvent::Own(history::Event::Stored(id)) => full.history().book().get(&id).cloned().map(Event::Recorded),
        FullEvent::Own(history::Event::Learned(entry)) => Some(Event::Recorded(entry)),
        FullEvent::Own(history::Event::Lost(id)) => Some(Event::NotRecorded(id)),
        FullEvent::Own(history::Event::Shared(id)) => Some(Event::HandedOn(id)),
        FullEvent::Own(history::Event::Unsaved(entries)) => Some(Event::Unsaved(entries)),
        #[cfg(feature = "state")]
        FullEvent::Also(event) => of_state(full, event),
        #[cfg(not(feature = "state"))]
        #[allow(unreachable_patterns)]
        FullEvent::Also(_) => None,
    }
}

/// Who lives, membership has said already.
#[cfg(feature = "state")]
fn of_state(full: &Full, event: bruit_stacks::state::Event) -> Option<Event> {
    let bruit_stacks::state::Event::Changed { node, key, value } = event else { return None };
    let stands = |state: &bruit_stacks::state::State| {
        if key.is_shared() { state.get_in(&key.namespace, &key.name).is_some() } else { state.get(node, &key.name).is_some() }
    };
    let removed = value.is_empty() && !full.state().is_some_and(stands);
    Some(if removed { Event::StateRemoved { node, key } } else { Event::State { node, key, value } })
}

fn of_core(full: &Full, event: bruit_stacks::Event) -> Option<Event> {
    let member = |peer, make: fn(Member) -> Event| full.swim().last_known(peer).cloned().map(make);
    match event {
        bruit_stacks::Event::Member { peer, change: Change::Up } => member(peer, Event::Up),
        bruit_stacks::Event::Member { peer, change: Change::Down } => member(peer, Event::Down),
        bruit_stacks::Event::Member { peer, change: Change::Left } => member(peer, Event::Left),
        bruit_stacks::Event::Member { peer, change: Change::Changed } => member(peer, Event::Changed),
        // Told as an event of its own, with who says so.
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
