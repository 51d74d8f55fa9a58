//! Samples the packets of the watched nodes while a client is subscribed, and broadcasts them to
//! the subscribed streams. Samples are neither numbered nor stored, because missing a few does not
//! matter.

mod sampler;
mod tap;

pub(super) use tap::recent_decoded;

use super::{Observer, lock};
use bruit_api::activity::ActivityKind;
use sampler::Sampler;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::time::Instant;

/// The maximum number of packets sampled per second at one node.
const MAX_RATE: u32 = 50;
/// The maximum number of packets sampled per second across all nodes. At about 150 bytes each, a
/// stream carries 75 kB/s.
const MAX_TOTAL_RATE: u32 = 500;
/// How long a node's packets are sampled after a request for its details.
const LEASE_DURATION: Duration = Duration::from_secs(5);
/// The number of samples buffered for a stream: two seconds at the maximum rate.
const BUFFERED_SAMPLES: usize = 1_024;
/// The timeout for querying a node, which may have been paused.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// The kind and JSON data of a stream event that is broadcast but not stored in the journal.
pub(super) type Sample = Arc<(ActivityKind, String)>;

/// The shared state of packet sampling.
#[derive(Debug)]
pub(super) struct Packets {
    sender: broadcast::Sender<Sample>,
    demand: Mutex<Demand>,
}

#[derive(Debug, Default)]
struct Demand {
    /// The sampling rate requested by each subscription, keyed by subscription id.
    rates: BTreeMap<u64, u32>,
    last_id: u64,
    /// The nodes whose details were requested, each with the time at which its sampling ends.
    leases: BTreeMap<String, Instant>,
    /// Whether the sampler task is running.
    sampler_running: bool,
}

impl Default for Packets {
    fn default() -> Self {
        Packets { sender: broadcast::Sender::new(BUFFERED_SAMPLES), demand: Mutex::default() }
    }
}

/// A stream's subscription to packet samples. Dropping it unsubscribes.
pub(super) struct Subscription {
    observer: Observer,
    id: u64,
    pub(super) receiver: broadcast::Receiver<Sample>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        lock(&self.observer.packets.demand).rates.remove(&self.id);
    }
}

impl Observer {
    /// Subscribes to up to `rate` packets per second from each node.
    pub(super) fn subscribe(&self, rate: u32) -> Subscription {
        let receiver = self.packets.sender.subscribe();
        let mut demand = lock(&self.packets.demand);
        demand.last_id += 1;
        let id = demand.last_id;
        demand.rates.insert(id, rate.clamp(1, MAX_RATE));
        self.ensure_sampler(&mut demand);
        drop(demand);
        Subscription { observer: self.clone(), id, receiver }
    }

    /// Samples the packets of the node `name` for the next [`LEASE_DURATION`].
    pub(super) fn lease(&self, name: &str) {
        let mut demand = lock(&self.packets.demand);
        demand.leases.insert(name.into(), Instant::now() + LEASE_DURATION);
        self.ensure_sampler(&mut demand);
    }

    fn ensure_sampler(&self, demand: &mut Demand) {
        if !std::mem::replace(&mut demand.sampler_running, true) {
            tokio::spawn(Sampler::new(self.clone()).run());
        }
    }
}
