//! The filter that selects a handler's events, in the syntax of Serf.

use bruit::query::MAX_NAME;
use std::collections::BTreeSet;
use std::str::FromStr;

/// A change of the member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberEvent {
    Failed,
    Leave,
    Reap,
    Join,
    Update,
}

impl MemberEvent {
    /// All changes, in the order in which simultaneous ones are handled: an address is released
    /// before another member takes it.
    pub(crate) const ALL: [MemberEvent; 5] =
        [Self::Failed, Self::Leave, Self::Reap, Self::Join, Self::Update];

    /// Returns the name in a filter and in `SERF_EVENT`.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "member-failed",
            Self::Leave => "member-leave",
            Self::Reap => "member-reap",
            Self::Join => "member-join",
            Self::Update => "member-update",
        }
    }
}

/// A selection of user events or queries by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    all: bool,
    listed: BTreeSet<String>,
}

impl Names {
    /// Selects a name, or all names if it is empty.
    fn add(&mut self, name: &str) {
        if name.is_empty() {
            self.all = true;
        } else {
            self.listed.insert(name.into());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.all && self.listed.is_empty()
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.all || self.listed.contains(name)
    }

    /// Returns the selected names, or none if all are selected.
    pub(crate) fn listed(&self) -> Vec<String> {
        if self.all { Vec::new() } else { self.listed.iter().cloned().collect() }
    }
}

/// The events and queries that a handler receives.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventFilter {
    /// The filter as it was written.
    pub(crate) text: String,
    pub(crate) members: Vec<MemberEvent>,
    pub(crate) users: Names,
    pub(crate) queries: Names,
}

impl FromStr for EventFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<EventFilter, String> {
        let mut filter = EventFilter { text: text.into(), ..EventFilter::default() };
        for term in text.split(',').map(str::trim) {
            match term.split_once(':').unwrap_or((term, "")) {
                (_, name) if name.len() > MAX_NAME => {
                    return Err(format!(
                        "a name is {} bytes long, but the limit is {MAX_NAME}",
                        name.len()
                    ));
                }
                (kind @ ("user" | "query"), "*") => {
                    return Err(format!("names are not patterns: `{kind}` selects all names"));
                }
                ("user", name) => filter.users.add(name),
                ("query", name) => filter.queries.add(name),
                ("*", "") => {
                    filter.members.extend(MemberEvent::ALL);
                    filter.users.all = true;
                    filter.queries.all = true;
                }
                _ => {
                    let event = MemberEvent::ALL.into_iter().find(|event| event.as_str() == term);
                    filter.members.push(event.ok_or_else(|| unknown_type(term))?);
                }
            }
        }
        Ok(filter)
    }
}

fn unknown_type(term: &str) -> String {
    format!(
        "unknown event type {term:?}: expected member-join, member-leave, member-failed, \
         member-update, member-reap, user, user:NAME, query, query:NAME or a quoted '*'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_combined() {
        let filter: EventFilter = "member-join, user:app:deploy,query:a,query".parse().unwrap();
        assert_eq!(filter.members, [MemberEvent::Join]);
        assert!(filter.users.contains("app:deploy") && !filter.users.contains("app"));
        assert!(filter.queries.contains("b") && filter.queries.listed().is_empty());
    }

    #[test]
    fn mistakes_are_refused() {
        for text in [
            "",
            "user,",
            "deploy",
            "member-join:a",
            "user:*",
            "*:a",
            &format!("user:{}", "n".repeat(129)),
        ] {
            assert!(text.parse::<EventFilter>().is_err(), "{text}");
        }
    }
}
