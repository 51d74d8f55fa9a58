//! Makes the port of a killed agent behave like a host without power, which needs neither a
//! firewall nor privileges.

use anyhow::{Context, Result};
use std::io;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpSocket};

/// The time limit for a killed process to release its port.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(1);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// A port that answers nothing until it is dropped. Linux ignores connection requests while a
/// listener's backlog is full.
pub(super) struct SilentPort {
    _datagrams: UdpSocket,
    _listener: TcpListener,
    /// The connection that fills the backlog, unless an agent's came first.
    _backlog: Option<TcpStream>,
}

impl SilentPort {
    /// Binds `address` as soon as its process has released it.
    pub(super) async fn take_over(address: SocketAddr) -> Result<SilentPort> {
        let start = Instant::now();
        loop {
            match SilentPort::bind(address) {
                Err(_) if start.elapsed() < RELEASE_TIMEOUT => {
                    tokio::time::sleep(RETRY_INTERVAL).await
                }
                result => {
                    return result.with_context(|| {
                        format!("cannot bind {address}, the address of a killed agent")
                    });
                }
            }
        }
    }

    fn bind(address: SocketAddr) -> io::Result<SilentPort> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        Ok(SilentPort {
            _datagrams: UdpSocket::bind(address)?,
            _listener: socket.listen(0)?,
            _backlog: TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok(),
        })
    }
}
