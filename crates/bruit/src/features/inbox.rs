//! Direct messages: acknowledged, at-most-once delivery of up to 32 KiB to a single member.
//!
//! No feature or builder option is needed. The receiver opens its [`Node::inbox`], and the sender
//! calls [`Node::send_to`].
//!
//! ```
//! use bruit::Node;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (worker, mut inbox) =
//!     Node::bind("127.0.0.1:0").name("worker").start_with(Node::inbox).await?;
//!
//! let client = Node::bind("127.0.0.1:0").name("client").start().await?;
//! client.join([worker.local_addr().to_string()]).await?;
//! client.send_to("worker".into(), b"flush").await?;
//!
//! let message = inbox.next().await.expect("the worker is running");
//! assert_eq!(message.payload, b"flush");
//! assert_eq!(worker.name_of(message.from).await?.as_deref(), Some("client"));
//! # Ok(()) }
//! ```

mod slots;

use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions};
use crate::runtime::driver::Local;
use crate::runtime::handle::CommandSender;
use crate::types::error::{CallError, Stopped};
use bruit_proto::{PeerId, StreamId};
use bruit_stacks::Stack;
use bruit_stacks::parts::Parts;
use bruit_stacks::stack::Mailbox;
use bruit_stacks::unicast::KEY_ROTATION_PORT;
use bruit_stacks::unicast::{DirectMessage, Undelivered};
use futures_core::Stream;
use slots::{Slot, Slots};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};

/// The unicast port for the application's messages.
pub(crate) const APPLICATION_PORT: u8 = bruit_stacks::unicast::APPLICATION_PORT;
/// The capacity of an inbox. 256 messages of the maximum size take 8 MiB.
const INBOX_CAPACITY: usize = 256;

/// A direct message that a member sent with [`Node::send_to`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Received {
    /// The sender.
    pub from: PeerId,
    /// The contents of the message.
    pub payload: Vec<u8>,
}

/// A [`Stream`] of the direct messages sent to this node, returned by [`Node::inbox`].
#[derive(Debug)]
#[must_use = "incoming messages are refused once the inbox is dropped"]
pub struct Inbox(mpsc::Receiver<Received>);

impl Inbox {
    /// Waits for the next message. Returns `None` once the inbox is empty and the node has stopped
    /// or opened another inbox.
    ///
    /// # Cancel safety
    /// This method is cancel safe: nothing is lost.
    pub async fn next(&mut self) -> Option<Received> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next message without waiting, or `None` if none is queued.
    pub fn try_next(&mut self) -> Option<Received> {
        self.0.try_recv().ok()
    }
}

impl Stream for Inbox {
    type Item = Received;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Received>> {
        self.get_mut().0.poll_recv(cx)
    }
}

/// A node's inboxes, and the callers that wait for acknowledgements.
#[derive(Debug)]
pub(crate) struct Inboxes {
    /// `None` once the node has stopped.
    queues: Mutex<Option<Queues>>,
    slots: Slots,
}

/// Reports the outcome of a send to its caller.
type Report = oneshot::Sender<Result<(), Undelivered>>;

#[derive(Debug, Default)]
struct Queues {
    inboxes: BTreeMap<u8, mpsc::Sender<Received>>,
    senders: BTreeMap<StreamId, (Report, Option<Slot>)>,
}

impl Inboxes {
    fn queues(&self) -> MutexGuard<'_, Option<Queues>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn open(&self, port: u8) -> Inbox {
        let (sender, inbox) = mpsc::channel(INBOX_CAPACITY);
        if let Some(queues) = &mut *self.queues() {
            queues.inboxes.insert(port, sender);
        }
        Inbox(inbox)
    }

    /// Sends a message to another member. The `slot` is held until the outcome is reported.
    pub(crate) fn submit(
        &self,
        stack: &mut Stack,
        cx: &mut bruit_proto::Context<'_, Stack>,
        (to, message): (PeerId, DirectMessage),
        report: Report,
        slot: Option<Slot>,
    ) -> Result<(), Undelivered> {
        if report.is_closed() {
            return Ok(());
        }
        let id = stack.send(cx, to, message).expect("each node has a mailbox")?;
        if let Some(queues) = &mut *self.queues() {
            queues.senders.insert(id, (report, slot));
        }
        Ok(())
    }

    pub(crate) fn take(
        &self,
        from: PeerId,
        DirectMessage { port, payload }: DirectMessage,
    ) -> Result<(), CallError> {
        let queues = self.queues();
        let inbox =
            queues.as_ref().ok_or(Stopped)?.inboxes.get(&port).ok_or(Undelivered::Refused)?;
        Ok(inbox.try_send(Received { from, payload }).map_err(|_| Undelivered::Refused)?)
    }
}

/// Owned by the protocol stack. Closes the inboxes and fails the pending sends when the node stops.
struct Delivery(Arc<Inboxes>);

impl Mailbox for Delivery {
    fn take(&mut self, from: PeerId, message: DirectMessage) -> bool {
        self.0.take(from, message).is_ok()
    }

    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>) {
        if let Some((sender, _)) =
            self.0.queues().as_mut().and_then(|queues| queues.senders.remove(&id))
        {
            _ = sender.send(outcome);
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        *self.0.queues() = None;
    }
}

impl Extension for Arc<Inboxes> {}

struct Setup;

pub(super) fn prepare(_: &Plan<'_>) -> Prepared {
    Ok(Some(Box::new(Setup)))
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, _: &Local, extensions: &mut Extensions) {
        let inboxes =
            Arc::new(Inboxes { queues: Mutex::new(Some(Queues::default())), slots: Slots::new() });
        extensions.add(Arc::clone(&inboxes));
        parts.mailbox = Some(Box::new(Delivery(inboxes)));
    }
}

impl Node {
    /// Sends up to 32 KiB to one live member, which may be this node, and waits until the message
    /// is in its [inbox](Node::inbox). `member` is an id such as [`Received::from`], or a name as
    /// `"web-1".into()`.
    ///
    /// A message is delivered at most once. Up to 64 are in flight, each for at most five seconds,
    /// and further calls wait. Half of these slots are limited to one per member, so calls to an
    /// unresponsive member do not hold up calls to others. Messages to one member share a TCP
    /// connection, which closes after five idle seconds.
    ///
    /// # Errors
    /// Returns [`CallError::Undelivered`] with the reason if the message was not acknowledged, or
    /// [`CallError::Stopped`].
    ///
    /// # Cancel safety
    /// A message that is already in flight keeps its slot until it is acknowledged or times out.
    pub async fn send_to(
        &self,
        member: PeerId,
        payload: impl AsRef<[u8]>,
    ) -> Result<(), CallError> {
        self.ports().send(member, APPLICATION_PORT, payload.as_ref()).await
    }

    /// Opens the inbox for [direct messages](Node::send_to). A node has one inbox, so this closes
    /// the previous one.
    ///
    /// Incoming messages are refused while no inbox is open or while it holds 256 unread messages.
    pub fn inbox(&self) -> Inbox {
        self.inboxes().open(APPLICATION_PORT)
    }

    fn inboxes(&self) -> &Arc<Inboxes> {
        self.extension().expect("each node has inboxes")
    }

    pub(crate) fn ports(&self) -> Ports {
        Ports {
            me: self.handle().record().id(),
            inboxes: Arc::clone(self.inboxes()),
            commands: self.handle().commands().clone(),
        }
    }
}

/// Sends and receives direct messages on any port, without keeping the node running.
pub(crate) struct Ports {
    me: PeerId,
    inboxes: Arc<Inboxes>,
    commands: CommandSender<Stack>,
}

impl Ports {
    pub(crate) fn open(&self, port: u8) -> Inbox {
        self.inboxes.open(port)
    }

    /// A message of a key rotation is refused unless this node requires encryption.
    pub(crate) async fn send(&self, to: PeerId, port: u8, payload: &[u8]) -> Result<(), CallError> {
        let message = DirectMessage { port, payload: payload.into() };
        let inboxes = Arc::clone(&self.inboxes);
        message.check()?;
        if to == self.me {
            return inboxes.take(to, message);
        }
        let slot = inboxes.slots.acquire(to).await;
        let (report, outcome) = oneshot::channel();
        let submit = move |node: &mut bruit_node::Node<Stack>, now| {
            if port == KEY_ROTATION_PORT && !node.requires_encryption() {
                return Err(Undelivered::Refused);
            }
            node.command(now, |stack, cx| {
                inboxes.submit(stack, cx, (to, message), report, Some(slot))
            })
        };
        self.commands.call(submit).await??;
        Ok(outcome.await.map_err(|_| Stopped)??)
    }
}
