//! The regular expressions that select the agents of an event. Each agent applies them to itself.

use crate::features::consul::parameters::Parameters;
use bruit::service::Service;
use regex_lite::{Regex, RegexBuilder};
use serde::Serialize;

/// The limit on a compiled expression, about 1,000 states. Matching takes at most that many steps
/// for each character.
const MAX_COMPILED_BYTES: usize = 32 << 10;
/// No event has room for a longer expression.
pub(super) const MAX_FILTER_BYTES: usize = 1024;

/// An empty filter selects all agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Filters {
    #[serde(rename = "NodeFilter")]
    pub(super) node: String,
    #[serde(rename = "ServiceFilter")]
    pub(super) service: String,
    #[serde(rename = "TagFilter")]
    pub(super) tag: String,
}

impl Filters {
    pub(super) fn of(parameters: &Parameters) -> Filters {
        let get = |name| parameters.get(name).unwrap_or_default().to_owned();
        Filters { node: get("node"), service: get("service"), tag: get("tag") }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Filters::default()
    }

    pub(super) fn compile(&self) -> Result<Matcher, String> {
        if self.service.is_empty() && !self.tag.is_empty() {
            return Err("Cannot provide tag filter without service filter".into());
        }
        let one = |kind: &str, pattern: &str| {
            let regex = (!pattern.is_empty()).then(|| compile(pattern)).transpose();
            regex.map_err(|reason| format!("Invalid {kind} filter: {reason}"))
        };
        Ok(Matcher {
            node: one("node", &self.node)?,
            service: one("service", &self.service)?,
            tag: one("tag", &self.tag)?,
        })
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > MAX_FILTER_BYTES {
        return Err(format!("it exceeds the limit of {MAX_FILTER_BYTES} bytes"));
    }
    if pattern.contains("(?i") && !pattern.is_ascii() {
        return Err("only ASCII letters can be matched regardless of case".into());
    }
    let regex = RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).build();
    regex.map_err(|error| error.to_string())
}

pub(super) struct Matcher {
    node: Option<Regex>,
    service: Option<Regex>,
    tag: Option<Regex>,
}

impl Matcher {
    /// As in Consul, the service filter applies to the id of an instance, not to its name.
    pub(super) fn selects(&self, node: &str, instances: &[Service]) -> bool {
        let has_tag = |instance: &Service| {
            let tags = instance.tag_list();
            self.tag.as_ref().is_none_or(|regex| tags.iter().any(|tag| regex.is_match(tag)))
        };
        self.node.as_ref().is_none_or(|regex| regex.is_match(node))
            && self.service.as_ref().is_none_or(|regex| {
                instances.iter().any(|instance| regex.is_match(instance.id()) && has_tag(instance))
            })
    }
}
