use std::fmt;

/// A constraint on the values of a key. A violating value is refused when set locally, and dropped
/// when received.
#[derive(Clone, Debug, PartialEq)]
pub enum Schema {
    /// A finite floating-point number.
    F64 {
        /// The minimum, inclusive.
        min: f64,
        /// The maximum, inclusive.
        max: f64,
        /// The maximum change per second, if limited.
        max_change_per_s: Option<f64>,
    },
    /// An integer.
    Int {
        /// The minimum, inclusive.
        min: i64,
        /// The maximum, inclusive.
        max: i64,
        /// The maximum change per second, if limited.
        max_change_per_s: Option<f64>,
    },
    /// A string.
    Text {
        /// The maximum length, in bytes of UTF-8.
        max: usize,
    },
    /// One of the listed strings.
    Enum(Vec<String>),
}

/// A violation of a [`Schema`]. Its `Display` output is a predicate that follows the value, such as
/// "is not a number".
#[derive(Clone, Debug, PartialEq)]
pub enum Breach {
    /// The value is not of the named type, or is not finite.
    Type(&'static str),
    /// The value is outside the described range.
    Range(String),
    /// The value is not among the listed choices.
    Unknown(String),
    /// The value changed faster than the schema allows.
    Change {
        /// The size of the change.
        by: f64,
        /// The largest change allowed in the time since the previous value.
        most: f64,
    },
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Breach::Type(kind) => write!(f, "is not {kind}"),
            Breach::Range(bounds) => write!(f, "is outside the range {bounds}"),
            Breach::Unknown(known) => write!(f, "is not one of {known}"),
            Breach::Change { by, most } => {
                write!(f, "changes by {by}, but at most {most} is allowed since the previous value")
            }
        }
    }
}

impl Schema {
    /// Checks a value's type and range, but not its rate of change. Returns the parsed number if
    /// the schema is numeric.
    ///
    /// # Errors
    /// The [`Breach`] that describes the violation.
    pub fn check(&self, value: &str) -> Result<Option<f64>, Breach> {
        match self {
            Schema::F64 { min, max, .. } => {
                let number = value
                    .parse::<f64>()
                    .ok()
                    .filter(|x| x.is_finite())
                    .ok_or(Breach::Type("a number"))?;
                let inside = (*min..=*max).contains(&number);
                if inside {
                    Ok(Some(number))
                } else {
                    Err(Breach::Range(format!("{min} to {max}")))
                }
            }
            Schema::Int { min, max, .. } => {
                let number = value.parse::<i64>().map_err(|_| Breach::Type("an integer"))?;
                let inside = (*min..=*max).contains(&number);
                if inside {
                    Ok(Some(number as f64))
                } else {
                    Err(Breach::Range(format!("{min} to {max}")))
                }
            }
            Schema::Text { max } if value.len() > *max => {
                Err(Breach::Range(format!("0 to {max} bytes")))
            }
            Schema::Text { .. } => Ok(None),
            Schema::Enum(known) if known.iter().any(|one| one == value) => Ok(None),
            Schema::Enum(known) => Err(Breach::Unknown(known.join(", "))),
        }
    }

    /// Returns the maximum change per second, if the schema limits it.
    pub fn rate(&self) -> Option<f64> {
        match self {
            Schema::F64 { max_change_per_s, .. } | Schema::Int { max_change_per_s, .. } => {
                *max_change_per_s
            }
            Schema::Text { .. } | Schema::Enum(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(schema: &Schema, value: &str, is_valid: bool) {
        assert_eq!(schema.check(value).is_ok(), is_valid, "{schema:?} of {value:?}");
    }

    #[test]
    fn each_type_enforces_its_bounds() {
        let load = Schema::F64 { min: 0.0, max: 100.0, max_change_per_s: Some(50.0) };
        [
            ("0", true),
            ("99.5", true),
            ("100.1", false),
            ("-1", false),
            ("NaN", false),
            ("inf", false),
            ("", false),
        ]
        .into_iter()
        .for_each(|(value, is_valid)| check(&load, value, is_valid));
        let int = Schema::Int { min: 1, max: 5, max_change_per_s: None };
        [("1", true), ("5", true), ("0", false), ("2.5", false), ("9223372036854775808", false)]
            .into_iter()
            .for_each(|(value, is_valid)| check(&int, value, is_valid));
        let text = Schema::Text { max: 3 };
        [("", true), ("abc", true), ("abcd", false)]
            .into_iter()
            .for_each(|(value, is_valid)| check(&text, value, is_valid));
        let modes = Schema::Enum(vec!["on".into(), "off".into()]);
        [("on", true), ("On", false), ("", false)]
            .into_iter()
            .for_each(|(value, is_valid)| check(&modes, value, is_valid));
    }
}
