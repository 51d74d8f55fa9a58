//! Broadcasts events, and waits until the node has accepted them.

use crate::node::Node;
use crate::node::extension::Extension;
use crate::runtime::watch;
use crate::types::error::{CallError, Stopped};
use bruit_proto::{Context, Peers};
use bruit_stacks::Stack;
use bruit_stacks::events::{EventId, Filter, Refused};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a broadcast waits for room, and then for its acceptance: twenty of the rate limit's
/// 250 ms periods.
pub(crate) const BROADCAST_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a broadcast is retried while the node holds too many of its own events.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The number of events that the node has accepted.
#[derive(Debug)]
pub(crate) struct Acceptances(watch::Receiver<u64>);

impl Extension for Acceptances {}

impl Acceptances {
    /// Also returns the function that updates it, which must run after each turn.
    pub(crate) fn new() -> (Acceptances, impl FnMut(&Stack) + Send) {
        let (sender, receiver) = watch::channel(0);
        let mut reported = 0;
        let update = move |stack: &Stack| {
            let accepted = stack.events().accepted();
            if std::mem::replace(&mut reported, accepted) != accepted {
                sender.send_replace(accepted);
            }
        };
        (Acceptances(receiver), update)
    }
}

/// An event that [`Node::queue_event`] has sent, and that may not be on the disk yet.
///
/// Dropping it does not affect the event.
#[derive(Debug)]
pub struct QueuedEvent {
    id: EventId,
    /// The place of the event among those of its process, from one.
    number: u64,
    accepted: watch::Receiver<u64>,
    deadline: Instant,
}

impl QueuedEvent {
    /// Returns the id of the event.
    pub fn id(&self) -> EventId {
        self.id
    }

    /// Waits until the event is safe, as [`Node::event`] does, and returns its id. All events that
    /// the node has queued before it are then safe too.
    ///
    /// # Errors
    /// Returns [`CallError::EventNotSaved`] five seconds after the event was queued, or an error if
    /// the node has stopped. The event may still be delivered.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn accepted(mut self) -> Result<EventId, CallError> {
        let accepted = self.accepted.wait_for(|accepted| *accepted >= self.number);
        match timeout_at(self.deadline, accepted).await {
            Ok(Ok(_)) => Ok(self.id),
            Ok(Err(_)) => Err(Stopped.into()),
            Err(_) => Err(CallError::EventNotSaved),
        }
    }
}

/// Why the node has not sent an event.
enum Obstacle {
    /// The call may wait this long and try again, or else fails with this error.
    Temporary(Duration, CallError),
    Lasting(CallError),
}

impl Obstacle {
    fn of(refused: Refused, stack: &Stack) -> Obstacle {
        match refused {
            Refused::Joining => Obstacle::Temporary(RETRY_INTERVAL, refused.into()),
            Refused::Unconfirmed if !stack.swim().is_empty() => {
                Obstacle::Temporary(RETRY_INTERVAL, CallError::TooManyEvents)
            }
            Refused::Unconfirmed => {
                let missing = stack.swim().missing().iter();
                let mut missing: Vec<Arc<str>> = missing.map(|it| it.name().into()).collect();
                missing.sort_unstable();
                Obstacle::Lasting(match stack.missing_contact() {
                    Some(wait) if missing.is_empty() => CallError::NoCluster(wait),
                    _ => CallError::EventsUnconfirmed { missing },
                })
            }
            _ => Obstacle::Lasting(refused.into()),
        }
    }
}

impl Node {
    /// Broadcasts an event to all members, including this node. Each member delivers it once, as
    /// [`Event::Delivered`](crate::Event::Delivered).
    ///
    /// This returns without waiting for delivery. With a data directory, it waits until the event is
    /// on the disk, or, if the disk is full or hangs, until another member has it. Concurrent calls
    /// share an fsync, but a loop needs one for each event, unless it uses
    /// [`queue_event`](Node::queue_event).
    ///
    /// A new node holds up to 64 events until it has found its cluster and has that cluster's
    /// clock; further calls wait. The name must be 1 to 128 bytes long, and the payload at most 512
    /// bytes unless [configured](crate::protocols::events::Config::payload) otherwise.
    ///
    /// The cluster as a whole is limited to bursts of 512 events or 128 KiB, and to 2,000 events or
    /// 512 KiB a second. Above that rate, packet loss could lose events permanently, so this call
    /// waits for capacity for up to five seconds.
    /// [`Builder::max_event_rate`](crate::Builder::max_event_rate) raises these limits.
    ///
    /// Above 250 events a second, the event may leave this node up to 6 ms after the call returns.
    /// [`leave`](Node::leave) sends it first, but dropping the node does not.
    ///
    /// # Errors
    /// Returns [`CallError`] if the event is too large, the wait for capacity times out, or a whole
    /// window of this node's events has reached no member. Nothing is sent then. After
    /// [`CallError::EventNotSaved`], or if the node has stopped, the event may still be delivered.
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    #[doc(alias = "broadcast", alias = "disseminate")]
    pub async fn event(&self, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        self.event_to(Filter::all(), name, payload).await
    }

    /// Broadcasts an event to the members that match `group`, such as
    /// `Filter::parse(["role=web"])`.
    ///
    /// # Errors
    /// Has the same limits and errors as [`event`](Node::event).
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    pub async fn event_to(
        &self,
        group: Filter,
        name: &str,
        payload: impl AsRef<[u8]>,
    ) -> Result<EventId, CallError> {
        self.queue_event(group, name, payload).await?.accepted().await
    }

    /// Broadcasts an event like [`event_to`](Node::event_to), but does not wait for the disk. To
    /// send many events, queue them all and wait until the last is
    /// [accepted](QueuedEvent::accepted).
    ///
    /// # Errors
    /// Has the same limits as [`event`](Node::event). Nothing is sent after an error.
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    pub async fn queue_event(
        &self,
        group: Filter,
        name: &str,
        payload: impl AsRef<[u8]>,
    ) -> Result<QueuedEvent, CallError> {
        let name = name.to_owned();
        let payload = payload.as_ref().to_vec();
        let sent =
            self.queue(move |stack, cx| Ok((stack.event(cx, &name, &payload, group.clone())?, ())));
        Ok(sent.await?.0)
    }

    /// Runs `send` in the node's task as soon as there is room for another event.
    pub(crate) async fn queue<R: Send + 'static>(
        &self,
        send: impl Fn(&mut Stack, &mut Context<'_, Stack>) -> Result<(EventId, R), Refused>
        + Send
        + Sync
        + 'static,
    ) -> Result<(QueuedEvent, R), CallError> {
        let send = Arc::new(send);
        let end = Instant::now() + BROADCAST_TIMEOUT;
        loop {
            let send = Arc::clone(&send);
            let turn = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
                if let Some(pause) = stack.events().throttle_delay(cx.now, stack.swim().len()) {
                    return Err(Obstacle::Temporary(pause, CallError::TooManyEvents));
                }
                let sent = send(stack, cx).map_err(|refused| Obstacle::of(refused, stack))?;
                Ok((sent, stack.events().submitted()))
            };
            match self.handle().command(turn).await? {
                Ok(((id, result), number)) => {
                    let Acceptances(accepted) = self.extension().expect("every node has them");
                    let deadline = Instant::now() + BROADCAST_TIMEOUT;
                    let accepted = accepted.clone();
                    return Ok((QueuedEvent { id, number, accepted, deadline }, result));
                }
                Err(Obstacle::Temporary(pause, _)) if Instant::now() < end => sleep(pause).await,
                Err(Obstacle::Temporary(_, error) | Obstacle::Lasting(error)) => return Err(error),
            }
        }
    }
}
