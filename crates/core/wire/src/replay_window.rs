/// Tracks which of a session's last [`ReplayWindow::SIZE`] packets have arrived, to reject replays
/// (RFC 4303, section 3.4.3).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplayWindow {
    highest: u64,
    /// A bitmap in which bit `i` is set if packet `highest - i` has arrived. It is zero before the
    /// first packet.
    seen: u128,
}

impl ReplayWindow {
    /// The window size in packets. A packet that is this far behind the highest counter is treated
    /// as a replay.
    pub(crate) const SIZE: u64 = 128;

    /// Returns whether the packet is new and not too old for the window.
    pub(crate) fn is_fresh(&self, counter: u64) -> bool {
        match self.highest.checked_sub(counter) {
            _ if self.seen == 0 => true,
            None => true,
            Some(age) => age < ReplayWindow::SIZE && self.seen >> age & 1 == 0,
        }
    }

    /// Returns whether the packet is too old for the window.
    pub(crate) fn is_too_old(&self, counter: u64) -> bool {
        self.seen != 0 && self.highest.saturating_sub(counter) >= ReplayWindow::SIZE
    }

    /// Records the arrival of an authenticated packet.
    pub(crate) fn mark(&mut self, counter: u64) {
        if self.seen == 0 || counter > self.highest {
            let ahead = counter - if self.seen == 0 { counter } else { self.highest };
            self.seen = if ahead < ReplayWindow::SIZE { self.seen << ahead } else { 0 } | 1;
            self.highest = counter;
        } else {
            self.seen |= 1 << (self.highest - counter);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_packet_is_fresh_once_in_any_order_within_the_window() {
        let mut window = ReplayWindow::default();
        for counter in [1_000, 873, 999, 1_001, 1_127, 1_128] {
            assert!(window.is_fresh(counter), "{counter}");
            window.mark(counter);
            assert!(!window.is_fresh(counter), "{counter}");
        }
        assert!(window.is_fresh(1_002));
        assert!(!window.is_fresh(1_000), "128 behind: beyond the window");
        window.mark(u64::MAX);
        assert!(!window.is_fresh(1_127) && window.is_fresh(u64::MAX - 127));
    }

    #[test]
    fn first_packet_may_have_counter_zero() {
        let mut window = ReplayWindow::default();
        assert!(window.is_fresh(0));
        window.mark(0);
        assert!(!window.is_fresh(0) && window.is_fresh(1));
    }
}
