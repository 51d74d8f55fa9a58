//! Questions that are asked each second, and known to all.

use crate::common::{Cluster, load, millis};
use bruit_aggregate::{Event, Refused, Totals};
use std::sync::Arc;

fn sum_at(cluster: &Cluster, site: u32) -> Option<f64> {
    cluster.h.site(site).found().next().map(|(_, totals, _)| totals.sum)
}

fn all_have(cluster: &Cluster, n: u32, sum: f64) -> bool {
    (1..=n).filter(|site| cluster.h.is_up(*site)).all(|site| sum_at(cluster, site) == Some(sum))
}

fn told(cluster: &mut Cluster, site: u32) -> Vec<Arc<Totals>> {
    let found = |event| if let Event::Found { totals, .. } = event { Some(totals) } else { None };
    cluster.h.events(site).into_iter().filter_map(found).collect()
}

#[test]
fn one_asks_and_all_know() {
    let mut cluster = Cluster::new(100, 1, 0);
    for site in [5, 60] {
        cluster.h.turn(site, |node, cx| node.keep(cx, load())).unwrap();
    }
    cluster.h.run(millis(1500));
    assert!(all_have(&cluster, 100, 5050.0));
    for site in 1..=100 {
        told(&mut cluster, site);
    }
    cluster.h.run(millis(10_000));
    assert!((1..=100).all(|site| (9..=11).contains(&told(&mut cluster, site).len())), "one a second, whoever wants to know");
    // A change is known to all soon.
    cluster.h.turn(33, |node, cx| node.set(cx.now, "load", 133.0)).unwrap();
    cluster.h.run(millis(1100));
    assert!(all_have(&cluster, 100, 5150.0));
}

/// Nobody wants to know: nothing is set, nothing said.
#[test]
fn it_ends_with_who_wants_it() {
    let mut cluster = Cluster::new(30, 2, 0);
    cluster.h.turn(9, |node, cx| node.keep(cx, load())).unwrap();
    cluster.h.run(millis(60_000));
    assert!(told(&mut cluster, 20).len() >= 58);
    cluster.h.turn(9, |node, _| node.release(&load()));
    cluster.h.run(millis(15_000));
    cluster.h.record();
    cluster.h.run(millis(60_000));
    assert_eq!(cluster.h.story(), Vec::<String>::new());
    assert!((1..=30).all(|site| cluster.h.timers(site) == 0));
}

#[test]
fn losses_are_made_good() {
    let mut cluster = Cluster::new(200, 3, 200_000);
    cluster.h.turn(1, |node, cx| node.keep(cx, load())).unwrap();
    cluster.h.run(millis(5000));
    told(&mut cluster, 1);
    cluster.h.run(millis(60_000));
    let rounds = told(&mut cluster, 1);
    assert!(rounds.len() >= 40, "{} of 60 rounds reached it", rounds.len());
    assert!(rounds.iter().filter(|totals| totals.sum == 20_100.0).count() * 20 >= rounds.len() * 19);
}

/// Whoever keeps it may go: the next takes over.
#[test]
fn another_goes_on_when_the_keeper_fails() {
    let mut cluster = Cluster::new(20, 4, 0);
    cluster.h.turn(20, |node, cx| node.keep(cx, load())).unwrap();
    let mut sum = 210.0;
    for _ in 0..5 {
        cluster.h.run(millis(2000));
        assert!(all_have(&cluster, 20, sum));
        let keepers: Vec<u32> = (1..=20).filter(|site| cluster.h.is_up(*site) && cluster.h.site(*site).is_keeping()).collect();
        assert_eq!(keepers.len(), 1, "one asks for all");
        cluster.h.kill(keepers[0]);
        cluster.h.run(millis(1500));
        cluster.h.declare_down(keepers[0]);
        sum -= f64::from(keepers[0]);
    }
}

#[test]
fn what_is_too_long_is_not_kept() {
    let mut cluster = Cluster::new(2, 5, 0);
    let long = [load().with_quantiles(), load().with_top(3).unwrap(), bruit_aggregate::Question::names()];
    for question in long {
        assert_eq!(cluster.h.turn(1, |node, cx| node.keep(cx, question)), Err(Refused::Long));
    }
}
