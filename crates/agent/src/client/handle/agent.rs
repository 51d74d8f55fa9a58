//! The agent that the handlers follow, and the conditions under which they may run.

use crate::client::Failure;
use crate::client::follow::{Followed, is_transient_at_first, retry};
use crate::client::print::sanitize;
use crate::exit;
use bruit_api::encryption::EncryptMode;
use bruit_api::events::{CONSUL_FILTERED_PREFIX, has_consul_prefix};
use bruit_api::membership::MembershipMode;
use bruit_api::process::Info;
use bruit_api::query::Claim;
use bruit_api::tags::Tags;
use std::net::SocketAddr;
use tokio::sync::watch;

/// What the handlers require of the agent.
#[derive(Clone, Copy)]
pub(super) struct Requirements {
    pub(super) authentication: bool,
    pub(super) full_membership: bool,
}

pub(super) struct Agent {
    pub(super) name: String,
    pub(super) followed: Followed,
    requirements: Requirements,
    /// The description at the last check.
    info: watch::Sender<Info>,
}

impl Agent {
    /// Waits until the agent is running, and checks the requirements.
    pub(super) async fn connect(
        which: Option<&str>,
        requirements: Requirements,
    ) -> Result<Agent, Failure> {
        let followed = Followed::new(which);
        let log = |problem: &str| eprintln!("bruit: waiting for the agent: {}", sanitize(problem));
        let info = retry(|| followed.recognise(), is_transient_at_first, log).await?;
        requirements.check(&info)?;
        Ok(Agent {
            name: info.name.clone(),
            followed,
            requirements,
            info: watch::Sender::new(info),
        })
    }

    /// Checks the requirements again, because a restart or a reload may have changed the agent's
    /// settings.
    pub(super) async fn check(&self) -> Result<Info, Failure> {
        let info = self.followed.recognise().await?;
        self.requirements.check(&info)?;
        self.info.send_replace(info.clone());
        Ok(info)
    }

    /// Checks the requirements without a request. A claim comes from the process that was checked
    /// when the handler registered, and has those of its settings that can change.
    pub(super) fn check_claim(&self, claim: Claim) -> Result<(), Failure> {
        self.info.send_modify(|info| {
            info.tags = claim.tags;
            info.encrypt = claim.encrypt;
            info.http_auth = claim.http_auth;
        });
        self.requirements.check(&self.info.borrow())
    }

    /// Returns whether an event with this name may run a handler.
    pub(super) fn admits_event(&self, name: &str) -> bool {
        if self.requirements.authentication {
            !has_consul_prefix(name)
        } else {
            !name.starts_with(CONSUL_FILTERED_PREFIX)
        }
    }

    /// Returns the agent's tags at the last check.
    pub(super) fn tags(&self) -> Tags {
        self.info.borrow().tags.clone()
    }
}

impl Requirements {
    fn check(self, info: &Info) -> Result<(), Failure> {
        if self.authentication
            && let Some(exposure) = exposure(info)
        {
            let text = format!(
                "bruit: refusing to run handlers: {exposure}, or accept the risk with \
                 --allow-unauthenticated"
            );
            return Err(Failure::new(exit::BAD_CONFIG, sanitize(&text)));
        }
        if self.full_membership && info.membership == MembershipMode::Partial {
            let text = "member events and queries need full membership, but the agent uses \
                        partial membership: handle only `user`";
            return Err(Failure::new(exit::CONFLICT, text));
        }
        Ok(())
    }
}

/// Returns how an unauthenticated party could trigger a handler, with the remedy.
fn exposure(info: &Info) -> Option<String> {
    let is_loopback = |address: &str| {
        address.parse::<SocketAddr>().is_ok_and(|at| at.ip().to_canonical().is_loopback())
    };
    if info.encrypt != EncryptMode::Require && !is_loopback(&info.bound) {
        return Some(format!(
            "the agent accepts plaintext gossip on {} (encrypt = \"{}\"), so any host that \
             reaches it could trigger them; give it a key file and `encrypt = \"require\"`",
            info.bound, info.encrypt
        ));
    }
    // Without tokens, the API is read-only on other addresses.
    let http = info.http.as_deref().filter(|http| is_loopback(http) && !info.http_auth)?;
    Some(format!(
        "the agent accepts writes on --http {http}, so any local user could trigger them; start it \
         with `--http-auth read-only`, or give it tokens"
    ))
}
