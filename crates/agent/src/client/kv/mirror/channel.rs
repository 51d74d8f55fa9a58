//! A connection for requests to the agent that a side uses.
//!
//! Every request may be repeated, and none relies on its connection: an answer counts only if it
//! comes from a ready agent of the right cluster, and a copy names its cluster. So a connection that
//! a proxy has closed is opened again, and a load balancer may choose any agent.

use super::failover::RETRY_INTERVAL;
use super::fault::{Cause, Fault};
use super::side::{Link, Side};
use crate::client::http::Connection;
use crate::client::{Request, error_response};
use crate::exit;
use bruit::kv::MAX_CHANGES;
use bruit_api::kv::{Batch, Change, Written};
use bruit_api::mirror::{Copied, Copies, Digests, Found, KeyState, Lookup, Offer};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

/// The total length at which the keys of a lookup end. Even escaped, they fit a request of 64 KiB.
const MAX_LOOKUP_BYTES: usize = 28 << 10;

pub(super) struct Channel<'a> {
    side: &'a Side<'a>,
    /// The agent of the last request, and the connection to it if that succeeded.
    link: Option<Link>,
    connection: Option<Connection>,
    /// The cause of a failure that has yet to be counted against the agent.
    fault: Option<Cause>,
}

impl<'a> Channel<'a> {
    pub(super) fn new(side: &'a Side<'a>) -> Channel<'a> {
        Channel { side, link: None, connection: None, fault: None }
    }

    /// Logs a fault, if it was this channel's.
    pub(super) fn log_fault(&self, fault: &Fault) {
        if self.fault.is_some() {
            self.side.log_failure(&fault.failure);
        }
    }

    /// Pauses if the last request has failed, and then counts that against the agent. An outage of
    /// the whole link shows on the stream meanwhile.
    pub(super) async fn recover(&mut self) {
        if let Some((cause, link)) = self.fault.take().zip(self.link.as_ref()) {
            sleep(RETRY_INTERVAL).await;
            self.side.on_failed_request(link, cause);
        }
    }

    /// Waits until the side has an agent, to which the next requests go.
    pub(super) async fn ready(&mut self) -> Link {
        let link = self.side.link().await;
        if self.link.replace(link.clone()).as_ref() != Some(&link) {
            self.connection = None;
        }
        link
    }

    pub(super) async fn digests(&mut self, query: &str) -> Result<Digests, Fault> {
        let request = Request::get(format!("/v1/database/digests?{query}"));
        self.call(&request, |side, page: &Digests| side.verify(&page.replica)).await
    }

    /// Returns the states of as many of the first `keys` as one answer holds, and of at least one.
    pub(super) async fn lookup(
        &mut self,
        keys: &[impl AsRef<str>],
        cut: Option<usize>,
    ) -> Result<Vec<KeyState>, Fault> {
        let lookup = Lookup { keys: keys.iter().map(|key| key.as_ref().into()).collect(), cut };
        let request = Request::with_body("POST", "/v1/database/lookup", &lookup);
        let check = |side: &Side, found: &Found| {
            side.verify(&found.replica)?;
            check_count((1..=keys.len()).contains(&found.keys.len()))
        };
        Ok(self.call(&request, check).await?.keys)
    }

    /// Returns the states of all `keys`.
    pub(super) async fn lookup_all(
        &mut self,
        keys: &[impl AsRef<str>],
        cut: Option<usize>,
    ) -> Result<Vec<KeyState>, Fault> {
        let mut states = Vec::new();
        while states.len() < keys.len() {
            let rest = &keys[states.len()..];
            let count = fitting_lookup(rest);
            states.extend(self.lookup(&rest[..count], cut).await?);
        }
        Ok(states)
    }

    pub(super) async fn copy(&mut self, keys: Vec<Offer>, force: bool) -> Result<Copied, Fault> {
        let cluster = self.link.as_ref().map(|link| link.cluster.clone()).unwrap_or_default();
        let count = keys.len();
        let request =
            Request::with_body("POST", "/v1/database/copy", &Copies { cluster, force, keys });
        let check = |side: &Side, copied: &Copied| {
            side.verify(&copied.replica)?;
            check_count(copied.keys.len() == count)
        };
        self.call(&request, check).await
    }

    /// Makes an ordinary write of those changes that make a difference.
    pub(super) async fn write(&mut self, changes: Vec<Change>) -> Result<(), Fault> {
        if changes.is_empty() {
            return Ok(());
        }
        let batch = Batch { changes, ..Batch::default() };
        let request = Request::with_body("POST", "/v1/kv?if_different=true", &batch);
        self.call(&request, |_, _: &Written| Ok(())).await.map(drop)
    }

    /// Sends a request, which ends with its link, and checks the answer.
    async fn call<T: DeserializeOwned>(
        &mut self,
        request: &Request,
        check: impl FnOnce(&Side, &T) -> Result<(), Fault>,
    ) -> Result<T, Fault> {
        let side = self.side;
        let link = self.link.clone().expect("a channel is ready before its first request");
        let mut cause_if_lost = Cause::Unavailable;
        let exchange = async {
            cause_if_lost = Cause::Broken;
            self.exchange(&link, request).await
        };
        let answer = tokio::select! {
            biased;
            () = side.lost(&link) => None,
            answer = exchange => Some(answer),
        };
        let Some(answer) = answer else {
            let fault = Fault::new(cause_if_lost, exit::UNREACHABLE, "the connection was lost");
            return Err(side.blame(&link, fault));
        };
        // Another agent may stand in for this one, so only a stream decides on a wrong cluster.
        let checked = answer.and_then(|it| check(side, &it).map(|()| it).map_err(unavailable));
        checked.map_err(|fault| {
            self.connection = None;
            self.fault = Some(fault.cause);
            side.blame(&link, fault)
        })
    }

    async fn exchange<T: DeserializeOwned>(
        &mut self,
        link: &Link,
        request: &Request,
    ) -> Result<T, Fault> {
        let mut broken = None;
        if let Some(connection) = self.connection.take().filter(|it| !it.is_closed()) {
            match self.send(connection, request).await {
                // The request may have crossed the close of an idle connection.
                Err(fault) if fault.cause == Cause::Broken && fault.failure.status.is_none() => {
                    broken = Some(fault);
                }
                answer => return answer,
            }
        }
        match self.side.dial(link).await {
            Ok(connection) => self.send(connection, request).await,
            Err(fault) => Err(broken.unwrap_or(unavailable(fault))),
        }
    }

    async fn send<T: DeserializeOwned>(
        &mut self,
        mut connection: Connection,
        request: &Request,
    ) -> Result<T, Fault> {
        let reply = connection.request_as(request).await?.map_err(|it| error_response(&it))?;
        self.connection = Some(connection);
        Ok(reply.value)
    }
}

/// Returns how many of the first `keys` fit in one lookup.
pub(super) fn fitting_lookup(keys: &[impl AsRef<str>]) -> usize {
    let mut bytes = 0;
    let fits = |key: &&str| {
        let fits = bytes < MAX_LOOKUP_BYTES;
        bytes += key.len();
        fits
    };
    keys.iter().map(AsRef::as_ref).take(MAX_CHANGES).take_while(fits).count()
}

fn unavailable(fault: Fault) -> Fault {
    Fault { cause: Cause::Unavailable, ..fault }
}

fn check_count(is_right: bool) -> Result<(), Fault> {
    let wrong = || Fault::new(Cause::Unavailable, exit::FAILED, "it has answered for other keys");
    is_right.then_some(()).ok_or_else(wrong)
}
