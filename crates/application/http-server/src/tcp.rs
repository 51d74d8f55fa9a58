//! TCP connections to the API, on both of their ends.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// The limit on unsent bytes in a socket. The kernel holds up to twice as many, so 1,000 slow
/// readers cost 64 MiB.
pub(super) const SEND_BUFFER_SIZE: usize = 32 << 10;
/// The silence before the first probe, and between probes. Go's servers and clients use the same.
const INTERVAL: Duration = Duration::from_secs(15);
/// The number of unanswered probes that close a connection, after 15 s + 6 * 15 s = 105 s.
const PROBES: u32 = 6;
/// How long sent data may stay unacknowledged. No probes are sent meanwhile, and an event stream
/// sends every 15 s, so it too is closed after 105 s.
#[cfg(target_os = "linux")]
const ACK_TIMEOUT: Duration = Duration::from_secs(90);
/// The head start of each address over the next, from RFC 8305 section 5.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first of `addresses` that answers. Their attempts start in turn, so that a
/// server which listens on several sees one connection, and all within the first half of `limit`.
///
/// # Errors
/// Fails if every attempt does. The caller enforces `limit`.
pub async fn connect_any(mut addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    let delay = ATTEMPT_DELAY.min(limit / 2 / addresses.len().max(1) as u32);
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(ErrorKind::AddrNotAvailable);
    loop {
        attempts.extend(addresses.split_off_first().copied().map(TcpStream::connect));
        tokio::select! {
            biased;
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                // A refusal says more than the error of an address family that the host lacks.
                Some(Err(_)) if failure.kind() == ErrorKind::ConnectionRefused => {}
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(delay), if !addresses.is_empty() => {}
        }
    }
}

/// Sets the options of a connection to the API. Firewalls then do not forget it while a request
/// waits, it closes within two minutes if the other host disappears, and its writes follow the pace
/// of the link.
///
/// # Errors
/// Fails if the operating system refuses the options.
pub fn tune(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let probes =
        TcpKeepalive::new().with_time(INTERVAL).with_interval(INTERVAL).with_retries(PROBES);
    socket.set_tcp_keepalive(&probes)?;
    #[cfg(target_os = "linux")]
    {
        socket.set_tcp_user_timeout(Some(ACK_TIMEOUT))?;
        // A small send buffer would also limit the data in flight, and a large body would wait for
        // each delayed ACK.
        socket.set_tcp_notsent_lowat(SEND_BUFFER_SIZE as u32)
    }
    #[cfg(not(target_os = "linux"))]
    socket.set_send_buffer_size(SEND_BUFFER_SIZE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn only_the_first_address_that_accepts_gets_a_connection() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let [first, second] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses =
            [closed.local_addr(), first.local_addr(), second.local_addr()].map(Result::unwrap);
        let stream = connect_any(&addresses, Duration::from_secs(600)).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);
        second.set_nonblocking(true).unwrap();
        assert_eq!(second.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn a_silent_address_gives_way_to_the_next() {
        // A listener whose backlog is full drops the attempts to connect.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let silent = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(silent.local_addr().unwrap()).await.unwrap();
        let second = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [silent.local_addr(), second.local_addr()].map(Result::unwrap);
        let stream = connect_any(&addresses, Duration::from_secs(600)).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);

        tune(&stream).unwrap();
        let unacknowledged = SockRef::from(&stream).tcp_user_timeout().unwrap().unwrap();
        assert!(INTERVAL + unacknowledged < Duration::from_secs(120));
    }
}
