//! The paper's clauses, and our departures from them, one by one.

use crate::common::{Cluster, card, id};
use bruit_hyparview::{Card, Event, Mark, Message, Priority};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Peers, Protocol};

/// A cluster of full views, and a node outside that knows nobody.
fn and_one_more() -> (Cluster, u32) {
    let mut cluster = Cluster::new(41, 1, Default::default(), 0);
    (2..=40).for_each(|site| {
        cluster.join(site, 1);
        cluster.net.run(Duration::from_millis(50));
    });
    cluster.run(90);
    assert_eq!(cluster.islands(), [1, 40]);
    (cluster, 41)
}

/// Node 41 says this to another.
fn say(cluster: &mut Cluster, to: u32, message: Message) {
    let from = Origin { peer: Some(id(41)), path: Path::new(id(41).0, None) };
    cluster.net.turn(to, |node, cx| node.on_message(cx, from, message));
}

fn full(cluster: &Cluster) -> u32 {
    cluster.up().find(|site| cluster.net.site(*site).len() == 5).expect("most views are full")
}

fn request(priority: Priority) -> Message {
    Message::Neighbour { card: card(41), priority, room: None }
}

#[test]
fn low_priority_gets_a_free_place_only() {
    let (mut cluster, me) = and_one_more();
    let full = full(&cluster);
    cluster.net.record();
    say(&mut cluster, full, request(Priority::Low));
    cluster.net.run(Duration::from_millis(100));
    assert!(cluster.net.story().iter().any(|line| line.contains(&format!("{full} -> {me} [Refuse"))));
}

/// And the one that makes room finds it with the joiner: no link is lost.
#[test]
fn high_priority_gets_a_place_between_two_neighbours() {
    let (mut cluster, me) = and_one_more();
    let (full, before) = (full(&cluster), cluster.degree());
    cluster.net.turn(me, |node, cx| node.join(cx, &[PeerId::contact(full.into())]));
    cluster.run(5);
    assert!(cluster.net.site(me).contains(id(full)) && cluster.net.site(full).len() == 5);
    assert!(cluster.net.site(me).len() >= 4 && cluster.degree() > before, "{}", cluster.degree());
    let joined = Event::Joined { contact: PeerId::contact(full.into()) };
    assert!(cluster.net.events(me).contains(&joined));
}

#[test]
fn a_neighbour_counts_once_it_has_answered() {
    let (mut cluster, me) = and_one_more();
    cluster.net.kill(me);
    for site in 1..=40 {
        let before = cluster.neighbours(site);
        say(&mut cluster, site, request(Priority::High));
        say(&mut cluster, site, Message::Join(card(41)));
        assert_eq!(cluster.neighbours(site), before);
    }
    cluster.run(10);
    assert!((1..=40).all(|site| !cluster.net.site(site).contains(id(me))));
}

/// One has lost the link and asks anew, while the other's ping is on its way.
#[test]
fn two_do_not_tell_each_other_off_for_ever() {
    let mut cluster = Cluster::joined(2, 1, Duration::ZERO);
    let mark = Mark { epoch: 0, digest: 0, links: 1, settled: false, linked: true };
    let from = Origin { peer: Some(id(2)), path: Path::new(id(2).0, None) };
    for message in [Message::Disconnect(None), Message::Ping(mark)] {
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, message));
    }
    let before = cluster.linked();
    cluster.run(10);
    assert!(cluster.linked() <= before + 2, "{} links in ten seconds", cluster.linked() - before);
    assert_eq!((cluster.neighbours(1), cluster.neighbours(2)), (vec![id(2)], vec![id(1)]));
}

#[test]
fn who_asks_or_accepts_in_anothers_name_is_refused() {
    let (mut cluster, _) = and_one_more();
    say(&mut cluster, 1, Message::Neighbour { card: card(7), priority: Priority::High, room: None });
    say(&mut cluster, 1, Message::Accept(card(7), vec![]));
    assert_eq!(cluster.net.rejected(1), ["asks in another's name", "accepts in another's name"]);
}

#[test]
fn a_neighbour_that_cannot_be_reached_is_replaced_at_once() {
    let (mut cluster, _) = and_one_more();
    let one = full(&cluster);
    let gone = cluster.neighbours(one)[0];
    cluster.net.kill((1..=40).find(|site| id(*site) == gone).expect("one of them"));
    cluster.net.events(one);
    let before = cluster.net.site(one).counters().asked;
    cluster.net.turn(one, |node, cx| node.unreachable(cx, gone));
    assert_eq!(cluster.net.events(one), [Event::Peer { peer: gone, change: Change::Down }]);
    assert!(cluster.net.site(one).counters().asked > before && !cluster.net.site(one).contains(gone));
}

#[test]
fn a_shuffle_mixes_reserves() {
    let (cluster, me) = and_one_more();
    for site in 1..=40 {
        let node = cluster.net.site(site);
        let reserve: Vec<PeerId> = node.reserve().collect();
        assert!(reserve.len() > 10 && !reserve.contains(&id(site)) && !reserve.contains(&id(me)));
        assert!(node.neighbours().map(Card::id).all(|peer| !reserve.contains(&peer)), "a neighbour is in reserve");
    }
}
