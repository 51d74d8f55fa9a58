//! `bruit bench query`: the time until every member has answered a query.

mod agents;
mod simulated;

use crate::cli::{Format, QueryBenchOptions};
use anyhow::{Result, ensure};
use std::process::ExitCode;

/// The maximum size of a cluster of agent processes.
const MAX_AGENTS: u16 = 500;

pub(super) fn query(options: &QueryBenchOptions, format: Format) -> Result<ExitCode> {
    if options.simulated {
        return simulated::query(options, format);
    }
    ensure!(
        options.nodes <= MAX_AGENTS,
        "too many agents: {}; use at most {MAX_AGENTS}, or add --virtual",
        options.nodes
    );
    agents::query(options, format)
}
