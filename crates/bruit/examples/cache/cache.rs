//! A cache that is sharded over the hash ring. A key's value never changes, as with a content hash.
//! Entries survive any joins and graceful shutdowns, also concurrent ones. A crash loses the
//! entries that only that node had. To reach owners by address instead of name, see `ring.rs`.

use bruit::query::{Answer, Handler, IncomingQuery, Outcome, Query};
use bruit::ring::{self, RingSnapshot, RingStatus, Route};
use bruit::service::Service;
use bruit::{Builder, Node, PeerId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Entries = BTreeMap<String, String>;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A batch of entries, with every byte escaped, fits in one request.
const MAX_ENTRY: usize = 512;
const BATCH: usize = 8;

#[derive(Clone)]
pub(crate) struct Cache {
    pub(crate) node: Node,
    entries: Arc<Mutex<Entries>>,
}

impl Cache {
    /// Answers requests, finds the cluster, receives data, owns slots, and then attracts clients.
    pub(crate) async fn start(builder: Builder) -> Result<Cache> {
        let subscribe = |node: &Node| node.handle_queries(["get", "store", "rebalance"]);
        let (node, requests) = builder.ring(ring::Config::default()).start_with(subscribe).await?;
        let cache = Cache { node: node.clone(), entries: Arc::default() };
        node.spawn(cache.clone().serve(requests?));
        node.spawn(cache.clone().keep_balanced());
        node.wait_for_cluster(HANDOVER_TIMEOUT).await?;
        timeout(HANDOVER_TIMEOUT, cache.receive_share()).await??;
        node.ring().set_status(RingStatus::Ready).await?;
        node.services().register(Service::new("cache", node.local_addr().port())?).await?;
        Ok(cache)
    }

    /// Stops in the reverse order. Fails, once it has left, if some entries were not handed over.
    pub(crate) async fn shut_down(self) -> Result<()> {
        self.node.services().deregister("cache").await?;
        let handover =
            self.node.ring().hand_over(HANDOVER_TIMEOUT, |plan| self.transfer(plan)).await;
        self.node.leave().await?;
        Ok(handover?)
    }

    /// Writes go to the planned owner, because the current one may have handed its data over.
    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<()> {
        if key.len() + value.len() > MAX_ENTRY {
            return Err(format!("an entry has at most {MAX_ENTRY} bytes").into());
        }
        let owner = self.node.ring().snapshot()?.planned_route(key)?;
        self.send(self.name_of(&owner), &[(key.into(), value.into())]).await
    }

    /// During a change, an entry is at its current or at its planned owner. The ring may still name
    /// one that has just left.
    pub(crate) async fn get(&self, key: &str) -> Result<Option<String>> {
        let ring = self.node.ring().snapshot()?;
        let mut owners = vec![ring.route(key)?, ring.planned_route(key)?];
        owners.dedup();
        let mut outcome = Ok(None);
        for owner in owners {
            match self.node.request(self.name_of(&owner), "get", key, REQUEST_TIMEOUT).await {
                Ok(answer) if answer.output == b"null" => {}
                Ok(answer) => return Ok(serde_json::from_slice(&answer.output)?),
                Err(error) => outcome = Err(error.into()),
            }
        }
        outcome
    }

    async fn serve(self, mut requests: Handler) {
        while let Some(request) = requests.next().await {
            let cache = self.clone();
            self.node.spawn(async move {
                let answer = cache.answer(&request).await.map_err(|error| error.to_string());
                request.answer(answer.map_or_else(Answer::error, Answer::ok));
            });
        }
    }

    async fn answer(&self, request: &IncomingQuery) -> Result<Vec<u8>> {
        let payload = str::from_utf8(request.payload())?;
        match request.name() {
            "get" => return Ok(serde_json::to_vec(&self.entries().get(payload))?),
            "store" => self.store(serde_json::from_str(payload)?)?,
            _ => {
                let plan = self.node.ring().snapshot()?;
                if plan.get(PeerId::named(request.from())).is_none() || !self.transfer(plan).await {
                    return Err("the handover is not complete".into());
                }
            }
        }
        Ok(Vec::new())
    }

    /// A leaving node refuses entries under the lock, so that its own transfer cannot miss any.
    fn store(&self, received: Vec<(String, String)>) -> Result<()> {
        let mut entries = self.entries();
        if !self.node.ring().role()?.wanted.stays() {
            return Err("this node is leaving".into());
        }
        entries.extend(received);
        Ok(())
    }

    /// Asks all members for the entries that this node will own, until each has sent them.
    async fn receive_share(&self) -> Result<()> {
        loop {
            let mut replies =
                self.node.query(Query::new("rebalance").timeout(REQUEST_TIMEOUT)).await?;
            let mut is_complete = true;
            while let Some(reply) = replies.next().await {
                is_complete &= matches!(reply.outcome, Outcome::Ok(_) | Outcome::NoHandler);
            }
            if is_complete {
                return Ok(());
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Copies each entry to its planned owner. Returns whether all were accepted.
    async fn transfer(&self, plan: Arc<RingSnapshot>) -> bool {
        let entries = self.entries().clone();
        self.send_to_owners(&plan, entries).await.is_ok()
    }

    async fn keep_balanced(self) {
        loop {
            sleep(RETRY_INTERVAL).await;
            _ = self.pass_on_strays().await; // A failure is retried in the next round.
        }
    }

    /// Passes on entries that this node neither owns nor will own: a writer's ring may be outdated.
    async fn pass_on_strays(&self) -> Result<()> {
        let ring = self.node.ring().snapshot()?;
        let mut strays = self.entries().clone();
        let here = Ok(Route::Here);
        strays.retain(|key, _| ring.route(key) != here && ring.planned_route(key) != here);
        self.send_to_owners(&ring, strays.clone()).await?;
        // The copies stay while a change is pending, because their receiver can still crash.
        let mut entries = self.entries();
        let now = self.node.ring().snapshot()?;
        if now.has_same_plan(&ring) && now.moves(1).is_empty() {
            entries.retain(|key, _| !strays.contains_key(key));
        }
        Ok(())
    }

    async fn send_to_owners(&self, plan: &RingSnapshot, entries: Entries) -> Result<()> {
        let mut by_owner: BTreeMap<String, Vec<(String, String)>> = BTreeMap::new();
        for (key, value) in entries {
            if let Route::To(owner) = plan.planned_route(&key)? {
                by_owner.entry(owner.name().into()).or_default().push((key, value));
            }
        }
        for (owner, entries) in by_owner {
            for batch in entries.chunks(BATCH) {
                self.send(&owner, batch).await?;
            }
        }
        Ok(())
    }

    async fn send(&self, owner: &str, batch: &[(String, String)]) -> Result<()> {
        self.node.request(owner, "store", serde_json::to_vec(batch)?, REQUEST_TIMEOUT).await?;
        Ok(())
    }

    fn name_of<'a>(&'a self, route: &'a Route) -> &'a str {
        if let Route::To(owner) = route { owner.name() } else { self.node.name() }
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().expect("no holder of the lock panics")
    }
}
