//! `bruit wait`: polls the agent until all conditions hold.

mod condition;

use super::Failure;
use super::follow::{Followed, RETRY_INTERVAL, is_absent};
use super::print::sanitize;
use crate::cli::{Format, WaitOptions};
use crate::exit;
use crate::output;
use condition::{Condition, Observation};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The timeout of one check. A retry uses a new connection, so a dead connection cannot use up the
/// whole wait.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const NO_RESPONSE: &str = "no response from the agent";

/// A condition and the result of its latest check.
struct Check<'a> {
    condition: Condition<'a>,
    latest: Observation,
}

impl Check<'_> {
    fn to_json(&self) -> Value {
        let Check { condition, latest } = self;
        json!({
            "kind": condition.kind(),
            "expected": condition.to_string(),
            "met": latest.met,
            "observed": latest.state,
        })
    }
}

pub(super) async fn run(
    options: &WaitOptions,
    agent: Option<&str>,
    format: Format,
) -> Result<ExitCode, Failure> {
    for name in &options.service {
        super::service::check_name(name, options.verbatim)?;
    }
    let start = Instant::now();
    let unchecked = |condition| Check { condition, latest: Observation::unmet(NO_RESPONSE) };
    let mut checks: Vec<Check<'_>> = Condition::all(options).into_iter().map(unchecked).collect();
    let met = timeout(options.timeout, poll(&mut checks, &Followed::new(agent)))
        .await
        .ok()
        .transpose()?
        .is_some();
    match format {
        Format::Json => {
            let conditions: Vec<_> = checks.iter().map(Check::to_json).collect();
            output::json(&json!({
                "met": met,
                "waited_ms": start.elapsed().as_millis() as u64,
                "conditions": conditions,
            }));
        }
        Format::Text if met => {
            for check in checks.iter() {
                println!("{}", sanitize(&check.latest.state));
            }
        }
        Format::Text => {}
    }
    if met {
        return Ok(ExitCode::SUCCESS);
    }
    let limit = humantime::format_duration(options.timeout);
    Err(Failure::new(
        exit::TIMEOUT,
        format!("timed out after {limit} waiting for {}", describe_unmet(&checks)),
    ))
}

/// Checks the conditions in turn until the latest check of each has passed.
///
/// A condition that was met is checked again in each pass, because it may no longer hold.
/// Conditions after an unmet one are also checked, so that a permanent error in any of them is
/// returned immediately.
async fn poll(checks: &mut [Check<'_>], agent: &Followed) -> Result<(), Failure> {
    let spinner = spinner();
    loop {
        for i in 0..checks.len() {
            spinner.set_message(describe_unmet(checks));
            checks[i].latest =
                match timeout(CHECK_TIMEOUT, checks[i].condition.observe(agent)).await {
                    Ok(Ok(observation)) => observation,
                    Ok(Err(failure)) if is_absent(&failure) => Observation::unmet(failure.text),
                    Ok(Err(failure)) => return Err(failure),
                    Err(_) => Observation::unmet(NO_RESPONSE),
                };
            if checks.iter().all(|check| check.latest.met) {
                return Ok(());
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn describe_unmet(checks: &[Check<'_>]) -> String {
    let unmet = checks.iter().filter(|check| !check.latest.met);
    let parts: Vec<String> = unmet
        .map(|check| format!("{} (last observed: {})", check.condition, check.latest.state))
        .collect();
    sanitize(&parts.join(" and for "))
}

/// Returns the progress line, which is drawn only on a terminal and cleared when dropped.
pub(super) fn spinner() -> ProgressBar {
    if !output::is_interactive(&std::io::stderr()) {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{spinner} {elapsed} waiting for {wide_msg}")
        .expect("a valid template");
    let spinner =
        ProgressBar::new_spinner().with_style(style).with_finish(ProgressFinish::AndClear);
    spinner.enable_steady_tick(RETRY_INTERVAL);
    spinner
}
