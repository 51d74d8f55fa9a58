//! Scopes: what a bearer token may do, and what each route requires.
//!
//! A route declares its scope in its feature's `operations`. The declaration becomes the `security`
//! of the operation in [`OPENAPI`], which is where the agent's router reads it.

use crate::OPENAPI;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

/// The declaration of a route whose handler checks each key that it writes against the token's
/// prefixes.
pub(crate) const PER_KEY: &str = "write:kv:{key}";
/// The same for the keys and prefixes that a handler reads.
pub(crate) const READ_PER_KEY: &str = "read:kv:{key}";

/// The start of the comment with which the agent ends an event stream that is no longer allowed.
/// The reason follows it.
pub const STREAM_DENIED: &str = ": denied: ";

/// A permission that a token has, or that a request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// `read`: all cluster data, and the metrics.
    Read,
    /// `read:kv:PREFIX`: the keys that start with the prefix. `read:kv` is the empty prefix.
    ReadKv(String),
    /// `write`: the four scopes below.
    Write,
    /// `write:kv:PREFIX`: the keys that start with the prefix. `write:kv` is the empty prefix.
    WriteKv(String),
    /// `write:state`: the agent's own keys of endpoint state, and its gauges.
    WriteState,
    /// `write:services`: the agent's services.
    WriteServices,
    /// `write:counters`: taking from and adding to any counter.
    WriteCounters,
    /// `execute`: the two scopes below, and pings.
    Execute,
    /// `execute:events`: sending events.
    ExecuteEvents,
    /// `execute:queries`: asking and answering queries.
    ExecuteQueries,
    /// `admin`: everything.
    Admin,
    /// `admin:tags`: the agent's tags. They select the events and queries that it receives, so
    /// `write` does not include this scope.
    AdminTags,
}

impl Scope {
    /// Every scope that has no prefix.
    pub const ALL: [Scope; 12] = [
        Scope::Read,
        Scope::ReadKv(String::new()),
        Scope::Write,
        Scope::WriteKv(String::new()),
        Scope::WriteState,
        Scope::WriteServices,
        Scope::WriteCounters,
        Scope::Execute,
        Scope::ExecuteEvents,
        Scope::ExecuteQueries,
        Scope::Admin,
        Scope::AdminTags,
    ];

    /// Returns whether a token with this scope also has `other`.
    pub fn includes(&self, other: &Scope) -> bool {
        match (self, other) {
            (Scope::Admin, _)
            | (Scope::Read, Scope::ReadKv(_))
            | (Scope::Write, Scope::WriteKv(_) | Scope::WriteState | Scope::WriteServices)
            | (Scope::Write, Scope::WriteCounters)
            | (Scope::Execute, Scope::ExecuteEvents | Scope::ExecuteQueries) => true,
            (Scope::ReadKv(prefix), Scope::ReadKv(key))
            | (Scope::WriteKv(prefix), Scope::WriteKv(key)) => key.starts_with(prefix),
            _ => self == other,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scope::Read => "read",
            Scope::ReadKv(prefix) if prefix.is_empty() => "read:kv",
            Scope::ReadKv(prefix) => return write!(f, "read:kv:{prefix}"),
            Scope::Write => "write",
            Scope::WriteKv(prefix) if prefix.is_empty() => "write:kv",
            Scope::WriteKv(prefix) => return write!(f, "write:kv:{prefix}"),
            Scope::WriteState => "write:state",
            Scope::WriteServices => "write:services",
            Scope::WriteCounters => "write:counters",
            Scope::Execute => "execute",
            Scope::ExecuteEvents => "execute:events",
            Scope::ExecuteQueries => "execute:queries",
            Scope::Admin => "admin",
            Scope::AdminTags => "admin:tags",
        })
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Scope, String> {
        let with_prefix: fn(String) -> Scope =
            if text.starts_with("read:") { Scope::ReadKv } else { Scope::WriteKv };
        let all_keys = with_prefix(String::new());
        match text.strip_prefix(&format!("{all_keys}:")) {
            // Most likely an unset variable in a template, which must not grant every key.
            Some("") => Err(format!(
                "the scope `{text}` has an empty prefix: write `{all_keys}` for all keys"
            )),
            Some(prefix) if prefix.ends_with('*') => Err(format!(
                "the scope `{text}` ends with `*`, but a prefix is not a pattern: remove the `*`"
            )),
            Some(prefix) => Ok(with_prefix(prefix.into())),
            None => {
                Scope::ALL.into_iter().find(|scope| scope.to_string() == text).ok_or_else(|| {
                    let known = Scope::ALL.map(|scope| scope.to_string()).join(", ");
                    format!(
                        "unknown scope `{text}`: expected one of {known}, read:kv:PREFIX or \
                         write:kv:PREFIX"
                    )
                })
            }
        }
    }
}

/// What a route requires of a caller once tokens are configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing: the route carries no cluster data.
    Public,
    /// A token with this scope.
    Scope(Scope),
    /// A token that has this scope, which is for all keys, for at least some of them. The handler
    /// checks each key.
    PerKey(Scope),
}

/// The part of the OpenAPI document that declares the scopes.
#[derive(Deserialize)]
struct Document {
    paths: BTreeMap<String, BTreeMap<String, Declaration>>,
}

#[derive(Deserialize)]
struct Declaration {
    security: Option<Vec<Security>>,
}

#[derive(Deserialize)]
struct Security {
    bearer: [String; 1],
}

impl Declaration {
    fn requirement(&self) -> Option<Requirement> {
        match self.security.as_deref()? {
            [] => Some(Requirement::Public),
            [Security { bearer: [scope] }] if [PER_KEY, READ_PER_KEY].contains(&&**scope) => {
                scope.trim_end_matches(":{key}").parse().ok().map(Requirement::PerKey)
            }
            [Security { bearer: [scope] }] => scope.parse().ok().map(Requirement::Scope),
            _ => None,
        }
    }
}

static DOCUMENT: LazyLock<Document> =
    LazyLock::new(|| serde_json::from_str(OPENAPI).expect("the document is OpenAPI"));

impl Requirement {
    /// Returns what a route requires, or `None` if it declares nothing. `route` is the router's
    /// pattern, such as `/v1/kv/{*key}`.
    pub fn of(method: &str, route: &str) -> Option<Requirement> {
        let method = if method == "HEAD" { "get".into() } else { method.to_ascii_lowercase() };
        DOCUMENT.paths.get(&route.replace("{*", "{"))?.get(&method)?.requirement()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn includes(held: &str, needed: &str) -> bool {
        held.parse::<Scope>().unwrap().includes(&needed.parse().unwrap())
    }

    #[test]
    fn scope_includes_only_those_below_it() {
        for (held, needed) in [
            ("admin", "read"),
            ("admin", "admin:tags"),
            ("read", "read:kv"),
            ("read:kv:a/", "read:kv:a/b"),
            ("write", "write:kv:a"),
            ("write:kv", "write:kv:a"),
            ("write:kv:a/", "write:kv:a/b"),
        ] {
            assert!(includes(held, needed) && !includes(needed, held), "{held} {needed}");
        }
        for (one, other) in [
            ("write", "read"),
            ("write:kv:a/", "read:kv:a/"),
            ("read:kv:a/", "read:kv:ab"),
            ("write", "admin:tags"),
            ("execute", "write"),
            ("write:state", "write:kv:state/"),
            ("write:kv:a/", "write:kv:ab"),
        ] {
            assert!(!includes(one, other) && !includes(other, one), "{one} {other}");
        }
    }

    #[test]
    fn misspelt_scope_is_refused() {
        for text in
            ["", "reed", "Read", "write:", "write:kv:", "write:kv:app/*", "write:app/", "read:kv:"]
        {
            assert!(text.parse::<Scope>().is_err(), "{text}");
        }
    }
}
