//! Real nodes on simulated hosts, under tokio's paused clock.

mod disk;
mod fabric;
mod host;
mod machine;
mod socket;
mod stream;

use super::RUN_TIMEOUT;
use crate::runtime::platform;
use bruit_sim::PathMtu;
use fabric::{Fabric, State};
pub use host::Host;
use machine::Machine;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

/// The environment variable that selects one seed of [`for_each_seed`].
const SEED_VARIABLE: &str = "BRUIT_SEED";

/// Runs an async test on a simulated [`Network`], in virtual time, and returns its result.
///
/// The test has a single-threaded tokio runtime of its own, whose clock jumps ahead whenever all
/// tasks wait. That runtime has no real sockets. The same seed gives the same run, unless your code
/// has other sources of randomness: threads, the system's clocks, the order of a `HashMap`,
/// `tokio::select!` without `biased`, or several tasks that wait for one `tokio::sync::watch`
/// channel.
///
/// The [module](super) has an example.
///
/// # Panics
/// Panics if the test or a task of a host panics, if the [time limit](Network::set_time_limit) is
/// exceeded, or if it is called within a tokio runtime: use `#[test]`, not `#[tokio::test]`.
#[track_caller]
pub fn simulate<T>(seed: u64, test: impl AsyncFnOnce(Network) -> T) -> T {
    assert_no_runtime();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without I/O needs no resources");
    let fabric = {
        let _clock = runtime.enter();
        Arc::new(Fabric::new(seed, RUN_TIMEOUT))
    };
    let network = Network { fabric: Arc::clone(&fabric) };
    let supervised = async {
        tokio::select! {
            biased;
            failure = supervise(&fabric) => panic!("{failure}"),
            output = test(network) => output,
        }
    };
    let output = platform::enter(Machine::outside(&fabric), || runtime.block_on(supervised));
    assert!(fabric.state().failure.is_none(), "a task of a host has panicked");
    output
}

#[track_caller]
fn assert_no_runtime() {
    let has_runtime = tokio::runtime::Handle::try_current().is_ok();
    assert!(!has_runtime, "a simulation has its own runtime: use `#[test]`, not `#[tokio::test]`");
}

fn describe_timeout(fabric: &Fabric) -> String {
    let state = fabric.state();
    let paused: Vec<&str> = state
        .hosts
        .iter()
        .filter(|host| host.paused.is_some())
        .map(|host| host.name.as_str())
        .collect();
    let hint = if paused.is_empty() {
        "see `Network::set_time_limit`".into()
    } else {
        format!("calls to the paused hosts {paused:?} wait until they resume")
    };
    format!("the test has not ended after {:?} of virtual time; {hint}", state.time_limit)
}

/// Waits until the simulation has failed, and returns the reason.
async fn supervise(fabric: &Fabric) -> String {
    loop {
        let changed = fabric.changed.notified();
        let (failure, limit) = {
            let state = fabric.state();
            (state.failure.clone(), state.time_limit)
        };
        if let Some(failure) = failure {
            return failure;
        }
        let deadline = async {
            match fabric.start.checked_add(limit) {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = changed => {}
            () = deadline => return describe_timeout(fabric),
        }
    }
}

/// Runs a test with [`simulate`], once for each seed. A failure prints the command that replays it,
/// in which the environment variable `BRUIT_SEED` selects the seed.
///
/// # Panics
/// Panics like [`simulate`], and if `BRUIT_SEED` is not a number.
#[track_caller]
pub fn for_each_seed(seeds: impl IntoIterator<Item = u64>, test: impl AsyncFn(Network)) {
    assert_no_runtime();
    let run = |seed| {
        let _replay = Replay(seed);
        simulate(seed, &test);
    };
    match std::env::var(SEED_VARIABLE) {
        Ok(text) => run(text
            .trim()
            .parse()
            .unwrap_or_else(|_| panic!("{SEED_VARIABLE} must be a number, but is {text:?}"))),
        Err(_) => {
            for seed in seeds {
                run(seed);
            }
        }
    }
}

/// Prints how to replay a seed if it is dropped by a panic.
struct Replay(u64);

impl Drop for Replay {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let thread = std::thread::current();
            let test = thread.name().filter(|name| *name != "main").unwrap_or_default();
            eprintln!(
                "seed {0} failed; replay it with: {SEED_VARIABLE}={0} cargo test {test}",
                self.0
            );
        }
    }
}

/// The simulated network of a test, with its [hosts](Network::host). Clones refer to the same
/// network.
#[derive(Clone)]
pub struct Network {
    fabric: Arc<Fabric>,
}

impl Network {
    /// Returns the host with this name, and adds it if it is new. The name resolves to the host's
    /// address, so it can be a seed.
    pub fn host(&self, name: &str) -> Host {
        Host::new(Machine::named(&self.fabric, name))
    }

    /// Cuts these hosts off from all others, in both directions. Datagrams are lost, and
    /// connections stall. Each call creates another side.
    ///
    /// # Panics
    /// Panics if a host does not exist.
    #[track_caller]
    pub fn partition(&self, hosts: impl IntoIterator<Item = impl AsRef<str>>) {
        let hosts = self.find_hosts(hosts);
        self.fabric.change(|state| state.partition(&hosts));
    }

    /// Drops the packets that the hosts in `from` send to those in `to`. Datagrams still pass in
    /// the other direction. Connections need both directions, so they stall.
    ///
    /// # Panics
    /// Panics if a host does not exist.
    #[track_caller]
    pub fn partition_one_way(
        &self,
        from: impl IntoIterator<Item = impl AsRef<str>>,
        to: impl IntoIterator<Item = impl AsRef<str>>,
    ) {
        let from = self.find_hosts(from);
        let to = self.find_hosts(to);
        self.fabric.change(|state| state.partition_one_way(&from, &to));
    }

    /// Silently drops the IP packets of more than `bytes` to and from a host, like a tunnel with a
    /// wrong MTU. Small datagrams, TCP handshakes and small writes pass. Below 1,500 bytes, a
    /// connection stalls at its first full segment, which a burst of small writes can also fill.
    ///
    /// # Panics
    /// Panics if the host does not exist, or if `bytes` is below 68, the minimum of IPv4.
    #[track_caller]
    pub fn set_path_mtu(&self, host: impl AsRef<str>, bytes: usize) {
        let host = self.find_host(host.as_ref());
        let mtu = PathMtu::new(bytes);
        self.fabric.change(|state| state.hosts[host].path_mtu = Some(mtu));
    }

    /// Ends all partitions and wrong MTUs.
    pub fn heal(&self) {
        self.fabric.change(State::heal);
    }

    /// Sets the share of packets that are lost, from 0 to 1. A connection repeats a lost packet
    /// after 200 ms or more.
    ///
    /// # Panics
    /// Panics if `share` is outside that range.
    #[track_caller]
    pub fn set_packet_loss(&self, share: f64) {
        assert!(
            (0.0..=1.0).contains(&share),
            "packet loss is a share from 0 to 1, but {share} was given"
        );
        self.fabric.state().loss_ppm = (share * 1e6) as u32;
    }

    /// Sets the one-way delay. Each packet takes between this and twice as long, in whole
    /// milliseconds. The default is 1 ms.
    pub fn set_latency(&self, latency: Duration) {
        self.fabric.state().latency = latency;
    }

    /// Sets the virtual time after which the test fails, counted from its start. The default is
    /// [`RUN_TIMEOUT`].
    pub fn set_time_limit(&self, limit: Duration) {
        self.fabric.change(|state| state.time_limit = limit);
    }

    /// Returns a random number below `bound` that the seed determines, for choosing faults and
    /// their times.
    ///
    /// # Panics
    /// Panics if `bound` is zero.
    #[track_caller]
    pub fn random(&self, bound: u32) -> u32 {
        assert!(bound > 0, "no number is below zero");
        self.fabric.state().rng.below(bound)
    }

    /// Returns the virtual time since the test began.
    pub fn elapsed(&self) -> Duration {
        self.fabric.start.elapsed()
    }

    #[track_caller]
    fn find_host(&self, name: &str) -> usize {
        let Some(host) = self.fabric.state().find_host(name) else {
            panic!("the network has no host named {name:?}");
        };
        host
    }

    #[track_caller]
    fn find_hosts(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<usize> {
        // A closure would hide the caller's location from the panic.
        let mut hosts = Vec::new();
        for name in names {
            hosts.push(self.find_host(name.as_ref()));
        }
        hosts
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<String> =
            self.fabric.state().hosts.iter().map(|host| host.name.clone()).collect();
        f.debug_struct("Network")
            .field("hosts", &hosts)
            .field("elapsed", &self.elapsed())
            .finish_non_exhaustive()
    }
}
