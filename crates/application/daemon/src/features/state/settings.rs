//! The `[state]` settings: gossip rounds, the failure detector and value schemas.

use crate::settings::Shape::{Number, Tables, Text, Word};
use crate::settings::value::{choice, number, parse_duration};
use crate::settings::{Invalid, Setting, Settings, invalid, schema};
use bruit::{Detector, Key, StateConfig};

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("state.detector", Word, |s, v| {
        choice(v, &DETECTORS).map(|x| s.edit::<StateConfig>().detector = x)
    })
    .flag("--state-detector", "DETECTOR")
    .default("swim")
    .takes("`swim`, `phi`, `both`")
    .help(
        "Failure detector for endpoint state: swim, phi, or both (SWIM decides, and phi is \
         computed for comparison). Must be the same on all nodes",
    ),
    Setting::new("state.phi_threshold", Number, |s, v| {
        number(v, "a number").and_then(|x| update(s, |state| state.threshold = x))
    })
    .default("8")
    .takes("0.1 to 100")
    .help(
        "Phi above which the phi detector marks a node unreachable. 8 corresponds to 18.4 mean \
         heartbeat intervals without a heartbeat",
    ),
    Setting::new("state.round", Text, |s, v| {
        parse_duration(v).and_then(|x| update(s, |state| state.every = x))
    })
    .default("1s")
    .takes("a duration of at least 10ms")
    .help("Interval between endpoint state gossip rounds"),
    Setting::new("state.peers", Number, |s, v| {
        number(v, "an integer").and_then(|x| update(s, |state| state.round.live = x))
    })
    .default("1")
    .takes("1 to 3")
    .help("Number of live nodes contacted in each gossip round"),
    Setting::new("state.spread", Word, |s, v| {
        choice(v, &SPREADS).map(|x| s.edit::<StateConfig>().spread = x)
    })
    .default("push")
    .takes("`push`, `none`")
    .help(
        "Whether a change is pushed to peers immediately (push), or spreads only through gossip \
         rounds (none)",
    ),
    Setting::new(
        "state.schema",
        Tables(&schema::tables(|s| schema::list(&s.get::<StateConfig>().schemas))),
        add_schema,
    )
    .takes("a table for each key, see below")
    .reloads(|s, new| s.edit::<StateConfig>().schemas = new.get::<StateConfig>().schemas.clone())
    .help("Schemas that restrict the values of endpoint state keys"),
];

/// The values of `state.detector`.
pub(super) const DETECTORS: [(&str, Detector); 3] =
    [("swim", Detector::Swim), ("phi", Detector::Phi), ("both", Detector::Both)];
/// The values of `state.spread`.
const SPREADS: [(&str, bool); 2] = [("push", true), ("none", false)];

/// The maximum number of schemas: one for each value that a node may have.
const MAX_SCHEMAS: usize = bruit::Endpoint::MAX_VALUES;

/// Applies `change` to the endpoint state settings, unless the result is out of range.
fn update(settings: &mut Settings, change: impl FnOnce(&mut StateConfig)) -> Result<(), Invalid> {
    let mut state = StateConfig::clone(&settings.get());
    change(&mut state);
    state.check().map_err(|bad| invalid(bad.to_string()))?;
    *settings.edit() = state;
    Ok(())
}

/// Adds a state schema. `texts` holds the key, such as `load` or `bucket/n_val`, followed by the
/// fields as `name=value`.
fn add_schema(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let (word, schema) = schema::parse(texts)?;
    let key = key(word)?;
    let schemas = &mut settings.edit::<StateConfig>().schemas;
    schemas.insert(key, schema);
    if schemas.len() > MAX_SCHEMAS {
        return Err(invalid(format!("too many schemas: a node has at most {MAX_SCHEMAS} keys")));
    }
    Ok(())
}

fn key(word: &str) -> Result<Key, Invalid> {
    let (namespace, name) =
        word.split_once('/').map_or((None, word), |(namespace, name)| (Some(namespace), name));
    let fits = |part: &str| (1..=Key::MAX).contains(&part.len());
    if !fits(name) || !namespace.is_none_or(fits) {
        return Err(invalid(format!(
            "invalid key `{word}`: the key and its namespace must each be 1 to {} bytes long",
            Key::MAX
        )));
    }
    Ok(namespace.map_or_else(|| Key::own(name), |namespace| Key::shared(namespace, name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_key_must_be_a_valid_state_key() {
        assert!(
            key("bucket/").is_err()
                && key("").is_err()
                && key("bucket/n_val").is_ok_and(|key| key.is_shared())
        );
    }
}
