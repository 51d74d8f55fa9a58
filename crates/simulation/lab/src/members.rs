//! Simulated clusters that run only SWIM and start with converged membership.

use crate::overlay::records;
use bruit_proto::Tags;
use bruit_sim::{Links, Solo};
use bruit_swim::{Config, Order, Profile, SharedView, Swim};
use std::sync::Arc;

/// Creates `n` nodes, ordered by id, that share one initial view in which all are alive.
pub fn solo(n: u32, seed: u64, config: Config) -> Solo<Swim> {
    solo_with_links(n, seed, config, Links::default())
}

/// Like [`solo`], with the given links.
pub(crate) fn solo_with_links(n: u32, seed: u64, config: Config, links: Links) -> Solo<Swim> {
    let records = records(n);
    let base = Arc::new(SharedView::new(records.iter().cloned()));
    let config = Arc::new(config);
    let nodes = records
        .into_iter()
        .map(|record| Swim::with_base(config.clone(), base.clone(), record))
        .collect();
    Solo::with_roster(seed, links, base.roster().clone(), nodes)
}

/// Changes the tags of member `origin`. Returns a predicate for whether a member has received the
/// update.
pub(crate) fn change_tags(solo: &mut Solo<Swim>, origin: u32) -> impl Fn(&Swim) -> bool + use<> {
    let tags: Tags = [("v", "2")].into_iter().collect();
    solo.command(origin, |swim, cx| swim.set_tags(cx, tags))
        .expect("tags are within the size limit");
    let id = solo.protocol(origin).me().id();
    let incarnation = solo.protocol(origin).me().incarnation;
    move |swim| swim.member(id).is_some_and(|member| member.incarnation == incarnation)
}

/// Returns the settings closest to the original SWIM paper: each node has its own probe order,
/// updates are only piggybacked on pings and acks, and the Lifeguard extensions are off. The
/// protocol period is one second and the ack timeout half a second.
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
