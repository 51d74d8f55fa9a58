use crate::builder::Builder;
use crate::driver::Stack;
use crate::encrypt::Encrypt;
use crate::error::{CallError, JoinError, Stopped};
use crate::event::{Event, say};
use crate::faults::Faults;
use crate::handle::Handle;
use crate::inbox::Inboxes;
use crate::live::Live;
use crate::mismatch::Refusals;
use crate::operator_log::{PendingJoins, record_joins};
use crate::own::{Listeners, Own};
use crate::seeds::{Contact, Names, OwnAddresses, join, resolve_all};
use crate::subscribers::Events;
use crate::traffic::Traffic;
use bruit_node::{Counters, Group, KeyId, KeyRing, Mismatch};
use bruit_proto::{PeerId, Tags, Time, Why};
use bruit_stacks::Full;
use bruit_stacks::events::{EventId, Filter};
use bruit_stacks::history::{self, What};
use bruit_stacks::swim::{Case, Member};
use bruit_store::Damage;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// A leave waits so long for the history: two rounds of comparing with others.
const RECORD: Duration = Duration::from_secs(2);
/// A leave ends after this at the latest, whatever the settings say.
const LEAVE: Duration = Duration::from_secs(10);
/// How long [`Node::leave`] waits for other replicas to take over the key-value store.
#[cfg(feature = "kv")]
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);
/// A member is pinged again so often if the answer may have been among lost events.
const PINGS: u32 = 4;

/// A running node of the default stack: membership, failure detection, events, history.
///
/// Clones are the same node; when the last one is dropped, it stops without a word, and the others find out. Many nodes
/// can live in one process.
#[derive(Clone, Debug)]
#[must_use = "when the last clone is dropped, it stops"]
pub struct Node {
    handle: Handle<Full, Event>,
    /// Who asks, for the history.
    by: Arc<str>,
    pub(crate) pending_joins: PendingJoins,
    names: Arc<Names>,
    post: Arc<Inboxes>,
    /// Of its own protocol, if it has one.
    listeners: Option<Listeners>,
    #[cfg(feature = "aggregate")]
    adding: Option<crate::aggregate::Listeners>,
    #[cfg(feature = "kv")]
    writing: Option<Arc<crate::kv::Waiters>>,
    #[cfg(feature = "ring")]
    part: Option<crate::ring::Part>,
}

impl Node {
    pub(crate) fn new(handle: Handle<Full, Event>, by: Arc<str>, post: Arc<Inboxes>, listeners: Option<Listeners>) -> Node {
        Node {
            handle,
            by,
            pending_joins: PendingJoins::default(),
            names: Arc::default(),
            post,
            listeners,
            #[cfg(feature = "aggregate")]
            adding: None,
            #[cfg(feature = "kv")]
            writing: None,
            #[cfg(feature = "ring")]
            part: None,
        }
    }

    #[cfg(feature = "aggregate")]
    pub(crate) fn adding(self, adding: Option<crate::aggregate::Listeners>) -> Node {
        Node { adding, ..self }
    }

    #[cfg(feature = "kv")]
    pub(crate) fn writing(self, writing: Option<Arc<crate::kv::Waiters>>) -> Node {
        Node { writing, ..self }
    }

    #[cfg(feature = "ring")]
    pub(crate) fn sharing(self, setup: Option<crate::ring::Setup>) -> Node {
        Node { part: setup.map(|setup| setup.start(&self)), ..self }
    }

    /// A node for `host:port`. UDP and TCP are bound to the same port; port 0 takes one that is free for both.
    pub fn bind(address: impl Into<String>) -> Builder {
        Builder::at(address)
    }

    /// The protocol of yours that was put [beside](Builder::beside) the rest; nothing if there is none of this type.
    pub fn beside<P: Stack<Event: Clone>>(&self) -> Option<Own<'_, P>> {
        Own::of(&self.handle, self.listeners.as_ref()?)
    }

    /// The same node, asked by somebody: a user, or the subject of a token, at most 128 bytes. What it is asked for is
    /// recorded under this name; without one, under the node's own.
    pub fn asked_by(&self, who: impl Into<Arc<str>>) -> Node {
        Node { by: who.into(), ..self.clone() }
    }

    /// Joins through these nodes, `host:port` each, and waits until the first has told us who is there. All are asked nearly at
    /// once; the answer is about them, whoever else this node knows. That somebody asked for it is recorded as soon as this node
    /// knows the history.
    ///
    /// # Errors
    /// [`JoinError`], naming each seed, after [`JOIN_MAX`](Node::JOIN_MAX) at the latest; the node runs on.
    ///
    /// Cancellation: the node goes on joining.
    pub async fn join<S: AsRef<str>>(&self, seeds: impl IntoIterator<Item = S>) -> Result<(), JoinError> {
        let end = Instant::now() + Node::JOIN_MAX;
        let seeds: Vec<String> = seeds.into_iter().map(|seed| seed.as_ref().to_owned()).collect();
        let (mut addresses, mut failed, mut unresolved) = (Vec::new(), Refusals::default(), None);
        for (seed, found) in seeds.iter().zip(resolve_all(&seeds, end).await) {
            match found.into_result() {
                Ok(found) => {
                    self.names.led(seed, &found);
                    addresses.extend(found);
                }
                Err(source) => {
                    failed.unresolved(seed, &source);
                    unresolved.get_or_insert(JoinError::Resolve { seed: seed.clone(), source });
                }
            }
        }
        if let Some(error) = unresolved.filter(|_| addresses.is_empty()) {
            return Err(error);
        }
        let mut events = self.events();
        let mut asked: Vec<(PeerId, SocketAddr)> =
            join(self.handle.orders(), addresses.clone()).await?.into_iter().zip(addresses).collect();
        while !asked.is_empty() {
            let Ok(event) = timeout_at(end, events.next()).await else {
                asked.drain(..).for_each(|(_, at)| failed.add(self.names.contact(at), Why::Late, None));
                break;
            };
            match event.ok_or(Stopped)? {
                Event::Joined { contact } if asked.iter().any(|x| x.0 == contact) => {
                    self.pending_joins.push(Arc::clone(&self.by));
                    tokio::spawn(record_joins(self.handle.orders().clone(), self.pending_joins.clone()));
                    return Ok(());
                }
                Event::NameTaken => return Err(JoinError::NameTaken { name: self.name().into() }),
                Event::Gone => return Err(Stopped.into()),
                Event::JoinFailed { contact, why } => {
                    let mismatch = self.handle.mismatch(contact).await?;
                    if mismatch == Some(Mismatch::Name) {
                        return Err(JoinError::NameTaken { name: self.name().into() });
                    }
                    let over = asked.extract_if(.., |x| x.0 == contact);
                    over.for_each(|(_, at)| {
                        match self.loopback_problem(at).filter(|_| mismatch.is_none() && why != Why::Refused) {
                            Some(problem) => failed.unroutable(self.names.contact(at), &problem),
                            None => failed.add(self.names.contact(at), why, mismatch),
                        }
                    });
                }
                // The answer may be among what was lost: they are asked again.
                Event::Lagged(_) => {
                    join(self.handle.orders(), asked.iter().map(|x| x.1).collect()).await?;
                }
                _ => {}
            }
        }
        Err(failed.error())
    }

    /// The longest that a [join](Node::join) is waited for: 256 addresses at which nobody answers take 42 s.
    pub const JOIN_MAX: Duration = Duration::from_secs(50);

    /// Where the contact of an [`Event::Joined`] or [`Event::JoinFailed`] is, and which seed led there; nothing if it was
    /// forgotten.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn contact(&self, contact: PeerId) -> Result<Option<Contact>, Stopped> {
        let address = self.handle.order(move |node, _| node.address(contact)).await?;
        Ok(address.map(|address| self.names.contact(address)))
    }

    /// Everyone known, self first, the dead and the left included.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.handle.look(|full| full.swim().members().cloned().collect()).await
    }

    /// The live members whose names and tags match, now and as they change: those among whom work is shared out.
    pub fn live(&self, group: Filter) -> Live {
        Live {
            group,
            events: self.events(),
            orders: self.handle.orders().clone(),
            told: None,
            stale: true,
            request: Default::default(),
        }
    }

    /// The member of this name, if one is known.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn member(&self, name: &str) -> Result<Option<Member>, Stopped> {
        let peer = PeerId::named(name);
        self.handle.look(move |full| full.swim().member(peer).cloned()).await
    }

    /// Why the member of this name is believed to be what it is: its last suspicion, who accused it when, what this node's own
    /// probe tried, how it ended. Nothing if there was none among the last 64 of all members.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn why(&self, name: &str) -> Result<Option<Case>, Stopped> {
        let peer = PeerId::named(name);
        self.handle.look(move |full| full.swim().case(peer).cloned()).await
    }

    /// Says something to all members, this one included: each is told once. It is on its way when this returns; a node
    /// that has only just joined holds it back until its clock is the cluster's, for a second at most.
    ///
    /// All members together may say 512 events at once and 2,000 a second, or 128 KiB and 512 KiB of them: what is said faster
    /// could be lost where a packet was. Beyond that this waits, for five seconds at most. A name has 1 to 128 bytes, a payload
    /// 512 unless the [settings](crate::stacks::events::Config::payload) say more.
    ///
    /// # Errors
    /// [`CallError`] if it is too long, if the others leave no room for so long, or if the node has stopped; nothing was said.
    ///
    /// Cancellation: it was said, or not.
    #[doc(alias = "broadcast", alias = "disseminate")]
    pub async fn event(&self, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        self.event_to(Filter::all(), name, payload).await
    }

    /// As [`event`](Node::event), to the members whose tags match: `Filter::parse(["role=web"])`.
    ///
    /// # Errors
    /// As [`event`](Node::event).
    ///
    /// Cancellation: it was said, or not.
    pub async fn event_to(&self, group: Filter, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        let (name, payload) = (name.to_owned(), payload.as_ref().to_vec());
        say(&self.handle, move |full, cx| full.event(cx, &name, &payload, group.clone())).await
    }

    /// What happens from now on. Whoever wants to miss nothing asks for this first, then for the members.
    pub fn events(&self) -> Events<Event> {
        self.handle.events()
    }

    /// What operators asked for, oldest first: the last 10,000 joins, leaves and force-leaves, with who and when. The same on
    /// all nodes, within seconds.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn history(&self) -> Result<Vec<Arc<history::Entry>>, Stopped> {
        self.handle.look(|full| full.history().book().iter().cloned().collect()).await
    }

    /// What each node says of itself, and values that all share: see [`Builder::state`].
    #[cfg(feature = "state")]
    pub fn state(&self) -> crate::state::State<'_> {
        crate::state::State(&self.handle)
    }

    /// Numbers that each node says, and what all of them add up to: see [`Builder::aggregate`].
    #[cfg(feature = "aggregate")]
    pub fn aggregate(&self) -> crate::aggregate::Aggregates<'_> {
        crate::aggregate::Aggregates { handle: &self.handle, listeners: self.adding.as_ref() }
    }

    /// A small database that is whole on every node: see [`Builder::kv`].
    #[cfg(feature = "kv")]
    pub fn kv(&self) -> crate::kv::Database<'_> {
        crate::kv::Database { handle: &self.handle, waiting: self.writing.as_ref() }
    }

    /// Who owns which key, and who is to handle a request for it: see [`Builder::ring`].
    #[cfg(feature = "ring")]
    pub fn ring(&self) -> crate::ring::Sharing<'_> {
        crate::ring::Sharing { node: self, part: self.part.as_ref() }
    }

    /// What of the data directory could not be read at the start: it was set aside, and the node goes on with the rest.
    pub fn damage(&self) -> Option<&Damage> {
        self.handle.damage()
    }

    /// This node's tags.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn tags(&self) -> Result<Tags, Stopped> {
        self.handle.look(|full| full.swim().me().record.tags().clone()).await
    }

    /// Replaces this node's tags. Changes that come faster than news is told are told as one.
    ///
    /// # Errors
    /// [`CallError`] if they are too long together, or the node leaves or has stopped; nothing was changed.
    ///
    /// Cancellation: they are changed, or not.
    pub async fn set_tags<K: Into<String>, V: Into<String>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), CallError> {
        let tags: Tags = tags.into_iter().collect();
        #[cfg(feature = "ring")]
        self.part.iter().try_for_each(|part| part.config.check(&tags))?;
        Ok(self.handle.command(move |full, cx| full.set_tags(cx, tags)).await??)
    }

    /// Declares a failed member to have left; `prune` forgets it as well. One that lives refutes it. When this returns, it is
    /// recorded, too, and no slots of the ring are held for it any more.
    ///
    /// # Errors
    /// [`CallError`] if no such member is known, or this node leaves or has stopped: nothing was changed. If it cannot be
    /// recorded, for want of a disk that takes it, it is declared nonetheless.
    ///
    /// Cancellation: it is declared and recorded, or not.
    pub async fn force_leave(&self, name: &str, prune: bool) -> Result<(), CallError> {
        if self.is_partial().await? {
            return Err(CallError::Partial("to send a member away"));
        }
        let name = name.to_owned();
        let what = if prune { What::Prune } else { What::ForceLeave };
        let gone = name.clone();
        self.handle.command(move |full, cx| full.force_leave(cx, &gone, prune)).await??;
        #[cfg(feature = "ring")]
        self.ring().release(PeerId::named(&name)).await?;
        self.record(what, name).await.map(|_| ())
    }

    /// Pings this member directly, whatever is believed of it: the round trip, or nothing if it was silent for a period.
    /// Failure detection takes no notice.
    ///
    /// # Errors
    /// [`CallError`] if no other member has this name, too many pings are under way, or this node has stopped.
    ///
    /// Cancellation: it is pinged, or not.
    pub async fn ping(&self, name: &str) -> Result<Option<Duration>, CallError> {
        let mut events = self.events();
        for _ in 0..PINGS {
            let name = name.to_owned();
            let asked = self.handle.command(move |full, cx| full.ping(cx, &name)).await??;
            loop {
                match events.next().await.ok_or(Stopped)? {
                    Event::Pinged { seq, rtt, .. } if seq == asked => return Ok(rtt),
                    // The answer may be among what was lost.
                    Event::Lagged(_) => break,
                    _ => {}
                }
            }
        }
        Ok(None)
    }

    /// Leaves the cluster gracefully and stops the node.
    ///
    /// A node with a key-value store first hands its data over, for up to eight seconds, and then leaves even if that failed. Call
    /// `kv().hand_over()` beforehand to learn the outcome or to wait longer. The rest is as in [`leave_now`](Node::leave_now).
    ///
    /// # Errors
    /// [`Stopped`] if it had stopped before.
    ///
    /// Cancellation: the node is leaving, and goes on running until it is stopped.
    pub async fn leave(&self) -> Result<(), Stopped> {
        #[cfg(feature = "kv")]
        let _ = self.kv().hand_over(HANDOVER_TIMEOUT).await;
        self.leave_now().await
    }

    /// Leaves the cluster without handing data over, and stops the node.
    ///
    /// The request is recorded in the history and passed to another node, if that takes at most two seconds. The node then
    /// notifies its peers and waits up to ten seconds for their acknowledgement.
    ///
    /// # Errors
    /// [`Stopped`] if it had stopped before.
    ///
    /// Cancellation: the node is leaving, and goes on running until it is stopped.
    pub async fn leave_now(&self) -> Result<(), Stopped> {
        // With or without: a disk that is full or a cut is no reason to stay.
        let _ = timeout(RECORD, self.record_for_others(What::Leave)).await;
        let mut events = self.events();
        self.handle.command(|full, cx| full.leave(cx)).await?;
        let gone = async { while !matches!(events.next().await, None | Some(Event::Gone)) {} };
        // Late or not, it was said.
        let _ = timeout(LEAVE, gone).await;
        self.stop().await;
        Ok(())
    }

    /// Stops the node at once, without a word: the others find out. Returns when its sockets are closed.
    ///
    /// Cancellation: it stops all the same.
    pub async fn stop(&self) {
        self.handle.stop().await;
    }

    /// Whether it still runs.
    pub fn is_running(&self) -> bool {
        self.handle.is_running()
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.handle.record().name()
    }

    /// Where it is bound.
    pub fn local_addr(&self) -> SocketAddr {
        self.handle.local_addr()
    }

    /// Where others reach it, in order of preference, as it started. Bound to all interfaces it follows its machine to another
    /// address, which the first of its [`members`](Node::members) has.
    pub fn advertised(&self) -> &[SocketAddr] {
        self.handle.record().addresses()
    }

    /// Whether `address` leads to this node. A node that is bound to all interfaces has every address of its machine.
    pub fn has_address(&self, address: SocketAddr) -> bool {
        OwnAddresses::of(self).contains(address)
    }

    /// Its own time, in which [`Member::since`] counts.
    pub fn now(&self) -> Time {
        self.handle.now()
    }

    /// What went over its sockets so far.
    pub fn traffic(&self) -> Traffic {
        self.handle.traffic()
    }

    /// What came, went and was refused, by reason.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn counters(&self) -> Result<Counters, Stopped> {
        self.handle.counters().await
    }

    /// What went by the [group](Builder::multicast) of IP multicast; nothing without one.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn group(&self) -> Result<Option<Group>, Stopped> {
        self.handle.group().await
    }

    /// The ids of the keys that are used now, the one that seals first; none in the open.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn key_ids(&self) -> Result<Vec<KeyId>, Stopped> {
        self.handle.key_ids().await
    }

    /// Other keys, and what is sealed, from now on; how keys are rotated and a cluster is sealed while it runs.
    ///
    /// # Errors
    /// [`CallError`] if there is no key to seal with, or the node has stopped; nothing was changed.
    ///
    /// Cancellation: it is changed, or not.
    pub async fn reseal(&self, encrypt: Encrypt, keys: Option<KeyRing>) -> Result<(), CallError> {
        self.handle.reseal(encrypt, keys).await
    }

    /// Faults to try a program against.
    pub fn faults(&self) -> Faults<'_, Full> {
        self.handle.faults()
    }

    pub(crate) fn by(&self) -> &Arc<str> {
        &self.by
    }

    pub(crate) fn post(&self) -> &Arc<Inboxes> {
        &self.post
    }

    pub(crate) fn names(&self) -> &Arc<Names> {
        &self.names
    }

    /// The handle below, for commands and looks that have no method here.
    pub fn handle(&self) -> &Handle<Full, Event> {
        &self.handle
    }
}
