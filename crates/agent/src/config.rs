//! `bruit config`: validates or shows the settings that an agent would start with.

use crate::cli::Format;
use crate::exit;
use anyhow::Result;
use bruit_daemon::settings::listing::{self, to_json, to_toml};
use bruit_daemon::settings::{self, AgentOptions, Faults, Loaded};
use serde_json::json;
use std::process::ExitCode;

pub(crate) fn validate(
    options: &AgentOptions,
    agent: Option<&str>,
    format: Format,
) -> Result<ExitCode> {
    if let Some(agent) = agent
        && *options == AgentOptions::default()
    {
        let agent = settings::redact(agent);
        eprintln!(
            "warning: this checks the settings of this shell, not those of agent {agent}: pass \
             its file with -c"
        );
    }
    match settings::load(options, None)
        .and_then(|loaded| bruit_daemon::check_data_dir(&loaded).map(|()| loaded))
    {
        Ok(loaded) => {
            print_warnings(&loaded);
            for obstacle in loaded.local_obstacles() {
                eprintln!(
                    "warning: an agent would not start on this machine as this user: {obstacle}"
                );
            }
            format.print(&json!({ "valid": true, "faults": [] }), || {
                println!("the settings are valid")
            });
            Ok(ExitCode::SUCCESS)
        }
        Err(faults) => Ok(report_errors(&faults, format)),
    }
}

/// Prints warnings about settings that are valid but probably unintended.
fn print_warnings(loaded: &Loaded) {
    for warning in loaded.warnings() {
        eprintln!("warning: {warning}");
    }
}

fn report_errors(faults: &Faults, format: Format) -> ExitCode {
    format.print(&json!({ "valid": false, "faults": listing::faults(faults) }), || {
        eprintln!("{faults}")
    });
    ExitCode::from(exit::BAD_CONFIG)
}

pub(crate) fn show(options: &AgentOptions, origin: bool, format: Format) -> Result<ExitCode> {
    if *options == AgentOptions::default()
        && std::env::var_os("BRUIT_AGENT").is_some_and(|agent| !agent.is_empty())
    {
        eprintln!(
            "warning: these are the settings of this shell; for those of the agent, add --agent \
             \"$BRUIT_AGENT\""
        );
    }
    let loaded = match settings::load(options, None) {
        Ok(loaded) => loaded,
        Err(faults) => return Ok(report_errors(&faults, format)),
    };
    print_warnings(&loaded);
    format.print(&to_json(&loaded, origin), || {
        print!("{}", to_toml(&to_json(&loaded, true), origin))
    });
    Ok(ExitCode::SUCCESS)
}
