use bruit_node::PAUSE_THRESHOLD;
use bruit_proto::Time;
use std::time::Duration;

/// Periodic I/O stalls that model slow processes. From a given time on, I/O alternately blocks and
/// flows, in lockstep on all affected nodes. During a stall, a process runs until its first send
/// and blocks there. When it resumes, it completes the send, handles its expired timers, and then
/// receives its queued packets.
#[derive(Clone, Copy, Debug)]
pub struct Stalls {
    /// The number of affected nodes, starting at index 0.
    pub nodes: u32,
    /// The start of the first stall.
    pub from: Time,
    /// The duration of a stall.
    pub block: Duration,
    /// The time between two stalls.
    pub open: Duration,
    /// Whether a resuming process detects the pause and reports it to its protocol first, as a
    /// complete node does.
    pub detected: bool,
}

impl Stalls {
    /// Returns `true` if stalls begin and end on the boundaries of buckets of `width` microseconds.
    pub(super) fn fits(&self, width: u64) -> bool {
        [self.from.0, self.block.as_micros() as u64, self.open.as_micros() as u64]
            .iter()
            .all(|part| part % width == 0)
    }

    /// Returns the time at which a node's I/O next flows, which is `now` if it is not stalled.
    pub(super) fn passes(&self, node: u32, now: u64) -> u64 {
        if node >= self.nodes {
            return now;
        }
        let block = self.block.as_micros() as u64;
        let open = self.open.as_micros() as u64;
        let Some(since) = now.checked_sub(self.from.0) else { return now };
        now + block.saturating_sub(since % (block + open))
    }

    /// Returns the length of the pause that a node detects when it resumes with `due` as its
    /// earliest deadline, if any.
    pub(super) fn detected_pause(&self, node: u32, due: Time, now: u64) -> Option<Duration> {
        let late = Time(now).since(due);
        (self.detected && node < self.nodes && late > PAUSE_THRESHOLD).then_some(late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_repeat_periodically() {
        let [block, open] = [3, 1].map(Duration::from_micros);
        let stalls = Stalls { nodes: 2, from: Time(10), block, open, detected: false };
        assert_eq!(
            [9, 10, 12, 13, 14, 17].map(|now| stalls.passes(1, now)),
            [9, 13, 13, 13, 17, 17]
        );
        assert_eq!(stalls.passes(2, 10), 10);
        assert!(stalls.fits(1) && !stalls.fits(2));
    }

    #[test]
    fn pause_is_detected_only_if_enabled_and_above_threshold() {
        let late = |detected, by: Duration| {
            let stalls = Stalls {
                nodes: 1,
                from: Time::ZERO,
                block: 2 * PAUSE_THRESHOLD,
                open: PAUSE_THRESHOLD,
                detected,
            };
            stalls.detected_pause(0, Time(7), 7 + by.as_micros() as u64)
        };
        assert_eq!(
            [PAUSE_THRESHOLD, 2 * PAUSE_THRESHOLD].map(|by| late(true, by)),
            [None, Some(2 * PAUSE_THRESHOLD)]
        );
        assert_eq!(late(false, 2 * PAUSE_THRESHOLD), None);
    }
}
