//! The purges of a run, and what each may remove. Cases and fleets share these rules.

use bruit_kv::{CopyOrigin, Generation, Kv, LossCause, PURGE_WRITER, SyncState, Version};
use bruit_proto::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The age of a process from which its matches with peers protect it.
const PROBATION: Duration = Duration::from_secs(600);
/// A replica has noticed a series of matches that is this long, although some peers have failed.
const NOTICE_TIME: Duration = Duration::from_secs(30);
/// A series ends, and with it the certainty of protection, after this time without a match.
const MAX_MATCH_GAP: Duration = Duration::from_secs(180);

/// A generation, with the data of the replica that defined it.
pub(crate) struct Commit {
    pub(crate) generation: Generation,
    /// The version of each value, and the virtual time at which it expires.
    values: BTreeMap<String, (Version, Option<Duration>)>,
}

impl Commit {
    pub(crate) fn of(kv: &Kv, now: Duration) -> Commit {
        let mut values = BTreeMap::new();
        for row in kv.table().scan("", None) {
            let expiry = kv.table().remaining_ttl(row).map(|ttl| now + Duration::from_millis(ttl));
            values.insert(row.key().to_owned(), (row.version(), expiry));
        }
        Commit { generation: kv.generation().clone(), values }
    }

    /// Returns whether followers must take this value for deleted. An older value of the key shows
    /// that it was not, unless that value has a TTL.
    ///
    /// A newer value counts only until it expires. `docs/divergence.md`: "A replica that
    /// has missed the purge, even one from a backup, drops each value from up to that time whose
    /// key the cluster lacks."
    pub(crate) fn drops(&self, key: &str, version: Version, now: Duration) -> bool {
        version.at <= self.generation.horizon()
            && self.values.get(key).is_none_or(|(kept, expiry)| {
                expiry.is_some_and(|expiry| *kept < version || (*kept > version && expiry <= now))
            })
    }

    /// Returns whether the purger did not know the latest of the `earlier` purges.
    pub(crate) fn is_fork<'a>(&self, earlier: impl Iterator<Item = &'a Commit>) -> bool {
        let generations = earlier.map(|commit| &commit.generation);
        let latest = generations.max_by_key(|earlier| (earlier.horizon(), earlier.id()));
        latest.is_some_and(|latest| !self.generation.descends_from(latest))
    }
}

/// Watches whether one process keeps matching its peers, and so must drop nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protection {
    started: Option<Time>,
    /// The first and the last match of the current series.
    matches: Option<(Time, Time)>,
    /// The values without a TTL at the last check, and the checksum of the table then. A mirror's
    /// copies are left out, because they may have arrived after the checks of a purge.
    held: BTreeSet<(String, Version)>,
    checksum: u64,
}

impl Protection {
    /// Checks that a protected replica has dropped no value since the last call. `now` is its
    /// monotonic time.
    pub(crate) fn check(&mut self, kv: &Kv, now: Time) -> Result<(), String> {
        let probation_end = *self.started.get_or_insert(now) + PROBATION;
        if now < probation_end {
            return Ok(());
        }
        self.matches.take_if(|(_, last)| now > *last + MAX_MATCH_GAP);
        let is_protected = self.matches.is_some_and(|(first, last)| last >= first + NOTICE_TIME);
        if let Some(ago) = kv.sync_status(now).last_comparison
            && ago < now.since(probation_end).min(NOTICE_TIME)
            && kv.state() == SyncState::Synced
            && !kv.store().is_following()
        {
            let at = probation_end + (now.since(probation_end) - ago);
            self.matches.get_or_insert((at, at)).1 = at;
        }
        let table = kv.table();
        if std::mem::replace(&mut self.checksum, table.checksum()) == table.checksum() {
            return Ok(());
        }
        for lost in kv.table().lost().filter(|lost| is_protected && lost.cause == LossCause::Purge)
        {
            let is_gone = table.last_write(&lost.key).is_none_or(|it| it.stamp.by == PURGE_WRITER);
            if is_gone && self.held.contains(&(lost.key.clone(), lost.version)) {
                return Err(format!("has dropped {}, although it was protected", lost.key));
            }
        }
        let rows = table.scan("", None).filter(|row| table.remaining_ttl(row).is_none());
        let rows = rows.filter(|row| CopyOrigin::of_writer(row.version().by).is_none());
        self.held = rows.map(|row| (row.key().to_owned(), row.version())).collect();
        Ok(())
    }
}

/// Returns the values that one replica holds and the horizon of another counts as deleted. The
/// operator's merge of diverged replicas keeps them.
pub(crate) fn contested_values(replicas: &[&Kv]) -> Vec<(String, Version)> {
    let rows = replicas.iter().flat_map(|kv| kv.table().scan("", None));
    let contested = rows.filter(|row| {
        replicas.iter().any(|other| {
            other.table().row(row.key()).is_none()
                && row.version().at <= other.generation().horizon()
        })
    });
    contested.map(|row| (row.key().to_owned(), row.version())).collect()
}

/// Checks that a replica of a repaired cluster has ended its purges, in the generation of `other`.
pub(crate) fn check_ended(kv: &Kv, other: &Kv) -> Result<(), String> {
    if let Some(status) = kv.lineage().purge_status().filter(|status| !status.is_finished()) {
        Err(format!("has a purge in the stage {:?}", status.stage))
    } else if kv.store().is_following() {
        Err("is still following a purge".into())
    } else if kv.generation().id() != other.generation().id() {
        Err("is not in the generation of the first node".into())
    } else {
        Ok(())
    }
}
