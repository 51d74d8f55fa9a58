//! The work of a node when many members of a large cluster fail at once.

use crate::fixtures::{servers, web};
use bruit_cluster::{Cluster, MS, id};
use bruit_proto::{Origin, Path, PeerId, Protocol};
use bruit_stacks::Message;
use bruit_stacks::swim::{self, Update};
use std::ops::Range;

const LOST: Range<u32> = 70..100;

/// Passes node 0 an update about each lost member, as in one packet of node 1.
fn receive(cluster: &mut Cluster, update: fn(PeerId) -> Update) {
    let from = Origin { peer: Some(id(1)), path: Path::new(0, None) };
    cluster.command(0, |stack, cx| {
        for i in LOST {
            stack.on_message(cx, from, Message::Swim(swim::Message::Update(update(id(i)))));
        }
    });
}

/// Each new catalog copies the lists of the services that have changed.
#[test]
fn deaths_of_one_packet_make_one_new_catalog() {
    let mut cluster = servers(LOST.end, 1, |_| Some(vec![web()]));
    for i in LOST {
        cluster.unplug(i);
    }
    receive(&mut cluster, |peer| Update::Suspect { peer, incarnation: 0, accusers: vec![id(1)] });
    // Among so many suspects, a death needs a ping. A suspect's verdict causes only that.
    receive(&mut cluster, |peer| Update::Dead { peer, incarnation: 0, by: id(LOST.start) });
    cluster.run(400 * MS);
    let before = cluster.protocol(0).catalog().unwrap().version();
    receive(&mut cluster, |peer| Update::Dead { peer, incarnation: 0, by: id(1) });
    cluster.run(MS);

    let catalog = cluster.protocol(0).catalog().unwrap();
    assert_eq!(catalog.iter().filter(|instance| !instance.is_healthy()).count(), LOST.len());
    assert_eq!(catalog.version(), before + 1);
}
