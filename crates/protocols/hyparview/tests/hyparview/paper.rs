//! One test per clause of the paper, and per difference from it.

use crate::common::{Cluster, descriptor, id};
use bruit_hyparview::{Event, Message, PeerDescriptor, Priority, Status};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Peers, Protocol};

/// Returns a cluster of 40 nodes with full views, and the number of one more node that has not
/// joined.
fn cluster_and_outsider() -> (Cluster, u32) {
    let mut cluster = Cluster::new(41, 1, Default::default(), 0);
    (2..=40).for_each(|site| {
        cluster.join(site, 1);
        cluster.net.run(Duration::from_millis(50));
    });
    cluster.run(90);
    assert_eq!(cluster.islands(), [1, 40]);
    (cluster, 41)
}

/// Delivers a message from node 41 to node `to`.
fn deliver(cluster: &mut Cluster, to: u32, message: Message) {
    let from = Origin { peer: Some(id(41)), path: Path::new(id(41).0, None) };
    cluster.net.turn(to, |node, cx| node.on_message(cx, from, message));
}

fn full(cluster: &Cluster) -> u32 {
    cluster.up().find(|site| cluster.net.site(*site).len() == 5).expect("most views are full")
}

fn request(priority: Priority) -> Message {
    Message::Neighbour { sender: descriptor(41), priority, referral: None }
}

#[test]
fn full_view_refuses_a_low_priority_request() {
    let (mut cluster, me) = cluster_and_outsider();
    let full = full(&cluster);
    cluster.net.record();
    deliver(&mut cluster, full, request(Priority::Low));
    cluster.net.run(Duration::from_millis(100));
    assert!(
        cluster
            .net
            .take_trace_lines()
            .iter()
            .any(|line| line.contains(&format!("{full} -> {me} [Refuse")))
    );
}

/// The evicted neighbour links with the joiner, so no link is lost.
#[test]
fn high_priority_joiner_is_spliced_into_a_link() {
    let (mut cluster, me) = cluster_and_outsider();
    let (full, before) = (full(&cluster), cluster.degree());
    cluster.net.turn(me, |node, cx| node.join(cx, &[PeerId::contact(full.into())]));
    cluster.run(5);
    assert!(cluster.net.site(me).contains(id(full)) && cluster.net.site(full).len() == 5);
    assert!(cluster.net.site(me).len() >= 4 && cluster.degree() > before, "{}", cluster.degree());
    let joined = Event::Joined { contact: PeerId::contact(full.into()) };
    assert!(cluster.net.events(me).contains(&joined));
}

#[test]
fn link_is_established_only_after_a_reply() {
    let (mut cluster, me) = cluster_and_outsider();
    cluster.net.kill(me);
    for site in 1..=40 {
        let before = cluster.neighbours(site);
        deliver(&mut cluster, site, request(Priority::High));
        deliver(&mut cluster, site, Message::Join(descriptor(41)));
        assert_eq!(cluster.neighbours(site), before);
    }
    cluster.run(10);
    assert!((1..=40).all(|site| !cluster.net.site(site).contains(id(me))));
}

/// One node has dropped the link and requests it again while the other's ping is in flight.
#[test]
fn crossed_ping_and_request_cause_no_disconnect_loop() {
    let mut cluster = Cluster::joined(2, 1, Duration::ZERO);
    let status = Status { epoch: 0, digest: 0, links: 1, settled: false, linked: true };
    let from = Origin { peer: Some(id(2)), path: Path::new(id(2).0, None) };
    for message in [Message::Disconnect { referral: None }, Message::Ping(status)] {
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, message));
    }
    let before = cluster.linked();
    cluster.run(10);
    assert!(cluster.linked() <= before + 2, "{} links in ten seconds", cluster.linked() - before);
    assert_eq!((cluster.neighbours(1), cluster.neighbours(2)), (vec![id(2)], vec![id(1)]));
}

#[test]
fn descriptor_of_another_node_is_rejected() {
    let (mut cluster, _) = cluster_and_outsider();
    deliver(
        &mut cluster,
        1,
        Message::Neighbour { sender: descriptor(7), priority: Priority::High, referral: None },
    );
    deliver(&mut cluster, 1, Message::Accept { sender: descriptor(7), alternatives: vec![] });
    assert_eq!(
        cluster.net.rejected(1),
        [
            "neighbour request with another node's record",
            "neighbour response with another node's record"
        ]
    );
}

#[test]
fn a_neighbour_that_cannot_be_reached_is_replaced_at_once() {
    let (mut cluster, _) = cluster_and_outsider();
    let one = full(&cluster);
    let gone = cluster.neighbours(one)[0];
    cluster.net.kill(
        (1..=40).find(|site| id(*site) == gone).expect("the neighbour is a site of the cluster"),
    );
    cluster.net.events(one);
    let before = cluster.net.site(one).counters().asked;
    cluster.net.turn(one, |node, cx| node.unreachable(cx, gone));
    assert_eq!(cluster.net.events(one), [Event::Peer { peer: gone, change: Change::Down }]);
    assert!(
        cluster.net.site(one).counters().asked > before && !cluster.net.site(one).contains(gone)
    );
}

#[test]
fn shuffles_fill_the_passive_views() {
    let (cluster, me) = cluster_and_outsider();
    for site in 1..=40 {
        let node = cluster.net.site(site);
        let passive: Vec<PeerId> = node.passive_view().collect();
        assert!(passive.len() > 10 && !passive.contains(&id(site)) && !passive.contains(&id(me)));
        assert!(
            node.neighbours().map(PeerDescriptor::id).all(|peer| !passive.contains(&peer)),
            "a neighbour is also in the passive view"
        );
    }
}
