//! The part of a handover that waits until another node has the events of the leaving one.

use crate::stack::{Cx, Protocols};
use bruit_kv::HandoverState;
use bruit_proto::{Duration, Peers, Time, mutant};
use bruit_swim::Status;
use std::net::SocketAddr;

/// The interval between requests for a confirmation: the default minimum between two repair
/// sessions.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct EventHandover {
    deadline: Time,
    /// The Lamport time of the last event to wait for, once it has one. It is fixed, so that a node
    /// that keeps sending can leave.
    last_event: Option<u64>,
    requested_at: Option<Time>,
}

impl EventHandover {
    pub(super) fn until(deadline: Time) -> EventHandover {
        EventHandover { deadline, last_event: None, requested_at: None }
    }

    /// Requests a confirmation if one is due, and returns the state.
    pub(super) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) -> HandoverState {
        self.last_event = self.last_event.or(protocols.events().latest_local_time());
        if self.is_complete(protocols) {
            return HandoverState::Complete;
        }
        if cx.now >= self.deadline {
            return HandoverState::Failed;
        }
        if cx.now >= self.next_deadline() {
            let is_retry = self.requested_at.replace(cx.now).is_some();
            protocols.change_events(cx, |events, cx| events.request_confirmation(cx, is_retry));
        }
        HandoverState::Running
    }

    /// Returns when the whole handover times out.
    pub(super) fn deadline(&self) -> Time {
        self.deadline
    }

    /// Returns when a running handover must advance again.
    pub(super) fn next_deadline(&self) -> Time {
        self.requested_at.map_or(Time::ZERO, |at| at + REQUEST_INTERVAL).min(self.deadline)
    }

    pub(super) fn is_complete(&self, protocols: &Protocols) -> bool {
        let is_confirmed = |ltime| ltime <= protocols.events().confirmed_time();
        self.last_event.is_some_and(|ltime| is_confirmed(ltime) || !expects_confirmation(protocols))
            || mutant("leave ignores an event that reached nobody")
    }
}

/// Returns whether the node has a peer, or misses a member or a seed. Otherwise its events were
/// only for itself.
fn expects_confirmation(protocols: &Protocols) -> bool {
    let swim = protocols.swim();
    if !swim.is_empty() {
        return true;
    }
    // Neighbours with partial membership receive the events, but never become members that could be
    // asked.
    if protocols.has_partial_neighbours() {
        return false;
    }
    let has_left = |seed: SocketAddr| {
        swim.members().any(|member| {
            member.status == Status::Left && member.record.addresses().contains(&seed)
        })
    };
    protocols.check_cluster().is_err()
        || protocols.lifecycle().is_joining(swim)
        || swim.missing().iter().next().is_some()
        || !protocols.lifecycle().missing_seeds().all(has_left)
}
