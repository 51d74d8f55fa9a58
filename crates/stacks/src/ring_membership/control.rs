//! Runs the ring's [`Control`] in a node: feeds it membership and endpoint state, and publishes its
//! decisions.

use super::{Config, RingStatus};
use crate::lifecycle::Phase;
use crate::stack::{Cx, Protocols, Stack, part};
use bruit_proto::{Duration, PeerId, Peers, Restored, Time};
use bruit_ring::control::{Control, Discovery, FAULT_DURATION, Lifetime, Owners, Role};
use bruit_state::Refused;
use bruit_swim::Member;
use bruit_unicast::{self as unicast, DirectMessage};
use std::sync::Arc;

/// The port of direct messages that drain their receiver. The payload is the duration in
/// milliseconds, in 64 bits.
pub const DRAIN_PORT: u8 = bruit_unicast::DRAIN_PORT;

/// A callback that receives the node's role whenever it changes. It is called during the node's
/// turn.
pub type RoleListener = Box<dyn FnMut(&Role) + Send>;

/// Returns the payload of a message to [`DRAIN_PORT`].
pub fn drain_message(within: Duration) -> [u8; 8] {
    u64::try_from(within.as_millis()).unwrap_or(u64::MAX).to_be_bytes()
}

/// Carries out the decisions of ring control.
pub(crate) struct RingFeature {
    config: Arc<Config>,
    reported: Role,
}

impl RingFeature {
    /// Returns whether a request to drain is accepted, or `None` if the event is not one.
    pub(crate) fn on_direct_message(
        &self,
        protocols: &mut Protocols,
        cx: Cx<'_, '_>,
        event: &unicast::Event,
    ) -> Option<bool> {
        let unicast::Event::Received {
            message: DirectMessage { port: DRAIN_PORT, payload }, ..
        } = event
        else {
            return None;
        };
        let Ok(millis) = payload[..].try_into() else { return Some(false) };
        let within = Duration::from_millis(u64::from_be_bytes(millis));
        Some(
            protocols
                .call_ring_control(cx, |control, cx| {
                    control.command(cx, RingStatus::Leaving, Some(within), Lifetime::Stored)
                })
                .is_some(),
        )
    }

    /// Returns `false` if endpoint state has refused a decision.
    pub(crate) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) -> bool {
        let is_tick = protocols.control_mut().take_tick();
        if protocols.swim().is_leaving() {
            protocols.control_mut().on_departure();
        }
        if !protocols.control_mut().is_discovered() {
            let discovery = protocols.discovery(&self.config);
            protocols.control_mut().observe(cx.now, discovery);
        }
        let mut is_accepted = true;
        if let Some(status) = protocols.control_mut().next_status() {
            is_accepted = protocols.publish_ring_status(cx, status, &self.config).is_ok();
            protocols.control_mut().on_published(is_accepted.then_some(status));
        }
        if is_tick && !protocols.control_mut().role().has_departed {
            // A refused claim is retried on the next tick.
            _ = protocols.renew_claim(cx, &self.config);
            protocols.check_ring_health(cx.now);
        }
        let role = protocols.control_mut().role();
        if *role != self.reported {
            self.reported = role.clone();
            protocols.ring_control.emit(self.reported.clone());
        }
        is_accepted
    }
}

impl Stack {
    /// Makes the node a member of the ring. Call this before the node starts and after
    /// [`with_state`](Stack::with_state). `restored` is all of the node's stored rows.
    /// [`Control::new`] describes `configured`.
    #[must_use]
    pub(crate) fn with_ring(
        mut self,
        config: Arc<Config>,
        configured: Option<RingStatus>,
        restored: &Restored,
        mut listener: RoleListener,
    ) -> Stack {
        let control = Control::new(configured, &restored.part::<part::RingControl<Stack>>());
        self.protocols.ring_control.install(control, Box::new(move |role| listener(&role)));
        self.features.ring = Some(Box::new(RingFeature { config, reported: Role::default() }));
        self.protocols.track_arrivals();
        self
    }

    /// Deletes any ring command that an earlier process stored. Call this before starting a node
    /// that is not a ring member.
    #[must_use]
    pub(crate) fn without_ring(mut self, restored: &Restored) -> Stack {
        let restored = restored.part::<part::RingControl<Stack>>();
        self.protocols.ring_control.protocol =
            (!restored.is_empty()).then(|| Control::new(None, &restored));
        self
    }

    /// Returns the node's ring control, if it is a member of the ring.
    pub fn ring_control(&self) -> Option<&Control> {
        if self.features.ring.is_some() { self.ring_control.get() } else { None }
    }

    /// Returns whether the node has discovered the cluster, and awaits the endpoint state of no
    /// member. Until then its ring may lack members.
    pub fn is_ring_synced(&self, _now: Time) -> bool {
        self.ring_control().is_some_and(Control::is_discovered) && !self.arrivals().awaits_any()
    }

    /// Requests a ring status for this node, and returns the status that it will publish. See
    /// [`Control::command`].
    ///
    /// # Errors
    /// Returns [`Refused`] if the node has left the cluster or its endpoint state is full. The
    /// status is then unchanged.
    ///
    /// # Panics
    /// Panics if the node was not built [with a ring](crate::parts::Parts::ring).
    pub fn command_ring(
        &mut self,
        cx: Cx<'_, '_>,
        status: RingStatus,
        drain: Option<Duration>,
        lifetime: Lifetime,
    ) -> Result<RingStatus, Refused> {
        if self.swim().is_leaving() {
            return Err(Refused::Stopped);
        }
        let ring = self.features.ring.as_mut().expect("the node is a ring member");
        let wanted =
            self.protocols.call_ring_control(cx, |it, cx| it.command(cx, status, drain, lifetime));
        let is_accepted = ring.advance(&mut self.protocols, cx);
        self.drain(cx);
        if let Some(wanted) = wanted.filter(|_| is_accepted) {
            return Ok(wanted);
        }
        self.command(cx, |protocols, cx| protocols.call_ring_control(cx, Control::withdraw));
        Err(if self.state().is_some_and(|state| state.is_running()) {
            Refused::Full
        } else {
            Refused::Stopped
        })
    }
}

impl Protocols {
    fn control_mut(&mut self) -> &mut Control {
        self.ring_control.get_mut().expect("the feature is added together with the control")
    }

    fn live_others(&self) -> impl Iterator<Item = PeerId> {
        let me = self.swim().me().id();
        self.swim()
            .members()
            .filter(|member| member.is_live())
            .map(Member::id)
            .filter(move |peer| *peer != me)
    }

    fn discovery(&self, config: &Config) -> Discovery {
        let lifecycle = self.lifecycle();
        let is_alone = self.swim().is_empty();
        // A node that restarts without its members and has no seed to wait for owns its slots, as
        // in a partition.
        let has_cluster = match lifecycle.link_phase() {
            Phase::Member => !lifecycle.is_joining(self.swim()),
            Phase::CutOff => !lifecycle.has_other_seeds(),
            _ => false,
        };
        if !has_cluster {
            return Discovery::Joining;
        }
        if self.awaits_claims(config) {
            return Discovery::Partial;
        }
        if is_alone {
            return Discovery::Alone;
        }
        if self.arrivals().awaits_initial() { Discovery::Partial } else { Discovery::Complete }
    }

    fn check_ring_health(&mut self, now: Time) {
        let owns = |peer| self.ring_member(peer).is_some_and(|member| member.standing.owns());
        let owners = match (owns(self.swim().me().id()), self.live_others().any(owns)) {
            (_, true) => Owners::Others,
            (true, false) => Owners::OnlyThisNode,
            (false, false) => Owners::Nobody,
        };
        let differing = self.agreement().and_then(|agreement| agreement.differing(FAULT_DURATION));
        let differing = differing
            .and_then(|(peer, why)| Some((self.swim().member(peer)?.record.name().into(), why)));
        self.control_mut().check_health(now, owners, differing);
    }
}
