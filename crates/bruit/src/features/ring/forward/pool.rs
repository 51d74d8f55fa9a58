//! HTTP/1.1 connections that are reused. The pool of hyper-util would parse a URI and spawn a task
//! for each request, and does not tell whether a request that failed has been sent.

use super::resolver::Resolver;
use axum_core::BoxError;
use axum_core::body::Body;
use hyper::Uri;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::client::legacy::connect::HttpConnector;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tower_service::Service;

/// The maximum number of idle connections to all addresses together. It holds a burst of an agent's
/// default `forward_connections`, each of which would otherwise block a local port for a minute.
const MAX_IDLE: usize = 2048;
/// TCP keepalive finds the connections to a host that restarted before it was declared dead.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);
/// Linux takes `TCP_USER_TIMEOUT` in 31 bits of milliseconds.
#[cfg(target_os = "linux")]
const MAX_USER_TIMEOUT: Duration = Duration::from_secs(86_400);

#[derive(Debug)]
pub(super) struct Pool {
    connector: HttpConnector<Resolver>,
    /// How long an idle connection is reused.
    keepalive: Duration,
    /// [`MAX_IDLE`], except in tests.
    max_idle: usize,
    /// The idle connections by address, oldest first. [`sweep`] runs unless it is empty.
    idle: Mutex<BTreeMap<Arc<str>, Vec<Idle>>>,
}

#[derive(Debug)]
struct Idle {
    sender: SendRequest<Body>,
    expires: Instant,
}

/// A connection that is in use. Dropping it closes it once its request and response have ended.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Body>,
    address: Arc<str>,
    pool: Arc<Pool>,
}

impl Pool {
    pub(super) fn new(timeout: Duration, keepalive: Duration) -> Arc<Pool> {
        let mut connector = HttpConnector::new_with_resolver(Resolver);
        connector.set_nodelay(true);
        connector.set_keepalive(Some(TCP_KEEPALIVE));
        connector.set_connect_timeout(Some(timeout));
        // Frees the connection of a cancelled request whose server no longer accepts data.
        #[cfg(target_os = "linux")]
        connector
            .set_tcp_user_timeout(Some((2 * timeout).clamp(8 * TCP_KEEPALIVE, MAX_USER_TIMEOUT)));
        Arc::new(Pool { connector, keepalive, max_idle: MAX_IDLE, idle: Mutex::default() })
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, Vec<Idle>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the connection to `address` that was used last, if one is ready for a request.
    pub(super) fn reuse(self: &Arc<Self>, address: &str) -> Option<Connection> {
        let mut all = self.idle();
        let address = Arc::clone(all.get_key_value(address)?.0);
        let idle = all.get_mut(&address)?;
        let now = Instant::now();
        let index = idle.iter().rposition(|idle| idle.sender.is_ready() && now < idle.expires)?;
        Some(Connection { sender: idle.remove(index).sender, address, pool: Arc::clone(self) })
    }

    /// Opens a connection to `host:port`.
    pub(super) async fn connect(self: &Arc<Self>, address: &str) -> Result<Connection, BoxError> {
        let uri = Uri::builder().scheme("http").authority(address).path_and_query("/").build()?;
        let stream = self.connector.clone().call(uri).await?;
        let (sender, connection) = http1::handshake(stream).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(Connection { sender, address: address.into(), pool: Arc::clone(self) })
    }
}

impl Connection {
    /// Returns the connection to its pool. hyper closes it unless the response was read to its end.
    pub(super) fn release(self) {
        let Connection { sender, address, pool } = self;
        if pool.keepalive.is_zero() || sender.is_closed() {
            return;
        }
        let mut all = pool.idle();
        if all.is_empty() {
            let Ok(runtime) = Handle::try_current() else { return };
            runtime.spawn(sweep(Arc::downgrade(&pool), pool.keepalive));
        }
        if all.values().map(Vec::len).sum::<usize>() >= pool.max_idle
            && let Some(longest) = all.values_mut().max_by_key(|idle| idle.len())
        {
            longest.remove(0);
        }
        let expires = Instant::now() + pool.keepalive;
        all.entry(address).or_default().push(Idle { sender, expires });
    }
}

/// Closes the connections that have expired, until none is left.
async fn sweep(pool: Weak<Pool>, interval: Duration) {
    loop {
        sleep(interval).await;
        let Some(pool) = pool.upgrade() else { return };
        let now = Instant::now();
        let mut all = pool.idle();
        all.retain(|_, idle| {
            idle.retain(|idle| now < idle.expires);
            !idle.is_empty()
        });
        if all.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Adds `count` idle connections to a new address. Returns it and the server's ends.
    async fn fill(pool: &Arc<Pool>, count: usize) -> (String, Vec<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut servers = Vec::new();
        for _ in 0..count {
            let mut connection = pool.connect(&address).await.unwrap();
            connection.sender.ready().await.unwrap();
            connection.release();
            servers.push(listener.accept().await.unwrap().0);
        }
        (address, servers)
    }

    fn pool_of(max_idle: usize) -> Arc<Pool> {
        Arc::new(Pool { max_idle, ..Arc::into_inner(Pool::new(HOUR, HOUR)).unwrap() })
    }

    #[tokio::test]
    async fn the_connections_of_a_burst_are_kept() {
        let pool = Pool::new(HOUR, HOUR);
        let (address, servers) = fill(&pool, 80).await;
        assert_eq!(std::iter::from_fn(|| pool.reuse(&address)).count(), servers.len());
    }

    #[tokio::test]
    async fn all_addresses_share_the_limit() {
        let pool = pool_of(3);
        let filled = [fill(&pool, 3).await, fill(&pool, 1).await];
        assert_eq!(filled.each_ref().map(|(address, _)| pool.idle()[&**address].len()), [2, 1]);
    }

    #[tokio::test]
    async fn an_idle_connection_is_reused_until_it_is_closed_or_expires() {
        let pool = pool_of(2);
        let (address, mut servers) = fill(&pool, 3).await;
        assert_eq!(servers[0].read(&mut [0]).await.unwrap(), 0, "the oldest makes room");

        servers.pop();
        while pool.idle()[address.as_str()][1].sender.is_ready() {
            tokio::task::yield_now().await;
        }
        let open = pool.reuse(&address).unwrap();
        assert!(pool.reuse(&address).is_none());
        open.release();

        tokio::time::pause();
        sleep(3 * HOUR).await;
        assert!(pool.idle().is_empty());
        assert_eq!(servers[1].read(&mut [0]).await.unwrap(), 0);
    }
}
