//! A UDP socket that replies from the address that was asked. On a wildcard address, the kernel
//! would choose the source by its routes, and the client would discard the reply.

use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Room for the one control message of either family.
const CONTROL_BYTES: usize = 64;

/// Control messages are aligned like pointers.
#[repr(align(8))]
struct Control([u8; CONTROL_BYTES]);

pub(super) struct Socket(UdpSocket);

/// The two ends of a received datagram.
pub(super) struct Route {
    client: SockaddrStorage,
    /// `None` if the socket is bound to one address.
    local: Option<Local>,
}

impl Route {
    pub(super) fn client_ip(&self) -> Option<IpAddr> {
        let v4 = self.client.as_sockaddr_in().map(|address| address.ip().into());
        v4.or_else(|| Some(self.client.as_sockaddr_in6()?.ip().into()))
    }
}

enum Local {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

/// Binds a non-blocking socket for [`Socket::new`].
pub(super) fn bind(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    match address {
        _ if !address.ip().is_unspecified() => {}
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
    }
    Ok(socket)
}

/// Returns the source of a reply. The routes choose the interface, except for an address that has
/// meaning only on its link.
fn local(message: ControlMessageOwned) -> Option<Local> {
    match message {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(Local::V4(in_pktinfo { ipi_ifindex: 0, ..info }))
        }
        ControlMessageOwned::Ipv6PacketInfo(info)
            if Ipv6Addr::from(info.ipi6_addr.s6_addr).is_unicast_link_local() =>
        {
            Some(Local::V6(info))
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            Some(Local::V6(in6_pktinfo { ipi6_ifindex: 0, ..info }))
        }
        _ => None,
    }
}

impl Socket {
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Socket> {
        UdpSocket::from_std(socket).map(Socket)
    }

    /// Receives a datagram, and returns its length.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Route)> {
        let receive = || {
            let mut control = Control([0; CONTROL_BYTES]);
            let mut parts = [IoSliceMut::new(buffer)];
            let message =
                recvmsg(self.0.as_raw_fd(), &mut parts, Some(&mut control.0), MsgFlags::empty())?;
            let client = message.address.ok_or(io::ErrorKind::InvalidData)?;
            Ok((message.bytes, Route { client, local: message.cmsgs()?.find_map(local) }))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    pub(super) async fn reply(&self, bytes: &[u8], route: &Route) -> io::Result<()> {
        let source = route.local.as_ref().map(|local| match local {
            Local::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            Local::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        });
        let send = || {
            Ok(sendmsg(
                self.0.as_raw_fd(),
                &[IoSlice::new(bytes)],
                source.as_slice(),
                MsgFlags::empty(),
                Some(&route.client),
            )?)
        };
        self.0.async_io(Interest::WRITABLE, send).await.map(drop)
    }
}
