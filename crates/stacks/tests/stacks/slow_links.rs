//! Agents in two sites that share a slow link with a deep queue.

mod broken_host;
mod broken_paths;
mod detection;
mod restarts;
mod wrong_clocks;

use crate::effort;
use crate::fixtures::services;
use bruit_cluster::{Cluster, MS, Process, SECOND};
use bruit_proto::{Duration, Tags};
use bruit_sim::Bandwidth;
use bruit_stacks::events::Filter;
use bruit_stacks::kv::{Awaiting, Mutation};
use bruit_stacks::parts::ServicesPart;
use bruit_stacks::{Membership, Stack};
use std::ops::Range;

const SEEDS: Range<u64> = 1..4;
const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy)]
struct Setup {
    /// The first hosts, which include the seed.
    near: u32,
    /// The hosts behind the link.
    far: u32,
    has_zones: bool,
    membership: Membership,
    pause_tolerance: Duration,
    /// The instances of each near host.
    instances: usize,
    /// Whether the agents record their joins, and the first listens for an existing cluster.
    has_full_start: bool,
}

const DEVICE: Setup = Setup {
    near: 3,
    far: 1,
    has_zones: false,
    membership: Membership::Full,
    pause_tolerance: Duration::from_secs(10),
    instances: 0,
    has_full_start: true,
};
const TWO_SITES: Setup = Setup { near: 10, far: 10, ..DEVICE };

struct Sites {
    cluster: Cluster,
    far: Vec<u32>,
    /// The deaths that [`finish`](Sites::finish) accepts, counted in each view.
    tolerated_deaths: usize,
}

/// What it took until a condition held, and the link was quiet again.
#[derive(Debug)]
struct Cost {
    seconds: u64,
    kilobytes: u64,
}

impl Setup {
    /// Starts all hosts but the last `absent` ones, on a fast network.
    fn start(self, seed: u64, absent: u32) -> Sites {
        let n = self.near + self.far;
        let agent = move |mut process: Process| {
            let is_near = process.host < self.near;
            let zone = if is_near { "near" } else { "far" };
            process.tags = Tags::from_iter(self.has_zones.then_some(("zone", zone)));
            process.membership = self.membership;
            process.lifecycle.records_join &= self.has_full_start;
            process.lifecycle.may_be_seed = self.has_full_start;
            process.agent(|parts| {
                parts.pause_tolerance = Some(self.pause_tolerance);
                if is_near && self.instances > 0 {
                    parts.services = Some(ServicesPart::new(services(self.instances)));
                }
            })
        };
        let mut cluster = Cluster::builder(n).seed(seed).nodes(agent).build();
        cluster.settle(0..n - absent);
        Sites { cluster, far: (self.near..n).collect(), tolerated_deaths: 0 }
    }
}

impl Sites {
    fn limit(&mut self, kbit: u32, queue: Duration) {
        let queue = kbit * queue.as_millis() as u32 / 8;
        self.cluster.set_site_link(&self.far, Some(Bandwidth { kbit, queue }));
    }

    fn write(&mut self, count: usize, size: usize) {
        self.write_with_ttl(count, size, None);
    }

    fn write_with_ttl(&mut self, count: usize, size: usize, ttl: Option<Duration>) {
        let put =
            |i| Mutation { key: format!("k{i}"), value: Some(vec![7; size]), ttl, only_if: None };
        let batch: Vec<_> = (0..count).map(put).collect();
        self.cluster.write(0, &batch, None);
    }

    /// Writes `count` keys that begin with `prefix` on a host.
    fn write_on(&mut self, host: u32, prefix: &str, count: usize, size: usize) {
        let value = Some(vec![7; size]);
        let put = |i| Mutation {
            key: format!("{prefix}/{i}"),
            value: value.clone(),
            ttl: None,
            only_if: None,
        };
        let batch: Vec<_> = (0..count).map(put).collect();
        self.cluster.write(host, &batch, None);
    }

    /// Runs until `is_done` holds for all hosts. No member may die or report a stall meanwhile.
    fn finish(&mut self, is_done: impl Fn(&Cluster, u32) -> bool) -> Cost {
        let before = self.cluster.site_link_bytes();
        self.cluster.take_deaths();
        let time = self.cluster.poll(SECOND, 600 * SECOND, |cluster| {
            for i in 0..cluster.len() {
                assert_eq!(cluster.protocol(i).stalled_repairs(cluster.monotonic(i)), []);
            }
            (0..cluster.len()).all(|i| is_done(cluster, i))
        });
        self.cluster.run(10 * SECOND);
        let kilobytes = (self.cluster.site_link_bytes() - before) / 1_000;
        let cost = Cost { seconds: time.expect("it finishes").as_secs(), kilobytes };
        let deaths = self.cluster.take_deaths();
        assert!(deaths <= self.tolerated_deaths, "{deaths} deaths, {cost:?}");
        cost
    }
}

impl Cost {
    #[track_caller]
    fn assert_within(&self, seconds: u64, kilobytes: u64) {
        assert!(self.seconds <= seconds && self.kilobytes <= kilobytes, "{self:?}");
    }
}

fn has_all_keys(cluster: &Cluster, i: u32) -> bool {
    cluster.kv(i).is_ready() && cluster.kv(i).table().checksum() == cluster.kv(0).table().checksum()
}

/// Allows for the tolerance of an audit, and for the time since each store's last turn.
fn has_same_deadlines(cluster: &Cluster, i: u32) -> bool {
    let ttls = |i| {
        let table = cluster.kv(i).table();
        table.scan("k", None).filter_map(|row| table.remaining_ttl(row))
    };
    ttls(i).count() == ttls(0).count() && ttls(i).zip(ttls(0)).all(|(a, b)| a.abs_diff(b) <= 3_000)
}

#[test]
fn largest_value_crosses_once_per_agent_or_per_zone() {
    for seed in effort::sample(SEEDS) {
        for (has_zones, seconds, kilobytes) in [(false, 60, 14_000), (true, 15, 1_500)] {
            let mut sites = Setup { has_zones, ..TWO_SITES }.start(seed, 0);
            sites.limit(2_000, 300 * MS);
            sites.write(1, 1 << 20);
            sites.finish(has_all_keys).assert_within(seconds, kilobytes);
        }
    }
}

#[test]
fn large_value_with_a_ttl_crosses_once() {
    for seed in effort::sample(SEEDS) {
        for (setup, joiners, seconds) in
            [(DEVICE, 0, 10), (DEVICE, 1, 15), (Setup { has_zones: true, ..TWO_SITES }, 0, 15)]
        {
            let mut sites = setup.start(seed, joiners);
            sites.limit(2_000, 300 * MS);
            sites.write_with_ttl(1, 1 << 20, Some(HOUR));
            if joiners > 0 {
                sites.cluster.run(2 * SECOND);
                sites.cluster.start(3);
            }
            sites.finish(has_all_keys).assert_within(seconds, 1_500);
        }
    }
}

#[test]
fn import_with_a_ttl_gets_the_deadlines_of_its_writer() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 5, far: 5, has_zones: true, ..DEVICE }.start(seed, 0);
        sites.limit(256, SECOND);
        sites.write_with_ttl(1_000, 500, Some(HOUR));
        sites.finish(has_same_deadlines).assert_within(45, 1_600);
    }
}

#[test]
fn joiner_gets_the_deadlines_of_its_donor() {
    for seed in effort::sample(SEEDS) {
        let mut sites = DEVICE.start(seed, 1);
        sites.write_with_ttl(400, 500, Some(HOUR));
        sites.cluster.run(2 * SECOND);
        sites.limit(64, 3 * SECOND);
        sites.cluster.start(3);
        sites.finish(has_same_deadlines).assert_within(60, 360);
    }
}

#[test]
fn deadlines_agree_after_a_download_has_filled_the_queue() {
    for seed in effort::sample(SEEDS) {
        let mut sites = DEVICE.start(seed, 0);
        sites.limit(128, 10 * SECOND);
        for step in 0..800 {
            // The queue grows to about six seconds, and stays there.
            sites.cluster.load_site_link(if step < 400 { 1_840 } else { 1_550 });
            sites.cluster.run(100 * MS);
            if step == 400 {
                sites.write_with_ttl(40, 10, Some(HOUR));
            }
        }
        assert!(has_all_keys(&sites.cluster, 3) && !has_same_deadlines(&sites.cluster, 3));
        sites.finish(has_same_deadlines).assert_within(60, 250);
    }
}

#[test]
fn import_crosses_once_per_agent_or_per_zone() {
    for seed in effort::sample(SEEDS) {
        for (has_zones, seconds, kilobytes) in [(false, 130, 4_000), (true, 30, 800)] {
            let mut sites = Setup { near: 5, far: 5, has_zones, ..DEVICE }.start(seed, 0);
            sites.limit(256, SECOND);
            sites.write(1_000, 500);
            sites.finish(has_all_keys).assert_within(seconds, kilobytes);
        }
    }
}

#[test]
fn joiner_copies_the_store_once() {
    for seed in effort::sample(SEEDS) {
        let mut sites = DEVICE.start(seed, 1);
        sites.write(400, 500);
        sites.cluster.run(2 * SECOND);
        sites.limit(64, 3 * SECOND);
        sites.cluster.start(3);
        sites.finish(has_all_keys).assert_within(60, 320);
    }
}

#[test]
fn joiner_copies_the_store_from_its_own_zone() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { far: 2, has_zones: true, ..TWO_SITES }.start(seed, 1);
        sites.write(1, 1 << 20);
        sites.cluster.run(2 * SECOND);
        sites.limit(100_000, SECOND);
        sites.cluster.start(11);
        sites.finish(has_all_keys).assert_within(5, 100);
    }
}

/// Starts the agents of the far site behind a slow link, one per `interval`.
fn joining_site(seed: u64, interval: Duration) -> Sites {
    let mut sites = Setup { has_zones: true, ..TWO_SITES }.start(seed, 10);
    sites.write(1_000, 1_000);
    sites.cluster.run(2 * SECOND);
    sites.limit(256, SECOND);
    for i in 10..20 {
        sites.cluster.start(i);
        sites.cluster.run(interval);
    }
    sites
}

#[test]
fn site_that_joins_together_copies_the_store_once() {
    for seed in effort::sample(SEEDS) {
        for interval in [Duration::ZERO, SECOND] {
            joining_site(seed, interval).finish(has_all_keys).assert_within(70, 2_500);
        }
    }
}

/// Starts the far site, and returns while one of its agents is fetching the store.
fn site_in_mid_copy(seed: u64) -> Sites {
    let mut sites = joining_site(seed, Duration::ZERO);
    sites.cluster.run(20 * SECOND);
    sites
}

/// Returns whether the operator would be advised to accept the incomplete copy.
fn misses_donor(cluster: &Cluster, i: u32) -> bool {
    cluster.kv(i).sync_status(cluster.monotonic(i)).awaiting == Some(Awaiting::Donor)
}

#[test]
fn site_that_loses_its_fetcher_misses_no_donor() {
    for seed in effort::sample(SEEDS) {
        let Sites { mut cluster, mut far, .. } = site_in_mid_copy(seed);
        far.sort_by_key(|i| cluster.kv(*i).sync_status(cluster.monotonic(*i)).progress);
        cluster.kill(far.pop().unwrap());
        let elapsed = cluster.poll(100 * MS, 120 * SECOND, |cluster| {
            assert!(!far.iter().any(|i| misses_donor(cluster, *i)), "seed {seed}");
            far.iter().all(|i| has_all_keys(cluster, *i))
        });
        assert!(elapsed.is_some(), "seed {seed}");
    }
}

#[test]
fn site_that_loses_all_donors_reports_that() {
    for seed in effort::sample(SEEDS) {
        let Sites { mut cluster, far, .. } = site_in_mid_copy(seed);
        for i in 0..10 {
            cluster.unplug(i);
        }
        cluster.run(40 * SECOND);
        for _ in 0..60 {
            assert!(far.iter().all(|i| misses_donor(&cluster, *i)), "seed {seed}");
            cluster.run(SECOND);
        }
    }
}

#[test]
fn site_that_returns_fetches_missed_writes_once() {
    for seed in effort::sample(SEEDS) {
        for (count, size) in [(1_000, 1_000), (4, 250_000)] {
            let mut sites = Setup { has_zones: true, ..TWO_SITES }.start(seed, 0);
            sites.write(1_000, 1);
            sites.cluster.run(2 * SECOND);
            sites.cluster.partition(&sites.far);
            sites.cluster.run(60 * SECOND);
            sites.write(count, size);
            sites.cluster.run(5 * SECOND);
            sites.limit(512, SECOND);
            sites.cluster.heal();
            sites.finish(has_all_keys).assert_within(40, 2_200);
        }
    }
}

#[test]
fn copy_resumes_after_an_outage() {
    for seed in effort::sample(SEEDS) {
        let mut sites = DEVICE.start(seed, 1);
        sites.write(1_000, 1_000);
        sites.cluster.run(2 * SECOND);
        sites.limit(256, SECOND);
        sites.cluster.start(3);
        sites.cluster.run(30 * SECOND);
        sites.cluster.partition(&[3]);
        sites.cluster.run(90 * SECOND);
        sites.cluster.heal();
        sites.finish(has_all_keys).assert_within(40, 550);
    }
}

#[test]
fn missed_writes_are_repaired_by_one_peer() {
    // Several peers send sketches (4), a suspicion follows another (8), and comparisons cross (11).
    for seed in effort::sample(SEEDS).chain([4, 8, 11]) {
        for (count, size) in [(400, 500), (2, 100_000)] {
            let mut sites = Setup { near: 6, ..DEVICE }.start(seed, 0);
            sites.write(1_000, 1);
            sites.cluster.run(2 * SECOND);
            sites.cluster.partition(&[6]);
            sites.cluster.run(60 * SECOND);
            sites.write(count, size);
            sites.limit(64, 2 * SECOND);
            sites.cluster.heal();
            sites.finish(has_all_keys).assert_within(75, 550);
        }
    }
}

#[test]
fn three_givers_with_a_large_sketch_send_one_transfer_at_a_time() {
    for seed in effort::sample(1..9) {
        let mut sites = DEVICE.start(seed, 0);
        sites.write(1_000, 1);
        sites.write_on(0, "old", 1_000, 1);
        sites.cluster.run(2 * SECOND);
        sites.cluster.partition(&[3]);
        sites.cluster.run(60 * SECOND);
        // The sketch has about 22 kB, and the entries 320 kB.
        sites.write_on(0, "new", 800, 370);
        sites.cluster.run(2 * SECOND);
        sites.limit(64, 2 * SECOND);
        sites.cluster.heal();
        sites.finish(has_all_keys).assert_within(70, 600);
    }
}

#[test]
fn joiner_fetches_the_catalog_once() {
    for seed in effort::sample(SEEDS) {
        for (near, kilobytes) in [(3, 270), (18, 380)] {
            let instances = 450 / near as usize;
            let mut sites =
                Setup { near, instances, has_full_start: false, ..DEVICE }.start(seed, 1);
            sites.limit(128, 2 * SECOND);
            sites.cluster.start(near);
            sites
                .finish(|cluster, i| i < near || (0..near).all(|of| cluster.lists(i, "web", of)))
                .assert_within(30, kilobytes);
        }
    }
}

#[test]
fn backlog_of_events_is_repaired_by_one_peer() {
    for seed in effort::sample(SEEDS) {
        let mut sites = DEVICE.start(seed, 0);
        sites.cluster.partition(&[3]);
        sites.cluster.run(30 * SECOND);
        for _ in 0..400 {
            sites
                .cluster
                .command(0, |stack, cx| stack.event(cx, "e", &[7; 500], Filter::all()))
                .unwrap();
            sites.cluster.run(20 * MS);
        }
        sites.limit(64, 2 * SECOND);
        sites.cluster.heal();
        let digest = |cluster: &Cluster, i| cluster.protocol(i).events().store().digest();
        sites.finish(|cluster, i| digest(cluster, i) == digest(cluster, 0)).assert_within(50, 420);
    }
}

#[test]
fn backlog_of_events_crosses_once_per_agent() {
    // Sessions cross (11), a survey suspects a member (24), and refusals follow a timeout (97).
    for seed in effort::sample(SEEDS).chain([11, 24, 97]) {
        let mut sites = Setup { far: 3, ..DEVICE }.start(seed, 0);
        sites.cluster.partition(&[3, 4, 5]);
        sites.cluster.run(20 * SECOND);
        for _ in 0..300 {
            let send = |stack: &mut Stack, cx: &mut bruit_proto::Context<'_, Stack>| {
                stack.event(cx, "e", &[7; 400], Filter::all())
            };
            sites.cluster.command(0, send).unwrap();
            sites.cluster.run(2 * MS);
        }
        sites.cluster.run(4 * SECOND);
        sites.limit(64, 3 * SECOND);
        sites.cluster.heal();
        // The link is saturated before every agent has measured it again.
        sites.tolerated_deaths = 1;
        let digest = |cluster: &Cluster, i| cluster.protocol(i).events().store().digest();
        sites.finish(|cluster, i| digest(cluster, i) == digest(cluster, 0)).assert_within(80, 750);
    }
}

#[test]
fn queue_that_fills_suddenly_causes_no_death() {
    for seed in effort::sample(1..12) {
        let mut sites = Setup { far: 3, has_zones: true, ..DEVICE }.start(seed, 0);
        sites.limit(64, 3 * SECOND);
        sites.write(20, 10_000);
        sites.finish(has_all_keys).assert_within(60, 500);
    }
}

#[test]
fn sites_start_together_with_a_catalog() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { far: 3, instances: 100, ..DEVICE }.start(seed, 6);
        sites.limit(256, 2 * SECOND);
        sites.cluster.start_all(0..6, 0);
        sites
            .finish(|cluster, i| i < 3 || (0..3).all(|of| cluster.lists(i, "web", of)))
            .assert_within(25, 865);
    }
}

#[test]
fn cold_start_settles_within_a_minute() {
    for seed in effort::sample(SEEDS).chain([5, 6]) {
        let mut sites = Setup { has_full_start: false, ..TWO_SITES }.start(seed, 20);
        sites.limit(64, SECOND);
        sites.cluster.start_all(0..20, 0);
        // The link drops most refutations, so a few of the 380 views may briefly have a death.
        sites.cluster.run(60 * SECOND);
        let deaths = sites.cluster.take_deaths();
        assert!(deaths < 20, "seed {seed}: {deaths}");
        sites.finish(has_all_keys).assert_within(0, 40);
    }
}

#[test]
fn first_start_settles_once_the_joins_have_crossed_the_link() {
    for seed in effort::sample(SEEDS) {
        let mut sites = TWO_SITES.start(seed, 20);
        sites.limit(64, SECOND);
        sites.cluster.start_all(0..20, 0);
        sites.cluster.run(90 * SECOND);
        let has_joins = |cluster: &Cluster, i| cluster.protocol(i).history().log().len() == 19;
        sites.finish(has_joins).assert_within(0, 40);
    }
}

#[test]
fn agent_that_no_peer_can_connect_to_notices_it() {
    let mut sites = DEVICE.start(1, 1);
    for i in 0..3 {
        sites.cluster.reject(i, 3);
    }
    sites.cluster.start(3);
    for expected in [vec![3], vec![]] {
        sites.cluster.run(90 * SECOND);
        let has_noticed =
            |i: &u32| sites.cluster.protocol(*i).swim().diagnostics().failed_visitor().is_some();
        assert_eq!(Vec::from_iter((0..4).filter(has_noticed)), expected);
        sites.cluster.heal();
    }
}
