//! Stores the copies that a mirror offers, by the rules of [`crate::mirror`].

use super::write::{LocalWrite, MAX_TTL, check_entry};
use super::{Cx, Kv};
use crate::mirror::{CopyOrigin, CopyOutcome, Decision, Destination, KeyState, decide, lifted};
use crate::refused::{MAX_CHANGES, MAX_WRITE, Refused};
use crate::shared::SHARED_PREFIX;
use bruit_data_structures::{Hlc, Segment};
use bruit_proto::{Context, Duration, Time, mutant};
use std::collections::BTreeSet;

/// For how long after its last survey a purge may still start. Its checks give up far sooner.
const SURVEY_VALIDITY: Duration = Duration::from_secs(600);

/// The result of [`Kv::copy`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    /// What became of each offer, in their order.
    pub outcomes: Vec<Result<CopyOutcome, Refused>>,
    /// The id with which [`Event::Written`](crate::Event::Written) reports whether the copies have
    /// reached the disk. `None` if nothing was stored.
    pub write: Option<u32>,
}

/// The horizon of the purges that are being checked. A purge relies on the replicas gaining no
/// older entry after they have been surveyed.
#[derive(Debug, Default)]
pub(super) struct SurveyedHorizon {
    horizon: Hlc,
    until: Time,
}

impl SurveyedHorizon {
    pub(super) fn on_survey(&mut self, horizon: Hlc, now: Time) {
        self.horizon = self.get(now).max(horizon);
        self.until = now + SURVEY_VALIDITY;
    }

    fn get(&self, now: Time) -> Hlc {
        let is_valid = now < self.until && !mutant("copy ignores a purge under way");
        if is_valid { self.horizon } else { Hlc::default() }
    }
}

impl Kv {
    /// Decides on each key that a mirror offers, and stores and replicates the accepted ones. With
    /// `force`, an offer also replaces a newer entry.
    ///
    /// # Errors
    /// Returns [`Refused`] if the batch as a whole is invalid, or the replica can accept no write.
    /// Nothing is written. A key that is refused by itself holds up no other.
    ///
    /// # Panics
    /// Panics if a version is not [that of a copy](CopyOrigin::offered).
    pub fn copy(
        &mut self,
        cx: &mut Context<'_, Self>,
        offers: &[(&str, KeyState)],
        force: bool,
    ) -> Result<Copied, Refused> {
        self.expire(cx);
        let copied = self.copy_keys(cx, offers, force);
        self.flush(cx);
        copied
    }

    fn copy_keys(
        &mut self,
        cx: Cx<'_, '_>,
        offers: &[(&str, KeyState)],
        is_forced: bool,
    ) -> Result<Copied, Refused> {
        self.check_writable()?;
        self.check_backlog()?;
        let size = check_batch(offers)?;
        let here = Destination {
            origin: CopyOrigin::of_cluster(self.id()),
            floor: self.version_floor().max(self.surveyed.get(cx.now)),
            now: cx.wall,
            is_forced,
        };
        let mut write = self.begin_write(cx, size);
        let outcomes =
            offers.iter().map(|offer| self.copy_key(cx, &mut write, *offer, here)).collect();
        let write = (!write.is_empty()).then(|| self.await_acks(cx.now, write, None));
        Ok(Copied { outcomes, write })
    }

    fn copy_key(
        &mut self,
        cx: Cx<'_, '_>,
        write: &mut LocalWrite,
        (key, mut offer): (&str, KeyState),
        here: Destination,
    ) -> Result<CopyOutcome, Refused> {
        check_offer(key, offer)?;
        let stored = self.table().key_state(key);
        let replaces_own = stored.is_some_and(|stored| {
            CopyOrigin::of_writer(stored.version.by).is_none() && stored.value != offer.value
        });
        match decide(offer, stored, here) {
            Decision::Skip => return Ok(CopyOutcome::Skipped),
            Decision::KeepNewer => return Ok(CopyOutcome::Ahead),
            Decision::Store => {}
            Decision::Lift(above) => {
                offer.version = lifted(offer.version, self.table_mut().clock.just_above(above));
            }
        }
        let growth = self.table().growth(key, offer.value);
        self.check_room(growth, offer.value.is_some() || growth > 0)?;
        let (version, position) = self.table_mut().put_copy(key, offer);
        write.add(version, position);
        self.publish(cx, write.root, Segment::ALL, version);
        Ok(if replaces_own { CopyOutcome::Overwritten } else { CopyOutcome::Stored })
    }
}

/// Checks the limits of a batch, and returns the size of its keys and values.
fn check_batch(offers: &[(&str, KeyState)]) -> Result<usize, Refused> {
    if !(1..=MAX_CHANGES).contains(&offers.len()) {
        return Err(Refused::TooMany(offers.len()));
    }
    let mut keys = BTreeSet::new();
    if let Some((key, _)) = offers.iter().find(|(key, _)| !keys.insert(key)) {
        return Err(Refused::Twice((*key).into()));
    }
    let size: usize = offers.iter().filter_map(|(_, offer)| offer.value).map(<[u8]>::len).sum();
    if size > MAX_WRITE {
        return Err(Refused::TooLarge(size));
    }
    Ok(size + offers.iter().map(|(key, _)| key.len()).sum::<usize>())
}

fn check_offer(key: &str, offer: KeyState) -> Result<(), Refused> {
    assert!(CopyOrigin::of_writer(offer.version.by).is_some(), "the version is not a copy's");
    if key.starts_with(SHARED_PREFIX) {
        return Err(Refused::Shared("a shared key cannot be copied from another cluster".into()));
    }
    if offer.keep > Some(MAX_TTL) {
        return Err(Refused::Life);
    }
    check_entry(key, offer.ttl)
}
