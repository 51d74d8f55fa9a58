//! `bruit config`: the settings that an agent would run with.

use crate::cli::Format;
use crate::output;
use anyhow::Result;
use bruit_daemon::BAD_CONFIG;
use bruit_daemon::settings::listing::{self, listed, written};
use bruit_daemon::settings::{self, AgentOptions, Faults, Loaded};
use serde_json::json;
use std::process::ExitCode;

pub(crate) fn validate(options: &AgentOptions, agent: Option<&str>, format: Format) -> Result<ExitCode> {
    if let Some(agent) = agent.filter(|_| *options == AgentOptions::default()) {
        eprintln!("warning: this checks the settings of this shell, not those of {agent}: give its file with -c");
    }
    match settings::load(options, None) {
        Ok(loaded) => {
            doubt(&loaded);
            for obstacle in loaded.local_obstacles() {
                eprintln!("warning: an agent would not start on this machine as this user: {obstacle}");
            }
            match format {
                Format::Text => println!("the settings are good"),
                Format::Json => output::json(&json!({ "valid": true, "faults": [] })),
            }
            Ok(ExitCode::SUCCESS)
        }
        Err(faults) => Ok(refuse(&faults, format)),
    }
}

/// Says what was most likely meant otherwise.
fn doubt(loaded: &Loaded) {
    loaded.warnings().for_each(|warning| eprintln!("warning: {warning}"));
}

fn refuse(faults: &Faults, format: Format) -> ExitCode {
    match format {
        Format::Text => eprintln!("{faults}"),
        Format::Json => {
            output::json(&json!({ "valid": false, "faults": listing::faults(faults) }));
        }
    }
    ExitCode::from(BAD_CONFIG)
}

pub(crate) fn show(options: &AgentOptions, origin: bool, format: Format) -> Result<ExitCode> {
    let loaded = match settings::load(options, None) {
        Ok(loaded) => loaded,
        Err(faults) => return Ok(refuse(&faults, format)),
    };
    doubt(&loaded);
    match format {
        Format::Json => output::json(&listed(&loaded, origin)),
        Format::Text => print!("{}", written(&listed(&loaded, true), origin)),
    }
    Ok(ExitCode::SUCCESS)
}
