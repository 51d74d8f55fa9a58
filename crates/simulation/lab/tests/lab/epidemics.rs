//! Published results on rumor mongering, reproduced with few runs and correspondingly wider bounds.

use crate::runner;
use bruit_lab::cycles::Complete;
use bruit_lab::epidemic::{Epidemic, Metrics, simulate};
use bruit_lab::paper::demers::{self, Rules, Table};
use bruit_lab::paper::{beat_demers, rounds};
use bruit_rumor::{Config, Exchange, Stop};

#[test]
#[ignore = "a long campaign"]
fn demers_tables_are_reproduced() {
    for table in [Table::One, Table::Two, Table::Three] {
        let paper = demers::paper(table, Rules::default(), 0.02, &runner(2));
        assert!(paper.holds(), "{paper:#?}");
    }
}

#[test]
fn table_1_is_not_reproduced_without_counter_reset() {
    let paper = demers::paper(
        Table::One,
        Rules { reset: Some(false), ..Rules::default() },
        0.1,
        &runner(2),
    );
    assert!(!paper.holds(), "{paper:#?}");
}

#[test]
fn rounds_match_the_formulas() {
    let paper = rounds::paper(&[8, 12], 20, &runner(2));
    assert!(paper.holds(), "{paper:#?}");
}

#[test]
fn minimized_rumors_improve_on_demers_tables() {
    let paper = beat_demers::paper(40, &runner(2));
    assert!(paper.holds(), "{paper:#?}");
}

/// Without a connection limit and without a coin flip per contact, the order in which nodes act
/// does not affect the result.
#[test]
fn node_order_is_irrelevant_without_a_connection_limit() {
    for exchange in [Exchange::Push, Exchange::Pull, Exchange::PushPull] {
        for k in [1, 2] {
            let config =
                Config { exchange, stop: Stop::Counter { feedback: true, k }, ..Config::default() };
            let run = |shuffled| {
                let mut epidemic = Epidemic::new(&config, Complete(300), 7).expect("valid config");
                if shuffled {
                    epidemic.cycles().shuffle();
                }
                while !epidemic.is_over() {
                    epidemic.step();
                }
                epidemic.metrics()
            };
            assert_eq!(run(true), run(false), "{config:?}");
        }
    }
}

/// Section 1.4: a connection limit of one hurts pull, but helps push because the rejected contacts
/// target sites already informed.
#[test]
fn connection_limit_helps_push_and_hurts_pull() {
    let residue = |exchange, connections| {
        let config = Config {
            exchange,
            connections,
            stop: Stop::Counter { feedback: true, k: 2 },
            reset: false,
            ..Config::default()
        };
        let metrics = |seed| -> Metrics { simulate(&config, 500, seed).expect("valid config") };
        (0..60).map(|seed| metrics(seed).residue).sum::<f64>()
    };
    assert!(residue(Exchange::Push, Some(1)) < 0.8 * residue(Exchange::Push, None));
    assert!(residue(Exchange::Pull, Some(1)) > 2.0 * residue(Exchange::Pull, None));
}
