//! The purges of a run, and what each may remove. Cases and fleets share these rules.

use bruit_kv::{Generation, Kv, Version};
use std::collections::BTreeMap;

/// A generation, with the data of the replica that defined it.
pub(crate) struct Commit {
    pub(crate) generation: Generation,
    /// The version of each value, and whether it has a TTL.
    values: BTreeMap<String, (Version, bool)>,
}

impl Commit {
    pub(crate) fn of(kv: &Kv) -> Commit {
        let mut values = BTreeMap::new();
        for row in kv.table().scan("", None) {
            let has_ttl = kv.table().remaining_ttl(row).is_some();
            values.insert(row.key().to_owned(), (row.version(), has_ttl));
        }
        Commit { generation: kv.generation().clone(), values }
    }

    /// Returns whether followers must take this value for deleted. An older value of the key shows
    /// that it was not, unless that value has a TTL.
    pub(crate) fn drops(&self, key: &str, version: Version) -> bool {
        version.at <= self.generation.horizon()
            && self.values.get(key).is_none_or(|(kept, has_ttl)| *has_ttl && *kept < version)
    }

    /// Returns whether the purger did not know the latest of the `earlier` purges.
    pub(crate) fn is_fork<'a>(&self, earlier: impl Iterator<Item = &'a Commit>) -> bool {
        let generations = earlier.map(|commit| &commit.generation);
        let latest = generations.max_by_key(|earlier| (earlier.horizon(), earlier.id()));
        latest.is_some_and(|latest| !self.generation.descends_from(latest))
    }
}

/// Checks that a replica of a repaired cluster has ended its purges, in the generation of `other`.
pub(crate) fn check_ended(kv: &Kv, other: &Kv) -> Result<(), String> {
    if let Some(status) = kv.purge_status().filter(|status| !status.is_finished()) {
        Err(format!("has a purge in the stage {:?}", status.stage))
    } else if kv.is_following() {
        Err("is still following a purge".into())
    } else if kv.generation().id() != other.generation().id() {
        Err("is not in the generation of the first node".into())
    } else {
        Ok(())
    }
}
