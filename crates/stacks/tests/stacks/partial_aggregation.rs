//! Tests of aggregation in clusters with partial membership.

use crate::effort;
use crate::harness::{Network, id, lossy, web_every};
use bruit_cluster::SECOND;
use bruit_proto::harness::Links;
use bruit_proto::{Duration, Time};
use bruit_stacks::aggregate::{Aggregate, Answer, Config, Event, Query, Totals};
use bruit_stacks::events::Filter;
use bruit_stacks::parts::AggregatePart;
use bruit_stacks::swim::Profile;
use bruit_stacks::{CoreConfig, Membership};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

struct Aggregation {
    net: Network,
    receiver: Receiver<(u32, Event)>,
    events: BTreeMap<u32, Vec<Event>>,
}

impl Aggregation {
    /// `loss` is the packet loss in percent.
    fn new(n: u32, seed: u64, loss: u32) -> Aggregation {
        Aggregation::with(n, seed, lossy(loss), Config::default(), Profile::Lan)
    }

    /// Returns a settled cluster in which each node's gauge `load` equals its site number.
    fn with(n: u32, seed: u64, links: Links, config: Config, profile: Profile) -> Aggregation {
        let (sender, receiver) = channel();
        let config = Arc::new(config);
        let mut net = Network::new(n, seed, links, |process| {
            let mut process = web_every(3, process);
            process.config = CoreConfig::of(profile);
            process.membership = Membership::Partial;
            let mut aggregate = AggregatePart::new(&process.record(), config.clone());
            aggregate.protocol.set(Time::ZERO, "load", process.host.into()).unwrap();
            let (site, sender) = (process.host, sender.clone());
            aggregate.listener = Box::new(move |event| sender.send((site, event)).unwrap());
            process.library(|parts| parts.aggregate = Some(aggregate))
        });
        net.join_in_turn(|_| vec![1, 2]);
        Aggregation { net, receiver, events: BTreeMap::new() }
    }

    fn events(&mut self, site: u32) -> Vec<Event> {
        self.receiver
            .try_iter()
            .for_each(|(site, event)| self.events.entry(site).or_default().push(event));
        self.events.remove(&site).unwrap_or_default()
    }

    /// Subscribes the first `n` nodes to a standing query.
    fn subscribe(&mut self, n: u32) {
        for i in 1..=n {
            self.net
                .turn(i, |stack, cx| {
                    stack.in_aggregate(cx, |aggregate, cx| aggregate.subscribe(cx, load()))
                })
                .unwrap()
                .unwrap();
        }
    }

    fn start_query(&mut self, site: u32, query: Query) {
        let wait = 2 * SECOND;
        self.net
            .turn(site, |stack, cx| {
                stack.in_aggregate(cx, |aggregate, cx| aggregate.query(cx, query, wait))
            })
            .unwrap()
            .unwrap();
    }

    fn query(&mut self, site: u32, query: Query) -> Answer {
        self.events(site);
        self.start_query(site, query);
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
        let sum =
            |event| if let Event::Found { totals, .. } = event { Some(totals.sum) } else { None };
        self.events(site).into_iter().filter_map(sum).collect()
    }

    fn coordinators(&self, n: u32) -> Vec<u32> {
        let coordinates = |i: &u32| {
            self.net.is_up(*i)
                && self.net.site(*i).aggregate().is_some_and(Aggregate::is_coordinator)
        };
        (1..=n).filter(coordinates).collect()
    }
}

fn load() -> Query {
    Query::of("load").unwrap()
}

#[test]
fn every_node_is_counted_once_with_partial_views() {
    for (seed, loss) in [(1, 0), (2, 0), (3, 5), (4, 20)] {
        let mut cluster = Aggregation::new(100, seed, loss);
        for site in [1, 50, 100] {
            let answer = cluster.query(site, load().with_top(2).unwrap());
            let Totals { answered, count, sum, top, called, .. } = &answer.totals;
            assert_eq!(
                (*answered, *count, *sum),
                (100, 100, 5050.0),
                "seed {seed}, {:?}",
                answer.took
            );
            let names: Vec<&str> = top.iter().map(|sample| &*called[&sample.peer]).collect();
            assert_eq!(
                (names, called.len()),
                (vec!["n100", "n99"], 3),
                "only the nodes in the result have their names included"
            );
            assert!(loss > 0 || answer.took <= Duration::from_millis(50), "{:?}", answer.took);
        }
    }
}

/// A node keeps swapping neighbours for two minutes after joining, even while a query is in flight.
#[test]
fn former_neighbour_still_responds() {
    for seed in effort::sample(1..=3) {
        let mut cluster = Aggregation::new(100, seed, 0);
        for query in 0..60 {
            let answer = cluster.query(1 + query, load());
            assert_eq!(
                (answer.totals.answered, answer.totals.sum),
                (100, 5050.0),
                "seed {seed}, query {query}"
            );
            cluster.net.run(2 * SECOND);
        }
    }
}

#[test]
fn filtered_and_name_queries_work() {
    let mut cluster = Aggregation::new(30, 5, 0);
    let web = Filter::tags([("role", "web")]).unwrap();
    let totals = cluster.query(9, load().within(web)).totals;
    assert_eq!((totals.answered, totals.outside, totals.sum), (10, 20, 165.0));
    assert_eq!(cluster.query(9, Query::names()).totals.names["load"], 30);
}

/// As with full membership, a silent node is awaited until the deadline, but not once its failure
/// is known.
#[test]
fn failed_nodes_delay_a_query_only_until_they_are_detected() {
    let mut cluster = Aggregation::new(60, 6, 0);
    (31..=35).for_each(|site| cluster.net.kill(site));
    let answer = cluster.query(1, load());
    assert_eq!((answer.totals.answered, answer.totals.sum), (55, 1830.0 - 165.0));
    assert!(answer.totals.silent() == 5 && answer.took <= 2 * SECOND, "{answer:?}");
    cluster.net.run(20 * SECOND);
    let answer = cluster.query(1, load());
    assert!(answer.totals.nodes() == 55 && answer.took < Duration::from_millis(50), "{answer:?}");
}

/// One subscriber runs the query on behalf of all, and another takes over when it fails.
#[test]
fn standing_query_has_one_coordinator() {
    let n = 50;
    let mut cluster = Aggregation::new(n, 7, 0);
    cluster.subscribe(n);
    let mut sum = 1275.0;
    for _ in 0..3 {
        cluster.net.run(8 * SECOND);
        (1..=n).for_each(|i| drop(cluster.standing_sums(i)));
        cluster.net.run(10 * SECOND);
        let coordinators = cluster.coordinators(n);
        assert_eq!(coordinators.len(), 1, "{coordinators:?}");
        let up: Vec<u32> = (1..=n).filter(|i| cluster.net.is_up(*i)).collect();
        for i in up {
            let found = cluster.standing_sums(i);
            assert!(
                (9..=11).contains(&found.len()) && found.iter().all(|x| *x == sum),
                "node {i}: {found:?}, not {sum}"
            );
        }
        cluster.net.kill(coordinators[0]);
        sum -= f64::from(coordinators[0]);
    }
}

#[test]
fn a_standing_query_covers_all_nodes_over_slow_links() {
    for seed in effort::sample(1..=3) {
        let (n, delay) = (40, Duration::from_millis(200));
        let links = Links { delay: (delay, delay + Duration::from_millis(10)), ..Links::default() };
        let mut cluster = Aggregation::with(
            n,
            seed,
            links,
            Config { again: delay, ..Config::default() },
            Profile::Wan,
        );
        cluster.subscribe(n);
        cluster.net.run(15 * SECOND);
        cluster.events(1);
        cluster.net.run(30 * SECOND);
        let found = cluster.standing_sums(1);
        assert!(
            found.len() >= 10 && found.iter().all(|sum| *sum == 820.0),
            "seed {seed}: {found:?}"
        );
        assert_eq!(cluster.coordinators(n).len(), 1);
    }
}

/// Starts 30 queries on each node at once, and returns their answers.
fn burst(cluster: &mut Aggregation, n: u32) -> Vec<(u32, Totals)> {
    for site in (0..30).flat_map(|_| 1..=n) {
        cluster.start_query(site, load());
    }
    cluster.net.run(3 * SECOND);
    let totals = |(site, event)| {
        if let Event::Answered(answer) = event { Some((site, answer.totals)) } else { None }
    };
    let answers: Vec<_> = cluster.receiver.try_iter().filter_map(totals).collect();
    assert_eq!(answers.len(), 30 * n as usize);
    answers
}

#[test]
fn a_burst_in_a_small_cluster_is_answered_completely() {
    for seed in effort::sample(1..=3) {
        for (site, totals) in burst(&mut Aggregation::new(8, seed, 0), 8) {
            assert_eq!(
                (totals.answered, totals.silent(), totals.sum),
                (8, 0, 36.0),
                "seed {seed}, node {site}"
            );
        }
    }
}

#[test]
fn overload_neither_inflates_counts_nor_affects_later_queries() {
    // The slow links of the first cluster and the size of the second both fill the tables.
    for (n, millis) in effort::sample([(8, 60), (16, 2)]) {
        let links = Links {
            delay: (Duration::from_millis(millis / 2), Duration::from_millis(millis)),
            ..Links::default()
        };
        let mut cluster = Aggregation::with(n, 1, links, Config::default(), Profile::Lan);
        let sum = f64::from(n * (n + 1) / 2);
        for (site, totals) in burst(&mut cluster, n) {
            assert!(
                totals.nodes() <= n.into() && !totals.missing.contains(&id(site)),
                "{n}, node {site}: {totals:?}"
            );
            assert!(totals.silent() > 0 || totals.sum == sum, "{n}, node {site}: {totals:?}");
        }
        let counters = |cluster: &Aggregation| {
            (1..=n).map(|i| cluster.net.site(i).aggregate().unwrap().counters()).collect::<Vec<_>>()
        };
        let before = counters(&cluster);
        assert!(
            before.iter().any(|counters| counters.refused > 0),
            "{n} nodes were not overloaded"
        );
        cluster.net.run(8 * SECOND);
        assert_eq!(counters(&cluster), before, "traffic outlived the queries");
        for site in 1..=n {
            let totals = cluster.query(site, load()).totals;
            assert_eq!((totals.answered, totals.silent(), totals.sum), (n, 0, sum), "node {site}");
        }
    }
}
