//! Requests to one process of an agent.

use crate::client::Failure;
use crate::client::follow::{Followed, ProcessId, process_of};
use crate::client::http::EventStream;
use crate::exit;
use bruit_api::membership::MembershipMode;
use serde::de::DeserializeOwned;

/// A series of requests that must all reach the same process, because one of them establishes that
/// the others can be relied on.
pub(super) struct Session<'a> {
    agent: &'a Followed,
    pub(super) process: ProcessId,
}

impl<'a> Session<'a> {
    pub(super) async fn open(agent: &'a Followed) -> Result<Session<'a>, Failure> {
        let info = agent.recognise().await?;
        if info.membership == MembershipMode::Partial {
            let why = "a watch needs full membership: with partial membership, an agent has no \
                       member list, store, ring or services";
            return Err(Failure::new(exit::CONFLICT, why));
        }
        Ok(Session { agent, process: process_of(&info) })
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.agent.get(path).await
    }

    pub(super) async fn stream(&self, path: &str) -> Result<EventStream, Failure> {
        self.agent.stream(path, None).await
    }

    /// Checks that the requests so far have reached the process with which the session began.
    pub(super) async fn verify(&self) -> Result<(), Failure> {
        if self.agent.process().await? == self.process {
            Ok(())
        } else {
            Err(unavailable("the agent has restarted"))
        }
    }
}

/// Returns the failure for an agent that has no reliable snapshot now, but may have one later.
pub(super) fn unavailable(why: impl Into<String>) -> Failure {
    Failure::new(exit::UNREACHABLE, why)
}
