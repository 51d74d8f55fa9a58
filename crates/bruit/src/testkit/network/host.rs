//! The test's handle to a simulated host.

use super::fabric::address_of;
use super::machine::Machine;
use crate::runtime::platform::Platform;
use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::Instant;

/// A simulated machine with an address and a disk, returned by
/// [`Network::host`](super::Network::host).
///
/// A node that is started inside [`run`](Host::run) or [`spawn`](Host::spawn) belongs to the host,
/// and can then be used from anywhere in the test. It takes any [`Builder`](crate::Builder)
/// setting:
///
/// * Binding `0.0.0.0`, `[::]` or `127.0.0.1` binds the host's [address](Host::address). No
///   encryption key is required.
/// * A [data directory](crate::Builder::data_dir) is on the host's simulated disk. A key file is
///   read from the real one.
/// * Other hosts are seeds by their name or [alias](Host::add_alias).
///
/// Only the node's own I/O is simulated. Your program's sockets, and those of `ring::forward`, are
/// not.
///
/// Crashing, wiping, pausing or suspending a host on which nothing has run panics, because its name
/// is probably mistyped.
#[derive(Clone)]
pub struct Host {
    machine: Machine,
    name: String,
}

impl Host {
    pub(super) fn new(machine: Machine) -> Host {
        let name = machine.with_state(|host| host.name.clone());
        Host { machine, name }
    }

    /// Returns the host's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the host's address.
    pub fn address(&self) -> IpAddr {
        address_of(self.machine.index)
    }

    /// Adds a DNS name for the host. Several hosts can share one. An SRV name, which starts with
    /// `_`, leads to port 7946.
    pub fn add_alias(&self, name: &str) {
        self.machine.with_state(|host| host.aliases.push(name.into()));
    }

    /// Returns the host's time of day, which its nodes return from
    /// [`Node::wall_clock`](crate::Node::wall_clock). All hosts start at the beginning of 2026.
    pub fn wall_clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.machine.wall_clock().0)
    }

    /// Sets the host's time of day, from which its clock runs on, also after a crash. For a skew,
    /// add to or subtract from [`wall_clock`](Host::wall_clock). Timers are not affected.
    ///
    /// # Panics
    /// Panics if `time` is before 1970.
    #[track_caller]
    pub fn set_wall_clock(&self, time: SystemTime) {
        let time = time.duration_since(SystemTime::UNIX_EPOCH).expect("the time is after 1970");
        let step = time.as_millis() as i64 - self.machine.wall_clock().0 as i64;
        self.machine.with_state(|host| host.clock_offset += step);
    }

    /// Runs a future on this host, such as the start of your program, and returns its output. The
    /// future stays part of the caller's task, so a crash does not cancel it.
    ///
    /// # Cancel safety
    /// The future is dropped.
    pub fn run<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        self.machine.with_state(|host| host.is_used = true);
        self.machine.clone().run(future)
    }

    /// Spawns a task on this host. Unlike a task of `tokio::spawn`, it is paused with the host, is
    /// cancelled by a crash, and fails the test if it panics.
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(
        &self,
        future: F,
    ) -> JoinHandle<F::Output> {
        self.machine.with_state(|host| host.is_used = true);
        self.machine.spawn_task(future)
    }

    /// Kills the host's nodes and [spawned](Host::spawn) tasks. Their ports refuse connections, and
    /// writes that the disk has not confirmed are lost. Other tasks that use these nodes receive
    /// [`Stopped`](crate::Stopped).
    ///
    /// To restart a node, start it again. For a host that goes silent, also
    /// [partition](super::Network::partition) it.
    ///
    /// # Cancel safety
    /// The host crashes regardless, but its ports may still be in use.
    pub async fn crash(&self) {
        self.assert_used();
        let tasks = self.machine.with_state(|host| std::mem::take(&mut host.tasks));
        for task in &tasks {
            task.abort();
        }
        self.resume();
        while !tasks.iter().all(|task| task.is_finished()) {
            yield_now().await;
        }
    }

    /// [Crashes](Host::crash) the host, and also discards what its nodes have written but not
    /// synced. A restarted node may then deliver its last events again.
    ///
    /// # Cancel safety
    /// The host crashes, and may keep those writes.
    pub async fn cut_power(&self) {
        self.crash().await;
        self.machine.with_state(|host| {
            for directory in host.directories.values_mut() {
                directory.lose_unsynced();
            }
        });
    }

    /// [Crashes](Host::crash) the host and erases its disk.
    ///
    /// # Cancel safety
    /// The host crashes, and may keep its disk.
    pub async fn wipe(&self) {
        self.crash().await;
        self.machine.with_state(|host| host.directories.clear());
    }

    /// Pauses the host's nodes and spawned tasks until [`resume`](Host::resume), as a long
    /// garbage collection or `SIGSTOP` would. The host still accepts connections and buffers
    /// packets. Calls to its nodes wait.
    #[track_caller]
    pub fn pause(&self) {
        self.assert_used();
        self.machine.with_state(|host| _ = host.paused.get_or_insert_default());
    }

    /// Suspends the whole machine, like a laptop, until [`resume`](Host::resume) or a crash. Unlike
    /// in a [pause](Host::pause), datagrams to it are lost and connections are not accepted. Its
    /// nodes count the suspend as elapsed time, so their TTLs run out meanwhile.
    ///
    /// All hosts share tokio's clock, so your own timers also count the suspend. On a real Linux or
    /// macOS machine, they do not. The other hosts are simulated throughout, so a suspend of many
    /// hours can take minutes of real time.
    #[track_caller]
    pub fn suspend(&self) {
        self.pause();
        self.machine.with_state(|host| _ = host.suspended_at.get_or_insert_with(Instant::now));
    }

    /// Ends a [pause](Host::pause) or a [suspend](Host::suspend).
    pub fn resume(&self) {
        let Machine { fabric, index } = &self.machine;
        if let Some(start) = self.machine.with_state(|host| host.suspended_at.take()) {
            fabric.change(|state| state.hosts[*index].suspended_time += start.elapsed());
        }
        for task in self.machine.with_state(|host| host.paused.take()).unwrap_or_default() {
            task.wake();
        }
    }

    #[track_caller]
    fn assert_used(&self) {
        assert!(
            self.machine.with_state(|host| host.is_used),
            "nothing has run on the host {:?}; check its name",
            self.name
        );
    }
}

impl AsRef<str> for Host {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("name", &self.name).field("address", &self.address()).finish()
    }
}
