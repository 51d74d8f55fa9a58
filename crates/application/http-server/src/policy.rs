//! Who may do what on a TCP listener.

use super::token::{Token, TokenHash};
use bruit_api::access::Scope;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const ALL_BUT_ADMIN: &[Scope] = &[Scope::Read, Scope::Write, Scope::Execute];

/// What a client without a token may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WithoutToken {
    /// Nothing.
    Refused,
    /// It may read, from any address.
    ReadOnly,
    /// Only the [trusted networks](Policy::networks) may make changes. If there are any, other hosts
    /// may not read either.
    ReadOnlyUnlessTrusted,
    /// On a loopback listener, it has every scope but `admin`. Any other listener serves only its
    /// own host and the [trusted networks](Policy::networks).
    #[default]
    Local,
    /// Like `Local`, but it has `admin` on a loopback listener. Elsewhere anyone may read, unless
    /// there are trusted networks.
    Open,
}

/// The rules of a listener.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The accepted tokens. If changes need none, a token that a client presents is ignored.
    pub tokens: BTreeMap<TokenHash, Arc<Token>>,
    /// What a client without a token may do.
    pub without_token: WithoutToken,
    /// The names by which such a client may address the listener, besides `localhost` and IP
    /// addresses. They have no final dot.
    pub host_names: Vec<String>,
    /// The networks whose clients count as those of a loopback listener, but never have `admin`.
    /// `None` if no setting lists any for this listener.
    pub networks: Option<Vec<IpNet>>,
}

impl Policy {
    pub(super) fn checks_tokens(&self) -> bool {
        matches!(self.without_token, WithoutToken::Refused | WithoutToken::ReadOnly)
    }

    /// Accepts these tokens. Each may read if a client without one may.
    #[must_use]
    pub fn with_tokens(mut self, tokens: impl IntoIterator<Item = Token>) -> Policy {
        for mut token in tokens {
            let may_read = token.scopes.iter().any(|scope| scope.includes(&Scope::Read));
            if self.without_token == WithoutToken::ReadOnly && !may_read {
                token.scopes.push(Scope::Read);
            }
            self.tokens.insert(token.hash, Arc::new(token));
        }
        self
    }

    /// Returns the scopes of a client without a token.
    pub(super) fn scopes(&self, client: IpAddr, is_loopback_listener: bool) -> &'static [Scope] {
        let client = client.to_canonical();
        let networks = self.networks.as_deref().unwrap_or_default();
        let is_trusted = networks.iter().any(|network| network.contains(&client));
        match self.without_token {
            WithoutToken::Refused => &[],
            WithoutToken::ReadOnly => &[Scope::Read],
            WithoutToken::Open if is_loopback_listener => &[Scope::Admin],
            WithoutToken::Local if is_loopback_listener => ALL_BUT_ADMIN,
            _ if is_trusted => ALL_BUT_ADMIN,
            _ if is_loopback_listener || client.is_loopback() => &[Scope::Read],
            WithoutToken::Local => &[],
            _ if networks.is_empty() => &[Scope::Read],
            _ => &[],
        }
    }
}
