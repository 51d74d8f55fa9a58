//! The builder for a write, and how it is submitted.

use super::{
    Ack, Database, Durability, Expected, InvalidWrite, Refused, Version, Waiters, Written,
};
use crate::node::release::ReleaseOnDrop;
use crate::types::error::{CallError, Stopped};
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
use bruit_stacks::kv::{Accepted, MAX_CHANGES, Mutation, Row};
use bruit_stacks::state::Key;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// A batch of changes that this node applies atomically. Other nodes receive the keys one by one.
///
/// A condition such as [`only_if`](Write::only_if) applies to the change before it. In a write with
/// a single change it may also come first. A condition that cannot be applied fails the write with
/// an [`InvalidWrite`].
///
/// ```
/// use bruit::kv::{Expected, Write};
/// use std::time::Duration;
///
/// let write = Write::new()
///     .put("config/colour", "blue").only_if(Expected::Nothing)
///     .put_with_ttl("banner", "Back at noon", Duration::from_secs(3600))
///     .delete("config/color");
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "a write does nothing until it is passed to `Database::write`"]
pub struct Write {
    changes: Vec<Change>,
    /// Conditions that were given before the first change.
    leading: Vec<Condition>,
    ack: Option<Ack>,
}

/// The versions that a condition names, like the value of an HTTP `If-Match` header.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Versions {
    /// Every version.
    Any,
    /// The listed versions.
    OneOf(Vec<Version>),
}

impl Versions {
    /// Returns whether `version` is one of these versions.
    pub fn contains(&self, version: Version) -> bool {
        match self {
            Versions::Any => true,
            Versions::OneOf(versions) => versions.contains(&version),
        }
    }
}

#[derive(Clone, Debug)]
struct Change {
    key: String,
    /// `None` deletes the key.
    value: Option<Vec<u8>>,
    ttl: Option<Duration>,
    /// Whether a delete is skipped if the key has no value.
    optional: bool,
    conditions: Vec<Condition>,
}

#[derive(Clone, Debug)]
enum Condition {
    OnlyIf(Expected),
    IfMatch(Versions),
    IfNoneMatch(Versions),
}

impl Condition {
    fn method(&self) -> &'static str {
        match self {
            Condition::OnlyIf(_) => "only_if",
            Condition::IfMatch(_) => "if_match",
            Condition::IfNoneMatch(_) => "if_none_match",
        }
    }

    /// Whether it permits changing a key with the `current` version.
    fn permits(&self, current: Option<Version>) -> bool {
        match self {
            Condition::OnlyIf(Expected::Nothing) => current.is_none(),
            Condition::OnlyIf(Expected::Version(version)) => current == Some(*version),
            Condition::IfMatch(versions) => {
                current.is_some_and(|current| versions.contains(current))
            }
            Condition::IfNoneMatch(versions) => {
                !current.is_some_and(|current| versions.contains(current))
            }
        }
    }
}

impl Write {
    /// Creates an empty write.
    pub fn new() -> Write {
        Write::default()
    }

    fn change(mut self, change: Change) -> Write {
        self.changes.push(change);
        self
    }

    fn require(mut self, condition: Condition) -> Write {
        self.changes
            .last_mut()
            .map_or(&mut self.leading, |change| &mut change.conditions)
            .push(condition);
        self
    }

    /// Sets the value of a key.
    pub fn put(self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Write {
        self.change(Change::new(key.into(), Some(value.into())))
    }

    /// Sets the value of a key, which expires after `ttl`.
    #[doc(alias = "ttl", alias = "expire")]
    pub fn put_with_ttl(
        self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
        ttl: Duration,
    ) -> Write {
        self.change(Change { ttl: Some(ttl), ..Change::new(key.into(), Some(value.into())) })
    }

    /// Deletes a key. The write fails with [`Refused::Unknown`] if the key has no value.
    pub fn delete(self, key: impl Into<String>) -> Write {
        self.change(Change::new(key.into(), None))
    }

    /// Deletes a key if it has a value, and is skipped otherwise. A write in which every change is
    /// skipped returns `Version::default()` as its version and is stored on no node.
    pub fn delete_if_exists(self, key: impl Into<String>) -> Write {
        self.change(Change { optional: true, ..Change::new(key.into(), None) })
    }

    /// Requires that the key has the expected version, or no value; otherwise the write fails with
    /// [`Refused::Changed`]. Conditions are checked on this node only: another node may write the
    /// key concurrently, so this cannot serve as a lock.
    pub fn only_if(self, expected: Expected) -> Write {
        self.require(Condition::OnlyIf(expected))
    }

    /// Like [`only_if`](Write::only_if), but requires that the key has a value with one of these
    /// versions.
    pub fn if_match(self, versions: Versions) -> Write {
        self.require(Condition::IfMatch(versions))
    }

    /// Like [`only_if`](Write::only_if), but requires that the key has no value, or one with none
    /// of these versions.
    pub fn if_none_match(self, versions: Versions) -> Write {
        self.require(Condition::IfNoneMatch(versions))
    }

    /// Waits up to `within` until `nodes` nodes, including this one, have stored the entire write.
    /// A node with a data directory counts only the nodes that have one. Any other also counts
    /// memory, but needs as many disks as the members have, including dead and left ones.
    pub fn wait_for_acks(mut self, nodes: u32, within: Duration) -> Write {
        self.ack = Some(Ack { nodes, within });
        self
    }

    /// Validates the conditions, and attaches them to their changes.
    pub(crate) fn validate(mut self) -> Result<ValidWrite, InvalidWrite> {
        match (&mut self.changes[..], self.leading.first()) {
            ([only], _) => drop(only.conditions.splice(..0, self.leading)),
            ([_, _, ..], Some(condition)) => {
                return Err(InvalidWrite::AmbiguousOption(condition.method()));
            }
            _ => {}
        }
        for change in &self.changes {
            let mut conditions = change.expected();
            if conditions.next().is_some_and(|first| conditions.any(|other| other != first)) {
                return Err(InvalidWrite::ConflictingConditions(change.key.clone()));
            }
        }
        Ok(ValidWrite { changes: self.changes, ack: self.ack })
    }
}

/// A write whose conditions are consistent.
pub(crate) struct ValidWrite {
    changes: Vec<Change>,
    ack: Option<Ack>,
}

impl Change {
    fn new(key: String, value: Option<Vec<u8>>) -> Change {
        Change { key, value, ttl: None, optional: false, conditions: Vec::new() }
    }

    fn expected(&self) -> impl Iterator<Item = Expected> {
        self.conditions.iter().filter_map(|condition| {
            if let Condition::OnlyIf(expected) = condition { Some(*expected) } else { None }
        })
    }

    /// Reduces the conditions to the single one that the replica checks, given the key's `current`
    /// version. Leaving the refusal to the replica keeps its order of errors, and covers a value
    /// that expires in the same turn.
    fn condition(&self, current: Option<Version>) -> Option<Expected> {
        if !self.conditions.iter().all(|condition| condition.permits(current)) {
            let current = current.unwrap_or_default();
            let other = Version { by: PeerId(!current.by.0), ..current };
            return Some(Expected::Version(other));
        }
        let needs_value = !self.conditions.iter().all(|condition| condition.permits(None));
        if needs_value { current.map(Expected::Version) } else { None }
    }
}

/// Applies `changes` within one turn of the node. Returns `None` if all of them were skipped.
fn apply(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    changes: Vec<Change>,
    ack: Option<Ack>,
) -> Result<Option<Accepted>, CallError> {
    let kv = stack.kv().ok_or(CallError::NoKv)?;
    kv.store().check_readable()?;
    if !(1..=MAX_CHANGES).contains(&changes.len()) {
        return Err(Refused::TooMany(changes.len()).into());
    }
    let mut keys = BTreeSet::new();
    if let Some(repeated) = changes.iter().find(|change| !keys.insert(&change.key)) {
        return Err(Refused::Twice(repeated.key.clone()).into());
    }
    let mut mutations = Vec::new();
    let mut optional = Vec::new();
    for change in changes {
        let is_conditional = change.optional || !change.conditions.is_empty();
        let row = if is_conditional { kv.table().row(&change.key) } else { None };
        let current = row.map(Row::version);
        let ttl = change.ttl;
        let only_if = change.condition(current);
        if change.optional && current.is_none() && only_if.is_none() {
            continue;
        }
        optional.push(change.optional);
        mutations.push(Mutation { key: change.key, value: change.value, ttl, only_if });
    }
    while !mutations.is_empty() {
        let refused = match stack.write(cx, &mutations, ack).ok_or(CallError::NoKv)? {
            Ok(accepted) => return Ok(Some(accepted)),
            Err(refused) => refused,
        };
        // The replica expires values before it writes, so a key that was found above may be gone.
        let expired = mutations
            .iter()
            .position(|mutation| matches!(&refused, Refused::Unknown(key) if *key == mutation.key));
        let index = expired.filter(|index| optional[*index]).ok_or(refused)?;
        mutations.remove(index);
        optional.remove(index);
    }
    Ok(None)
}

/// A write that the replica has applied, and whose outcome it reports in a later turn.
pub(crate) struct PendingWrite {
    accepted: Accepted,
    wanted: u32,
    /// The nodes that have stored the write, and whether they suffice.
    pub(crate) outcome: oneshot::Receiver<(Durability, bool)>,
}

impl PendingWrite {
    pub(crate) fn result(
        &self,
        (durability, done): (Durability, bool),
    ) -> Result<Written, CallError> {
        let written = Written { version: self.accepted.stamp, durability };
        if done { Ok(written) } else { Err(CallError::TooFewAcks { written, wanted: self.wanted }) }
    }

    pub(super) async fn wait(mut self) -> Result<Written, CallError> {
        let outcome = (&mut self.outcome).await.map_err(|_| Stopped)?;
        self.result(outcome)
    }
}

impl Written {
    /// The result of a write in which every change was skipped.
    pub(crate) fn skipped() -> Written {
        Written { version: Version::default(), durability: Durability::default() }
    }
}

impl Waiters {
    pub(super) fn register(&self, accepted: Accepted, wanted: u32) -> PendingWrite {
        let (report, outcome) = oneshot::channel();
        self.writes.lock().unwrap_or_else(PoisonError::into_inner).insert(accepted.id, report);
        PendingWrite { accepted, wanted, outcome }
    }

    /// Applies a write. Returns `None` if all of its changes were skipped.
    pub(crate) fn submit(
        &self,
        stack: &mut Stack,
        cx: &mut Context<'_, Stack>,
        ValidWrite { changes, ack }: ValidWrite,
    ) -> Result<Option<PendingWrite>, CallError> {
        Ok(apply(stack, cx, changes, ack)?
            .map(|accepted| self.register(accepted, ack.map_or(1, |ack| ack.nodes))))
    }

    /// Runs `change`, which sets or removes a shared key in endpoint state, unless the store would
    /// refuse that write.
    pub(crate) fn submit_shared<R>(
        &self,
        stack: &mut Stack,
        cx: &mut Context<'_, Stack>,
        (key, value): (&Key, Option<&str>),
        change: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, CallError>,
    ) -> Result<(R, Option<PendingWrite>), CallError> {
        stack.check_store_accepts(key, value)?;
        let result = change(stack, cx)?;
        Ok((result, stack.confirm_shared_write(cx, key).map(|accepted| self.register(accepted, 1))))
    }
}

impl Database<'_> {
    /// Refuses writes while any log is deleted or replaced. The replica itself notices only failed
    /// writes to its own log.
    pub(super) fn check_storage(&self) -> Result<(), Refused> {
        if self.handle.is_storage_displaced() { Err(Refused::Disk) } else { Ok(()) }
    }

    /// Changes a shared key with [`Waiters::submit_shared`], and returns once the write is on disk.
    pub(crate) async fn write_shared<R, F>(
        &self,
        (key, value): (Key, Option<String>),
        change: F,
    ) -> Result<R, CallError>
    where
        R: Send + 'static,
        F: FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, CallError> + Send + 'static,
    {
        let waiters = Arc::clone(self.waiters.ok_or(CallError::NoKv)?);
        self.check_storage()?;
        let (result, pending) = self
            .handle
            .command(move |stack, cx| {
                waiters.submit_shared(stack, cx, (&key, value.as_deref()), change)
            })
            .await??;
        if let Some(pending) = pending {
            pending.wait().await?;
        }
        Ok(result)
    }

    /// Applies all changes of `write`, or none. Returns once they are on this node's disk (in its
    /// memory if it has no data directory) and on as many other nodes as [`Write::wait_for_acks`]
    /// requires.
    ///
    /// # Errors
    /// - [`CallError::Kv`] or [`CallError::InvalidWrite`]: nothing was written.
    /// - [`CallError::TooFewAcks`]: the write is applied and keeps replicating, but too few nodes
    ///   confirmed it in time.
    /// - [`CallError::NoKv`] or [`CallError::Stopped`]: the store is not enabled, or the node has
    ///   stopped.
    ///
    /// # Cancel safety
    /// The write may or may not be applied. The node stops waiting for acknowledgements of other
    /// nodes.
    pub async fn write(&self, write: Write) -> Result<Written, CallError> {
        let waiters = Arc::clone(self.waiters.ok_or(CallError::NoKv)?);
        let write = write.validate()?;
        self.check_storage()?;
        let commands = write.ack.map(|_| self.handle.commands().clone());
        let submit = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
            let Some(pending) = waiters.submit(stack, cx, write)? else { return Ok(None) };
            let id = pending.accepted.id;
            let slot = commands.map(|commands| {
                ReleaseOnDrop::new(commands, move |stack, cx| {
                    _ = stack.in_kv(cx, |kv, cx| kv.cancel_acks(cx, id))
                })
            });
            Ok::<_, CallError>(Some((pending, slot)))
        };
        let Some((pending, slot)) = self.handle.command(submit).await?? else {
            return Ok(Written::skipped());
        };
        let result = pending.wait().await;
        if let Some(slot) = slot {
            slot.disarm();
        }
        result
    }
}
