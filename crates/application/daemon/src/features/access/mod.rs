//! TLS and bearer tokens on `--http` and `--consul`.

mod certificate;
mod expiry;
mod settings;
pub(crate) mod tokens;

use super::consul::{self, Trust, trust};
use super::{
    Agent, CallError, Exposition, Fault, Feature, Freshness, Health, Launch, Node, Outcome,
    Problem, Setting, Settings, Stopped, Values, async_trait,
};
use crate::api::Http;
use bruit_api::health::HealthCheck;
use bruit_http::{Certificate, Policy, WithoutToken};
use settings::{AccessSettings, HttpAuth};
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

    fn has_access_rules(&self, settings: &Settings, _: &Setting) -> bool {
        requires_token(settings) || settings.get::<AccessSettings>().http_auth.is_some()
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::warnings(settings, values)
    }

    fn prepare(&self, launch: &Launch) {
        apply(&launch.http, &launch.settings, launch.settings.node.as_deref());
    }

    /// A node without a configured name has one only now.
    fn subscribe(&self, launch: &Launch, node: &Node) {
        apply(&launch.http, &launch.settings, Some(node.name()));
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(expiry::log_findings(Arc::clone(agent)));
    }

    async fn reload(&self, agent: &Agent, new: &Settings, _: &[&str]) -> Outcome<CallError> {
        apply(&agent.http, new, Some(agent.node.name()));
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
        let mut refusals = agent.http.access.refusals();
        for ((_, total), (_, other)) in refusals.iter_mut().zip(agent.http.other_access.refusals())
        {
            *total += other;
        }
        page.counters("http_denied_total", help, "status", refusals);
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

/// Returns whether the listeners require a token, apart from the reading that [`is_read_only`]
/// allows.
pub(super) fn requires_token(settings: &Settings) -> bool {
    let access = settings.get::<AccessSettings>();
    match access.http_auth {
        Some(HttpAuth::Require) => true,
        Some(HttpAuth::Off) => false,
        Some(HttpAuth::ReadOnly) | None => access.was_required || !access.tokens.is_empty(),
    }
}

/// Returns whether a client without a token may read on `--http`, and do nothing else.
pub(super) fn is_read_only(settings: &Settings) -> bool {
    settings.get::<AccessSettings>().http_auth == Some(HttpAuth::ReadOnly)
}

/// Returns whether `--http` requires a token for changes, even on loopback.
pub(super) fn protects_changes(settings: &Settings) -> bool {
    requires_token(settings) || is_read_only(settings)
}

/// Returns whether `--http` requires a token even for reading.
pub(super) fn protects_reads(settings: &Settings) -> bool {
    requires_token(settings) && !is_read_only(settings)
}

/// What a client without a token may do on each listener.
#[derive(PartialEq)]
struct Rules {
    on_http: WithoutToken,
    on_consul: WithoutToken,
    trust: Trust,
}

impl Rules {
    fn of(settings: &Settings) -> Rules {
        let on_consul = match settings.get::<AccessSettings>().http_auth {
            _ if requires_token(settings) => WithoutToken::Refused,
            Some(HttpAuth::ReadOnly) => WithoutToken::ReadOnlyUnlessTrusted,
            Some(_) => WithoutToken::Open,
            None => WithoutToken::Local,
        };
        let on_http = if is_read_only(settings) { WithoutToken::ReadOnly } else { on_consul };
        Rules { on_http, on_consul, trust: trust(settings) }
    }
}

/// Returns whether a reload could open a listener: its rules were chosen for another address, which
/// takes a restart.
fn opens_old_address(running: &Settings, new: &Settings) -> bool {
    let moves = |address: fn(&Settings) -> Option<String>| {
        address(running).is_some_and(|old| address(new) != Some(old))
    };
    (moves(|settings| settings.http.clone()) || moves(consul::address))
        && !protects_reads(new)
        && Rules::of(new) != Rules::of(running)
}

fn apply(http: &Http, settings: &Settings, node: Option<&str>) {
    let access = settings.get::<AccessSettings>();
    http.certificate.send_replace(access.certificate.clone());
    let Rules { on_http, on_consul, trust } = Rules::of(settings);
    let policy = |without_token, networks| {
        let host_names = trust.host_names.iter().cloned().chain(node.map(Into::into)).collect();
        Policy { without_token, host_names, networks, ..Policy::default() }
            .with_tokens(access.tokens.values().cloned())
    };
    http.other_access.set_policy(policy(on_consul, Some(trust.networks.clone())));
    http.access.set_policy(policy(on_http, None));
}
