//! The application's view of the keys that each node publishes about itself.
//!
//! These keys last as long as their process. The record of a restarted member and its new state
//! arrive separately, so the reads here omit the keys of any process but the one that membership
//! lists as live. The keys of a dead member stay readable. Protocols read endpoint state directly.

use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::PeerId;
use bruit_state::{Endpoint, Key, Refused, Value};
use std::collections::BTreeMap;

impl Stack {
    /// Sets one of this node's own keys for the application. Returns `None` without endpoint state.
    pub fn set_own_key(
        &mut self,
        cx: Cx<'_, '_>,
        key: &str,
        value: &str,
    ) -> Option<Result<u64, Refused>> {
        let session = self.swim().me().record.session();
        self.in_state(cx, |state, cx| state.set_from(cx, session, key, value))
    }
}

impl Protocols {
    /// Returns the value of one of a node's own keys.
    pub fn own_key(&self, node: PeerId, key: &str) -> Option<&Value> {
        let value = self.state()?.get(node, key)?;
        self.is_current(node, value).then_some(value)
    }

    /// Returns a node's own keys that begin with `prefix`, in order, without the reserved ones.
    pub fn own_keys<'a>(
        &'a self,
        node: PeerId,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Key, &'a Value)> {
        let endpoint = self.state().and_then(|state| state.endpoint(node));
        endpoint.into_iter().flat_map(Endpoint::values).filter(move |(key, value)| {
            !key.is_shared()
                && key.name.starts_with(prefix)
                && !self.is_internal_value(key, &value.value)
                && self.is_current(node, value)
        })
    }

    /// Returns a copy of a node's endpoint state, including the shared keys that it has written.
    pub fn endpoint_snapshot(&self, node: PeerId) -> Option<Endpoint> {
        let mut endpoint = self.state()?.snapshot_of(node)?;
        self.omit_other_processes(node, &mut endpoint);
        Some(endpoint)
    }

    /// Returns the [`endpoint_snapshot`](Protocols::endpoint_snapshot) of every node.
    pub fn endpoint_snapshots(&self) -> BTreeMap<PeerId, Endpoint> {
        let mut all = self.state().map(|state| state.snapshot()).unwrap_or_default();
        for (node, endpoint) in &mut all {
            self.omit_other_processes(*node, endpoint);
        }
        all
    }

    fn live_session(&self, node: PeerId) -> Option<u64> {
        let member = self.swim().member(node)?;
        member.is_live().then(|| member.record.session())
    }

    fn is_current(&self, node: PeerId, value: &Value) -> bool {
        let endpoint = self.state().and_then(|state| state.endpoint(node));
        let live = endpoint.zip(self.live_session(node));
        live.is_none_or(|(endpoint, session)| !endpoint.is_from_other_process(value, session))
    }

    fn omit_other_processes(&self, node: PeerId, endpoint: &mut Endpoint) {
        if let Some(session) = self.live_session(node) {
            endpoint.retain_process(session);
        }
    }
}
