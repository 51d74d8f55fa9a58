//! Attributes the bytes of encrypted datagrams to the protocols that sent them.

use bruit_cluster::{Cluster, keys};
use bruit_proto::{Protocol, Reader};
use bruit_stacks::Message;
use bruit_stacks::Stack;
use std::cell::RefCell;
use std::rc::Rc;

const PROTOCOLS: [&str; 4] = ["membership", "state", "kv", "history"];

/// The bytes of the messages that were delivered in datagrams, for each of [`PROTOCOLS`].
pub(super) struct Breakdown(Rc<RefCell<[u64; PROTOCOLS.len()]>>);

impl Breakdown {
    /// Starts counting the datagrams for the processes that are running now.
    pub(super) fn start(cluster: &mut Cluster) -> Breakdown {
        let session =
            |node| cluster.is_up(node).then(|| cluster.protocol(node).swim().me().record.session());
        let sessions: Vec<Option<u64>> = (0..cluster.len()).map(session).collect();
        let keys = keys();
        let counts = Rc::default();
        let breakdown = Breakdown(Rc::clone(&counts));
        cluster.tap(move |_, _, to, packet| {
            if let Some(session) = sessions[to as usize]
                && let Ok(Some(datagram)) = bruit_wire::unseal(&keys, "", session, packet)
            {
                count(&datagram.body, &mut counts.borrow_mut());
            }
        });
        breakdown
    }

    /// Stops counting, and returns the bytes of each protocol.
    pub(super) fn finish(
        self,
        cluster: &mut Cluster,
    ) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        cluster.tap(|_, _, _, _| {});
        PROTOCOLS.into_iter().zip(self.0.take())
    }
}

fn count(body: &[u8], counts: &mut [u64; PROTOCOLS.len()]) {
    let mut input = Reader::new(body);
    while !input.is_empty() {
        let before = input.rest().len();
        let protocol = match bruit_wire::take_message::<<Stack as Protocol>::Message>(&mut input) {
            Ok(Some(Message::Swim(_))) => 0,
            Ok(Some(Message::State(_))) => 1,
            Ok(Some(Message::Kv(_))) => 2,
            Ok(Some(Message::History(_))) => 3,
            Ok(_) => continue,
            Err(_) => return,
        };
        counts[protocol] += (before - input.rest().len()) as u64;
    }
}
