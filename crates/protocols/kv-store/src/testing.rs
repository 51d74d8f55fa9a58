//! The two lowest parts and a context, for the tests of a single part.

use crate::replicas::Role;
use crate::store::LocalWrite;
use crate::sync::Input;
use crate::{Config, Cx, Event, Kv, Links, Message, Mutation, Origin, Store, Timer};
use bruit_proto::{
    Batch, Class, Context, Duration, Path, PeerId, Receipt, Record, Restored, Rng, Sink, Sorted,
    StreamId, Time, Wall,
};
use std::sync::Arc;

/// Node 1.
pub(crate) struct Node {
    pub(crate) store: Store,
    pub(crate) links: Links,
    pub(crate) peers: Vec<PeerId>,
    pub(crate) now: Time,
}

/// Returns an established database with data.
pub(crate) fn database(id: u64) -> Origin {
    Origin { id, age: 3_600_000, filled: true, whole: true, merged: Vec::new() }
}

impl Node {
    /// Returns a node without a database, which knows nothing of its `peers`.
    pub(crate) fn new(peers: &[u64]) -> Node {
        let store = Store::new(PeerId(1), Arc::new(Config::default()), Restored::default());
        let mut links = Links::new(&store);
        links.set_peer_count(peers.len());
        Node {
            store,
            links,
            peers: peers.iter().copied().map(PeerId).collect(),
            now: Time(1 << 40),
        }
    }

    /// Returns a synced replica of database 10, which its `peers` have too.
    pub(crate) fn synced(peers: &[u64]) -> Node {
        let mut node = Node::new(peers);
        node.turn(0, |cx, store, links| {
            store.set_origin(cx.now, database(10));
            links.forget_roles(store);
            store.change_state(Input::OperatorAccepted, cx.now);
            links.select_replicas(store);
            let role = Role::Replica { readable: true, has_data: true };
            for peer in peers {
                links.set_role(cx, store, PeerId(*peer), role);
            }
        });
        node
    }

    /// Applies a put to the store, unless that refuses it.
    pub(crate) fn put(
        &mut self,
        key: &str,
        size: usize,
        ttl: Option<Duration>,
    ) -> Option<LocalWrite> {
        let put = [Mutation { key: key.into(), value: Some(vec![0; size]), ttl, only_if: None }];
        self.store.check_mutations(&put).ok()?;
        let version = self.store.next_version(&put);
        let mut write = self.store.begin_write(true);
        self.store.store_value_or_tombstone(&mut write, version, &put[0]);
        self.store.end_write(&write);
        Some(write)
    }

    /// Runs `f` after this many milliseconds. Returns its effects, such as `kv.ack>2`.
    pub(crate) fn turn(
        &mut self,
        millis: u64,
        f: impl FnOnce(Cx, &mut Store, &mut Links),
    ) -> String {
        self.now = self.now + Duration::from_millis(millis);
        let mut effects = Effects(Vec::new());
        let rng = &mut Rng::seeded(1);
        let peers = Sorted(&self.peers);
        let cx = &mut Context::new(self.now, Wall(1 << 40), rng, &peers, &mut effects);
        f(cx, &mut self.store, &mut self.links);
        effects.0.sort();
        effects.0.join(" ")
    }
}

struct Effects(Vec<String>);

impl Sink<Kv> for Effects {
    fn send(&mut self, to: PeerId, message: Message) {
        self.0.push(format!("{}>{}", bruit_proto::Notation::kind(&message), to.0));
    }
    fn open(&mut self, to: PeerId, _: Class, _: Duration) -> StreamId {
        self.0.push(format!("open>{}", to.0));
        StreamId(to.0)
    }
    fn write(&mut self, _: StreamId, _: Message) -> Result<(), Message> {
        Ok(())
    }
    fn persist(&mut self, _: Batch) -> Receipt {
        Receipt::default()
    }
    fn notify(&mut self, event: Event) {
        if let Event::Written { safe, done, .. } = event {
            self.0.push(format!("{}:{}", if done { "done" } else { "failed" }, safe.nodes()));
        }
    }
    fn reply(&mut self, _: Path, _: Message) {}
    fn wake(&mut self, _: StreamId) {}
    fn close(&mut self, _: StreamId) {}
    fn set(&mut self, _: Timer, _: Duration) {}
    fn cancel(&mut self, _: Timer) {}
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: bruit_proto::Origin, _: &'static str) {}
}
