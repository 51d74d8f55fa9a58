//! A node's own numbers: their names, what they may be, how they are written.

use bruit_kit::{Breach, Schema};
use bruit_proto::{Duration, Malformed, Reader, Time, put_varint, varint_size};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The most numbers of a node: 64.
pub const MAX_NUMBERS: usize = 64;
/// The longest name of a number, in bytes.
pub const MAX_NAME: usize = 64;
/// The greatest size of a number. What 200,000 nodes add up to stays finite.
const LARGEST: f64 = 1e300;

/// The caller's mistake; nothing was changed.
#[derive(Clone, Debug, PartialEq)]
pub enum Refused {
    /// A name has 1 to [`MAX_NAME`] bytes without spaces.
    Name(String),
    /// There are [`MAX_NUMBERS`] already.
    Full,
    /// Not a number, not finite, or above 1e300.
    Value(f64),
    /// It breaks its schema.
    Breach(Breach),
    /// This node has no such number.
    Unknown(String),
    /// [`MAX_ASKED`](crate::MAX_ASKED) questions are under way.
    Busy,
    /// A list of the top is longer than [`MAX_TOP`](crate::MAX_TOP).
    Top(usize),
    /// Quantiles, lists and names are too long to be told to all each second: they are asked for once.
    Long,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refused::Name(name) => write!(f, "{name:?} is no name of a number: give 1 to {MAX_NAME} bytes without spaces"),
            Refused::Full => write!(f, "this node has {MAX_NUMBERS} numbers, the most that there is room for"),
            Refused::Value(value) if value.is_finite() => write!(f, "{value:e} is too large to be added up"),
            Refused::Value(value) => write!(f, "{value} is no number that can be added up"),
            Refused::Breach(breach) => write!(f, "the value {breach}"),
            Refused::Unknown(name) => write!(f, "this node has no number {name:?}"),
            Refused::Busy => write!(f, "the limit of {} concurrent queries is reached: wait for one to end", crate::MAX_ASKED),
            Refused::Top(n) => write!(f, "a list of {n}; ask for at most {}", crate::MAX_TOP),
            Refused::Long => f.write_str("quantiles and lists are asked for once, not kept"),
        }
    }
}

impl std::error::Error for Refused {}

/// # Errors
/// [`Refused::Name`].
pub(crate) fn check_name(name: &str) -> Result<(), Refused> {
    let plain = name.chars().all(|c| !c.is_whitespace() && !c.is_control());
    if (1..=MAX_NAME).contains(&name.len()) && plain { Ok(()) } else { Err(Refused::Name(name.into())) }
}

/// How a number is found when somebody asks.
pub type Read = Box<dyn FnMut() -> f64 + Send>;

enum Source {
    Said(f64),
    Read(Read),
}

struct Number {
    source: Source,
    /// What it was when it last passed its schema, and when.
    last: Option<(f64, Time)>,
}

/// What this node adds to the cluster's.
pub(crate) struct Numbers {
    held: BTreeMap<Arc<str>, Number>,
    schemas: BTreeMap<Arc<str>, Schema>,
}

impl fmt::Debug for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.held.keys()).finish()
    }
}

impl Numbers {
    pub(crate) fn new(schemas: BTreeMap<Arc<str>, Schema>) -> Numbers {
        Numbers { held: BTreeMap::new(), schemas }
    }

    pub(crate) fn set_schemas(&mut self, schemas: BTreeMap<Arc<str>, Schema>) {
        self.schemas = schemas;
    }

    pub(crate) fn set(&mut self, now: Time, name: &str, value: f64) -> Result<(), Refused> {
        self.admit(name)?;
        let last = self.held.get(name).and_then(|held| held.last);
        check(self.schemas.get(name), value, last, now)?;
        self.held.insert(name.into(), Number { source: Source::Said(value), last: Some((value, now)) });
        Ok(())
    }

    pub(crate) fn offer(&mut self, name: &str, read: Read) -> Result<(), Refused> {
        self.admit(name)?;
        self.held.insert(name.into(), Number { source: Source::Read(read), last: None });
        Ok(())
    }

    fn admit(&self, name: &str) -> Result<(), Refused> {
        check_name(name)?;
        if self.held.len() >= MAX_NUMBERS && !self.held.contains_key(name) { Err(Refused::Full) } else { Ok(()) }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Result<(), Refused> {
        self.held.remove(name).map(|_| ()).ok_or_else(|| Refused::Unknown(name.into()))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.held.keys()
    }

    /// What it was when it was last said or read.
    pub(crate) fn last(&self, name: &str) -> Option<f64> {
        self.held.get(name)?.last.map(|(value, _)| value)
    }

    /// What it is now; nothing if there is none, or if what was read is none or breaks its schema.
    pub(crate) fn read(&mut self, now: Time, name: &str) -> Option<f64> {
        let Number { source, last } = self.held.get_mut(name)?;
        match source {
            Source::Said(value) => Some(*value),
            Source::Read(read) => {
                let value = read();
                check(self.schemas.get(name), value, *last, now).ok()?;
                *last = Some((value, now));
                Some(value)
            }
        }
    }
}

fn check(schema: Option<&Schema>, value: f64, last: Option<(f64, Time)>, now: Time) -> Result<(), Refused> {
    if !value.is_finite() || value.abs() > LARGEST {
        return Err(Refused::Value(value));
    }
    let Some(schema) = schema else { return Ok(()) };
    schema.check(&value.to_string()).map_err(Refused::Breach)?;
    if let (Some(rate), Some((last, at))) = (schema.rate(), last) {
        let seconds = now.since(at).as_micros() as f64 / Duration::from_secs(1).as_micros() as f64;
        let (by, most) = ((value - last).abs(), rate * seconds);
        if by > most {
            return Err(Refused::Breach(Breach::Change { by, most }));
        }
    }
    Ok(())
}

/// Powers of ten that a double holds exactly.
const TENS: [f64; 8] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7];
/// The first byte of a number that is no short decimal: its eight bytes follow.
const WHOLE: u8 = 0xFF;
const NEGATIVE: u8 = 8;
/// Below this a decimal is shorter than eight bytes.
const SHORT: f64 = (1u64 << 49) as f64;

/// The number's decimal digits, if that is exact and short, as it is of loads, sizes and counts: how many of them stand behind
/// the point, and all of them.
fn decimal(value: f64) -> Option<(u8, u64)> {
    let size = value.abs();
    (0..TENS.len()).find_map(|places| {
        let digits = (size * TENS[places]).round();
        let exact = digits < SHORT && (digits / TENS[places]).to_bits() == size.to_bits();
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
            out.push(WHOLE);
            out.extend_from_slice(&value.to_bits().to_be_bytes());
        }
    }
}

pub(crate) fn number_size(value: f64) -> usize {
    1 + decimal(value).map_or(8, |(_, digits)| varint_size(digits))
}

/// A number that may be added up.
pub(crate) fn take_number(input: &mut Reader<'_>) -> Result<f64, Malformed> {
    let first = input.u8()?;
    let value = if first == WHOLE {
        f64::from_bits(input.u64()?)
    } else {
        let size = TENS.get(usize::from(first & !NEGATIVE)).ok_or(Malformed("a number of unknown form"))?;
        let value = input.varint()? as f64 / size;
        if first & NEGATIVE == 0 { value } else { -value }
    };
    if value.is_finite() { Ok(value) } else { Err(Malformed("a number that is not finite")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_they_were_written() {
        let numbers = [0.0, -0.0, 0.52, -3.25, 17.0, 8_589_934_592.0, 1.0 / 3.0, 1e300, -1e-300, 0.1 + 0.2, f64::MIN_POSITIVE];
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
    fn what_cannot_be_added_up_is_refused() {
        let load = Schema::F64 { min: 0.0, max: 100.0, max_change_per_s: Some(10.0) };
        let mut numbers = Numbers::new(BTreeMap::from([("load".into(), load)]));
        let mut set = |name: &str, value, s| numbers.set(Time::ZERO + Duration::from_secs(s), name, value);
        for name in ["", "two words", "line\n", &"n".repeat(65)] {
            assert_eq!(set(name, 1.0, 0), Err(Refused::Name(name.into())));
        }
        assert!(matches!(set("x", f64::NAN, 0), Err(Refused::Value(_))));
        assert_eq!(set("x", 1e301, 0), Err(Refused::Value(1e301)));
        assert_eq!(set("load", 101.0, 0), Err(Refused::Breach(Breach::Range("0 to 100".into()))));
        assert_eq!(set("load", 50.0, 0), Ok(()));
        assert_eq!(set("load", 61.0, 1), Err(Refused::Breach(Breach::Change { by: 11.0, most: 10.0 })));
        (1..64).for_each(|i| set(&format!("n{i}"), 1.0, 0).unwrap());
        assert_eq!(set("one more", 1.0, 0), Err(Refused::Name("one more".into())));
        assert_eq!(set("more", 1.0, 0), Err(Refused::Full));
        assert_eq!(set("n1", 2.0, 0), Ok(()));
    }

    #[test]
    fn what_is_read_is_held_to_its_schema() {
        let schemas = BTreeMap::from([("load".into(), Schema::F64 { min: 0.0, max: 1.0, max_change_per_s: None })]);
        let mut numbers = Numbers::new(schemas);
        let mut next = [0.5, 2.0, f64::NAN, 0.25].into_iter();
        numbers.offer("load", Box::new(move || next.next().unwrap())).unwrap();
        let read: Vec<_> = (0..4).map(|_| numbers.read(Time::ZERO, "load")).collect();
        assert_eq!(read, [Some(0.5), None, None, Some(0.25)]);
        assert_eq!((numbers.last("load"), numbers.last("other")), (Some(0.25), None));
    }
}
