//! Decides when a bulk stream is idle, so that a transfer finishes however slow its link is. The
//! bytes that keep it open are also what its protocol sees as [`Moved`].

use bruit_proto::{Moved, Time};
use std::time::Duration;

/// The part of a frame that counts as activity: most of a TCP segment. A trickle of single bytes
/// must not keep a stream open.
const MIN_INPUT: usize = 1_200;
/// The part of a frame that shows that full TCP segments arrive.
const MIN_BULK: usize = 2_048;
/// The output that the slowest link delivers within one timeout.
const MIN_OUTPUT: usize = 4 << 10;
/// The most output that is assumed to be in transit.
const MAX_IN_TRANSIT: usize = 16 * MIN_OUTPUT;
/// The timeout grows by this multiple of the longest delay, in which TCP can retransmit twice.
const DELAYS: u32 = 4;
const MAX_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct IdleTimeout {
    base: Duration,
    /// The longest wait that only the network can have caused: for the connection, or within a
    /// frame.
    delay: Duration,
    active_at: Time,
    /// The bytes that have arrived since then.
    arrived: usize,
    /// The output that the connection has accepted since the peer last sent a frame.
    in_transit: usize,
    /// The bytes of the current frame that `moved` does not include.
    uncounted: usize,
    moved: Moved,
}

impl IdleTimeout {
    pub(crate) fn new(base: Duration, now: Time) -> IdleTimeout {
        IdleTimeout {
            base,
            delay: Duration::ZERO,
            active_at: now,
            arrived: 0,
            in_transit: 0,
            uncounted: 0,
            moved: Moved::default(),
        }
    }

    pub(crate) fn moved(&self) -> Moved {
        self.moved
    }

    /// Counts input as moved, whether or not it restarts the timeout.
    pub(crate) fn count_input(&mut self, bytes: usize) {
        self.uncounted = self.uncounted.saturating_add(bytes);
        if self.uncounted >= MIN_BULK {
            self.moved.received += std::mem::take(&mut self.uncounted) as u64;
        }
    }

    pub(crate) fn deadline(&self) -> Time {
        self.active_at + self.base + self.delay * DELAYS
    }

    /// Restarts the timeout after a wait for the network.
    pub(crate) fn on_delay(&mut self, now: Time) {
        self.delay = self.delay.max(now.since(self.active_at)).min(MAX_DELAY);
        self.restart(now);
    }

    pub(crate) fn on_input(&mut self, now: Time, bytes: usize, continues_frame: bool) {
        self.arrived = self.arrived.saturating_add(bytes);
        match self.arrived {
            ..MIN_INPUT => {}
            _ if continues_frame => self.on_delay(now),
            _ => self.restart(now),
        }
    }

    pub(crate) fn on_frame(&mut self, now: Time) {
        self.in_transit = 0;
        self.uncounted = 0;
        self.restart(now);
    }

    /// Handles the peer's half-close, which is also how a receiver gives up.
    pub(crate) fn on_half_close(&mut self) {
        self.in_transit = 0;
    }

    pub(crate) fn on_output(&mut self, now: Time, bytes: usize) {
        let accepted = self.in_transit.saturating_add(bytes);
        self.in_transit = accepted.min(MAX_IN_TRANSIT);
        self.moved.drained += (accepted - self.in_transit) as u64;
        self.restart(now);
    }

    /// Grants another timeout if the kernel may still be sending, which the node cannot see. The
    /// driver fails a connection whose data is not acknowledged.
    pub(crate) fn on_expiry(&mut self, now: Time) {
        while self.deadline() <= now && self.in_transit >= MIN_OUTPUT {
            self.in_transit -= MIN_OUTPUT;
            self.active_at = self.active_at + self.base;
        }
    }

    pub(crate) fn restart(&mut self, now: Time) {
        self.active_at = now;
        self.arrived = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Time {
        Time::ZERO + seconds * SECOND
    }

    #[test]
    fn only_a_wait_within_a_frame_lengthens_the_timeout() {
        let mut timeout = IdleTimeout::new(10 * SECOND, at(0));
        timeout.on_input(at(5), 1_400, false);
        assert_eq!(timeout.deadline(), at(15));
        timeout.on_input(at(8), 1_400, true);
        assert_eq!(timeout.deadline(), at(30));
        timeout.on_input(at(29), 10, true);
        assert_eq!(timeout.deadline(), at(30));
    }

    #[test]
    fn only_large_frames_and_output_beyond_the_buffers_have_moved() {
        let mut timeout = IdleTimeout::new(10 * SECOND, at(0));
        for _ in 0..10 {
            timeout.count_input(1_300);
            timeout.on_frame(at(0));
        }
        timeout.on_output(at(0), MAX_IN_TRANSIT);
        assert_eq!(timeout.moved(), Moved::default());
        timeout.count_input(1_400);
        timeout.count_input(1_400);
        timeout.on_output(at(1), 5_000);
        assert_eq!((timeout.moved().received, timeout.moved().drained), (2_800, 5_000));
    }

    #[test]
    fn unanswered_output_is_awaited_for_a_bounded_time() {
        for (bytes, seconds) in [(100, 10), (10_000, 30), (1 << 30, 170)] {
            let mut timeout = IdleTimeout::new(10 * SECOND, at(0));
            timeout.on_output(at(0), bytes);
            for _ in 0..100 {
                timeout.on_expiry(timeout.deadline());
            }
            assert_eq!(timeout.deadline(), at(seconds));
        }
    }
}
