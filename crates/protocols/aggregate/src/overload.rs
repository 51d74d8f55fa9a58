//! State that keeps waves cheap and consistent when there are more of them than a node has slots
//! for.

use crate::message::Wave;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;

/// The retries that a neighbour may be sent at once, after a quiet period.
const RETRY_BURST: u32 = 32;
/// The maximum number of refused requests that are tracked, at 40 bytes each.
const MAX_REFUSALS: usize = 4096;

/// A token bucket for each neighbour, stored as the time at which it is full again.
#[derive(Debug, Default)]
pub(crate) struct RetryBudget(BTreeMap<PeerId, Time>);

impl RetryBudget {
    /// Takes a token if one is left. A bucket gains one every `interval`.
    pub(crate) fn take(&mut self, now: Time, peer: PeerId, interval: Duration) -> bool {
        self.0.retain(|_, full| *full > now);
        let full = self.0.entry(peer).or_insert(now);
        let allowed = full.since(now) < interval * RETRY_BURST;
        if allowed {
            *full = *full + interval;
        }
        allowed
    }
}

/// Requests that this node dropped, by origin, wave number and sender.
///
/// A sender that gets no response reports this node as missing. From then on this node must stay
/// out of the wave, or it would be counted as well.
#[derive(Debug, Default)]
pub(crate) struct Refusals(BTreeMap<(PeerId, u32, PeerId), Refusal>);

#[derive(Debug)]
struct Refusal {
    /// The sender's deadline for the report.
    deadline: Time,
    /// When the wave ends.
    end: Time,
}

impl Refusals {
    pub(crate) fn insert(
        &mut self,
        now: Time,
        wave: &Wave,
        peer: PeerId,
        (deadline, end): (Time, Time),
    ) {
        if self.0.len() >= MAX_REFUSALS {
            self.0.retain(|_, refusal| refusal.end > now);
        }
        if self.0.len() < MAX_REFUSALS {
            self.0.entry((wave.origin, wave.number, peer)).or_insert(Refusal { deadline, end });
        }
    }

    fn of(&self, wave: &Wave) -> impl Iterator<Item = (PeerId, &Refusal)> {
        let keys =
            (wave.origin, wave.number, PeerId(0))..=(wave.origin, wave.number, PeerId(u64::MAX));
        self.0.range(keys).map(|(key, refusal)| (key.2, refusal))
    }

    /// Returns `true` if a sender may already have reported this node as missing.
    pub(crate) fn is_too_late(&self, now: Time, wave: &Wave) -> bool {
        self.of(wave).any(|(_, refusal)| refusal.deadline <= now)
    }

    /// Removes the requests for a wave, and returns their senders.
    pub(crate) fn take(&mut self, wave: &Wave) -> Vec<PeerId> {
        let senders: Vec<PeerId> = self.of(wave).map(|(peer, _)| peer).collect();
        for peer in &senders {
            self.0.remove(&(wave.origin, wave.number, *peer));
        }
        senders
    }
}
