//! One node that is watched.

use bruit::Node;
use std::net::SocketAddr;

/// What is the matter with a watched node, by our own hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// Nothing.
    Freely,
    /// It stands still.
    Paused,
    /// It is cut off from some others.
    Cut,
    /// It has ended.
    Stopped,
}

impl Runs {
    /// As the page names it.
    pub fn word(self) -> &'static str {
        match self {
            Runs::Freely => "runs",
            Runs::Paused => "paused",
            Runs::Cut => "cut",
            Runs::Stopped => "stopped",
        }
    }
}

/// A node that is watched.
#[derive(Clone, Debug)]
pub struct Watched {
    /// Its name.
    pub name: String,
    /// Where it is bound.
    pub address: SocketAddr,
    /// Its tag `zone`.
    pub(crate) zone: Option<String>,
    /// What was done to it.
    pub runs: Runs,
    pub(super) node: Option<Node>,
}

impl Watched {
    /// A node that has just started.
    pub fn running(node: &Node) -> Watched {
        let record = node.handle().record();
        Watched {
            name: node.name().into(),
            address: node.advertised().first().copied().unwrap_or_else(|| node.local_addr()),
            zone: record.tags().get("zone").map(str::to_owned),
            runs: Runs::Freely,
            node: Some(node.clone()),
        }
    }

    /// The node, if it answers what it is asked.
    pub fn asked(&self) -> Option<&Node> {
        self.node.as_ref().filter(|_| self.runs != Runs::Paused)
    }

    pub(super) fn key(&self) -> Name {
        Name::of(&self.name)
    }
}

/// A name in the order in which people count: n2 before n10.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    stem: String,
    number: (usize, String),
}

impl Name {
    pub(super) fn of(name: &str) -> Name {
        let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        let (stem, number) = name.split_at(name.len() - digits);
        Name { stem: stem.into(), number: (digits, number.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_the_order_in_which_people_count() {
        let mut names = ["n10", "n2", "web", "n1", "a-3", "7"];
        names.sort_by_key(|name| Name::of(name));
        assert_eq!(names, ["7", "a-3", "n1", "n2", "n10", "web"]);
    }
}
