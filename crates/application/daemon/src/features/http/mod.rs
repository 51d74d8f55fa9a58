//! The HTTP API itself: its description, the permissions of its callers, its open streams and
//! the memory for its responses.

use super::{Agent, Exposition, Feature, Launch, Outcome, Problem, Routes, Settings, async_trait};
use axum::http::header;
use axum::response::IntoResponse;
use axum::{Extension, Json, routing};
use bruit::kv::{Config, max_for_memory};
use bruit_api::OPENAPI;
use bruit_api::process::Access;
use bruit_http::{Budget, Caller};

pub(super) struct HttpFeature;

#[async_trait]
impl Feature for HttpFeature {
    fn routes(&self) -> Routes {
        vec![
            ("GET", "/v1/openapi.json", routing::get(openapi)),
            ("GET", "/v1/access", routing::get(access)),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/openapi.json", "/v1/picture", "/v1/nodes/{name}", "/v1/trace"]
    }

    fn restore(&self, launch: &mut Launch) -> Outcome<String> {
        launch.http.budget = Budget::new(budget_bytes(&launch.settings));
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        page.gauge(
            "control_streams",
            "Open server-sent event streams.",
            agent.observer.open_streams(),
        );
        let budget = agent.http.budget.stats();
        page.gauge("response_budget_bytes", "The memory for HTTP responses.", budget.limit);
        page.gauge(
            "response_bytes",
            "Memory of responses that are being sent or cached.",
            budget.used,
        );
        page.gauge("responses_queued", "Responses that are waiting for memory.", budget.queued);
        page.counter(
            "responses_rendered_total",
            "Listings and large values that were rendered rather than shared.",
            budget.rendered,
        );
        page.counter(
            "responses_refused_total",
            "Reads refused with 429 because too many clients were reading.",
            budget.refused,
        );
        page.counter(
            "slow_readers_closed_total",
            "Connections closed because they held memory that other responses needed.",
            budget.evicted,
        );
        Ok(())
    }
}

/// An eighth of the data that the agent may store. The memory that is set aside for the store has
/// that much to spare.
fn budget_bytes(settings: &Settings) -> usize {
    let memory = settings.memory_limit.as_ref().map_or(u64::MAX, |limit| limit.bytes);
    let data = settings.get::<Config>().max.min(max_for_memory(memory));
    usize::try_from(data / 8).unwrap_or(usize::MAX)
}

async fn access(Extension(caller): Extension<Caller>) -> Json<Access> {
    let token =
        if let Caller::Token { token, .. } = &caller { Some(token.name.clone()) } else { None };
    let scopes = caller.scopes().map(|scopes| scopes.iter().map(ToString::to_string).collect());
    Json(Access { writable: caller.may_write(), token, scopes })
}

async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_limit::MemoryLimit;

    #[test]
    fn the_budget_follows_the_lower_of_the_store_and_the_memory() {
        for (max, memory, budget) in [(256, 8192, 32), (64, 8192, 8), (256, 128, 5)] {
            let mut settings = Settings::default();
            settings.edit::<Config>().max = max << 20;
            settings.memory_limit = Some(MemoryLimit { bytes: memory << 20, file: None });
            assert_eq!(budget_bytes(&settings) >> 20, budget);
        }
    }
}
