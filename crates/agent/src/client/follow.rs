//! How `watch`, `handle`, `monitor` and `wait` stay with one agent through its restarts.

use super::http::{EventStream, Socket};
use super::{Failure, Request, find};
use crate::exit;
use bruit_api::process::Info;
use serde::de::DeserializeOwned;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two attempts to reach the agent. It is short, because queries find no handler
/// in the meantime.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies a process of an agent by its process id and start time.
pub(super) type ProcessId = (u32, u64);

/// The agent that a command has found first. Agents that start later on this machine do not change
/// the choice.
pub(super) struct Followed {
    /// The agent that the user has named, if any.
    which: Option<String>,
    /// Its socket path or address, once it has accepted a connection.
    endpoint: OnceLock<String>,
    /// Its name, once it has described itself.
    name: OnceLock<String>,
}

impl Followed {
    pub(super) fn new(which: Option<&str>) -> Followed {
        Followed {
            which: which.map(str::to_owned),
            endpoint: OnceLock::new(),
            name: OnceLock::new(),
        }
    }

    /// Returns the socket path or address, or an empty string before the first connection.
    pub(super) fn endpoint(&self) -> &str {
        self.endpoint.get().map_or("", String::as_str)
    }

    /// Opens a new connection.
    pub(super) async fn socket(&self) -> Result<Socket, Failure> {
        let socket =
            find::agent(self.endpoint.get().or(self.which.as_ref()).map(String::as_str)).await?;
        self.endpoint.get_or_init(|| socket.endpoint().to_owned());
        Ok(socket)
    }

    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<T, Failure> {
        self.socket().await?.request(request).await?.decode()
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.request(&Request::get(path)).await
    }

    /// Opens a stream, from now on or after the record with this id.
    pub(super) async fn stream(
        &self,
        path: &str,
        after: Option<&str>,
    ) -> Result<EventStream, Failure> {
        self.socket().await?.stream(path, after).await
    }

    /// Opens the event stream with replays, for a reader that records the events that it has seen.
    pub(super) async fn replay_stream(&self, after: Option<&str>) -> Result<EventStream, Failure> {
        self.stream("/v1/stream?replay=true", after).await
    }

    /// Returns the agent's description. Fails with [`exit::CONFLICT`] if another agent has taken
    /// its place.
    pub(super) async fn recognise(&self) -> Result<Info, Failure> {
        let info: Info = self.get("/v1/info").await?;
        let name = self.name.get_or_init(|| info.name.clone());
        if *name != info.name {
            let text = format!(
                "the agent {:?} has taken the place of {name:?} at {}",
                info.name,
                self.endpoint()
            );
            return Err(Failure::new(exit::CONFLICT, text));
        }
        Ok(info)
    }

    /// Returns the agent's current process.
    pub(super) async fn process(&self) -> Result<ProcessId, Failure> {
        self.recognise().await.map(|info| process_of(&info))
    }
}

pub(super) fn process_of(info: &Info) -> ProcessId {
    (info.pid, info.started_ms)
}

/// Returns whether a failure only means that the agent is not there at the moment.
pub(super) fn is_absent(failure: &Failure) -> bool {
    !failure.is_permanent && [exit::UNREACHABLE, exit::TIMEOUT].contains(&failure.code)
}

/// Returns whether a failure of an agent that has worked before may pass by itself. A starting
/// agent denies access until it has set the mode of its socket.
pub(super) fn is_transient(failure: &Failure) -> bool {
    is_absent(failure)
        || (!failure.is_permanent && [exit::FAILED, exit::DENIED].contains(&failure.code))
}

/// Like [`is_transient`], for a request that has never succeeded. A denial is then a mistake of the
/// user.
pub(super) fn is_transient_at_first(failure: &Failure) -> bool {
    is_transient(failure) && failure.code != exit::DENIED
}

/// Repeats `attempt` while it fails in a way that `should_retry` accepts. Each new problem is
/// passed to `log`.
pub(super) async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    attempt: impl Fn() -> F,
    should_retry: fn(&Failure) -> bool,
    log: impl Fn(&str),
) -> Result<T, Failure> {
    let mut logged = String::new();
    loop {
        match attempt().await {
            Err(failure) if should_retry(&failure) => {
                if failure.text != logged {
                    log(&failure.text);
                    logged = failure.text;
                }
            }
            outcome => return outcome,
        }
        sleep(RETRY_INTERVAL).await;
    }
}
