use crate::value::{Key, Value};
use bruit_kit::{Breach, Schema};
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The schemas of a node, what numbers moved last, and who broke what.
#[derive(Debug)]
pub(crate) struct Validator {
    schemas: BTreeMap<Key, Schema>,
    last: BTreeMap<(PeerId, Key), (f64, Time)>,
    refused: BTreeMap<(PeerId, Key), u64>,
    /// The current values of peers that were rejected: at most one per node and schema.
    rejected: BTreeMap<(PeerId, Key), Arc<str>>,
    /// Recognises values that no schema applies to.
    pub(crate) is_internal: fn(&Key, &str) -> bool,
    /// Refusals that found the table full.
    beyond: u64,
}

/// How much longer a receiver lets a number move than it waited for it: news may have been on its way for five rounds.
const LATE: Duration = Duration::from_secs(5);
/// Node and key of refusals counted by name: 256, after which they are counted together.
const MAX_NAMED: usize = 256;

impl Validator {
    pub(crate) fn new(schemas: BTreeMap<Key, Schema>) -> Validator {
        Validator {
            schemas,
            last: BTreeMap::new(),
            refused: BTreeMap::new(),
            rejected: BTreeMap::new(),
            is_internal: |_, _| false,
            beyond: 0,
        }
    }

    /// Replaces the schemas. Returns the owners of rejected values that are valid now, or `None` if the schemas are unchanged.
    pub(crate) fn replace(&mut self, schemas: BTreeMap<Key, Schema>) -> Option<Vec<PeerId>> {
        if schemas == self.schemas {
            return None;
        }
        let mut owners = Vec::new();
        self.rejected.retain(|(owner, key), value| {
            let is_valid = schemas.get(key).is_none_or(|schema| schema.check(value).is_ok());
            owners.extend(is_valid.then_some(*owner));
            !is_valid
        });
        self.last.retain(|(_, key), _| schemas.contains_key(key));
        self.schemas = schemas;
        Some(owners)
    }

    /// Records whether the latest value of a peer was accepted.
    pub(crate) fn record_outcome(&mut self, node: PeerId, key: &Key, value: &Value, accepted: bool) {
        if !accepted {
            self.rejected.insert((node, key.clone()), Arc::clone(&value.value));
        } else if !self.rejected.is_empty() {
            self.rejected.remove(&(node, key.clone()));
        }
    }

    /// Whether a node may set this now. Of itself, `own`, a node knows when it was; of others when it came here.
    pub(crate) fn check(&mut self, node: PeerId, key: &Key, value: &Value, now: Time, own: bool) -> Result<(), Breach> {
        let Some(schema) = self.schemas.get(key).filter(|_| !(self.is_internal)(key, &value.value)) else { return Ok(()) };
        let number = schema.check(&value.value)?;
        let (Some(number), Some(rate)) = (number, schema.rate()) else { return Ok(()) };
        let at = (node, key.clone());
        if let Some((last, when)) = self.last.get(&at) {
            let since = now.since(*when) + if own { Duration::ZERO } else { LATE };
            let (by, most) = ((number - last).abs(), rate * since.as_micros() as f64 / 1e6);
            if by > most {
                return Err(Breach::Change { by, most });
            }
        }
        self.last.insert(at, (number, now));
        Ok(())
    }

    /// As [`check`](Validator::check), for what others say: counted and named if it breaks its schema.
    pub(crate) fn admits(&mut self, node: PeerId, key: &Key, value: &Value, now: Time) -> bool {
        let fine = self.check(node, key, value, now, false).is_ok();
        if !fine {
            self.count(node, key);
        }
        fine
    }

    pub(crate) fn count(&mut self, node: PeerId, key: &Key) {
        let at = (node, key.clone());
        if self.refused.len() < MAX_NAMED || self.refused.contains_key(&at) {
            *self.refused.entry(at).or_default() += 1;
        } else {
            self.beyond += 1;
        }
    }

    /// A node is gone, or begins again: its numbers may begin anywhere.
    pub(crate) fn forget(&mut self, node: PeerId) {
        self.last.retain(|(owner, _), _| *owner != node);
        self.rejected.retain(|(owner, _), _| *owner != node);
    }

    pub(crate) fn refused(&self) -> impl Iterator<Item = (PeerId, &Key, u64)> {
        self.refused.iter().map(|((node, key), count)| (*node, key, *count))
    }

    pub(crate) fn beyond(&self) -> u64 {
        self.beyond
    }

    /// How many numbers and refusals are kept.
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
    fn a_number_moves_no_faster_than_it_may() {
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
        // From others, at the latest five seconds after it was set.
        assert_eq!(check("0", 0, false), Ok(()));
        assert_eq!(check("100", 10, false), Ok(()));
    }

    #[test]
    fn refusals_are_named_within_a_bound() {
        let mut validator = Validator::new(BTreeMap::new());
        (0..2).for_each(|_| validator.count(PeerId(1), &Key::own("load")));
        (0..400).for_each(|node| validator.count(PeerId(node), &Key::own("load")));
        assert_eq!(validator.refused().map(|x| x.2).max(), Some(3));
        assert_eq!((validator.len(), validator.beyond()), (MAX_NAMED, 400 - 256));
    }
}
