//! A check that an instance or the node has, with its task.

use super::check::{Check, Kind, Probe, Protocol};
use super::check_state::{CheckState, Verdict};
use super::monitor::{Monitor, Signals, Subject, now};
use super::output::truncate;
use super::saved::{SavedCheck, SavedResult};
use super::target::Reach;
use bruit_api::check::{CheckKind, LocalCheck};
use std::sync::Arc;
use std::time::Duration;

pub(super) const REPORTED_WARNING: &str = "reported with a warning";

/// Where an instance or a check is defined.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Source {
    Settings,
    Api,
}

/// A check and its place on the agent.
#[derive(Clone)]
pub(super) struct Placed {
    pub(super) id: String,
    /// The id of the instance, unless it is a check of the node.
    pub(super) instance: Option<String>,
    pub(super) source: Source,
    pub(super) check: Arc<Check>,
}

/// Clones share the task, which runs until the last one is dropped.
#[derive(Clone)]
pub(super) struct Running {
    pub(super) placed: Placed,
    pub(super) monitor: Arc<Monitor>,
}

/// Starts the checks of an agent.
#[derive(Clone)]
pub(super) struct Runner {
    pub(super) signals: Arc<Signals>,
    /// What registered checks may reach.
    pub(super) api_reach: Reach,
}

impl Placed {
    /// Places a check that was validated [with its id](Check::with_id).
    pub(super) fn separate(check: Check, instance: Option<String>, source: Source) -> Placed {
        Placed {
            id: check.given.id.clone().unwrap_or_default(),
            instance,
            source,
            check: Arc::new(check),
        }
    }
}

impl Runner {
    fn start(&self, placed: Placed, state: CheckState) -> Running {
        let subject = Subject {
            service: placed.instance.clone(),
            check: placed.id.clone(),
            target: placed.check.probe().map(Probe::target),
        };
        let reach =
            if placed.source == Source::Api { self.api_reach.clone() } else { Reach::Anywhere };
        let monitor = Monitor::start(subject, &placed.check.kind, reach, state, &self.signals);
        Running { placed, monitor: Arc::new(monitor) }
    }

    /// Starts a check with its initial status, or with the status and output of the one that it
    /// replaces. If that one is the same, it keeps running.
    pub(super) fn replace(&self, placed: Placed, old: Option<&Running>) -> Running {
        let mut state = match old {
            Some(old) if old.can_continue_as(&placed) => {
                if old.placed.id != placed.id {
                    // A task logs the id with which it was started.
                    return self.start(placed, old.monitor.state().clone());
                }
                return Running { placed, monitor: Arc::clone(&old.monitor) };
            }
            Some(old) => {
                let mut state = CheckState::with_verdict(old.verdict());
                state.output = Arc::clone(&old.monitor.state().output);
                state
            }
            None => {
                placed.check.initial_verdict().map(CheckState::with_verdict).unwrap_or_default()
            }
        };
        if let Some(ttl) = placed.check.ttl() {
            state.report(state.verdict.clone(), ttl, now());
        }
        self.start(placed, state)
    }

    /// Starts a check with a saved result. Without one, it is failing.
    pub(super) fn restore(&self, placed: Placed, saved: Option<SavedResult>) -> Running {
        let SavedResult { warning, expiry_ms } = saved.unwrap_or_default();
        let verdict =
            if warning { Verdict::Warning(REPORTED_WARNING.into()) } else { Verdict::Passing };
        let mut state = match (placed.check.ttl(), expiry_ms) {
            (Some(ttl), Some(expiry_ms)) => CheckState::restored(verdict, expiry_ms, ttl, now()),
            (None, None) if saved.is_some() => CheckState::with_verdict(verdict),
            _ => CheckState::default(),
        };
        // The output is not saved, and the next report may be far off.
        if placed.check.ttl().is_some() {
            state.output = state.verdict.reason().unwrap_or_default().into();
        }
        self.start(placed, state)
    }
}

impl Running {
    pub(super) fn can_continue_as(&self, new: &Placed) -> bool {
        let old = &self.placed;
        old.instance == new.instance && old.source == new.source && old.check.kind == new.check.kind
    }

    pub(super) fn is_probe(&self) -> bool {
        self.placed.check.probe().is_some()
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.monitor.state().verdict.clone()
    }

    /// Starts the TTL again, if the check has one.
    pub(super) fn renew(&self) {
        if let Some(ttl) = self.placed.check.ttl() {
            self.monitor.update(|state| state.report(state.verdict.clone(), ttl, now()));
        }
    }

    pub(super) fn saved_result(&self) -> Option<SavedResult> {
        let state = self.monitor.state();
        let warning = matches!(state.verdict, Verdict::Warning(_));
        (!state.verdict.is_failing()).then_some(SavedResult { warning, expiry_ms: state.expiry_ms })
    }

    pub(super) fn saved(&self) -> SavedCheck {
        let Placed { id, source, check, .. } = &self.placed;
        SavedCheck {
            id: id.clone(),
            check: (*source == Source::Api).then(|| check.given.clone()),
            result: self.saved_result(),
        }
    }

    pub(super) fn describe(&self) -> LocalCheck {
        let Placed { id, instance, check, .. } = &self.placed;
        let millis = |time: Duration| time.as_millis() as u64;
        let state = self.monitor.state();
        LocalCheck {
            id: id.clone(),
            instance: instance.clone(),
            name: check.given.name.clone(),
            notes: check.given.notes.clone(),
            kind: match &check.kind {
                Kind::Ttl(_) => CheckKind::Ttl,
                Kind::Probe(probe) => match probe.protocol {
                    Protocol::Http(_) => CheckKind::Http,
                    Protocol::Grpc { .. } => CheckKind::Grpc,
                    Protocol::Tcp(_) => CheckKind::Tcp,
                },
            },
            target: check.probe().map(Probe::target),
            interval_ms: check.probe().map(|probe| millis(probe.interval)),
            timeout_ms: check.probe().map(|probe| millis(probe.timeout)),
            ttl_ms: check.given.ttl_ms,
            status: state.verdict.status(),
            reason: state.verdict.reason().map(Into::into),
            output: truncate(&state.output, check.given.output_limit()).into(),
            changed_at_ms: self.monitor.times().changed_at_ms,
        }
    }
}
