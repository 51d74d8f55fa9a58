//! Runs the lifecycle in the stack: feeds it the events of the other protocols, and publishes its
//! status.

use super::departure::Departing;
use super::link::Link;
use super::probes::examine_seed;
use super::{InitListener, Lifecycle, Listener, Phase, Status, earliest};
use crate::Event;
use crate::stack::{Cx, Protocols};
use bruit_kv::Kv;
use bruit_proto::{Change, Peers, mutant};

#[derive(Default)]
pub(crate) struct LifecycleFeature {
    pub(super) departing: Departing,
    pub(super) listener: Option<Listener>,
    pub(super) init_listener: Option<InitListener>,
    has_started: bool,
    /// Whether the node has lost contact with every member that it had.
    is_isolated: bool,
}

impl LifecycleFeature {
    pub(crate) fn on_event(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, event: &Event) {
        match event {
            Event::Member { peer, change } => {
                let is_first_peer = *change == Change::Up && !protocols.lifecycle().has_met_peer;
                protocols.with_lifecycle(cx, |lifecycle, cx, swim| {
                    lifecycle.on_member(swim, *peer, *change, cx.now)
                });
                if is_first_peer {
                    self.departing.on_first_peer(cx.now);
                    protocols.lifecycle.probes.on_first_peer(cx.now);
                }
            }
            Event::Joined { .. } => {
                self.departing.on_joined(cx.now);
                protocols.lifecycle.probes.ask_now();
            }
            Event::JoinFailed { contact, .. } => {
                protocols.with_lifecycle(cx, |_, cx, swim| examine_seed(cx, swim, *contact));
            }
            Event::Gone => self.departing.on_gone(cx.now),
            Event::History(event) => {
                self.departing.on_history_event(event, protocols.swim().is_empty())
            }
            _ => {}
        }
    }

    pub(crate) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) {
        let is_first_turn = !std::mem::replace(&mut self.has_started, true);
        let list = std::mem::take(&mut protocols.lifecycle.missing.arrived);
        if !list.is_empty() {
            protocols.learn_missing(cx, list);
        }
        let departure = self.departing.advance(protocols, cx);
        if self.departing.is_irrevocable() && !protocols.lifecycle().is_stopping {
            protocols.lifecycle.is_stopping = true;
            protocols.announce_stop(cx);
        }
        let init = protocols.advance_init(cx);
        protocols.advance_identity(cx);
        let has_database =
            is_first_turn && protocols.kv().is_some_and(|kv| kv.state().is_readable());
        let has_overlay = protocols.has_partial_neighbours();
        let link_deadline = protocols.with_lifecycle(cx, |lifecycle, cx, swim| {
            if is_first_turn {
                lifecycle.restore_members(swim, has_database, cx.now);
            }
            lifecycle.advance(cx, swim, has_overlay)
        });
        if let Some(deadline) = earliest(link_deadline, departure) {
            protocols.wake_at(cx, deadline);
        }
        // Endpoint state has started by now, so it runs no shadow round for these seeds.
        if let Some(seeds) = protocols.lifecycle.seeds.take_identified()
            && let Some(state) = &mut protocols.state
        {
            state.set_seeds(&seeds);
        }
        let is_confirmed = protocols.lifecycle().link.phase() == Phase::Member;
        protocols.swim.set_confirmed(is_confirmed || mutant("death without a witness is stored"));
        let swim = protocols.swim();
        let is_isolated = matches!(protocols.lifecycle().link, Link::CutOff(..))
            && (swim.is_empty() || swim.is_isolated());
        if std::mem::replace(&mut self.is_isolated, is_isolated) && !is_isolated {
            protocols.change_kv(cx, Kv::on_reconnected);
        }
        let is_new = !protocols.lifecycle().link.knows_cluster();
        protocols.inform_events(cx, is_new);
        let link = &protocols.lifecycle().link;
        let phase = self.departing.phase().unwrap_or(link.phase());
        let leave_unconfirmed = phase == Phase::Left && protocols.swim().is_leave_unconfirmed();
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
        if std::mem::replace(&mut protocols.lifecycle.status, status) != status {
            protocols.request_pass();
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

impl Lifecycle {
    /// Returns the status at the end of the last turn.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns `Searching`, `Member` or `CutOff`, also while the node leaves.
    pub(crate) fn link_phase(&self) -> Phase {
        self.link.phase()
    }
}
