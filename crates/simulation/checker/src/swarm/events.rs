//! Generates events, and the situations in which one is most easily lost.

use super::{FAULT_PHASE_MS, Generator, STARTUP_MS, WORKLOAD_TAIL_MS};
use crate::case::{Act, EVENT_WINDOW};

/// No situation lasts longer than this.
const SITUATION_MS: u64 = 90_000;

impl Generator {
    pub(super) fn events(&mut self, from: u64, to: u64) {
        for _ in 0..2 + self.rng.below(40) {
            let at = self.between(from, to);
            let node = self.node();
            let bytes = self.rng.below(512);
            self.push(at, Act::Event { node, bytes });
        }
    }

    /// Adds continuous streams of a few hundred events each, which together can overflow the event
    /// window.
    pub(super) fn streams(&mut self) {
        for _ in 0..1 + self.rng.below(3) {
            let node = self.node();
            let bytes = self.rng.below(512);
            let every_ms = self.log_uniform(50, 1_000);
            let count = 100 + u64::from(self.rng.below(400));
            let ms = (every_ms * count).min(120_000);
            let at = self.between(STARTUP_MS, FAULT_PHASE_MS + WORKLOAD_TAIL_MS - ms);
            self.push(at, Act::Stream { node, bytes, every_ms, ms });
        }
    }

    /// Adds one or two situations in which an event depends on its sender's disk, on the order of
    /// eviction, or on the start of a membership.
    pub(super) fn events_at_risk(&mut self, has_kv: bool) {
        let situations: [fn(&mut Generator, u64); 6] = [
            Generator::offline_sender_restarts,
            Generator::all_restart_without_a_member,
            Generator::sender_lags_by_a_window,
            Generator::offline_sender_exceeds_the_window,
            Generator::events_after_a_join,
            Generator::clone_joins,
        ];
        // The model of the key-value store does not follow data from one disk to another.
        let choices = situations.len() as u32 - u32::from(has_kv);
        for _ in 0..1 + self.rng.below(2) {
            let at = self.between(2 * STARTUP_MS, FAULT_PHASE_MS - SITUATION_MS);
            situations[self.rng.below(choices) as usize](self, at);
        }
    }

    /// A node that is cut off sends events, and crashes as early as during their write.
    fn offline_sender_restarts(&mut self, at: u64) {
        let node = self.node();
        self.push(at, Act::Cut { side: vec![node] });
        let mut at = at;
        for _ in 0..1 + self.rng.below(3) {
            at = self.few_events(at, node) + self.log_uniform(1, 4_000);
            at = self.crash_briefly(at, node);
        }
        let heal = at + self.log_uniform(100, 20_000);
        self.push(heal, Act::Heal);
    }

    /// A member is down during some events, and returns after all others have restarted. One sender
    /// in four loses its disk.
    fn all_restart_without_a_member(&mut self, at: u64) {
        let absent = self.node();
        let sender = self.other_node(absent);
        self.push(at, Act::Kill { node: absent, unplug: false });
        let outage = self.few_events(at, sender) + self.log_uniform(1, 8_000);
        let unplug = self.coin();
        for node in (0..self.nodes).filter(|node| *node != absent) {
            self.push(outage, Act::Kill { node, unplug });
            let wipe = node == sender && self.rng.below(4) == 0;
            let start = outage + self.between(100, 10_000);
            self.push(start, Act::Start { node, wipe, moved: false });
        }
        let start = outage + self.between(100, 30_000);
        self.push(start, Act::Start { node: absent, wipe: false, moved: false });
    }

    /// One or two nodes are cut off and send events, while the others send more than a window.
    fn sender_lags_by_a_window(&mut self, at: u64) {
        let busy = self.node();
        let mut side: Vec<u32> =
            (0..1 + self.rng.below(2)).map(|_| self.other_node(busy)).collect();
        side.dedup();
        self.push(at, Act::Cut { side: side.clone() });
        let end = self.more_than_a_window(at, busy);
        for node in side {
            let at = self.between(at, end);
            self.few_events(at, node);
        }
        let heal = end + self.log_uniform(1_000, 20_000);
        self.push(heal, Act::Heal);
    }

    /// A node that is cut off tries to send more than a window, and may restart meanwhile.
    fn offline_sender_exceeds_the_window(&mut self, at: u64) {
        let node = self.node();
        self.push(at, Act::Cut { side: vec![node] });
        let end = self.more_than_a_window(at, node);
        if self.coin() {
            let crash = self.between(at, end);
            self.crash_briefly(crash, node);
        }
        let heal = end + self.log_uniform(1_000, 20_000);
        self.push(heal, Act::Heal);
    }

    /// A node joins with an empty disk while others send events. In half of the cases, its requests
    /// arrive but the answers do not for a while.
    fn events_after_a_join(&mut self, at: u64) {
        let node = self.node();
        self.push(at, Act::Kill { node, unplug: false });
        let start = at + self.log_uniform(100, 40_000);
        if self.coin() {
            let ms = self.log_uniform(100, 8_000);
            self.push(start, Act::Clog { node, ms });
        }
        self.push(start, Act::Start { node, wipe: true, moved: false });
        for _ in 0..4 + self.rng.below(12) {
            let at = start + self.log_uniform(1, 8_000);
            let sender = self.other_node(node);
            let bytes = self.rng.below(512);
            self.push(at, Act::Event { node: sender, bytes });
        }
        if self.coin() {
            let crash = start + self.log_uniform(10, 8_000);
            self.crash_briefly(crash, node);
        }
    }

    /// A node starts from a copy of another one's disk, which lacks the latest events.
    fn clone_joins(&mut self, at: u64) {
        let node = self.node();
        let of = self.other_node(node);
        let backup = self.few_events(at, of) + self.log_uniform(1, 2_000);
        self.push(backup, Act::Backup { node: of });
        let start = self.few_events(backup, of) + self.between(5_000, 30_000);
        self.push(start - 1_000, Act::Kill { node, unplug: false });
        self.push(start, Act::Clone { node, of });
        self.push(start, Act::Start { node, wipe: false, moved: false });
    }

    fn other_node(&mut self, node: u32) -> u32 {
        (node + 1 + self.rng.below(self.nodes - 1)) % self.nodes
    }

    /// Adds up to five events after `at`, and returns the time of the last.
    fn few_events(&mut self, mut at: u64, node: u32) -> u64 {
        for _ in 0..1 + self.rng.below(5) {
            at += self.log_uniform(1, 1_000);
            let bytes = self.rng.below(512);
            self.push(at, Act::Event { node, bytes });
        }
        at
    }

    /// Adds a stream of up to one and a half windows, and returns its end.
    fn more_than_a_window(&mut self, at: u64, node: u32) -> u64 {
        let window = EVENT_WINDOW as u64;
        let every_ms = self.between(20, 60);
        let ms = every_ms * self.between(window + 1, window * 3 / 2);
        let bytes = self.rng.below(64);
        self.push(at, Act::Stream { node, bytes, every_ms, ms });
        at + ms
    }

    /// Adds a crash or a power cut, and returns the time of the next start.
    fn crash_briefly(&mut self, at: u64, node: u32) -> u64 {
        let unplug = self.coin();
        self.push(at, Act::Kill { node, unplug });
        let start = at + self.log_uniform(50, 8_000);
        self.push(start, Act::Start { node, wipe: false, moved: false });
        start
    }
}
