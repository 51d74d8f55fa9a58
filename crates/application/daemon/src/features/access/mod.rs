//! TLS and bearer tokens on `--http` and `--consul`.

mod certificate;
mod expiry;
mod settings;
pub(crate) mod tokens;

use super::Feature;
use crate::agent::Agent;
use crate::api::Http;
use crate::health::Health;
use crate::metrics::Exposition;
use crate::settings::Settings;
use bruit_api::health::HealthCheck;
use bruit_http::Certificate;
use settings::AccessSettings;
use std::future::ready;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    complete: settings::complete,
    errors: settings::errors,
    warnings: settings::warnings,
    prepare: |launch| {
        apply(&launch.http, &launch.settings);
        Box::pin(ready(Ok(())))
    },
    spawn: |agent| _ = tokio::spawn(expiry::log_findings(Arc::clone(agent))),
    reload: |agent, new, _| {
        apply(&agent.http, new);
        Box::pin(ready(Ok(())))
    },
    health: |health, agent, _| {
        check(health, agent);
        Box::pin(ready(Ok(())))
    },
    metrics: |page, agent| {
        metrics(page, agent);
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};

/// Returns whether `--http` requires a token.
pub(super) fn requires_token(settings: &Settings) -> bool {
    let access = settings.get::<AccessSettings>();
    access.http_auth.unwrap_or(access.was_required || !access.tokens.is_empty())
}

fn apply(http: &Http, settings: &Settings) {
    let access = settings.get::<AccessSettings>();
    http.certificate.send_replace(access.certificate.clone());
    http.access
        .set_tokens(requires_token(settings).then(|| access.tokens.values().cloned().collect()));
}

fn check(health: &mut Health, agent: &Agent) {
    if let Some(certificate) = agent.http.certificate.borrow().as_ref()
        && agent.http.is_listening
    {
        let problem = expiry::refusal(certificate)
            .map(|finding| format!("{}; {}", finding.message, finding.remedy));
        health.report(HealthCheck::Certificate, problem);
    }
}

fn metrics(page: &mut Exposition, agent: &Agent) {
    let help = "Requests on the HTTP listeners that were refused, by status.";
    page.counters("http_denied_total", help, "status", agent.http.access.refusals());
    let expiry = agent.http.certificate.borrow().as_ref().map(Certificate::expiry);
    let sample = expiry
        .map(|at| (String::new(), at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()));
    page.family(
        "tls_certificate_expiry_seconds",
        "gauge",
        "Unix time at which the TLS certificate in use expires.",
        sample,
    );
}
