//! What the service manager is told: `sd_notify`, where it asked for it, nothing elsewhere. It may be slow to read.

use super::health::Health;
use super::outbox::Outbox;
use crate::agent::{Agent, Phase};
use bruit_observer::census;
use sd_notify::NotifyState;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::interval;
use tracing::warn;

/// How often the status line is renewed when no watchdog asks for more.
const STATUS: Duration = Duration::from_secs(10);

/// The way to it; none if nobody asked.
static MANAGER: LazyLock<Option<Outbox>> = LazyLock::new(|| {
    std::env::var_os("NOTIFY_SOCKET")?;
    let missed =
        |messages| warn!(target: "bruit::agent::supervisor", messages, "the service manager did not read what it was told");
    Outbox::start("bruit-notify", notify, missed).inspect_err(cannot).ok()
});

fn notify(states: &[u8]) -> io::Result<()> {
    sd_notify::notify(&[NotifyState::Custom(&String::from_utf8_lossy(states))]).inspect_err(cannot)
}

fn cannot(error: &io::Error) {
    warn!(target: "bruit::agent::supervisor", %error, "the service manager cannot be told");
}

pub(super) fn tell(states: &[NotifyState<'_>]) {
    if let Some(manager) = &*MANAGER {
        manager.put(states.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").as_bytes());
    }
}

/// Before the process ends: what it was told is on its way.
pub(super) fn finish() {
    if let Some(manager) = &*MANAGER {
        manager.finish();
    }
}

/// A reload begins; the service manager wants to know since when, or takes it for none.
pub(super) fn tell_reloading() {
    if let Ok(since) = NotifyState::monotonic_usec_now() {
        tell(&[NotifyState::Reloading, since]);
    }
}

/// Tells who is there and whether the agent is ready, and feeds the watchdog. All goes through the node's own task: if that
/// stands still, nobody is told, and the service manager acts.
pub(super) async fn keep(agent: Arc<Agent>) {
    if MANAGER.is_none() {
        return;
    }
    let watchdog = sd_notify::watchdog_enabled();
    let mut turns = interval(watchdog.map_or(STATUS, |within| (within / 3).min(STATUS)));
    loop {
        turns.tick().await;
        let Ok(members) = agent.node.members().await else { return };
        if *agent.phase.borrow() != Phase::Running {
            // A leave has a deadline of its own.
            return;
        }
        let census = census(&members).into_iter().filter(|x| x.1 > 0).map(|(status, n)| format!("{n} {status}"));
        let mut status = census.collect::<Vec<_>>().join(", ");
        let Ok(condition) = Health::of(&agent).await else { return };
        if !condition.ready {
            let failed = condition.problems().map(|(check, _)| check);
            status = format!("{status}; not ready, not {}", failed.collect::<Vec<_>>().join(", not "));
        }
        tell(&[NotifyState::Status(&status)]);
        if watchdog.is_some() {
            tell(&[NotifyState::Watchdog]);
        }
    }
}
