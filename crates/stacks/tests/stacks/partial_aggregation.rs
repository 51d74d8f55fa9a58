//! Tests of aggregation in clusters with partial membership.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Record, Restored, Tags, Time};
use bruit_stacks::aggregate::{Aggregate, Answer, Config, Event, Query, Totals};
use bruit_stacks::events::Filter;
use bruit_stacks::swim::Profile;
use bruit_stacks::{CoreConfig, Full, Membership, history};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

struct Cluster {
    net: Harness<Full>,
    receiver: Receiver<(u32, Event)>,
    events: BTreeMap<u32, Vec<Event>>,
}

fn record(site: u32) -> Arc<Record> {
    let at = format!("10.0.{}.{}:7946", site / 250, site % 250).parse().unwrap();
    let role = if site.is_multiple_of(3) { "web" } else { "db" };
    Arc::new(Record::new(&format!("n{site}"), 1, vec![at], [("role", role)].into_iter().collect::<Tags>()).unwrap())
}

/// Returns a node whose gauge `load` equals its site number.
fn node(site: u32, sender: Sender<(u32, Event)>, config: &Arc<Config>, profile: Profile) -> Full {
    let record = record(site);
    let mut aggregate = Aggregate::new(record.clone(), config.clone()).unwrap();
    aggregate.set(Time::ZERO, "load", site.into()).unwrap();
    let listener = Box::new(move |event| sender.send((site, event)).unwrap());
    let full = Full::full(site.into(), CoreConfig::of(profile), history::Config::default(), record, &Restored::default());
    full.with_membership(Membership::Partial, Arc::default()).with_aggregate(aggregate, listener)
}

impl Cluster {
    fn new(n: u32, seed: u64, loss_ppm: u32) -> Cluster {
        Cluster::with(n, seed, Links { loss_ppm, ..Links::default() }, Config::default(), Profile::Lan)
    }

    fn with(n: u32, seed: u64, links: Links, config: Config, profile: Profile) -> Cluster {
        let ((sender, receiver), mut site, config) = (channel(), 0, Arc::new(config));
        let mut net = Harness::with_ids((1..=n).map(|i| record(i).id()).collect(), seed, links, |_| {
            site += 1;
            node(site, sender.clone(), &config, profile)
        });
        for i in 2..=n {
            net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1), PeerId::contact(2)]));
            net.run(Duration::from_millis(20));
        }
        net.run(Duration::from_secs(20));
        Cluster { net, receiver, events: BTreeMap::new() }
    }

    fn events(&mut self, site: u32) -> Vec<Event> {
        self.receiver.try_iter().for_each(|(site, event)| self.events.entry(site).or_default().push(event));
        self.events.remove(&site).unwrap_or_default()
    }

    fn query(&mut self, site: u32, query: Query) -> Answer {
        self.events(site);
        let wait = Duration::from_secs(2);
        self.net.turn(site, |full, cx| full.in_aggregate(cx, |aggregate, cx| aggregate.query(cx, query, wait))).unwrap().unwrap();
        for _ in 0..2100 {
            self.net.run(Duration::from_millis(1));
            if let Some(Event::Answered(answer)) = self.events(site).into_iter().next() {
                return *answer;
            }
        }
        panic!("no answer");
    }

    /// Returns the sums that a node has received for its standing query since the last call.
    fn standing_sums(&mut self, site: u32) -> Vec<f64> {
        let sum = |event| if let Event::Found { totals, .. } = event { Some(totals.sum) } else { None };
        self.events(site).into_iter().filter_map(sum).collect()
    }

    fn coordinators(&self, n: u32) -> Vec<u32> {
        let coordinates = |i: &u32| self.net.is_up(*i) && self.net.site(*i).aggregate().is_some_and(Aggregate::is_coordinator);
        (1..=n).filter(coordinates).collect()
    }
}

fn load() -> Query {
    Query::of("load").unwrap()
}

#[test]
fn every_node_is_counted_once_with_partial_views() {
    for (seed, loss) in [(1, 0), (2, 0), (3, 50_000), (4, 200_000)] {
        let mut cluster = Cluster::new(100, seed, loss);
        for site in [1, 50, 100] {
            let answer = cluster.query(site, load().with_top(2).unwrap());
            let Totals { answered, count, sum, top, called, .. } = &answer.totals;
            assert_eq!((*answered, *count, *sum), (100, 100, 5050.0), "seed {seed}, {:?}", answer.took);
            let names: Vec<&str> = top.iter().map(|sample| &*called[&sample.peer]).collect();
            assert_eq!((names, called.len()), (vec!["n100", "n99"], 3), "only the nodes in the result have their names included");
            assert!(loss > 0 || answer.took <= Duration::from_millis(50), "{:?}", answer.took);
        }
    }
}

/// A node keeps swapping neighbours for two minutes after joining, even while a query is in flight.
#[test]
fn former_neighbour_still_responds() {
    for seed in 1..=3 {
        let mut cluster = Cluster::new(100, seed, 0);
        for query in 0..60 {
            let answer = cluster.query(1 + query, load());
            assert_eq!((answer.totals.answered, answer.totals.sum), (100, 5050.0), "seed {seed}, query {query}");
            cluster.net.run(Duration::from_secs(2));
        }
    }
}

#[test]
fn filtered_and_name_queries_work() {
    let mut cluster = Cluster::new(30, 5, 0);
    let web = Filter::tags([("role", "web")]).unwrap();
    let totals = cluster.query(9, load().within(web)).totals;
    assert_eq!((totals.answered, totals.outside, totals.sum), (10, 20, 165.0));
    assert_eq!(cluster.query(9, Query::names()).totals.names["load"], 30);
}

/// As with full membership, a silent node is awaited until the deadline, but not once its failure is known.
#[test]
fn failed_nodes_delay_a_query_only_until_they_are_detected() {
    let mut cluster = Cluster::new(60, 6, 0);
    (31..=35).for_each(|site| cluster.net.kill(site));
    let answer = cluster.query(1, load());
    assert_eq!((answer.totals.answered, answer.totals.sum), (55, 1830.0 - 165.0));
    assert!(answer.totals.silent() == 5 && answer.took <= Duration::from_secs(2), "{answer:?}");
    cluster.net.run(Duration::from_secs(20));
    let answer = cluster.query(1, load());
    assert!(answer.totals.nodes() == 55 && answer.took < Duration::from_millis(50), "{answer:?}");
}

/// One subscriber runs the query on behalf of all, and another takes over when it fails.
#[test]
fn standing_query_has_one_coordinator() {
    let n = 50;
    let mut cluster = Cluster::new(n, 7, 0);
    for i in 1..=n {
        cluster.net.turn(i, |full, cx| full.in_aggregate(cx, |aggregate, cx| aggregate.subscribe(cx, load()))).unwrap().unwrap();
    }
    let mut sum = 1275.0;
    for _ in 0..3 {
        cluster.net.run(Duration::from_secs(8));
        (1..=n).for_each(|i| drop(cluster.standing_sums(i)));
        cluster.net.run(Duration::from_secs(10));
        let coordinators = cluster.coordinators(n);
        assert_eq!(coordinators.len(), 1, "{coordinators:?}");
        let up: Vec<u32> = (1..=n).filter(|i| cluster.net.is_up(*i)).collect();
        for i in up {
            let found = cluster.standing_sums(i);
            assert!((9..=11).contains(&found.len()) && found.iter().all(|x| *x == sum), "node {i}: {found:?}, not {sum}");
        }
        cluster.net.kill(coordinators[0]);
        sum -= f64::from(coordinators[0]);
    }
}

#[test]
fn a_standing_query_covers_all_nodes_over_slow_links() {
    for seed in 1..=3 {
        let (n, delay) = (40, Duration::from_millis(200));
        let links = Links { delay: (delay, delay + Duration::from_millis(10)), ..Links::default() };
        let mut cluster = Cluster::with(n, seed, links, Config { again: delay, ..Config::default() }, Profile::Wan);
        for i in 1..=n {
            cluster
                .net
                .turn(i, |full, cx| full.in_aggregate(cx, |aggregate, cx| aggregate.subscribe(cx, load())))
                .unwrap()
                .unwrap();
        }
        cluster.net.run(Duration::from_secs(15));
        cluster.events(1);
        cluster.net.run(Duration::from_secs(30));
        let found = cluster.standing_sums(1);
        assert!(found.len() >= 10 && found.iter().all(|sum| *sum == 820.0), "seed {seed}: {found:?}");
        assert_eq!(cluster.coordinators(n).len(), 1);
    }
}

/// Starts 30 queries on each node at once, and returns their answers.
fn burst(cluster: &mut Cluster, n: u32) -> Vec<(u32, Totals)> {
    let wait = Duration::from_secs(2);
    for site in (0..30).flat_map(|_| 1..=n) {
        cluster
            .net
            .turn(site, |full, cx| full.in_aggregate(cx, |aggregate, cx| aggregate.query(cx, load(), wait)))
            .unwrap()
            .unwrap();
    }
    cluster.net.run(Duration::from_secs(3));
    let totals = |(site, event)| if let Event::Answered(answer) = event { Some((site, answer.totals)) } else { None };
    let answers: Vec<_> = cluster.receiver.try_iter().filter_map(totals).collect();
    assert_eq!(answers.len(), 30 * n as usize);
    answers
}

#[test]
fn a_burst_in_a_small_cluster_is_answered_completely() {
    for seed in 1..=3 {
        for (site, totals) in burst(&mut Cluster::new(8, seed, 0), 8) {
            assert_eq!((totals.answered, totals.silent(), totals.sum), (8, 0, 36.0), "seed {seed}, node {site}");
        }
    }
}

#[test]
fn overload_neither_inflates_counts_nor_affects_later_queries() {
    // The slow links of the first cluster and the size of the second both fill the tables.
    for (n, millis) in [(8, 60), (16, 2)] {
        let links = Links { delay: (Duration::from_millis(millis / 2), Duration::from_millis(millis)), ..Links::default() };
        let mut cluster = Cluster::with(n, 1, links, Config::default(), Profile::Lan);
        let sum = f64::from(n * (n + 1) / 2);
        for (site, totals) in burst(&mut cluster, n) {
            assert!(totals.nodes() <= n.into() && !totals.missing.contains(&record(site).id()), "{n}, node {site}: {totals:?}");
            assert!(totals.silent() > 0 || totals.sum == sum, "{n}, node {site}: {totals:?}");
        }
        let counters =
            |cluster: &Cluster| (1..=n).map(|i| cluster.net.site(i).aggregate().unwrap().counters()).collect::<Vec<_>>();
        let before = counters(&cluster);
        assert!(before.iter().any(|counters| counters.refused > 0), "{n} nodes were not overloaded");
        cluster.net.run(Duration::from_secs(8));
        assert_eq!(counters(&cluster), before, "traffic outlived the queries");
        for site in 1..=n {
            let totals = cluster.query(site, load()).totals;
            assert_eq!((totals.answered, totals.silent(), totals.sum), (n, 0, sum), "node {site}");
        }
    }
}
