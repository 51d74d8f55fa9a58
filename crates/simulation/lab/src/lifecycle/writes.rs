//! The writes that clients make to the key-value store.

use bruit_kv::{Expected, Mutation, Table};
use std::time::Duration;

/// The key that the cluster's first client creates. A client that does not find it creates it
/// again.
pub(super) const SHARED_KEY: &str = "config";
const DELETED_KEY: &str = "obsolete";
/// The TTL of a [`Write::Session`].
pub(super) const SESSION_TTL: Duration = Duration::from_secs(60);

/// A put or delete. Each is made at most once in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Write {
    /// Creates [`SHARED_KEY`] in the new cluster, before the backup.
    Original,
    /// A put before the backup, which [`Write::Delete`] undoes.
    Obsolete,
    /// A delete after the backup.
    Delete,
    /// A put after the backup.
    Recent,
    /// A put on this node just before it stops.
    Last(u32),
    /// Creates [`SHARED_KEY`] on this node, in a second database.
    Rival(u32),
    /// Accompanies [`Write::Rival`], under a key that no other node writes.
    Unrivalled(u32),
    /// One of the puts that a fleet takes throughout its life.
    Numbered(u32),
    /// A put with a TTL.
    Session(u32),
    /// Deletes that session.
    Logout(u32),
    /// A put in the database of a machine image.
    SmokeTest,
    /// Deletes that put.
    CleanUp,
}

impl Write {
    pub(super) fn key(self) -> String {
        match self {
            Write::Original | Write::Rival(_) => SHARED_KEY.into(),
            Write::Obsolete | Write::Delete => DELETED_KEY.into(),
            Write::SmokeTest | Write::CleanUp => "smoke-test".into(),
            Write::Recent => "recent".into(),
            Write::Last(node) => format!("last/n{node}"),
            Write::Unrivalled(node) => format!("new/n{node}"),
            Write::Numbered(number) => format!("item/{number}"),
            Write::Session(number) | Write::Logout(number) => format!("session/{number}"),
        }
    }

    pub(super) fn value(self) -> Option<Vec<u8>> {
        (!matches!(self, Write::Delete | Write::Logout(_) | Write::CleanUp))
            .then(|| format!("{self:?}").into_bytes())
    }

    pub(super) fn mutation(self) -> Mutation {
        let only_if =
            matches!(self, Write::Original | Write::Rival(_)).then_some(Expected::Nothing);
        let ttl = matches!(self, Write::Session(_)).then_some(SESSION_TTL);
        Mutation { key: self.key(), value: self.value(), ttl, only_if }
    }

    /// Returns whether this is the last write of its key in `table`.
    pub(super) fn is_in(self, table: &Table) -> bool {
        table.last_write(&self.key()).is_some_and(|last| last.value == self.value())
    }

    /// Returns whether every replica must keep this write once it has it.
    pub(super) fn is_final(self) -> bool {
        matches!(
            self,
            Write::Original
                | Write::Delete
                | Write::Recent
                | Write::Last(_)
                | Write::Unrivalled(_)
                | Write::Numbered(_)
        )
    }
}
