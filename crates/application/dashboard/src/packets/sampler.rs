//! The task that polls the watched nodes for packet samples. It exits when no subscription or lease
//! remains.

use super::tap::{Tap, poll_tap};
use super::{MAX_RATE, MAX_TOTAL_RATE, QUERY_TIMEOUT};
use crate::routes::state::last_exchange;
use crate::{Observer, Watched, activity, lock, standing_queries};
use bruit::capture::notes;
use bruit::proto::Protocol;
use bruit::stacks::Stack;
use bruit::{Direction, Tapped, Traffic};
use bruit_api::activity::{Activity, ActivityKind, Sample, Size};
use bruit_api::state::Exchange;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// The polling interval. At the maximum rate a node samples five packets per interval, and it
/// buffers twenty.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// The traffic totals and one exchange are published once in this many ticks.
const TICKS_PER_SECOND: u32 = 10;
/// Standing queries are published twice a second, because a new average reaches all nodes within a
/// second.
const TICKS_PER_HALF_SECOND: u32 = TICKS_PER_SECOND / 2;

/// The state of the sampler task.
pub(super) struct Sampler {
    observer: Observer,
    /// The sampling state of each node, keyed by name.
    taps: BTreeMap<String, Tap>,
    last_traffic: BTreeMap<String, Traffic>,
    /// The number of sampled and of skipped packets since the traffic totals were last published.
    counts: (u64, u64),
    ticks: u32,
    /// The last exchange published for each node.
    exchanges: BTreeMap<String, Exchange>,
}

impl Sampler {
    pub(super) fn new(observer: Observer) -> Sampler {
        Sampler {
            observer,
            taps: BTreeMap::new(),
            last_traffic: BTreeMap::new(),
            counts: (0, 0),
            ticks: 0,
            exchanges: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut ticker = interval(TICK_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            let nodes = self.observer.watched_nodes();
            let (base_rate, leased) = self.demand(nodes.len());
            let idle = base_rate == 0 && leased.is_empty();
            let rate = |node: &Watched| {
                if leased.contains(&node.name) {
                    base_rate.max(per_node(leased.len()))
                } else {
                    base_rate
                }
            };
            let rates: Vec<u32> = nodes.iter().map(rate).collect();
            self.poll_nodes(&nodes, &rates, base_rate > 0).await;
            if base_rate > 0 && self.ticks.is_multiple_of(TICKS_PER_SECOND) {
                self.publish_traffic(&nodes);
                self.publish_exchange(&nodes).await;
            }
            if base_rate > 0 && self.ticks.is_multiple_of(TICKS_PER_HALF_SECOND) {
                let kept = Some(standing_queries::snapshot(&nodes).await);
                self.broadcast(Activity {
                    sample: Sample { kept, ..Sample::default() },
                    ..activity::now(ActivityKind::Averages)
                });
            }
            self.ticks += 1;
            self.taps.retain(|name, _| {
                nodes.iter().any(|watched| watched.name == *name && watched.node.is_some())
            });
            // Keep running until all taps are off. The tap of a paused node can only be turned off
            // after it resumes.
            if idle && self.taps.values().all(|tap| tap.rate == 0) && self.try_stop() {
                return;
            }
        }
    }

    /// Returns the sampling rate that applies to every node, and the names of the nodes that have a
    /// lease.
    fn demand(&self, nodes: usize) -> (u32, Vec<String>) {
        let mut demand = lock(&self.observer.packets.demand);
        let now = Instant::now();
        demand.leases.retain(|_, until| *until > now);
        let max_rate = demand.rates.values().copied().max().unwrap_or_default();
        (max_rate.min(per_node(nodes)), demand.leases.keys().cloned().collect())
    }

    /// Marks the sampler as stopped if there is still no demand, and returns whether it did. New
    /// demand starts a new task.
    fn try_stop(&self) -> bool {
        let mut demand = lock(&self.observer.packets.demand);
        demand.sampler_running = !(demand.rates.is_empty() && demand.leases.is_empty());
        !demand.sampler_running
    }

    /// Sets each node's sampling rate and collects its new samples, which are broadcast if
    /// `publish` is set.
    async fn poll_nodes(&mut self, nodes: &[Watched], rates: &[u32], publish: bool) {
        let available = nodes
            .iter()
            .zip(rates)
            .filter_map(|(watched, rate)| Some((watched, watched.queryable()?, *rate)));
        let polls = available.map(|(watched, node, rate)| {
            let session = node.handle().record().session();
            let current =
                self.taps.get(&watched.name).copied().filter(|tap| tap.session == session);
            let before = current.unwrap_or(Tap { session, ..Tap::default() });
            async move {
                timeout(QUERY_TIMEOUT, poll_tap(node, before, rate))
                    .await
                    .ok()?
                    .map(|new| (watched.name.clone(), before, new))
            }
        });
        let samples: Vec<_> = join_all(polls).await.into_iter().flatten().collect();
        for (name, before, (tap, packets)) in samples {
            self.counts.0 += packets.len() as u64;
            self.counts.1 += tap.skipped.saturating_sub(before.skipped);
            self.taps.insert(name.clone(), tap);
            if publish {
                for (packet, peer, at_ms) in packets.iter() {
                    self.publish_packet(&name, packet, peer, *at_ms);
                }
            }
        }
    }

    /// Publishes a sampled packet. The demo watches both ends, so there only the sender's copy is
    /// published.
    fn publish_packet(&self, name: &str, packet: &Tapped, peer: &str, at_ms: u64) {
        if self.observer.is_demo() && packet.direction == Direction::In {
            return;
        }
        let (from, to) =
            if packet.direction == Direction::Out { (name, peer) } else { (peer, name) };
        let (messages, _) = notes::<<Stack as Protocol>::Message>(&packet.body, &|_| String::new());
        self.broadcast(Activity {
            at: Some(name.into()),
            at_ms: Some(at_ms.into()),
            from: Some(from.into()),
            sample: Sample {
                to: Some(to.into()),
                messages: Some(messages.iter().map(|note| note.kind.into()).collect()),
                ..Sample::default()
            },
            bytes: Some(Size::Total(packet.bytes as u64)),
            ..Activity::new(ActivityKind::Packet)
        });
    }

    fn publish_traffic(&mut self, nodes: &[Watched]) {
        let now: BTreeMap<String, Traffic> = nodes
            .iter()
            .filter_map(|watched| Some((watched.name.clone(), watched.node.as_ref()?.traffic())))
            .collect();
        let mut packets = 0;
        let mut bytes = 0;
        for (name, traffic) in &now {
            // A node that has just started has no previous counters to compare with.
            let Some(before) = self.last_traffic.get(name) else { continue };
            packets += traffic.packets_out.saturating_sub(before.packets_out);
            bytes += traffic.bytes_out().saturating_sub(before.bytes_out());
        }
        let first = self.last_traffic.is_empty();
        self.last_traffic = now;
        let (sampled, skipped) = std::mem::take(&mut self.counts);
        if !first {
            self.broadcast(Activity {
                sample: Sample {
                    packets: Some(packets),
                    sampled: Some(sampled),
                    passed: Some(skipped),
                    ..Sample::default()
                },
                bytes: Some(Size::Total(bytes)),
                ..activity::now(ActivityKind::Traffic)
            });
        }
    }

    /// Publishes the latest exchange of one node if it has changed. Each call picks the next node,
    /// round robin.
    async fn publish_exchange(&mut self, nodes: &[Watched]) {
        let available: Vec<&Watched> =
            nodes.iter().filter(|watched| watched.queryable().is_some()).collect();
        let Some(watched) =
            available.get((self.ticks / TICKS_PER_SECOND) as usize % available.len().max(1))
        else {
            return;
        };
        let Some(node) = watched.queryable() else { return };
        let Ok(Ok(trace)) = timeout(QUERY_TIMEOUT, last_exchange(node)).await else { return };
        if self.exchanges.insert(watched.name.clone(), trace.clone()) != Some(trace.clone()) {
            self.broadcast(Activity {
                at: Some(watched.name.clone()),
                at_ms: trace.at_ms.map(Into::into),
                sample: Sample {
                    with: Some(trace.with),
                    syn: Some(trace.syn),
                    ack: Some(trace.ack),
                    ack2: Some(trace.ack2),
                    ..Sample::default()
                },
                bytes: Some(Size::Exchange(trace.bytes)),
                ..Activity::new(ActivityKind::Exchange)
            });
        }
    }

    fn broadcast(&self, sample: Activity) {
        let data = activity::to_json(&sample);
        // Sending fails only if there are no subscribers, in which case the task stops publishing
        // on its next tick.
        let _ = self.observer.packets.sender.send(Arc::new((sample.kind, data)));
    }
}

/// Returns each node's share of the total sampling rate.
fn per_node(nodes: usize) -> u32 {
    (MAX_TOTAL_RATE / nodes.max(1) as u32).clamp(1, MAX_RATE)
}
