//! The requests and replies of rotations, each a direct message on an encrypted stream.

use super::{AgentKeys, LOG};
use crate::data_file::SAVE_TIMEOUT;
use bruit::{Inbox, PeerId, Received};
use bruit_rotation::{Message, Reply, Request};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::debug;

/// The maximum number of requests that a member handles at once. It equals the capacity of an
/// inbox, and each coordinator has only one request outstanding. Further requests are dropped.
const MAX_HANDLED: usize = 256;
/// The number of members that a coordinator asks at once: half of a node's slots for direct
/// messages.
const PARALLEL: usize = 32;
/// How long members have to reply: the time for a write, and for a direct message.
const REPLY_TIMEOUT: Duration = SAVE_TIMEOUT.saturating_add(Duration::from_secs(5));
/// The time that a request to many members has for each of them, in addition to [`REPLY_TIMEOUT`].
const TIME_PER_MEMBER: Duration = Duration::from_millis(5);

type Waiters = BTreeMap<(PeerId, u64), oneshot::Sender<Reply>>;

/// The requests that await a reply, by member and number. Only this agent's own API adds to them.
#[derive(Default)]
pub(super) struct Pending(Mutex<Waiters>);

impl Pending {
    fn lock(&self) -> MutexGuard<'_, Waiters> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns bytes from the operating system, which has already supplied entropy for the node's
/// start.
pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives entropy");
    bytes
}

/// Handles incoming messages until the node stops.
pub(super) async fn listen(keys: Arc<AgentKeys>, mut inbox: Inbox) {
    let slots = Arc::new(Semaphore::new(MAX_HANDLED));
    while let Some(Received { from, payload, .. }) = inbox.next().await {
        let Some(ring) = keys.ring().await else { continue };
        match (Message::decode(&payload, &ring), Arc::clone(&slots).try_acquire_owned()) {
            (Ok(Message::Reply(number, reply)), _) => {
                _ = keys
                    .pending
                    .lock()
                    .remove(&(from, number))
                    .map(|waiter| drop(waiter.send(reply)));
            }
            (Ok(Message::Request(number, request)), Ok(slot)) => {
                let keys = Arc::clone(&keys);
                tokio::spawn(async move {
                    let _slot = slot;
                    send(&keys, from, Message::Reply(number, keys.handle(request).await?)).await
                });
            }
            (Ok(Message::Request(..)), Err(_)) => {
                debug!(target: LOG, ?from, "dropped a key rotation request: too many at once")
            }
            (Err(why), _) => {
                debug!(
                    target: LOG,
                    ?from,
                    reason = bruit::describe_reason(why.0),
                    "dropped an invalid key rotation message"
                )
            }
        }
    }
}

async fn send(keys: &AgentKeys, to: PeerId, message: Message) -> Option<()> {
    let payload = message.encode(&keys.ring().await?, random());
    keys.node.send_rotation(to, &payload).await.ok()
}

async fn ask(
    keys: Arc<AgentKeys>,
    member: PeerId,
    request: Request,
    deadline: Instant,
) -> Option<Reply> {
    let number = u64::from_ne_bytes(random());
    let (waiter, reply) = oneshot::channel();
    {
        let mut pending = keys.pending.lock();
        pending.retain(|_, waiter| !waiter.is_closed());
        pending.insert((member, number), waiter);
    }
    let exchange = async {
        send(&keys, member, Message::Request(number, request)).await?;
        reply.await.ok()
    };
    timeout_at(deadline, exchange).await.ok()?
}

/// Sends a request to members, of which this agent may be one. Returns their replies in order, with
/// `None` for a missing one.
pub(super) async fn ask_all(
    keys: &Arc<AgentKeys>,
    members: &[PeerId],
    request: &Request,
) -> Vec<Option<Reply>> {
    let deadline = Instant::now() + REPLY_TIMEOUT + TIME_PER_MEMBER * members.len() as u32;
    let mut requests = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let reply = ask(Arc::clone(keys), *member, request.clone(), deadline);
        requests.push(async move { (index, reply.await) });
    }
    // Unordered, so that a member that does not answer holds only one of the places.
    let replies: BTreeMap<usize, Option<Reply>> =
        stream::iter(requests).buffer_unordered(PARALLEL).collect().await;
    replies.into_values().collect()
}
