//! Former names of public items.

use crate::carrier::{Carrier, Message, Received};
use crate::{Composite, Core, OptionalState};
use bruit_events::{CarriedEvent, Stamp};
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Context, PeerId, Protocol, Restored};
use std::collections::BTreeSet;

/// Former name of [`Composite`].
#[deprecated(since = "0.4.0", note = "renamed to `Composite`")]
pub use crate::Composite as Beside;

/// Former name of [`ClusterStatus`](crate::lifecycle::ClusterStatus).
#[deprecated(since = "0.4.0", note = "renamed to `ClusterStatus`")]
pub use crate::lifecycle::ClusterStatus as Standing;

/// Former name of [`composite`](crate::composite).
#[deprecated(since = "0.4.0", note = "renamed to `composite`")]
pub use crate::composite as beside;

/// Former name of [`ring_membership`](crate::ring_membership).
#[deprecated(since = "0.4.0", note = "renamed to `ring_membership`")]
#[cfg(feature = "state")]
pub use crate::ring_membership as sharing;

/// Former name of [`OptionalState`].
#[deprecated(since = "0.2.0", note = "renamed to `OptionalState`")]
pub type Third = OptionalState;

/// Former name of [`Received`].
#[deprecated(since = "0.2.0", note = "renamed to `Received`")]
pub type Came = Received;

impl Core {
    /// Former name of [`with_persistence`](Core::with_persistence).
    #[deprecated(since = "0.2.0", note = "renamed to `with_persistence`")]
    pub fn keep(self, restored: &Restored) -> Core {
        self.with_persistence(restored)
    }
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Former name of [`required`](Composite::required).
    #[deprecated(since = "0.4.0", note = "renamed to `required`")]
    pub fn own(&self) -> &Q {
        self.required()
    }

    /// Former name of [`optional`](Composite::optional).
    #[deprecated(since = "0.4.0", note = "renamed to `optional`")]
    pub fn also(&self) -> Option<&R> {
        self.optional()
    }

    /// Former name of [`custom`](Composite::custom).
    #[deprecated(since = "0.4.0", note = "renamed to `custom`")]
    pub fn guest<P: Protocol + 'static>(&self) -> Option<&P> {
        self.custom()
    }

    /// Former name of [`with_custom`](Composite::with_custom).
    #[deprecated(since = "0.4.0", note = "renamed to `with_custom`")]
    #[must_use]
    pub fn with_guest(self, guest: AnyProtocol) -> Self {
        self.with_custom(guest)
    }

    /// Former name of [`in_required`](Composite::in_required).
    #[deprecated(since = "0.4.0", note = "renamed to `in_required`")]
    pub fn in_own<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Q, &mut Context<'_, Q>) -> T,
    ) -> T {
        self.in_required(cx, f)
    }

    /// Former name of [`in_optional`](Composite::in_optional).
    #[deprecated(since = "0.4.0", note = "renamed to `in_optional`")]
    pub fn in_also<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut R, &mut Context<'_, R>) -> T,
    ) -> Option<T> {
        self.in_optional(cx, f)
    }

    /// Former name of [`in_custom`](Composite::in_custom).
    #[deprecated(since = "0.4.0", note = "renamed to `in_custom`")]
    pub fn in_guest<P, T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> T,
    ) -> Option<T>
    where
        P: Protocol<Message: bruit_proto::Wire> + 'static,
    {
        self.in_custom(cx, f)
    }

    /// Former name of [`runs_aggregation`](Composite::runs_aggregation).
    #[deprecated(since = "0.2.0", note = "renamed to `runs_aggregation`")]
    pub fn adds(&self, peer: PeerId) -> bool {
        self.runs_aggregation(peer)
    }

    /// Former name of [`request_ring_report`](Composite::request_ring_report).
    #[deprecated(since = "0.2.0", note = "renamed to `request_ring_report`")]
    pub fn ask_for_ring(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.request_ring_report(cx, peer);
    }
}

impl Carrier {
    /// Former name of [`broadcast`](Carrier::broadcast).
    #[deprecated(since = "0.2.0", note = "renamed to `broadcast`")]
    pub fn begin(&mut self, cx: &mut Context<'_, Self>, parcel: CarriedEvent) {
        self.broadcast(cx, parcel);
    }

    /// Former name of [`in_flight`](Carrier::in_flight).
    #[deprecated(since = "0.2.0", note = "renamed to `in_flight`")]
    pub fn telling(&self) -> BTreeSet<Stamp> {
        self.in_flight()
    }

    /// Former name of [`protocol_name`](Carrier::protocol_name).
    #[deprecated(since = "0.2.0", note = "renamed to `protocol_name`")]
    pub fn way(&self) -> &'static str {
        self.protocol_name()
    }

    /// Former name of [`handles`](Carrier::handles).
    #[deprecated(since = "0.2.0", note = "renamed to `handles`")]
    pub fn speaks(&self, message: &Message) -> bool {
        self.handles(message)
    }
}

#[cfg(feature = "state")]
pub(crate) mod ring_membership {
    use crate::Full;
    use crate::ring_membership::{Config, RingMember, RingSnapshot, RingStatus};
    use bruit_proto::{Context, PeerId};
    use bruit_state::Refused;

    /// Former name of [`RingStatus`].
    #[deprecated(since = "0.2.0", note = "renamed to `RingStatus`")]
    pub use crate::ring_membership::RingStatus as Standing;
    /// Former name of [`UnknownStatus`](crate::ring_membership::UnknownStatus).
    #[deprecated(since = "0.2.0", note = "renamed to `UnknownStatus`")]
    pub use crate::ring_membership::UnknownStatus as Unknown;
    /// Former name of [`ZoneTooLong`](crate::ring_membership::ZoneTooLong).
    #[deprecated(since = "0.2.0", note = "renamed to `ZoneTooLong`")]
    pub use crate::ring_membership::ZoneTooLong as LongZone;

    /// Former name of [`RingMember`].
    #[deprecated(since = "0.2.0", note = "renamed to `RingMember`")]
    pub type Sharer = RingMember;

    /// Former name of [`RingSnapshot`].
    #[deprecated(since = "0.2.0", note = "renamed to `RingSnapshot`")]
    pub type Shares = RingSnapshot;

    impl RingSnapshot {
        /// Former name of [`empty`](RingSnapshot::empty).
        #[deprecated(since = "0.2.0", note = "renamed to `empty`")]
        pub fn of_nobody(me: PeerId) -> RingSnapshot {
            RingSnapshot::empty(me)
        }

        /// Former name of [`members`](RingSnapshot::members).
        #[deprecated(since = "0.2.0", note = "renamed to `members`")]
        pub fn sharers(&self) -> &[RingMember] {
            self.members()
        }
    }

    impl Full {
        /// Former name of [`set_ring_status`](Full::set_ring_status).
        #[deprecated(since = "0.2.0", note = "renamed to `set_ring_status`")]
        pub fn stand(
            &mut self,
            cx: &mut Context<'_, Self>,
            status: RingStatus,
            config: &Config,
        ) -> Result<RingStatus, Refused> {
            self.set_ring_status(cx, status, config)
        }

        /// Former name of [`ring_member`](Full::ring_member).
        #[deprecated(since = "0.2.0", note = "renamed to `ring_member`")]
        pub fn sharer(&self, node: PeerId) -> Option<RingMember> {
            self.ring_member(node)
        }

        /// Former name of [`ring_members`](Full::ring_members).
        #[deprecated(since = "0.2.0", note = "renamed to `ring_members`")]
        pub fn sharers(&self, config: &Config) -> Vec<RingMember> {
            self.ring_members(config)
        }

        /// Former name of [`release_claim`](Full::release_claim).
        #[deprecated(since = "0.2.0", note = "renamed to `release_claim`")]
        pub fn release(
            &mut self,
            cx: &mut Context<'_, Self>,
            owner: PeerId,
        ) -> Result<(), Refused> {
            self.release_claim(cx, owner)
        }
    }
}
