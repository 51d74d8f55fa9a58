//! The simulated mirror, and the checks of invariants K10 and K11.

use super::Run;
use crate::case::{Act, Offer};
use crate::check::excuses::Excuse;
use crate::check::violation::{Invariant, Violation};
use crate::check::{marks, purge_log};
use bruit_data_structures::Hlc;
use bruit_kv::{Accepted, CopyOrigin, KeyState, Kv, LossCause, Mutation, PurgeStage, Version};
use bruit_proto::{PeerId, Wall};
use std::time::Duration;

/// The reading of an accurate wall clock at virtual time zero, in milliseconds.
const WALL_START_MS: u64 = 1_735_689_600_000;

impl Run<'_> {
    /// Offers a copy, which the node may skip or refuse, and checks what it stores.
    pub(super) fn copy(&mut self, offer: &Offer) -> Result<(), Violation> {
        let Some(kv) = self.kv(offer.node) else { return Ok(()) };
        let database = kv.id();
        let checking =
            kv.lineage().purge_status().filter(|status| status.stage == PurgeStage::Checking);
        let planned = checking.and_then(|status| status.horizon).map(Hlc::at);
        let horizon = kv.generation().horizon().max(planned.unwrap_or_default());
        let now = self.cluster.now();
        let remaining = |until: u64| Duration::from_millis(until).saturating_sub(now);
        let ttl = offer.expires_ms.map(remaining);
        let is_expired = ttl.is_some_and(|ttl| ttl < Duration::from_millis(1));
        let byte = |i| (offer.written_ms + u64::from(i)) as u8;
        let value = offer.bytes.filter(|_| !is_expired).map(|n| (0..n).map(byte).collect());
        let write = Mutation { key: format!("key/{:03}", offer.key), value, ttl, only_if: None };
        let origin = CopyOrigin::of_cluster(offer.cluster);
        let at = Hlc::at(Wall(WALL_START_MS + offer.written_ms));
        let state = KeyState {
            version: origin.offered(Version { at, by: PeerId(1 << 40) }),
            value: write.value.as_deref(),
            ttl: if is_expired { None } else { ttl },
            keep: offer.kept_until_ms.map(remaining),
        };
        let version = |kv: &Kv| kv.table().last_write(&write.key).map(|write| write.stamp);
        let before = version(kv);
        let copied = self.cluster.command(offer.node, |stack, cx| {
            stack.in_kv(cx, |kv, cx| kv.copy(cx, &[(&write.key, state)], false))
        });
        let after = self.kv(offer.node).and_then(version);
        self.log_line(Some((now, offer.node)), || format!("{copied:?}: {before:?} to {after:?}"));
        let id = copied.and_then(|copied| copied.ok()?.write);
        let (Some(id), Some(stamp)) = (id, after) else { return Ok(()) };
        // The writer of an exact copy is the offered one.
        let result = if before.is_some_and(|it| it.by == state.version.by && it >= state.version) {
            Err((Invariant::K10, format!("replaced {before:?} with {:?}", state.version)))
        } else if before >= after {
            Err((Invariant::K4, format!("overwrote {before:?} with {stamp:?}, which is not newer")))
        } else if stamp.at <= horizon {
            Err((Invariant::K8, format!("stored the copy {stamp:?} at or below its horizon")))
        } else {
            let process = self.process(offer.node);
            self.clients.model.copied(process, now, write, (Accepted { id, stamp }, database))
        };
        result.map_err(|(invariant, message)| self.violation(invariant, Some(offer.node), message))
    }

    /// Checks that no replica blames a copy for a fast clock (K10), and that a purge without
    /// faults drops nothing (K11).
    pub(super) fn check_copies(&self, node: u32) -> Result<(), Violation> {
        let Some(kv) = self.kv(node) else { return Ok(()) };
        if kv.table().fast_clock().is_some_and(|(by, _)| CopyOrigin::of_writer(by).is_some()) {
            let message = "reports the writer of a copy as a fast clock".into();
            return Err(self.violation(Invariant::K10, Some(node), message));
        }
        let is_routine = |act: &Act| match act {
            Act::Purge { force, .. } => !force,
            _ => matches!(act, Act::Start { .. } | Act::Write { .. } | Act::Copy(_)),
        };
        if let Some(lost) = kv.table().lost().find(|lost| lost.cause == LossCause::Purge)
            && self.case.script.iter().all(|entry| is_routine(&entry.act))
        {
            let message = format!("dropped {} in a purge that had checked all replicas", lost.key);
            return Err(self.violation(Invariant::K11, Some(node), message));
        }
        Ok(())
    }

    /// Checks that replicas which have just diverged have another reason than copies (K11): a fork,
    /// or a client's value that no copy has replaced.
    pub(super) fn check_divergence(&self, node: u32) -> Result<(), Violation> {
        let replicas: Vec<&Kv> = (0..self.case.nodes).filter_map(|it| self.kv(it)).collect();
        let contested = purge_log::contested_values(&replicas);
        let Some((key, _)) = contested.first() else { return Ok(()) };
        let has_own = contested.iter().any(|(_, it)| CopyOrigin::of_writer(it.by).is_none());
        let skips_replica =
            self.case.script.iter().any(|entry| {
                matches!(entry.act, Act::Purge { force: true, .. } | Act::Restore { .. })
            });
        if self.marks.contains(marks::PURGE_FORKED)
            || !contested.iter().all(|(key, it)| self.clients.model.is_copied_since(key, *it))
            || self.excuses.grant(Excuse::LateDelete, has_own && skips_replica)
        {
            return Ok(());
        }
        let message = format!("has diverged because of a copy of {key}");
        Err(self.violation(Invariant::K11, Some(node), message))
    }
}
