//! The listener for the connections on which nodes reply. It passes each to the session that asked
//! that node.

use super::link::{HANDSHAKE_TIMEOUT, HandshakeError, Inbound};
use super::tls::Tls;
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// A node opens one connection of each of the three categories.
const CONNECTIONS_PER_NODE: usize = 3;
/// Exceeds the 48 connections that 16 nodes can open at once. A further one displaces the oldest.
const MAX_HANDSHAKES: usize = 64;
/// One for each of 16 nodes. A further one displaces the oldest.
const MAX_REFUSALS: usize = 16;
/// The pause after a failure to accept, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The reason why a connection to the listener was not used.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    /// The peer uses TLS, and we have no certificate.
    TlsRequired,
    /// The TLS handshake failed.
    Tls(rustls::Error),
    /// The node with this address does not use TLS, although we do.
    Unencrypted(SocketAddr),
    /// The peer has this address, which no session has asked.
    NotAsked(SocketAddr),
}

#[derive(Default)]
struct State {
    sessions: BTreeMap<SocketAddr, mpsc::Sender<Inbound>>,
    /// The latest refusals with their times and source addresses, oldest first.
    refusals: VecDeque<(Instant, IpAddr, Refusal)>,
}

#[derive(Clone, Default)]
struct SharedState(Arc<Mutex<State>>);

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Accepts connections until it is dropped.
pub(super) struct Listener {
    state: SharedState,
    task: AbortHandle,
}

impl Listener {
    pub(super) fn spawn(socket: TcpListener, tls: Option<Tls>) -> Listener {
        let state = SharedState::default();
        Listener { task: tokio::spawn(accept(socket, tls, state.clone())).abort_handle(), state }
    }

    /// Returns the connections that `node` opens from now on.
    pub(super) fn expect(&self, node: SocketAddr) -> mpsc::Receiver<Inbound> {
        let (sender, receiver) = mpsc::channel(CONNECTIONS_PER_NODE);
        let mut state = self.state.lock();
        state.sessions.retain(|_, session| !session.is_closed());
        state.sessions.insert(node, sender);
        receiver
    }

    /// Returns the latest refusal since `since` that may concern `node`.
    pub(super) fn refusal(&self, node: SocketAddr, since: Instant) -> Option<Refusal> {
        let state = self.state.lock();
        let concerns_node = |source: IpAddr, refusal: &Refusal| match refusal {
            Refusal::Unencrypted(from) => *from == node,
            Refusal::NotAsked(_) => true,
            // A node on this host connects from the first loopback address, whichever it listens
            // on.
            Refusal::TlsRequired | Refusal::Tls(_) => {
                source == node.ip() || (source.is_loopback() && node.ip().is_loopback())
            }
        };
        let found = state
            .refusals
            .iter()
            .rfind(|(at, source, refusal)| *at >= since && concerns_node(*source, refusal));
        found.map(|(.., refusal)| refusal.clone())
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(socket: TcpListener, tls: Option<Tls>, state: SharedState) {
    // Dropping the set aborts its tasks.
    let mut tasks = JoinSet::new();
    let mut handshakes = VecDeque::<AbortHandle>::new();
    loop {
        let Ok((tcp, source)) = socket.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        handshakes.retain(|task| !task.is_finished());
        if handshakes.len() == MAX_HANDSHAKES
            && let Some(oldest) = handshakes.pop_front()
        {
            oldest.abort();
        }
        handshakes.push_back(tasks.spawn(admit(
            tcp,
            source.ip().to_canonical(),
            tls.clone(),
            state.clone(),
        )));
    }
}

/// Completes the handshake even with a node that was not asked, which would otherwise log an error
/// and connect again.
async fn admit(tcp: TcpStream, source: IpAddr, tls: Option<Tls>, state: SharedState) {
    let requires_tls = tls.is_some();
    let Ok(result) = timeout(HANDSHAKE_TIMEOUT, Inbound::accept(tcp, tls)).await else { return };
    let mut state = state.lock();
    let refusal = match result {
        Ok(inbound) if requires_tls && !inbound.encrypted => Refusal::Unencrypted(inbound.from),
        Ok(inbound) => match state.sessions.get(&inbound.from) {
            Some(session) => return drop(session.try_send(inbound)),
            None => Refusal::NotAsked(inbound.from),
        },
        Err(HandshakeError::TlsRequired) => Refusal::TlsRequired,
        Err(HandshakeError::Io(error)) => match bruit_tls::cause(&error) {
            Some(cause) => Refusal::Tls(cause.clone()),
            None => return,
        },
        Err(_) => return,
    };
    if state.refusals.len() == MAX_REFUSALS {
        state.refusals.pop_front();
    }
    state.refusals.push_back((Instant::now(), source, refusal));
}
