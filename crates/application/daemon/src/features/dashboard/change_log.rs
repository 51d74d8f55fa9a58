//! A bounded list of changes, in which a noisy source displaces only its own entries.

use bruit_api::dashboard::StatusChange;
use std::hash::{BuildHasher, RandomState};

/// The limit for one member or instance: a few failures, each with its recovery.
const MAX_PER_SUBJECT: usize = 10;
/// The limit for the instances of one service, and for those of one node. It contains a source that
/// keeps registering new ids.
const MAX_PER_GROUP: usize = 100;
/// The limit for all members, and for all instances. An entry takes about 300 bytes, or 1.2 kB with
/// the longest names and reason, so the list stays below 1 MB.
const MAX_PER_KIND: usize = 500;

/// The limit of each of an entry's groups, narrowest first.
const LIMITS: [usize; 4] = [MAX_PER_SUBJECT, MAX_PER_GROUP, MAX_PER_GROUP, MAX_PER_KIND];
const SUBJECT: usize = 0;
const SERVICE: usize = 1;
const NODE: usize = 2;
/// The widest groups.
const ALL_INSTANCES: u64 = 0;
const ALL_MEMBERS: u64 = 1;

struct Entry {
    /// The hashes of the groups whose [`LIMITS`] apply.
    groups: [u64; 4],
    /// Boxed to keep the scans and removals short.
    change: Box<StatusChange>,
}

#[derive(Default)]
pub(super) struct ChangeLog {
    /// Oldest first.
    entries: Vec<Entry>,
    hasher: RandomState,
    dropped: u64,
}

impl ChangeLog {
    /// Appends a change, and drops an earlier one from each of its groups that is full.
    pub(super) fn add(&mut self, change: StatusChange) {
        let groups = self.groups_of(&change);
        self.entries.push(Entry { groups, change: Box::new(change) });
        for (level, group) in groups.into_iter().enumerate() {
            if let Some(index) = self.excess(level, group) {
                self.remove(index);
            }
        }
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &StatusChange> {
        self.entries.iter().rev().map(|entry| &*entry.change)
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    fn groups_of(&self, change: &StatusChange) -> [u64; 4] {
        let subject = self.hasher.hash_one((&change.node, &change.service, &change.id));
        match &change.service {
            Some(service) => {
                let node = self.hasher.hash_one(&change.node);
                [subject, self.hasher.hash_one(service), node, ALL_INSTANCES]
            }
            None => [subject, subject, subject, ALL_MEMBERS],
        }
    }

    /// Returns the entry to drop if the newest one has taken a group beyond its limit.
    fn excess(&self, level: usize, group: u64) -> Option<usize> {
        let (_, earlier) = self.entries.split_last()?;
        let is_in_group = |entry: &Entry| entry.groups[level] == group;
        if earlier.iter().filter(|entry| is_in_group(entry)).count() < LIMITS[level] {
            return None;
        }
        // A reason that keeps changing must not displace the start of the failure.
        let is_new_reason = |entry: &Entry| {
            is_in_group(entry) && entry.change.previous.as_ref() == Some(&entry.change.status)
        };
        let preferred = if level == SUBJECT {
            earlier.iter().position(is_new_reason)
        } else if group == ALL_MEMBERS {
            // Each is within the limit of a subject.
            None
        } else {
            self.oldest_of_noisiest(level, group)
        };
        preferred.or_else(|| earlier.iter().position(is_in_group))
    }

    /// Returns the oldest entry of the service or node that takes most of a group. One within the
    /// limit of a subject is not noisy, or old single entries would displace each new incident.
    fn oldest_of_noisiest(&self, level: usize, group: u64) -> Option<usize> {
        let mut sources = Vec::new();
        for (index, entry) in self.entries.iter().enumerate() {
            for source in [SERVICE, NODE] {
                if source != level && entry.groups[level] == group {
                    sources.push((entry.groups[source].wrapping_add(source as u64), index));
                }
            }
        }
        sources.sort_unstable();
        let by_source = sources.chunk_by(|one, other| one.0 == other.0);
        let (count, oldest) = by_source.map(|entries| (entries.len(), entries[0].1)).max()?;
        (count > MAX_PER_SUBJECT).then_some(oldest)
    }

    fn remove(&mut self, index: usize) {
        let removed = self.entries.remove(index);
        self.dropped += 1;
        let mut later = self.entries[index..].iter_mut();
        if let Some(next) = later.find(|entry| entry.groups[SUBJECT] == removed.groups[SUBJECT]) {
            next.change.dropped_before += removed.change.dropped_before + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_api::dashboard::ChangeStatus::Failing;

    const FLOOD: usize = 1_200;

    fn member(node: &str) -> StatusChange {
        StatusChange { node: node.into(), ..StatusChange::default() }
    }

    fn instance(node: &str, service: &str) -> StatusChange {
        StatusChange { service: Some(service.into()), status: Failing, ..member(node) }
    }

    /// Asserts that `kept` survives a flood, of which `limit` entries remain.
    #[track_caller]
    fn flood(kept: StatusChange, limit: usize, noise: fn(&str) -> StatusChange) -> ChangeLog {
        let mut log = ChangeLog::default();
        log.add(kept.clone());
        for i in 0..FLOOD {
            log.add(StatusChange { at_ms: i as u64, ..noise(&i.to_string()) });
        }
        assert_eq!(log.newest_first().last(), Some(&kept));
        let times = log.newest_first().take(limit).map(|change| change.at_ms as usize);
        assert!(times.eq((FLOOD - limit..FLOOD).rev()));
        assert_eq!((log.entries.len(), log.dropped()), (limit + 1, (FLOOD - limit) as u64));
        log
    }

    #[test]
    fn flapping_subject_displaces_only_its_own_changes_and_counts_them() {
        flood(member("a"), MAX_PER_SUBJECT, |_| member("b"));
        let log = flood(instance("a", "db"), MAX_PER_SUBJECT, |_| instance("a", "web"));
        assert_eq!(log.entries[1].change.dropped_before, log.dropped());
    }

    #[test]
    fn churn_is_contained_in_its_service_or_node() {
        flood(instance("a", "db"), MAX_PER_GROUP, |node| instance(node, "web"));
        flood(instance("a", "db"), MAX_PER_GROUP, |service| instance("b", service));
    }

    #[test]
    fn new_ids_displace_neither_the_rest_of_their_node_nor_of_their_service() {
        for kept in [instance("a", "db"), instance("b", "web")] {
            flood(kept, MAX_PER_GROUP - 1, |id| StatusChange {
                id: Some(id.into()),
                ..instance("a", "web")
            });
        }
    }

    #[test]
    fn members_and_instances_do_not_displace_each_other() {
        flood(member("a"), MAX_PER_GROUP, |service| instance("a", service));
        flood(member("a"), MAX_PER_KIND, |name| instance(name, name));
        flood(instance("a", "db"), MAX_PER_KIND, member);
    }

    #[test]
    fn changing_reason_keeps_the_start_of_the_failure() {
        flood(instance("a", "db"), MAX_PER_SUBJECT - 1, |_| StatusChange {
            previous: Some(Failing),
            ..instance("a", "db")
        });
    }
}
