//! Questions that are asked once.

use crate::common::{Cluster, load, millis};
use bruit_aggregate::{Held, MAX_ASKED, Question, Refused};
use bruit_kit::Filter;
use bruit_proto::PeerId;

#[test]
fn all_add_up() {
    for n in [1, 2, 3, 9, 10, 64, 500] {
        let answer = Cluster::new(n, 1, 0).ask(load());
        let (totals, sum) = (&answer.totals, f64::from(n) * f64::from(n + 1) / 2.0);
        assert_eq!((totals.answered, totals.count, totals.sum, totals.silent()), (n, n, sum, 0));
        assert_eq!(totals.average(), Some(sum / f64::from(n)));
        assert_eq!(totals.min, Some(Held { value: 1.0, peer: PeerId(1) }));
        assert_eq!(totals.max, Some(Held { value: f64::from(n), peer: PeerId(n.into()) }));
        assert_eq!(answer.asked.len(), n as usize);
        assert!(answer.took <= millis(25), "{n} nodes took {:?}", answer.took);
    }
}

#[test]
fn what_is_lost_is_asked_for_again() {
    for seed in 0..40 {
        let answer = Cluster::new(200, seed, 200_000).ask(load());
        assert_eq!((answer.totals.sum, answer.totals.silent()), (20_100.0, 0), "seed {seed}: {:?}", answer.took);
    }
}

/// Inner nodes among them: whom they would have asked is asked nonetheless.
#[test]
fn who_is_dead_is_named_and_nobody_else_is_missing() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(100, seed, 50_000);
        let dead: Vec<u32> = (0..10).map(|i| 2 + (7 * seed as u32 + 10 * i) % 99).collect();
        dead.iter().for_each(|site| cluster.h.kill(*site));
        let answer = cluster.ask(load());
        let mut missing = answer.totals.missing.clone();
        missing.sort_unstable();
        let mut expected: Vec<_> = dead.iter().map(|site| PeerId(u64::from(*site))).collect();
        expected.sort_unstable();
        assert_eq!(missing, expected, "seed {seed}");
        assert_eq!(answer.totals.sum, 5050.0 - dead.iter().map(|site| f64::from(*site)).sum::<f64>());
    }
}

/// Whoever is known to be dead is not asked, and one that is found out to be dead is not waited for.
#[test]
fn the_dead_keep_nobody_waiting() {
    let mut cluster = Cluster::new(50, 3, 0);
    cluster.h.kill(8);
    let question = load();
    cluster.h.turn(1, |node, cx| node.ask(cx, question, millis(2000))).unwrap();
    cluster.h.run(millis(30));
    cluster.h.declare_down(8);
    cluster.h.run(millis(30));
    let told = cluster.h.events(1);
    assert!(matches!(&told[..], [bruit_aggregate::Event::Answered(a)] if a.totals.missing == [PeerId(8)]), "{told:?}");
    let answer = cluster.ask(load());
    assert_eq!((answer.totals.answered, answer.totals.silent()), (49, 0));
}

#[test]
fn groups_quantiles_and_lists() {
    let mut cluster = Cluster::new(400, 1, 50_000);
    let web = load().within(Filter::parse(["role=web"]).unwrap());
    let totals = cluster.ask(web).totals;
    assert_eq!((totals.answered, totals.outside, totals.sum), (200, 200, 40_000.0));
    let question = load().with_quantiles().with_top(100).unwrap();
    let totals = cluster.ask(question).totals;
    for (share, truth) in [(0.5, 200.0), (0.9, 360.0), (0.99, 396.0)] {
        let found = totals.sketch.quantile(share).unwrap();
        assert!((found / truth - 1.0).abs() <= 0.0101, "{share}: {found} for {truth}");
    }
    assert_eq!(totals.top.len(), 100);
    assert!(totals.top.iter().zip((1..=400).rev()).all(|(held, site)| held.peer == PeerId(site) && held.value == site as f64));
    assert_eq!(load().with_top(101), Err(Refused::Top(101)));
}

#[test]
fn names_are_found_and_an_unknown_one_has_no_numbers() {
    let mut cluster = Cluster::new(20, 1, 0);
    cluster.h.turn(7, |node, cx| node.set(cx.now, "queue", 3.0)).unwrap();
    let names = cluster.ask(Question::names()).totals.names;
    assert_eq!(
        names.into_iter().map(|(name, count)| (name.to_string(), count)).collect::<Vec<_>>(),
        [("load".into(), 20), ("queue".into(), 1)]
    );
    let totals = cluster.ask(Question::of("lod").unwrap()).totals;
    assert_eq!((totals.answered, totals.count, totals.average()), (20, 0, None));
}

#[test]
fn a_node_asks_only_so_much_at_once() {
    let mut cluster = Cluster::new(3, 1, 0);
    let mut ask = || cluster.h.turn(1, |node, cx| node.ask(cx, load(), millis(100)));
    assert!((0..MAX_ASKED).all(|_| ask().is_ok()));
    assert_eq!(ask(), Err(Refused::Busy));
    cluster.h.run(millis(3000));
    assert_eq!(cluster.h.site(1).holds(), 0);
    assert!(cluster.h.turn(1, |node, cx| node.ask(cx, load(), millis(100))).is_ok());
}
