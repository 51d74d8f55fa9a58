//! Durations, as users type them in requests, settings and flags.

use std::time::Duration;

/// Parses a duration such as `30s` or `1h 30m`.
///
/// # Errors
/// Fails with the cause. The unit `M` is refused, because it is typed for minutes and read as months.
pub fn parse(text: &str) -> Result<Duration, String> {
    // humantime panics on some sums that overflow, so it gets one term at a time.
    terms(text).try_fold(Duration::ZERO, |sum, term| {
        if term.trim_end().trim_start_matches(|c: char| !c.is_alphabetic()) == "M" {
            return Err("the unit `M` is ambiguous: write `m` for minutes, or `months`".into());
        }
        let term = humantime::parse_duration(term).map_err(|error| error.to_string())?;
        sum.checked_add(term).ok_or_else(|| humantime::DurationError::NumberOverflow.to_string())
    })
}

/// Converts a duration for a field in milliseconds. One that is too long becomes the longest.
pub fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Splits `text` before each number that follows a unit.
fn terms(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let unit = text.find(char::is_alphabetic).unwrap_or(text.len());
        let end = text[unit..].find(|c: char| c.is_ascii_digit()).map(|length| unit + length);
        rest = end.map(|end| &text[end..]);
        Some(&text[..end.unwrap_or(text.len())])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_add_up() {
        for (text, ms) in [("1h30m", 5_400_000), ("1.5 s 20 ms", 1_520), ("1month", 2_630_016_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
    }

    #[test]
    fn milliseconds_do_not_wrap_around() {
        assert_eq!(millis(Duration::from_micros(1_999)), 1);
        assert_eq!(millis(Duration::from_secs(1 << 61)), u64::MAX);
    }

    #[test]
    fn a_guess_or_an_overflow_is_refused() {
        for (text, cause) in [
            ("30M", "ambiguous"),
            ("1h 2.5 M 10s", "ambiguous"),
            ("1H", "unknown time unit"),
            ("", "empty"),
            ("1h 30", "time unit needed"),
            ("18446744073709551615s1000ms", "too large"),
        ] {
            assert!(parse(text).is_err_and(|why| why.contains(cause)), "{text}");
        }
    }
}
