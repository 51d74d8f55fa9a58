//! The tasks of a node that takes part in the ring. None of them keeps the node running, and all end with it.

use super::{Config, Health, Shares, Standing};
use crate::error::{CallError, Stopped};
use crate::event::Event;
use crate::handle::Orders;
use crate::inbox::{Inbox, RING};
use crate::live::concerns;
use crate::node::Node;
use crate::subscribers::{Events, Subscribers};
use bruit_proto::PeerId;
use bruit_stacks::Full;
use bruit_stacks::sharing::{CLAIMS, KEY};
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// What is wrong for this long is told: a crash is known to all sooner.
const LASTING: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_secs(1);

/// How the node is to stand, and who waits for how it does.
type Request = (Standing, oneshot::Sender<Result<Standing, CallError>>);

/// A node's part in the ring.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) config: Arc<Config>,
    pub(super) shares: watch::Receiver<Arc<Shares>>,
    pub(super) health: watch::Receiver<Health>,
    requests: mpsc::Sender<Request>,
}

/// The letter that tells a member to give up its slots: after how many milliseconds.
pub(super) fn drain(within: Duration) -> [u8; 8] {
    u64::try_from(within.as_millis()).unwrap_or(u64::MAX).to_be_bytes()
}

impl Part {
    pub(crate) fn start(node: &Node, config: Config) -> Part {
        let (handle, config) = (node.handle(), Arc::new(config));
        let task = RingTask { me: handle.record().id(), orders: handle.orders().clone(), config: config.clone() };
        let (computed, shares) = watch::channel(Arc::new(Shares::of_nobody(task.me)));
        let (judged, health) = watch::channel(Health::Well);
        let (requests, requested) = mpsc::channel(1);
        tokio::spawn(task.clone().compute(node.events(), computed));
        tokio::spawn(task.clone().obey(requested, node.post().open(RING)));
        tokio::spawn(task.judge(shares.clone(), judged, Arc::clone(handle.subscribers())));
        Part { config, shares, health, requests }
    }

    pub(super) async fn stand(&self, standing: Standing) -> Result<Standing, CallError> {
        let (done, stands) = oneshot::channel();
        self.requests.send((standing, done)).await.map_err(|_| Stopped)?;
        stands.await.map_err(|_| Stopped)?
    }
}

#[derive(Clone)]
struct RingTask {
    me: PeerId,
    orders: Orders<Full>,
    config: Arc<Config>,
}

impl RingTask {
    /// Keeps the ring current.
    async fn compute(self, mut events: Events<Event>, computed: watch::Sender<Arc<Shares>>) -> Option<()> {
        loop {
            let config = self.config.clone();
            let sharers = self.orders.order(move |node, _| node.protocol().sharers(&config)).await.ok()?;
            let before = Arc::clone(&computed.borrow());
            if before.sharers() != sharers {
                // Some milliseconds of work, for which nobody else in this thread is to wait.
                let config = self.config.clone();
                let shares = Arc::new(tokio::task::spawn_blocking(move || before.next(sharers, &config)).await.ok()?);
                let (config, own) = (self.config.clone(), shares.clone());
                self.orders.order(move |node, now| node.command(now, |full, _| full.compare_ring(&own, &config))).await.ok()?;
                computed.send(shares).ok()?;
            }
            while !is_of_the_ring(&events.next().await?) {}
            // Whatever else has happened is seen with it.
            while events.try_next().is_some() {}
        }
    }

    /// Says how the node stands: as its user asks, or a member that drains it. The last word holds.
    async fn obey(self, mut requests: mpsc::Receiver<Request>, mut drains: Inbox) -> Option<()> {
        let (mut standing, mut done, mut end) = (Standing::Joining, None::<oneshot::Sender<_>>, None);
        loop {
            let stands = self.stand(standing).await;
            if let Some(done) = done {
                _ = done.send(stands);
            }
            (standing, done, end) = tokio::select! {
                request = requests.recv() => request.map(|(standing, done)| (standing, Some(done), None))?,
                within = next_drain(&mut drains) => match within? {
                    Duration::ZERO => (Standing::Left, None, None),
                    within => (Standing::Leaving, None, Instant::now().checked_add(within)),
                },
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => (Standing::Left, None, None),
            };
        }
    }

    async fn stand(&self, standing: Standing) -> Result<Standing, CallError> {
        let config = self.config.clone();
        Ok(self.orders.order(move |node, now| node.command(now, |full, cx| full.stand(cx, standing, &config))).await??)
    }

    /// Mends the node's claim, and tells what has been wrong for long.
    async fn judge(
        self,
        shares: watch::Receiver<Arc<Shares>>,
        judged: watch::Sender<Health>,
        subscribers: Arc<Subscribers<Event>>,
    ) -> Option<()> {
        let mut alone_since = None;
        loop {
            sleep(LOOK).await;
            let config = self.config.clone();
            let differing = self.orders.order(move |node, now| {
                // Refused, it is tried again at the next look.
                _ = node.command(now, |full, cx| full.renew_claim(cx, &config));
                node.protocol().agreement()?.differing(LASTING)
            });
            let differing = differing.await.ok()?;
            let shares = Arc::clone(&shares.borrow());
            let serving = shares.sharers().iter().filter(|sharer| sharer.owns() && !sharer.held);
            alone_since =
                serving.map(|sharer| sharer.record.id()).eq([self.me]).then(|| alone_since.unwrap_or_else(Instant::now));
            let health = match differing.and_then(|(peer, why)| Some((shares.get(peer)?, why))) {
                Some((other, why)) => Health::Differs { member: other.record.name().into(), why },
                None if alone_since.is_some_and(|since| since.elapsed() >= LASTING) => Health::Alone,
                None => Health::Well,
            };
            if discriminant(&judged.send_replace(health.clone())) != discriminant(&health) {
                subscribers.tell(&Event::Ring(health));
            }
        }
    }
}

async fn next_drain(drains: &mut Inbox) -> Option<Duration> {
    loop {
        if let Ok(ms) = drains.next().await?.payload.try_into() {
            return Some(Duration::from_millis(u64::from_be_bytes(ms)));
        }
    }
}

/// Whether the ring may have changed.
fn is_of_the_ring(event: &Event) -> bool {
    match event {
        Event::State { key, .. } | Event::StateRemoved { key, .. } => {
            &*key.namespace == CLAIMS || (!key.is_shared() && &*key.name == KEY)
        }
        _ => concerns(event),
    }
}
