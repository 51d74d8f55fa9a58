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
        let node = poll_fn(|cx| platform::enter(laptop.clone(), || start.as_mut().poll(cx))).await.unwrap();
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
