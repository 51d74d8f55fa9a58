//! The writes that clients make to the key-value store.

use bruit_kv::{Expected, Mutation, SHARED_PREFIX, Table};
use std::time::Duration;

/// The key that the cluster's first client creates. A client that does not find it creates it
/// again.
pub(super) const SHARED_KEY: &str = "config";
const DELETED_KEY: &str = "obsolete";
/// The TTL of a [`Write::Session`].
pub(super) const SESSION_TTL: Duration = Duration::from_secs(60);
/// The namespace of the records that are shared keys of endpoint state.
pub(super) const NAMESPACE: &str = "records";
/// A TTL that outlasts every run.
const LONG_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// The TTL with which a record is made to expire.
const SHORT_TTL: Duration = Duration::from_secs(2);
/// The size of a [`Write::Large`], which is sent to each zone once.
const LARGE_SIZE: usize = 12_000;

/// How a [`Write::Record`] is put and removed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    /// It is written through endpoint state.
    Shared,
    /// Its values have [`LONG_TTL`].
    Leased,
    /// It is removed by a put with [`SHORT_TTL`].
    Expiring,
}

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
    /// A put whose value needs a stream.
    Large(u32),
    /// A put with a TTL.
    Session(u32),
    /// Deletes that session.
    Logout(u32),
    /// A put in the database of a machine image.
    SmokeTest,
    /// Deletes that put.
    CleanUp,
    /// A put in the database of an image that the operator merges.
    Imported(u32),
    /// A change of a key that even revisions put and odd ones remove. Each has a higher version
    /// than the one before.
    Record { number: u32, revision: u32 },
}

impl Write {
    fn kind(self) -> Kind {
        let Write::Record { number, .. } = self else { return Kind::Plain };
        [Kind::Plain, Kind::Shared, Kind::Leased, Kind::Expiring][number as usize % 4]
    }

    /// Returns the name in [`NAMESPACE`], if this is a write of a shared key.
    pub(super) fn shared_name(self) -> Option<String> {
        let Write::Record { number, .. } = self else { return None };
        (self.kind() == Kind::Shared).then(|| number.to_string())
    }

    /// Returns whether this write leaves a tombstone in place of an earlier value.
    pub(super) fn is_removal(self) -> bool {
        match self {
            Write::Record { revision, .. } => revision % 2 == 1,
            _ => matches!(self, Write::Delete | Write::Logout(_) | Write::CleanUp),
        }
    }

    pub(super) fn key(self) -> String {
        match self {
            Write::Original | Write::Rival(_) => SHARED_KEY.into(),
            Write::Obsolete | Write::Delete => DELETED_KEY.into(),
            Write::SmokeTest | Write::CleanUp => "smoke-test".into(),
            Write::Recent => "recent".into(),
            Write::Last(node) => format!("last/n{node}"),
            Write::Unrivalled(node) => format!("new/n{node}"),
            Write::Numbered(number) | Write::Large(number) => format!("item/{number}"),
            Write::Session(number) | Write::Logout(number) => format!("session/{number}"),
            Write::Imported(number) => format!("imported/{number}"),
            Write::Record { number, .. } if self.kind() == Kind::Shared => {
                format!("{SHARED_PREFIX}{NAMESPACE}/{number}")
            }
            Write::Record { number, .. } => format!("record/{number}"),
        }
    }

    pub(super) fn value(self) -> Option<Vec<u8>> {
        if let Write::Large(number) = self {
            return Some(vec![number as u8; LARGE_SIZE]);
        }
        (!self.is_removal() || self.kind() == Kind::Expiring)
            .then(|| format!("{self:?}").into_bytes())
    }

    pub(super) fn mutation(self) -> Mutation {
        let only_if =
            matches!(self, Write::Original | Write::Rival(_)).then_some(Expected::Nothing);
        let ttl = match self.kind() {
            Kind::Leased if !self.is_removal() => Some(LONG_TTL),
            Kind::Expiring if self.is_removal() => Some(SHORT_TTL),
            _ => matches!(self, Write::Session(_)).then_some(SESSION_TTL),
        };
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
                | Write::Large(_)
                | Write::Imported(_)
                | Write::Record { .. }
        )
    }
}
