//! Direct mail: its cost and its failure modes.

use crate::common::{MailNode, Number, links, mail};
use bruit_multicast::mail::{Ack, Config};
use bruit_multicast::{Counters, Pace};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId};

fn cluster(n: u32, percent: u32, config: &Config) -> Harness<MailNode> {
    Harness::new(n, 1, links(percent), |_| mail(config))
}

fn having(net: &Harness<MailNode>, n: u32, number: u64) -> usize {
    (1..=n).filter(|i| net.site(*i).set().contains(&Number(number))).count()
}

fn acked(every: u64, tries: u32) -> Config {
    Config {
        ack: Some(Ack { every: Duration::from_millis(every), tries, audience: 1000 }),
        ..Config::default()
    }
}

#[test]
fn the_sender_sends_to_every_peer_once_at_its_pace() {
    let mut net = cluster(41, 0, &Config::default());
    assert!(net.turn(7, |mail, cx| mail.send(cx, Number(5))));
    net.run(Duration::from_micros(2_500));
    assert_eq!(having(&net, 41, 5), 1 + 16, "bursts of eight at 0 and 1 ms have arrived");
    net.run(Duration::from_millis(10));
    assert_eq!(having(&net, 41, 5), 41);
    assert_eq!(net.site(7).counters(), Counters { data: 40, ..Counters::default() });
    assert_eq!((net.site(7).queued(), net.timers(7)), (0, 0));
}

#[test]
fn crash_in_the_send_loop_permanently_misses_some_peers() {
    let mut net = cluster(41, 0, &Config::default());
    net.turn(1, |mail, cx| mail.send(cx, Number(5)));
    net.run(Duration::from_micros(1_500));
    net.kill(1);
    net.declare_down(1);
    net.run(Duration::from_secs(600));
    assert_eq!(having(&net, 41, 5), 1 + 16);
}

#[test]
fn item_sent_while_a_node_is_down_is_lost() {
    let mut net = cluster(4, 0, &Config::default());
    net.kill(3);
    net.turn(1, |mail, cx| mail.send(cx, Number(5)));
    net.run(Duration::from_millis(50));
    net.restart(3, mail(&Config::default()));
    net.turn(1, |mail, cx| mail.send(cx, Number(6)));
    net.run(Duration::from_secs(60));
    assert_eq!((having(&net, 4, 5), having(&net, 4, 6)), (3, 4));
}

#[test]
fn a_full_queue_drops_and_counts() {
    let mut net = cluster(100, 0, &Config { queue: 2, ..Config::default() });
    let taken = [1, 2, 3, 4].map(|number| net.turn(1, |mail, cx| mail.send(cx, Number(number))));
    assert_eq!(taken, [true, true, false, false]);
    net.run(Duration::from_secs(1));
    assert_eq!([1, 2, 3, 4].map(|number| having(&net, 100, number)), [100, 100, 1, 1]);
    assert_eq!(net.site(1).counters().dropped, 2);
}

/// Lin, Paul 1996: acknowledgements from all receivers implode at the sender.
#[test]
fn acknowledged_mail_reaches_all_peers_with_ack_implosion() {
    for n in [20, 80] {
        let mut net = cluster(n, 20, &acked(20, 30));
        net.turn(1, |mail, cx| mail.send(cx, Number(5)));
        net.run(Duration::from_secs(2));
        assert_eq!(having(&net, n, 5), n as usize);
        let Counters { heard, repairs, .. } = net.site(1).counters();
        assert!(
            heard >= u64::from(n) - 1 && repairs > 0,
            "{heard} acknowledgements, {repairs} retransmissions, {n} nodes"
        );
        assert_eq!((net.site(1).queued(), net.timers(1)), (0, 0), "all have acknowledged");
    }
}

#[test]
fn retransmission_backs_off_on_a_slow_link() {
    let delay = Duration::from_millis(300);
    let mut net = Harness::new(2, 1, Links { delay: (delay, delay), ..Links::default() }, |_| {
        mail(&acked(20, 100))
    });
    net.turn(1, |mail, cx| mail.send(cx, Number(5)));
    net.run(Duration::from_secs(2));
    let repairs = net.site(1).counters().repairs;
    assert!(
        repairs <= 6 && net.site(1).queued() == 0,
        "{repairs} retransmissions within a round trip of 600 ms"
    );
}

/// The rounds of different items end at different times, and each item must wait a full interval
/// for its acknowledgements.
#[test]
fn no_retransmission_before_the_ack_is_due() {
    let delay = Duration::from_millis(15);
    let mut net = Harness::new(21, 1, Links { delay: (delay, delay), ..Links::default() }, |_| {
        mail(&acked(40, 10))
    });
    (0..200).for_each(|number| assert!(net.turn(1, |mail, cx| mail.send(cx, Number(number)))));
    net.run(Duration::from_secs(2));
    assert_eq!((net.site(1).counters().repairs, net.site(1).queued()), (0, 0));
}

#[test]
fn retransmissions_are_limited_without_acks() {
    let mut net = cluster(101, 100, &acked(20, 10));
    (0..50).for_each(|number| assert!(net.turn(1, |mail, cx| mail.send(cx, Number(number)))));
    net.run(Duration::from_secs(4));
    let Counters { data, repairs, .. } = net.site(1).counters();
    assert!(
        data == 5_000 && repairs <= 256 + 8 * 200,
        "{repairs} unacknowledged retransmissions in four seconds"
    );
}

#[test]
fn sender_stops_waiting_after_retries_or_peer_failure() {
    let mut net = cluster(4, 0, &acked(20, 3));
    net.kill(2);
    net.turn(1, |mail, cx| mail.send(cx, Number(5)));
    net.run(Duration::from_secs(1));
    assert_eq!(
        (net.site(1).counters().repairs, net.site(1).counters().dropped, net.site(1).queued()),
        (3, 1, 0)
    );
    net.turn(1, |mail, cx| mail.send(cx, Number(6)));
    net.run(Duration::from_millis(10));
    assert_eq!(net.site(1).waiting(), 1);
    net.declare_down(2);
    net.run(Duration::from_millis(50));
    assert_eq!((net.site(1).waiting(), net.site(1).queued()), (0, 0));
}

#[test]
fn invalid_settings_are_rejected() {
    let pace = |burst, every| Config { pace: Pace { burst, every }, ..Config::default() };
    let bad = [
        Config { queue: 0, ..Config::default() },
        pace(0, Duration::from_millis(1)),
        pace(5_001, Duration::from_millis(1)),
        pace(8, Duration::ZERO),
        acked(0, 3),
        acked(20, 0),
    ];
    bad.iter().for_each(|config| assert!(config.check().is_err(), "{config:?}"));
    assert_eq!(PeerId::NONE, PeerId(0), "rounds begin below every id");
}
