//! The workload of the key-value store.
//!
//! | keys below `kv/` | use |
//! |---|---|
//! | `bulk/` | the initial data, which makes a bootstrap take a while; some are deleted later |
//! | `fixed` | written at the start; create-only writes try to replace it |
//! | `once/` | written once, alone or in a batch; some are deleted later |
//! | `hot/` | overwritten and deleted at all nodes |
//! | `ordered/` | as `hot/`, but never at a node whose clock is stepped |
//! | `brief/`, `lease/` | written once, with a TTL of seconds or of a day |

mod api;
pub(super) mod value;
mod watch;

pub(crate) use api::parse_entry;
pub(super) use api::write_outcome;

use super::{Context, Load, RETRY_INTERVAL, Workload};
use crate::check::kv::{disagreements, watch_mismatch};
use crate::history;
use crate::history::kv::{Event, Interface, Mutation, ReadOutcome, Replica, Scope, Snapshot};
use crate::history::reception::Publication;
use crate::node::Node;
use crate::plan::Layout;
use crate::process::{DEADLINE, poll};
use api::Api;
use fastrand::Rng;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use value::Size;
use watch::Watcher;

const PREFIX: &str = "kv/";
const FIXED_KEY: &str = "kv/fixed";
/// The initial data is 10 batches of 15 values of 8 KiB: 1.2 MB.
const BULK_BATCHES: usize = 10;
const BULK_BATCH_KEYS: usize = 15;
/// Keys below each of `hot/` and `ordered/`. With so few, conflicts are frequent.
const CONTENDED_KEYS: usize = 3;
/// The puts, and the deletes, of one call of `churn`.
const CHURN_KEYS: usize = 8;
const BRIEF_TTL_MS: std::ops::Range<u64> = 500..4000;
const LEASE_TTL: Duration = Duration::from_secs(24 * 3600);
/// The kinds of publication and their sizes. A large value does not fit into a datagram.
const PUBLICATIONS: [(&str, Size); 2] =
    [("small kv value", Size::Small), ("large kv value", Size::Large)];

pub(super) struct KvWorkload {
    next_serial: AtomicU64,
    /// The `once/` keys that may have been written.
    written: Mutex<Vec<String>>,
    watchers: Vec<Watcher>,
}

impl KvWorkload {
    pub(super) fn new(layout: &Layout) -> KvWorkload {
        let watchers = layout.nodes.iter().map(Watcher::new).collect();
        KvWorkload { next_serial: AtomicU64::new(1), written: Mutex::default(), watchers }
    }

    fn serial(&self) -> u64 {
        self.next_serial.fetch_add(1, Ordering::Relaxed)
    }

    fn put(&self, key: String, size: Size, ttl: Option<Duration>) -> Mutation {
        Mutation { key, value: Some(value::id(self.serial(), size)), ttl }
    }

    fn new_key(&self, class: &str) -> String {
        format!("{PREFIX}{class}/{}", self.serial())
    }

    /// Picks a `bulk/` or `once/` key, which may have been deleted.
    fn existing_key(&self, rng: &mut Rng) -> String {
        let written = self.written.lock().expect("no thread panics with the lock");
        match rng.choice(written.iter()) {
            Some(key) if rng.u8(..3) > 0 => key.clone(),
            _ => bulk_key(rng.usize(..BULK_BATCHES), rng.usize(..BULK_BATCH_KEYS)),
        }
    }

    fn random_write(&self, api: &Api<'_>, cx: &Context, node: Node, rng: &mut Rng) {
        // A large value does not fit into a datagram, so it is replicated by another path.
        let size = if rng.u8(..10) == 0 { Size::Large } else { Size::Small };
        let contended = contended_key(rng, !cx.layout.skewed.contains(node));
        let mutations = match rng.u8(..100) {
            0..25 => vec![self.put(self.new_key("once"), size, None)],
            25..28 => {
                (0..rng.u8(2..6)).map(|_| self.put(self.new_key("once"), size, None)).collect()
            }
            28..70 => vec![self.put(contended, size, None)],
            70..77 => vec![Mutation { key: contended, value: None, ttl: None }],
            77..92 => vec![Mutation { key: self.existing_key(rng), value: None, ttl: None }],
            92..97 => vec![self.put(
                self.new_key("brief"),
                size,
                Some(Duration::from_millis(rng.u64(BRIEF_TTL_MS))),
            )],
            _ => vec![self.put(self.new_key("lease"), size, Some(LEASE_TTL))],
        };
        let ack = match rng.u8(..10) {
            0..6 => 1,
            6..9 => 2,
            _ => cx.layout.nodes.len(),
        };
        let new_keys = mutations
            .iter()
            .filter(|mutation| mutation.value.is_some() && mutation.key.contains("/once/"));
        let new_keys: Vec<String> = new_keys.map(|mutation| mutation.key.clone()).collect();
        let interface = if mutations.len() == 1 && rng.u8(..20) == 0 {
            Interface::Cli
        } else {
            Interface::Http
        };
        if api.write(interface, mutations, ack.min(cx.layout.max_ack(api.node))) {
            self.written.lock().expect("no thread panics with the lock").extend(new_keys);
        }
    }

    fn random_read(&self, api: &Api<'_>, rng: &mut Rng) {
        let batch = format!("{PREFIX}bulk/{}/", rng.usize(..BULK_BATCHES));
        match rng.u8(..100) {
            0..65 => api.read(Interface::Http, Scope::Key(self.existing_key(rng))),
            65..88 => api.read(Interface::Http, Scope::Key(contended_key(rng, true))),
            88..90 => api.read(Interface::Cli, Scope::Key(self.existing_key(rng))),
            90..99 => api.read(Interface::Http, Scope::Prefix(batch)),
            _ => api.read(Interface::Cli, Scope::Prefix(batch)),
        }
    }

    /// Takes a snapshot, and returns whether it shows the settled state.
    fn snapshot(&self, cx: &Context, is_last: bool) -> (Snapshot, bool) {
        let mut is_settled = true;
        let mut replicas = Vec::new();
        for node in cx.layout.nodes.iter() {
            let api = Api::new(cx, node);
            let keys =
                if let ReadOutcome::Answered(keys) = api.list(PREFIX) { Some(keys) } else { None };
            let (view, notifications) = self.watchers[node.0].view();
            let has_brief_keys = keys.iter().flatten().any(|(key, _)| key.contains("/brief/"));
            is_settled &= keys.as_ref().is_some_and(|keys| watch_mismatch(&view, keys).is_none())
                && !(is_last && has_brief_keys);
            let (checksum, peers) = api.status().unwrap_or_default();
            replicas.push(Replica {
                node,
                ready: cx.client.is_ready(node),
                peers,
                checksum,
                keys,
                notifications,
            });
        }
        let agrees = disagreements(&replicas, cx.history.now()).is_empty();
        let flushed = agrees && Api::new(cx, cx.layout.counter_of_all()).flush();
        (Snapshot { replicas, flushed }, is_settled && flushed)
    }
}

impl Workload for KvWorkload {
    /// With two clients, reads continue while a write waits for acknowledgements.
    fn load(&self) -> Load {
        Load { clients_per_node: 2, max_think_time_ms: 300 }
    }

    fn prepare(&self, cx: &Context) {
        // The nodes of a new cluster first have to agree on one database.
        self.settle(cx, false);
        let api = Api::new(cx, Node(0));
        for batch in 0..BULK_BATCHES {
            let mutations = (0..BULK_BATCH_KEYS)
                .map(|index| self.put(bulk_key(batch, index), Size::Large, None));
            api.write(Interface::Http, mutations.collect(), 1);
        }
        api.write(
            Interface::Http,
            vec![self.put(self.new_key("lease"), Size::Small, Some(LEASE_TTL))],
            1,
        );
        api.write(Interface::Http, vec![self.put(FIXED_KEY.into(), Size::Small, None)], 1);
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let api = Api::new(cx, node);
        if rng.bool() {
            self.random_write(&api, cx, node, rng)
        } else {
            self.random_read(&api, rng)
        }
    }

    fn follow(&self, cx: &Context, node: Node) {
        self.watchers[node.0].run(cx);
    }

    fn on_ready(&self, cx: &Context, node: Node) {
        Api::new(cx, node).read(Interface::AfterReady, Scope::Prefix(PREFIX.into()));
    }

    fn challenge(&self, cx: &Context, node: Node) {
        let api = Api::new(cx, node);
        api.write(Interface::CreateOnly, vec![self.put(FIXED_KEY.into(), Size::Small, None)], 1);
        api.read(Interface::Http, Scope::Key(FIXED_KEY.into()));
    }

    fn publish(&self, cx: &Context, node: Node) -> Vec<Publication> {
        let publish = |(kind, size)| {
            let publication = Publication { origin: node, kind, serial: self.serial() };
            let text = value::text(value::id(publication.serial, size));
            let response =
                cx.client.request(node, "PUT", &publication_path(publication), text.as_bytes());
            response.is_ok_and(|response| response.status == 200).then_some(publication)
        };
        PUBLICATIONS.into_iter().filter_map(publish).collect()
    }

    fn has_received(&self, cx: &Context, node: Node, publication: Publication) -> bool {
        cx.client
            .get(node, &publication_path(publication))
            .is_ok_and(|response| response.status == 200)
    }

    fn churn(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let api = Api::new(cx, node);
        for _ in 0..CHURN_KEYS {
            api.write(Interface::Http, vec![self.put(self.new_key("once"), Size::Small, None)], 1);
            let delete = Mutation { key: self.existing_key(rng), value: None, ttl: None };
            api.write(Interface::Http, vec![delete], 1);
        }
    }

    fn settle(&self, cx: &Context, is_last: bool) {
        let attempt = || (cx.history.now(), self.snapshot(cx, is_last));
        let settled = poll(DEADLINE, RETRY_INTERVAL, || {
            // Listings are expensive, so they wait until the checksums match.
            let statuses: Vec<_> =
                cx.layout.nodes.iter().map(|node| Api::new(cx, node).status()).collect();
            let may_agree =
                statuses.iter().all(|status| status.is_some() && *status == statuses[0]);
            may_agree.then(attempt).filter(|(_, (_, is_settled))| *is_settled)
        });
        let (start, (snapshot, _)) = settled.unwrap_or_else(attempt);
        cx.history.record(start, history::Event::Kv(Event::Snapshot(snapshot)));
    }
}

/// Publications are outside [`PREFIX`], so the rules of the key-value store do not see them.
fn publication_path(publication: Publication) -> String {
    format!("/v1/kv/published/{}", publication.serial)
}

fn bulk_key(batch: usize, index: usize) -> String {
    format!("{PREFIX}bulk/{batch}/{index}")
}

fn contended_key(rng: &mut Rng, allow_ordered: bool) -> String {
    let class = if rng.bool() && allow_ordered { "ordered" } else { "hot" };
    format!("{PREFIX}{class}/{}", rng.usize(..CONTENDED_KEYS))
}
