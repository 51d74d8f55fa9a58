//! What the stack needs from endpoint state, which it holds as the generic protocol `R`.

use super::Composite;
use crate::arrival::Received;
use crate::participants::Capability;
use bruit_data_structures::Hlc;
use bruit_kv::LastWrite;
use bruit_proto::{Context, PeerId, Protocol};
use bruit_swim::Member;

pub(crate) trait EndpointState<R: Protocol> {
    /// Publishes an announcement of this node.
    fn announce(&mut self, cx: &mut Context<'_, R>, capability: &Capability);
    /// Publishes the wire revision of a node that has no other announcement.
    fn announce_revision(&mut self, cx: &mut Context<'_, R>, revision: u8);
    /// Returns the wire revision that a peer has announced.
    fn revision(&self, peer: PeerId) -> Option<u8>;
    fn set_runs_state(&mut self, cx: &mut Context<'_, R>, peer: PeerId, runs_state: bool);
    /// Asks a member for its own state, unless repair brings that promptly anyway.
    fn request_state_of(&mut self, cx: &mut Context<'_, R>, peer: PeerId);
    fn set_seeds(&mut self, seeds: &[PeerId]);
    fn value(&self, peer: PeerId, key: &str) -> Option<&str>;
    /// Returns how much of a member's state has arrived.
    fn received(&self, member: &Member) -> Received;
    /// Returns the checksum of the versions of all members' state.
    fn checksum(&self) -> u64;
    /// Returns the peer whose value for one of `keys` may have changed with an event.
    fn affected_peer(&self, event: &R::Event, keys: &[&str]) -> Option<PeerId>;
    /// Takes the new writes to shared keys, and whether a full reload is requested.
    fn take_writes(&mut self) -> (Vec<LastWrite>, bool);
    /// Applies changes from the store. In a reload, the keys that are not listed were deleted.
    fn apply_changes(&mut self, cx: &mut Context<'_, R>, writes: Vec<LastWrite>, is_reload: bool);
    /// Keeps the timestamps of later writes above the store's purge horizon.
    fn set_horizon(&mut self, horizon: Hlc);
    /// Returns the store keys of the values that nodes publish in their own state.
    fn published_keys(&self) -> Vec<String>;
    fn set_store_status(&mut self, cx: &mut Context<'_, R>, status: StoreStatus);
}

#[cfg_attr(not(feature = "state"), expect(dead_code))]
pub(crate) struct StoreStatus {
    /// The members that lack the store.
    pub(crate) without: Vec<PeerId>,
    pub(crate) full: bool,
    /// Whether the store is synced, persisted and stable.
    pub(crate) settled: bool,
}

/// The conversions of an `R` that is endpoint state. A bound on `R` would break other stacks.
pub(super) struct AsState<R: Protocol> {
    shared: fn(&R) -> &dyn EndpointState<R>,
    exclusive: fn(&mut R) -> &mut dyn EndpointState<R>,
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Installs endpoint state. Call this before the node starts.
    #[cfg(feature = "state")]
    pub(crate) fn install_state(&mut self, state: R)
    where
        R: EndpointState<R>,
    {
        self.optional.protocol = Some(state);
        self.as_state = Some(AsState { shared: |state| state, exclusive: |state| state });
    }

    pub(super) fn endpoint_state(&self) -> Option<&dyn EndpointState<R>> {
        Some((self.as_state.as_ref()?.shared)(self.optional.get()?))
    }

    pub(crate) fn endpoint_state_mut(&mut self) -> Option<&mut dyn EndpointState<R>> {
        Some((self.as_state.as_ref()?.exclusive)(self.optional.get_mut()?))
    }

    /// Runs `f` on endpoint state, if the node has it.
    pub(super) fn call_state(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut dyn EndpointState<R>, &mut Context<'_, R>),
    ) {
        if let Some(AsState { exclusive, .. }) = self.as_state {
            self.call_optional(cx, |state, cx| f(exclusive(state), cx));
        }
    }
}

#[cfg(feature = "state")]
mod implementation {
    use super::*;
    use crate::composite::{KV_KEY, shared::path};
    use bruit_state::{self as state, State};

    type Cx<'a, 'b> = &'a mut Context<'b, State>;

    impl EndpointState<State> for State {
        fn announce(&mut self, cx: Cx<'_, '_>, (key, name): &Capability) {
            _ = self.advertise(cx, key, name);
        }
        fn announce_revision(&mut self, cx: Cx<'_, '_>, revision: u8) {
            State::announce_revision(self, cx, revision);
        }
        fn revision(&self, peer: PeerId) -> Option<u8> {
            State::revision(self, peer)
        }
        fn set_runs_state(&mut self, cx: Cx<'_, '_>, peer: PeerId, runs_state: bool) {
            State::set_runs_state(self, cx, peer, runs_state);
        }
        fn request_state_of(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
            State::request_state_of(self, cx, peer);
        }
        fn set_seeds(&mut self, seeds: &[PeerId]) {
            State::set_seeds(self, seeds);
        }
        fn value(&self, peer: PeerId, key: &str) -> Option<&str> {
            self.get(peer, key).map(|current| &*current.value)
        }
        fn received(&self, member: &Member) -> Received {
            crate::arrival::endpoint::received(self, member)
        }
        fn checksum(&self) -> u64 {
            State::checksum(self)
        }
        fn affected_peer(&self, event: &state::Event, keys: &[&str]) -> Option<PeerId> {
            match event {
                state::Event::Changed { node, key, .. } => {
                    (key.namespace.is_empty() && keys.contains(&&*key.name)).then_some(*node)
                }
                state::Event::Restarted(node) | state::Event::Removed(node) => Some(*node),
                _ => None,
            }
        }
        fn take_writes(&mut self) -> (Vec<LastWrite>, bool) {
            let writes = self.take_shared_writes().into_iter().map(path::to_store).collect();
            (writes, self.take_reload_request())
        }
        fn apply_changes(&mut self, cx: Cx<'_, '_>, writes: Vec<LastWrite>, is_reload: bool) {
            self.apply_store_changes(cx, writes.into_iter().filter_map(path::from_store), is_reload)
        }
        fn set_horizon(&mut self, horizon: Hlc) {
            self.set_store_horizon(horizon);
        }
        fn published_keys(&self) -> Vec<String> {
            self.published_shared_keys().map(path::encode).collect()
        }
        fn set_store_status(&mut self, cx: Cx<'_, '_>, status: StoreStatus) {
            let StoreStatus { without, full, settled } = status;
            let status = state::StoreStatus { without, mark: KV_KEY, full, settled };
            State::set_store_status(self, cx, status);
        }
    }
}
