//! An HTTP/1.1 server for Unix and TCP sockets. A slow, idle or oversized client costs no more than
//! one connection permit.

use super::caller::Caller;
use super::connection_limit::{ConnectionLimit, Permit, RequestGuard};
use super::descriptors::connections;
use super::overload::Refusals;
use super::router::guarded;
use super::tcp::{SEND_BUFFER_SIZE, tune};
use super::throttle::{Place, Throttle};
use super::tls::{Accepted, Certificate, plaintext_refusal};
use crate::Budget;
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use bruit_api::access::Scope;
use futures_util::future::{BoxFuture, FutureExt};
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutStream;
use tracing::{debug, warn};

/// The requests that do not queue behind others.
const PROBES: [&str; 2] = ["/livez", "/readyz"];
/// A connection is closed if the headers of its next request do not arrive within this time.
///
/// A request that crosses the close is lost, so the client must give up first: Go's does after
/// 90 s. This is also no common period of heartbeats. The [`ConnectionLimit`] evicts a connection
/// earlier if its place is needed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(125);
/// A connection is closed if its TLS handshake takes longer than this.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection is closed if the client reads nothing for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of hyper's read and write buffers for one connection, in bytes.
const BUFFER_SIZE: usize = 16 << 10;
/// The delay after a failed `accept`, which usually means that the process is out of file
/// descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The shutdown grace period, in which accepted connections may still send a request and responses
/// in flight may complete.
pub const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The size of the listen backlog. At shutdown, the server accepts at most this many more
/// connections, even if others arrive.
const BACKLOG: usize = 1024;

/// The equivalent of [`BUFFER_SIZE`] for a proxy, whose socket buffers are left to the kernel's
/// autotuning.
const PROXY_BUFFER_SIZE: usize = 64 << 10;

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
    let shutdown = watch::Sender::new(());
    let mut draining = false;
    let mut backlog = 0..BACKLOG;
    loop {
        let accepted = if draining {
            // Drain the listen backlog: these connections are already established, and closing the
            // listener would reset them.
            if backlog.next().is_none() {
                break;
            }
            let Ok(accepted) = timeout(Duration::ZERO, listener.accept(purpose)).await else {
                break;
            };
            accepted
        } else {
            tokio::select! {
                _ = &mut stop_signal => {
                    draining = true;
                    continue;
                }
                accepted = listener.accept(purpose) => accepted,
            }
        };
        let (stream, caller) = match accepted {
            Ok(accepted) => accepted,
            Err(_) if draining => break,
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
        let permit = tokio::select! {
            biased;
            permit = acquire => permit,
            () = sleep(SHUTDOWN_GRACE_PERIOD), if draining => break,
            _ = &mut stop_signal, if !draining => break,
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
    shutdown.send_replace(());
    let _ = timeout(grace_period, shutdown.closed()).await;
}

/// Performs the handshake and serves the connection. It is idle until its first request, so a
/// stalled one can be evicted.
async fn handle_tls(
    certificate: Certificate,
    stream: Box<dyn Io>,
    mut caller: Caller,
    permit: Arc<Permit>,
    place: Arc<Place>,
    app: App,
    shutdown: watch::Receiver<()>,
) {
    let accepted = tokio::select! {
        accepted = timeout(HANDSHAKE_TIMEOUT, certificate.accept(stream, BUFFER_SIZE)) => accepted,
        () = permit.evicted() => return,
    };
    let (stream, app) = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(Accepted::Tls(stream)) => {
            if let Caller::Network { tls, .. } = &mut caller {
                *tls = true;
            }
            (stream, app)
        }
        Ok(Accepted::Plaintext(stream)) => {
            (stream, App { handler: plaintext_refusal().into(), ..app })
        }
        Err(error) => {
            return debug!(
                target: "bruit::agent::server",
                %error,
                by = %caller,
                "TLS handshake failed"
            );
        }
    };
    handle_connection(stream, caller, permit, place, app, shutdown, Purpose::Api).await;
}

/// Serves one connection until it closes, fails or is evicted.
async fn handle_connection(
    stream: Box<dyn Io>,
    caller: Caller,
    permit: Arc<Permit>,
    place: Arc<Place>,
    app: App,
    mut shutdown: watch::Receiver<()>,
    purpose: Purpose,
) {
    let (write_timeout, buffer) = match purpose {
        Purpose::Api => (WRITE_TIMEOUT, BUFFER_SIZE),
        Purpose::Proxy { write_timeout } => (write_timeout, PROXY_BUFFER_SIZE),
    };
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(write_timeout));
    let budget = &app.budget;
    let request_seen = Notify::new();
    let service = service_fn(|mut request: Request<Incoming>| {
        let guard = Arc::new(permit.begin_request());
        // A tunnel keeps its request's extensions, and so the connection's permit.
        if request.extensions().get::<OnUpgrade>().is_some() {
            request.extensions_mut().insert(Arc::clone(&guard));
        }
        request_seen.notify_one();
        let is_probe = purpose == Purpose::Api && PROBES.contains(&request.uri().path());
        let place = Arc::clone(&place);
        let response = match &app.handler {
            Handler::Router(router) => {
                request.extensions_mut().insert(caller.clone());
                let permit = Arc::clone(&permit);
                router.call(request.map(|body| AwaitedBody { body, permit })).left_future()
            }
            Handler::Proxy(proxy) => proxy(request.map(Body::new), &caller).map(Ok).right_future(),
        };
        async move {
            if !is_probe {
                place.leave_express().await;
            }
            response.await.map(|mut response: Response<Body>| {
                if let Some(budget) = budget {
                    response = budget.pace(response, &guard);
                }
                response.map(|body| GuardedBody { body, _guard: guard })
            })
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(buffer);
    http.title_case_headers(app.header_case == HeaderCase::Title);
    let mut connection =
        pin!(http.serve_connection(TokioIo::new(Box::pin(stream)), service).with_upgrades());
    let end = async {
        let _ = shutdown.changed().await;
        // hyper would close a connection whose first request it has not read yet.
        let _ = timeout(SHUTDOWN_GRACE_PERIOD, request_seen.notified()).await;
    };
    // Connection errors, such as a client that disconnects, are ignored.
    tokio::select! {
        _ = &mut connection => return,
        () = permit.evicted() => return,
        () = end => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// A request body whose connection counts as idle while the client is slow to send it.
struct AwaitedBody {
    body: Incoming,
    permit: Arc<Permit>,
}

impl hyper::body::Body for AwaitedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_pending() {
            self.permit.mark_idle()
        } else {
            self.permit.mark_busy()
        }
        frame
    }
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A response body that keeps its connection marked as busy until the body has been sent.
struct GuardedBody {
    body: Body,
    _guard: Arc<RequestGuard>,
}

impl hyper::body::Body for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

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
            capacity(Purpose::Proxy { write_timeout: WRITE_TIMEOUT }).await
                > capacity(Purpose::Api).await
        );
    }

    /// Serves a new connection, and returns the client's end.
    async fn connect(limit: &Arc<ConnectionLimit>, router: Router) -> DuplexStream {
        let (client, stream) = tokio::io::duplex(BUFFER_SIZE);
        let permit = limit.acquire().await;
        let caller = Caller::Process { user: 0, pid: None, trusted: true };
        let app = App { handler: router.into(), budget: None, header_case: HeaderCase::Lower };
        let (running, shutdown) = watch::channel(());
        Throttle::new().spawn(|place| async move {
            let stream = Box::new(stream);
            handle_connection(stream, caller, permit, place, app, shutdown, Purpose::Api).await;
            drop(running);
        });
        client
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_can_be_evicted_only_until_its_body_has_arrived() {
        let router = Router::new().fallback(async |_: Bytes| std::future::pending::<()>().await);
        for (rest, is_evicted) in [("", true), ("b", false)] {
            let limit = ConnectionLimit::new(1);
            let mut client = connect(&limit, router.clone()).await;
            for part in ["PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na", rest] {
                client.write_all(part.as_bytes()).await.unwrap();
                sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(timeout(Duration::from_secs(5), limit.acquire()).await.is_ok(), is_evicted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_times_out_only_when_its_body_stops_arriving() {
        let router = guarded(Router::new().route("/", axum::routing::put(async |_: Bytes| ())));
        for (pause, status) in [(50, "200"), (70, "504")] {
            let mut client = connect(&ConnectionLimit::new(1), router.clone()).await;
            for part in ["PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n", "a", "b", "c"] {
                _ = client.write_all(part.as_bytes()).await;
                sleep(Duration::from_secs(pause)).await;
            }
            let mut response = [0; 12];
            client.read_exact(&mut response).await.unwrap();
            assert_eq!(&response[9..], status.as_bytes());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_outlives_the_limits_of_clients_and_is_then_closed() {
        let mut client = connect(&ConnectionLimit::new(1), Router::new()).await;
        let mut response = [0; 1024];
        for pause in [0, 10, 30, 60, 90, 120] {
            sleep(Duration::from_secs(pause)).await;
            client.write_all(b"PUT / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
            assert!(client.read(&mut response).await.unwrap() > 0, "closed within {pause} s");
        }
        let closed = timeout(Duration::from_secs(130), client.read_to_end(&mut Vec::new())).await;
        assert!(closed.is_ok());
    }
}
