//! The task that runs one check and keeps its state.

use super::LOG;
use super::check::{Kind, Probe};
use super::check_state::{CheckState, Now, Verdict};
use super::probe;
use super::target::{Reach, Target};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{info, warn};

/// What the checks of an agent and the agent tell each other.
#[derive(Default)]
pub(super) struct Signals {
    /// An instance must be published again.
    pub(super) unpublished: Notify,
    /// The saved file must be written again.
    pub(super) unsaved: Notify,
    /// The time at which a failing instance is removed may have changed.
    pub(super) rescheduled: Notify,
    /// Whether the agent has answered with the cluster's services since its start.
    pub(super) has_synced: watch::Sender<bool>,
    pub(super) passed: AtomicU64,
    pub(super) failed: AtomicU64,
}

impl Signals {
    pub(super) fn count(&self, has_passed: bool) {
        if has_passed { &self.passed } else { &self.failed }.fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) fn now() -> Now {
    Now { instant: Instant::now(), unix_ms: bruit_observer::unix_ms(SystemTime::now()) }
}

/// A running check. Dropping it stops the check.
pub(super) struct Monitor {
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    /// The id of the instance.
    service: String,
    /// When the check began to fail, or was started if it is a TTL check that has never passed.
    failing_since: Mutex<Option<Instant>>,
    state: watch::Sender<CheckState>,
    signals: Arc<Signals>,
}

impl Monitor {
    /// Starts a check. A probe runs at once.
    pub(super) fn start(
        service: &str,
        kind: &Kind,
        reach: Reach,
        state: CheckState,
        signals: &Arc<Signals>,
    ) -> Monitor {
        let shared = Arc::new(Shared {
            service: service.into(),
            failing_since: Mutex::new(
                (state.verdict.is_err() && matches!(kind, Kind::Ttl(_))).then(Instant::now),
            ),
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

    pub(super) fn failing_since(&self) -> Option<Instant> {
        *self.shared.failing_since.lock().unwrap_or_else(PoisonError::into_inner)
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
    fn update(&self, change: impl FnOnce(&mut CheckState)) {
        self.state.send_modify(|state| {
            let before = state.clone();
            change(state);
            match &state.verdict {
                verdict if *verdict == before.verdict => {}
                Ok(()) => info!(target: LOG, service = self.service, "the check passes"),
                Err(reason) => {
                    warn!(target: LOG, service = self.service, reason, "the check fails")
                }
            }
            if (state.verdict.is_ok(), state.has_result)
                != (before.verdict.is_ok(), before.has_result)
            {
                *self.failing_since.lock().unwrap_or_else(PoisonError::into_inner) =
                    state.verdict.is_err().then(Instant::now);
            }
            if (&state.verdict, state.is_settled()) != (&before.verdict, before.is_settled()) {
                self.signals.unpublished.notify_one();
            }
            if (state.expiry_ms, state.verdict.is_ok())
                != (before.expiry_ms, before.verdict.is_ok())
            {
                self.signals.unsaved.notify_one();
            }
        });
    }

    /// Runs one probe at a time. One that takes longer than the interval delays the next.
    ///
    /// A server's health may depend on its agent, as Spring's does. So a probe that fails before
    /// the agent has synced is repeated then.
    async fn run_probes(self: Arc<Self>, probe: Probe, reach: Reach) {
        let mut target = Target::new(&probe.host, probe.port, reach);
        let mut has_synced = self.signals.has_synced.subscribe();
        loop {
            let next = Instant::now() + probe.interval;
            let is_early = !*has_synced.borrow_and_update();
            let record = |result: Verdict| {
                self.signals.count(result.is_ok());
                self.update(|state| {
                    state.is_provisional = is_early && result.is_err();
                    state.record(result, probe.thresholds);
                });
            };
            probe::run(&probe, &mut target, record).await;
            if self.state.borrow().is_provisional {
                _ = timeout_at(next, has_synced.changed()).await;
            } else {
                sleep_until(next).await;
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
