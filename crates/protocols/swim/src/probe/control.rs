//! Lets the rest of the protocol start, inspect and abandon the probes.

use super::Probe;
use crate::{Swim, Timer};
use bruit_proto::{Context, Duration, PeerId};

impl Swim {
    /// Returns the sequence number of the last ping.
    pub(crate) fn last_seq(&self) -> u32 {
        self.probe.seq
    }

    /// Schedules the first probe at a random time in the first period, so that nodes started
    /// together do not probe in step.
    pub(crate) fn start_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.seq = cx.rng.below(1 << 14);
        let wait = cx.rng.between(Duration::ZERO, self.config.probe_every);
        cx.set(Timer::Probe, wait);
    }

    /// Abandons the probes and the relayed pings in flight. After a local pause, missing acks are
    /// no evidence of failure.
    pub(crate) fn restart_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.drop_probe(cx);
        self.cancel_survey(cx);
        if let Some(active) = self.active.get_mut() {
            active.slow_probe.clear();
            active.ping_relays.relays.clear();
        }
        cx.cancel(Timer::Relay);
        cx.set(Timer::Probe, self.config.probe_every);
    }

    /// Abandons a probe of `peer` after it restarted or was removed. The missing ack concerns only
    /// the previous process.
    pub(crate) fn cease_probing(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.probe.target() == Some(peer) {
            self.drop_probe(cx);
        }
    }

    /// Abandons the probe in flight, if there is one.
    pub(crate) fn drop_probe(&mut self, cx: &mut Context<'_, Self>) {
        cx.cancel(Timer::Indirect);
        if let Some(probe) = self.probe.current.take() {
            probe.close_stream(cx);
        }
    }
}

impl Probe {
    /// Returns the target of the probe in flight.
    pub(crate) fn target(&self) -> Option<PeerId> {
        self.current.as_ref().map(|current| current.target)
    }
}
