//! A simulated cluster in which every node has a `load` gauge.

use bruit_aggregate::{Aggregate, Answer, Config, Event, Query};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Record, Tags, Time};
use std::sync::Arc;

pub(crate) fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Creates a node whose `load` is its site number. Odd sites have the role `web`, even ones `db`.
pub(crate) fn node(site: u64, config: &Arc<Config>) -> Aggregate {
    let tags: Tags = [("role", if site % 2 == 1 { "web" } else { "db" })].into_iter().collect();
    let record =
        Record::new(&format!("n{site}"), site, vec!["127.0.0.1:1".parse().unwrap()], tags).unwrap();
    let mut node = Aggregate::with_id(PeerId(site), Arc::new(record), Arc::clone(config)).unwrap();
    node.set(Time::ZERO, "load", site as f64).unwrap();
    node
}

pub(crate) struct Cluster {
    pub(crate) h: Harness<Aggregate>,
}

impl Cluster {
    pub(crate) fn new(n: u32, seed: u64, loss_ppm: u32) -> Cluster {
        let config = Arc::new(Config::default());
        let links = Links { loss_ppm, ..Links::default() };
        Cluster { h: Harness::new(n, seed, links, |id| node(id.0, &config)).without_trace_hash() }
    }

    /// Creates nodes that query in waves and are all neighbours of each other.
    pub(crate) fn of_neighbours(n: u32, seed: u64) -> Cluster {
        let config = Arc::new(Config::default());
        Cluster {
            h: Harness::new(n, seed, Links::default(), |id| node(id.0, &config).among_neighbours())
                .without_trace_hash(),
        }
    }

    /// Runs a query from site 1 with a two-second timeout.
    pub(crate) fn query(&mut self, query: Query) -> Answer {
        self.query_with_timeout(query, millis(2000))
    }

    pub(crate) fn query_with_timeout(&mut self, query: Query, wait: Duration) -> Answer {
        self.h.events(1);
        self.h.turn(1, |node, cx| node.query(cx, query, wait)).unwrap();
        for _ in 0..wait.as_millis() + 1 {
            for event in self.h.events(1) {
                if let Event::Answered(answer) = event {
                    return *answer;
                }
            }
            self.h.run(millis(1));
        }
        panic!("no answer");
    }
}

pub(crate) fn load() -> Query {
    Query::of("load").unwrap()
}
