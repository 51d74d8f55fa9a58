use bruit_data_structures::Hlc;
use bruit_proto::PeerId;
use std::fmt;
use std::str::FromStr;

/// The version of a write: its timestamp and its writer. The later timestamp wins, and the greater
/// writer id breaks ties.
///
/// The text form is two hexadecimal numbers, such as `1a2b-3c`. Conditional writes and ETags use
/// this form.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Version {
    /// The hybrid logical timestamp. [`Hlc::wall`] returns its wall-clock part.
    pub at: Hlc,
    /// The node that made the write.
    pub by: PeerId,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.at.0, self.by.0)
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when a string is not a valid [`Version`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid version: expected two hexadecimal numbers joined by a dash, as printed by `get`")]
pub struct ParseVersionError;

impl FromStr for Version {
    type Err = ParseVersionError;

    fn from_str(text: &str) -> Result<Version, ParseVersionError> {
        let number = |text: &str| u64::from_str_radix(text, 16).map_err(|_| ParseVersionError);
        let (at, by) = text.trim().split_once('-').ok_or(ParseVersionError)?;
        Ok(Version { at: Hlc(number(at)?), by: PeerId(number(by)?) })
    }
}

#[cfg(feature = "serde")]
bruit_proto::serde_as_text!(Version);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_round_trips_through_text() {
        let version = Version { at: Hlc(0x1A2B), by: PeerId(0x3C) };
        assert_eq!((version.to_string().as_str(), "1A2B-3c ".parse()), ("1a2b-3c", Ok(version)));
        for bad in ["", "1a2b", "x-1", "1-", "1-2-3"] {
            assert_eq!(bad.parse::<Version>(), Err(ParseVersionError), "{bad}");
        }
    }
}
