//! Notifies the service manager as sd_notify(3) describes, if `NOTIFY_SOCKET` is set. A slow manager does not block the agent.

use super::health::Health;
use super::outbox::Outbox;
use crate::agent::{Agent, Phase};
use bruit_observer::census;
use sd_notify::NotifyState;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::interval;
use tracing::warn;

/// How often the status line is renewed when no watchdog asks for more.
const STATUS: Duration = Duration::from_secs(10);

/// The queue of notifications, if there is a service manager.
static MANAGER: LazyLock<Option<Outbox>> = LazyLock::new(|| {
    std::env::var_os("NOTIFY_SOCKET")?;
    let missed =
        |messages| warn!(target: "bruit::agent::supervisor", messages, "the service manager did not read its notifications");
    Outbox::start("bruit-notify", notify, missed).inspect_err(log_failure).ok()
});

fn notify(states: &[u8]) -> io::Result<()> {
    let address = socket_address(&std::env::var_os("NOTIFY_SOCKET").unwrap_or_default());
    let sent = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(&[states, b"\n"].concat(), &address));
    sent.map(drop).inspect_err(log_failure)
}

/// A name that begins with `@` is in the abstract namespace, which the `sd-notify` crate does not support.
fn socket_address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

fn log_failure(error: &io::Error) {
    warn!(target: "bruit::agent::supervisor", %error, "cannot notify the service manager");
}

pub(super) fn tell(states: &[NotifyState<'_>]) {
    if let Some(manager) = &*MANAGER {
        manager.put(states.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").as_bytes());
    }
}

/// Sends the queued notifications before the process exits.
pub(super) fn finish() {
    if let Some(manager) = &*MANAGER {
        manager.finish();
    }
}

/// Announces a reload. The service manager ignores the announcement unless it has a timestamp.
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
