//! Deprecated aliases of renamed items.

use crate::{NodeEvent, ProcessStart, World};
use bruit_proto::{Protocol, Wire};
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
