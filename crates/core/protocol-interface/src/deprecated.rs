//! Deprecated aliases of renamed items.

use crate::conformance::ConformanceTest;
use crate::harness::{Harness, Note};
use crate::{Context, Part, PeerId, Peers, Protocol, Record, Rng, Room, Wiring};
use std::sync::Arc;

/// Former name of [`AnyProtocol`](crate::custom::AnyProtocol).
#[deprecated(since = "0.4.0", note = "renamed to `AnyProtocol`")]
pub use crate::custom::AnyProtocol as Guest;

/// Re-exported at the crate root.
pub(crate) mod root {
    /// Former name of [`conformance`](crate::conformance).
    #[deprecated(since = "0.4.0", note = "renamed to `conformance`")]
    pub use crate::conformance as laws;

    /// Former name of [`custom`](crate::custom).
    #[deprecated(since = "0.4.0", note = "renamed to `custom`")]
    pub use crate::custom as guest;

    /// Former name of [`StreamEvent`](crate::StreamEvent).
    #[deprecated(since = "0.2.0", note = "renamed to `StreamEvent`")]
    pub use crate::StreamEvent as StreamNews;

    /// Former name of [`CloseReason`](crate::CloseReason).
    #[deprecated(since = "0.2.0", note = "renamed to `CloseReason`")]
    pub use crate::CloseReason as Why;

    /// Former name of [`PersistError`](crate::PersistError).
    #[deprecated(since = "0.2.0", note = "renamed to `PersistError`")]
    pub use crate::PersistError as Lost;

    /// Former name of [`NoPeers`](crate::NoPeers).
    #[deprecated(since = "0.2.0", note = "renamed to `NoPeers`")]
    pub use crate::NoPeers as Nobody;

    /// Former name of [`PeerRange`](crate::PeerRange).
    #[deprecated(since = "0.2.0", note = "renamed to `PeerRange`")]
    pub type Upto = crate::PeerRange;

    /// Former name of [`PeerRangeExcept`](crate::PeerRangeExcept).
    #[deprecated(since = "0.2.0", note = "renamed to `PeerRangeExcept`")]
    pub type Except<'a> = crate::PeerRangeExcept<'a>;
}

/// Re-exported in [`crate::conformance`].
pub(crate) mod conformance {
    use crate::Wire;
    use std::fmt::Debug;

    /// Former name of [`ConformanceTest`](crate::conformance::ConformanceTest).
    #[deprecated(since = "0.2.0", note = "renamed to `ConformanceTest`")]
    pub type Subject<'a, P> = crate::conformance::ConformanceTest<'a, P>;

    /// Former name of [`corrupted_round_trips`](crate::conformance::corrupted_round_trips).
    #[deprecated(since = "0.2.0", note = "renamed to `corrupted_round_trips`")]
    pub fn reads_alike<M: Wire + Debug>(samples: &[M]) {
        crate::conformance::corrupted_round_trips(samples);
    }
}

impl<P: Protocol> Context<'_, P> {
    /// Former name of [`set_peer_record`](Self::set_peer_record).
    #[deprecated(since = "0.2.0", note = "renamed to `set_peer_record`")]
    pub fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        self.set_peer_record(peer, record)
    }

    /// Former name of [`pick_one`](Self::pick_one).
    #[deprecated(since = "0.2.0", note = "renamed to `pick_one`")]
    pub fn one(&mut self, skip: &dyn Fn(PeerId) -> bool) -> Option<PeerId> {
        self.pick_one(skip)
    }

    /// Former name of [`with_part`](Self::with_part).
    #[deprecated(since = "0.2.0", note = "renamed to `with_part`")]
    pub fn lend<X: Part<Whole = P>, R>(
        &mut self,
        wiring: &mut Wiring<X::Said>,
        rng: &mut Rng,
        peers: &dyn Peers,
        f: impl FnOnce(&mut Context<'_, X::Of>) -> R,
    ) -> R {
        self.with_part::<X, R>(wiring, rng, peers, f)
    }
}

impl<M> Room<'_, M> {
    /// Former name of [`with_part`](Self::with_part).
    #[deprecated(since = "0.2.0", note = "renamed to `with_part`")]
    pub fn lend<X: Part, R>(
        &mut self,
        f: impl FnOnce(&mut Room<'_, <X::Of as Protocol>::Message>) -> R,
    ) -> R
    where
        X::Whole: Protocol<Message = M>,
    {
        self.with_part::<X, R>(f)
    }
}

impl<S> Wiring<S> {
    /// Former name of [`with_key_prefixes`](Self::with_key_prefixes).
    #[deprecated(since = "0.2.0", note = "renamed to `with_key_prefixes`")]
    pub fn keyed(keys: &'static [(u8, &'static [u8])]) -> Wiring<S> {
        Self::with_key_prefixes(keys)
    }

    /// Former name of [`next_event`](Self::next_event).
    #[deprecated(since = "0.2.0", note = "renamed to `next_event`")]
    pub fn next_said(&mut self) -> Option<S> {
        self.next_event()
    }
}

impl<P: Protocol> Harness<P> {
    /// Former name of [`take_trace_lines`](Self::take_trace_lines).
    #[deprecated(since = "0.2.0", note = "renamed to `take_trace_lines`")]
    pub fn story(&mut self) -> Vec<String> {
        self.take_trace_lines()
    }

    /// Former name of [`record_with_notation`](Self::record_with_notation).
    #[deprecated(since = "0.2.0", note = "renamed to `record_with_notation`")]
    pub fn record_in(&mut self, notation: Note<P::Message>) {
        self.record_with_notation(notation)
    }
}

impl<P: Protocol> ConformanceTest<'_, P> {
    /// Former name of [`check_arbitrary_messages`](Self::check_arbitrary_messages).
    #[deprecated(since = "0.2.0", note = "renamed to `check_arbitrary_messages`")]
    pub fn any_message_from_anyone_is_survived(&self) {
        self.check_arbitrary_messages()
    }

    /// Former name of [`check_determinism`](Self::check_determinism).
    #[deprecated(since = "0.2.0", note = "renamed to `check_determinism`")]
    pub fn the_same_seed_gives_the_same_trace(&self) {
        self.check_determinism()
    }
}
