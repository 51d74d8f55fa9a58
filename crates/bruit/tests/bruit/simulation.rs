//! Runs tests in virtual time, where neither the speed of the machine nor a stall affects them.
//!
//! A test belongs here unless its subject is a real socket, disk, resolver or thread. Each feature
//! also has a test on real sockets, which only waits for conditions.

use bruit::testkit::for_each_seed;
use std::pin::Pin;

type Test<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

/// Runs a test whose nodes share one simulated host. `BRUIT_SEED` selects another seed.
pub(crate) fn in_simulation(test: impl AsyncFn()) {
    run(&|| Box::pin(test()));
}

/// Takes a trait object, so that the runtime is compiled once for all tests.
fn run<'a>(test: &dyn Fn() -> Test<'a>) {
    for_each_seed([1], async |network| network.host("host").run(test()).await);
}
