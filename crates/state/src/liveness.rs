//! All that depends on who decides who is alive, as one set of questions. Whether hearts beat is a question apart,
//! [`Config::beats`](crate::Config::beats): with [`Detector::Both`] they do, and membership decides.

mod by_membership;
mod by_phi;

use crate::config::Detector;
use crate::endpoint::Status;
use crate::event::{Disagreement, Refused};
use crate::spread::Spread;
use crate::state::State;
use crate::table::Entry;
use bruit_proto::{Change, Context, Duration, PeerId, Peers, Time};

/// A failure detector, as endpoint state asks it.
pub(crate) trait Liveness<S: Spread> {
    /// Whom to gossip with: those that are `live` here, or the `members`.
    fn peers<'a>(&self, live: &'a dyn Peers, members: &'a dyn Peers) -> &'a dyn Peers;
    /// Whether this node talks with `peer` at all.
    fn admits(&self, peer: Option<PeerId>, members: &dyn Peers) -> bool;
    /// Whether rounds call a node that is not alive.
    fn calls(&self, entry: &Entry) -> bool;
    /// Whether a node's heartbeats are timed.
    fn watches(&self, entry: &Entry) -> bool;
    /// Whether a node is gone for good or for long, so that rounds leave it out.
    fn is_gone(&self, entry: &Entry, now: Time, quarantine: Duration) -> bool;
    /// Whether a node is alive by phi, which is `below` its threshold or not.
    fn is_alive_by_phi(&self, entry: &Entry, below: bool) -> bool;
    /// Whether a user may remove dead nodes here.
    fn may_remove(&self) -> Result<(), Refused>;

    /// This node starts.
    fn on_start(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>);
    /// Membership has news of a node.
    fn on_peer(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, node: PeerId, change: Change);
    /// Phi has begun to contradict what is held of a node.
    fn on_disagreement(&self, state: &mut State<S>, cx: &mut Context<'_, State<S>>, disagreement: Disagreement);
    /// A node's heart beats; `began`: in a generation that is new here.
    fn on_heartbeat(&self, _: &mut State<S>, _: &mut Context<'_, State<S>>, _node: PeerId, _began: bool) {}
    /// A node is in another generation.
    fn on_generation(&self, _: &mut State<S>, _: &mut Context<'_, State<S>>, _node: PeerId, _: Status) {}
}

impl<S: Spread> State<S> {
    /// The detector that decides.
    pub(crate) fn liveness<'a>(&self) -> &'a dyn Liveness<S> {
        match self.config.detector {
            Detector::Swim | Detector::Both => &by_membership::ByMembership,
            Detector::Phi => &by_phi::ByPhi,
        }
    }
}
