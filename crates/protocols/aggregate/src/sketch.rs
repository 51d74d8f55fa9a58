use bruit_proto::{Malformed, Reader, put_varint, varint_size};
use std::collections::BTreeMap;

/// The logarithm of the ratio between a bucket's bounds, (1 + a) / (1 - a), where a is the relative
/// error of 1%.
const LOG_GAMMA: f64 = 0.020_000_666_706_669_435;
/// The maximum encoded size of a quantile sketch, in bytes. Values spanning six orders of magnitude
/// fit easily.
pub const MAX_SKETCH: usize = 2048;
/// The offset added to bucket indexes. It keeps those of magnitudes up to 1 positive, so that keys
/// sort like their values.
const KEY_OFFSET: i32 = 40_000;
/// A key below that of any double, from which the delta encoding starts.
const MIN_KEY: i32 = -2 * KEY_OFFSET;

/// A mergeable histogram that estimates quantiles with a relative error of at most 1% (Masson, Rim,
/// Lee 2019, "DDSketch: a fast and fully-mergeable quantile sketch with relative-error
/// guarantees").
///
/// If the encoded size would exceed [`MAX_SKETCH`], the lowest buckets are collapsed, so the low
/// quantiles lose accuracy first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuantileSketch {
    buckets: BTreeMap<i32, u32>,
}

fn key(value: f64) -> i32 {
    if value == 0.0 {
        return 0;
    }
    let size = libm::ceil(libm::log(value.abs()) / LOG_GAMMA) as i32 + KEY_OFFSET;
    if value < 0.0 { -size } else { size }
}

fn value(key: i32) -> f64 {
    if key == 0 {
        return 0.0;
    }
    // Use the middle of the bucket, so that neither bound is more than 1% away.
    let size = libm::exp(f64::from(key.abs() - KEY_OFFSET) * LOG_GAMMA) * 2.0
        / (1.0 + libm::exp(LOG_GAMMA));
    if key < 0 { -size } else { size }
}

impl QuantileSketch {
    pub(crate) fn of(value: f64) -> QuantileSketch {
        QuantileSketch { buckets: BTreeMap::from([(key(value), 1)]) }
    }

    pub(crate) fn merge(&mut self, other: &QuantileSketch) {
        for (key, count) in &other.buckets {
            let total = self.buckets.entry(*key).or_default();
            *total = total.saturating_add(*count);
        }
        while self.size() > MAX_SKETCH {
            let Some((_, lowest)) = self.buckets.pop_first() else { return };
            if let Some(mut next) = self.buckets.first_entry() {
                *next.get_mut() = next.get().saturating_add(lowest);
            }
        }
    }

    /// Returns the number of values in the sketch.
    pub fn count(&self) -> u64 {
        self.buckets.values().map(|count| u64::from(*count)).sum()
    }

    /// Returns the smallest value that at least the fraction `share` of all values does not exceed;
    /// 0.5 gives the median.
    ///
    /// `share` is clamped to the range 0 to 1. Returns `None` if the sketch is empty.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        // The epsilon offsets rounding: 0.07 * 100 is slightly above 7 in floating point.
        let rank =
            libm::ceil(share.clamp(0.0, 1.0) * self.count() as f64 - 1e-6).max(1.0) as u64 - 1;
        let mut below = 0;
        let estimate = self.buckets.iter().find(|(_, count)| {
            below += u64::from(**count);
            below > rank
        });
        estimate.map(|(key, _)| value(*key))
    }

    fn steps(&self) -> impl Iterator<Item = (u64, u32)> {
        let mut last = MIN_KEY;
        self.buckets.iter().map(move |(key, count)| {
            (i64::from(*key).abs_diff(i64::from(std::mem::replace(&mut last, *key))), *count)
        })
    }

    fn size(&self) -> usize {
        self.steps().map(|(step, count)| varint_size(step) + varint_size(count.into())).sum()
    }

    pub(crate) fn wire_size(&self) -> usize {
        varint_size(self.size() as u64) + self.size()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.size() as u64);
        for (step, count) in self.steps() {
            put_varint(out, step);
            put_varint(out, count.into());
        }
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<QuantileSketch, Malformed> {
        let mut bytes = Reader::new(input.bytes(MAX_SKETCH)?);
        let mut buckets = BTreeMap::new();
        let mut key = i64::from(MIN_KEY);
        while !bytes.is_empty() {
            let step = bytes.varint()?;
            let count = bytes.varint()?;
            key = i64::try_from(step)
                .ok()
                .and_then(|step| key.checked_add(step))
                .ok_or(Malformed("quantile bucket out of range"))?;
            let bucket = i32::try_from(key)
                .ok()
                .filter(|key| key.abs() < 2 * KEY_OFFSET)
                .ok_or(Malformed("quantile bucket out of range"))?;
            let count = u32::try_from(count)
                .ok()
                .filter(|count| *count > 0)
                .ok_or(Malformed("invalid count in a quantile bucket"))?;
            if buckets.insert(bucket, count).is_some() {
                return Err(Malformed("duplicate quantile bucket"));
            }
        }
        Ok(QuantileSketch { buckets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    #[test]
    fn quantiles_are_within_one_percent() {
        let mut rng = Rng::seeded(1);
        let mut values: Vec<f64> =
            (0..5000).map(|_| libm::exp(f64::from(rng.below(13_000)) / 1000.0) - 20.0).collect();
        let mut sketch = QuantileSketch::default();
        values.iter().for_each(|value| sketch.merge(&QuantileSketch::of(*value)));
        values.sort_by(f64::total_cmp);
        for share in [0.0, 0.1, 0.25, 0.5, 0.9, 0.99, 1.0] {
            let (exact, estimate) =
                (values[(share * 4999.0) as usize], sketch.quantile(share).unwrap());
            assert!(
                (estimate - exact).abs() <= exact.abs() * 0.0101,
                "{share}: {estimate} for {exact}"
            );
        }
        assert_eq!(QuantileSketch::default().quantile(0.5), None);
        assert_eq!(QuantileSketch::of(0.0).quantile(0.5), Some(0.0));
        // With few values, the quantile is the nearest rank, without interpolation.
        let mut few = QuantileSketch::of(10.0);
        [20.0, 60.0].iter().for_each(|value| few.merge(&QuantileSketch::of(*value)));
        for (share, exact) in
            [(0.0, 10.0), (0.33, 10.0), (0.5, 20.0), (0.67, 60.0), (0.95, 60.0), (1.0, 60.0)]
        {
            let estimate = few.quantile(share).unwrap();
            assert!((estimate / exact - 1.0).abs() < 0.0101, "{share}: {estimate} for {exact}");
        }
    }

    /// With values across the whole range of a double, the high quantiles keep their accuracy.
    #[test]
    fn oversized_sketch_collapses_its_lowest_buckets() {
        let mut sketch = QuantileSketch::default();
        (0..4000).for_each(|i| sketch.merge(&QuantileSketch::of(libm::exp(f64::from(i) / 6.0))));
        assert!(sketch.wire_size() <= MAX_SKETCH + 2 && sketch.count() == 4000);
        let (exact, estimate) = (libm::exp(3959.0 / 6.0), sketch.quantile(0.99).unwrap());
        assert!((estimate / exact - 1.0).abs() < 0.0101, "{estimate} for {exact}");
    }
}
