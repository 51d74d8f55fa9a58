//! Snapshots of one key, or of the keys under a prefix.

use super::session::{Session, unavailable};
use super::{COALESCE_INTERVAL, Publisher, REFRESH_INTERVAL};
use crate::client::http::{decode, escape};
use crate::client::{AGENT_STOPPED, Failure};
use bruit::stacks::Stack;
use bruit_api::kv::{ReplicaStatus, SyncState, WatchEvent, WatchKind};
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use tokio::time::{Instant, timeout_at};

/// The states of a complete replica.
const READABLE: [SyncState; 2] = [SyncState::Synced, SyncState::CatchingUp];

pub(super) struct Source<'a> {
    prefix: &'a str,
    /// Whether only the key that equals the prefix is watched.
    is_exact: bool,
    /// Whether a replica that has no peer to catch up with is accepted.
    accepts_stale: bool,
    /// The id of the database of the last snapshot, if other members held it too.
    replicated: Option<String>,
}

/// An element of a snapshot. It has no version, so that writing the same value again or renewing
/// its TTL is not a change.
#[derive(Serialize)]
struct Entry {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> Source<'a> {
    pub(super) fn prefix(prefix: &'a str, accepts_stale: bool) -> Source<'a> {
        Source { prefix, is_exact: false, accepts_stale, replicated: None }
    }

    pub(super) fn key(key: &'a str, accepts_stale: bool) -> Source<'a> {
        Source { prefix: key, is_exact: true, accepts_stale, replicated: None }
    }

    /// Publishes snapshots for as long as the agent can be relied on.
    pub(super) async fn follow(
        &mut self,
        session: &Session<'_>,
        publisher: &mut Publisher,
    ) -> Result<Infallible, Failure> {
        // After a restart, a replica that is catching up may be older than the last snapshot. While
        // the stream lasts, it only moves forward.
        let status: ReplicaStatus = session.get("/v1/database").await?;
        // A restarted replica is ready before it is synced only if it reaches no other replica.
        let allowed: &[_] =
            if self.accepts_stale && status.ready { &READABLE } else { &[SyncState::Synced] };
        self.check_replica(status, allowed)?;
        let mut changes = session
            .stream(&format!("/v1/database/stream?prefix={}&from=0-0", escape(self.prefix)))
            .await?;
        session.verify().await?;
        let mut entries = BTreeMap::new();
        // Whether `entries` is complete. It is not while the agent sends all keys, at the start or
        // after a gap.
        let mut is_complete = false;
        let mut due: Option<Instant> = None;
        loop {
            let wake = due.unwrap_or_else(|| Instant::now() + REFRESH_INTERVAL);
            let next = if Instant::now() < wake {
                timeout_at(wake, changes.next()).await.ok()
            } else {
                None
            };
            let Some(change) = next else {
                self.check_replica(session.get("/v1/database").await?, &READABLE)?;
                if due.take().is_some() && is_complete {
                    publisher.publish(&entries.values().collect::<Vec<_>>());
                }
                continue;
            };
            let change: WatchEvent = decode(&change?.ok_or_else(|| unavailable(AGENT_STOPPED))?)?;
            match change.kind {
                WatchKind::Gap => (entries, is_complete) = (BTreeMap::new(), false),
                WatchKind::CaughtUp => is_complete = true,
                _ => self.apply(change, &mut entries),
            }
            due.get_or_insert_with(|| Instant::now() + COALESCE_INTERVAL);
        }
    }

    fn apply(
        &self,
        WatchEvent { kind, key, value, value_base64, .. }: WatchEvent,
        entries: &mut BTreeMap<String, Entry>,
    ) {
        let Some(key) = key.filter(|key| self.selects(key)) else { return };
        match kind {
            WatchKind::Put => _ = entries.insert(key.clone(), Entry { key, value, value_base64 }),
            WatchKind::Gone => _ = entries.remove(&key),
            _ => {}
        }
    }

    /// Returns whether a key that starts with the prefix belongs in the snapshot.
    fn selects(&self, key: &str) -> bool {
        if self.is_exact {
            return key == self.prefix;
        }
        !Stack::is_reserved_in_kv(key) || Stack::is_reserved_in_kv(self.prefix)
    }

    fn check_replica(
        &mut self,
        status: ReplicaStatus,
        allowed: &[SyncState],
    ) -> Result<(), Failure> {
        if !allowed.contains(&status.state) {
            let reason = status.reason.map_or_else(String::new, |reason| format!(": {reason}"));
            let hint = if status.ready { "; with --stale, a watch accepts this copy" } else { "" };
            return Err(unavailable(format!("the agent's replica is not synced{reason}{hint}")));
        }
        // An agent that restarts without seeds or a data directory has an empty database of its own
        // until a member contacts it.
        let is_replicated = !status.members.is_empty();
        if !is_replicated
            && !status.accepted
            && self.replicated.as_ref().is_some_and(|id| *id != status.id)
        {
            return Err(unavailable(
                "the agent has lost its replica and has not received the cluster's database yet; \
                 if no other replica is left, restart this watch",
            ));
        }
        self.replicated = is_replicated.then_some(status.id);
        Ok(())
    }
}
