//! Probes of slow members, whose ping timeout exceeds a protocol period.
//!
//! Such a probe waits for its ack while the regular probes continue, and only one waits at a time.
//! A slow site then neither holds up the probes of near members, nor has its link filled with
//! pings. In exchange, a slow member whose turn comes during that wait is not probed in that cycle,
//! so SWIM's bound of 2N-1 periods between two probes does not hold for slow members.

use crate::Cx;
use crate::pings::{Pings, Purpose};
use crate::probe::Probe;
use crate::view::View;
use bruit_proto::{PeerId, Time};

/// Holds the probe of a slow member until its direct ping is answered or times out.
pub(super) struct SlowProbe(Option<Probe>);

impl SlowProbe {
    pub(super) const NONE: SlowProbe = SlowProbe(None);

    /// Pings a slow member, unless another slow probe is waiting. The member then loses its turn.
    pub(super) fn start(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        target: PeerId,
        is_catch_up: bool,
    ) {
        if self.0.is_none() {
            let seq = pings.replace(Purpose::SlowProbe);
            self.0 = Some(Probe::new(view, target, seq, cx.now, is_catch_up));
            view.ping(cx, target, seq);
        }
    }

    /// Ends the probe with success, and has its ping timed.
    pub(super) fn on_ack(&mut self, view: &mut View, pings: &mut Pings, now: Time) {
        if let Some(probe) = self.0.take() {
            pings.time(probe.target, probe.seq, probe.started.coarse(now));
            view.health_mut().lower();
        }
    }

    /// Removes the probe if its ping has timed out, and returns it if its target is still live.
    pub(super) fn take_overdue(&mut self, view: &View, now: Time) -> Option<Probe> {
        let probe = self.0.take_if(|probe| {
            now.since(probe.started.coarse(now)) >= view.timing().probe_timeout_for(probe.target)
        });
        probe.filter(|probe| view.members().is_live_peer(probe.target))
    }

    pub(super) fn clear(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, n};
    use bruit_proto::Duration;

    #[test]
    fn slow_probe_waits_for_its_own_ack_or_its_timeout() {
        let mut rig = Rig::new(2);
        let [target, other] = [1, 2].map(n);
        rig.view.set_outage_tolerance(Duration::from_secs(4));
        rig.view.note_round_trip(target, Time::ZERO, Time(2_000_000));
        let mut slow = SlowProbe::NONE;
        rig.at(1_000, |cx, view, pings| {
            slow.start(cx, view, pings, target, false);
            slow.start(cx, view, pings, other, false);
        });
        assert_eq!(rig.sent(), ["n1: ping 1"], "only one waits at a time");
        assert_eq!([1, 2].map(|seq| rig.pings.purpose(seq)), [Some(Purpose::SlowProbe), None]);
        let mut answered = SlowProbe(slow.0);
        assert!(slow.take_overdue(&rig.view, Time(3_999_000)).is_none());
        assert!(slow.take_overdue(&rig.view, Time(4_000_000)).is_some() && slow.0.is_none());
        answered.on_ack(&mut rig.view, &mut rig.pings, Time(3_000_000));
        assert_eq!(rig.pings.take_timed(target, 1), Some(Time(1_000_000)));
        assert!(answered.0.is_none());
    }
}
