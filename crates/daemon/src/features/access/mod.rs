//! TLS and bearer tokens on `--http`.

mod certificate;
mod settings;
pub(crate) mod tokens;

use super::Feature;
use crate::agent::Agent;
use crate::metrics::Exposition;
use crate::settings::Settings;
use bruit_http::{AccessControl, Certificate, Listener};
use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub(crate) use settings::AccessSettings;

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    errors: settings::errors,
    warnings: settings::warnings,
    reload: |agent, new, _| {
        agent.http.apply(new);
        Box::pin(ready(Ok(())))
    },
    metrics: |page, agent| {
        metrics(page, agent);
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};

/// The state of the `--http` listener. Clones share it.
#[derive(Clone)]
pub(crate) struct Http {
    /// The bound address, if `http` is set.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) access: Arc<AccessControl>,
    certificate: watch::Sender<Option<Certificate>>,
}

impl Http {
    pub(crate) fn new(address: Option<SocketAddr>, settings: &Settings) -> Http {
        let http = Http { address, access: Arc::default(), certificate: watch::Sender::new(None) };
        http.apply(settings);
        http
    }

    /// Returns a listener that serves TLS if there is a certificate.
    pub(crate) fn listener(&self, socket: TcpListener) -> Listener {
        Listener::Tls(socket, self.certificate.subscribe())
    }

    fn apply(&self, Settings { access, .. }: &Settings) {
        self.certificate.send_replace(access.certificate.clone());
        self.access.set_tokens(access.requires_token().then(|| access.tokens.values().cloned().collect()));
    }
}

fn metrics(page: &mut Exposition, agent: &Agent) {
    let help = "Requests on the HTTP listener that were refused, by status.";
    page.counters("http_denied_total", help, "status", agent.http.access.refusals());
    let expiry = agent.http.certificate.borrow().as_ref().map(Certificate::expiry);
    let sample = expiry.map(|at| (String::new(), at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()));
    page.family("tls_certificate_expiry_seconds", "gauge", "Unix time at which the TLS certificate in use expires.", sample);
}
