//! Stores the copies that a mirror offers, by the rules of [`crate::mirror`].

use super::Store;
use super::write::{LocalWrite, MAX_TTL, check_entry};
use crate::mirror::{Decision, Destination, decide, lifted};
use crate::{CopyOrigin, CopyOutcome, KeyState, MAX_CHANGES, MAX_WRITE, Refused, SHARED_PREFIX};
use std::collections::BTreeSet;

/// The result of [`Kv::copy`](crate::Kv::copy).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    /// What became of each offer, in their order.
    pub outcomes: Vec<Result<CopyOutcome, Refused>>,
    /// The id with which [`Event::Written`](crate::Event::Written) reports whether the copies have
    /// reached the disk. `None` if nothing was stored.
    pub write: Option<u32>,
}

impl Store {
    /// Decides on an offer. If it is accepted, stores it and adds its version to `write`.
    pub(crate) fn copy_key(
        &mut self,

        write: &mut LocalWrite,
        (key, mut offer): (&str, KeyState),
        here: Destination,
    ) -> Result<CopyOutcome, Refused> {
        check_offer(key, offer)?;
        let stored = self.table.key_state(key);
        let replaces_own = stored.is_some_and(|stored| {
            CopyOrigin::of_writer(stored.version.by).is_none() && stored.value != offer.value
        });
        match decide(offer, stored, here) {
            Decision::Skip => return Ok(CopyOutcome::Skipped),
            Decision::KeepNewer => return Ok(CopyOutcome::Ahead),
            Decision::Store => {}
            Decision::Lift(above) => {
                offer.version = lifted(offer.version, self.table.clock.just_above(above));
            }
        }
        let growth = self.table.growth(key, offer.value);
        self.check_room(growth, offer.value.is_some() || growth > 0)?;
        let (version, position) = self.table.put_copy(key, offer);
        write.add(version, position);

        Ok(if replaces_own { CopyOutcome::Overwritten } else { CopyOutcome::Stored })
    }
}

/// Checks the limits of a batch, and returns the size of its keys and values.
pub(crate) fn check_batch(offers: &[(&str, KeyState)]) -> Result<usize, Refused> {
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
