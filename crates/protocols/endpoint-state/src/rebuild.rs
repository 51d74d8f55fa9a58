//! Rebuilds a corrupted namespace by dropping it and fetching it from peers at a limited rate.
//!
//! In the Amazon S3 outage of 20 July 2008, corrupted gossip state had to be cleared by hand, which
//! took eight hours.

use crate::apply::admits;
use crate::delta::Delta;
use crate::digest::Digest;
use crate::event::{Event, Refused};
use crate::message::{Ack, Message};
use crate::state::{State, Timer};
use bruit_proto::{Context, PeerId, Sorted};
use std::collections::BTreeMap;

/// The number of requests per round. Each fetches one packet of one node's state, so at most 11 kB
/// per second.
const REQUESTS_PER_ROUND: u32 = 10;

/// The progress of a rebuild.
#[derive(Debug)]
pub(crate) struct Rebuild {
    namespace: String,
    /// The writers whose values are outstanding, with the version received so far. At most one
    /// entry per known node.
    remaining: BTreeMap<PeerId, u64>,
}

impl State {
    /// Drops the values that other nodes wrote in a namespace, and fetches them from peers one
    /// packet at a time. This node's own values stay, because it is their source. Returns the
    /// number of writers.
    ///
    /// # Errors
    /// Returns [`Refused`] if this node has stopped, the namespace has no keys, or another
    /// namespace is being rebuilt.
    pub fn reset(&mut self, cx: &mut Context<'_, Self>, namespace: &str) -> Result<usize, Refused> {
        if !self.is_running() {
            return Err(Refused::Stopped);
        }
        match self.rebuild.as_ref().filter(|rebuild| !rebuild.remaining.is_empty()) {
            Some(current) if current.namespace == namespace => return Ok(current.remaining.len()),
            Some(current) => return Err(Refused::Rebuilding(current.namespace.clone())),
            None if !self.shared().any(|key| &*key.namespace == namespace) => {
                return Err(Refused::Namespace(namespace.into()));
            }
            None => {}
        }
        let remaining: BTreeMap<PeerId, u64> =
            self.table.forget(self.me, namespace).into_iter().map(|node| (node, 0)).collect();
        let mut writers = self.table.forget_cached(self.me, namespace);
        writers.extend(remaining.keys());
        self.rebuild = Some(Rebuild { namespace: namespace.to_owned(), remaining });
        self.rebuild(cx);
        Ok(writers.len())
    }

    /// Returns the number of writers whose values the current rebuild has yet to fetch.
    pub fn rebuilding(&self) -> usize {
        self.rebuild.as_ref().map_or(0, |rebuild| rebuild.remaining.len())
    }

    /// Requests the next packet of a random outstanding writer from a random peer.
    pub(crate) fn rebuild(&mut self, cx: &mut Context<'_, Self>) {
        let table = &self.table;
        let Some(rebuild) = &mut self.rebuild else { return };
        rebuild.remaining.retain(|node, _| table.get(*node).is_some());
        if rebuild.remaining.is_empty() {
            self.rebuild = None;
            return;
        }
        cx.set(Timer::Rebuild, self.config.every / REQUESTS_PER_ROUND);
        let i = cx.rng.below(rebuild.remaining.len() as u32) as usize;
        let Some((node, version)) =
            rebuild.remaining.iter().nth(i).map(|(node, version)| (*node, *version))
        else {
            return;
        };
        let generation = table.get(node).map_or(0, |entry| entry.endpoint.heart_beat.generation);
        let mut out = Vec::new();
        self.gossip_peers(&Sorted(self.detection.partners()), cx.peers).pick(
            cx.rng,
            1,
            &|_| false,
            &mut out,
        );
        for peer in out {
            self.counters.acks += 1;
            let wants = vec![Digest { node, generation, version }];
            cx.send(peer, Message::Ack(Ack { wants, ..Ack::default() }));
        }
    }

    /// Applies the values of a delta that belong to the namespace being rebuilt.
    pub(crate) fn restore(&mut self, cx: &mut Context<'_, Self>, delta: &Delta) {
        let State { table, validator, hlc, counters, rebuild, .. } = self;
        let Some(rebuild) = rebuild else { return };
        let node = delta.node;
        let Some(version) = rebuild.remaining.get(&node).copied() else { return };
        if delta.above > version {
            return;
        }
        let mut accept = |key: &_, value: &_| {
            admits(validator, hlc, counters, (cx.now, cx.wall), node, key, value)
        };
        for (key, value) in table.restore(delta, &rebuild.namespace, &mut accept) {
            cx.notify(Event::Changed { node, key, value });
        }
        let last = delta.values.last().map_or(0, |x| x.1.version);
        if delta.heartbeat > 0 || last == 0 {
            rebuild.remaining.remove(&node);
        } else {
            rebuild.remaining.insert(node, version.max(last));
        }
    }
}
