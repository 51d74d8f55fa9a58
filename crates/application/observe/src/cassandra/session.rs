//! The requests to one node.
//!
//! An ACK does not identify its SYN, so only one SYN is outstanding at a time. It is repeated with
//! backoff, because a node logs a warning for each SYN with a wrong cluster name, and queues each
//! ACK that it cannot deliver.

use super::client::Shared;
use super::codec::{
    Ack, Category, DecodeError, Digest, Framing, Initiate, MAX_VERSION, MIN_VERSION, Message, Syn,
    verb,
};
use super::link::{HandshakeError, Inbound, Outbound};
use super::listener::Refusal;
use super::{Endpoints, Exchange, silence};
use crate::{PollError, Session, View};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// The time after which a poll fails. The next one continues to wait for the same handshake or
/// reply.
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval between SYNs without digests, which are the only way to learn of new endpoints.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest such interval, which applies when there is evidence of a change. Each reply can
/// have several megabytes.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait before an unanswered SYN is repeated. The wait starts at [`POLL_TIMEOUT`] and
/// doubles.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(30);

type Opening = Pin<Box<dyn Future<Output = Result<Outbound, HandshakeError>> + Send>>;

/// A SYN that has not been answered.
struct Request {
    digests: Vec<Digest>,
    sent: Instant,
    retry_interval: Duration,
    /// Whether the node has answered without any state, as it does while it starts.
    starting: bool,
}

/// The last reply with all states.
struct Refresh {
    at: Instant,
    /// The value of [`Shared::membership_changes`] at that time.
    membership_changes: u64,
}

enum Event {
    Message(Message),
    Malformed(DecodeError),
    /// Our connection to the node has ended.
    Closed,
}

/// Asks one node for its endpoint states.
pub struct NodeSession {
    shared: Arc<Shared>,
    node: SocketAddr,
    opening: Option<Opening>,
    outbound: Option<Outbound>,
    accepted: mpsc::Receiver<Inbound>,
    /// At most one connection of each category.
    inbound: Vec<Inbound>,
    connected_back: bool,
    request: Option<Request>,
    refresh: Option<Refresh>,
    last_ack: Instant,
    endpoints: Endpoints,
}

impl Session for NodeSession {
    async fn poll(&mut self) -> Result<View, PollError> {
        let deadline = Instant::now() + POLL_TIMEOUT;
        self.receive_late_replies().await?;
        if self.request.as_ref().is_none_or(|request| self.is_retry_due(request)) {
            self.send(deadline).await?;
        }
        while self.request.is_some() {
            let Ok(event) = timeout_at(deadline, poll_fn(|cx| self.poll_event(cx))).await else {
                return Err(self.explain_silence());
            };
            self.handle(event)?;
        }
        Ok(self.endpoints.view())
    }
}

impl NodeSession {
    pub(super) fn new(shared: Arc<Shared>, node: SocketAddr) -> NodeSession {
        NodeSession {
            accepted: shared.listener.expect(broadcast_address(node)),
            shared,
            node,
            opening: None,
            outbound: None,
            inbound: Vec::new(),
            connected_back: false,
            request: None,
            refresh: None,
            last_ack: Instant::now(),
            endpoints: Endpoints::default(),
        }
    }

    /// Handles what has arrived since the last poll, so that it is not taken for the reply to the
    /// next SYN.
    async fn receive_late_replies(&mut self) -> Result<(), PollError> {
        while let Poll::Ready(event) = poll_fn(|cx| Poll::Ready(self.poll_event(cx))).await {
            match event {
                Event::Closed => self.disconnect(),
                event => self.handle(event)?,
            }
        }
        Ok(())
    }

    /// A reply that is still arriving postpones the retry.
    fn is_retry_due(&self, request: &Request) -> bool {
        let last_activity =
            self.inbound.iter().map(|inbound| inbound.last_read).fold(request.sent, Instant::max);
        request.starting || last_activity.elapsed() >= request.retry_interval
    }

    fn is_refresh_due(&self) -> bool {
        self.refresh.as_ref().is_none_or(|refresh| {
            let changes = self.shared.membership_changes.load(Ordering::Relaxed);
            let changed = self.endpoints.has_requested() || refresh.membership_changes != changes;
            refresh.at.elapsed() >= if changed { MIN_REFRESH_INTERVAL } else { REFRESH_INTERVAL }
        })
    }

    async fn send(&mut self, deadline: Instant) -> Result<(), PollError> {
        let unanswered = self.request.take().filter(|request| !request.starting);
        let retry_interval = unanswered
            .map_or(POLL_TIMEOUT, |request| (2 * request.retry_interval).min(MAX_RETRY_INTERVAL));
        // After a long outage, a new connection recovers sooner than TCP's retransmissions.
        if retry_interval == MAX_RETRY_INTERVAL {
            self.disconnect();
        }
        let mut outbound = match self.outbound.take() {
            Some(outbound) => outbound,
            None => self.connect(deadline).await?,
        };
        let digests = if self.is_refresh_due() { Vec::new() } else { self.endpoints.digests() };
        let syn = Syn {
            cluster: self.shared.cluster.clone(),
            partitioner: self.shared.partitioner.clone(),
            digests,
        };
        let sent = Instant::now();
        // The write has its own deadline, because the connection is lost if it is interrupted.
        match timeout_at(
            sent + POLL_TIMEOUT,
            outbound.send(&Message { verb: verb::SYN, payload: syn.encode() }),
        )
        .await
        {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                return Err(PollError::Unreachable(format!("cannot send the request: {error}")));
            }
            Err(_) => {
                return Err(PollError::Unreachable("cannot send the request: timed out".into()));
            }
        }
        self.outbound = Some(outbound);
        self.request =
            Some(Request { digests: syn.digests, sent, retry_interval, starting: false });
        Ok(())
    }

    async fn connect(&mut self, deadline: Instant) -> Result<Outbound, PollError> {
        // The node may have restarted.
        self.refresh = None;
        let opening = self.opening.get_or_insert_with(|| {
            let from = self.shared.advertised;
            let min_version = MIN_VERSION;
            let max_version = MAX_VERSION;
            let initiate = Initiate {
                from,
                category: Category::Urgent,
                framing: Framing::Crc,
                min_version,
                max_version,
            };
            Box::pin(Outbound::open(self.node, initiate, self.shared.tls.clone()))
        });
        let Ok(result) = timeout_at(deadline, opening).await else {
            return Err(PollError::Unreachable(
                "cannot connect: no answer from the host, or none to the handshake".into(),
            ));
        };
        self.opening = None;
        result.map_err(|error| silence::handshake_failed(&self.shared, error))
    }

    fn disconnect(&mut self) {
        self.outbound = None;
        self.request = None;
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        while let Poll::Ready(Some(accepted)) = self.accepted.poll_recv(cx) {
            self.inbound.retain(|inbound| inbound.category != accepted.category);
            self.inbound.push(accepted);
            self.connected_back = true;
        }
        for index in (0..self.inbound.len()).rev() {
            let Poll::Ready(result) = self.inbound[index].poll_message(cx) else { continue };
            match result {
                Some(Ok(message)) => return Poll::Ready(Event::Message(message)),
                Some(Err(error)) => {
                    self.inbound.remove(index);
                    return Poll::Ready(Event::Malformed(error));
                }
                None => drop(self.inbound.remove(index)),
            }
        }
        self.outbound
            .as_mut()
            .map_or(Poll::Pending, |outbound| outbound.poll_closed(cx).map(|()| Event::Closed))
    }

    fn handle(&mut self, event: Event) -> Result<(), PollError> {
        let malformed = |error| PollError::Protocol(format!("cannot read its reply: {error}"));
        match event {
            Event::Message(Message { verb: verb::ACK, payload }) => {
                let ack = Ack::decode(&payload).map_err(malformed)?;
                drop(payload);
                self.on_ack(ack);
                Ok(())
            }
            Event::Message(_) => Ok(()),
            Event::Malformed(error) => Err(malformed(error)),
            Event::Closed => {
                self.disconnect();
                Err(PollError::Unreachable("it closed the connection".into()))
            }
        }
    }

    /// Applies an ACK, and takes it for the reply to the outstanding SYN if there is one.
    fn on_ack(&mut self, ack: Ack) {
        self.shared.confirmed.store(true, Ordering::Relaxed);
        if let Some(request) = &mut self.request
            && request.digests.is_empty()
            && ack.states.is_empty()
        {
            request.starting = ack.requests.is_empty();
            return;
        }
        let request = self.request.take();
        if let (Some(request), Some(exchanges)) = (&request, &self.shared.exchanges)
            && let Ok(permit) = exchanges.try_reserve()
        {
            permit.send(Exchange::new(self.node, &request.digests, &ack));
        }
        self.endpoints.advance(std::mem::replace(&mut self.last_ack, Instant::now()).elapsed());
        let added = self.endpoints.apply(ack);
        if let Some(request) = request.filter(|request| request.digests.is_empty()) {
            self.endpoints.remove_requested();
            let periodic = self
                .refresh
                .as_ref()
                .is_some_and(|refresh| refresh.at.elapsed() >= REFRESH_INTERVAL);
            let change = u64::from(added && periodic);
            let membership_changes =
                self.shared.membership_changes.fetch_add(change, Ordering::Relaxed) + change;
            self.refresh = Some(Refresh { at: request.sent, membership_changes });
        }
    }

    fn explain_silence(&self) -> PollError {
        let request = self.request.as_ref();
        if request.is_some_and(|request| request.starting) {
            return PollError::Unreachable("it is starting, and has no gossip state yet".into());
        }
        match request.and_then(|request| {
            self.shared.listener.refusal(broadcast_address(self.node), request.sent)
        }) {
            Some(Refusal::NotAsked(_)) | None if self.connected_back => {
                silence::no_reply(&self.shared, true)
            }
            Some(refusal) => silence::refused(refusal),
            None => silence::no_reply(&self.shared, false),
        }
    }
}

/// Returns an address in the form in which a node announces it: without an IPv6 zone, and not
/// mapped to IPv6.
fn broadcast_address(node: SocketAddr) -> SocketAddr {
    SocketAddr::new(node.ip().to_canonical(), node.port())
}
