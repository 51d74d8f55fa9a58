//! Direct messages to one member.

mod slots;

use crate::error::{CallError, Stopped};
use crate::node::Node;
use bruit_proto::{PeerId, StreamId};
use bruit_stacks::beside::Mailbox;
use bruit_stacks::unicast::{Letter, Undelivered};
use slots::{Slot, Slots};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot};

/// The port of a node's user.
const PROGRAM: u8 = 0;
/// Messages that wait in an inbox: 256 of the largest are 8 MiB.
const KEPT: usize = 256;

/// What a member has [told](Node::tell) this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Received {
    /// Who.
    pub from: PeerId,
    /// What.
    pub payload: Vec<u8>,
}

/// What members tell this node: [`Node::inbox`].
#[derive(Debug)]
#[must_use = "messages come by `next`, and are refused once this is dropped"]
pub struct Inbox(mpsc::Receiver<Received>);

impl Inbox {
    /// The next message; `None` when the node has stopped or has another inbox, and all are read.
    ///
    /// Cancellation: nothing is lost.
    pub async fn next(&mut self) -> Option<Received> {
        self.0.recv().await
    }
}

/// A node's inboxes, and the callers that wait for acknowledgements.
#[derive(Debug)]
pub(crate) struct Inboxes {
    /// Nothing once the node has stopped.
    queues: Mutex<Option<Queues>>,
    slots: Slots,
}

#[derive(Debug, Default)]
struct Queues {
    inboxes: BTreeMap<u8, mpsc::Sender<Received>>,
    senders: BTreeMap<StreamId, (oneshot::Sender<Result<(), Undelivered>>, Slot)>,
}

impl Inboxes {
    /// With the stack's end of it.
    pub(crate) fn new() -> (Arc<Inboxes>, Box<dyn Mailbox>) {
        let post = Arc::new(Inboxes { queues: Mutex::new(Some(Queues::default())), slots: Slots::new() });
        (post.clone(), Box::new(Delivery(post)))
    }

    fn queues(&self) -> MutexGuard<'_, Option<Queues>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn open(&self, port: u8) -> Inbox {
        let (sender, inbox) = mpsc::channel(KEPT);
        if let Some(queues) = &mut *self.queues() {
            queues.inboxes.insert(port, sender);
        }
        Inbox(inbox)
    }

    fn take(&self, from: PeerId, Letter { port, payload }: Letter) -> Result<(), CallError> {
        let queues = self.queues();
        let inbox = queues.as_ref().ok_or(Stopped)?.inboxes.get(&port).ok_or(Undelivered::Refused)?;
        Ok(inbox.try_send(Received { from, payload }).map_err(|_| Undelivered::Refused)?)
    }
}

/// Gone when the node is.
struct Delivery(Arc<Inboxes>);

impl Mailbox for Delivery {
    fn take(&mut self, from: PeerId, letter: Letter) -> bool {
        self.0.take(from, letter).is_ok()
    }

    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>) {
        if let Some((sender, _)) = self.0.queues().as_mut().and_then(|queues| queues.senders.remove(&id)) {
            _ = sender.send(outcome);
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        *self.0.queues() = None;
    }
}

impl Node {
    /// Sends up to 32 KiB to one live member, maybe this node, and waits until they are in its [inbox](Node::inbox). The member is
    /// named by [`Record::id`](crate::Record::id), [`Received::from`] or [`PeerId::named`].
    ///
    /// A message is delivered at most once. Up to 64 are in flight, each for at most five seconds, and further calls wait. Half of
    /// these slots are limited to one per member, so calls to an unresponsive member do not hold up calls to others. Each message
    /// takes a TCP connection: use this for commands and replies, not for bulk traffic.
    ///
    /// # Errors
    /// [`CallError::Undelivered`] says why it was not acknowledged; or the node has stopped.
    ///
    /// Cancellation: a message that is already in flight keeps its slot until it is acknowledged or times out.
    pub async fn tell(&self, member: PeerId, payload: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.send(member, PROGRAM, payload.as_ref()).await
    }

    /// What members [tell](Node::tell) this node from now on. A node has one inbox: this ends the last one. Senders are refused
    /// while there is none, or 256 messages wait in it.
    pub fn inbox(&self) -> Inbox {
        self.post().open(PROGRAM)
    }

    pub(crate) async fn send(&self, to: PeerId, port: u8, payload: &[u8]) -> Result<(), CallError> {
        let (letter, post) = (Letter { port, payload: payload.into() }, Arc::clone(self.post()));
        letter.check()?;
        if to == self.handle().record().id() {
            return post.take(to, letter);
        }
        let slot = post.slots.acquire(to).await;
        let (sender, outcome) = oneshot::channel();
        let sent = self.handle().command(move |full, cx| {
            if sender.is_closed() {
                return Ok(());
            }
            let id = full.send(cx, to, letter).expect("each node has a mailbox")?;
            if let Some(queues) = &mut *post.queues() {
                queues.senders.insert(id, (sender, slot));
            }
            Ok::<_, Undelivered>(())
        });
        sent.await??;
        Ok(outcome.await.map_err(|_| Stopped)??)
    }
}
