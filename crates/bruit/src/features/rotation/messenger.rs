//! The requests and replies of rotations, each a direct message on an encrypted stream. They have a
//! port of their own, so the program's inbox never sees them.

use super::LOG;
use super::member::NodeKeys;
use crate::features::inbox::{Inbox, Ports, Received};
use crate::node::Node;
use crate::runtime::disk::REPLACE_TIMEOUT;
use crate::runtime::platform::Platform;
use crate::types::error::CallError;
use bruit_node::rotation::{Message, Reply, Request};
use bruit_proto::PeerId;
use bruit_stacks::unicast::KEY_ROTATION_PORT;
use bruit_stacks::unicast::Undelivered;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tracing::debug;
use tracing::{Instrument, Span};

/// The maximum number of requests that a member handles at once. It equals the capacity of an
/// inbox, and each coordinator has only one request outstanding. Further requests are dropped.
const MAX_HANDLED: usize = 256;
/// The number of members that a coordinator asks at once: half of a node's slots for direct
/// messages.
const PARALLEL: usize = 32;
/// How long members have to reply in a rotation: the time for a write, and for a direct message.
pub(super) const REPLY_TIMEOUT: Duration = REPLACE_TIMEOUT.saturating_add(Duration::from_secs(5));
/// The additional time that a request to many members has for each of them.
const TIME_PER_MEMBER: Duration = Duration::from_millis(5);

type Waiters = BTreeMap<(PeerId, u64), oneshot::Sender<Reply>>;

/// Why a request has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoReply {
    /// The member takes no part in rotations.
    Refused,
    Unanswered,
}

pub(super) type Answer = Result<Reply, NoReply>;

pub(super) struct Messenger {
    ports: Ports,
    platform: Arc<dyn Platform>,
    span: Span,
    /// The requests that await a reply, by member and number. Only local callers add to them.
    pending: Mutex<Waiters>,
}

impl Messenger {
    pub(super) fn new(node: &Node) -> Messenger {
        let platform = Arc::clone(node.handle().platform());
        let span = node.handle().span().clone();
        Messenger { ports: node.ports(), platform, span, pending: Mutex::default() }
    }

    /// Returns bytes from the platform, which has already supplied entropy for the node's start.
    pub(super) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        for chunk in bytes.chunks_mut(8) {
            let entropy = self.platform.entropy().expect("the operating system gives entropy");
            chunk.copy_from_slice(&entropy.to_be_bytes()[..chunk.len()]);
        }
        bytes
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.platform.spawn(Box::pin(task.instrument(self.span.clone())))
    }

    fn pending(&self) -> MutexGuard<'_, Waiters> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Opens the port, and spawns a task that handles its messages until the node stops.
pub(super) fn listen(keys: &Arc<NodeKeys>) -> AbortHandle {
    let inbox = keys.messenger.ports.open(KEY_ROTATION_PORT);
    keys.messenger.spawn(receive(Arc::clone(keys), inbox))
}

async fn receive(keys: Arc<NodeKeys>, mut inbox: Inbox) {
    let slots = Arc::new(Semaphore::new(MAX_HANDLED));
    while let Some(Received { from, payload }) = inbox.next().await {
        let Some(ring) = keys.ring().await else { continue };
        match (Message::decode(&payload, &ring), Arc::clone(&slots).try_acquire_owned()) {
            (Ok(Message::Reply(number, reply)), _) => {
                if let Some(waiter) = keys.messenger.pending().remove(&(from, number)) {
                    _ = waiter.send(reply);
                }
            }
            (Ok(Message::Request(number, request)), Ok(slot)) => {
                let member = Arc::clone(&keys);
                keys.messenger.spawn(async move {
                    let _slot = slot;
                    if let Some(reply) = member.handle(request).await {
                        _ = send(&member, from, Message::Reply(number, reply)).await;
                    }
                });
            }
            (Ok(Message::Request(..)), Err(_)) => {
                debug!(target: LOG, ?from, "dropped a key rotation request: too many at once")
            }
            (Err(why), _) => {
                debug!(
                    target: LOG,
                    ?from,
                    reason = why.0,
                    "dropped an invalid key rotation message"
                )
            }
        }
    }
}

async fn send(keys: &NodeKeys, to: PeerId, message: Message) -> Result<(), NoReply> {
    let ring = keys.ring().await.ok_or(NoReply::Unanswered)?;
    let payload = message.encode(&ring, keys.messenger.random());
    keys.messenger.ports.send(to, KEY_ROTATION_PORT, &payload).await.map_err(|error| match error {
        CallError::Undelivered(Undelivered::Refused) => NoReply::Refused,
        _ => NoReply::Unanswered,
    })
}

async fn ask(keys: &NodeKeys, member: PeerId, request: &Request) -> Answer {
    let number = u64::from_be_bytes(keys.messenger.random());
    let (waiter, reply) = oneshot::channel();
    {
        let mut pending = keys.messenger.pending();
        pending.retain(|_, waiter| !waiter.is_closed());
        pending.insert((member, number), waiter);
    }
    send(keys, member, Message::Request(number, request.clone())).await?;
    reply.await.map_err(|_| NoReply::Unanswered)
}

/// Sends a request to members, of which this node may be one. Returns their answers in order.
pub(super) async fn ask_all(
    keys: &NodeKeys,
    members: &[PeerId],
    request: &Request,
    within: Duration,
) -> Vec<Answer> {
    let mut answers = vec![Err(NoReply::Unanswered); members.len()];
    let mut unasked = 0..members.len();
    let mut running = Vec::new();
    // A member that does not answer holds only one of the places.
    let all = poll_fn(|cx| {
        loop {
            for index in unasked.by_ref().take(PARALLEL - running.len()) {
                running.push((index, Box::pin(ask(keys, members[index], request))));
            }
            running.retain_mut(|(index, exchange)| {
                exchange.as_mut().poll(cx).map(|answer| answers[*index] = answer).is_pending()
            });
            if unasked.is_empty() || running.len() == PARALLEL {
                return if running.is_empty() { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    });
    _ = timeout(within + TIME_PER_MEMBER * members.len() as u32, all).await;
    answers
}
