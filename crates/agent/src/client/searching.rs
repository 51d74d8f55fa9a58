//! Explains the results of an agent that has not found its cluster. Such an agent marks its
//! responses, so only it is asked for the cause.

use super::print::sanitize;
use super::{Failure, HEALTH_PATH, Request, find};
use bruit_api::health::{Health, HealthCheck, SEARCHING_HEADER};
use hyper::HeaderMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// How long a command may run before it explains the wait.
const QUIET_TIME: Duration = Duration::from_secs(3);

static IS_SEARCHING: AtomicBool = AtomicBool::new(false);

/// Records whether a response has the mark.
pub(super) fn record(headers: &HeaderMap) {
    IS_SEARCHING.store(headers.contains_key(SEARCHING_HEADER), Ordering::Relaxed);
}

/// Returns whether the agent was searching for its cluster when it last responded.
pub(super) fn is_searching() -> bool {
    IS_SEARCHING.load(Ordering::Relaxed)
}

/// Runs `command`, and warns once if the agent has no cluster: after [`QUIET_TIME`], or else at the
/// end, unless the command's error has the cause.
pub(super) async fn explain(
    agent: Option<&str>,
    command: impl Future<Output = Result<ExitCode, Failure>>,
) -> Result<ExitCode, Failure> {
    let mut command = Box::pin(command);
    let delayed_cause = async {
        sleep(QUIET_TIME).await;
        cause(agent).await
    };
    let result = tokio::select! {
        result = &mut command => result,
        Some(cause) = delayed_cause => {
            warn(&cause);
            return command.await;
        }
    };
    if let Some(cause) = cause(agent).await
        && !result.as_ref().is_err_and(|failure| failure.text.contains(&cause))
    {
        warn(&cause);
    }
    result
}

async fn cause(agent: Option<&str>) -> Option<String> {
    if !is_searching() {
        return None;
    }
    let reply = find::agent(agent).await.ok()?.request(&Request::get(HEALTH_PATH)).await.ok()?;
    reply.decode::<Health>().ok()?.problems.remove(HealthCheck::Joined.name())
}

fn warn(cause: &str) {
    eprintln!("bruit: warning: {}", sanitize(cause));
}
