//! The `[aggregate]` settings: standing queries, and schemas for the local node's gauges.

use crate::settings::Shape::{List, Tables};
use crate::settings::{Invalid, Setting, Settings, invalid, schema};
use bruit::stacks::aggregate::{MAX_GAUGES, MAX_STANDING_QUERIES};
use bruit::{AggregateConfig, AggregateQuery, Profile, Schema};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("aggregate.keep", List, keep)
        .takes("up to 32 gauge names")
        .reloads(|s, new| {
            s.edit::<AggregateSettings>().keep = new.get::<AggregateSettings>().keep.clone()
        })
        .help(
            "Gauges that are aggregated across the cluster every second and exported in `/metrics`",
        ),
    Setting::new(
        "aggregate.schema",
        Tables(&schema::tables(|s| schema::list(&s.get::<AggregateSettings>().schemas))),
        schema,
    )
    .takes("a table for each gauge, see below")
    .reloads(|s, new| {
        s.edit::<AggregateSettings>().schemas = new.get::<AggregateSettings>().schemas.clone()
    })
    .help("Schemas that restrict the values of this node's gauges"),
];

/// The parsed `[aggregate]` table.
#[derive(Clone, Debug, Default)]
pub(crate) struct AggregateSettings {
    /// The gauges that are aggregated every second.
    pub(crate) keep: Vec<String>,
    pub(crate) schemas: BTreeMap<Arc<str>, Schema>,
}

impl AggregateSettings {
    /// Returns the aggregation protocol's configuration for a network profile.
    pub(crate) fn config(&self, profile: Profile) -> AggregateConfig {
        let config =
            AggregateConfig { schemas: self.schemas.clone(), ..AggregateConfig::default() };
        match profile {
            // Do not retry while a response is still in flight, which takes 100 ms each way.
            Profile::Wan => AggregateConfig { again: Duration::from_millis(200), ..config },
            Profile::Lan | Profile::Local => config,
        }
    }
}

/// Checks that `name` is a valid gauge name.
fn check_name(name: &str) -> Result<(), Invalid> {
    AggregateQuery::of(name).map(drop).map_err(|why| invalid(why.to_string()))
}

fn keep(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    texts.iter().try_for_each(|name| check_name(name))?;
    texts.sort();
    texts.dedup();
    if texts.len() > MAX_STANDING_QUERIES {
        return Err(invalid(format!(
            "{} gauges are listed, but a cluster runs at most {MAX_STANDING_QUERIES} standing \
             queries",
            texts.len()
        )));
    }
    settings.edit::<AggregateSettings>().keep.clone_from(texts);
    Ok(())
}

/// Adds a gauge schema. `texts` holds the gauge name, followed by the schema's fields as
/// `name=value`.
fn schema(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let (name, schema) = schema::parse(texts)?;
    check_name(name)?;
    if !matches!(schema, Schema::F64 { .. } | Schema::Int { .. }) {
        let help = Some("use type = \"f64\" or type = \"int\"".into());
        return Err(Invalid {
            message: format!("invalid schema for `{name}`: a gauge must be numeric"),
            help,
        });
    }
    let schemas = &mut settings.edit::<AggregateSettings>().schemas;
    schemas.insert(name.into(), schema);
    if schemas.len() > MAX_GAUGES {
        return Err(invalid(format!("too many schemas: a node has at most {MAX_GAUGES} gauges")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(items: &[&str]) -> Vec<String> {
        items.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn gauge_schema_must_be_numeric() {
        let parse = |items: &[&str]| {
            schema(&mut Settings::default(), &mut texts(items))
                .map_err(|invalid| invalid.to_string())
        };
        assert_eq!(parse(&["disk/free", "type=f64", "min=0"]), Ok(()));
        for (items, part) in [
            (&["mode", "type=enum", "values=on"][..], "must be numeric"),
            (&["two words", "type=f64"], "invalid gauge name"),
            (&["load"], "`type` is missing"),
        ] {
            let why = parse(items).expect_err("an invalid schema");
            assert!(why.contains(part), "{items:?}: {why}");
        }
    }

    #[test]
    fn keep_list_is_deduplicated_and_validated() {
        let (mut settings, mut names) = (Settings::default(), texts(&["load1", "disk", "load1"]));
        keep(&mut settings, &mut names).expect("names");
        assert_eq!(settings.get::<AggregateSettings>().keep, ["disk", "load1"]);
        assert!(keep(&mut settings, &mut texts(&["two words"])).is_err());
        assert!(keep(&mut settings, &mut (0..33).map(|i| format!("n{i}")).collect()).is_err());
    }
}
