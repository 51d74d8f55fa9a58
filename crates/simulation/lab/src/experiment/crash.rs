use super::Share;
use std::fmt;
use std::str::FromStr;

/// A permanent crash that is injected into an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// A fraction of the nodes crashes after a cycle. Written as `20%@5`.
    Nodes {
        /// The fraction in parts per million, rounded down to a whole number of nodes. At least one
        /// node survives.
        ppm: u32,
        /// The cycle after which the nodes crash; 0 means before the first cycle.
        after: u64,
    },
    /// The origin crashes after a fraction of the copies of the item that it would otherwise send.
    /// Written as `root@50%`.
    Root {
        /// The fraction of the copies that are sent, in parts per million, rounded down to a whole
        /// number of copies.
        ppm: u32,
    },
}

impl FromStr for Crash {
    type Err = String;

    fn from_str(text: &str) -> Result<Crash, String> {
        let invalid_value = || {
            "expected a percentage of nodes and a cycle (20%@5), or root and a percentage of its \
             sends (root@50%)"
                .to_owned()
        };
        let (target, when) = text.split_once('@').ok_or_else(invalid_value)?;
        if target == "root" {
            return when.parse().map(|Share(ppm)| Crash::Root { ppm });
        }
        let Share(ppm) = target.parse()?;
        let after = when.parse().map_err(|_| invalid_value())?;
        Ok(Crash::Nodes { ppm, after })
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Crash::Nodes { ppm, after } => write!(f, "{}@{after}", Share(*ppm)),
            Crash::Root { ppm } => write!(f, "root@{}", Share(*ppm)),
        }
    }
}
