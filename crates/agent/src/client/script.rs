//! `bruit service check`: runs a script periodically, and reports each result to a TTL check.

use super::follow::{Followed, is_transient_at_first};
use super::print::sanitize;
use super::process::{Invocation, Outcome, program, stop_signal};
use super::service::require_support;
use super::{Failure, Request, exit};
use crate::cli::ScriptOptions;
use bruit_api::check::{CheckReport, CheckStatus, LocalChecks, MAX_OUTPUT_BYTES};
use bruit_daemon::{Schedule, mask_arguments};
use futures_util::FutureExt;
use humantime::format_duration;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MAX_DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before a result is sent again to an agent that has not taken it.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
/// More than the agent keeps, so that it recognises a credential at the end of that.
const CAPTURED_BYTES: usize = 2 * MAX_OUTPUT_BYTES;

/// Sends the results to an agent, through its restarts.
struct Reporter<'a> {
    options: &'a ScriptOptions,
    agent: Followed,
    path: &'a str,
    /// The shortest TTL of the checks that took the last report.
    ttl: Option<Duration>,
    /// The last line that was logged.
    logged: String,
    schedule: Schedule,
}

/// Runs until a signal arrives. The reports go to `path`.
pub(super) async fn run(
    options: &ScriptOptions,
    path: &str,
    agent: Option<&str>,
) -> Result<ExitCode, Failure> {
    program::check(&options.command)
        .map_err(|why| Failure::new(exit::BAD_CONFIG, format!("bruit: {why}")))?;
    let stop = stop_signal()?.shared();
    // A `bruit` command in the script then talks to the same agent.
    let environment: Vec<(OsString, OsString)> =
        agent.iter().map(|agent| ("BRUIT_AGENT".into(), agent.into())).collect();
    let invocation = Invocation {
        command: &options.command,
        environment: &environment,
        input: &[],
        timeout: options.timeout,
        capture: Some(CAPTURED_BYTES),
    };
    let mut reporter = Reporter {
        options,
        agent: Followed::new(agent),
        path,
        ttl: None,
        logged: String::new(),
        schedule: Schedule::default(),
    };
    loop {
        let started = Instant::now();
        let (outcome, captured) = invocation.run(stop.clone()).await;
        let report = report(&outcome, &captured.bytes, options);
        tokio::select! {
            biased;
            () = stop.clone() => return Ok(ExitCode::SUCCESS),
            delivered = reporter.deliver(&report, started) => delivered?,
        }
    }
}

fn report(outcome: &Outcome, output: &[u8], options: &ScriptOptions) -> CheckReport {
    let (code, error) = outcome.code_or_error();
    let status = match code {
        Some(0) => CheckStatus::Passing,
        Some(1) if !options.no_warning => CheckStatus::Warning,
        _ => CheckStatus::Failing,
    };
    let heading = error.map(|error| error + "\n").unwrap_or_default();
    let arguments: Vec<String> =
        options.command.iter().skip(1).map(|word| word.to_string_lossy().into()).collect();
    CheckReport {
        status,
        reason: format!("the script {outcome}"),
        output: heading + &mask_arguments(&String::from_utf8_lossy(output), &arguments),
    }
}

impl Reporter<'_> {
    fn interval(&self) -> Duration {
        let default =
            self.ttl.map_or(MAX_DEFAULT_INTERVAL, |ttl| MAX_DEFAULT_INTERVAL.min(ttl / 3));
        self.options.interval.unwrap_or(default)
    }

    /// Sends a result until the agent takes it, and returns when the next run is due. Once a check
    /// has taken a report, its absence is no mistake: it may be registered again.
    async fn deliver(&mut self, report: &CheckReport, started: Instant) -> Result<(), Failure> {
        while let Err(failure) = self.send(report).await {
            // A partial result is a report that a check has taken, but the agent has not saved.
            let has_check = self.ttl.is_some() || failure.code == exit::PARTIAL;
            if failure.is_permanent || !(has_check || is_transient_at_first(&failure)) {
                return Err(failure);
            }
            self.log(format!("cannot report: {}", failure.text));
            if started.elapsed() + RESEND_INTERVAL >= self.interval() {
                break;
            }
            sleep(RESEND_INTERVAL).await;
        }
        let has_passed = report.status != CheckStatus::Failing;
        sleep(self.schedule.pause(has_passed, self.interval(), started.elapsed())).await;
        Ok(())
    }

    async fn send(&mut self, report: &CheckReport) -> Result<(), Failure> {
        let request = Request::with_body("POST", self.path, report);
        let reply = self.agent.socket().await?.request(&request).await?;
        let LocalChecks { checks } = require_support(reply)?.decode()?;
        self.ttl = checks.iter().filter_map(|check| check.ttl_ms).min().map(Duration::from_millis);
        let mut line = format!("{}: {}", report.status, report.reason);
        if let Some(ttl) = self.ttl.filter(|ttl| *ttl <= self.interval()) {
            line += &format!("; the TTL of {} expires before the next run", format_duration(ttl));
        }
        self.log(line);
        Ok(())
    }

    fn log(&mut self, line: String) {
        if line != self.logged {
            eprintln!("bruit: {}", sanitize(&line));
            self.logged = line;
        }
    }
}
