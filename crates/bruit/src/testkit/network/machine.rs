//! The [`Platform`] of a simulated host.

use super::disk::Directory;
use super::fabric::{Fabric, HostState, address_of};
use super::socket::Socket;
use crate::runtime::disk::DataDirectory;
use crate::runtime::platform::{self, BoxFuture, Platform};
use crate::runtime::resolve::Lookup;
use crate::runtime::transport::Transport;
use crate::types::address::DEFAULT_PORT;
use crate::types::error::StartError;
use bruit_proto::Wall;
use std::future::{poll_fn, ready};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::Instant;

/// The wall clock at the start of a simulation: 2026-01-01T00:00:00Z.
const START: Wall = Wall(1_767_225_600_000);
const OUTSIDE_HOST: &str = "in a simulation, start a node inside `Host::run` or `Host::spawn`, \
                            not in a task of `tokio::spawn`";

#[derive(Clone)]
pub(super) struct Machine {
    pub(super) fabric: Arc<Fabric>,
    /// The index of the host.
    pub(super) index: usize,
}

impl Machine {
    pub(super) fn named(fabric: &Arc<Fabric>, name: &str) -> Machine {
        let mut state = fabric.state();
        let index = state.find_host(name).unwrap_or_else(|| {
            let mut host = HostState::default();
            host.name = name.into();
            state.hosts.push(host);
            state.hosts.len() - 1
        });
        Machine { fabric: Arc::clone(fabric), index }
    }

    /// Returns the platform of the code that runs on no host.
    pub(super) fn outside(fabric: &Arc<Fabric>) -> Arc<dyn Platform> {
        Arc::new(Outside(Arc::clone(fabric)))
    }

    pub(super) fn with_state<T>(&self, f: impl FnOnce(&mut HostState) -> T) -> T {
        f(&mut self.fabric.state().hosts[self.index])
    }

    /// Polls `future` as code of this host, except while the host is paused.
    pub(super) async fn run<T>(self, future: impl Future<Output = T>) -> T {
        let platform: Arc<dyn Platform> = Arc::new(self.clone());
        let mut future = pin!(future);
        poll_fn(|cx| {
            if self
                .with_state(|host| {
                    host.paused.as_mut().map(|waiting| waiting.push(cx.waker().clone()))
                })
                .is_some()
            {
                return Poll::Pending;
            }
            let poll = || platform::enter(Arc::clone(&platform), || future.as_mut().poll(cx));
            catch_unwind(AssertUnwindSafe(poll)).unwrap_or_else(|panic| {
                let name = self.with_state(|host| host.name.clone());
                self.fabric
                    .state()
                    .failure
                    .get_or_insert(format!("a task of the host {name:?} has panicked"));
                self.fabric.changed.notify_waiters();
                resume_unwind(panic)
            })
        })
        .await
    }

    /// Spawns a task that ends if the host crashes.
    pub(super) fn spawn_task<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let task = tokio::spawn(self.clone().run(future));
        self.with_state(|host| {
            if host.tasks.len() == host.tasks.capacity() {
                host.tasks.retain(|task| !task.is_finished());
            }
            host.tasks.push(task.abort_handle());
        });
        task
    }

    /// Loopback and wildcard addresses stand for the host's own.
    fn bind_now(&self, text: &str) -> Result<Socket, StartError> {
        let own = address_of(self.index);
        let found = resolve(&self.fabric, text)
            .map_err(|source| StartError::Resolve { address: text.into(), source })?;
        let is_own = |ip: IpAddr| ip == own || ip.is_unspecified() || LOCALHOST.contains(&ip);
        let Some(address) = found.iter().find(|address| is_own(address.ip())) else {
            return Err(StartError::NotOurs { address: found[0] });
        };
        Socket::bind(&self.fabric, SocketAddr::new(own, address.port()))
    }
}

const LOCALHOST: [IpAddr; 2] =
    [IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), IpAddr::V6(std::net::Ipv6Addr::LOCALHOST)];

/// Resolves `host:port`, or an SRV name to the default port. The result is not empty.
fn resolve(fabric: &Fabric, text: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = text.parse() {
        return Ok(vec![address]);
    }
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) => (
            name,
            port.parse().map_err(|_| io::Error::new(ErrorKind::InvalidInput, "invalid port"))?,
        ),
        None if text.starts_with('_') => (text, DEFAULT_PORT),
        None => return Err(io::Error::new(ErrorKind::InvalidInput, "no port")),
    };
    let found = if name == "localhost" { vec![LOCALHOST[0]] } else { fabric.state().resolve(name) };
    if found.is_empty() {
        return Err(io::Error::new(ErrorKind::NotFound, "no simulated host has this name"));
    }
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

fn wall_clock(fabric: &Fabric) -> Wall {
    Wall(START.0 + fabric.start.elapsed().as_millis() as u64)
}

impl Platform for Machine {
    fn bind(&self, address: &str) -> BoxFuture<Result<Box<dyn Transport>, StartError>> {
        Box::pin(ready(self.bind_now(address).map(|socket| Box::new(socket) as Box<dyn Transport>)))
    }

    fn lookup(&self, seed: String, _: Instant) -> BoxFuture<Lookup> {
        Box::pin(ready(resolve(&self.fabric, &seed).into()))
    }

    fn lock(&self, path: PathBuf) -> io::Result<Arc<dyn DataDirectory>> {
        Ok(Arc::new(Directory::lock(self.clone(), path)?))
    }

    fn entropy(&self) -> io::Result<u64> {
        Ok(self.fabric.state().rng.bits())
    }

    fn wall_clock(&self) -> Wall {
        let offset = self.with_state(|host| host.clock_offset);
        Wall(wall_clock(&self.fabric).0.saturating_add_signed(offset))
    }

    fn suspended_time(&self) -> Duration {
        self.with_state(|host| host.suspended_time)
    }

    fn suspend_stops_clock(&self) -> bool {
        false
    }

    fn spawn(&self, task: BoxFuture<()>) -> AbortHandle {
        self.spawn_task(task).abort_handle()
    }

    fn has_threads(&self) -> bool {
        false
    }
}

/// The test itself, which can resolve names but has no sockets and no disk.
struct Outside(Arc<Fabric>);

impl Platform for Outside {
    fn bind(&self, _: &str) -> BoxFuture<Result<Box<dyn Transport>, StartError>> {
        panic!("{OUTSIDE_HOST}")
    }

    fn lookup(&self, seed: String, _: Instant) -> BoxFuture<Lookup> {
        Box::pin(ready(resolve(&self.0, &seed).into()))
    }

    fn lock(&self, _: PathBuf) -> io::Result<Arc<dyn DataDirectory>> {
        panic!("{OUTSIDE_HOST}")
    }

    fn entropy(&self) -> io::Result<u64> {
        Ok(self.0.state().rng.bits())
    }

    fn wall_clock(&self) -> Wall {
        wall_clock(&self.0)
    }

    fn spawn(&self, task: BoxFuture<()>) -> AbortHandle {
        tokio::spawn(task).abort_handle()
    }

    fn has_threads(&self) -> bool {
        false
    }
}
