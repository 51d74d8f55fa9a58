//! Deprecated aliases of renamed items.

use crate::cycles::{Cycles, MessageStats, Overlay};
use crate::{CrashMidSend, LinkModel, Links, NodeEvent, Observer, ProcessStart, SentTraffic, Solo, Uplink, World};
use bruit_kit::Roster;
use bruit_proto::{Context, Protocol, Rng, Wire};
use std::sync::Arc;
use std::time::Duration;

/// Former name of [`ProcessStart`].
#[deprecated(since = "0.2.0", note = "renamed to `ProcessStart`")]
pub type Birth<'a> = ProcessStart<'a>;

/// Former name of [`NodeEvent`].
#[deprecated(since = "0.2.0", note = "renamed to `NodeEvent`")]
pub type Told<E> = NodeEvent<E>;

impl<P: Protocol> World<P>
where
    P::Message: Wire,
{
    /// Former name of [`start_count`](Self::start_count).
    #[deprecated(since = "0.2.0", note = "renamed to `start_count`")]
    pub fn life(&self, i: u32) -> u32 {
        self.start_count(i)
    }

    /// Former name of [`take_events`](Self::take_events).
    #[deprecated(since = "0.2.0", note = "renamed to `take_events`")]
    pub fn told(&mut self) -> Vec<NodeEvent<P::Event>> {
        self.take_events()
    }

    /// Former name of [`tap_sends`](Self::tap_sends).
    #[deprecated(since = "0.2.0", note = "renamed to `tap_sends`")]
    pub fn flights(&mut self, flights: impl FnMut(u64, Option<u64>, u32, u32) + 'static) {
        self.tap_sends(flights)
    }

    /// Former name of [`take_log`](Self::take_log).
    #[deprecated(since = "0.2.0", note = "renamed to `take_log`")]
    pub fn story(&mut self) -> Vec<(Duration, String)> {
        self.take_log()
    }
}

// Temporary

/// Former name of [`LinkModel`].
#[deprecated(since = "0.2.0", note = "renamed to `LinkModel`")]
pub type Medium = LinkModel;

/// Former name of [`SentTraffic`].
#[deprecated(since = "0.2.0", note = "renamed to `SentTraffic`")]
pub type Weight = SentTraffic;

/// Former name of [`Observer`].
#[deprecated(since = "0.2.0", note = "renamed to `Observer`")]
pub use crate::Observer as Witness;

pub(crate) mod cycles_aliases {
    /// Former name of [`MessageStats`](crate::cycles::MessageStats).
    #[deprecated(since = "0.2.0", note = "renamed to `MessageStats`")]
    pub type Tally = crate::cycles::MessageStats;

    /// Former name of [`Isolated`](crate::cycles::Isolated).
    #[deprecated(since = "0.2.0", note = "renamed to `Isolated`")]
    pub use crate::cycles::Isolated as Alone;
}

impl<M> CrashMidSend<M> {
    /// Former name of [`suppressed`](Self::suppressed).
    #[deprecated(since = "0.2.0", note = "renamed to `suppressed`")]
    pub fn unsaid(&self) -> u64 {
        self.suppressed()
    }
}

impl LinkModel {
    /// Former name of [`transmit`](Self::transmit).
    #[deprecated(since = "0.2.0", note = "renamed to `transmit`")]
    pub fn carry(
        &self,
        ends: (u32, u32),
        at: u64,
        bytes: usize,
        uplink: &mut Uplink,
        rng: &mut Rng,
    ) -> Option<(u64, Option<u64>)> {
        self.transmit(ends, at, bytes, uplink, rng)
    }
}

impl<P: Protocol, O: Overlay> Cycles<P, O> {
    /// Former name of [`set_loss`](Self::set_loss).
    #[deprecated(since = "0.2.0", note = "renamed to `set_loss`")]
    pub fn lose(&mut self, ppm: u32) {
        self.set_loss(ppm)
    }

    /// Former name of [`sequential`](Self::sequential).
    #[deprecated(since = "0.2.0", note = "renamed to `sequential`")]
    pub fn in_turn(&mut self) {
        self.sequential()
    }

    /// Former name of [`has_in_flight`](Self::has_in_flight).
    #[deprecated(since = "0.2.0", note = "renamed to `has_in_flight`")]
    pub fn is_under_way(&self) -> bool {
        self.has_in_flight()
    }

    /// Former name of [`delivered`](Self::delivered).
    #[deprecated(since = "0.2.0", note = "renamed to `delivered`")]
    pub fn heard(&self) -> u64 {
        self.delivered()
    }

    /// Former name of [`stats`](Self::stats).
    #[deprecated(since = "0.2.0", note = "renamed to `stats`")]
    pub fn tally(&self) -> MessageStats {
        self.stats()
    }

    /// Former name of [`last_nonempty_wave`](Self::last_nonempty_wave).
    #[deprecated(since = "0.2.0", note = "renamed to `last_nonempty_wave`")]
    pub fn last_weighed(&self) -> u64 {
        self.last_nonempty_wave()
    }

    /// Former name of [`measure_bytes`](Self::measure_bytes).
    #[deprecated(since = "0.2.0", note = "renamed to `measure_bytes`")]
    pub fn weigh(&mut self)
    where
        P::Message: Wire,
    {
        self.measure_bytes()
    }

    /// Former name of [`measure_bytes_with`](Self::measure_bytes_with).
    #[deprecated(since = "0.2.0", note = "renamed to `measure_bytes_with`")]
    pub fn weigh_by(&mut self, size: fn(&P::Message) -> usize) {
        self.measure_bytes_with(size)
    }
}

impl<P: Protocol> Solo<P> {
    /// Former name of [`with_roster`](Self::with_roster).
    #[deprecated(since = "0.2.0", note = "renamed to `with_roster`")]
    pub fn of(seed: u64, links: Links, roster: Arc<Roster>, nodes: Vec<P>) -> Self {
        Self::with_roster(seed, links, roster, nodes)
    }
}

impl<P: Protocol, O: Overlay> Solo<P, O> {
    /// Former name of [`with_overlay`](Self::with_overlay).
    #[deprecated(since = "0.2.0", note = "renamed to `with_overlay`")]
    pub fn over(seed: u64, links: Links, overlay: O, shards: u32, make: impl FnMut(u32) -> P) -> Self {
        Self::with_overlay(seed, links, overlay, shards, make)
    }

    /// Former name of [`set_loss`](Self::set_loss).
    #[deprecated(since = "0.2.0", note = "renamed to `set_loss`")]
    pub fn lose(&mut self, ppm: u32) {
        self.set_loss(ppm)
    }

    /// Former name of [`measure_bytes`](Self::measure_bytes).
    #[deprecated(since = "0.2.0", note = "renamed to `measure_bytes`")]
    pub fn weigh(&mut self)
    where
        P::Message: Wire,
    {
        self.measure_bytes()
    }

    /// Former name of [`sent_traffic`](Self::sent_traffic).
    #[deprecated(since = "0.2.0", note = "renamed to `sent_traffic`")]
    pub fn weight(&self) -> SentTraffic {
        self.sent_traffic()
    }

    /// Former name of [`command_observed`](Self::command_observed).
    #[deprecated(since = "0.2.0", note = "renamed to `command_observed`")]
    pub fn command_before<R>(
        &mut self,
        observer: &mut impl Observer<P>,
        i: u32,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> R {
        self.command_observed(observer, i, f)
    }

    /// Former name of [`run_observed`](Self::run_observed).
    #[deprecated(since = "0.2.0", note = "renamed to `run_observed`")]
    pub fn run_before(&mut self, observer: &mut impl Observer<P>, span: Duration) {
        self.run_observed(observer, span)
    }
}
