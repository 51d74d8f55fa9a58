//! Decides which missing members to ping, so that the sides of a healed partition reconnect.
//!
//! Such a *call* is addressed to the member's id, so another node that has taken over its address
//! drops it.

use crate::view::View;
use crate::{Member, Status};
use bruit_proto::{PeerId, Rng, Time, mix};

/// The number of members with the best rank that get half of all calls, and the number that share
/// another quarter.
const FIRST_TIER: usize = 8;
const SECOND_TIER: usize = 64;
/// The nodes of a small cluster together make up to this many calls in one interval. In a larger
/// one, each node makes one at most, and a dead member receives about this many at most.
const CALLS_PER_CLUSTER: usize = 16;
/// The maximum number of calls by one node in one interval. It then calls its first tier within
/// four intervals.
const MAX_CALLS: usize = 4;

/// Returns which of `len` members, the most likely to return first, gets the call with the number
/// `turn`. Every member has its turn, but the first ones have theirs soon however many follow.
/// `len` must not be zero.
pub fn call_index(turn: u64, len: usize) -> usize {
    let (turn, tier) = call_tier(turn, len);
    (turn % tier as u64) as usize
}

/// Returns the number of a call within its tier, and the number of members in that tier.
fn call_tier(turn: u64, len: usize) -> (u64, usize) {
    match turn % 4 {
        _ if len <= 2 * FIRST_TIER => (turn, len),
        1 => (turn / 4, len.min(SECOND_TIER)),
        3 => (turn / 4, len),
        _ => (turn / 2, FIRST_TIER),
    }
}

pub(crate) struct Calls {
    /// The number of calls so far, which selects the next member.
    count: u64,
}

bruit_data_structures::idle!(Calls { count: 0 });

impl Calls {
    /// Returns the members to call in this interval. Each node starts with another one. A node that
    /// `lacks_datagrams` needs a connection for each call, and so makes only one.
    pub(crate) fn next(
        &mut self,
        view: &View,
        rng: &mut Rng,
        now: Time,
        lacks_datagrams: bool,
    ) -> Vec<PeerId> {
        let mut members: Vec<&Member> = view.missing().that_may_return().collect();
        if members.is_empty() {
            return Vec::new();
        }
        if members.len() > 2 * FIRST_TIER {
            members = view.missing().ranked(members.into_iter(), now);
        }

        let limit = if view.config().is_native() && !lacks_datagrams {
            members.len().div_ceil(MAX_CALLS).min(MAX_CALLS)
        } else {
            1
        };
        let callers = view.members().live_count() as usize + 1;
        let count = (CALLS_PER_CLUSTER / callers).clamp(1, limit) as u64;
        let first = mix(view.id().0).wrapping_add(self.count);
        // The smaller side of a partition makes all its calls.
        let may_share = !lacks_datagrams && callers > members.len();
        let mut peers = Vec::new();
        for turn in (0..count).map(|call| first.wrapping_add(call)) {
            let member = members[call_index(turn, members.len())];
            // Every member calls a dead one, but only this node calls one that it has removed.
            let wanted = CALLS_PER_CLUSTER * call_tier(turn, members.len()).1;
            let is_left_to_others = may_share
                && member.status == Status::Dead
                && callers > wanted
                && rng.below(callers as u32) as usize >= wanted;
            if !is_left_to_others && !is_address_reused(view, member) {
                peers.push(member.id());
            }
        }
        self.count += count;
        peers
    }
}

/// Returns whether a live member has the addresses of `missing`. It would count each call as a
/// damaged packet.
fn is_address_reused(view: &View, missing: &Member) -> bool {
    let has_addresses = |member: &Member| {
        member.is_live() && member.record.addresses() == missing.record.addresses()
    };
    view.members().iter_overrides().any(has_addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn first_members_are_called_soon_and_all_eventually() {
        for len in [1, 5, 16, 17, 64, 4096] {
            let called = |turns: usize| {
                (77..77 + turns as u64).map(|turn| call_index(turn, len)).collect::<BTreeSet<_>>()
            };
            assert!(
                called(2 * FIRST_TIER).is_superset(&(0..len.min(FIRST_TIER)).collect()),
                "{len} members"
            );
            assert_eq!(called(4 * len), (0..len).collect(), "{len} members");
        }
    }
}
