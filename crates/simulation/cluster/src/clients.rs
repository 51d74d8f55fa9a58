//! What clients do and see. Each method panics if the node lacks the part, or refuses the request.

use crate::{Cluster, MS, SECOND, name};
use bruit_proto::{Change, Duration};
use bruit_stacks::Event;
use bruit_stacks::events::Filter;
use bruit_stacks::kv::{Ack, Kv, Mutation};
use bruit_stacks::state::State;

/// The host of a writer, the id of its write, and the outcome.
pub(crate) type Written = (u32, u32, Acknowledgement);

/// The outcome of a write that has waited for copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The number of copies on a disk.
    pub disks: u32,
    /// The number of copies in the memory of nodes without a disk.
    pub memories: u32,
    /// Whether they suffice.
    pub is_done: bool,
}

fn put(key: &str, value: Vec<u8>, ttl: Option<Duration>) -> Mutation {
    Mutation { key: key.into(), value: Some(value), ttl, only_if: None }
}

impl Cluster {
    /// Returns the replica of node `i`.
    #[track_caller]
    pub fn kv(&self, i: u32) -> &Kv {
        self.protocol(i).kv().expect("the node has a replica")
    }

    /// Writes a key on node `i`.
    #[track_caller]
    pub fn put(&mut self, i: u32, key: &str, value: impl Into<Vec<u8>>) -> &mut Cluster {
        self.write(i, &[put(key, value.into(), None)], None);
        self
    }

    /// Writes a key that expires.
    #[track_caller]
    pub fn put_with_ttl(&mut self, i: u32, key: &str, ttl: Duration) -> &mut Cluster {
        self.write(i, &[put(key, vec![7], Some(ttl))], None);
        self
    }

    /// Writes a key, and runs until `nodes` have acknowledged it, or five seconds have passed.
    /// Returns the outcome, and the time taken.
    #[track_caller]
    pub fn put_with_ack(
        &mut self,
        i: u32,
        key: &str,
        value: impl Into<Vec<u8>>,
        nodes: u32,
    ) -> (Acknowledgement, Duration) {
        let ack = Ack { nodes, within: 5 * SECOND };
        let id = self.write(i, &[put(key, value.into(), None)], Some(ack));
        let mut outcome = None;
        let took = self.poll(MS / 2, ack.within + SECOND, |cluster| {
            outcome = cluster.acknowledgements.try_iter().find(|it| (it.0, it.1) == (i, id));
            outcome.is_some()
        });
        outcome.map(|it| it.2).zip(took).expect("a write ends")
    }

    /// Deletes a key on node `i`.
    #[track_caller]
    pub fn delete(&mut self, i: u32, key: &str) -> &mut Cluster {
        self.write(i, &[Mutation { value: None, ..put(key, Vec::new(), None) }], None);
        self
    }

    /// Applies a batch on node `i`, and returns the id of the write.
    #[track_caller]
    pub fn write(&mut self, i: u32, batch: &[Mutation], ack: Option<Ack>) -> u32 {
        let outcome = self.command(i, |stack, cx| stack.write(cx, batch, ack));
        outcome.expect("the node has a replica").expect("the node accepts the write").id
    }

    /// Reads a key on node `i`, whose value must be text.
    #[track_caller]
    pub fn get(&self, i: u32, key: &str) -> Option<&str> {
        let row = self.kv(i).get(key).expect("the replica is readable")?;
        Some(str::from_utf8(row.value()).expect("the value is text"))
    }

    /// Returns whether a read on node `i` finds a key.
    #[track_caller]
    pub fn finds(&self, i: u32, key: &str) -> bool {
        self.kv(i).get(key).expect("the replica is readable").is_some()
    }

    /// Returns whether the table of node `i` has a key, even if the replica refuses reads.
    #[track_caller]
    pub fn has(&self, i: u32, key: &str) -> bool {
        self.kv(i).table().row(key).is_some()
    }

    /// Returns the endpoint state of node `i`.
    #[track_caller]
    pub fn state(&self, i: u32) -> &State {
        self.protocol(i).state().expect("the node has endpoint state")
    }

    /// Sets a key of the endpoint state of node `i`.
    #[track_caller]
    pub fn set_state(&mut self, i: u32, key: &str, value: &str) {
        self.command(i, |stack, cx| stack.in_state(cx, |state, cx| state.set(cx, key, value)))
            .expect("the node has endpoint state")
            .expect("the node accepts the key");
    }

    /// Removes a key from the endpoint state of node `i`.
    #[track_caller]
    pub fn remove_state(&mut self, i: u32, key: &str) {
        self.command(i, |stack, cx| stack.in_state(cx, |state, cx| state.remove(cx, key)))
            .expect("the node has endpoint state")
            .expect("the node accepts the key");
    }

    /// Returns whether node `i` lists a healthy instance of `service` on node `of`.
    pub fn lists(&self, i: u32, service: &str, of: u32) -> bool {
        self.protocol(i).catalog().is_ok_and(|catalog| {
            catalog.instances(service).iter().any(|one| one.node() == name(of) && one.is_healthy())
        })
    }

    /// Sends an event without a payload from node `i`.
    #[track_caller]
    pub fn send(&mut self, i: u32, name: &str) {
        self.command(i, |stack, cx| stack.event(cx, name, b"", Filter::all()))
            .expect("the node accepts the event");
    }

    /// Takes all events, and returns the nodes that have delivered one of this name, in ascending
    /// order.
    pub fn take_receivers(&mut self, name: &str) -> Vec<u32> {
        let is_delivery =
            |event: &Event| matches!(event, Event::Delivered(it) if &*it.name == name);
        let emitted = self.take_events().into_iter().filter(|it| is_delivery(&it.event));
        let mut nodes: Vec<u32> = emitted.map(|it| it.node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Takes all events, and returns how often a node has declared another dead.
    pub fn take_deaths(&mut self) -> usize {
        let is_death = |event: &Event| matches!(event, Event::Member { change: Change::Down, .. });
        self.take_events().iter().filter(|emitted| is_death(&emitted.event)).count()
    }
}
