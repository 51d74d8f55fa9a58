//! Probes measure round trips, and probe timeouts follow them.

use crate::common::{Cluster, secs};
use crate::simulated::{byte_rate, deaths, detection_time, idle};
use bruit_proto::Tags;
use bruit_sim::{Delay, Links, id};
use bruit_swim::Status;

/// Most nodes are close to each other, and some are up to 440 ms away.
fn regions() -> Links {
    Links { delay: Delay::Regions, ..Links::default() }
}

#[test]
fn far_peers_add_no_idle_traffic() {
    let near = byte_rate(&mut idle(64, 1, Links::default()), secs(60));
    for links in [regions(), Links { delay: Delay::Pairs, spread_us: 250_000, ..Links::default() }]
    {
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

/// The first delay is below a millisecond, and the second makes every ack arrive after the probe
/// timeout.
#[test]
fn probes_record_the_round_trip_to_each_member() {
    for (one_way_us, resolution_us) in [(130, 4), (400_000, 1_000)] {
        let world = idle(4, 1, Links { floor_us: one_way_us, spread_us: 0, ..Links::default() });
        let rtt = |i| world.protocol(0).member(id(i)).expect("a member").rtt();
        assert_eq!(rtt(0), None, "a node does not probe itself");
        for i in 1..4 {
            let (measured, _) = rtt(i).expect("a sample");
            assert!(
                measured.as_micros().abs_diff((2 * one_way_us).into()) < resolution_us,
                "{measured:?}"
            );
        }
    }
}

#[test]
fn a_sample_ages_while_direct_pings_are_lost_and_ends_with_its_process() {
    let rtt = |c: &Cluster, i| c.h.site(1).member(c.id(i)).expect("a member").rtt();
    let mut c = Cluster::joined(4, 2);
    c.h.run(secs(10));
    c.h.cut(1, 3);
    c.h.run(secs(1));
    let last = rtt(&c, 3).expect("a sample");
    c.h.run(secs(20));
    assert_eq!(rtt(&c, 3), Some(last), "an indirect ack measures another path");
    c.h.kill(3);
    c.restart(3);
    c.h.run(secs(20));
    assert_eq!(rtt(&c, 3), None);
}

/// The late acks of the pause give that member the longest suspicion.
#[test]
fn a_crash_after_an_unrecognised_pause_is_detected_in_time() {
    for seed in 0..20 {
        let mut world = idle(12, seed, Links::default());
        for i in 0..world.len() {
            world.command(i, |swim, _| {
                swim.set_outage_tolerance(swim.default_outage_tolerance());
                swim.set_pause_tolerance(secs(0));
            });
        }
        world.pause(1, secs(13));
        world.run(secs(14));
        world.unplug(1);
        let took = detection_time(&mut world, 1);
        assert!(took < secs(20), "seed {seed}: {took:?}");
    }
}

#[test]
fn a_failed_probe_does_not_accuse_a_later_incarnation() {
    let mut world = idle(2, 1, Links::default());
    world.cut(0, 1);
    world
        .run_until(secs(2), |world| world.protocol(0).diagnostics().probing().is_some())
        .expect("a probe");
    let tags = Tags::from_iter([("role", "web")]);
    world.command(1, |swim, cx| swim.set_tags(cx, tags)).expect("the tags are valid");
    for (failures, status) in [(1, Status::Alive), (2, Status::Suspect)] {
        let failed = world
            .run_until(secs(9), |world| world.protocol(0).counters().probes_failed == failures);
        assert!(failed.is_some());
        assert_eq!(world.protocol(0).member(id(1)).expect("a member").status, status);
    }
}
