//! TCP keepalive for connections to the API.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// The silence before the first probe, and between probes. Go's servers and clients use the same.
const INTERVAL: Duration = Duration::from_secs(15);
/// The number of unanswered probes that close a connection, after 15 s + 9 * 15 s = 150 s.
const PROBES: u32 = 9;

/// Enables TCP keepalive, so that firewalls do not forget the connection of a request that waits,
/// and so that it closes if the other host disappears.
///
/// # Errors
/// Fails if the operating system refuses the options.
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let options =
        TcpKeepalive::new().with_time(INTERVAL).with_interval(INTERVAL).with_retries(PROBES);
    SockRef::from(stream).set_tcp_keepalive(&options)
}
