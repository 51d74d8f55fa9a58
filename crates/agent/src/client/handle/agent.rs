//! The agent that the handlers follow: reconnection, and the conditions under which they may run.

use crate::client::http::Socket;
use crate::client::print::sanitize;
use crate::client::{Failure, Request, find};
use crate::exit;
use bruit_api::encryption::EncryptMode;
use bruit_api::membership::MembershipMode;
use bruit_api::process::Info;
use bruit_api::query::Claim;
use bruit_api::tags::Tags;
use bruit_daemon::BAD_CONFIG;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The pause between two attempts to connect. It is short, because queries find no handler in the meantime.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// What the handlers require of the agent.
#[derive(Clone, Copy)]
pub(super) struct Requirements {
    pub(super) authentication: bool,
    pub(super) full_membership: bool,
}

/// The agent that was found at the start. Agents that start later on this machine do not change the choice.
pub(super) struct Agent {
    pub(super) name: String,
    /// The socket path or address.
    pub(super) endpoint: String,
    requirements: Requirements,
    /// The description at the last check.
    info: watch::Sender<Info>,
}

impl Agent {
    /// Waits until the agent is running, and checks the requirements.
    pub(super) async fn connect(which: Option<&str>, requirements: Requirements) -> Result<Agent, Failure> {
        let attempt = || async move {
            let socket = find::agent(which).await?;
            let endpoint = socket.endpoint().to_owned();
            let info: Info = socket.request(&Request::get("/v1/info")).await?.decode()?;
            requirements.check(&info)?;
            Ok(Agent { name: info.name.clone(), endpoint, requirements, info: watch::Sender::new(info) })
        };
        let log = |problem: &str| eprintln!("bruit: waiting for the agent: {}", sanitize(problem));
        retry(attempt, |failure| is_transient(failure) && failure.code != exit::DENIED, log).await
    }

    pub(super) async fn socket(&self) -> Result<Socket, Failure> {
        find::agent(Some(&self.endpoint)).await
    }

    pub(super) async fn request<T: DeserializeOwned>(&self, request: &Request) -> Result<T, Failure> {
        self.socket().await?.request(request).await?.decode()
    }

    /// Checks the requirements again, because a restart or a reload may have changed the agent's settings.
    pub(super) async fn check(&self) -> Result<Info, Failure> {
        let info: Info = self.request(&Request::get("/v1/info")).await?;
        if info.name != self.name {
            let text = format!("the agent at {} is now {:?} instead of {:?}", self.endpoint, info.name, self.name);
            return Err(Failure::new(exit::CONFLICT, text));
        }
        self.requirements.check(&info)?;
        self.info.send_replace(info.clone());
        Ok(info)
    }

    /// Checks the requirements without a request. A claim comes from the process that was checked when the handler registered,
    /// and has those of its settings that can change.
    pub(super) fn check_claim(&self, claim: Claim) -> Result<(), Failure> {
        self.info.send_modify(|info| (info.tags, info.encrypt, info.http_auth) = (claim.tags, claim.encrypt, claim.http_auth));
        self.requirements.check(&self.info.borrow())
    }

    /// Returns the agent's tags at the last check.
    pub(super) fn tags(&self) -> Tags {
        self.info.borrow().tags.clone()
    }
}

/// Returns whether a failure may pass by itself. A starting agent denies access until it has set the mode of its socket.
pub(super) fn is_transient(failure: &Failure) -> bool {
    !failure.is_permanent && [exit::UNREACHABLE, exit::TIMEOUT, exit::FAILED, exit::DENIED].contains(&failure.code)
}

/// Repeats `attempt` while it fails in a way that `should_retry` accepts. Each new problem is passed to `log`.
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

impl Requirements {
    fn check(self, info: &Info) -> Result<(), Failure> {
        if let Some(exposure) = exposure(info).filter(|_| self.authentication) {
            let text = format!("bruit: refusing to run handlers: {exposure}, or accept the risk with --allow-unauthenticated");
            return Err(Failure::new(BAD_CONFIG, sanitize(&text)));
        }
        if self.full_membership && info.membership == MembershipMode::Partial {
            let text =
                "member events and queries need full membership, but the agent uses partial membership: handle only `user`";
            return Err(Failure::new(exit::CONFLICT, text));
        }
        Ok(())
    }
}

/// Returns how an unauthenticated party could trigger a handler, with the remedy.
fn exposure(info: &Info) -> Option<String> {
    let is_loopback = |address: &str| address.parse::<SocketAddr>().is_ok_and(|at| at.ip().to_canonical().is_loopback());
    if info.encrypt != EncryptMode::Require && !is_loopback(&info.bound) {
        return Some(format!(
            "the agent accepts plaintext gossip on {} (encrypt = \"{}\"), so any host that reaches it could trigger them; give it a \
             key file and `encrypt = \"require\"`",
            info.bound, info.encrypt
        ));
    }
    // Without tokens, the API is read-only on other addresses.
    let http = info.http.as_deref().filter(|http| is_loopback(http) && !info.http_auth)?;
    Some(format!(
        "the agent accepts writes on --http {http}, so any local user could trigger them; give it tokens, or remove --http"
    ))
}
