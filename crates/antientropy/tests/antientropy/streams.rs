//! What goes by stream: long items, and everything for a node that lacks most.

use crate::common::{Node, Number, Text, cluster, equal, item, stamp, sum, write};
use bruit_antientropy::{AntiEntropy, Compare, Config, Counters, Database, Entry, Event, Keep};
use bruit_kit::Set;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId};

const SECOND: Duration = Duration::from_secs(1);

type Texts = AntiEntropy<Database<Number, Text>>;

fn rules(compare: Compare) -> Config {
    Config { compare, every: SECOND, ..Config::default() }
}

fn texts(n: u32, config: &Config) -> Harness<Texts> {
    let keep = Keep { sketch: true, ..Keep::default() };
    Harness::new(n, 1, Links::default(), |me| {
        AntiEntropy::new(config.clone().into(), Database::new(me, keep)).expect("settings in their bounds")
    })
}

fn text(i: u64, long: usize) -> Entry<Number, Text> {
    Entry::value(Number(i), stamp(i), Text(i.to_string().repeat(long)[..long].into()))
}

/// Whatever finds them, items of any length up to the most arrive, and small ones do not wait for them.
#[test]
fn items_longer_than_a_packet_arrive_behind_the_others() {
    for compare in [Compare::Merkle, Compare::Sketch, Compare::PeelBack] {
        let mut net = texts(2, &rules(compare));
        // Who lacks most would be given everything, in the order of places.
        (1..=2).for_each(|site| {
            net.turn(site, |node, _| (1_000..1_100).for_each(|i| assert!(node.ledger_mut().insert(text(i, 9)))))
        });
        let longs = [1_159, 1_200, 30_000, 32_768, 33_000, 60_000, 65_000];
        net.turn(1, |node, _| {
            longs.iter().zip(1..).for_each(|(long, i)| assert!(node.ledger_mut().insert(text(i, *long))));
            (100..160).for_each(|i| assert!(node.ledger_mut().insert(text(i, 50))));
        });
        let done = net.run_until(20 * SECOND, |net| net.site(2).ledger().len() == 167);
        assert!(done.is_some(), "{compare:?}: {:?} {:?}", net.site(2).ledger().len(), net.site(1).counters());
        for (long, i) in longs.iter().zip(1..) {
            assert_eq!(net.site(2).ledger().entry(Number(i)), Some(&text(i, *long)));
        }
        let order: Vec<u64> = net.events(2).into_iter().filter_map(news).collect();
        assert!(order.iter().position(|i| *i == 7) > order.iter().position(|i| *i == 159), "{compare:?}: {order:?}");
        assert!(net.site(2).counters().long >= 3 && net.site(1).counters().too_long == 0);
        net.run(5 * SECOND);
        assert_eq!((net.site(1).waiting(), net.site(1).counters().crowded), (0, 0));
    }
}

fn news<V>(event: Event<Entry<Number, V>>) -> Option<u64> {
    if let Event::News(entry) = event { Some(entry.version.key.0) } else { None }
}

/// The permille of each progress, and whether it was whole then.
fn progress(net: &mut Harness<Node>, site: u32) -> (Vec<u16>, u32) {
    let (mut seen, mut whole) = (Vec::new(), 0);
    for event in net.events(site) {
        match event {
            Event::Progress { permille, .. } => seen.push(permille),
            Event::Whole => whole += 1,
            Event::News(_) => {}
        }
    }
    (seen, whole)
}

const MANY: u64 = 30_000;

fn filled(n: u32, config: &Config) -> Harness<Node> {
    let mut net = cluster(n, 1, config);
    (1..n).for_each(|site| write(&mut net, site, (0..MANY).map(item)));
    net
}

#[test]
fn an_empty_node_fetches_everything_and_knows_how_far_it_is() {
    let mut net = filled(2, &Config { every: 1000 * SECOND, ..Config::default() });
    net.turn(2, |node, cx| node.fetch(cx, PeerId(1)));
    let took = net.run_until(9 * SECOND, |net| !net.site(2).is_fetching());
    assert!(took.is_some() && equal(&net, 2), "{:?}", sum(&net, 2));
    let (seen, whole) = progress(&mut net, 2);
    assert!(seen.len() > 5 && seen.is_sorted() && seen.last() == Some(&1000), "{seen:?}");
    assert_eq!(whole, 1);
    let Counters { served, given, .. } = net.site(1).counters();
    assert_eq!((served, given), (1, MANY), "each item once");
    net.run(5 * SECOND);
    assert_eq!(net.site(1).counters().answered, 1);
}

/// A donor that falls silent is replaced, and what came is not fetched again but to learn what that one alone did not have.
#[test]
fn what_breaks_off_goes_on_with_another() {
    let mut net = filled(3, &Config { every: 1000 * SECOND, ..Config::default() });
    net.turn(3, |node, cx| node.fetch(cx, PeerId(1)));
    let half = net.run_until(9 * SECOND, |net| net.site(3).ledger().len() as u64 > MANY / 3);
    assert!(half.is_some());
    net.kill(1);
    let took = net.run_until(60 * SECOND, |net| !net.site(3).is_fetching());
    assert!(took.is_some() && sum(&net, 3) == sum(&net, 2), "{:?}", sum(&net, 3));
    assert_eq!(progress(&mut net, 3).1, 1);
    let given = net.site(2).counters().given;
    assert!(given < MANY, "sums were equal at the end: {given}");
}

/// A comparison of a node that lacks most turns to fetching.
#[test]
fn who_lacks_most_fetches_by_itself() {
    let mut net = filled(2, &rules(Compare::Sketch));
    let took = net.run_until(5 * SECOND, |net| equal(net, 2));
    assert!(took.is_some(), "{:?} {:?}", net.site(1).counters(), net.site(2).counters());
    net.run(SECOND);
    assert_eq!(net.site(2).counters().whole, 1);
}

#[test]
fn more_than_a_donor_serves_are_refused_and_come_again() {
    const N: u32 = 9;
    let mut net = cluster(N, 1, &Config { every: 1000 * SECOND, streams: 2, ..Config::default() });
    write(&mut net, 1, (0..MANY).map(item));
    (2..=N).for_each(|site| net.turn(site, |node, cx| node.fetch(cx, PeerId(1))));
    let took = net.run_until(100 * SECOND, |net| equal(net, N));
    assert!(took.is_some(), "{:?}", (1..=N).map(|i| sum(&net, i).count).collect::<Vec<_>>());
    assert!(net.site(1).counters().refused > 0);
}

/// Ten thousand differences while writes go on: all is found, by stream.
#[test]
fn a_partition_heals() {
    let mut net = filled(3, &rules(Compare::Sketch));
    write(&mut net, 3, (0..MANY).map(item));
    write(&mut net, 1, (0..4_000).map(|i| item(1_000_000 + i)));
    // Half of them are new versions of old items.
    write(&mut net, 2, (0..4_000).map(|i| Entry::value(Number(i * 2), stamp(2_000_000 + i), Number(7))));
    for i in 0..200 {
        write(&mut net, 1 + i % 3, [item(5_000_000 + u64::from(i))]);
        net.run(SECOND / 50);
    }
    let took = net.run_until(30 * SECOND, |net| equal(net, 3));
    assert!(took.is_some(), "{:?}", (1..=3).map(|i| net.site(i).counters()).collect::<Vec<_>>());
    assert_eq!(sum(&net, 1).count, MANY + 4_200);
    let told: u64 = (1..=3).map(|i| net.site(i).counters().told).sum();
    assert!(told > 0);
}
