//! The environment and standard input of a command, in the format of Serf's event handlers.

use super::members::Entry;
use crate::cli::MemberEvent;
use bruit_api::tags::Tags;
use std::ffi::OsString;

/// An event or query, as a command sees it.
pub(super) struct Trigger {
    /// The value of `SERF_EVENT`.
    pub(super) kind: &'static str,
    /// The name and Lamport time of a user event or query.
    named: Option<(String, u64)>,
    pub(super) input: Vec<u8>,
}

impl Trigger {
    /// The input has a line for each member: its name, IP address, role and tags, separated by
    /// tabs.
    pub(super) fn members(event: MemberEvent, members: &[Entry]) -> Trigger {
        let escape = |text: &str| text.replace('\t', "\\t").replace('\n', "\\n");
        let line = |Entry { name, ip, tags, .. }: &Entry| {
            let pairs: Vec<String> =
                tags.0.iter().map(|(key, value)| format!("{key}={value}")).collect();
            format!(
                "{}\t{ip}\t{}\t{}\n",
                escape(name),
                escape(role(tags)),
                escape(&pairs.join(","))
            )
        };
        Trigger {
            kind: event.as_str(),
            named: None,
            input: members.iter().map(line).collect::<String>().into_bytes(),
        }
    }

    pub(super) fn user(name: String, ltime: u64, payload: Vec<u8>) -> Trigger {
        Trigger::with_payload("user", name, ltime, payload)
    }

    pub(super) fn query(name: String, ltime: u64, payload: Vec<u8>) -> Trigger {
        Trigger::with_payload("query", name, ltime, payload)
    }

    /// The input is the payload. Unless it is empty, it ends with a newline, which the `read` of a
    /// shell needs.
    fn with_payload(kind: &'static str, name: String, ltime: u64, mut input: Vec<u8>) -> Trigger {
        if input.last().is_some_and(|last| *last != b'\n') {
            input.push(b'\n');
        }
        Trigger { kind, named: Some((name, ltime)), input }
    }

    /// Returns the name of a user event or query.
    pub(super) fn name(&self) -> Option<&str> {
        self.named.as_ref().map(|(name, _)| name.as_str())
    }

    /// Returns the variables for a run on the agent with this name and these tags.
    pub(super) fn environment(&self, node: &str, tags: &Tags) -> Vec<(OsString, OsString)> {
        let mut variables = Vec::new();
        let mut set = |name: &str, value: &str| variables.push((name.into(), value.into()));
        set("SERF_EVENT", self.kind);
        set("SERF_SELF_NAME", node);
        set("SERF_SELF_ROLE", role(tags));
        for (key, value) in tags.0.iter() {
            set(&tag_variable(key), value);
        }
        if let Some((name, ltime)) = &self.named {
            let is_query = self.kind == "query";
            set(if is_query { "SERF_QUERY_NAME" } else { "SERF_USER_EVENT" }, name);
            set(if is_query { "SERF_QUERY_LTIME" } else { "SERF_USER_LTIME" }, &ltime.to_string());
        }
        variables
    }
}

/// Formats the trigger like a term of a filter.
impl std::fmt::Display for Trigger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.name() {
            Some(name) => write!(f, "{}:{name}", self.kind),
            None => f.write_str(self.kind),
        }
    }
}

fn role(tags: &Tags) -> &str {
    tags.0.get("role").map_or("", String::as_str)
}

fn tag_variable(key: &str) -> String {
    let name: String = key
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' })
        .collect();
    format!("SERF_TAG_{name}")
}
