//! Rebuilds a corrupted namespace by dropping it and fetching it from peers at a limited rate.
//!
//! In the Amazon S3 outage of 20 July 2008, corrupted gossip state had to be cleared by hand, which
//! took eight hours.

use crate::{Cx, Delta, Digest, Outbox, Refused, Table, Timer, To};
use bruit_proto::PeerId;
use std::collections::BTreeMap;

/// The number of requests per round. Each fetches one packet of one node's state, so at most 11 kB
/// per second.
const REQUESTS_PER_ROUND: u32 = 10;

/// The progress of a rebuild.
#[derive(Debug, Default)]
pub(crate) struct Rebuild {
    namespace: String,
    /// The writers whose values are outstanding, with the version received so far. At most one
    /// entry per known node.
    remaining: BTreeMap<PeerId, u64>,
}

impl Rebuild {
    /// Drops the values that other nodes wrote in a namespace, and begins to fetch them. Returns
    /// the number of writers.
    pub(crate) fn start(
        &mut self,
        cx: Cx,
        table: &mut Table,
        outbox: &mut Outbox,
        namespace: &str,
    ) -> Result<usize, Refused> {
        match self.remaining.len() {
            0 if table.shared().any(|key| &*key.namespace == namespace) => {}
            0 => return Err(Refused::Namespace(namespace.into())),
            writers if self.namespace == namespace => return Ok(writers),
            _ => return Err(Refused::Rebuilding(self.namespace.clone())),
        }
        self.namespace = namespace.to_owned();
        self.remaining = table.forget(namespace).into_iter().map(|node| (node, 0)).collect();
        let mut writers = table.forget_cached(namespace);
        writers.extend(self.remaining.keys());
        self.request_next(cx, table, outbox);
        Ok(writers.len())
    }

    pub(crate) fn remaining(&self) -> usize {
        self.remaining.len()
    }

    /// Requests the next packet of a random outstanding writer from a random peer.
    pub(crate) fn request_next(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        self.remaining.retain(|node, _| table.get(*node).is_some());
        if self.remaining.is_empty() {
            *self = Rebuild::default();
            return;
        }
        cx.set(Timer::Rebuild, table.config().every / REQUESTS_PER_ROUND);
        let i = cx.rng.below(self.remaining.len() as u32) as usize;
        let Some((&node, &version)) = self.remaining.iter().nth(i) else { return };
        let mut out = Vec::new();
        table.with_peers(cx.peers, |peers| peers.pick(cx.rng, 1, &|_| false, &mut out));
        for peer in out {
            let want = Digest { version, ..table.local_digest(node) };
            outbox.request(cx, To::Peer(peer), vec![want]);
        }
    }

    /// Applies the values of a delta that belong to the namespace being rebuilt.
    pub(crate) fn restore(&mut self, cx: Cx, table: &mut Table, delta: &Delta) {
        let node = delta.node;
        let Some(version) = self.remaining.get(&node).copied() else { return };
        if delta.above > version {
            return;
        }
        table.restore(cx, delta, &self.namespace);
        let last = delta.values.last().map_or(0, |x| x.1.version);
        if delta.heartbeat > 0 || last == 0 {
            self.remaining.remove(&node);
        } else {
            self.remaining.insert(node, version.max(last));
        }
    }
}
