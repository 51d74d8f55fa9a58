//! HTTP/1.1 on the control socket and, if asked, on TCP. Whoever is slow, silent or huge costs only a permit.

use super::caller::Caller;
use super::connection_limit::{ConnectionLimit, Permit, Work};
use super::descriptors::connections;
use super::overload::Refusals;
use super::router::guarded;
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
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
use tracing::warn;

/// A connection says what it wants within this, each time, or is closed.
const HEADERS: Duration = Duration::from_secs(10);
/// Whoever takes nothing for so long is not waited for.
const WRITE: Duration = Duration::from_secs(30);
/// What hyper reads ahead and writes behind for one connection.
const BUFFER: usize = 16 << 10;
/// What the kernel keeps for a slow reader, of which it takes the double: 1,000 of them cost it 64 MiB.
const KERNEL_BUFFER: usize = 32 << 10;
/// After the system would not accept a connection, usually for want of descriptors.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);
/// Once a server is stopped, a connection that was let in may still ask for so long, and answers are finished.
pub const FINISH: Duration = Duration::from_secs(1);
/// Connections that the system lets wait for a listener: no more are taken at the end, however many go on coming.
const BACKLOG: usize = 1024;

/// The same as [`BUFFER`] for a proxy, whose kernel buffers are left to grow with the path.
const PROXY_BUFFER: usize = 64 << 10;

/// What a server is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Api,
    Proxy { write_timeout: Duration },
}

/// Where connections come from.
pub enum Listener {
    /// With its file, which says who may use it.
    Unix(UnixListener, PathBuf),
    /// A port.
    Tcp(TcpListener),
}

/// A connection's bytes, whatever carries them.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Listener {
    async fn accept(&self, purpose: Purpose) -> io::Result<(Box<dyn Io>, Caller)> {
        Ok(match self {
            Listener::Unix(listener, file) => {
                let (stream, _) = listener.accept().await?;
                let caller = Caller::process(stream.peer_cred()?, &std::fs::metadata(file)?);
                let _ = SockRef::from(&stream).set_send_buffer_size(KERNEL_BUFFER);
                (Box::new(stream), caller)
            }
            Listener::Tcp(listener) => {
                let (stream, at) = listener.accept().await?;
                if purpose == Purpose::Api {
                    let _ = SockRef::from(&stream).set_send_buffer_size(KERNEL_BUFFER);
                }
                stream.set_nodelay(true)?;
                let loopback = listener.local_addr()?.ip().to_canonical().is_loopback();
                (Box::new(stream), Caller::Network { at, loopback })
            }
        })
    }
}

/// Serves until it is stopped or dropped.
pub struct Server {
    running: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    /// Serves at `listener`. At its end, answers that are on their way may take `finish`.
    pub fn start(listener: Listener, limit: Arc<ConnectionLimit>, router: Router, finish: Duration) -> Server {
        let (running, gone) = oneshot::channel();
        Server { running, task: tokio::spawn(serve(listener, limit, router, gone, finish, Purpose::Api)) }
    }

    /// As [`start`](Server::start), for a reverse proxy: bodies may be large, and a request beyond the `limit` gets 503.
    pub fn proxy(
        listener: TcpListener,
        limit: Arc<ConnectionLimit>,
        router: Router,
        finish: Duration,
        write_timeout: Duration,
    ) -> Server {
        let (running, gone) = oneshot::channel();
        let purpose = Purpose::Proxy { write_timeout };
        Server { running, task: tokio::spawn(serve(Listener::Tcp(listener), limit, router, gone, finish, purpose)) }
    }

    /// Serves [guarded] routes at `host:port`; the address that it got.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn at(address: &str, router: Router) -> io::Result<(Server, SocketAddr)> {
        let listener = TcpListener::bind(address).await?;
        let bound = listener.local_addr()?;
        Ok((Server::start(Listener::Tcp(listener), ConnectionLimit::new(connections()), guarded(router), FINISH), bound))
    }

    /// Takes no more connections, and waits for the answers that are on their way.
    pub async fn stop(self) {
        drop(self.running);
        let _ = self.task.await;
    }
}

async fn serve(
    listener: Listener,
    limit: Arc<ConnectionLimit>,
    router: Router,
    mut gone: oneshot::Receiver<()>,
    finish: Duration,
    purpose: Purpose,
) {
    let refusals = Refusals::new();
    // Each connection holds a receiver.
    let ending = watch::Sender::new(());
    let (mut last, mut backlog) = (false, 0..BACKLOG);
    loop {
        let accepted = if last {
            // The system has let them in already, and would break them off.
            if backlog.next().is_none() {
                break;
            }
            let Ok(accepted) = timeout(Duration::ZERO, listener.accept(purpose)).await else { break };
            accepted
        } else {
            tokio::select! {
                _ = &mut gone => {
                    last = true;
                    continue;
                }
                accepted = listener.accept(purpose) => accepted,
            }
        };
        let (stream, caller) = match accepted {
            Ok(accepted) => accepted,
            Err(_) if last => break,
            Err(error) => {
                warn!(target: "bruit::agent::server", %error, "cannot accept a connection");
                sleep(ACCEPT_AGAIN).await;
                continue;
            }
        };
        let permit = tokio::select! {
            biased;
            permit = async { if purpose == Purpose::Api { Some(limit.take().await) } else { limit.try_take().await } } => permit,
            () = sleep(FINISH), if last => break,
            _ = &mut gone, if !last => break,
        };
        match permit {
            Some(permit) => _ = tokio::spawn(attend(stream, caller, permit, router.clone(), ending.subscribe(), purpose)),
            None => refusals.refuse(stream).await,
        }
    }
    drop(listener);
    ending.send_replace(());
    let _ = timeout(finish, ending.closed()).await;
}

/// One connection, until it ends, breaks, or its permit is needed.
async fn attend(
    stream: Box<dyn Io>,
    caller: Caller,
    permit: Arc<Permit>,
    router: Router,
    mut ending: watch::Receiver<()>,
    purpose: Purpose,
) {
    let (write_timeout, buffer) = match purpose {
        Purpose::Api => (WRITE, BUFFER),
        Purpose::Proxy { write_timeout } => (write_timeout, PROXY_BUFFER),
    };
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(write_timeout));
    let router = TowerToHyperService::new(router);
    let asked = Notify::new();
    let service = service_fn(|mut request: Request<Incoming>| {
        let work = Arc::new(permit.work());
        // A tunnel keeps its request's extensions, and so the connection's permit.
        request.extensions_mut().insert(Arc::clone(&work));
        asked.notify_one();
        request.extensions_mut().insert(caller);
        let answer = router.call(request);
        async move { answer.await.map(|answer: Response<Body>| answer.map(|body| AtWork { body, _work: work })) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADERS).max_buf_size(buffer);
    let mut connection = pin!(http.serve_connection(TokioIo::new(Box::pin(stream)), service).with_upgrades());
    let end = async {
        let _ = ending.changed().await;
        // hyper would close a connection whose first request it has not read yet.
        let _ = timeout(FINISH, asked.notified()).await;
    };
    // A client that breaks off is its own business.
    tokio::select! {
        _ = &mut connection => return,
        () = permit.dismissed() => return,
        () = end => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// An answer's body, which keeps its connection at work until it is sent.
struct AtWork {
    body: Body,
    _work: Arc<Work>,
}

impl hyper::body::Body for AtWork {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// The bytes that a connection accepts before a write to a client that reads nothing would block.
    async fn capacity(purpose: Purpose) -> usize {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut stream, _) = Listener::Tcp(listener).accept(purpose).await.unwrap();
        let data = vec![0; 16 << 20];
        std::future::poll_fn(|cx| Pin::new(&mut stream).poll_write(cx, &data)).await.unwrap()
    }

    #[tokio::test]
    async fn a_proxy_does_not_cap_its_send_buffer() {
        assert!(capacity(Purpose::Proxy { write_timeout: WRITE }).await > capacity(Purpose::Api).await);
    }
}
