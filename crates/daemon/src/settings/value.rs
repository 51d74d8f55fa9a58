//! Words, numbers and times, as people type them. Each reader leaves the text as settings write it.

use super::fault::{Invalid, invalid, nearest};
use std::str::FromStr;
use std::time::Duration;

/// What is said with a switch in mind, and the words of ours that mean it.
const SWITCHES: [(&[&str], &[&str]); 2] =
    [(&["false", "no", "off", "none"], &["off", "none"]), (&["true", "yes", "on"], &["require", "push", "ready"])];

pub(super) fn only(texts: &[String]) -> &str {
    texts.first().map_or("", String::as_str)
}

/// Whether two names are one: letter case, dashes and underscores do not count.
pub(super) fn same(a: &str, b: &str) -> bool {
    let bare = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    bare(a) == bare(b)
}

/// A tag as one text, which [`tag_of`] takes apart: `name=value`, as flags say it. Only a file can name one with `=`.
pub(super) fn tag(name: &str, value: &str) -> String {
    if name.contains('=') { format!("\0{name}\0{value}") } else { format!("{name}={value}") }
}

/// Name and value of a tag.
pub(super) fn tag_of(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('\0').map_or_else(|| text.split_once('='), |text| text.split_once('\0'))
}

/// One of some words.
pub(super) fn choice<T: Copy>(texts: &mut [String], choices: &[(&'static str, T)]) -> Result<T, Invalid> {
    let found = word(only(texts), choices)?;
    texts.iter_mut().take(1).for_each(|text| *text = found.0.into());
    Ok(found.1)
}

pub(super) fn word<T: Copy>(text: &str, choices: &[(&'static str, T)]) -> Result<(&'static str, T), Invalid> {
    let said = text.trim().to_lowercase();
    let find = |word: &str| choices.iter().find(|x| x.0 == word).copied();
    let switch = || SWITCHES.iter().filter(|x| x.0.contains(&said.as_str())).find_map(|x| x.1.iter().find_map(|word| find(word)));
    find(&said).or_else(switch).ok_or_else(|| {
        let all: Vec<String> = choices.iter().map(|x| format!("`{}`", x.0)).collect();
        let help = nearest(&said, choices.iter().map(|x| x.0)).map(|near| format!("did you mean `{near}`?"));
        Invalid { message: format!("`{text}` is none of {}", all.join(", ")), help }
    })
}

/// A number, also one that is written as in TOML: `1_000`, `0x2`.
pub(super) fn number<T: FromStr>(texts: &mut [String], what: &str) -> Result<T, Invalid> {
    let plain = digits(only(texts));
    let number = plain.parse().map_err(|_| invalid(format!("`{}` is not {what}", only(texts))))?;
    texts.iter_mut().take(1).for_each(|text| *text = plain.clone());
    Ok(number)
}

/// The digits of a number as Rust reads them.
pub(crate) fn digits(text: &str) -> String {
    let bare = text.trim().replace('_', "");
    let of = |prefix, radix| i64::from_str_radix(bare.strip_prefix(prefix)?, radix).ok();
    let found = of("0x", 16).or_else(|| of("0o", 8)).or_else(|| of("0b", 2));
    found.map_or(bare, |number| number.to_string())
}

/// A length of time, with its unit.
pub(crate) fn span(texts: &mut [String]) -> Result<Duration, Invalid> {
    let said = only(texts).trim().to_owned();
    // As it stands first: of the units only `M`, a month, is told from another one by its case.
    let (span, text) = match humantime::parse_duration(&said) {
        Ok(span) => (span, said),
        Err(why) => match humantime::parse_duration(&said.to_lowercase()) {
            Ok(span) => (span, said.to_lowercase()),
            Err(_) => {
                let help = match said.parse::<f64>() {
                    Ok(_) => format!("say the unit: {said}s are seconds, {said}ms thousandths of one, {said}m minutes"),
                    Err(_) => "write it as in 10s or 1m".into(),
                };
                return Err(Invalid { message: format!("`{said}`: {why}"), help: Some(help) });
            }
        },
    };
    texts.iter_mut().take(1).for_each(|said| *said = text.clone());
    Ok(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_spelled_in_many_ways() {
        for (text, ms, kept) in [
            ("5 s", 5000, "5 s"),
            ("5sec", 5000, "5sec"),
            ("1m30s", 90_000, "1m30s"),
            ("500ms", 500, "500ms"),
            ("1.5s", 1500, "1.5s"),
            (" 5 Seconds", 5000, "5 seconds"),
            ("5S", 5000, "5s"),
            ("0", 0, "0"),
        ] {
            let mut texts = [text.to_owned()];
            assert_eq!(span(&mut texts).unwrap_or_else(|e| panic!("{text}: {e}")), Duration::from_millis(ms), "{text}");
            assert_eq!(texts, [kept]);
        }
        let why = span(&mut ["10".to_owned()]).expect_err("no unit").to_string();
        assert!(why.contains("10s are seconds") && why.contains("10m minutes"), "{why}");
    }

    #[test]
    fn numbers_and_words_are_left_as_settings_write_them() {
        for (text, is) in [("2", "2"), ("0x2", "2"), ("1_000", "1000"), (" 8.5 ", "8.5"), ("0b11", "3")] {
            let mut texts = [text.to_owned()];
            assert!(number::<f64>(&mut texts, "a number").is_ok());
            assert_eq!(texts, [is]);
        }
        assert!(number::<u8>(&mut ["1,5".to_owned()], "a number").is_err());
        let seals = [("off", 0), ("permissive", 1), ("require", 2)];
        for (text, is) in [("OFF", 0), ("no", 0), ("false", 0), ("Require", 2), ("yes", 2), ("on", 2), (" permissive ", 1)] {
            assert_eq!(word(text, &seals).expect(text).1, is, "{text}");
        }
        assert!(word("", &seals).is_err() && word("true", &[("lan", 0)]).is_err());
    }

    #[test]
    fn names_are_one_in_every_spelling() {
        assert!(same("data_dir", "Data-Dir") && same("data_dir", "dataDir") && !same("state.round", "state_round"));
    }
}
