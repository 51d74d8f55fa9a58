//! The rate of exchanges.

use crate::common::{Node, cluster, item, write};
use bruit_antientropy::{Config, Timer};
use bruit_proto::harness::Harness;
use bruit_proto::{Change, Duration, PeerId, Protocol};

/// Returns how many exchanges site 1 begins in 60 cycles.
fn exchanges(net: &mut Harness<Node>) -> u64 {
    let before = net.site(1).counters().begun;
    for _ in 0..60 {
        net.turn(1, |node, cx| node.on_timer(cx, Timer::Cycle));
    }
    net.site(1).counters().begun - before
}

/// Writes an item at site 2, which then sends its checksum to site 1.
fn confirm(net: &mut Harness<Node>, number: u64) {
    write(net, 2, [item(number)]);
    net.turn(2, |node, cx| node.compare(cx, PeerId(1)));
    net.run(Duration::from_millis(100));
}

#[test]
fn exchanges_slow_down_while_in_sync_and_unchanged() {
    let mut net = cluster(2, 1, &Config { rest: 30, ..Config::default() });
    // The exchanges of site 1 get no answer, so only `confirm` makes the checksums meet.
    net.cut(1, 2);
    write(&mut net, 1, [item(7)]);
    assert_eq!(exchanges(&mut net), 60, "no peer has confirmed the checksum");
    confirm(&mut net, 7);
    assert_eq!(exchanges(&mut net), 2);
    write(&mut net, 1, [item(8)]);
    assert_eq!(exchanges(&mut net), 60);
    confirm(&mut net, 8);
    net.turn(1, |node, _| node.reconciler_mut().resume_full_rate());
    assert_eq!(exchanges(&mut net), 6);
    net.turn(1, |node, cx| node.on_peer(cx, PeerId(2), Change::Up));
    assert_eq!(exchanges(&mut net), 60);
}
