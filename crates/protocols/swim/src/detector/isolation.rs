//! Decides whether the local node is cut off from its cluster.

use crate::view::View;
use crate::{Cx, Event, Status};

/// The number of consecutive failed probes after which a node reports that it may be isolated.
const ISOLATION_THRESHOLD: u32 = 5;

pub(crate) struct Isolation {
    is_isolated: bool,
    /// The number of consecutive failed probes.
    failures: u32,
    /// Whether the last failed probe got a nack, or a refusal of its TCP connection.
    got_response: bool,
}

bruit_data_structures::idle!(Isolation { is_isolated: false, failures: 0, got_response: false });

impl Isolation {
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Returns whether the last probe has failed, and no member has answered since.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.failures > 0
    }

    pub(crate) fn got_response(&self) -> bool {
        self.got_response
    }

    pub(super) fn on_failed_probe(&mut self, got_response: bool) {
        self.failures += 1;
        self.got_response = got_response;
    }

    pub(super) fn note_response(&mut self) {
        self.got_response = true;
    }

    pub(super) fn forget_failures(&mut self) {
        self.failures = 0;
    }

    /// Ends the isolation after a peer has responded to a ping, even if late.
    pub(super) fn end(&mut self, cx: Cx) {
        self.failures = 0;
        self.set(cx, false);
    }

    /// Returns the new state, if it differs. A node is isolated if its probes keep failing, or if
    /// it has no live peers and at least one peer is dead rather than left. Isolation ends when a
    /// member answers a ping or an operator force-leaves the dead members.
    pub(super) fn change(&self, view: &View) -> Option<bool> {
        let is_alone = view.members().live_count() == 0;
        let has_lost_all =
            is_alone && view.members().tombstones().any(|m| m.status == Status::Dead && !m.pruned);
        let is_isolated = has_lost_all || self.failures >= ISOLATION_THRESHOLD;
        (is_isolated != self.is_isolated && (is_isolated || is_alone)).then_some(is_isolated)
    }

    pub(super) fn set(&mut self, cx: Cx, is_isolated: bool) {
        if std::mem::replace(&mut self.is_isolated, is_isolated) != is_isolated {
            cx.notify(Event::Isolated(is_isolated));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Rig;
    use bruit_data_structures::Idle;

    #[test]
    fn five_failed_probes_isolate_a_node_until_a_member_answers() {
        let mut rig = Rig::new(2);
        let mut isolation = Isolation::FRESH;
        for failures in 1..=5 {
            isolation.on_failed_probe(false);
            assert_eq!(isolation.change(&rig.view), (failures == 5).then_some(true));
        }
        rig.at(0, |cx, _, _| isolation.set(cx, true));
        rig.at(1, |cx, _, _| isolation.end(cx));
        assert_eq!(rig.out.events, [true, false].map(Event::Isolated));
    }
}
