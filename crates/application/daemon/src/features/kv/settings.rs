//! The `[kv]` settings: the size limit of the key-value store.

use crate::settings::Shape::Text;
use crate::settings::value::{first_text, parse_size};
use crate::settings::{Fault, Invalid, Setting, Settings, Values, invalid};
use bruit::Membership;
use bruit::kv::{Config, max_for_memory, memory_for_max};

pub(super) const SETTINGS: &[Setting] = &[Setting::new("kv.max", Text, max)
    .flag("--kv-max", "SIZE")
    .default("256 MiB")
    .takes("a size of at least 1 MiB")
    .help("Memory limit of the key-value store, such as 512MiB. Must be the same on all nodes")];

fn max(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let max = parse_size(texts)?;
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
}
