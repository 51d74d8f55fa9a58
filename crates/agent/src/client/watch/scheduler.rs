//! Decides when the command of a watch runs, and with which snapshot.

use super::Snapshot;
use std::future::pending;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Continuous changes delay a run by at most this many debounce intervals.
const MAX_DEBOUNCE_INTERVALS: u32 = 10;
/// The delay before the first retry. It doubles with each further failure, up to the maximum.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Scheduler {
    /// The latest snapshot, or `None` while there is no reliable one.
    snapshots: watch::Receiver<Option<Snapshot>>,
    debounce: Duration,
    last: Option<Run>,
}

/// The last run of the command.
struct Run {
    snapshot: Snapshot,
    /// If the run failed: when it ended, and the delay until it is retried.
    retry: Option<(Instant, Duration)>,
}

impl Scheduler {
    pub(super) fn new(
        snapshots: watch::Receiver<Option<Snapshot>>,
        debounce: Duration,
    ) -> Scheduler {
        Scheduler { snapshots, debounce, last: None }
    }

    /// Waits until the command should run, and returns its input.
    pub(super) async fn next(&mut self) -> Snapshot {
        // Since when there has been a snapshot that the command has not seen.
        let mut pending_since = None;
        loop {
            let latest = self.snapshots.borrow_and_update().clone();
            let last = self.last.as_ref().filter(|last| Some(&last.snapshot) == latest.as_ref());
            let delay = match (&latest, last) {
                (None, _) | (_, Some(Run { retry: None, .. })) => {
                    pending_since = None;
                    self.changed().await;
                    continue;
                }
                (_, Some(Run { retry: Some((ended, delay)), .. })) => {
                    delay.saturating_sub(ended.elapsed())
                }
                // A new snapshot does not wait for the retry of an old one, because it may be what
                // fixes the failure.
                (Some(_), None) => {
                    let waited = pending_since.get_or_insert_with(Instant::now).elapsed();
                    self.debounce.min(
                        self.debounce.saturating_mul(MAX_DEBOUNCE_INTERVALS).saturating_sub(waited),
                    )
                }
            };
            if let (Err(_), Some(snapshot)) = (timeout(delay, self.changed()).await, latest) {
                return snapshot;
            }
        }
    }

    async fn changed(&mut self) {
        if self.snapshots.changed().await.is_err() {
            pending().await
        }
    }

    pub(super) fn succeeded(&mut self, snapshot: Snapshot) {
        self.last = Some(Run { snapshot, retry: None });
    }

    /// Records a failed run, and returns the delay until its retry.
    pub(super) fn failed(&mut self, snapshot: Snapshot) -> Duration {
        let previous = self.last.as_ref().and_then(|last| last.retry);
        let delay =
            previous.map_or(FIRST_RETRY_DELAY, |(_, delay)| (delay * 2).min(MAX_RETRY_DELAY));
        self.last = Some(Run { snapshot, retry: Some((Instant::now(), delay)) });
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, sleep_until};

    /// Publishes `changes` as (millisecond, snapshot) in virtual time, and checks the runs of the
    /// first 200 s, in the same form. An empty snapshot stands for none. A run takes 100 ms, and
    /// fails if its snapshot is "bad".
    #[track_caller]
    fn check(changes: &[(u64, &str)], expected: &[(u64, &str)]) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        let (sender, snapshots) = watch::channel(None);
        let mut scheduler = Scheduler::new(snapshots, Duration::from_millis(200));
        let mut runs = Vec::new();
        runtime.block_on(async {
            let start = Instant::now();
            let publish = async {
                for (at, text) in changes {
                    sleep_until(start + Duration::from_millis(*at)).await;
                    sender.send_replace((!text.is_empty()).then(|| text.as_bytes().into()));
                }
            };
            let run = async {
                loop {
                    let snapshot = scheduler.next().await;
                    runs.push((
                        start.elapsed().as_millis() as u64,
                        String::from_utf8(snapshot.to_vec()).unwrap(),
                    ));
                    sleep(Duration::from_millis(100)).await;
                    if *snapshot == *b"bad" {
                        _ = scheduler.failed(snapshot)
                    } else {
                        scheduler.succeeded(snapshot)
                    }
                }
            };
            _ = timeout(Duration::from_secs(200), async { tokio::join!(publish, run) }).await;
        });
        assert_eq!(
            runs.iter().map(|(at, text)| (*at, text.as_str())).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn a_burst_of_changes_causes_one_run() {
        check(&[(0, "a"), (1000, "b"), (1100, "c"), (1250, "d")], &[(200, "a"), (1450, "d")]);
    }

    #[test]
    fn an_outage_or_a_reverted_change_causes_no_run() {
        check(
            &[(0, "a"), (1000, ""), (5000, "a"), (6000, "b"), (6100, "a"), (7000, "c"), (7100, "")],
            &[(200, "a")],
        );
    }

    #[test]
    fn a_change_during_a_run_causes_another() {
        check(&[(0, "a"), (250, "b")], &[(200, "a"), (500, "b")]);
    }

    #[test]
    fn continuous_changes_do_not_postpone_a_run_forever() {
        let texts: Vec<String> = (0..20).map(|i| i.to_string()).collect();
        let changes: Vec<_> = (0..).step_by(150).zip(texts.iter().map(String::as_str)).collect();
        check(&changes, &[(2000, "13"), (3050, "19")]);
    }

    #[test]
    fn a_failed_run_is_retried_with_bounded_backoff() {
        let times = [200, 1300, 3400, 7500, 15_600, 31_700, 63_800, 123_900, 184_000];
        check(&[(0, "bad")], &times.map(|at| (at, "bad")));
    }

    /// A failed run may have been applied in part, so the snapshot before it is no longer in
    /// effect.
    #[test]
    fn the_previous_snapshot_is_run_again_after_a_failure() {
        check(&[(0, "a"), (1000, "bad"), (1500, "a")], &[(200, "a"), (1200, "bad"), (1700, "a")]);
    }

    #[test]
    fn retries_pause_while_there_is_no_snapshot() {
        check(
            &[(0, "bad"), (500, ""), (9000, "bad"), (9500, "a")],
            &[(200, "bad"), (9000, "bad"), (9700, "a")],
        );
    }
}
