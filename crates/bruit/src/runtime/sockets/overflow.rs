//! Keeps datagrams flowing to live hosts while datagrams to dead ones fill the send buffer.
//!
//! Linux queues datagrams for an address that ARP or neighbour discovery cannot resolve, up to a
//! whole send buffer for each address (`unres_qlen_bytes`), and charges them to the sending socket
//! for about three seconds. Two hosts that are switched off can thus block a socket, and an
//! unprivileged process cannot enlarge its buffer enough.
//!
//! While the main socket is full, each destination host gets a send-only socket with the same
//! source address and port and a small buffer of its own. An unreachable host then blocks only its
//! own datagrams.

use super::both_families;
use crate::runtime::interfaces::DISCARD_PORT;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::collections::VecDeque;
use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::Instant;

/// The maximum number of sockets. The least recently used one is closed first.
const MAX_SOCKETS: usize = 32;
/// The requested send buffer of each, which the kernel doubles: about 28 full datagrams, and 2 MiB
/// for all sockets.
const SEND_BUFFER: usize = 32 << 10;
/// A socket is closed after it has been unused for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Entry {
    /// The destination host, with the discard port.
    host: SocketAddr,
    socket: Socket,
    used: Instant,
}

/// The overflow sockets of one main socket, least recently used first.
#[derive(Debug, Default)]
pub(super) struct Overflow(VecDeque<Entry>);

impl Overflow {
    /// Sends a datagram that `main` has no buffer space for.
    pub(super) fn send(&mut self, main: &UdpSocket, bytes: &[u8], to: SocketAddr) -> Result<usize> {
        // Other systems do not charge the queue to the socket. Multicast needs the options of the
        // main socket.
        if !cfg!(target_os = "linux") || to.ip().to_canonical().is_multicast() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let mut host = to;
        host.set_port(DISCARD_PORT);
        let socket =
            match self.0.iter().position(|entry| entry.host == host).and_then(|i| self.0.remove(i))
            {
                Some(entry) => entry.socket,
                None => open(main, host)?,
            };
        let sent = socket.send_to(bytes, &to.into());
        if self.0.len() == MAX_SOCKETS {
            self.0.pop_front();
        }
        self.0.push_back(Entry { host, socket, used: Instant::now() });
        sent
    }

    pub(super) fn close_idle(&mut self) {
        while self.0.front().is_some_and(|entry| entry.used.elapsed() >= IDLE_TIMEOUT) {
            self.0.pop_front();
        }
    }
}

/// Opens a socket on the address of `main`. It is connected to a port that sends nothing, so `main`
/// still receives everything.
fn open(main: &UdpSocket, host: SocketAddr) -> Result<Socket> {
    let local = main.local_addr()?;
    let main = SockRef::from(main);
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    both_families(&socket, local)?;
    socket.set_nonblocking(true)?;
    socket.set_send_buffer_size(SEND_BUFFER)?;
    socket.set_reuse_address(true)?;
    // The port can be shared only for this moment, so no other process can bind it later.
    main.set_reuse_address(true)?;
    let connected = socket.bind(&local.into()).and_then(|()| socket.connect(&host.into()));
    main.set_reuse_address(false)?;
    connected.map(|()| socket)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::sockets::Sockets;
    use crate::runtime::test_namespace::isolated;
    use crate::runtime::transport::Transport;
    use tokio::time::timeout;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn hosts_that_are_switched_off_do_not_block_datagrams_to_others() {
        // Unresolved datagrams stay queued for the whole test.
        let setup = "ip addr add 10.1.0.1/24 dev eth0 && echo 600000 \
                     >/proc/sys/net/ipv4/neigh/eth0/retrans_time_ms";
        isolated(setup, async {
            for bind in ["10.1.0.1:7001", "0.0.0.0:7002", "[::]:7003"] {
                let (mut sockets, peer) = (
                    Sockets::bind(bind).await.unwrap(),
                    UdpSocket::bind("10.1.0.1:0").await.unwrap(),
                );
                sockets.udp.writable().await.unwrap();
                let port = sockets.local().port();
                for host in 0..2 * MAX_SOCKETS as u8 {
                    let dead =
                        SocketAddr::from(([10, 1, 0, 2 + 80 * (port % 3) as u8 + host], 7946));
                    (0..100).for_each(|_| drop(sockets.send(&[0; 1200], dead)));
                }
                assert_eq!(
                    sockets.overflow.0.len(),
                    MAX_SOCKETS,
                    "{bind}: the main socket is full"
                );
                let exchange = async {
                    sockets.send(b"ping", peer.local_addr().unwrap()).unwrap();
                    let (_, from) = peer.recv_from(&mut [0; 8]).await.unwrap();
                    assert_eq!(from, SocketAddr::from(([10, 1, 0, 1], port)));
                    peer.send_to(b"ack", from).await.unwrap();
                    assert_eq!(sockets.udp.recv(&mut [0; 8]).await.unwrap(), 3);
                };
                timeout(Duration::from_secs(120), exchange).await.unwrap();
                let intruder = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
                intruder.set_reuse_address(true).unwrap();
                assert!(
                    intruder.bind(&SocketAddr::from(([10, 1, 0, 1], port)).into()).is_err(),
                    "{bind}: the port stays exclusive"
                );
            }
        })
        .await;
    }
}
