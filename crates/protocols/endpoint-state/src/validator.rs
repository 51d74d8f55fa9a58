use crate::{Counters, Key, Refused, Value};
use bruit_data_structures::{Breach, Hlc, Schema};
use bruit_proto::{Duration, PeerId, Time, Wall};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Validates values against schemas and the clock, tracks the rate of change of numbers, and counts
/// violations.
#[derive(Debug, Default)]
pub(crate) struct Validator {
    /// The clock for shared keys, which is ahead of every accepted timestamp.
    clock: Hlc,
    schemas: BTreeMap<Key, Schema>,
    last: BTreeMap<(PeerId, Key), (f64, Time)>,
    refused: BTreeMap<(PeerId, Key), u64>,
    /// The current values of peers that were rejected: at most one per node and schema.
    rejected: BTreeMap<(PeerId, Key), Arc<str>>,
    /// Recognises values that no schema applies to.
    is_internal: Option<fn(&Key, &str) -> bool>,
    /// The violations that were not attributed because `refused` was full.
    unattributed: u64,
    breaches: u64,
    too_far: u64,
}

/// The extra time that a receiver allows when checking a rate of change, because a value may have
/// been in transit for five rounds.
const TRANSIT_ALLOWANCE: Duration = Duration::from_secs(5);
/// The maximum number of pairs of node and key whose violations are counted separately.
const MAX_NAMED: usize = 256;

impl Validator {
    pub(crate) fn new(schemas: BTreeMap<Key, Schema>) -> Validator {
        Validator { schemas, ..Validator::default() }
    }

    pub(crate) fn exempt(&mut self, is_internal: fn(&Key, &str) -> bool) {
        self.is_internal = Some(is_internal);
    }

    /// Returns the timestamp for a local write.
    pub(crate) fn stamp(&mut self, wall: Wall) -> Hlc {
        self.clock.tick(wall)
    }

    /// Advances the clock to `stamp`. Returns `false` instead if that is too far ahead.
    pub(crate) fn witness(&mut self, stamp: Hlc, wall: Wall) -> bool {
        self.clock.witness(stamp, wall).is_ok()
    }

    /// Advances the clock to `stamp`, however far ahead that is.
    pub(crate) fn advance_clock(&mut self, stamp: Hlc) {
        self.clock = self.clock.max(stamp);
    }

    /// Replaces the schemas. Returns the owners of rejected values that are valid now, or `None` if
    /// the schemas are unchanged.
    pub(crate) fn replace(&mut self, schemas: BTreeMap<Key, Schema>) -> Option<Vec<PeerId>> {
        if schemas == self.schemas {
            return None;
        }
        let mut owners = Vec::new();
        self.rejected.retain(|(owner, key), value| {
            let is_valid = schemas.get(key).is_none_or(|schema| schema.check(value).is_ok());
            if is_valid {
                owners.push(*owner);
            }
            !is_valid
        });
        self.last.retain(|(_, key), _| schemas.contains_key(key));
        self.schemas = schemas;
        Some(owners)
    }

    /// Advances the clock to a received timestamp, or counts it if it is too far ahead.
    pub(crate) fn accepts_stamp(&mut self, stamp: Hlc, wall: Wall) -> bool {
        let is_valid = self.witness(stamp, wall);
        self.too_far += u64::from(!is_valid);
        is_valid
    }

    /// Returns whether a value of a peer is acceptable: its timestamp is not too far ahead, and it
    /// satisfies its schema.
    pub(crate) fn accepts(
        &mut self,
        node: PeerId,
        key: &Key,
        value: &Value,
        now: Time,
        wall: Wall,
    ) -> bool {
        if value.stamp.is_some_and(|stamp| !self.accepts_stamp(stamp, wall)) {
            return false;
        }
        let is_valid = self.admits(node, key, value, now);
        if !is_valid {
            self.breaches += 1;
            self.rejected.insert((node, key.clone()), Arc::clone(&value.value));
        } else if !self.rejected.is_empty() {
            self.rejected.remove(&(node, key.clone()));
        }
        is_valid
    }

    /// Returns whether a value from the store has a valid size, and satisfies its schema.
    pub(crate) fn accepts_stored(&mut self, by: PeerId, key: &Key, it: &Value, now: Time) -> bool {
        let is_valid = it.value.len() <= Value::MAX && self.admits(by, key, it, now);
        self.breaches += u64::from(!is_valid);
        is_valid
    }

    /// Validates a local write against a size limit and the key's schema.
    pub(crate) fn check_write(
        &mut self,
        me: PeerId,
        key: &Key,
        value: &Value,
        now: Time,
        limit: usize,
    ) -> Result<(), Refused> {
        let size = value.value.len();
        if size > limit {
            return Err(Refused::Value { size, limit });
        }
        let refuse =
            |breach| Refused::Schema { key: key.clone(), value: value.value.clone(), breach };
        self.check(me, key, value, now, true).map_err(refuse)
    }

    /// Checks a value against the schema of its key. For a local write (`own`), `now` is the time
    /// of the write. For a remote one it is the time of arrival, so the rate limit includes
    /// [`TRANSIT_ALLOWANCE`].
    fn check(
        &mut self,
        node: PeerId,
        key: &Key,
        value: &Value,
        now: Time,
        own: bool,
    ) -> Result<(), Breach> {
        let Some(schema) = self.schemas.get(key) else { return Ok(()) };
        if self.is_internal.is_some_and(|is_internal| is_internal(key, &value.value)) {
            return Ok(());
        }
        let number = schema.check(&value.value)?;
        let (Some(number), Some(rate)) = (number, schema.rate()) else { return Ok(()) };
        let at = (node, key.clone());
        if let Some((last, when)) = self.last.get(&at) {
            let since = now.since(*when) + if own { Duration::ZERO } else { TRANSIT_ALLOWANCE };
            let by = (number - last).abs();
            let most = rate * since.as_micros() as f64 / 1e6;
            if by > most {
                return Err(Breach::Change { by, most });
            }
        }
        self.last.insert(at, (number, now));
        Ok(())
    }

    /// Returns whether a received value satisfies its schema, and counts the violation if it does
    /// not.
    pub(crate) fn admits(&mut self, node: PeerId, key: &Key, value: &Value, now: Time) -> bool {
        let is_valid = self.check(node, key, value, now, false).is_ok();
        if !is_valid {
            self.record_breach(node, key);
        }
        is_valid
    }

    fn record_breach(&mut self, node: PeerId, key: &Key) {
        let at = (node, key.clone());
        if self.refused.len() < MAX_NAMED || self.refused.contains_key(&at) {
            *self.refused.entry(at).or_default() += 1;
        } else {
            self.unattributed += 1;
        }
    }

    /// Drops the records of a node that was removed or has restarted. Its next values are not
    /// rate-limited.
    pub(crate) fn forget(&mut self, node: PeerId) {
        self.last.retain(|(owner, _), _| *owner != node);
        self.rejected.retain(|(owner, _), _| *owner != node);
    }

    pub(crate) fn refused(&self) -> impl Iterator<Item = (PeerId, &Key, u64)> {
        self.refused.iter().map(|((node, key), count)| (*node, key, *count))
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.unnamed = self.unattributed;
        counters.breaches = self.breaches;
        counters.too_far = self.too_far;
    }

    /// Returns the number of tracked numbers and violation counters.
    pub(crate) fn len(&self) -> usize {
        self.last.len() + self.refused.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load() -> Schema {
        Schema::F64 { min: 0.0, max: 100.0, max_change_per_s: Some(50.0) }
    }

    #[test]
    fn rate_of_change_is_limited() {
        let key = Key::own("load");
        let mut validator = Validator::new(BTreeMap::from([(key.clone(), load())]));
        let mut check = |value: &str, millis: u64, own: bool| {
            let value = Value { value: value.into(), version: 1, stamp: None };
            let node = PeerId(if own { 1 } else { 2 });
            validator.check(node, &key, &value, Time(millis * 1000), own)
        };
        assert_eq!(check("0", 0, true), Ok(()));
        assert_eq!(check("51", 1000, true), Err(Breach::Change { by: 51.0, most: 50.0 }));
        assert_eq!(check("49", 1000, true), Ok(()));
        assert_eq!(check("99", 2000, true), Ok(()));
        // A remote value is allowed five seconds of transit time.
        assert_eq!(check("0", 0, false), Ok(()));
        assert_eq!(check("100", 10, false), Ok(()));
    }

    #[test]
    fn violation_counters_are_bounded() {
        let mut validator = Validator::new(BTreeMap::new());
        (0..2).for_each(|_| validator.record_breach(PeerId(1), &Key::own("load")));
        (0..400).for_each(|node| validator.record_breach(PeerId(node), &Key::own("load")));
        assert_eq!(validator.refused().map(|x| x.2).max(), Some(3));
        assert_eq!((validator.len(), validator.unattributed), (MAX_NAMED, 400 - 256));
    }
}
