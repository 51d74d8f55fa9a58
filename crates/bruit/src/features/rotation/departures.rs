//! The members that have left, according to the history. A node that restarts or joins later does
//! not list them, but the history is stored and replicated.

use bruit_proto::Wall;
use bruit_stacks::history::{Entry, Operation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a member that has left is expected to return. It equals the time for which a running
/// node lists it.
const RETENTION: Duration = Duration::from_secs(24 * 3600);

fn is_leave(entry: &Entry) -> bool {
    matches!(entry.what, Operation::Leave | Operation::ForceLeave)
}

/// Returns the Lamport time of the latest leave, or 0.
pub(super) fn last_leave<'a>(history: impl IntoIterator<Item = &'a Arc<Entry>>) -> u64 {
    history
        .into_iter()
        .filter(|entry| is_leave(entry))
        .map(|entry| entry.id.ltime)
        .max()
        .unwrap_or(0)
}

/// Returns the names whose last entry is a recent leave. This includes members that have restarted
/// since, which adds no entry.
pub(super) fn recently_left(history: &[Arc<Entry>], now: Wall) -> Vec<&str> {
    let now = Duration::from_millis(now.0);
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
    use bruit_proto::PeerId;
    use bruit_stacks::history::EntryId;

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
        let day = RETENTION.as_millis() as u64;
        assert_eq!(recently_left(&history, Wall(day)), ["b", "c"]);
        assert_eq!(recently_left(&history, Wall(day + 1000)), ["c"]);
    }
}
