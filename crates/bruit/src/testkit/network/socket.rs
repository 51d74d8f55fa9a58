//! The [`Transport`] of a simulated node.

use super::fabric::{Fabric, Link, Packet};
use super::stream;
use crate::runtime::platform::BoxFuture;
use crate::runtime::transport::{SocketKind, Stream, Transport};
use crate::types::error::StartError;
use std::collections::VecDeque;
use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::time::sleep;

/// The ports that a bind to port 0 chooses from.
const EPHEMERAL_PORTS: std::ops::RangeInclusive<u16> = 32_768..=u16::MAX;
/// The number of datagrams and of connections that a host holds until its node takes them.
const MAX_DATAGRAMS: usize = 1_000;
const BACKLOG: usize = 2_048;

/// The host's side of a bound port.
#[derive(Default)]
pub(super) struct Port {
    /// The unread datagrams with their sources, by [`SocketKind`].
    datagrams: [VecDeque<(Vec<u8>, SocketAddr)>; 2],
    connections: VecDeque<(Stream, SocketAddr)>,
    group: Option<SocketAddr>,
    ignores_connections: bool,
    node: Option<Waker>,
}

impl Port {
    fn wake(&mut self) {
        if let Some(node) = self.node.take() {
            node.wake();
        }
    }
}

pub(super) struct Socket {
    fabric: Arc<Fabric>,
    local: SocketAddr,
}

impl Socket {
    pub(super) fn bind(
        fabric: &Arc<Fabric>,
        address: SocketAddr,
    ) -> std::result::Result<Socket, StartError> {
        let mut state = fabric.state();
        let ports =
            if address.port() == 0 { EPHEMERAL_PORTS } else { address.port()..=address.port() };
        let mut candidates = ports.map(|port| SocketAddr::new(address.ip(), port));
        let local = candidates
            .find(|local| !state.ports.contains_key(local))
            .ok_or(StartError::InUse { address })?;
        state.ports.insert(local, Port::default());
        Ok(Socket { fabric: Arc::clone(fabric), local })
    }

    fn with_port<T>(&self, f: impl FnOnce(&mut Port) -> T) -> T {
        f(self
            .fabric
            .state()
            .ports
            .get_mut(&self.local)
            .expect("a port exists as long as its socket"))
    }

    fn send_one(&self, bytes: &[u8], to: SocketAddr, kind: SocketKind) {
        let link = Link { from: self.local.ip(), to: to.ip() };
        let Some(delay) = self.fabric.state().transmit(link, Packet::Datagram(bytes.len())) else {
            return;
        };
        let fabric = Arc::clone(&self.fabric);
        let datagram = (bytes.to_vec(), self.local);
        tokio::spawn(async move {
            sleep(delay).await;
            let mut state = fabric.state();
            if !state.is_suspended(to.ip())
                && let Some(port) = state.ports.get_mut(&to)
                && port.datagrams[kind as usize].len() < MAX_DATAGRAMS
            {
                port.datagrams[kind as usize].push_back(datagram);
                port.wake();
            }
        });
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.fabric.state().ports.remove(&self.local);
    }
}

impl Transport for Socket {
    fn local(&self) -> SocketAddr {
        self.local
    }

    fn join(&mut self, group: SocketAddr) -> std::result::Result<SocketAddr, StartError> {
        if !group.ip().is_multicast() {
            return Err(StartError::NoGroup { group });
        }
        self.with_port(|port| port.group = Some(group));
        Ok(group)
    }

    fn poll_writable(&self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> Result<usize> {
        if to.ip().is_multicast() {
            let members: Vec<SocketAddr> = self
                .fabric
                .state()
                .ports
                .iter()
                .filter(|(_, port)| port.group == Some(to))
                .map(|(at, _)| *at)
                .collect();
            for member in members {
                self.send_one(bytes, member, SocketKind::Multicast);
            }
        } else {
            self.send_one(bytes, to, SocketKind::Unicast);
        }
        Ok(bytes.len())
    }

    fn poll_readable(&mut self, cx: &mut Context<'_>, kind: SocketKind) -> Poll<()> {
        self.with_port(|port| {
            port.node = Some(cx.waker().clone());
            if port.datagrams[kind as usize].is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
    }

    fn receive(&mut self, kind: SocketKind, buffer: &mut [u8]) -> Result<(usize, SocketAddr)> {
        let (bytes, from) = self
            .with_port(|port| port.datagrams[kind as usize].pop_front())
            .ok_or(ErrorKind::WouldBlock)?;
        let length = bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&bytes[..length]);
        Ok((length, from))
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Stream, SocketAddr)>> {
        self.with_port(|port| {
            port.node = Some(cx.waker().clone());
            port.connections
                .pop_front()
                .map_or(Poll::Pending, |connection| Poll::Ready(Ok(connection)))
        })
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<Result<Stream>> {
        Box::pin(connect(Arc::clone(&self.fabric), self.local, to))
    }

    fn set_listening(&mut self, is_listening: bool) {
        self.with_port(|port| port.ignores_connections = !is_listening);
    }
}

async fn connect(fabric: Arc<Fabric>, local: SocketAddr, to: SocketAddr) -> Result<Stream> {
    let link = Link { from: local.ip(), to: to.ip() };
    let is_ignored = |port: &Port| port.ignores_connections || port.connections.len() >= BACKLOG;
    fabric.carry(link, 0).await;
    if fabric.state().ports.get(&to).is_some_and(is_ignored) {
        return std::future::pending().await;
    }
    fabric.carry(link.reversed(), 0).await;
    let mut state = fabric.state();
    let source_port =
        EPHEMERAL_PORTS.start() + state.rng.below(EPHEMERAL_PORTS.len() as u32) as u16;
    let port = state.ports.get_mut(&to).ok_or(ErrorKind::ConnectionRefused)?;
    let [outgoing, incoming] = stream::pair(Arc::clone(&fabric), link);
    port.connections.push_back((incoming, SocketAddr::new(local.ip(), source_port)));
    port.wake();
    Ok(outgoing)
}
