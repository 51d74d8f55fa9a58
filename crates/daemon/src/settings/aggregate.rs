//! `[aggregate]`: which numbers are asked for all the time, and what this node's own may be.

use super::fault::{Invalid, invalid};
use super::{Settings, schema};
use bruit::stacks::aggregate::{MAX_KEPT, MAX_NUMBERS};
use bruit::{AggregateConfig, Profile, Question, Schema};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The table of settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Aggregate {
    /// Numbers that are asked for each second.
    pub(crate) keep: Vec<String>,
    pub(crate) schemas: BTreeMap<Arc<str>, Schema>,
}

impl Aggregate {
    /// As a node is told, in such a network.
    pub(crate) fn config(&self, profile: Profile) -> AggregateConfig {
        let config = AggregateConfig { schemas: self.schemas.clone(), ..AggregateConfig::default() };
        match profile {
            // An answer is not asked for again while it is on its way: 100 ms each.
            Profile::Wan => AggregateConfig { again: Duration::from_millis(200), ..config },
            Profile::Lan | Profile::Local => config,
        }
    }
}

/// Whether a number can be called so.
fn named(name: &str) -> Result<(), Invalid> {
    Question::of(name).map(drop).map_err(|why| invalid(why.to_string()))
}

pub(super) fn keep(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    texts.iter().try_for_each(|name| named(name))?;
    texts.sort();
    texts.dedup();
    if texts.len() > MAX_KEPT {
        return Err(invalid(format!("{} numbers; a cluster keeps at most {MAX_KEPT}", texts.len())));
    }
    settings.aggregate.keep.clone_from(texts);
    Ok(())
}

/// One more schema: the number's name, then its fields as `name=value`.
pub(super) fn schema(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let (name, schema) = schema::of(texts)?;
    named(name)?;
    if !matches!(schema, Schema::F64 { .. } | Schema::Int { .. }) {
        let help = Some("say type = \"f64\" or type = \"int\"".into());
        return Err(Invalid { message: format!("the schema of `{name}`: only numbers are added up"), help });
    }
    settings.aggregate.schemas.insert(name.into(), schema);
    if settings.aggregate.schemas.len() > MAX_NUMBERS {
        return Err(invalid(format!("more than {MAX_NUMBERS} schemas; a node has no more numbers than that")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(of: &[&str]) -> Vec<String> {
        of.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn only_numbers_have_schemas() {
        let said = |of: &[&str]| schema(&mut Settings::default(), &mut texts(of)).map_err(|invalid| invalid.to_string());
        assert_eq!(said(&["disk/free", "type=f64", "min=0"]), Ok(()));
        for (of, part) in [
            (&["mode", "type=enum", "values=on"][..], "only numbers are added up"),
            (&["two words", "type=f64"], "no name of a number"),
            (&["load"], "it has no type"),
        ] {
            let why = said(of).expect_err("it is none");
            assert!(why.contains(part), "{of:?}: {why}");
        }
    }

    #[test]
    fn what_is_kept_twice_is_kept_once() {
        let (mut settings, mut names) = (Settings::default(), texts(&["load1", "disk", "load1"]));
        keep(&mut settings, &mut names).expect("names");
        assert_eq!(settings.aggregate.keep, ["disk", "load1"]);
        assert!(keep(&mut settings, &mut texts(&["two words"])).is_err());
        assert!(keep(&mut settings, &mut (0..33).map(|i| format!("n{i}")).collect()).is_err());
    }
}
