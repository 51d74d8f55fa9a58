//! Deleting all keys under a prefix.

use super::{Ack, Database, InvalidWrite, MAX_CHANGES, Refused, Write};
use crate::types::error::CallError;
use bruit_stacks::kv::Kv;
use std::time::Duration;

/// The keys that [`Database::delete_prefix`] deletes, and what it waits for. A `&str` converts into
/// one.
#[derive(Clone, Debug)]
#[must_use = "nothing is deleted until this is passed to `Database::delete_prefix`"]
pub struct DeletePrefix {
    /// `None` selects every key.
    prefix: Option<String>,
    after: Option<String>,
    limit: usize,
    ack: Option<Ack>,
}

impl DeletePrefix {
    /// The keys that start with `prefix`. An empty prefix is refused with
    /// [`InvalidWrite::EmptyPrefix`].
    pub fn new(prefix: impl Into<String>) -> DeletePrefix {
        DeletePrefix { prefix: Some(prefix.into()), ..DeletePrefix::all() }
    }

    /// Every key, including the shared keys of endpoint state.
    pub fn all() -> DeletePrefix {
        DeletePrefix { prefix: None, after: None, limit: usize::MAX, ack: None }
    }

    /// Waits up to `within` for each batch until `nodes` nodes, including this one, have stored it.
    pub fn wait_for_acks(self, nodes: u32, within: Duration) -> DeletePrefix {
        DeletePrefix { ack: Some(Ack { nodes, within }), ..self }
    }

    /// Stops after `keys` keys, at least one. [`Deleted::next`] then holds the key after which to
    /// continue.
    pub fn limit(self, keys: usize) -> DeletePrefix {
        DeletePrefix { limit: keys.max(1), ..self }
    }

    /// Deletes only keys that sort after `key`.
    pub fn after(self, key: impl Into<String>) -> DeletePrefix {
        DeletePrefix { after: Some(key.into()), ..self }
    }
}

impl From<&str> for DeletePrefix {
    fn from(prefix: &str) -> DeletePrefix {
        DeletePrefix::new(prefix)
    }
}

/// The result of [`Database::delete_prefix`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deleted {
    /// The number of keys deleted. It includes a key that expired or was deleted by another caller
    /// at the same moment.
    pub keys: usize,
    /// The key to pass to [`DeletePrefix::after`] if the limit was reached and more keys match.
    pub next: Option<String>,
}

/// [`Database::delete_prefix`] stopped early. Calling it again deletes the remaining keys.
#[derive(Debug, thiserror::Error)]
#[error("deleting by prefix stopped after {deleted} keys")]
#[non_exhaustive]
pub struct DeleteError {
    /// The number of keys deleted, including a last batch that failed with
    /// [`CallError::TooFewAcks`].
    pub deleted: usize,
    /// The error that stopped the deletion.
    pub source: CallError,
}

impl Database<'_> {
    /// Deletes the keys under a prefix, in key order and in batches of up to [`MAX_CHANGES`]. Each
    /// batch is atomic on this node; the entire operation is not. A key that is written meanwhile,
    /// or that this node has not received yet, may remain. The keys that the ring reserves are
    /// skipped.
    ///
    /// ```no_run
    /// # async fn example(node: bruit::Node) -> Result<(), bruit::kv::DeleteError> {
    /// let deleted = node.kv().delete_prefix("sessions/").await?;
    /// println!("{} keys deleted", deleted.keys);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Stops at the first batch that fails as described at [`write`](Database::write). No matching
    /// key is not an error.
    ///
    /// # Cancel safety
    /// Some batches may have been deleted.
    pub async fn delete_prefix(
        &self,
        which: impl Into<DeletePrefix>,
    ) -> Result<Deleted, DeleteError> {
        let mut deleted = 0;
        match self.delete_batches(which.into(), &mut deleted).await {
            Ok(next) => Ok(Deleted { keys: deleted, next }),
            Err(source) => Err(DeleteError { deleted, source }),
        }
    }

    /// Counts into `deleted`, and returns the key after which to continue.
    async fn delete_batches(
        &self,
        which: DeletePrefix,
        deleted: &mut usize,
    ) -> Result<Option<String>, CallError> {
        let DeletePrefix { prefix, mut after, limit, ack } = which;
        if prefix.as_deref() == Some("") {
            return Err(InvalidWrite::EmptyPrefix.into());
        }
        loop {
            let prefix = prefix.clone().unwrap_or_default();
            let size = MAX_CHANGES.min(limit - *deleted);
            let scan = move |kv: &Kv| {
                kv.store().check_readable()?;
                let mut rows = kv
                    .table()
                    .scan(&prefix, after.as_deref())
                    .filter(|row| !bruit_stacks::Stack::is_reserved_in_kv(row.key()));
                let keys: Vec<String> =
                    rows.by_ref().take(size).map(|row| row.key().to_owned()).collect();
                Ok::<_, Refused>((keys, rows.next().is_some()))
            };
            let (keys, more) = self.inspect(scan).await??;
            let Some(last) = keys.last().cloned() else { return Ok(None) };
            let count = keys.len();
            let mut write = keys.into_iter().fold(Write::new(), Write::delete_if_exists);
            if let Some(Ack { nodes, within }) = ack {
                write = write.wait_for_acks(nodes, within);
            }
            let outcome = self.write(write).await;
            if matches!(outcome, Ok(_) | Err(CallError::TooFewAcks { .. })) {
                *deleted += count;
            }
            outcome?;
            if !more || *deleted == limit {
                return Ok(more.then_some(last));
            }
            after = Some(last);
        }
    }
}
