//! What a driver calls to configure, read and direct the lifecycle.

use super::link::Input;
use super::{
    Bootstrap, Config, Departure, InitListener, InitRefusal, Listener, Seed, SeedAddress, Wait,
};
use crate::stack::{Cx, Protocols, Stack};
use bruit_history::{self as history, EntryId, Operation};
use bruit_kv::MergeEffect;
use bruit_proto::{Duration, Peers};
use std::sync::Arc;

impl Stack {
    /// Configures the lifecycle. Call this before the node starts.
    #[must_use]
    pub(crate) fn with_lifecycle(mut self, mut config: Config, listener: Listener) -> Stack {
        if config.bootstrap == Bootstrap::Manual {
            // One newcomer is a witness, and a node whose seeds are silent does not resume alone.
            config.bootstrap_expect = 2;
        }
        let me: Arc<str> = self.swim().me().record.name().into();
        self.protocols.lifecycle.config = config;
        self.protocols.lifecycle.seeds.configure(&config);
        self.features.lifecycle.listener = Some(listener);
        if config.records_join {
            self.features.lifecycle.departing.add_join(me);
        }
        self
    }

    /// Takes the result of looking up all seeds, and joins through them. Returns the time until the
    /// next lookup.
    pub fn report_seeds(&mut self, cx: Cx<'_, '_>, seeds: &[Seed]) -> Duration {
        self.protocols
            .with_lifecycle(cx, |lifecycle, cx, swim| lifecycle.set_seeds(seeds, swim, cx.now));
        let contacts = self.lifecycle().seeds.contacts();
        self.set_seeds(cx, &contacts);
        self.lookup_interval()
    }

    /// Returns the current interval between lookups of the seeds. It is short while a seed is
    /// missing, since a rebuilt seed may have another address.
    pub fn lookup_interval(&self) -> Duration {
        self.lifecycle().lookup_interval(self.swim())
    }

    /// Applies the operator's override: the node stops waiting, and takes the members that it has
    /// for its cluster. With manual bootstrap, it must know which cluster that is.
    pub fn bootstrap(&mut self, cx: Cx<'_, '_>) {
        if !self.lifecycle().is_manual() || self.lifecycle().cluster_id().is_some() {
            self.protocols.lifecycle.link.apply(Input::Overridden);
        }
        self.drain(cx);
    }

    /// Creates a cluster, if neither this node nor a seed belongs to one. Every seed must confirm
    /// that, unless it is silent and the caller passes `force`. `listener` receives the outcome.
    pub fn init(&mut self, cx: Cx<'_, '_>, force: bool, listener: InitListener) {
        if self.lifecycle().init.is_running() {
            return listener(Err(InitRefusal::Concurrent));
        }
        self.protocols.lifecycle.init.begin(cx.now, force);
        self.features.lifecycle.init_listener = Some(listener);
        self.drain(cx);
    }

    /// Ends the wait of a returning node whose seeds are silent, since the operator does not expect
    /// its cluster behind them.
    pub(crate) fn give_up_silent_seeds(&mut self, cx: Cx<'_, '_>) {
        self.protocols.lifecycle.link.apply(Input::GaveUp);
        self.drain(cx);
    }

    /// Calls [`Kv::merge`](bruit_kv::Kv::merge). If that accepts the local copy as complete, the
    /// operator has declared that no other cluster has the data, so the node also stops searching.
    /// Returns `None` if the store is not enabled.
    pub fn merge_kv(&mut self, cx: Cx<'_, '_>) -> Option<()> {
        let ends_search = match self.kv()?.merge_effect(cx.now) {
            MergeEffect::AcceptCopy | MergeEffect::CreateDatabase => true,
            MergeEffect::RefusedWhileCopying
            | MergeEffect::RefusedWhileManual
            | MergeEffect::RefusedWhileDiverged => false,
            _ => self.lifecycle().is_searching() && self.swim().is_empty(),
        };
        self.in_kv(cx, |kv, cx| kv.merge(cx));
        if ends_search {
            self.bootstrap(cx);
        }
        Some(())
    }

    /// Starts a graceful leave. It ends with [`Phase::Left`](super::Phase::Left), or with the
    /// earlier phase if the node stays after a failed handover. The [`Status`](super::Status) has
    /// the outcome.
    pub fn depart(&mut self, cx: Cx<'_, '_>, request: Departure) {
        self.features.lifecycle.departing.start(&mut self.protocols, cx, request);
        self.drain(cx);
    }

    /// Records in the history, as soon as it accepts entries, that this node has joined at the
    /// request of `requester`.
    pub fn record_join(&mut self, cx: Cx<'_, '_>, requester: Arc<str>) {
        self.features.lifecycle.departing.add_join(requester);
        self.drain(cx);
    }

    /// Keeps an address through which the node has joined as a seed, which it calls while that is
    /// not a live member.
    pub fn add_seed(&mut self, cx: Cx<'_, '_>, seed: SeedAddress) {
        self.protocols
            .with_lifecycle(cx, |lifecycle, _, swim| lifecycle.seeds.add_joined(seed, swim));
        self.drain(cx);
    }

    /// Returns whether a restart would find this node's peers on disk. If not, starts writing them.
    pub fn store_members(&mut self, cx: Cx<'_, '_>) -> bool {
        let is_stored = self.protocols.with_lifecycle(cx, |lifecycle, cx, swim| {
            swim.next(swim.me().id()).is_none_or(|peer| lifecycle.is_on_disk(cx, swim, peer))
        });
        self.drain(cx);
        is_stored
    }

    /// Like [`append`](Stack::append), but records the joins of this node first.
    ///
    /// # Errors
    /// Fails like [`append`](Stack::append).
    pub fn record(
        &mut self,
        cx: Cx<'_, '_>,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, history::Refused> {
        let joins = self.features.lifecycle.departing.append_joins(&mut self.protocols, cx);
        self.drain(cx);
        joins?;
        self.append(cx, what, node, by)
    }
}

impl Protocols {
    /// Checks that the member list can stand for the whole cluster, as a request to all members
    /// assumes.
    ///
    /// # Errors
    /// Returns what the node waits for, if it has not found its cluster or is cut off from it.
    pub fn check_cluster(&self) -> Result<(), Wait> {
        self.lifecycle().status().wait.map_or(Ok(()), Err)
    }
}
