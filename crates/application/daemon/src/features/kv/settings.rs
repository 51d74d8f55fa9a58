//! The `[kv]` settings: the size limit of the key-value store.

use crate::settings::Shape::Text;
use crate::settings::value::first_text;
use crate::settings::{Fault, Invalid, Setting, Settings, Values, invalid};
use bruit::Membership;
use bruit::kv::{Config, max_for_memory, memory_for_max};

pub(super) const SETTINGS: &[Setting] = &[Setting::new("kv.max", Text, max)
    .flag("--kv-max", "SIZE")
    .default("256 MiB")
    .takes("a size of at least 1 MiB")
    .help("Memory limit of the key-value store, such as 512MiB. Must be the same on all nodes")];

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

fn max(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let help = || Some("expected a size such as 256 MiB or 1 GiB".into());
    let max = size(first_text(texts)).ok_or_else(|| Invalid {
        message: format!("`{}` is not a valid size", first_text(texts)),
        help: help(),
    })?;
    let kv = Config { max, ..Config::clone(&settings.get()) };
    kv.check().map_err(|bad| invalid(format!("`{}`: {bad}", first_text(texts))))?;
    *settings.edit() = kv;
    Ok(())
}

/// Returns a warning if `kv.max` does not fit into memory. It is not an error, as the default must
/// work in a small container.
pub(super) fn exceeds_memory(settings: &Settings, values: &Values) -> Option<Fault> {
    if settings.membership == Membership::Partial {
        return None;
    }
    let limit = settings.memory_limit.as_ref()?;
    let value = &values.iter().find(|(setting, _)| setting.name == "kv.max")?.1;
    let fits = max_for_memory(limit.bytes) >> 20;
    let needed = memory_for_max(settings.get::<Config>().max);
    (needed > limit.bytes).then(|| Fault {
        message: format!(
            "kv.max is {}, but {limit} allows only {fits} MiB of data, and writes beyond that are \
             refused",
            first_text(&value.texts)
        ),
        at: value.at.clone(),
        help: Some(format!(
            "give the agent {} MiB of memory, or set kv.max to {fits} MiB on all nodes",
            needed.div_ceil(1 << 20)
        )),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_limit::MemoryLimit;
    use crate::settings::defaults;

    #[test]
    fn oversized_limit_warns_with_values_that_fit() {
        let warning = |memory_mib: u64, max_mib: u64| {
            let mut settings = Settings::default();
            settings.edit::<Config>().max = max_mib << 20;
            settings.memory_limit =
                Some(MemoryLimit { bytes: memory_mib << 20, file: Some("memory.max".into()) });
            exceeds_memory(&settings, &defaults())
        };
        let Fault { message, help, .. } = warning(128, 256).unwrap();
        assert!(message.contains(
            "kv.max is 256 MiB, but the cgroup's memory limit of 128 MiB (memory.max) allows only \
             46 MiB"
        ));
        assert_eq!(
            help.unwrap(),
            "give the agent 593 MiB of memory, or set kv.max to 46 MiB on all nodes"
        );
        assert!(
            warning(593, 256).is_none() && warning(128, 46).is_none() && warning(128, 47).is_some()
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
