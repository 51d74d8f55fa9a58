//! The task that runs one check and keeps its state.

use super::LOG;
use super::check::{Kind, Probe};
use super::check_state::{CheckState, Now, Outcome, Verdict};
use super::probe;
use super::schedule::Schedule;
use super::target::{Reach, Resolver};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

/// The shortest time between two writes that only extend the expiries of TTL checks. Each covers
/// all checks, so 200 of them in a file of 86 kB write about 0.8 GB a day. A saved expiry is at
/// least 30 s ahead of its deadline, so it does not pass during this delay. A crash within it
/// restores the deadline of the previous report, so the check may fail early.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// What the checks of an agent and the agent tell each other.
#[derive(Default)]
pub(super) struct Signals {
    /// An instance must be published again.
    pub(super) unpublished: Notify,
    /// The saved file must be written again.
    pub(super) unsaved: Notify,
    /// A report has extended the expiry of a TTL check.
    renewed: Notify,
    /// The time at which a failing instance is removed may have changed.
    pub(super) rescheduled: Notify,
    /// Whether the agent has answered with the cluster's services since its start.
    pub(super) has_synced: watch::Sender<bool>,
    pub(super) passed: AtomicU64,
    pub(super) failed: AtomicU64,
}

impl Signals {
    /// Requests a write after renewals, at most once in [`RENEWAL_INTERVAL`].
    pub(super) async fn save_renewals(self: Arc<Self>) {
        loop {
            self.renewed.notified().await;
            self.unsaved.notify_one();
            sleep(RENEWAL_INTERVAL).await;
        }
    }

    pub(super) fn count(&self, has_passed: bool) {
        if has_passed { &self.passed } else { &self.failed }.fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) fn now() -> Now {
    Now { instant: Instant::now(), unix_ms: bruit_dashboard::unix_ms(SystemTime::now()) }
}

/// A running check. Dropping it stops the check.
pub(super) struct Monitor {
    shared: Arc<Shared>,
    task: AbortHandle,
}

/// How the log names a check.
pub(super) struct Subject {
    /// The id of the instance, unless it is a check of the node.
    pub(super) service: Option<String>,
    pub(super) check: String,
    pub(super) target: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) struct Times {
    /// When the check began to fail, or was started if it is a TTL check that has never passed.
    pub(super) failing_since: Option<Instant>,
    /// The Unix time of the last change of the status, or else of the start.
    pub(super) changed_at_ms: u64,
}

struct Shared {
    subject: Subject,
    times: Mutex<Times>,
    state: watch::Sender<CheckState>,
    signals: Arc<Signals>,
}

impl Monitor {
    /// Starts a check. A probe runs at once.
    pub(super) fn start(
        subject: Subject,
        kind: &Kind,
        reach: Reach,
        state: CheckState,
        signals: &Arc<Signals>,
    ) -> Monitor {
        let is_judged = state.has_result || matches!(kind, Kind::Ttl(_));
        let shared = Arc::new(Shared {
            subject,
            times: Mutex::new(Times {
                failing_since: (state.verdict.is_failing() && is_judged).then(Instant::now),
                changed_at_ms: now().unix_ms,
            }),
            state: watch::Sender::new(state),
            signals: Arc::clone(signals),
        });
        let task = match kind {
            Kind::Probe(probe) => {
                tokio::spawn(Arc::clone(&shared).run_probes(Probe::clone(probe), reach))
            }
            Kind::Ttl(_) => tokio::spawn(Arc::clone(&shared).enforce_deadline()),
        };
        Monitor { shared, task: task.abort_handle() }
    }

    pub(super) fn times(&self) -> Times {
        *self.shared.times()
    }

    pub(super) fn state(&self) -> watch::Ref<'_, CheckState> {
        self.shared.state.borrow()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut CheckState)) {
        self.shared.update(change);
    }

    /// Waits until a probe has had a result.
    pub(super) async fn first_result(&self) {
        _ = self.shared.state.subscribe().wait_for(|state| state.has_result).await;
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn times(&self) -> MutexGuard<'_, Times> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log(&self, verdict: &Verdict) {
        let Subject { service, check, target: checked } = &self.subject;
        match verdict {
            Verdict::Passing => info!(target: LOG, service, check, "the check passes"),
            Verdict::Warning(reason) => {
                warn!(target: LOG, service, reason, check, checked, "the check has a warning");
            }
            Verdict::Failing(reason) => {
                warn!(target: LOG, service, reason, check, checked, "the check fails");
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut CheckState)) {
        self.state.send_modify(|state| {
            let before = state.clone();
            change(state);
            if state.verdict != before.verdict {
                self.log(&state.verdict);
            }
            let has_new_status = state.verdict.status() != before.verdict.status();
            if has_new_status {
                self.times().changed_at_ms = now().unix_ms;
            }
            if has_new_status || state.has_result != before.has_result {
                self.times().failing_since = state.verdict.is_failing().then(Instant::now);
            }
            if (&state.verdict, state.is_settled()) != (&before.verdict, before.is_settled()) {
                self.signals.unpublished.notify_one();
            }
            if has_new_status || state.expiry_ms.is_some() != before.expiry_ms.is_some() {
                self.signals.unsaved.notify_one();
            } else if state.expiry_ms != before.expiry_ms {
                self.signals.renewed.notify_one();
            }
        });
    }

    /// Runs one probe at a time. One that takes longer than the interval delays the next.
    ///
    /// A server's health may depend on its agent, as Spring's does. So a probe that fails before
    /// the agent has synced is repeated then.
    async fn run_probes(self: Arc<Self>, probe: Probe, reach: Reach) {
        let mut resolver = Resolver::new(reach);
        let mut has_synced = self.signals.has_synced.subscribe();
        let mut schedule = Schedule::default();
        loop {
            let started = Instant::now();
            let mut has_passed = false;
            let is_early = !*has_synced.borrow_and_update();
            let report = |Outcome { verdict, output }| {
                has_passed = !verdict.is_failing();
                self.signals.count(has_passed);
                self.update(|state| {
                    state.is_provisional = is_early && verdict.is_failing();
                    state.output = output.into();
                    state.record(verdict, probe.thresholds);
                });
            };
            // The box keeps the state of a connection out of a task that mostly sleeps.
            Box::pin(probe::run(&probe, &mut resolver, report)).await;
            let pause = schedule.pause(has_passed, probe.interval, started.elapsed());
            if self.state.borrow().is_provisional {
                _ = timeout(pause, has_synced.changed()).await;
            } else {
                sleep(pause).await;
            }
        }
    }

    async fn enforce_deadline(self: Arc<Self>) {
        let mut state = self.state.subscribe();
        loop {
            let deadline = state.borrow_and_update().deadline;
            match deadline {
                Some(deadline) if timeout_at(deadline, state.changed()).await.is_err() => {
                    self.update(|state| state.expire(Instant::now()));
                }
                Some(_) => {}
                None => _ = state.changed().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn the_heartbeats_of_all_checks_share_a_write_and_publish_nothing() {
        const TTL: Duration = Duration::from_secs(30);
        let start = Instant::now();
        let report = |state: &mut CheckState| {
            let now = Now { instant: Instant::now(), unix_ms: start.elapsed().as_millis() as u64 };
            state.report(Verdict::Passing, TTL, now);
        };
        let signals = Arc::new(Signals::default());
        tokio::spawn(Arc::clone(&signals).save_renewals());
        let monitors = Vec::from_iter((0..200).map(|_| {
            let subject = Subject { service: None, check: "ttl".into(), target: None };
            let mut state = CheckState::default();
            report(&mut state);
            Monitor::start(subject, &Kind::Ttl(TTL), Reach::Anywhere, state, &signals)
        }));
        let mut writes = 0;
        // Each check reports every 10 s, for two minutes.
        for monitor in monitors.iter().cycle().take(12 * monitors.len()) {
            sleep(Duration::from_millis(50)).await;
            monitor.update(report);
            writes += u32::from(signals.unsaved.notified().now_or_never().is_some());
        }
        assert!((3..=12).contains(&writes), "{writes}");
        assert!(signals.unpublished.notified().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_that_has_never_passed_is_retried_long_before_its_interval() {
        // A port that is bound, but on which nothing listens.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let tcp = Some(socket.local_addr().unwrap().to_string());
        let given =
            bruit_api::check::Check { tcp, interval_ms: Some(300_000), ..Default::default() };
        let check = super::super::check::Check::new(&given).unwrap();
        let subject = Subject { service: None, check: "tcp".into(), target: None };
        let signals = Arc::new(Signals::default());
        let state = CheckState::default();
        let _monitor = Monitor::start(subject, &check.kind, Reach::Anywhere, state, &signals);
        sleep(Duration::from_secs(60)).await;
        let runs = signals.failed.load(Ordering::Relaxed);
        assert!((4..=7).contains(&runs), "{runs}");
    }
}
