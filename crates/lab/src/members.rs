//! Simulated clusters that run only SWIM and start with converged membership.

use bruit_proto::{Record, Tags};
use bruit_sim::{Links, Solo};
use bruit_swim::{Config, Order, Profile, SharedView, Swim};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Creates `n` nodes, ordered by id, that share one initial view in which all are alive.
pub fn solo(n: u32, seed: u64, config: Config) -> Solo<Swim> {
    solo_with_links(n, seed, config, Links::default())
}

/// Like [`solo`], with the given links.
pub(crate) fn solo_with_links(n: u32, seed: u64, config: Config, links: Links) -> Solo<Swim> {
    let record = |i: u32| {
        let at = SocketAddr::from((Ipv4Addr::from(0x0A00_0000 + i), 7946));
        Arc::new(
            Record::new(&format!("n{i}"), u64::from(i), vec![at], Tags::default()).expect("the record is within the size limits"),
        )
    };
    let mut records: Vec<Arc<Record>> = (0..n).map(record).collect();
    records.sort_unstable_by_key(|r| r.id());
    let base = Arc::new(SharedView::new(records.iter().cloned()));
    let (roster, config) = (base.roster().clone(), Arc::new(config));
    Solo::with_roster(
        seed,
        links,
        roster,
        records.into_iter().map(|r| Swim::with_base(config.clone(), base.clone(), r)).collect(),
    )
}

/// Returns the settings closest to the original SWIM paper: each node has its own probe order, updates are only piggybacked on
/// pings and acks, and the Lifeguard extensions are off. The protocol period is one second and the ack timeout half a second.
pub fn published() -> Config {
    Config {
        order: Order::Own,
        gossip: false,
        buddy: false,
        health_limit: 1,
        suspicion_max: 1,
        ..Config::memberlist(Profile::Lan)
    }
}
