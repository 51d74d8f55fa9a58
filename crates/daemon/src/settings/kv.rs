//! `[kv]`: how much the database may hold.

use super::Settings;
use super::fault::{Invalid, invalid};
use super::value::only;

/// Units of a size, in small letters, as powers of 1,024. Whoever writes `MB` means `MiB`, most often.
const UNITS: [(&str, u32); 4] = [("k", 1), ("m", 2), ("g", 3), ("t", 4)];

/// A number of bytes, as people write it: `256 MiB`, `1g`, `268435456`.
fn size(text: &str) -> Option<u64> {
    let bare = text.trim().replace('_', "").to_lowercase();
    let digits = bare.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(bare.len());
    let (number, unit) = (bare[..digits].parse::<f64>().ok()?, bare[digits..].trim());
    let short = unit.trim_end_matches("bytes").trim_end_matches('b').trim_end_matches('i');
    let power = if short.is_empty() { 0 } else { UNITS.iter().find(|x| x.0 == short)?.1 };
    Some((number * 1024_f64.powi(power as i32)) as u64)
}

pub(super) fn max(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let help = || Some("write it as in 256 MiB or 1 GiB".into());
    let max = size(only(texts)).ok_or_else(|| Invalid { message: format!("`{}` is no size", only(texts)), help: help() })?;
    let kv = bruit::kv::Config { max, ..settings.kv.clone() };
    kv.check().map_err(|bad| invalid(format!("`{}`: {bad}", only(texts))))?;
    settings.kv = kv;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_spelled_in_many_ways() {
        for (text, is) in [
            ("256 MiB", 256 << 20),
            ("256MB", 256 << 20),
            ("1.5g", 3 << 29),
            ("1 GiB", 1 << 30),
            ("2097152", 2 << 20),
            ("2_097_152 bytes", 2 << 20),
            ("4096k", 4 << 20),
        ] {
            assert_eq!(size(text), Some(is), "{text}");
        }
        for text in ["", "MiB", "much", "1 XiB", "-1 MiB", "1,5 GiB"] {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
