//! Streams: large items and full transfers.

use crate::common::{Node, Number, Text, cluster, equal, item, sum, timestamp, write};
use bruit_antientropy::{
    AntiEntropy, Compare, Config, Counters, Database, Entry, Event, Flow, Message, Method,
    Retention,
};
use bruit_data_structures::Set;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{CloseReason, Duration, Origin, Path, PeerId, Protocol, StreamId};

const SECOND: Duration = Duration::from_secs(1);

type Texts = AntiEntropy<Database<Number, Text>>;

fn config_for(compare: Compare) -> Config {
    Config { compare, every: SECOND, ..Config::default() }
}

fn texts(n: u32, config: &Config) -> Harness<Texts> {
    let retention = Retention { sketch: true, ..Retention::default() };
    Harness::new(n, 1, Links::default(), |me| {
        AntiEntropy::new(config.clone().into(), Database::new(me, retention))
            .expect("the config is valid")
    })
    .without_trace_hash()
}

fn text(i: u64, len: usize) -> Entry<Number, Text> {
    Entry::value(Number(i), timestamp(i), Text(i.to_string().repeat(len)[..len].into()))
}

/// With each method, items of various sizes arrive, and small items do not wait for large ones.
#[test]
fn large_items_arrive_after_small_ones() {
    for compare in [Compare::Merkle, Compare::Sketch, Compare::PeelBack] {
        let mut net = texts(2, &config_for(compare));
        // Common items prevent a full transfer, which would send everything in key hash order.
        (1..=2).for_each(|site| {
            net.turn(site, |node, _| {
                (1_000..1_100).for_each(|i| assert!(node.ledger_mut().insert(text(i, 9))))
            })
        });
        let sizes = [1_159, 1_200, 30_000, 32_768, 33_000, 60_000, 65_000];
        net.turn(1, |node, _| {
            sizes
                .iter()
                .zip(1..)
                .for_each(|(len, i)| assert!(node.ledger_mut().insert(text(i, *len))));
            (100..160).for_each(|i| assert!(node.ledger_mut().insert(text(i, 50))));
        });
        let done = net.run_until(20 * SECOND, |net| net.site(2).ledger().len() == 167);
        assert!(
            done.is_some(),
            "{compare:?}: {:?} {:?}",
            net.site(2).ledger().len(),
            net.site(1).counters()
        );
        for (len, i) in sizes.iter().zip(1..) {
            assert_eq!(net.site(2).ledger().entry(Number(i)), Some(&text(i, *len)));
        }
        let order: Vec<u64> = net.events(2).into_iter().filter_map(new_key).collect();
        assert!(
            order.iter().position(|i| *i == 7) > order.iter().position(|i| *i == 159),
            "{compare:?}: {order:?}"
        );
        assert!(net.site(2).counters().long >= 3 && net.site(1).counters().too_long == 0);
        net.run(5 * SECOND);
        assert_eq!((net.site(1).reconciler().queued(), net.site(1).counters().crowded), (0, 0));
    }
}

fn new_key<V>(event: Event<Entry<Number, V>>) -> Option<u64> {
    if let Event::NewItem(entry) = event { Some(entry.version.key.0) } else { None }
}

/// Returns the permille of each progress event, and the number of completed transfers.
fn progress(net: &mut Harness<Node>, site: u32) -> (Vec<u16>, u32) {
    let (mut seen, mut completed) = (Vec::new(), 0);
    for event in net.events(site) {
        match event {
            Event::Progress { permille, .. } => seen.push(permille),
            Event::FetchComplete => completed += 1,
            Event::NewItem(_) => {}
        }
    }
    (seen, completed)
}

const MANY: u64 = 30_000;

fn filled(n: u32, config: &Config) -> Harness<Node> {
    let mut net = cluster(n, 1, config);
    (1..n).for_each(|site| write(&mut net, site, (0..MANY).map(item)));
    net
}

#[test]
fn empty_node_fetches_everything_and_reports_progress() {
    let mut net = filled(2, &Config { every: 1000 * SECOND, ..Config::default() });
    net.turn(2, |node, cx| node.reconciler_mut().fetch(cx, PeerId(1)));
    let took = net.run_until(9 * SECOND, |net| !net.site(2).reconciler().is_fetching());
    assert!(took.is_some() && equal(&net, 2), "{:?}", sum(&net, 2));
    let (seen, whole) = progress(&mut net, 2);
    assert!(seen.len() > 5 && seen.is_sorted() && seen.last() == Some(&1000), "{seen:?}");
    assert_eq!(whole, 1);
    let Counters { served, given, .. } = net.site(1).counters();
    assert_eq!((served, given), (1, MANY), "each item is sent once");
    net.run(5 * SECOND);
    assert_eq!(net.site(1).counters().answered, 1);
}

/// A failed donor is replaced. The range that it supplied is fetched again only if the checksums
/// differ at the end.
#[test]
fn interrupted_transfer_resumes_with_another_donor() {
    let mut net = filled(3, &Config { every: 1000 * SECOND, ..Config::default() });
    net.turn(3, |node, cx| node.reconciler_mut().fetch(cx, PeerId(1)));
    let half = net.run_until(9 * SECOND, |net| net.site(3).ledger().len() as u64 > MANY / 3);
    assert!(half.is_some());
    net.kill(1);
    let took = net.run_until(60 * SECOND, |net| !net.site(3).reconciler().is_fetching());
    assert!(took.is_some() && sum(&net, 3) == sum(&net, 2), "{:?}", sum(&net, 3));
    assert_eq!(progress(&mut net, 3).1, 1);
    let given = net.site(2).counters().given;
    assert!(given < MANY, "the checksums matched at the end, but {given} items were sent");
}

#[test]
fn node_that_lacks_most_items_starts_a_transfer_automatically() {
    let mut net = filled(2, &config_for(Compare::Sketch));
    let took = net.run_until(5 * SECOND, |net| equal(net, 2));
    assert!(took.is_some(), "{:?} {:?}", net.site(1).counters(), net.site(2).counters());
    net.run(SECOND);
    assert_eq!(net.site(2).counters().whole, 1);
}

#[test]
fn transfers_beyond_the_stream_limit_are_refused_and_retried() {
    const N: u32 = 9;
    let mut net = cluster(N, 1, &Config { every: 1000 * SECOND, streams: 2, ..Config::default() });
    write(&mut net, 1, (0..MANY).map(item));
    (2..=N).for_each(|site| net.turn(site, |node, cx| node.reconciler_mut().fetch(cx, PeerId(1))));
    let took = net.run_until(100 * SECOND, |net| equal(net, N));
    assert!(took.is_some(), "{:?}", (1..=N).map(|i| sum(&net, i).count).collect::<Vec<_>>());
    assert!(net.site(1).counters().refused > 0);
}

#[test]
fn stuck_peers_leave_streams_for_the_others() {
    let mut net = cluster(6, 1, &config_for(Compare::Sketch));
    net.turn(1, |node, cx| {
        for peer in (2..=5).map(PeerId) {
            node.reconciler_mut().transfers_mut().watch(StreamId(u64::MAX), peer);
            node.reconciler_mut().transfers_mut().on_closed(StreamId(u64::MAX), CloseReason::Late);
            node.pull(cx, peer);
        }
        assert_eq!(node.counters().opened, 2);
        node.pull(cx, PeerId(6));
        assert_eq!(node.counters().opened, 3);
    });
}

#[test]
fn stream_without_progress_is_not_announced_as_arriving_data() {
    let mut net = cluster(3, 1, &config_for(Compare::Sketch));
    net.turn(1, |node, cx| {
        node.reconciler_mut().fetch(cx, PeerId(2));
        for (is_arriving, replies) in [(false, 0), (true, 1)] {
            node.reconciler_mut().set_busy(is_arriving);
            let from = Origin { peer: Some(PeerId(3)), path: Path::new(3, None) };
            let flow = Flow { pushes: true, pulls: true };
            let method = Method::Sketch;
            node.on_message(cx, from, Message::Checksum { flow, method, checksum: 1 });
            assert_eq!(node.counters().messages, replies);
        }
    });
}

#[test]
fn pull_is_complete_unless_the_node_that_fetches_is_busy() {
    for (busy_site, missing) in
        [(None, 0), (None, 3), (None, 300), (Some(1), 3), (Some(1), 300), (Some(2), 300)]
    {
        let mut net = texts(2, &Config { every: 100_000 * SECOND, ..config_for(Compare::Sketch) });
        for (site, count) in [(1, 1_000), (2, 1_000 + missing)] {
            net.turn(site, |node, _| {
                node.reconciler_mut().set_busy(busy_site == Some(site));
                for i in 0..count {
                    assert!(node.ledger_mut().insert(text(i, 9)));
                }
            });
        }
        net.turn(1, |node, cx| node.pull(cx, PeerId(2)));
        let stream = StreamId(1);
        let mut repaired = None;
        for _ in 0..100_000 {
            if !net.site(1).reconciler().has_stream(stream) {
                break;
            }
            repaired = net.site(1).reconciler().pulled_from(stream, CloseReason::Done);
            net.run(Duration::from_micros(50));
        }
        assert_eq!(repaired.is_some(), busy_site != Some(1), "{busy_site:?}, {missing}");
        assert_eq!(repaired.is_some(), net.site(1).ledger().len() == net.site(2).ledger().len());
    }
}

/// Thousands of differences are reconciled by stream while writes continue.
#[test]
fn large_difference_converges_under_concurrent_writes() {
    let mut net = filled(3, &config_for(Compare::Sketch));
    write(&mut net, 3, (0..MANY).map(item));
    write(&mut net, 1, (0..4_000).map(|i| item(1_000_000 + i)));
    // Half of them are new versions of old items.
    write(
        &mut net,
        2,
        (0..4_000).map(|i| Entry::value(Number(i * 2), timestamp(2_000_000 + i), Number(7))),
    );
    for i in 0..200 {
        write(&mut net, 1 + i % 3, [item(5_000_000 + u64::from(i))]);
        net.run(SECOND / 50);
    }
    let took = net.run_until(30 * SECOND, |net| equal(net, 3));
    assert!(took.is_some(), "{:?}", (1..=3).map(|i| net.site(i).counters()).collect::<Vec<_>>());
    assert_eq!(sum(&net, 1).count, MANY + 4_200);
    let decoded: u64 = (1..=3).map(|i| net.site(i).counters().told).sum();
    assert!(decoded > 0);
}
