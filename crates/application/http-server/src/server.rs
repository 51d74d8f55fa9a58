//! An HTTP/1.1 server for Unix and TCP sockets. A slow, idle or oversized client costs no more than
//! one connection permit.

mod connection;

use super::caller::Caller;
use super::connection_limit::ConnectionLimit;
use super::descriptors::connections;
use super::linger::QUIET_PERIOD;
use super::overload::Refusals;
use super::router::guarded;
use super::tcp::{SEND_BUFFER_SIZE, tune};
use super::throttle::Throttle;
use super::tls::Certificate;
use crate::Budget;
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use bruit_api::access::Scope;
use connection::{handle_connection, handle_tls};
use futures_util::future::BoxFuture;
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// The delay after a failed `accept`, which usually means that the process is out of file
/// descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The shutdown grace period, in which accepted connections may still send a request and responses
/// in flight may complete.
pub const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The size of the listen backlog. Draining it at shutdown ends after this many connections, even
/// if others arrive.
const BACKLOG: usize = 1024;

/// What a server is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Api,
    Proxy { write_timeout: Duration },
}

/// How a server spells the names of its response headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HeaderCase {
    /// As in `content-type`.
    Lower,
    /// As in `Content-Type`, which is the spelling of Go's servers.
    Title,
}

/// Answers every request of a proxy, which has no use for a router.
pub type Proxy =
    Arc<dyn Fn(Request<Body>, &Caller) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

#[derive(Clone)]
enum Handler {
    Router(TowerToHyperService<Router>),
    Proxy(Proxy),
}

impl From<Router> for Handler {
    fn from(router: Router) -> Handler {
        Handler::Router(TowerToHyperService::new(router))
    }
}

/// What answers the requests of a server.
#[derive(Clone)]
struct App {
    handler: Handler,
    /// This is no layer of the router, because each layer clones those below it for every request.
    budget: Option<Budget>,
    header_case: HeaderCase,
}

/// A listening socket.
pub enum Listener {
    /// A Unix socket and its path. The file's group and mode determine which users may connect.
    Unix(UnixListener, PathBuf),
    /// A Unix socket on which every user who can connect has these scopes.
    Handlers(UnixListener, Arc<[Scope]>),
    /// A TCP socket.
    Tcp(TcpListener),
    /// A TCP socket that serves TLS while the channel holds a certificate. Each new connection uses
    /// the latest one.
    Tls(TcpListener, watch::Receiver<Option<Certificate>>),
}

/// The byte stream of a connection, over either transport.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Listener {
    async fn accept(&self, purpose: Purpose) -> io::Result<(Box<dyn Io>, Caller)> {
        Ok(match self {
            Listener::Unix(listener, file) => {
                let (stream, _) = listener.accept().await?;
                let caller = Caller::process(stream.peer_cred()?, &std::fs::metadata(file)?);
                let _ = SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER_SIZE);
                (Box::new(stream), caller)
            }
            Listener::Handlers(listener, scopes) => {
                let (stream, _) = listener.accept().await?;
                let credentials = stream.peer_cred()?;
                let _ = SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER_SIZE);
                (
                    Box::new(stream),
                    Caller::Handler {
                        user: credentials.uid(),
                        pid: credentials.pid(),
                        scopes: Arc::clone(scopes),
                    },
                )
            }
            Listener::Tcp(listener) | Listener::Tls(listener, _) => {
                let (stream, at) = listener.accept().await?;
                if purpose == Purpose::Api {
                    let _ = tune(&stream);
                }
                stream.set_nodelay(true)?;
                let loopback = listener.local_addr()?.ip().to_canonical().is_loopback();
                (Box::new(stream), Caller::Network { at, loopback, tls: false })
            }
        })
    }

    fn certificate(&self) -> Option<Certificate> {
        if let Listener::Tls(_, certificate) = self { certificate.borrow().clone() } else { None }
    }
}

/// A running HTTP server, which serves until it is stopped or dropped.
pub struct Server {
    running: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    /// Starts serving an API on `listener`. `budget` may close connections that read too slowly. At
    /// shutdown, responses in flight have [`SHUTDOWN_GRACE_PERIOD`] to complete.
    pub fn start(
        listener: Listener,
        limit: Arc<ConnectionLimit>,
        router: Router,
        budget: Option<Budget>,
    ) -> Server {
        Server::start_with_case(listener, limit, router, budget, HeaderCase::Lower)
    }

    /// Like [`start`](Server::start), for clients that compare the names of headers by their bytes.
    pub fn start_with_case(
        listener: Listener,
        limit: Arc<ConnectionLimit>,
        router: Router,
        budget: Option<Budget>,
        header_case: HeaderCase,
    ) -> Server {
        let (running, stop_signal) = oneshot::channel();
        let app = App { handler: router.into(), budget, header_case };
        let serving = serve(listener, limit, app, stop_signal, SHUTDOWN_GRACE_PERIOD, Purpose::Api);
        Server { running, task: tokio::spawn(serving) }
    }

    /// Like [`start`](Server::start), but for a reverse proxy: bodies may be large, and requests
    /// beyond `limit` get 503.
    pub fn proxy(
        listener: TcpListener,
        limit: Arc<ConnectionLimit>,
        proxy: Proxy,
        grace_period: Duration,
        write_timeout: Duration,
    ) -> Server {
        let (running, stop_signal) = oneshot::channel();
        let purpose = Purpose::Proxy { write_timeout };
        let app =
            App { handler: Handler::Proxy(proxy), budget: None, header_case: HeaderCase::Lower };
        let serving =
            serve(Listener::Tcp(listener), limit, app, stop_signal, grace_period, purpose);
        Server { running, task: tokio::spawn(serving) }
    }

    /// Binds `address` (`host:port`) and serves `router` with the [guarded] middleware. Also
    /// returns the bound address.
    ///
    /// # Errors
    /// Fails if the address cannot be bound.
    pub async fn at(address: &str, router: Router) -> io::Result<(Server, SocketAddr)> {
        let listener = TcpListener::bind(address).await?;
        let bound = listener.local_addr()?;
        let limit = ConnectionLimit::new(connections());
        Ok((Server::start(Listener::Tcp(listener), limit, guarded(router), None), bound))
    }

    /// Stops accepting connections and waits for the responses in flight.
    pub async fn stop(self) {
        drop(self.running);
        let _ = self.task.await;
    }
}

async fn serve(
    listener: Listener,
    limit: Arc<ConnectionLimit>,
    app: App,
    mut stop_signal: oneshot::Receiver<()>,
    grace_period: Duration,
    purpose: Purpose,
) {
    let refusals = Refusals::new();
    let throttle = Throttle::new();
    // Each connection holds a receiver.
    let shutdown = watch::Sender::new(false);
    let mut stopped: Option<Instant> = None;
    let mut backlog = 0..BACKLOG;
    loop {
        let accepted = if let Some(stopped) = stopped {
            // Closing the listener resets the connections in its backlog, so that is drained first.
            // Members keep connecting to a proxy until the news of its leave has reached them.
            let patience = if purpose != Purpose::Api && stopped.elapsed() < SHUTDOWN_GRACE_PERIOD {
                QUIET_PERIOD
            } else if backlog.next().is_some() {
                Duration::ZERO
            } else {
                break;
            };
            let Ok(accepted) = timeout(patience, listener.accept(purpose)).await else { break };
            accepted
        } else {
            tokio::select! {
                _ = &mut stop_signal => {
                    stopped = Some(Instant::now());
                    continue;
                }
                accepted = listener.accept(purpose) => accepted,
            }
        };
        let (stream, caller) = match accepted {
            Ok(accepted) => accepted,
            Err(_) if stopped.is_some() => break,
            Err(error) => {
                warn!(target: "bruit::agent::server", %error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let acquire = async {
            if purpose == Purpose::Api {
                Some(limit.acquire().await)
            } else {
                limit.try_acquire().await
            }
        };
        let give_up = async {
            if stopped.is_none() {
                _ = (&mut stop_signal).await;
                stopped = Some(Instant::now());
            }
            sleep(SHUTDOWN_GRACE_PERIOD).await;
        };
        let permit = tokio::select! {
            biased;
            permit = acquire => permit,
            () = give_up => break,
        };
        let app = app.clone();
        let shutdown = shutdown.subscribe();
        match (permit, listener.certificate()) {
            (Some(permit), Some(certificate)) => throttle.spawn(|place| {
                handle_tls(certificate, stream, caller, permit, place, app, shutdown)
            }),
            (Some(permit), None) => throttle.spawn(|place| {
                handle_connection(stream, caller, permit, place, app, shutdown, purpose)
            }),
            (None, _) => refusals.refuse(stream).await,
        }
    }
    drop(listener);
    shutdown.send_replace(true);
    let _ = timeout(grace_period, shutdown.closed()).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The bytes that a connection accepts before a write to a client that reads nothing would
    /// block.
    async fn capacity(purpose: Purpose) -> usize {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut stream, _) = Listener::Tcp(listener).accept(purpose).await.unwrap();
        let data = vec![0; 16 << 20];
        std::future::poll_fn(|cx| Pin::new(&mut stream).poll_write(cx, &data)).await.unwrap()
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn a_proxy_does_not_cap_its_send_buffer() {
        assert!(
            capacity(Purpose::Proxy { write_timeout: MINUTE }).await > capacity(Purpose::Api).await
        );
    }

    #[tokio::test(start_paused = true)]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn a_proxy_that_stops_accepts_connections_while_they_keep_arriving() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxy: Proxy = Arc::new(|_, _| Box::pin(async { Response::default() }));
        let server = Server::proxy(listener, ConnectionLimit::new(99), proxy, MINUTE, MINUTE);
        let start = Instant::now();
        tokio::spawn(server.stop());
        while std::net::TcpStream::connect(address).is_ok() {
            assert!(start.elapsed() < 2 * SHUTDOWN_GRACE_PERIOD);
            sleep(QUIET_PERIOD / 4).await;
        }
        assert!(start.elapsed() >= SHUTDOWN_GRACE_PERIOD);
    }
}
