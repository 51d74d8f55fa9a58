//! Probes of slow members, whose ping timeout exceeds a protocol period.
//!
//! Such a probe waits for its ack while the regular probes continue, and only one waits at a time.
//! A slow site then neither holds up the probes of near members, nor has its link filled with
//! pings. In exchange, a slow member whose turn comes during that wait is not probed in that cycle,
//! so SWIM's bound of 2N-1 periods between two probes does not hold for slow members.

use super::ActiveProbe;
use crate::Swim;
use bruit_proto::{Context, Duration, PeerId, Peers, Time};

/// Holds the probe of a slow member until its direct ping is answered or times out.
pub(crate) struct SlowProbe(Option<ActiveProbe>);

impl SlowProbe {
    pub(crate) const NONE: SlowProbe = SlowProbe(None);

    fn target(&self) -> Option<PeerId> {
        self.0.as_ref().map(|probe| probe.target)
    }

    fn take_if_answered(&mut self, seq: u32) -> Option<ActiveProbe> {
        self.0.take_if(|probe| probe.seq == seq)
    }

    fn take_if_overdue(&mut self, now: Time, timeout: Duration) -> Option<ActiveProbe> {
        self.0.take_if(|probe| now.since(probe.started.coarse(now)) >= timeout)
    }

    pub(super) fn clear(&mut self) {
        self.0 = None;
    }
}

impl Swim {
    /// Pings a slow member, unless another slow probe is waiting. The member then loses its turn.
    pub(super) fn start_slow_probe(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        is_catch_up: bool,
    ) {
        if self.active.slow_probe.target().is_none() {
            let probe = self.ping_target(cx, target, is_catch_up);
            self.active.slow_probe = SlowProbe(Some(probe));
        }
    }

    /// Ends the slow probe if `seq`, acknowledged by datagram, belongs to its ping.
    pub(super) fn on_slow_probe_ack(&mut self, now: Time, seq: u32) {
        let Some(active) = self.active.get_mut() else { return };
        if let Some(probe) = active.slow_probe.take_if_answered(seq) {
            self.expect_late_ack(probe.target, seq, probe.started.coarse(now));
            self.health.lower();
        }
    }

    /// Removes the slow probe if its ping has timed out, and returns it if its target is still
    /// live.
    pub(super) fn take_overdue_slow_probe(&mut self, now: Time) -> Option<ActiveProbe> {
        let timeout = self.probe_timeout_for(self.active.slow_probe.target()?);
        let probe = self.active.slow_probe.take_if_overdue(now, timeout);
        probe.filter(|probe| self.contains(probe.target))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::probe::StartTime;

    fn waiting() -> SlowProbe {
        SlowProbe(Some(ActiveProbe {
            target: PeerId(2),
            incarnation: 1,
            seq: 7,
            started: StartTime::new(Time(1_000_000)),
            is_catch_up: false,
            indirect: None,
        }))
    }

    #[test]
    fn slow_probe_waits_for_its_own_ack_or_its_timeout() {
        let timeout = Duration::from_secs(3);
        let mut slow = waiting();
        assert!(slow.take_if_answered(8).is_none());
        assert!(slow.take_if_overdue(Time(3_999_000), timeout).is_none());
        assert_eq!(slow.target(), Some(PeerId(2)));
        assert!(slow.take_if_overdue(Time(4_000_000), timeout).is_some());
        assert_eq!(slow.target(), None);
        assert!(waiting().take_if_answered(7).is_some());
    }
}
