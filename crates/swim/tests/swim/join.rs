//! How a node gets into a cluster: each contact that is named is answered for, whatever else goes on.

use crate::common::{Cluster, secs};
use bruit_proto::{Duration, PeerId, Why};
use bruit_swim::{Event, Status};

fn at(sites: impl IntoIterator<Item = u64>) -> Vec<PeerId> {
    sites.into_iter().map(PeerId::contact).collect()
}

/// What site `i` said of its joins since the last call: through whom it joined, and who failed.
fn answers(c: &mut Cluster, i: u32) -> (Vec<PeerId>, Vec<(PeerId, Why)>) {
    let (mut joined, mut failed) = (Vec::new(), Vec::new());
    for event in c.h.events(i) {
        match event {
            Event::Joined { contact } => joined.push(contact),
            Event::JoinFailed { contact, why } => failed.push((contact, why)),
            _ => {}
        }
    }
    (joined, failed)
}

#[test]
fn a_member_that_joins_through_an_address_is_told_whether_a_node_is_there() {
    let mut c = Cluster::joined(4, 1);
    c.h.kill(4);
    for (there, contact) in [(true, 1), (false, 4), (true, 3), (false, 4), (false, 99), (true, 1)] {
        c.h.turn(2, |s, cx| s.join(cx, &at([contact])));
        c.h.run(secs(6));
        let (joined, failed) = answers(&mut c, 2);
        let failed: Vec<PeerId> = failed.into_iter().map(|x| x.0).collect();
        assert_eq!((joined, failed), if there { (at([contact]), vec![]) } else { (vec![], at([contact])) });
    }
}

/// Nobody answers at any of them: all are asked nearly at once, so that their silences are one.
#[test]
fn addresses_where_nobody_answers_take_no_longer_than_one() {
    let mut c = Cluster::new(9, 2);
    (2..=9).for_each(|i| c.h.cut(1, i));
    c.h.turn(1, |s, cx| s.join(cx, &at(2..=9)));
    c.h.run(secs(6));
    let mut failed = answers(&mut c, 1).1;
    failed.sort_unstable_by_key(|x| x.0);
    assert_eq!(failed, at(2..=9).into_iter().map(|contact| (contact, Why::Late)).collect::<Vec<_>>());
}

/// A dial that met a lost segment hangs for a second or more; another one does not.
#[test]
fn a_dial_that_hangs_keeps_nobody_from_a_second_one() {
    let mut c = Cluster::new(2, 4);
    c.h.cut(1, 2);
    c.h.turn(1, |s, cx| s.join(cx, &at([2])));
    c.h.run(Duration::from_millis(100));
    c.h.heal();
    c.until(Duration::from_millis(500), |c| c.sees(1, 2) == Some(Status::Alive)).expect("the second one is answered");
    c.h.run(secs(10));
    assert_eq!(answers(&mut c, 1), (at([2]), vec![]));
}

/// Each is asked once in a round, so the one that is there is found before any is asked again.
#[test]
fn seeds_that_refuse_are_not_drawn_again_and_again() {
    let mut c = Cluster::new(40, 3);
    (3..=40).for_each(|i| c.h.kill(i));
    c.h.turn(1, |s, cx| s.set_seeds(cx, &at(2..=40)));
    let took = c.until(secs(10), |c| c.sees(1, 2) == Some(Status::Alive)).expect("the one that runs is asked");
    assert!(took < secs(1), "{took:?}");
}

/// As many stale contacts as are remembered: what is named now is asked now.
#[test]
fn what_is_named_now_comes_before_what_was() {
    let mut c = Cluster::new(2, 4);
    c.h.turn(2, |s, cx| s.set_seeds(cx, &at(100..164)));
    (164..260).for_each(|stale| c.h.turn(2, |s, cx| s.join(cx, &at([stale]))));
    c.h.run(secs(10));
    c.h.turn(2, |s, cx| s.join(cx, &at([1])));
    let took = c.until(secs(10), Cluster::agree).expect("it joins");
    assert!(took < secs(1), "{took:?}");
}

/// A name leads elsewhere: to whom it led before nobody turns any more.
#[test]
fn what_a_name_leads_to_replaces_what_it_led_to() {
    let mut c = Cluster::new(3, 5);
    c.h.turn(3, |s, cx| s.set_seeds(cx, &at([1])));
    c.until(secs(5), |c| c.sees(3, 1) == Some(Status::Alive)).expect("through the first");
    c.h.turn(3, |s, cx| s.set_seeds(cx, &at([2])));
    c.until(secs(5), Cluster::agree).expect("the new one is asked beside the first");
    c.h.kill(1);
    c.h.kill(2);
    c.until(secs(30), |c| c.all_see(1, Status::Dead) && c.all_see(2, Status::Dead)).expect("both fail");
    c.h.run(secs(10));
    answers(&mut c, 3);
    c.h.run(secs(30));
    let failed = answers(&mut c, 3).1;
    assert!(!failed.is_empty() && failed.iter().all(|x| x.0 == PeerId::contact(2)), "{failed:?}");
}

/// Whoever let a node in, it has joined: also where the one that it asked, or was sent to, crashed meanwhile.
#[test]
fn of_a_hundred_that_join_at_once_while_a_third_crashes_each_hears_that_it_joined() {
    for seed in 0..4 {
        let mut c = Cluster::new(100, 100 + seed);
        c.join_all();
        c.h.run(bruit_proto::Duration::from_millis(20 + 40 * seed));
        let crashed = |i: u32| i > 1 && i.is_multiple_of(3);
        (2..=100).filter(|i| crashed(*i)).for_each(|i| c.h.kill(i));
        c.h.run(secs(30));
        assert!(c.agree(), "seed {seed}");
        for i in (2..=100).filter(|i| !crashed(*i)) {
            assert_eq!(answers(&mut c, i).0, at([1]), "seed {seed}, site {i}");
        }
    }
}

/// A handful that starts together is no storm: all hear of each of them at once, whoever let it in.
#[test]
fn who_joins_beside_another_is_known_to_all_at_once() {
    for seed in 1..=20 {
        let mut c = Cluster::new(6, seed);
        (2..=4).for_each(|i| c.join(i));
        c.h.run(secs(10));
        c.join(5);
        c.h.run(bruit_proto::Duration::from_millis(50));
        c.h.turn(6, |s, cx| s.join(cx, &at([if seed % 2 == 0 { 2 } else { 5 }])));
        c.until(bruit_proto::Duration::from_millis(60), Cluster::agree).unwrap_or_else(|| panic!("seed {seed}"));
    }
}

#[test]
fn one_that_leaves_says_so_to_who_asks_it_to_join() {
    let mut c = Cluster::joined(2, 7);
    c.h.turn(2, |s, cx| s.leave(cx));
    c.h.turn(2, |s, cx| s.join(cx, &at([1])));
    assert_eq!(answers(&mut c, 2).1, [(PeerId::contact(1), Why::Refused)]);
}
