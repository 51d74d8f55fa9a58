//! Counters and rate limits.

mod routes;
mod settings;

use super::{
    Agent, Builder, Fault, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes,
    Setting, Settings, Stopped, Values, async_trait,
};
use crate::api::Rule::WaitsForCluster;
use bruit::counters::Problem;
use bruit_api::health::HealthCheck;
use settings::CounterSettings;

pub(super) struct CountersFeature;

#[async_trait]
impl Feature for CountersFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[("/v1/counters", &[WaitsForCluster])]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        let settings = launch.settings.get::<CounterSettings>();
        if settings.is_enabled { node.counters(settings.config) } else { node }
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        if agent.loaded().settings.get::<CounterSettings>().is_enabled {
            let problem = agent.node.counter_problem();
            let text = problem.map(|problem| format!("{problem}; {}", remedy(problem)));
            health.report(HealthCheck::Counters, text);
        }
        Ok(())
    }
}

fn remedy(problem: Problem) -> &'static str {
    match problem {
        Problem::Full => "raise `counters.max` on all agents, or use fewer keys or shorter windows",
        Problem::Clock => {
            "synchronise the clocks, unless an agent was paused: one that is that far off counts \
             alone"
        }
        _ => "this ends within seconds unless the check `joined` or `reachable` fails",
    }
}
