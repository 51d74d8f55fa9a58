//! The behaviour that depends on which failure detector decides liveness.
//!
//! Whether heartbeats are sent is a separate matter ([`Config::beats`](crate::Config::beats)): with
//! [`Detector::Both`] they are, but membership decides.

mod by_membership;
mod by_phi;

use crate::config::Detector;
use crate::endpoint::Status;
use crate::event::{Disagreement, Refused};
use crate::state::State;
use crate::table::Entry;
use bruit_proto::{Change, Context, Duration, PeerId, Peers, Time};

/// The interface between endpoint state and the failure detector that decides liveness.
pub(crate) trait Liveness {
    /// Selects the peers to gossip with: the nodes that are `live` in endpoint state, or the
    /// `members`.
    fn peers<'a>(&self, live: &'a dyn Peers, members: &'a dyn Peers) -> &'a dyn Peers;
    /// Returns whether this node exchanges messages with `peer`.
    fn admits(&self, peer: Option<PeerId>, members: &dyn Peers) -> bool;
    /// Returns whether rounds keep contacting a node that is not alive.
    fn keeps_contacting(&self, entry: &Entry) -> bool;
    /// Returns whether the arrival times of a node's heartbeats are recorded.
    fn tracks_heartbeats(&self, entry: &Entry) -> bool;
    /// Returns whether a node has left or has long been dead, so that rounds omit it.
    fn is_gone(&self, entry: &Entry, now: Time, quarantine: Duration) -> bool;
    /// Returns whether phi considers a node alive. `below` is whether its phi is within the
    /// threshold.
    fn is_alive_by_phi(&self, entry: &Entry, below: bool) -> bool;
    /// Checks whether the application may remove dead nodes from endpoint state.
    fn may_remove(&self) -> Result<(), Refused>;

    /// Handles the start of the local node.
    fn on_start(&self, state: &mut State, cx: &mut Context<'_, State>);
    /// Handles a membership change.
    fn on_peer(&self, state: &mut State, cx: &mut Context<'_, State>, node: PeerId, change: Change);
    /// Handles a node whose phi has begun to contradict its recorded liveness.
    fn on_disagreement(
        &self,
        state: &mut State,
        cx: &mut Context<'_, State>,
        disagreement: Disagreement,
    );
    /// Handles a heartbeat. `is_new_generation` is set if it is the first of a new generation.
    fn on_heartbeat(&self, _: &mut State, _: &mut Context<'_, State>, _node: PeerId, _began: bool) {
    }
    /// Handles a new generation of a node.
    fn on_generation(&self, _: &mut State, _: &mut Context<'_, State>, _node: PeerId, _: Status) {}
}

impl State {
    /// Returns the failure detector that decides liveness.
    pub(crate) fn liveness(&self) -> &'static dyn Liveness {
        match self.config.detector {
            Detector::Swim | Detector::Both => &by_membership::ByMembership,
            Detector::Phi => &by_phi::ByPhi,
        }
    }
}
