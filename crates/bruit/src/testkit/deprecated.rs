//! Former names of public items, kept as deprecated aliases.

use super::{Cluster, Join, RUN_TIMEOUT};
use crate::runtime::driver::{Local, Stack};
use bruit_proto::{Protocol, Wire};
use bruit_stacks::Full;
use std::time::Duration;

/// Former name of [`RUN_TIMEOUT`].
#[deprecated(since = "0.2.0", note = "renamed to `RUN_TIMEOUT`")]
pub const PATIENCE: Duration = RUN_TIMEOUT;

impl Cluster<Full> {
    /// Former name of [`with_custom_protocol`](Self::with_custom_protocol).
    #[deprecated(since = "0.2.0", note = "renamed to `with_custom_protocol`")]
    #[must_use]
    pub fn beside<P>(
        self,
        name: &'static str,
        make: impl FnMut(&Local) -> P + 'static,
    ) -> Cluster<Full>
    where
        P: Stack,
    {
        self.with_custom_protocol(name, make)
    }

    /// Former name of [`custom_protocol`](Self::custom_protocol).
    #[deprecated(since = "0.2.0", note = "renamed to `custom_protocol`")]
    pub fn own<P: Stack>(&mut self, i: u32) -> &P {
        self.custom_protocol(i)
    }

    /// Former name of [`custom_events`](Self::custom_events).
    #[deprecated(since = "0.2.0", note = "renamed to `custom_events`")]
    pub fn own_events<P: Stack>(&mut self, i: u32) -> Vec<P::Event> {
        self.custom_events::<P>(i)
    }
}

impl<P: Protocol<Message: Wire> + 'static> Cluster<P> {
    /// Former name of [`with_protocol`](Self::with_protocol).
    #[deprecated(since = "0.2.0", note = "renamed to `with_protocol`")]
    pub fn of(n: u32, make: impl FnMut(&Local) -> P + 'static, join: Join<P>) -> Cluster<P> {
        Cluster::with_protocol(n, make, join)
    }

    /// Former name of [`protocol_events`](Self::protocol_events).
    #[deprecated(since = "0.2.0", note = "renamed to `protocol_events`")]
    pub fn told(&mut self, i: u32) -> Vec<P::Event> {
        self.protocol_events(i)
    }
}
