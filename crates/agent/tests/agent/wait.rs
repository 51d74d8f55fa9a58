//! Waiting for a condition without depending on the speed of the machine.

use std::fmt::{Debug, Display};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Far longer than any step takes on a loaded machine. It only turns a hang into a failure.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// The pause between two polls is half of the time waited so far, within these bounds. Most
/// polls start a process, and would otherwise take the processor from the agents that they wait
/// for.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(800);

/// Paces a polling loop and ends it after [`TIMEOUT`].
pub(crate) struct Deadline {
    start: Instant,
}

impl Deadline {
    pub(crate) fn new() -> Deadline {
        Deadline { start: Instant::now() }
    }

    /// Fails with `state` if the time is up.
    #[track_caller]
    pub(crate) fn check(&self, state: impl Display) {
        assert!(self.start.elapsed() < TIMEOUT, "timed out after {TIMEOUT:?}: {state}");
    }

    /// As [`check`](Deadline::check), then pauses until the next poll.
    #[track_caller]
    #[expect(
        clippy::disallowed_methods,
        reason = "a pause between polls, not a guess at how long something takes"
    )]
    pub(crate) fn pause(&self, state: impl Display) {
        self.check(state);
        std::thread::sleep((self.start.elapsed() / 2).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

/// Polls until the condition holds.
#[track_caller]
pub(crate) fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Deadline::new();
    while !condition() {
        deadline.pause(what);
    }
}

/// Calls `probe` until its result satisfies `condition`, and returns that result. A timeout shows
/// the last one.
#[track_caller]
pub(crate) fn poll<T: Debug>(
    what: impl Display,
    mut probe: impl FnMut() -> T,
    condition: impl Fn(&T) -> bool,
) -> T {
    let deadline = Deadline::new();
    loop {
        let result = probe();
        if condition(&result) {
            return result;
        }
        deadline.pause(format_args!("{what}: {result:?}"));
    }
}

/// Sets a flag when it is dropped, so that threads that generate load also stop when the test
/// fails.
pub(crate) struct SetOnDrop<'a>(pub(crate) &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
