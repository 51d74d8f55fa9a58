//! Compares a member's wall clock with the local one, by the reading in its
//! [`Hello`](crate::Hello).

use bruit_proto::{Duration, PeerId, Time, Wall};
use std::task::Poll;

/// A later reply is ignored, so a result is off by at most half of this time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a result is reused.
const LIFETIME: Duration = Duration::from_secs(5);
/// With [`LIFETIME`], this limits a node to 13 probes per second, however often it is asked.
const MAX_COMPARISONS: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Clocks(Vec<Comparison>);

#[derive(Debug)]
struct Comparison {
    member: PeerId,
    sent: Time,
    lead_ms: Option<i64>,
}

impl Clocks {
    /// Begins a comparison unless there is a recent one. Returns whether to send a probe.
    pub(crate) fn begin(&mut self, now: Time, member: PeerId) -> bool {
        self.0.retain(|comparison| now.since(comparison.sent) < LIFETIME);
        let is_due = self.0.len() < MAX_COMPARISONS && self.find(member).is_none();
        if is_due {
            self.0.push(Comparison { member, sent: now, lead_ms: None });
        }
        is_due
    }

    pub(crate) fn on_reply(&mut self, now: Time, local: Wall, member: PeerId, remote: Wall) {
        let Some(comparison) = self.find(member) else { return };
        if comparison.is_pending(now) {
            let delay = now.since(comparison.sent).as_millis() as i128 / 2;
            comparison.lead_ms =
                (i128::from(remote.0) + delay - i128::from(local.0)).try_into().ok();
        }
    }

    pub(crate) fn result(&mut self, now: Time, member: PeerId) -> Poll<Option<i64>> {
        match self.find(member) {
            Some(comparison) if comparison.is_pending(now) => Poll::Pending,
            found => Poll::Ready(found.and_then(|comparison| comparison.lead_ms)),
        }
    }

    fn find(&mut self, member: PeerId) -> Option<&mut Comparison> {
        self.0.iter_mut().find(|comparison| comparison.member == member)
    }
}

impl Comparison {
    fn is_pending(&self, now: Time) -> bool {
        self.lead_ms.is_none() && now.since(self.sent) < REPLY_TIMEOUT
    }
}
