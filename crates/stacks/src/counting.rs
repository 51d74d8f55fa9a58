//! Connects the counters to membership and the lifecycle. A node announces in its endpoint state
//! that it runs them, and whether it has the cluster's counts.

use crate::Event;
use crate::stack::{Cx, Protocols, Stack};
use bruit_counters::{Counters, Peer};
use bruit_proto::Context;
use bruit_state as state;
use bruit_swim::{Status, Unreachable};

/// The key of the announcement, and its values.
pub(crate) const KEY: &str = "bruit.counters";
pub(crate) const COPYING: &str = "copying";
const READY: &str = "ready";
/// Like [`READY`], but a firewall drops the node's datagrams, so the tree must avoid it.
const BLOCKED: &str = "blocked";
pub(crate) const VALUES: [&str; 3] = [COPYING, READY, BLOCKED];

#[derive(Default)]
pub(crate) struct CountersFeature {
    /// The announcement, once the node has the counts.
    announced: Option<&'static str>,
}

impl CountersFeature {
    pub(crate) fn on_event(&self, protocols: &mut Protocols, cx: Cx<'_, '_>, event: &Event) {
        let id = match event {
            Event::Member { peer, .. }
            | Event::Suspected { peer, .. }
            | Event::Refuted { peer } => *peer,
            Event::State(state::Event::Changed { node, key, .. }) if &*key.name == KEY => *node,
            Event::State(state::Event::Restarted(node) | state::Event::Removed(node)) => *node,
            _ => return,
        };
        if id == protocols.swim().me().id() {
            return;
        }
        let member = protocols.swim().member(id).filter(|member| member.is_live());
        let announced = protocols.state().and_then(|state| state.get(id, KEY));
        let announced = announced.map(|held| &*held.value).filter(|it| VALUES.contains(it));
        let peer = member.zip(announced).map(|(member, announced)| Peer {
            is_ready: announced != COPYING,
            is_impaired: member.status == Status::Suspect || announced == BLOCKED,
        });
        protocols.call_counters(cx, |counters, cx| counters.set_peer(cx, id, peer));
    }

    pub(crate) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) {
        if self.announced.is_none() && !has_counts(protocols, cx) {
            return;
        }
        let value = match protocols.swim().diagnostics().unreachable() {
            Some(Unreachable::Datagrams { is_local: true, .. }) => BLOCKED,
            _ => READY,
        };
        if self.announced.replace(value) != Some(value) {
            protocols.change_state(cx, |state, cx| state.advertise(cx, KEY, value));
        }
    }
}

/// Tells the counters whether all members are known, and returns whether they have the counts.
fn has_counts(protocols: &mut Protocols, cx: Cx<'_, '_>) -> bool {
    let knows_members =
        protocols.lifecycle().status().has_found_cluster && !protocols.awaits_initial_state();
    let is_ready = protocols.call_counters(cx, |counters, cx| {
        counters.set_knows_members(cx, knows_members);
        counters.is_ready()
    });
    is_ready == Some(true)
}

impl Stack {
    /// Adds counters. Call this before the node starts and after
    /// [`with_state`](Stack::with_state).
    #[must_use]
    pub(crate) fn with_counters(mut self, counters: Counters) -> Stack {
        self.protocols.counters = Some(Box::new(counters));
        self.features.counters = Some(CountersFeature::default());
        self
    }

    /// Returns the counters, if they are enabled.
    pub fn counters(&self) -> Option<&Counters> {
        self.protocols.counters.as_deref()
    }

    /// Runs a command on the counters. Returns `None` if they are not enabled.
    pub fn in_counters<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Counters, &mut Context<'_, Counters>) -> T,
    ) -> Option<T> {
        self.command(cx, |protocols, cx| protocols.call_counters(cx, f))
    }
}
