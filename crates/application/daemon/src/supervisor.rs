//! Notifies the service manager as sd_notify(3) describes, if `NOTIFY_SOCKET` is set. A slow
//! manager does not block the agent.

use super::health::Health;
use super::outbox::Outbox;
use crate::agent::{Agent, Phase};
use bruit_dashboard::census;
use sd_notify::NotifyState;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::interval;
use tracing::warn;

/// The interval between status updates, unless the watchdog requires a shorter one.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);

/// The queue of notifications, if there is a service manager.
static MANAGER: LazyLock<Option<Outbox>> = LazyLock::new(|| {
    std::env::var_os("NOTIFY_SOCKET")?;
    let on_gap = |messages| {
        warn!(
            target: "bruit::agent::supervisor",
            messages,
            "the service manager did not read its notifications"
        )
    };
    Outbox::start("bruit-notify", send, on_gap).inspect_err(log_failure).ok()
});

fn send(states: &[u8]) -> io::Result<()> {
    let address = socket_address(&std::env::var_os("NOTIFY_SOCKET").unwrap_or_default());
    let sent = address.and_then(|address| {
        UnixDatagram::unbound()?.send_to_addr(&[states, b"\n"].concat(), &address)
    });
    sent.map(drop).inspect_err(log_failure)
}

/// A name that begins with `@` is in the abstract namespace, which the `sd-send` crate does not
/// support.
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

pub(super) fn notify(states: &[NotifyState<'_>]) {
    if let Some(manager) = &*MANAGER {
        manager
            .put(states.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").as_bytes());
    }
}

/// Sends the queued notifications before the process exits.
pub(super) fn finish() {
    if let Some(manager) = &*MANAGER {
        manager.finish();
    }
}

/// Announces a reload. The service manager ignores the announcement unless it has a timestamp.
pub(super) fn notify_reloading() {
    if let Ok(since) = NotifyState::monotonic_usec_now() {
        notify(&[NotifyState::Reloading, since]);
    }
}

/// Periodically reports the member counts and readiness, and feeds the watchdog. Each report
/// queries the node's task, so if that task stalls, the notifications stop and the service manager
/// intervenes.
pub(super) async fn report_status(agent: Arc<Agent>) {
    if MANAGER.is_none() {
        return;
    }
    let watchdog = sd_notify::watchdog_enabled();
    let mut ticker =
        interval(watchdog.map_or(STATUS_INTERVAL, |within| (within / 3).min(STATUS_INTERVAL)));
    loop {
        ticker.tick().await;
        let Ok(counts) = agent.node.handle().inspect(census).await else { return };
        if *agent.phase.borrow() != Phase::Running {
            // A graceful leave has its own timeout.
            return;
        }
        let census = counts
            .by_status()
            .into_iter()
            .filter(|x| x.1 > 0)
            .map(|(status, n)| format!("{n} {status}"));
        let mut status = census.collect::<Vec<_>>().join(", ");
        let Ok(health) = Health::of(&agent).await else { return };
        if !health.ready {
            let failed = health.problems().map(|(check, _)| check);
            status = format!(
                "{status}; not ready, failed checks: {}",
                failed.collect::<Vec<_>>().join(", ")
            );
        }
        notify(&[NotifyState::Status(&status)]);
        if watchdog.is_some() {
            notify(&[NotifyState::Watchdog]);
        }
    }
}
