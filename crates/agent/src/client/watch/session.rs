//! Requests to one process of an agent.

use crate::client::http::EventStream;
use crate::client::{AGENT_TOO_OLD, Failure, HEALTH_PATH, Request, find};
use crate::exit;
use bruit_api::health::Health;
use bruit_api::membership::MembershipMode;
use bruit_api::process::Info;
use serde::de::DeserializeOwned;

/// Identifies a process of an agent by its process id and start time.
pub(super) type ProcessId = (u32, u64);

/// A series of requests that must all reach the same process, because one of them establishes that the others can be relied on.
pub(super) struct Session<'a> {
    agent: Option<&'a str>,
    pub(super) process: ProcessId,
}

impl<'a> Session<'a> {
    /// Connects to the agent. The first session records its `name`, and later ones refuse any other agent.
    pub(super) async fn open(agent: Option<&'a str>, name: &mut Option<String>) -> Result<Session<'a>, Failure> {
        let info: Info = get(agent, "/v1/info").await?;
        let expected = name.get_or_insert_with(|| info.name.clone());
        if *expected != info.name {
            return Err(unavailable(format!("the agent {:?} has taken the place of {expected:?}", info.name)));
        }
        if info.membership == MembershipMode::Partial {
            let why =
                "a watch needs full membership: with partial membership, an agent has no member list, store, ring or services";
            return Err(Failure::new(exit::CONFLICT, why));
        }
        if get::<Health>(agent, HEALTH_PATH).await?.synced.is_none() {
            return Err(Failure::new(exit::CONFLICT, AGENT_TOO_OLD));
        }
        Ok(Session { agent, process: (info.pid, info.started_ms) })
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        get(self.agent, path).await
    }

    pub(super) async fn stream(&self, path: &str) -> Result<EventStream, Failure> {
        find::agent(self.agent).await?.stream(path, None).await
    }

    /// Checks that the requests so far have reached the process with which the session began.
    pub(super) async fn verify(&self) -> Result<(), Failure> {
        let info: Info = self.get("/v1/info").await?;
        if (info.pid, info.started_ms) == self.process { Ok(()) } else { Err(unavailable("the agent has restarted")) }
    }
}

async fn get<T: DeserializeOwned>(agent: Option<&str>, path: &str) -> Result<T, Failure> {
    find::agent(agent).await?.request(&Request::get(path)).await?.decode()
}

/// Returns the failure for an agent that has no reliable snapshot now, but may have one later.
pub(super) fn unavailable(why: impl Into<String>) -> Failure {
    Failure::new(exit::UNREACHABLE, why)
}
