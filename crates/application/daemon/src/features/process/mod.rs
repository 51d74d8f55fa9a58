//! The agent process: its description, settings, log and resource use.

mod routes;

use super::{
    Agent, CallError, Exposition, Feature, Outcome, Problem, Routes, Settings, async_trait,
};
use crate::process;
use bruit_dashboard::unix_ms;

pub(super) struct ProcessFeature;

#[async_trait]
impl Feature for ProcessFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        if changed.contains(&"log") {
            agent.log.set(new.log.clone());
        }
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        page.counter(
            "log_dropped_total",
            "Log lines dropped because stderr was blocked or failed.",
            agent.log.dropped(),
        );
        page.gauge(
            "reload_failed",
            "Whether the last reload of the settings was refused.",
            u8::from(agent.reload_error.borrow().is_some()),
        );
        let start = unix_ms(agent.started_at) as f64 / 1000.0;
        page.process_metric(
            "start_time_seconds",
            "gauge",
            "Start time of the agent, in seconds since the Unix epoch.",
            start,
        );
        // The remaining metrics are only available on Linux.
        if let Ok(used) = process::cpu() {
            page.process_metric(
                "cpu_seconds_total",
                "counter",
                "Total user and system CPU time, in seconds.",
                used.as_secs_f64(),
            );
        }
        if let Ok(bytes) = process::resident() {
            page.process_metric(
                "resident_memory_bytes",
                "gauge",
                "Resident memory size, in bytes.",
                bytes,
            );
        }
        if let Ok(files) = process::open_files() {
            page.process_metric("open_fds", "gauge", "Open file descriptors.", files);
        }
        Ok(())
    }
}
