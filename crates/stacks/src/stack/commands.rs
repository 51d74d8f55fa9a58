//! The commands with which a driver changes the protocols. Each ends a turn.

use super::shared::path;
use super::{Cx, Protocols, Stack};
use bruit_aggregate::Aggregate;
use bruit_events::{self as events, EventId, Events, Filter};
use bruit_history::{self as history, EntryId, History, Operation};
use bruit_kv::{self as kv, Kv};
use bruit_proto::{Context, PeerId, Protocol, StreamId, Tags, Wire};
use bruit_state::{self as state, State};
use bruit_swim as swim;
use bruit_unicast::{DirectMessage, Undelivered};
use bruit_wire::Transport;
use std::net::SocketAddr;

impl Stack {
    /// Runs `f` on the protocols, and ends the turn.
    pub(crate) fn command<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Protocols, Cx<'_, '_>) -> T,
    ) -> T {
        let result = f(&mut self.protocols, cx);
        self.drain(cx);
        result
    }

    /// Runs a command on the protocol for user events.
    pub fn in_events<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T,
    ) -> T {
        self.command(cx, |protocols, cx| protocols.call_events(cx, f))
    }

    /// Runs a command on the history.
    pub fn in_history<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut History, &mut Context<'_, History>) -> T,
    ) -> T {
        self.command(cx, |protocols, cx| protocols.call_history(cx, f))
    }

    /// Runs a command on endpoint state. Returns `None` if it is not enabled.
    pub fn in_state<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut State, &mut Context<'_, State>) -> T,
    ) -> Option<T> {
        self.command(cx, |protocols, cx| protocols.call_state(cx, f))
    }

    /// Runs a command on the key-value store. Returns `None` if it is not enabled.
    pub fn in_kv<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> T,
    ) -> Option<T> {
        self.protocols.list_stopped_members(cx.now);
        self.command(cx, |protocols, cx| protocols.call_kv(cx, f))
    }

    /// Runs a command on aggregation. Returns `None` if it is not enabled.
    pub fn in_aggregate<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> T,
    ) -> Option<T> {
        self.command(cx, |protocols, cx| protocols.call_aggregate(cx, f))
    }

    /// Runs a command on the custom protocol. Returns `None` if there is none of type `P`.
    pub fn in_custom<P: Protocol<Message: Wire> + 'static, T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> T,
    ) -> Option<T> {
        self.command(cx, |protocols, cx| {
            protocols.call_custom(cx, |custom, cx| custom.command(cx, f)).flatten()
        })
    }

    /// Joins a cluster through one of `contacts`. See [`Swim::join`](swim::Swim::join).
    pub fn join(&mut self, cx: Cx<'_, '_>, contacts: &[PeerId]) {
        self.protocols.call_view(cx, |view, cx| view.join(cx, contacts));
        if !self.swim.is_partial() {
            self.protocols.call_swim(cx, |swim, cx| swim.join(cx, contacts));
        }
        self.drain(cx);
    }

    /// Replaces the seeds. See [`Swim::set_seeds`](swim::Swim::set_seeds).
    pub fn set_seeds(&mut self, cx: Cx<'_, '_>, contacts: &[PeerId]) {
        self.protocols.call_view(cx, |view, cx| view.set_seeds(cx, contacts));
        if !self.swim.is_partial() {
            self.protocols.call_swim(cx, |swim, cx| swim.set_seeds(cx, contacts));
        }
        self.drain(cx);
    }

    /// Announces a leave at once. [`depart`](Stack::depart) hands the data over first.
    pub fn leave(&mut self, cx: Cx<'_, '_>) {
        self.command(cx, Protocols::leave);
    }

    /// Pings the member `name`, and returns the sequence number of the resulting
    /// [`Event::Pinged`](crate::Event::Pinged).
    ///
    /// # Errors
    /// Fails if no other member has this name, or if too many pings are in flight.
    pub fn ping(&mut self, cx: Cx<'_, '_>, name: &str) -> Result<u32, swim::Refused> {
        self.command(cx, |protocols, cx| protocols.call_swim(cx, |swim, cx| swim.ping(cx, name)))
    }

    /// Replaces the addresses that this node advertises.
    ///
    /// # Errors
    /// Fails if the node's record would be invalid, or if this node is leaving.
    pub fn set_addresses(
        &mut self,
        cx: Cx<'_, '_>,
        addresses: Vec<SocketAddr>,
    ) -> Result<(), swim::Refused> {
        let result = self.protocols.call_swim(cx, |swim, cx| swim.set_addresses(cx, addresses));
        let record = self.swim.me().record.clone();
        self.protocols.call_view(cx, |view, cx| view.set_record(cx, record));
        self.drain(cx);
        result
    }

    /// Replaces this node's tags. Event filters match the new tags immediately. The tag that
    /// announces the transport stays as it was at the start.
    ///
    /// # Errors
    /// Fails if the tags are too large, or if this node is leaving.
    pub fn set_tags(&mut self, cx: Cx<'_, '_>, tags: Tags) -> Result<(), swim::Refused> {
        let tags = Transport::of(self.swim().me().record.tags()).announce(&tags);
        let result = self.protocols.call_swim(cx, |swim, cx| swim.set_tags(cx, tags.clone()));
        if result.is_ok() {
            self.protocols.events.set_tags(tags);
        }
        self.drain(cx);
        result
    }

    /// Broadcasts a user event to the nodes that match `filter`. See [`Events::event`].
    ///
    /// # Errors
    /// Fails if the event is too large, or if too many events are waiting to be sent.
    pub fn event(
        &mut self,
        cx: Cx<'_, '_>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, events::Refused> {
        self.in_events(cx, |events, cx| events.event(cx, name, payload, filter))
    }

    /// Sends a direct message with [`Unicast::send`](bruit_unicast::Unicast::send). Returns `None`
    /// if the stack has no [mailbox](crate::parts::Parts::mailbox).
    pub fn send(
        &mut self,
        cx: Cx<'_, '_>,
        to: PeerId,
        message: DirectMessage,
    ) -> Option<Result<StreamId, Undelivered>> {
        self.protocols.call_unicast(cx, |unicast, cx| unicast.send(cx, to, message))
    }

    /// Moves later direct messages to new connections.
    pub fn renew_connections(&mut self, cx: Cx<'_, '_>) {
        self.protocols.call_unicast(cx, |unicast, cx| unicast.renew_connections(cx));
    }

    /// Requests the ring version of `peer`. The response appears in
    /// [`agreement`](Protocols::agreement).
    pub fn request_ring_report(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        self.protocols.call_ring(cx, |agreement, cx| agreement.request_version(cx, peer));
    }

    /// Records in the history that the operator `by` requested the action `what` on `node`. It does
    /// not perform the action.
    ///
    /// # Errors
    /// Fails if a name is invalid or the history cannot accept an entry yet. See
    /// [`History::append`].
    pub fn append(
        &mut self,
        cx: Cx<'_, '_>,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, history::Refused> {
        self.in_history(cx, |history, cx| history.append(cx, what, node, by))
    }

    /// Writes to the key-value store. Returns `None` if the store is not enabled.
    ///
    /// # Errors
    /// Fails if a write to a shared key violates the limits or schemas of endpoint state, or if
    /// [`Kv::write`](kv::Kv::write) fails. Nothing is written in either case.
    pub fn write(
        &mut self,
        cx: Cx<'_, '_>,
        mutations: &[kv::Mutation],
        ack: Option<kv::Ack>,
    ) -> Option<Result<kv::Accepted, kv::Refused>> {
        if let Err(why) =
            mutations.iter().try_for_each(|mutation| self.check_shared_write(cx, mutation))
        {
            return Some(Err(kv::Refused::Shared(why)));
        }
        self.in_kv(cx, |kv, cx| kv.write(cx, mutations, ack))
    }

    /// Checks a write to the store against the rules of endpoint state, if its key denotes a shared
    /// key.
    fn check_shared_write(
        &mut self,
        cx: Cx<'_, '_>,
        mutation: &kv::Mutation,
    ) -> Result<(), String> {
        let Some(key) = path::decode(&mutation.key) else { return Ok(()) };
        if self.is_reserved(&key, None) {
            return Err(format!(
                "{} is reserved for the ring; release slots with `bruit ring drain`, or use \
                 another key",
                mutation.key
            ));
        }
        let value = mutation.value.as_ref().map(|value| std::str::from_utf8(value)).transpose();
        let value =
            value.map_err(|_| format!("invalid value for shared key {key}: must be UTF-8 text"))?;
        self.in_state(cx, |state, cx| state.check_shared_write(cx, &key, value)).unwrap_or(Ok(()))
    }

    /// Checks whether the key-value store, if there is one, accepts a write to a shared key now.
    /// `None` stands for a removal.
    ///
    /// # Errors
    /// Returns the store's refusal. Invalid and missing keys and invalid values are left for
    /// endpoint state to report. A replica that is not synced yet accepts the write, because it
    /// does not depend on the key's current value.
    pub fn check_store_accepts(
        &self,
        key: &state::Key,
        value: Option<&str>,
    ) -> Result<(), kv::Refused> {
        let mutation = kv::Mutation {
            key: path::encode(key),
            value: value.map(Into::into),
            ttl: None,
            only_if: None,
        };
        let Some(kv) = self.kv() else { return Ok(()) };
        match kv.check_write(&[mutation]) {
            Err(kv::Refused::ReplicaUnavailable) if !kv.handover().is_leaving() => Ok(()),
            Err(kv::Refused::Key(_) | kv::Refused::TooLarge(_) | kv::Refused::Unknown(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Requests the confirmation that the last write to a shared key is on disk. See
    /// [`Kv::confirm_adopted`](kv::Kv::confirm_adopted).
    pub fn confirm_shared_write(
        &mut self,
        cx: Cx<'_, '_>,
        key: &state::Key,
    ) -> Option<kv::Accepted> {
        self.in_kv(cx, |kv, cx| kv.confirm_adopted(cx, &path::encode(key))).flatten()
    }
}
