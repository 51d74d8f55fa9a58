//! The members that have left, according to the history. An agent that restarts or joins later does
//! not list them, but the history is stored and replicated.

use bruit::{Entry, Operation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long a member that has left is expected to return. It equals the time for which a running
/// agent lists it.
const RETENTION: Duration = Duration::from_secs(24 * 3600);

fn is_leave(entry: &Entry) -> bool {
    matches!(entry.what, Operation::Leave | Operation::ForceLeave)
}

/// Returns the Lamport time of the latest leave, or 0.
pub(super) fn last_leave(history: &[Arc<Entry>]) -> u64 {
    history.iter().rfind(|entry| is_leave(entry)).map_or(0, |entry| entry.id.ltime)
}

/// Returns the names whose last entry is a recent leave. This includes members that have restarted
/// since, which adds no entry.
pub(super) fn recently_left(history: &[Arc<Entry>], now: SystemTime) -> Vec<&str> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut last: BTreeMap<&str, &Entry> = BTreeMap::new();
    for entry in history {
        last.insert(&entry.node, entry);
    }
    last.retain(|_, entry| {
        is_leave(entry) && now.saturating_sub(Duration::from_millis(entry.at.0)) < RETENTION
    });
    last.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::proto::Wall;
    use bruit::{EntryId, PeerId};

    #[test]
    fn a_leave_counts_until_a_prune_or_for_a_day() {
        let entry = |(ltime, what, node): (u64, Operation, &str)| {
            let id = EntryId { ltime, origin: PeerId::named("a"), serial: 0 };
            Arc::new(Entry {
                id,
                what,
                node: node.into(),
                by: "test".into(),
                at: Wall(ltime * 1000),
            })
        };
        let leaves = [
            (1, Operation::Leave, "b"),
            (2, Operation::ForceLeave, "c"),
            (3, Operation::Leave, "d"),
        ];
        let history: Vec<_> =
            leaves.into_iter().chain([(4, Operation::Prune, "d")]).map(entry).collect();
        assert_eq!(last_leave(&history), 3);
        assert_eq!(recently_left(&history, UNIX_EPOCH + RETENTION), ["b", "c"]);
        assert_eq!(recently_left(&history, UNIX_EPOCH + RETENTION + Duration::from_secs(1)), ["c"]);
    }
}
