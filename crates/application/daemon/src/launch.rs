//! What the features assemble while an agent starts.

use crate::api::Http;
use crate::control::SocketFile;
use crate::features::LaunchState;
use crate::settings::Settings;
use anyhow::{Context, Result};
use axum::Router;
use bruit_http::{ConnectionLimit, HeaderCase, Listener, Server};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;

/// An agent that is starting.
#[derive(Default)]
pub(crate) struct Launch {
    pub(crate) settings: Settings,
    /// The state of the features, which passes from one hook to the next and then to the agent.
    pub(crate) state: LaunchState,
    pub(crate) http: Http,
    /// The addresses that [`listen`](Self::listen) has bound.
    pub(crate) http_addresses: Vec<SocketAddr>,
    /// The sockets on which the API is served, until their servers start.
    pub(crate) api_listeners: Vec<Listener>,
    /// The APIs with routes of their own, until their servers start.
    pub(crate) other_apis: Vec<Api>,
    /// The files of the Unix sockets.
    pub(crate) socket_files: Vec<SocketFile>,
    /// The HTTP servers, which are stopped gracefully when the agent exits.
    pub(crate) servers: Vec<Server>,
}

/// An API to serve once all features are prepared, and with them the certificate and the tokens.
pub(crate) struct Api {
    pub(crate) listener: Listener,
    pub(crate) limit: Arc<ConnectionLimit>,
    pub(crate) router: Router,
    pub(crate) header_case: HeaderCase,
}

impl Launch {
    /// Binds a listener for HTTP requests that act on the agent or its cluster.
    pub(crate) async fn listen(&mut self, at: Option<String>) -> Result<Option<TcpListener>> {
        let listener = bind_http(&at).await?;
        self.http_addresses.extend(listener.as_ref().map(TcpListener::local_addr).transpose()?);
        Ok(listener)
    }
}

pub(crate) async fn bind_http(at: &Option<String>) -> Result<Option<TcpListener>> {
    let Some(at) = at else { return Ok(None) };
    Ok(Some(TcpListener::bind(at).await.with_context(|| format!("cannot serve HTTP at {at}"))?))
}

/// A failure of the start that another attempt would repeat. The agent exits as it does for invalid
/// settings.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Permanent(pub(crate) String);
