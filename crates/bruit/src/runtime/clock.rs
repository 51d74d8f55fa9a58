//! A node's monotonic time, which includes the time that its machine spends suspended.
//!
//! Tokio's clock stops during a suspend, while TTLs run out and events age on the other nodes. With
//! that time added, a suspend is a pause of the process, which every protocol handles. The wall
//! clock plays no part, so setting it has no effect.
//!
//! Tokio rounds every sleep up to a millisecond. A timer without a delay is due a microsecond after
//! it was set, so the node's time skips to it instead, and then stands until the clock catches up.

use crate::runtime::platform::Platform;
use bruit_node::MIN_TIMER_DELAY;
use bruit_proto::Time;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// How far a node's time may skip ahead of the clock. Timers that keep setting each other then wait,
/// so that a paused clock can advance.
const MAX_LEAD: Duration = Duration::from_micros(100);

/// The clock of one node, shared by its task and its handles.
pub(crate) struct Clock {
    platform: Arc<dyn Platform>,
    epoch: Instant,
    /// The platform's suspended time at the epoch.
    suspended_before: Duration,
    /// The latest time that has been skipped to, in microseconds.
    skipped_to: AtomicU64,
}

impl Clock {
    pub(crate) fn start(platform: Arc<dyn Platform>) -> Clock {
        Clock {
            epoch: Instant::now(),
            suspended_before: platform.suspended_time(),
            skipped_to: AtomicU64::new(0),
            platform,
        }
    }

    pub(crate) fn now(&self) -> Time {
        self.now_with(self.suspended())
    }

    /// Returns the time for which the machine has been suspended since the clock started.
    pub(crate) fn suspended(&self) -> Duration {
        self.platform.suspended_time().saturating_sub(self.suspended_before)
    }

    /// Returns the current time, given a reading of [`suspended`](Clock::suspended).
    pub(crate) fn now_with(&self, suspended: Duration) -> Time {
        self.read(suspended).max(Time(self.skipped_to.load(Ordering::Relaxed)))
    }

    /// Returns whether `deadline` has come, and skips to it if it is only the minimum delay away.
    pub(crate) fn reach(&self, deadline: Time, suspended: Duration) -> bool {
        let reading = self.read(suspended);
        let now = reading.max(Time(self.skipped_to.load(Ordering::Relaxed)));
        let is_due = deadline <= (now + MIN_TIMER_DELAY).min(reading + MAX_LEAD);
        if is_due {
            self.skipped_to.fetch_max(deadline.0, Ordering::Relaxed);
        }
        is_due
    }

    fn read(&self, suspended: Duration) -> Time {
        Time::ZERO + self.epoch.elapsed() + self.missed(suspended)
    }

    /// Converts a time to tokio's clock, given a reading of [`suspended`](Clock::suspended).
    pub(crate) fn instant_with(&self, time: Time, suspended: Duration) -> Instant {
        self.epoch + (time - self.missed(suspended)).since(Time::ZERO)
    }

    /// Returns how much of the suspended time tokio's clock lacks.
    fn missed(&self, suspended: Duration) -> Duration {
        if self.platform.suspend_stops_clock() { suspended } else { Duration::ZERO }
    }
}

/// Measures the operating system's suspends, as the lead of its boot clock over its monotonic
/// clock.
///
/// The two cannot be read at once. The boot clock is read last at the start and first afterwards,
/// so that a delay between two readings can only understate the lead.
pub(super) struct SuspendMeter {
    monotonic_start: std::time::Instant,
    boot_start: Option<Duration>,
    /// The greatest lead so far, in milliseconds.
    lead: AtomicU64,
}

impl SuspendMeter {
    pub(super) fn start() -> SuspendMeter {
        let monotonic_start = std::time::Instant::now();
        SuspendMeter { monotonic_start, boot_start: boot_time(), lead: AtomicU64::new(0) }
    }

    /// Returns the suspended time since the start, which never decreases.
    pub(super) fn read(&self) -> Duration {
        let boot = boot_time()
            .zip(self.boot_start)
            .map_or(Duration::ZERO, |(now, start)| now.saturating_sub(start));
        self.record(boot.saturating_sub(self.monotonic_start.elapsed()))
    }

    fn record(&self, lead: Duration) -> Duration {
        let lead = lead.as_millis() as u64;
        Duration::from_millis(self.lead.fetch_max(lead, Ordering::Relaxed).max(lead))
    }
}

/// Reads the clock that has the rate of [`std::time::Instant`], but also runs during a suspend.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "macos"))]
fn boot_time() -> Option<Duration> {
    #[cfg(target_os = "macos")]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_RAW;
    #[cfg(not(target_os = "macos"))]
    const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
    nix::time::ClockId::from_raw(CLOCK).now().ok().map(Duration::from)
}

/// Other systems rely on [`std::time::Instant`] alone. On Windows, it includes suspends.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos")))]
fn boot_time() -> Option<Duration> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::disk::DataDirectory;
    use crate::runtime::platform::{self, BoxFuture};
    use crate::runtime::resolve::Lookup;
    use crate::runtime::transport::Transport;
    use crate::testkit::for_each_seed;
    use crate::{Node, StartError};
    use bruit_proto::Wall;
    use std::future::poll_fn;
    use std::io;
    use std::path::PathBuf;
    use tokio::task::AbortHandle;

    /// A simulated machine whose suspends take no time on tokio's clock.
    struct Laptop {
        machine: Arc<dyn Platform>,
        suspended_seconds: AtomicU64,
    }

    impl Platform for Laptop {
        fn bind(&self, address: &str) -> BoxFuture<Result<Box<dyn Transport>, StartError>> {
            self.machine.bind(address)
        }
        fn lookup(&self, seed: String, deadline: Instant) -> BoxFuture<Lookup> {
            self.machine.lookup(seed, deadline)
        }
        fn lock(&self, path: PathBuf) -> io::Result<Arc<dyn DataDirectory>> {
            self.machine.lock(path)
        }
        fn entropy(&self) -> io::Result<u64> {
            self.machine.entropy()
        }
        fn wall_clock(&self) -> Wall {
            Wall(self.machine.wall_clock().0 + self.suspended_time().as_millis() as u64)
        }
        fn suspended_time(&self) -> Duration {
            Duration::from_secs(self.suspended_seconds.load(Ordering::Relaxed))
        }
        fn spawn(&self, task: BoxFuture<()>) -> AbortHandle {
            self.machine.spawn(task)
        }
        fn has_threads(&self) -> bool {
            false
        }
    }

    #[test]
    fn suspend_ages_events_and_delays_no_later_timer() {
        for_each_seed(0..1, async |network| {
            let machine = network.host("a").run(async { platform::current() }).await;
            let laptop = Arc::new(Laptop { machine, suspended_seconds: AtomicU64::new(500) });
            let mut start = Box::pin(async { Node::bind("0.0.0.0:7946").name("a").start().await });
            let node = poll_fn(|cx| platform::enter(laptop.clone(), || start.as_mut().poll(cx)))
                .await
                .unwrap();
            laptop.suspended_seconds.fetch_add(100, Ordering::Relaxed);
            let woken_at = Instant::now();
            node.wait_for_cluster(Duration::from_secs(10)).await.unwrap();
            assert!(woken_at.elapsed() < Duration::from_secs(10));
            assert_eq!(node.now().since(Time::ZERO).as_secs() / 10, 10);

            node.event("deploy", "").await.unwrap();
            laptop.suspended_seconds.fetch_add(7_200, Ordering::Relaxed);
            assert_eq!(node.recent_events().await.unwrap().events[0].age.as_secs(), 7_200);
        });
    }

    #[test]
    fn running_machine_has_no_suspended_time() {
        let meter = SuspendMeter::start();
        assert!((0..10_000).all(|_| meter.read().is_zero()));
    }

    #[test]
    fn delayed_reading_does_not_set_the_clock_back() {
        let meter = SuspendMeter::start();
        let hour = Duration::from_secs(3_600);
        assert_eq!(meter.record(hour), hour);
        assert_eq!(meter.record(hour - Duration::from_millis(30)), hour);
        assert_eq!(meter.record(2 * hour), 2 * hour);
    }
}
