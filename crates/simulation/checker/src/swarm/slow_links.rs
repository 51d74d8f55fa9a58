//! Generates slow links that several nodes share.

use super::{FAULT_PHASE_MS, Generator};
use crate::case::Act;
use bruit_sim::Bandwidth;

impl Generator {
    /// Adds a link that all nodes share, for 5 to 120 seconds. Its rate is between the idle traffic
    /// and 32 times that, and its queue holds up to two seconds.
    pub(super) fn bottlenecks(&mut self) {
        for _ in 0..1 + self.rng.below(3) {
            let at = self.between(0, FAULT_PHASE_MS - 1_000);
            let span = self.log_uniform(5_000, 120_000);
            let kbit = self.nodes << self.rng.below(6);
            let queue = (kbit * self.between(100, 2_000) as u32 / 8).max(4_096);
            self.push(at, Act::Bottleneck { link: Some(Bandwidth { kbit, queue }) });
            self.push(at + span, Act::Bottleneck { link: None });
        }
    }

    /// Puts some nodes behind a link of 64 kbit/s to 2 Mbit/s, with a queue of up to three seconds.
    pub(super) fn site_link(&mut self) {
        let at = self.between(0, FAULT_PHASE_MS - 1_000);
        let span = self.log_uniform(20_000, 240_000);
        let site = (self.rng.below(self.nodes)..self.nodes).collect();
        let kbit = 64 << self.rng.below(6);
        let queue = (kbit * self.between(300, 3_000) as u32 / 8).max(4_096);
        self.push(at, Act::SiteLink { site, link: Some(Bandwidth { kbit, queue }) });
        self.push(at + span, Act::SiteLink { site: Vec::new(), link: None });
    }
}
