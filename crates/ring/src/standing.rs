//! The status of a ring member.

use std::fmt;
use std::str::FromStr;

/// How a member takes part in the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// It owns nothing yet. Other members may send it the data of its future slots.
    Joining,
    /// It owns its slots.
    Ready,
    /// It owns its slots until it has handed them over.
    Leaving,
    /// It has handed its slots over and owns nothing.
    Left,
}

impl Standing {
    /// Stored commands refer to this order.
    pub(crate) const ALL: [Standing; 4] = [Standing::Joining, Standing::Ready, Standing::Leaving, Standing::Left];

    /// The name used in endpoint state and in the HTTP API.
    pub const fn name(self) -> &'static str {
        match self {
            Standing::Joining => "joining",
            Standing::Ready => "ready",
            Standing::Leaving => "leaving",
            Standing::Left => "left",
        }
    }

    /// Whether the member owns slots now.
    pub fn owns(self) -> bool {
        matches!(self, Standing::Ready | Standing::Leaving)
    }

    /// Whether the member owns slots once all planned joins and leaves have completed.
    pub fn stays(self) -> bool {
        matches!(self, Standing::Joining | Standing::Ready)
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The text is not the name of a [`Standing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unknown;

impl FromStr for Standing {
    type Err = Unknown;

    fn from_str(text: &str) -> Result<Standing, Unknown> {
        Standing::ALL.into_iter().find(|standing| standing.name() == text).ok_or(Unknown)
    }
}
