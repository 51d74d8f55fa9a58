//! The error and the cost of counters under load, in virtual time. `--nocapture` shows the figures.

use super::gateways::Gateways;
use crate::effort::sample;
use bruit_cluster::{Leave, MS, SECOND, lossy_udp};
use bruit_proto::Rng;
use bruit_sim::Links;
use bruit_stacks::counters::Limit;
use bruit_stacks::lifecycle::Phase;

const LIMIT: Limit = Limit::new(100, SECOND.saturating_mul(10));
/// The TCP and IP headers of a short connection, and those of UDP and IP.
const CONNECTION_BYTES: u64 = 600;
const DATAGRAM_BYTES: u64 = 28;

fn wide_area() -> Links {
    Links { floor_us: 40_000, ..Links::default() }
}

/// Offers one key ten times its limit for a window, through ready nodes. `fault` is called every
/// 10 ms. Returns the number of admissions.
fn tenfold_load(
    gateways: &mut Gateways,
    seed: u64,
    mut fault: impl FnMut(&mut Gateways, u32),
) -> u32 {
    let into_window = gateways.tally(0, |_, wall| wall.0 % 10_000);
    gateways.run((10_000 - into_window as u32) * MS);
    let mut rng = Rng::seeded(seed);
    let mut admitted = 0;
    for step in 0..1000 {
        fault(gateways, step);
        let ready = (0..gateways.len()).filter(|i| gateways.is_up(*i) && gateways.is_ready(*i));
        let ready = Vec::from_iter(ready);
        let i = ready[rng.below(ready.len() as u32) as usize];
        admitted += u32::from(gateways.take(i, 0, LIMIT).unwrap().allowed);
        gateways.run(10 * MS);
    }
    admitted
}

#[test]
fn tenfold_load_is_admitted_up_to_the_limit() {
    for (links, most) in [(Links::default(), 102), (lossy_udp(5), 115), (wide_area(), 110)] {
        for seed in sample(1..=10) {
            let mut gateways =
                Gateways::of(Gateways::builder(5, seed).links(links.clone()).settled());
            let admitted = tenfold_load(&mut gateways, seed, |_, _| {});
            assert!((100..=most).contains(&admitted), "seed {seed}: {admitted}");
        }
    }
}

#[test]
fn rolling_restart_keeps_the_limit() {
    for seed in sample(1..=20) {
        let mut gateways = Gateways::settled(5, seed);
        let mut next = seed as u32;
        let mut leaving = None;
        let admitted = tenfold_load(&mut gateways, seed, |gateways, _| match leaving {
            Some(i) if gateways.phase(i) == Phase::Left => {
                gateways.stop(i);
                gateways.rejoin(i);
                leaving = None;
            }
            None if (0..5).all(|i| gateways.is_ready(i)) => {
                next += 1;
                gateways.begin_leave(next % 5, Leave::Signal);
                leaving = Some(next % 5);
            }
            _ => {}
        });
        assert!(
            next >= seed as u32 + 5 && (100..=105).contains(&admitted),
            "seed {seed}: {admitted}"
        );
    }
}

#[test]
fn killed_relay_delays_counts_by_seconds() {
    for seed in sample(1..=10) {
        let mut gateways = Gateways::settled(5, seed);
        let root = gateways.root();
        let admitted = tenfold_load(&mut gateways, seed, |gateways, step| {
            if step == 0 {
                gateways.kill(root);
            }
        });
        // The clients offer 100 in each second.
        assert!(admitted <= 100 + 200, "seed {seed}: {admitted}");
    }
}

/// Offers `per_second` requests for two windows, on 100,000 keys whose popularity falls as 1/rank.
/// Returns the share of repair in the bytes, in percent.
#[allow(clippy::disallowed_macros, reason = "the manual quotes these figures")]
fn repair_share(name: &str, mut gateways: Gateways, per_second: u32) -> u64 {
    const SECONDS: u64 = 20;
    let n = gateways.len();
    let mut rng = Rng::seeded(1);
    let before = gateways.total_traffic();
    let mut admitted = 0;
    let mut memory = 0;
    for ms in 0..SECONDS * 1000 {
        for _ in 0..per_second / 1000 {
            let top = 100_000_u32 >> rng.below(17);
            let key = top - rng.below(top.div_ceil(2));
            admitted += u64::from(gateways.take(rng.below(n), key, LIMIT).unwrap().allowed);
        }
        gateways.run(MS);
        if ms % 100 == 0 {
            memory = memory.max(gateways.stats(0).bytes);
        }
    }
    let traffic = gateways.total_traffic() - before;
    let repair = traffic.stream_bytes + traffic.dials * CONNECTION_BYTES;
    let all = repair + traffic.packet_bytes + traffic.packets * DATAGRAM_BYTES;
    eprintln!(
        "{name}: {} admissions/s, {} kB/s for each node, {} % repair, up to {} MB reserved",
        admitted / SECONDS,
        all / SECONDS / u64::from(n) / 1000,
        100 * repair / all,
        memory / 1_000_000,
    );
    100 * repair / all
}

#[test]
fn repair_takes_at_most_a_fifth_of_the_bytes() {
    let cases = [("LAN", Links::default()), ("5 % loss", lossy_udp(5)), ("WAN", wide_area())];
    for (name, links) in cases {
        let gateways = Gateways::of(Gateways::builder(5, 1).links(links).settled());
        let per_second = crate::effort::sample_or(2_000, 10_000);
        assert!(repair_share(name, gateways, per_second) <= 20);
    }
    let mut gateways = Gateways::settled(5, 1);
    gateways.step(4, 30_000);
    assert!(repair_share("a wrong clock", gateways, 2_000) <= 20);
}

#[test]
#[ignore = "takes a minute"]
fn hundred_nodes_with_100_000_keys() {
    assert!(repair_share("100 nodes", Gateways::settled(100, 1), 10_000) <= 20);
}
