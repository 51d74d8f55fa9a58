//! Runs independent simulations in parallel. Each thread builds its own world, so parallelism
//! cannot affect a run.

use std::any::Any;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;

/// Calls `run` for every number on `threads` threads, and returns the completed results, sorted by
/// number.
///
/// `done` is called as each run finishes. If it returns `false`, no further runs are started.
pub fn each<T: Send + 'static>(
    numbers: Range<u64>,
    threads: usize,
    run: impl Fn(u64) -> T + Sync,
    mut done: impl FnMut(u64, &T) -> bool,
) -> Vec<(u64, T)> {
    let mut results = Vec::new();
    on_threads(numbers, threads, &|number| Box::new(run(number)), &mut |number, result| {
        let result: T = *result.downcast().expect("the result has the type that `run` returns");
        let proceed = done(number, &result);
        results.insert(results.partition_point(|(before, _)| *before < number), (number, result));
        proceed
    });
    results
}

/// A type-erased result, so that the thread and channel code is compiled once rather than for each
/// study.
type Erased = Box<dyn Any + Send>;

#[expect(
    clippy::disallowed_methods,
    reason = "runs share no state, and each depends only on its seed"
)]
fn on_threads(
    numbers: Range<u64>,
    threads: usize,
    run: &(dyn Fn(u64) -> Erased + Sync),
    done: &mut dyn FnMut(u64, Erased) -> bool,
) {
    let next = AtomicU64::new(numbers.start);
    std::thread::scope(|scope| {
        let (sender, receiver) = sync_channel(0);
        for _ in 0..threads.max(1) {
            let sender = sender.clone();
            let next = &next;
            let mut claimed = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
                .take_while(|n| *n < numbers.end);
            scope.spawn(move || claimed.all(|number| sender.send((number, run(number))).is_ok()));
        }
        drop(sender);
        for (number, result) in receiver {
            if !done(number, result) {
                next.store(numbers.end, Ordering::Relaxed);
            }
        }
    });
}

/// Calls `run` for all items in parallel, each on its own thread.
#[expect(
    clippy::disallowed_methods,
    reason = "the shards of a simulation synchronise at the end of each bucket"
)]
pub(crate) fn in_parallel<T: Send>(items: impl IntoIterator<Item = T>, run: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        let run = &run;
        for item in items {
            scope.spawn(move || run(item));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_sorted_for_any_thread_count() {
        let one = each(3..40, 1, |n| n * n, |_, _| true);
        assert_eq!(one, each(3..40, 3, |n| n * n, |_, _| true));
        assert_eq!(one.len(), 37);
    }

    #[test]
    fn stops_when_done_returns_false() {
        assert!(each(0..1_000_000, 2, |n| n, |n, _| n < 10).len() < 20);
    }
}
