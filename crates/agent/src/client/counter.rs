//! `bruit counter`.

use super::http::decode;
use super::{MAX_INPUT, Request, find, with_cluster};
use crate::cli::{CounterCommand, Format};
use crate::{exit, output};
use anyhow::{Context, Result, ensure};
use bruit_api::counters::{CounterCall, CounterUsage};
use std::io::{BufRead, Read};
use std::process::ExitCode;
use std::time::Duration;

/// Runs a `bruit counter` command.
pub(crate) fn run(
    command: &CounterCommand,
    agent: Option<String>,
    format: Format,
) -> Result<ExitCode> {
    let (operation, options, n) = match command {
        CounterCommand::Take(amount) => ("take", &amount.counter, amount.n),
        CounterCommand::Add(amount) => ("add", &amount.counter, amount.n),
        CounterCommand::Get(counter) => ("get", counter, 0),
    };
    let call = CounterCall {
        name: options.name.clone(),
        key: if options.key == "-" { read_key()? } else { options.key.clone() },
        n,
        limit: options.limit,
        window: options.per.clone(),
        fixed: options.fixed,
    };
    let request = Request::with_body("POST", format!("/v1/counters/{operation}"), &call);
    with_cluster(agent, format, async |agent| {
        let body = find::agent(agent).await?.request(&request).await?.into_body()?;
        let usage: CounterUsage = decode(&body)?;
        let verdict = match command {
            CounterCommand::Take(_) if usage.allowed => "allowed: ",
            CounterCommand::Take(_) => "refused: ",
            _ => "",
        };
        match format {
            Format::Text => println!("{verdict}{}", describe(&usage, call.limit)),
            Format::Json => output::json(&body),
        }
        let is_refused = matches!(command, CounterCommand::Take(_)) && !usage.allowed;
        Ok(ExitCode::from(if is_refused { exit::CONFLICT } else { 0 }))
    })
}

fn read_key() -> Result<String> {
    let line = std::io::stdin().lock().take(MAX_INPUT).lines().next().transpose();
    let key = line.context("cannot read standard input")?.unwrap_or_default();
    ensure!(!key.is_empty(), "standard input has no key");
    Ok(key)
}

fn describe(usage: &CounterUsage, limit: u64) -> String {
    let used = format!("{} of {limit} used", usage.used);
    if usage.allowed {
        return used;
    }
    let wait = Duration::from_secs(usage.retry_after_ms.div_ceil(1000));
    format!("{used}; retry in {}", humantime::format_duration(wait))
}
