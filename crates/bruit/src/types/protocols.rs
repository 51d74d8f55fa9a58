//! The settings, errors and records of the built-in protocols that appear in this crate's
//! signatures.
//!
//! A program needs them only to tune a protocol with [`Builder::config`](crate::Builder::config),
//! or to match the cause of a [`CallError`](crate::CallError) or [`StartError`](crate::StartError).

/// Membership and failure detection.
pub mod swim {
    pub use bruit_stacks::swim::{Config, Dialect, Order, Refused, SuspicionEnd};
}

/// User events.
pub mod events {
    pub use bruit_stacks::events::{BadConfig, BadFilter, Config, Refused, Trace, UserEvent};
}

/// The history of joins, leaves and removals.
pub mod history {
    pub use bruit_stacks::history::{Config, Refused};
}

/// Rumor mongering, for [`Spread::Rumor`](crate::Spread::Rumor).
pub mod rumor {
    pub use bruit_stacks::rumor::{Config, Exchange, Invalid, Stop};
}

/// Direct mail and spanning trees, for [`Spread::Mail`](crate::Spread::Mail) and
/// [`Spread::Tree`](crate::Spread::Tree).
pub mod multicast {
    pub use bruit_stacks::multicast::mail::{Ack, Config as MailConfig};
    pub use bruit_stacks::multicast::tree::Config as TreeConfig;
    pub use bruit_stacks::multicast::{Build, Pace, Repair, Root, Scope};
}

/// Endpoint state.
#[cfg(feature = "state")]
pub mod state {
    pub use bruit_stacks::state::{
        BadConfig, Breach, Delta, Digest, HeartBeat, Order, PhiDistribution, Refused, Round, Status,
    };
}

/// Aggregates.
#[cfg(feature = "aggregate")]
pub mod aggregate {
    pub use bruit_stacks::aggregate::Refused;
}

/// The anti-entropy of the key-value store, for [`kv::Config::repair`](crate::kv::Config::repair).
#[cfg(feature = "kv")]
pub mod antientropy {
    pub use bruit_stacks::kv::{Compare, Exchange, RepairConfig as Config};
}
