//! Named measurements, for benchmarks whose options determine what is measured.

use serde::{Serialize, Serializer};

/// The measurements of one trial, in the order in which they were taken. A step that timed out is
/// recorded as infinity.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample(Vec<(String, f64)>);

impl Sample {
    /// Adds a measurement. The name ends in its unit.
    pub fn record(&mut self, name: &str, value: f64) {
        self.0.push((name.into(), value));
    }

    fn get(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| *value)
    }
}

/// The minimum, median and maximum of one measurement over all trials. `None` stands for a timeout
/// or for no data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Spread {
    /// The minimum.
    pub min: Option<f64>,
    /// The median. For an even number of values, this is the lower of the middle two.
    pub median: Option<f64>,
    /// The maximum.
    pub max: Option<f64>,
}

impl Spread {
    /// Summarises `values`, rounded to one decimal.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Spread {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let at = |i: usize| {
            values.get(i).copied().filter(|x| x.is_finite()).map(|x| (x * 10.0).round() / 10.0)
        };
        let last = values.len().saturating_sub(1);
        Spread { min: at(0), median: at(last / 2), max: at(last) }
    }
}

/// The spread of each measurement over all trials. It is serialised as a map.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary(Vec<(String, Spread)>);

impl Summary {
    /// Summarises the measurements that the first of `samples` has.
    pub fn of(samples: &[Sample]) -> Summary {
        let names = samples.first().into_iter().flat_map(|first| &first.0).map(|(name, _)| name);
        Summary(
            names
                .map(|name| {
                    (name.clone(), Spread::of(samples.iter().filter_map(|sample| sample.get(name))))
                })
                .collect(),
        )
    }

    /// Returns the name and the spread of each measurement.
    pub fn rows(&self) -> &[(String, Spread)] {
        &self.0
    }

    /// Returns the median of a measurement, or `None` if it is unknown or timed out.
    pub fn median(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|(other, _)| other == name)?.1.median
    }
}

impl Serialize for Summary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, spread)| (name, spread)))
    }
}
