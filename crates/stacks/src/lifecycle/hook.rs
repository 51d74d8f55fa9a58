//! Runs the lifecycle in the [`Full`] stack: feeds it the events of the other protocols, and
//! publishes its status.

use super::departure::Departing;
use super::link::Input;
use super::probes::examine_seed;
use super::{
    Bootstrap, Config, Departure, InitListener, InitRefusal, Lifecycle, Listener, Phase, Seed,
    SeedAddress, Status, Wait, earliest,
};
use crate::composite::{TurnHook, at};
use crate::{Event, Full, FullEvent};
use bruit_history::{self as history, EntryId, Operation};
use bruit_kv::MergeEffect;
use bruit_proto::{Change, Context, Duration, Peers, Restored, mutant};
use std::sync::Arc;

#[derive(Default)]
struct LifecycleHook {
    departing: Departing,
    listener: Option<Listener>,
    init_listener: Option<InitListener>,
    has_started: bool,
}

impl TurnHook<Full> for LifecycleHook {
    fn on_event(&mut self, full: &mut Full, cx: &mut Context<'_, Full>, event: &FullEvent) {
        match event {
            FullEvent::Core(Event::Member { peer, change }) => {
                let is_first_peer = *change == Change::Up && !full.lifecycle().has_met_peer;
                full.in_lifecycle(cx, |lifecycle, cx, swim| {
                    lifecycle.on_member(swim, *peer, *change, cx.now)
                });
                if is_first_peer {
                    self.departing.on_first_peer(cx.now);
                    full.lifecycle_mut().probes.on_first_peer(cx.now);
                }
            }
            FullEvent::Core(Event::Joined { .. }) => {
                self.departing.on_joined(cx.now);
                full.lifecycle_mut().probes.ask_now();
            }
            FullEvent::Core(Event::JoinFailed { contact, .. }) => {
                full.in_lifecycle(cx, |_, cx, swim| examine_seed(cx, swim, *contact));
            }
            FullEvent::Core(Event::Gone) => self.departing.on_gone(cx.now),
            FullEvent::Own(event) => self.departing.on_history_event(event, full.swim().is_empty()),
            _ => {}
        }
    }

    fn advance(&mut self, full: &mut Full, cx: &mut Context<'_, Full>) {
        let is_first_turn = !std::mem::replace(&mut self.has_started, true);
        let list = std::mem::take(&mut full.lifecycle_mut().missing.arrived);
        if !list.is_empty() {
            full.learn_missing(cx, list);
        }
        let departure = self.departing.advance(full, cx);
        if self.departing.is_irrevocable() && !full.lifecycle().is_stopping {
            full.lifecycle_mut().is_stopping = true;
            full.announce_stop(cx);
        }
        let init = full.advance_init(cx);
        full.advance_identity(cx);
        let has_database = is_first_turn && full.kv().is_some_and(|kv| kv.state().is_readable());
        let has_overlay = full.has_partial_neighbours();
        full.in_lifecycle(cx, |lifecycle, cx, swim| {
            if is_first_turn {
                lifecycle.restore_members(swim, has_database, cx.now);
            }
            let link = lifecycle.advance(cx, swim, has_overlay);
            lifecycle.arm(cx, earliest(link, departure));
        });
        // Endpoint state has started by now, so it runs no shadow round for these seeds.
        if let Some(seeds) = full.lifecycle_mut().seeds.take_identified()
            && let Some(state) = full.endpoint_state_mut()
        {
            state.set_seeds(&seeds);
        }
        let is_confirmed = full.lifecycle().link.phase() == Phase::Member;
        full.core.swim.set_confirmed(is_confirmed || mutant("death without a witness is stored"));
        let is_new = !full.lifecycle().link.knows_cluster();
        if full.events().is_searching() != is_new {
            full.in_events(cx, |events, cx| events.set_searching(cx, is_new));
        }
        let link = &full.lifecycle().link;
        let phase = self.departing.phase().unwrap_or(link.phase());
        let leave_unconfirmed = phase == Phase::Left && full.swim().is_leave_unconfirmed();
        let status = Status {
            phase,
            wait: link.search().map(|search| search.wait),
            has_found_cluster: link.has_found_cluster(),
            handover_failed: self.departing.unconfirmed.any(),
            data_unconfirmed: self.departing.unconfirmed.data,
            events_unconfirmed: self.departing.unconfirmed.events,
            leave_unconfirmed,
            was_last_replica: self.departing.was_last_replica,
        };
        if std::mem::replace(&mut full.lifecycle_mut().status, status) != status {
            full.request_pass();
            if let Some(listener) = &mut self.listener {
                listener(status);
            }
        }
        if let Some(outcome) = init
            && let Some(listener) = self.init_listener.take()
        {
            listener(outcome);
        }
    }
}

impl Full {
    /// Adds the lifecycle of a node without seeds, whose address nobody knows.
    pub(crate) fn with_default_lifecycle(mut self, restored: &Restored) -> Full {
        self.lifecycle.protocol =
            Some(Lifecycle::new(self.swim(), &restored.part::<at::Lifecycle<Full>>()));
        self.add_hook(LifecycleHook::default());
        self
    }

    /// Configures the lifecycle. Call this before the node starts.
    #[must_use]
    pub fn with_lifecycle(mut self, mut config: Config, listener: Listener) -> Full {
        if config.bootstrap == Bootstrap::Manual {
            // One newcomer is a witness, and a node whose seeds are silent does not resume alone.
            config.bootstrap_expect = 2;
        }
        let me: Arc<str> = self.swim().me().record.name().into();
        self.lifecycle_mut().config = config;
        self.lifecycle_mut().seeds.expect_lookup(config.has_seeds);
        let hook = self.hook_mut::<LifecycleHook>().expect("the stack is created with this hook");
        hook.listener = Some(listener);
        if config.records_join {
            hook.departing.add_join(me);
        }
        self
    }

    /// Returns the lifecycle.
    pub fn lifecycle(&self) -> &Lifecycle {
        self.lifecycle.get().expect("the stack is created with a lifecycle")
    }

    fn lifecycle_mut(&mut self) -> &mut Lifecycle {
        self.lifecycle.get_mut().expect("the stack is created with a lifecycle")
    }

    /// Checks that the member list can stand for the whole cluster, as a request to all members
    /// assumes.
    ///
    /// # Errors
    /// Returns what the node waits for, if it has not found its cluster or is cut off from it.
    pub fn check_cluster(&self) -> Result<(), Wait> {
        self.lifecycle().status().wait.map_or(Ok(()), Err)
    }

    /// Takes the result of looking up all seeds, and joins through them. Returns the time until the
    /// next lookup.
    pub fn report_seeds(&mut self, cx: &mut Context<'_, Self>, seeds: &[Seed]) -> Duration {
        self.in_lifecycle(cx, |lifecycle, cx, swim| lifecycle.set_seeds(seeds, swim, cx.now));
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
    pub fn bootstrap(&mut self, cx: &mut Context<'_, Self>) {
        if !self.lifecycle().is_manual() || self.lifecycle().cluster_id().is_some() {
            self.lifecycle_mut().link.apply(Input::Overridden);
        }
        self.end_command(cx);
    }

    /// Creates a cluster, if neither this node nor a seed belongs to one. Every seed must confirm
    /// that, unless it is silent and the caller passes `force`. `listener` receives the outcome.
    pub fn init(&mut self, cx: &mut Context<'_, Self>, force: bool, listener: InitListener) {
        if self.lifecycle().init.is_running() {
            return listener(Err(InitRefusal::Concurrent));
        }
        self.lifecycle_mut().init.begin(cx.now, force);
        self.with_hook(cx, |hook: &mut LifecycleHook, _, _| hook.init_listener = Some(listener));
    }

    /// Ends the wait of a returning node whose seeds are silent, since the operator does not expect
    /// its cluster behind them.
    pub(crate) fn give_up_silent_seeds(&mut self, cx: &mut Context<'_, Self>) {
        self.lifecycle_mut().link.apply(Input::GaveUp);
        self.end_command(cx);
    }

    /// Calls [`Kv::merge`](bruit_kv::Kv::merge). If that accepts the local copy as complete, the
    /// operator has declared that no other cluster has the data, so the node also stops searching.
    /// Returns `None` if the store is not enabled.
    pub fn merge_kv(&mut self, cx: &mut Context<'_, Self>) -> Option<()> {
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

    /// Starts a graceful leave. It ends with [`Phase::Left`], or with the earlier phase if the node
    /// stays after a failed handover. [`Status::handover_failed`] has the outcome.
    pub fn depart(&mut self, cx: &mut Context<'_, Self>, request: Departure) {
        self.with_hook(cx, |hook: &mut LifecycleHook, full, cx| {
            hook.departing.start(full, cx, request)
        });
    }

    /// Records in the history, as soon as it accepts entries, that this node has joined at the
    /// request of `requester`.
    pub fn record_join(&mut self, cx: &mut Context<'_, Self>, requester: Arc<str>) {
        self.with_hook(cx, |hook: &mut LifecycleHook, _, _| hook.departing.add_join(requester));
    }

    /// Keeps an address through which the node has joined as a seed, which it calls while that is
    /// not a live member.
    pub fn add_seed(&mut self, cx: &mut Context<'_, Self>, seed: SeedAddress) {
        self.in_lifecycle(cx, |lifecycle, _, swim| lifecycle.seeds.add_joined(seed, swim));
        self.end_command(cx);
    }

    /// Returns whether a restart would find this node's peers on disk. If not, starts writing them.
    pub fn store_members(&mut self, cx: &mut Context<'_, Self>) -> bool {
        let mut is_stored = true;
        self.in_lifecycle(cx, |lifecycle, cx, swim| {
            is_stored =
                swim.next(swim.me().id()).is_none_or(|peer| lifecycle.is_on_disk(cx, swim, peer));
        });
        self.end_command(cx);
        is_stored
    }

    /// Like [`append`](Full::append), but records the joins of this node first.
    ///
    /// # Errors
    /// Fails like [`append`](Full::append).
    pub fn record(
        &mut self,
        cx: &mut Context<'_, Self>,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, history::Refused> {
        self.with_hook(cx, |hook: &mut LifecycleHook, full, cx| {
            hook.departing.append_joins(full, cx)
        })
        .unwrap_or(Ok(()))?;
        self.append(cx, what, node, by)
    }
}

impl Lifecycle {
    /// Returns the status at the end of the last turn.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns `Searching`, `Member` or `CutOff`, also while the node leaves.
    #[cfg(feature = "state")]
    pub(crate) fn link_phase(&self) -> Phase {
        self.link.phase()
    }
}
