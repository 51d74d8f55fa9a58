//! `bruit kv purge`: starts a purge on the agent, and shows its progress until it ends.

use super::{call, counted, exchange, failure_of};
use crate::cli::{Output, PurgeOptions};
use crate::client::http::decode;
use crate::client::process::stop_signal;
use crate::client::{Failure, Request, find};
use crate::text::sanitize;
use crate::{exit, output};
use bruit_api::problem::ProblemCode;
use bruit_api::purge::{NewPurge, Purge, PurgeStage};
use indicatif::BinaryBytes;
use serde_json::Value;
use std::time::{Duration, Instant};

const PATH: &str = "/v1/database/purge";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// When the progress is first printed without a terminal, and how often after that.
const FIRST_REPORT: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of members that a line names.
const MAX_NAMES: usize = 5;

pub(super) async fn run(
    agent: Option<&str>,
    options: &PurgeOptions,
    format: Output,
) -> Result<(), Failure> {
    let started = start(agent, options).await?;
    let stop = stop_signal()?;
    let Purge { lost_members, replicas, .. } = decode(&started)?;
    if options.force && !lost_members.is_empty() {
        eprintln!(
            "bruit: warning: ignoring {} ({}); one that returns after a purge drops the old keys \
             that only it has, and saves them in its kv-lost.jsonl",
            counted(lost_members.len() as u64, "missing member"),
            names(&lost_members)
        );
    }
    let with_hint = |failure: Failure, hint: &str| {
        let hint = if options.yes { hint } else { "nothing has changed" };
        Failure { text: format!("{}; {hint}", failure.text), ..failure }
    };
    let body = tokio::select! {
        body = wait(agent, started) => body.map_err(|failure| {
            let hint = "a purge that has reached the disk continues, even after a restart: run \
                        the command again to see whether anything is left";
            with_hint(failure, hint)
        })?,
        () = stop => {
            let hint = "the purge continues on the agent: run the command again to wait for it";
            return Err(with_hint(Failure::new(exit::FAILED, "interrupted"), hint));
        }
    };
    let purge: Purge = decode(&body)?;
    if let Some(refusal) = &purge.refusal {
        return Err(Failure::new(exit::CONFLICT, sanitize(refusal)));
    }
    if purge.replicas < replicas && !purge.dry_run {
        eprintln!(
            "bruit: warning: {} failed or left during the purge (see `bruit members`); one that \
             returns follows it then",
            counted((replicas - purge.replicas) as u64, "replica")
        );
    }
    if format == Output::Text {
        print_summary(&purge, replicas == 0);
    } else {
        output::json(&body);
    }
    Ok(())
}

/// Starts a purge, or finds the same one already running. Returns its progress.
async fn start(agent: Option<&str>, options: &PurgeOptions) -> Result<Value, Failure> {
    let request = NewPurge {
        older_than: Some(humantime::format_duration(options.older_than).to_string()),
        force: options.force,
        dry_run: !options.yes,
    };
    let reply = exchange(agent, &Request::with_body("POST", PATH, &request)).await?;
    if reply.has_code(&ProblemCode::PurgeRunning)
        && let Ok(body) = call(agent, &Request::get(PATH)).await
        && let running = decode::<Purge>(&body)?
        && !running.is_finished()
        && running.dry_run == request.dry_run
        && u128::from(running.older_than_ms) == options.older_than.as_millis()
    {
        eprintln!("bruit: the same request is already in progress; waiting for it");
        return Ok(body);
    }
    failure_of(&reply).map_or(Ok(reply.value), Err)
}

/// Polls the purge that `body` describes, and returns its final state.
async fn wait(agent: Option<&str>, mut body: Value) -> Result<Value, Failure> {
    let Purge { id, .. } = decode(&body)?;
    // A single connection cannot reach a restarted agent, whose ids begin again.
    let mut connection = find::agent(agent).await?.into_connection().await?;
    let spinner = output::spinner();
    let started = Instant::now();
    let mut next_report = started + FIRST_REPORT;
    loop {
        let purge: Purge = decode(&body)?;
        if purge.id != id {
            let text = "another purge was requested before the outcome of this one was read";
            return Err(Failure::new(exit::FAILED, text));
        }
        if purge.is_finished() {
            return Ok(body);
        }
        let mut message = activity(&purge);
        if started.elapsed() >= REPORT_INTERVAL {
            message += "; `bruit health` on each replica shows what delays it";
        }
        spinner.set_message(message.clone());
        spinner.tick();
        if spinner.is_hidden() && Instant::now() >= next_report {
            eprintln!("bruit: {message}");
            next_report = Instant::now() + REPORT_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        body = connection.request(&Request::get(PATH)).await?.into_body()?;
    }
}

/// Describes what a running purge is doing.
fn activity(purge: &Purge) -> String {
    let step = match &purge.stage {
        PurgeStage::Checking => "checking the replicas".into(),
        PurgeStage::Removing => {
            let tombstones = counted(purge.tombstones, "tombstone");
            return format!("removing {tombstones}: {:.0} %", purge.progress * 100.0);
        }
        PurgeStage::Replicating => {
            let followed = purge.replicas.saturating_sub(purge.waiting_for.len());
            format!("purged on {} of {} replicas", followed + 1, purge.replicas + 1)
        }
        other => sanitize(other.as_str()),
    };
    match &purge.waiting_for[..] {
        [] => step,
        awaited => format!("{step}; waiting for {}", names(awaited)),
    }
}

fn print_summary(purge: &Purge, is_alone: bool) {
    let age = age(purge.older_than_ms);
    let tombstones = counted(purge.tombstones, "tombstone");
    let size = BinaryBytes(purge.bytes);
    let replicas = match purge.replicas {
        0 => "this replica".into(),
        others => format!("each of {} replicas", others + 1),
    };
    if purge.tombstones == 0 {
        println!("nothing to purge: no tombstone is older than {age}");
    } else if purge.dry_run {
        println!("would purge {tombstones} older than {age}, and free {size} on {replicas}");
    } else {
        println!("purged {tombstones} older than {age}, and freed {size} on {replicas}");
    }
    if purge.too_young > 0 {
        let verb = if purge.too_young == 1 { "is" } else { "are" };
        let can_lower =
            Duration::from_millis(purge.older_than_ms) > bruit::kv::PurgeOptions::MIN_AGE;
        let hint = if can_lower { "; --older-than lowers the age, down to 1h" } else { "" };
        println!("{} {verb} too young{hint}", counted(purge.too_young, "tombstone"));
    }
    if is_alone && purge.tombstones > 0 {
        eprintln!(
            "bruit: warning: no other replica takes part; if this database also runs elsewhere, \
             the two sides may diverge, and agents that have been stopped or alone drop the old \
             keys that this one lacks"
        );
    }
    if purge.dry_run && purge.tombstones > 0 {
        println!("nothing has changed; add --yes to purge, which cannot be undone");
    }
}

/// Formats an age. Whole days stay days, because `humantime` has months of 30.44 days.
fn age(ms: u64) -> String {
    const DAY_MS: u64 = 24 * 3600 * 1000;
    if ms.is_multiple_of(DAY_MS) {
        counted(ms / DAY_MS, "day")
    } else {
        humantime::format_duration(Duration::from_millis(ms)).to_string()
    }
}

fn names(members: &[String]) -> String {
    let (named, others) = members.split_at(members.len().min(MAX_NAMES));
    let named = sanitize(&named.join(", "));
    if others.is_empty() { named } else { format!("{named} and {} more", others.len()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_names_the_first_awaited_replicas() {
        let purge = Purge {
            stage: PurgeStage::Replicating,
            replicas: 9,
            waiting_for: ('a'..='g').map(String::from).collect(),
            ..Purge::default()
        };
        assert_eq!(
            activity(&purge),
            "purged on 3 of 10 replicas; waiting for a, b, c, d, e and 2 more"
        );
    }
}
