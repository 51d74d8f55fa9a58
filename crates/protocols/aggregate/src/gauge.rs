//! The local node's gauges: storage, validation and the wire encoding of their values.

use bruit_data_structures::{Breach, Schema};
use bruit_proto::{Duration, Malformed, Reader, Time, put_varint, varint_size};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The maximum number of gauges on a node: 64.
pub const MAX_GAUGES: usize = 64;
/// The maximum length of a gauge name, in bytes.
pub const MAX_NAME: usize = 64;
/// The maximum absolute value of a gauge. The sum over 200,000 nodes stays finite.
const MAX_VALUE: f64 = 1e300;

/// The reason why a call was refused. A refused call changes nothing.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refused {
    /// The gauge name is invalid. A name must be 1 to [`MAX_NAME`] bytes without whitespace or
    /// control characters.
    #[error("invalid gauge name {0:?}: must be 1 to {MAX_NAME} bytes without spaces")]
    Name(String),
    /// The node already has [`MAX_GAUGES`] gauges.
    #[error("the limit of {MAX_GAUGES} gauges per node is reached: remove one first")]
    Full,
    /// The value is NaN or infinite, or its magnitude exceeds 1e300.
    #[error("{}", describe_value(*.0))]
    Value(f64),
    /// The value violates the gauge's schema.
    #[error("the value {0}")]
    Breach(Breach),
    /// The local node has no gauge with this name.
    #[error("gauge {0:?} not found on this node")]
    Unknown(String),
    /// The limit on concurrent [one-off](crate::MAX_QUERIES) or
    /// [standing](crate::MAX_STANDING_QUERIES) queries is reached.
    #[error(
        "the limit of {} concurrent queries is reached: wait for one to end",
        crate::MAX_QUERIES
    )]
    Busy,
    /// The requested top-k length exceeds [`MAX_TOP`](crate::MAX_TOP).
    #[error("cannot list the top {0} nodes: the limit is {max}", max = crate::MAX_TOP)]
    Top(usize),
    /// A standing query cannot include quantiles, a top-k list or gauge names. Such results are too
    /// large to send to every node each second.
    #[error("a standing query cannot include quantiles or lists: use a one-off query")]
    Long,
}

fn describe_value(value: f64) -> String {
    if value.is_finite() {
        format!("gauge value {value:e} is too large: the limit is 1e300")
    } else {
        format!("invalid gauge value {value}: must be a finite number")
    }
}

/// Validates a gauge name.
///
/// # Errors
/// Returns [`Refused::Name`] if the name is invalid.
pub(crate) fn check_name(name: &str) -> Result<(), Refused> {
    let plain = name.chars().all(|c| !c.is_whitespace() && !c.is_control());
    if (1..=MAX_NAME).contains(&name.len()) && plain {
        Ok(())
    } else {
        Err(Refused::Name(name.into()))
    }
}

/// A callback that returns the current value of a gauge when it is queried.
pub type GaugeFn = Box<dyn FnMut() -> f64 + Send>;

enum Source {
    Value(f64),
    Callback(GaugeFn),
}

struct Gauge {
    source: Source,
    /// The last value that passed validation, and its time.
    last: Option<(f64, Time)>,
}

/// The local node's gauges and their schemas.
pub(crate) struct Gauges {
    by_name: BTreeMap<Arc<str>, Gauge>,
    schemas: BTreeMap<Arc<str>, Schema>,
}

impl fmt::Debug for Gauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_name.keys()).finish()
    }
}

impl Gauges {
    pub(crate) fn new(schemas: BTreeMap<Arc<str>, Schema>) -> Gauges {
        Gauges { by_name: BTreeMap::new(), schemas }
    }

    pub(crate) fn set_schemas(&mut self, schemas: BTreeMap<Arc<str>, Schema>) {
        self.schemas = schemas;
    }

    pub(crate) fn set(&mut self, now: Time, name: &str, value: f64) -> Result<(), Refused> {
        self.admit(name)?;
        let last = self.by_name.get(name).and_then(|gauge| gauge.last);
        check(self.schemas.get(name), value, last, now)?;
        self.by_name
            .insert(name.into(), Gauge { source: Source::Value(value), last: Some((value, now)) });
        Ok(())
    }

    pub(crate) fn set_with(&mut self, name: &str, read: GaugeFn) -> Result<(), Refused> {
        self.admit(name)?;
        self.by_name.insert(name.into(), Gauge { source: Source::Callback(read), last: None });
        Ok(())
    }

    fn admit(&self, name: &str) -> Result<(), Refused> {
        check_name(name)?;
        if self.by_name.len() >= MAX_GAUGES && !self.by_name.contains_key(name) {
            Err(Refused::Full)
        } else {
            Ok(())
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Result<(), Refused> {
        self.by_name.remove(name).map(|_| ()).ok_or_else(|| Refused::Unknown(name.into()))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// Returns the value that a gauge had when it was last set or read.
    pub(crate) fn last(&self, name: &str) -> Option<f64> {
        self.by_name.get(name)?.last.map(|(value, _)| value)
    }

    /// Returns a gauge's current value, or `None` if the gauge does not exist or its callback
    /// returns an invalid value.
    pub(crate) fn read(&mut self, now: Time, name: &str) -> Option<f64> {
        let Gauge { source, last } = self.by_name.get_mut(name)?;
        match source {
            Source::Value(value) => Some(*value),
            Source::Callback(read) => {
                let value = read();
                check(self.schemas.get(name), value, *last, now).ok()?;
                *last = Some((value, now));
                Some(value)
            }
        }
    }
}

fn check(
    schema: Option<&Schema>,
    value: f64,
    last: Option<(f64, Time)>,
    now: Time,
) -> Result<(), Refused> {
    if !value.is_finite() || value.abs() > MAX_VALUE {
        return Err(Refused::Value(value));
    }
    let Some(schema) = schema else { return Ok(()) };
    schema.check(&value.to_string()).map_err(Refused::Breach)?;
    if let (Some(rate), Some((last, at))) = (schema.rate(), last) {
        let seconds = now.since(at).as_micros() as f64 / Duration::from_secs(1).as_micros() as f64;
        let by = (value - last).abs();
        let most = rate * seconds;
        if by > most {
            return Err(Refused::Breach(Breach::Change { by, most }));
        }
    }
    Ok(())
}

/// Powers of ten that a double represents exactly.
const POWERS_OF_TEN: [f64; 8] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7];
/// The tag of a number that is not a short decimal. The eight bytes of the double follow.
const RAW_DOUBLE: u8 = 0xFF;
const NEGATIVE: u8 = 8;
/// The bound below which a decimal's digits encode in fewer than eight bytes.
const MAX_DIGITS: f64 = (1u64 << 49) as f64;

/// Returns the number of decimal places and the digits of `value`, if it has a short, exact decimal
/// form. Loads, sizes and counts usually do.
fn decimal(value: f64) -> Option<(u8, u64)> {
    let size = value.abs();
    (0..POWERS_OF_TEN.len()).find_map(|places| {
        let digits = (size * POWERS_OF_TEN[places]).round();
        let exact =
            digits < MAX_DIGITS && (digits / POWERS_OF_TEN[places]).to_bits() == size.to_bits();
        exact.then_some((places as u8, digits as u64))
    })
}

pub(crate) fn put_number(out: &mut Vec<u8>, value: f64) {
    match decimal(value) {
        Some((places, digits)) => {
            out.push(places | if value.is_sign_negative() { NEGATIVE } else { 0 });
            put_varint(out, digits);
        }
        None => {
            out.push(RAW_DOUBLE);
            out.extend_from_slice(&value.to_bits().to_be_bytes());
        }
    }
}

pub(crate) fn number_size(value: f64) -> usize {
    1 + decimal(value).map_or(8, |(_, digits)| varint_size(digits))
}

/// Decodes a number, rejecting it if it is not finite.
pub(crate) fn take_number(input: &mut Reader<'_>) -> Result<f64, Malformed> {
    let first = input.u8()?;
    let value = if first == RAW_DOUBLE {
        f64::from_bits(input.u64()?)
    } else {
        let size = POWERS_OF_TEN
            .get(usize::from(first & !NEGATIVE))
            .ok_or(Malformed("unknown gauge value format"))?;
        let value = input.varint()? as f64 / size;
        if first & NEGATIVE == 0 { value } else { -value }
    };
    if value.is_finite() { Ok(value) } else { Err(Malformed("gauge value is not finite")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip() {
        let numbers = [
            0.0,
            -0.0,
            0.52,
            -3.25,
            17.0,
            8_589_934_592.0,
            1.0 / 3.0,
            1e300,
            -1e-300,
            0.1 + 0.2,
            f64::MIN_POSITIVE,
        ];
        for value in numbers {
            let mut out = Vec::new();
            put_number(&mut out, value);
            assert_eq!(out.len(), number_size(value));
            assert_eq!(take_number(&mut Reader::new(&out)).unwrap().to_bits(), value.to_bits());
        }
        assert_eq!((number_size(0.52), number_size(0.1 + 0.2)), (2, 9));
        for broken in [f64::NAN, f64::INFINITY] {
            let mut out = Vec::new();
            put_number(&mut out, broken);
            assert!(take_number(&mut Reader::new(&out)).is_err());
        }
    }

    #[test]
    fn invalid_names_and_values_are_refused() {
        let load = Schema::F64 { min: 0.0, max: 100.0, max_change_per_s: Some(10.0) };
        let mut gauges = Gauges::new(BTreeMap::from([("load".into(), load)]));
        let mut set =
            |name: &str, value, s| gauges.set(Time::ZERO + Duration::from_secs(s), name, value);
        for name in ["", "two words", "line\n", &"n".repeat(65)] {
            assert_eq!(set(name, 1.0, 0), Err(Refused::Name(name.into())));
        }
        assert!(matches!(set("x", f64::NAN, 0), Err(Refused::Value(_))));
        assert_eq!(set("x", 1e301, 0), Err(Refused::Value(1e301)));
        assert_eq!(set("load", 101.0, 0), Err(Refused::Breach(Breach::Range("0 to 100".into()))));
        assert_eq!(set("load", 50.0, 0), Ok(()));
        assert_eq!(
            set("load", 61.0, 1),
            Err(Refused::Breach(Breach::Change { by: 11.0, most: 10.0 }))
        );
        (1..64).for_each(|i| set(&format!("n{i}"), 1.0, 0).unwrap());
        assert_eq!(set("one more", 1.0, 0), Err(Refused::Name("one more".into())));
        assert_eq!(set("more", 1.0, 0), Err(Refused::Full));
        assert_eq!(set("n1", 2.0, 0), Ok(()));
    }

    #[test]
    fn callback_values_are_checked_against_the_schema() {
        let schemas = BTreeMap::from([(
            "load".into(),
            Schema::F64 { min: 0.0, max: 1.0, max_change_per_s: None },
        )]);
        let mut gauges = Gauges::new(schemas);
        let mut next = [0.5, 2.0, f64::NAN, 0.25].into_iter();
        gauges.set_with("load", Box::new(move || next.next().unwrap())).unwrap();
        let read: Vec<_> = (0..4).map(|_| gauges.read(Time::ZERO, "load")).collect();
        assert_eq!(read, [Some(0.5), None, None, Some(0.25)]);
        assert_eq!((gauges.last("load"), gauges.last("other")), (Some(0.25), None));
    }
}
