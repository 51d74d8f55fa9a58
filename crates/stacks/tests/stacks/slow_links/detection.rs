//! Slow links and short outages cause no death, and do not delay a real one.

use super::{DEVICE, SEEDS, Setup, Sites, TWO_SITES};
use crate::effort;
use bruit_cluster::{MS, SECOND, id};
use bruit_proto::Duration;
use std::ops::Range;

impl Sites {
    /// Runs while a download offers 1.2 Mbit/s to the link.
    fn download(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 10 {
            self.cluster.load_site_link(1_500);
            self.cluster.run(10 * MS);
        }
    }

    fn is_dead(&self, victim: u32, mut observers: Range<u32>) -> bool {
        observers.all(|i| !self.cluster.protocol(i).swim().member(id(victim)).unwrap().is_live())
    }
}

#[test]
fn members_that_return_from_an_outage_do_not_delay_the_death_of_another() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 8, far: 4, ..DEVICE }.start(seed, 0);
        sites.cluster.partition(&sites.far);
        sites.cluster.run(4_500 * MS);
        sites.cluster.heal();
        sites.cluster.unplug(11);
        sites.cluster.run(4_500 * MS);
        assert!(sites.is_dead(11, 0..8), "seed {seed}");
    }
}

#[test]
fn host_that_cannot_receive_is_not_taken_for_a_slow_one() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 7, ..DEVICE }.start(seed, 0);
        for i in 0..7 {
            sites.cluster.cut(i, 7);
        }
        sites.cluster.run(7 * SECOND);
        assert!(sites.is_dead(7, 0..7), "seed {seed}");
    }
}

#[test]
fn full_link_to_another_site_does_not_delay_a_local_death() {
    for seed in 1..=6 {
        let mut sites = Setup { near: 6, far: 6, ..DEVICE }.start(seed, 0);
        sites.limit(1_000, 3 * SECOND);
        sites.download(60 * SECOND);
        assert_eq!(sites.cluster.take_deaths(), 0, "seed {seed}");
        sites.cluster.kill(5);
        sites.download(10 * SECOND);
        assert!(sites.is_dead(5, 0..5), "seed {seed}");
    }
}

#[test]
fn slow_member_survives_a_short_outage_and_its_crash_is_detected() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 11, ..DEVICE }.start(seed, 0);
        sites.limit(1_000, 2_500 * MS);
        sites.download(60 * SECOND);
        sites.cluster.partition(&sites.far);
        sites.download(3 * SECOND);
        sites.cluster.heal();
        sites.download(30 * SECOND);
        assert_eq!(sites.cluster.take_deaths(), 0, "seed {seed}");
        sites.cluster.unplug(11);
        sites.download(30 * SECOND);
        assert!(sites.is_dead(11, 0..11), "seed {seed}");
    }
}

#[test]
fn download_causes_no_death() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 10, ..DEVICE }.start(seed, 0);
        sites.limit(1_000, 2 * SECOND);
        sites.download(60 * SECOND);
        assert_eq!(sites.cluster.take_deaths(), 0, "seed {seed}");
    }
}

#[test]
fn member_survives_an_outage_of_four_seconds_but_not_of_seven() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 10, ..DEVICE }.start(seed, 0);
        for seconds in [4, 4, 4, 4, 7] {
            sites.cluster.partition(&[10]);
            sites.cluster.run(seconds * SECOND);
            sites.cluster.heal();
            sites.cluster.run(20_250 * MS);
            assert_eq!(sites.cluster.take_deaths() > 0, seconds == 7, "seed {seed}");
        }
    }
}

#[test]
fn acks_of_a_paused_member_are_not_taken_for_congestion() {
    for seed in effort::sample(SEEDS) {
        for seconds in [8, 13] {
            let mut sites = TWO_SITES.start(seed, 0);
            sites.cluster.pause(15, seconds * SECOND);
            sites.cluster.run((seconds + 1) * SECOND);
            sites.cluster.partition(&sites.far);
            let time = sites.cluster.poll(SECOND, 60 * SECOND, |cluster| {
                (0..20).all(|i| {
                    cluster.protocol(i).swim().members().filter(|it| it.is_live()).count() == 10
                })
            });
            assert!(time.unwrap() <= 12 * SECOND, "seed {seed}: {time:?}");
        }
    }
}

#[test]
fn refutation_of_a_paused_member_does_not_delay_the_death_of_another() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 4, ..DEVICE }.start(seed, 0);
        sites.cluster.pause(0, 8 * SECOND);
        sites.cluster.run(2 * SECOND);
        sites.cluster.partition(&sites.far);
        let time = sites.cluster.poll(SECOND, 60 * SECOND, |cluster| {
            (1..4).all(|i| cluster.protocol(i).swim().members().any(|it| !it.is_live()))
        });
        assert!(time.unwrap() <= 12 * SECOND, "seed {seed}: {time:?}");
    }
}

#[test]
fn short_partition_does_not_delay_a_later_death() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 14, far: 3, ..DEVICE }.start(seed, 0);
        sites.cluster.partition(&sites.far);
        sites.cluster.run(4 * SECOND);
        sites.cluster.heal();
        sites.cluster.run(6 * SECOND);
        sites.cluster.partition(&[0]);
        let silent = sites.cluster.protocol(0).swim().me().id();
        let time = sites.cluster.poll(SECOND, 60 * SECOND, |cluster| {
            (1..cluster.len())
                .all(|i| !cluster.protocol(i).swim().member(silent).unwrap().is_live())
        });
        assert!(time.unwrap() <= 12 * SECOND, "seed {seed}: {time:?}");
    }
}
