//! Handshakes that arrive out of order.

use crate::common::{Cluster, millis};
use crate::effort;
use bruit_kv::{Message, Origin};
use bruit_proto::{Path, PeerId, Protocol};

/// A handshake from before the database existed makes its sender look new until the next tick.
#[test]
fn a_write_is_repaired_as_soon_as_an_outdated_handshake_is_corrected() {
    for seed in effort::sample(1..=10) {
        for (sender, receiver) in [(1, 2), (2, 1)] {
            let mut cluster = Cluster::new(8, seed, 0);
            cluster.h.run(millis(20_000));
            let new = Origin { id: 0, age: 0, filled: false, whole: false, merged: Vec::new() };
            let from = bruit_proto::Origin { peer: Some(PeerId(sender)), path: Path::new(0, None) };
            cluster.h.turn(receiver, |kv, cx| {
                kv.on_message(
                    cx,
                    from,
                    Message::Handshake { origin: new, is_request: false, progress: None },
                )
            });
            cluster.put(1, "key", "value");
            let corrected =
                cluster.h.run_until(millis(2_000), |h| h.site(receiver).replicas().len() == 7);
            assert!(corrected.is_some());
            cluster.h.run(millis(100));
            assert!(cluster.get(2, "key").is_some(), "seed {seed}, from {sender}");
        }
    }
}
