//! TLS and bearer tokens on `--http` and `--consul`.

mod certificate;
mod expiry;
mod settings;
pub(crate) mod tokens;

use super::{
    Agent, CallError, Exposition, Fault, Feature, Freshness, Health, Launch, Outcome, Problem,
    Setting, Settings, Stopped, Values, async_trait,
};
use crate::api::Http;
use bruit_api::health::HealthCheck;
use bruit_http::Certificate;
use settings::AccessSettings;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

pub(super) struct AccessFeature;

#[async_trait]
impl Feature for AccessFeature {
    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn complete(&self, new: &mut Settings, values: &Values, old: Option<&Settings>) -> Vec<Fault> {
        Vec::from_iter(settings::complete(new, values, old).err())
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::warnings(settings, values)
    }

    fn prepare(&self, launch: &Launch) {
        apply(&launch.http, &launch.settings);
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(expiry::log_findings(Arc::clone(agent)));
    }

    async fn reload(&self, agent: &Agent, new: &Settings, _: &[&str]) -> Outcome<CallError> {
        apply(&agent.http, new);
        Ok(())
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        if let Some(certificate) = agent.http.certificate.borrow().as_ref()
            && agent.http.is_listening
        {
            let problem = expiry::refusal(certificate)
                .map(|finding| format!("{}; {}", finding.message, finding.remedy));
            health.report(HealthCheck::Certificate, problem);
        }
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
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
        Ok(())
    }
}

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
