//! Events over IP multicast: one datagram per link, with gossip as the fallback for nodes that miss
//! it or are on another link.

use crate::harness::bare;
use bruit_cluster::{Cluster, id};
use bruit_sim::Links;
use bruit_stacks::Event;
use bruit_stacks::events::Delivered;
use std::time::Duration;

/// Forms a cluster of `n` nodes on `segments` multicast links. Zero segments disables multicast.
fn formed(n: u32, segments: u32, seed: u64, is_encrypted: bool) -> Cluster {
    let mut cluster = Cluster::builder(n).seed(seed).encrypted(is_encrypted).nodes(bare).build();
    cluster.set_segments(segments);
    cluster.form(n, Duration::from_secs(30)).expect("the cluster forms");
    cluster.run(Duration::from_secs(5));
    cluster.take_events();
    cluster
}

/// Runs for `after` and returns the event deliveries, each with the node at which it occurred.
fn delivered(cluster: &mut Cluster, after: Duration) -> Vec<(u32, Delivered)> {
    cluster.run(after);
    let entries = cluster.take_events().into_iter();
    let delivery = |event| {
        if let Event::Delivered(delivered) = event { Some(delivered) } else { None }
    };
    entries.filter_map(|entry| Some((entry.node, delivery(entry.event)?))).collect()
}

fn sent(cluster: &Cluster, i: u32) -> u64 {
    cluster.node(i).group().map_or(0, |group| group.sent)
}

#[test]
fn one_datagram_reaches_the_whole_link_encrypted_and_in_plaintext() {
    for is_encrypted in [false, true] {
        let mut cluster = formed(8, 1, 1, is_encrypted);
        // With constant latency, the multicast datagram arrives first because it is sent first.
        cluster.set_links(Links { spread_us: 0, ..Links::default() });
        cluster.send(3, "deploy");
        let deliveries = delivered(&mut cluster, Duration::from_millis(3));
        assert_eq!(deliveries.len(), 8);
        assert!(
            deliveries.iter().filter(|x| x.0 != 3).all(|x| x.1.hop == 1 && x.1.via == Some(id(3))),
            "{deliveries:?}"
        );
        cluster.run(Duration::from_secs(10));
        assert_eq!((sent(&cluster, 3), (0..8).map(|i| sent(&cluster, i)).sum::<u64>()), (1, 1));
        assert!(
            (0..8)
                .filter(|i| *i != 3)
                .all(|i| cluster.protocol(i).events().counters().overheard == 1)
        );
        assert_eq!(
            (0..8)
                .filter(|i| *i != 3)
                .map(|i| cluster.protocol(i).events().counters().relayed)
                .sum::<u64>(),
            0
        );
        assert!((0..8).all(|i| cluster.node(i).group().unwrap().refused().is_empty()));
    }
}

/// Returns the number of unicast copies of events, excluding those sent over streams.
fn copies(cluster: &Cluster) -> u64 {
    (0..cluster.len())
        .map(|i| cluster.protocol(i).events().counters())
        .map(|c| c.relayed + c.piggybacked + c.pushed)
        .sum()
}

#[test]
fn multicast_reduces_unicast_copies_only_on_shared_links() {
    let run = |segments| {
        let mut cluster = formed(64, segments, 7, false);
        let before = copies(&cluster);
        cluster.send(0, "deploy");
        assert_eq!(delivered(&mut cluster, Duration::from_millis(900)).len(), 64);
        copies(&cluster) - before
    };
    let (without, with, isolated) = (run(0), run(1), run(64));
    assert!(with * 10 < without, "{with} copies instead of {without}");
    assert_eq!(isolated, without, "64 links with one host each should behave like no multicast");
}

#[test]
fn gossip_reaches_nodes_that_miss_the_datagram_or_are_on_another_link() {
    for (segments, loss_ppm) in [(1, 200_000), (2, 0), (3, 100_000)] {
        let mut cluster = formed(32, segments, 5, true);
        cluster.set_links(Links { loss_ppm, ..Links::default() });
        for i in 0..10 {
            cluster.send(i, "deploy");
            let deliveries = delivered(&mut cluster, Duration::from_secs(5));
            let mut receivers: Vec<u32> = deliveries.iter().map(|x| x.0).collect();
            receivers.sort_unstable();
            assert_eq!(receivers, (0..32).collect::<Vec<_>>(), "{segments} links, {loss_ppm} ppm");
        }
        let groups: u64 = (0..32).map(|i| sent(&cluster, i)).sum();
        assert!((10..=80).contains(&groups), "{groups} multicast datagrams for ten events");
    }
}
