//! Probe timeouts follow the measured round trips.

use crate::common::secs;
use crate::simulated::{byte_rate, deaths, detection_time, idle};
use bruit_sim::{Delay, Links};

/// Most nodes are close to each other, and some are up to 440 ms away.
fn regions() -> Links {
    Links { delay: Delay::Regions, ..Links::default() }
}

#[test]
fn far_peers_add_no_idle_traffic() {
    let near = byte_rate(&mut idle(64, 1, Links::default()), secs(60));
    for links in [regions(), Links { delay: Delay::Pairs, spread_us: 250_000, ..Links::default() }] {
        let mixed = byte_rate(&mut idle(64, 1, links), secs(60));
        assert!(mixed <= near * 5 / 4, "{mixed} B/s, against {near} B/s without far peers");
    }
}

#[test]
fn loss_between_regions_causes_no_false_deaths() {
    let mut world = idle(32, 2, regions());
    world.set_links(Links { loss_ppm: 200_000, ..regions() });
    assert_eq!(deaths(&mut world, secs(120)), 0);
}

#[test]
fn timeouts_recover_when_round_trips_shrink() {
    let mut world = idle(8, 3, Links { floor_us: 250_000, ..Links::default() });
    world.set_links(Links::default());
    world.run(secs(70));
    world.unplug(1);
    let took = detection_time(&mut world, 1);
    assert!(took < secs(3), "{took:?}");
}
