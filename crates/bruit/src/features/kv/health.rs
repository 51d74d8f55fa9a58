//! Decides the health checks of the key-value store.

use bruit_proto::Time;
use bruit_stacks::Stack;

/// Whether each check passes. The metrics export this, and the agent adds causes and remedies.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Verdicts {
    /// The replica has a complete copy of the database, and has caught up after its start.
    pub kv_synced: bool,
    /// The store uses less than 90 % of its limit.
    pub space: bool,
    /// No member has another database, has diverged or does not follow a purge, and the replica
    /// holds no writes that a merge or purge has discarded.
    pub no_split_brain: bool,
}

impl Verdicts {
    /// Runs the checks. Returns `None` if the store is disabled.
    pub fn of(stack: &Stack, now: Time) -> Option<Verdicts> {
        let kv = stack.kv()?;
        Some(Verdicts {
            kv_synced: kv.sync_status(now).ready,
            space: has_space(kv.table().bytes(), kv.store().max()),
            no_split_brain: kv.links().conflicting_peers().next().is_none()
                && kv.store().diverged_members().is_empty()
                && kv.links().outdated_peers().next().is_none()
                && kv.table().lost().len() == 0,
        })
    }
}

fn has_space(bytes: u64, limit: u64) -> bool {
    bytes.saturating_mul(100) / limit.max(1) < 90
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_ends_at_nine_tenths() {
        assert!(has_space(899, 1000));
        assert!(!has_space(900, 1000));
    }
}
