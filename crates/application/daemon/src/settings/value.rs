//! Lenient parsers for keywords, numbers and durations. Each one rewrites its input in canonical
//! form.

use super::fault::{Invalid, invalid, nearest};
use std::str::FromStr;
use std::time::Duration;

/// The boolean spellings that users may write, each group with the keywords that it stands for.
const SWITCHES: [(&[&str], &[&str]); 2] = [
    (&["false", "no", "off", "none"], &["off", "none"]),
    (&["true", "yes", "on"], &["require", "push", "ready"]),
];

pub(crate) fn first_text(texts: &[String]) -> &str {
    texts.first().map_or("", String::as_str)
}

/// Returns whether two names are equal, ignoring case, dashes and underscores.
pub(crate) fn same_name(a: &str, b: &str) -> bool {
    let bare = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    bare(a) == bare(b)
}

/// Encodes a tag as `name=value`, the form that flags use and [`decode_tag`] decodes. A name that
/// contains `=`, which is only possible in the file, is delimited by NUL bytes instead.
pub(crate) fn tag(name: &str, value: &str) -> String {
    if name.contains('=') { format!("\0{name}\0{value}") } else { format!("{name}={value}") }
}

/// Splits an encoded tag into its name and value.
pub(crate) fn decode_tag(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('\0').map_or_else(|| text.split_once('='), |text| text.split_once('\0'))
}

/// Parses one of the keywords in `choices`.
pub(crate) fn choice<T: Copy>(
    texts: &mut [String],
    choices: &[(&'static str, T)],
) -> Result<T, Invalid> {
    let found = word(first_text(texts), choices)?;
    for text in texts.iter_mut().take(1) {
        *text = found.0.into();
    }
    Ok(found.1)
}

pub(crate) fn word<T: Copy>(
    text: &str,
    choices: &[(&'static str, T)],
) -> Result<(&'static str, T), Invalid> {
    let input = text.trim().to_lowercase();
    let find = |word: &str| choices.iter().find(|x| x.0 == word).copied();
    let switch = || {
        SWITCHES
            .iter()
            .filter(|x| x.0.contains(&input.as_str()))
            .find_map(|x| x.1.iter().find_map(|word| find(word)))
    };
    find(&input).or_else(switch).ok_or_else(|| {
        let all: Vec<String> = choices.iter().map(|x| format!("`{}`", x.0)).collect();
        let help = nearest(&input, choices.iter().map(|x| x.0))
            .map(|near| format!("did you mean `{near}`?"));
        Invalid { message: format!("`{text}` is not one of {}", all.join(", ")), help }
    })
}

/// Parses a number. TOML notation such as `1_000` or `0x2` is accepted.
pub(crate) fn number<T: FromStr>(texts: &mut [String], expected: &str) -> Result<T, Invalid> {
    let plain = normalize_number(first_text(texts));
    let number =
        plain.parse().map_err(|_| invalid(format!("`{}` is not {expected}", first_text(texts))))?;
    for text in texts.iter_mut().take(1) {
        *text = plain.clone();
    }
    Ok(number)
}

/// Normalises a number for `str::parse`: removes underscores, and converts hexadecimal, octal and
/// binary to decimal.
pub(crate) fn normalize_number(text: &str) -> String {
    let bare = text.trim().replace('_', "");
    let of = |prefix, radix| i64::from_str_radix(bare.strip_prefix(prefix)?, radix).ok();
    let found = of("0x", 16).or_else(|| of("0o", 8)).or_else(|| of("0b", 2));
    found.map_or(bare, |number| number.to_string())
}

/// Parses a duration, which must include a unit.
pub(crate) fn parse_duration(texts: &[String]) -> Result<Duration, Invalid> {
    let input = first_text(texts).trim();
    bruit_api::duration::parse(input).map_err(|why| {
        let help = match input.parse::<f64>() {
            Ok(_) => format!(
                "add a unit: {input}s for seconds, {input}ms for milliseconds, {input}m for minutes"
            ),
            Err(_) => "expected a duration such as 10s or 1m".into(),
        };
        Invalid { message: format!("`{input}`: {why}"), help: Some(help) }
    })
}

/// The size units in lower case, as powers of 1,024. `MB` is read as `MiB`, which is what users
/// usually mean.
const UNITS: [(&str, u32); 4] = [("k", 1), ("m", 2), ("g", 3), ("t", 4)];

/// Parses a size in bytes, such as `256 MiB`, `1g` or `268435456`.
fn size(text: &str) -> Option<u64> {
    let bare = text.trim().replace('_', "").to_lowercase();
    let digits = bare.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(bare.len());
    let number = bare[..digits].parse::<f64>().ok()?;
    let unit = bare[digits..].trim();
    let short = unit.trim_end_matches("bytes").trim_end_matches('b').trim_end_matches('i');
    let power = if short.is_empty() { 0 } else { UNITS.iter().find(|x| x.0 == short)?.1 };
    Some((number * 1024_f64.powi(power as i32)) as u64)
}

/// Parses the size that a setting has.
pub(crate) fn parse_size(texts: &[String]) -> Result<u64, Invalid> {
    size(first_text(texts)).ok_or_else(|| Invalid {
        message: format!("`{}` is not a valid size", first_text(texts)),
        help: Some("expected a size such as 256 MiB or 1 GiB".into()),
    })
}

/// Parses `true` or `false`, or a synonym.
pub(crate) fn switch(texts: &mut [String]) -> Result<bool, Invalid> {
    choice(texts, &[("true", true), ("false", false)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_accepts_common_spellings() {
        let parse = |text: &str| parse_duration(&[text.into()]).map_err(|why| why.to_string());
        for (text, ms) in [
            ("5 s", 5000),
            ("5sec", 5000),
            ("1m30s", 90_000),
            ("500ms", 500),
            ("1.5s", 1500),
            (" 5 seconds", 5000),
            ("0", 0),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert!(parse("5S").is_err_and(|why| why.contains("such as 10s")));
        let why = parse("10").expect_err("no unit");
        assert!(why.contains("10s for seconds") && why.contains("10m for minutes"), "{why}");
    }

    #[test]
    fn numbers_and_keywords_are_canonicalised() {
        for (text, canonical) in
            [("2", "2"), ("0x2", "2"), ("1_000", "1000"), (" 8.5 ", "8.5"), ("0b11", "3")]
        {
            let mut texts = [text.to_owned()];
            assert!(number::<f64>(&mut texts, "a number").is_ok());
            assert_eq!(texts, [canonical]);
        }
        assert!(number::<u8>(&mut ["1,5".to_owned()], "a number").is_err());
        let modes = [("off", 0), ("permissive", 1), ("require", 2)];
        for (text, canonical) in [
            ("OFF", 0),
            ("no", 0),
            ("false", 0),
            ("Require", 2),
            ("yes", 2),
            ("on", 2),
            (" permissive ", 1),
        ] {
            assert_eq!(word(text, &modes).expect(text).1, canonical, "{text}");
        }
        assert!(word("", &modes).is_err() && word("true", &[("lan", 0)]).is_err());
    }

    #[test]
    fn names_match_regardless_of_case_and_separators() {
        assert!(
            same_name("data_dir", "Data-Dir")
                && same_name("data_dir", "dataDir")
                && !same_name("state.round", "state_round")
        );
    }

    #[test]
    fn size_accepts_common_spellings() {
        for (text, expected) in [
            ("256 MiB", 256 << 20),
            ("256MB", 256 << 20),
            ("1.5g", 3 << 29),
            ("1 GiB", 1 << 30),
            ("2097152", 2 << 20),
            ("2_097_152 bytes", 2 << 20),
            ("4096k", 4 << 20),
        ] {
            assert_eq!(size(text), Some(expected), "{text}");
        }
        for text in ["", "MiB", "much", "1 XiB", "-1 MiB", "1,5 GiB"] {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
