//! A device that restarts with a wrong clock, and has to correct its TTLs over a slow link.

use super::{DEVICE, HOUR, SEEDS, Setup, Sites, has_all_keys, has_same_deadlines};
use crate::effort;
use bruit_cluster::{MS, SECOND, lossy_udp};
use bruit_sim::Direction;

/// Writes keys with a TTL, and stops the device for a minute, in which its clock is stepped.
fn with_stepped_device(count: usize, size: usize, minutes: i64) -> Sites {
    let mut sites = DEVICE.start(1, 0);
    // Earlier values make half of the expired ones leave tombstones, which only an audit undoes.
    sites.write(count / 2, 1);
    sites.write_with_ttl(count, size, Some(HOUR));
    sites.cluster.run(2 * SECOND);
    sites.cluster.kill(3);
    sites.cluster.run(60 * SECOND);
    sites.cluster.step(3, minutes * 60_000);
    sites.limit(256, SECOND);
    sites
}

#[test]
fn restart_with_a_wrong_clock_fetches_only_values_that_have_been_collected() {
    for (minutes, seconds, kilobytes) in [(-30, 5, 60), (30, 5, 60), (62, 5, 60), (90, 20, 500)] {
        // Without UDP, one value may be fetched before the peers' revisions are known.
        for (is_udp_blocked, extra) in [(false, 0), (true, 100)] {
            let mut sites = with_stepped_device(4, 100_000, minutes);
            if is_udp_blocked {
                sites.cluster.block_udp(3, Direction::Both);
            }
            sites.cluster.start(3);
            sites.finish(has_same_deadlines).assert_within(seconds, kilobytes + extra);
        }
    }
}

#[test]
fn device_with_a_fast_clock_is_ready_only_when_it_has_its_keys_again() {
    for minutes in [62, 90] {
        let mut sites = with_stepped_device(1_000, 100, minutes);
        sites.cluster.start(3);
        sites.cluster.poll(10 * MS, 60 * SECOND, |cluster| cluster.kv(3).is_ready()).unwrap();
        assert_eq!(sites.cluster.kv(3).table().scan("k", None).count(), 1_000, "{minutes} min");
    }
}

#[test]
fn packet_loss_leaves_no_key_expired_by_a_fast_clock() {
    let mut sites = with_stepped_device(1_000, 1, 62);
    sites.cluster.set_links(lossy_udp(30));
    sites.cluster.start(3);
    sites.cluster.poll(SECOND, 120 * SECOND, |cluster| has_same_deadlines(cluster, 3)).unwrap();
}

#[test]
fn renewed_keys_do_not_hide_a_wrong_clock() {
    for minutes in [-30, 30, 62] {
        let mut sites = DEVICE.start(1, 0);
        sites.write_with_ttl(100, 1, Some(HOUR));
        sites.cluster.run(2 * SECOND);
        sites.write_with_ttl(80, 1, Some(HOUR));
        sites.cluster.run(2 * SECOND);
        sites.cluster.kill(3);
        sites.write_with_ttl(80, 1, Some(HOUR));
        sites.cluster.run(60 * SECOND);
        sites.cluster.step(3, minutes * 60_000);
        sites.cluster.start(3);
        sites.cluster.poll(10 * MS, 5 * SECOND, |cluster| cluster.kv(3).is_ready()).unwrap();
        assert_eq!(sites.cluster.kv(3).table().scan("k", None).count(), 100, "{minutes} min");
        sites.cluster.run(5 * SECOND);
        assert!(has_same_deadlines(&sites.cluster, 3), "{minutes} min");
    }
}

/// Lets hosts copy keys with a TTL, and restarts a device with a clock that is two hours ahead.
/// Returns when the device is ready, before it has reported its downtime.
fn with_fast_device(seed: u64, is_member_missing: bool) -> Sites {
    let mut sites = Setup { near: 6, ..DEVICE }.start(seed, 5);
    sites.write_with_ttl(1_000, 1, Some(HOUR));
    sites.cluster.run(2 * SECOND);
    if is_member_missing {
        sites.cluster.kill(1);
        sites.cluster.run(20 * SECOND);
    }
    for i in 2..7 {
        sites.cluster.start(i);
        sites.cluster.run(200 * MS);
    }
    sites.cluster.run(20 * SECOND);
    sites.cluster.kill(6);
    sites.cluster.step(6, 7_200_000);
    sites.cluster.start(6);
    sites.cluster.poll(SECOND, 60 * SECOND, |cluster| has_all_keys(cluster, 6)).unwrap();
    // These have not copied the keys, so they would never doubt them.
    sites.cluster.kill(0);
    if !is_member_missing {
        sites.cluster.kill(1);
    }
    sites
}

#[test]
fn fast_clock_causes_no_audit_among_replicas_that_have_seen_all_members() {
    let mut sites = with_fast_device(1, false);
    sites.limit(64, SECOND);
    let before = sites.cluster.site_link_bytes();
    sites.cluster.run(120 * SECOND);
    let bytes = sites.cluster.site_link_bytes() - before;
    assert!(bytes < 100_000, "{bytes} bytes");
}

#[test]
fn fast_clock_behind_a_slow_link_expires_no_key_that_others_have() {
    for seed in effort::sample(SEEDS) {
        let mut sites = with_fast_device(seed, true);
        // The audit must outlast the time that the auditor's own auditors wait in silence.
        sites.limit(24, 2 * SECOND);
        sites.cluster.run(240 * SECOND);
        for i in 2..7 {
            let keys = sites.cluster.kv(i).table().scan("k", None).count();
            assert_eq!(keys, 1_000, "seed {seed}, host {i}");
        }
    }
}
