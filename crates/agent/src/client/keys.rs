//! `bruit keys rotate`, which asks the agent for one step after another, and
//! `bruit keys ls --cluster`.

use super::http::{Connection, decode};
use super::print::{self, sanitize};
use super::{Failure, Request, find};
use crate::cli::{Format, Output, RotateOptions};
use crate::exit;
use crate::{files, output};
use bruit::KeyRing;
use bruit::text::name_some;
use bruit_api::encryption::{
    ExportedKey, KeyExport, NextRotationStep, Obstacle, RotationPhase as Phase, RotationStep,
};
use bruit_api::problem::ProblemCode;
use indicatif::ProgressBar;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;
use zeroize::Zeroizing;

/// The maximum number of steps. A rotation takes seven, and each member that joins or competes may
/// add a few.
const MAX_STEPS: usize = 100;
/// The number of members that are named for one obstacle. The JSON output has all of them.
const MAX_NAMED: usize = 5;
/// The phases that the progress bar counts.
const PHASES: [Phase; 3] = [Phase::Install, Phase::Use, Phase::Retire];

/// The result of a rotation, as `-o json` prints it.
#[derive(Default, Serialize)]
struct Outcome {
    complete: bool,
    /// The id of the new key, once it is decided.
    key: Option<String>,
    /// Whether an earlier or concurrent command had begun the rotation.
    resumed: bool,
    members: usize,
    /// The members that stopped the rotation, or that `--force` disregarded.
    obstacles: Vec<Obstacle>,
    /// The members whose key files lack the key in use.
    outdated_key_files: Vec<String>,
    elapsed_ms: u64,
}

pub(super) async fn rotate(
    options: &RotateOptions,
    agent: Option<&str>,
    format: Format,
) -> Result<ExitCode, Failure> {
    let saved = options.out.as_deref().map(inspect_out_file).transpose()?.flatten();
    let mut connection = find::agent(agent).await?.into_checked_connection().await?;
    if options.out.is_some() {
        check_export(&mut connection).await?;
    }
    let bar = output::progress(PHASES.len() as u64, "rotating");
    let outcome = run(&mut connection, options, saved, &bar).await;
    bar.finish_and_clear();
    let outcome = outcome?;
    match format {
        Format::Json => output::json(&outcome),
        Format::Text => print_outcome(&outcome, options),
    }
    if outcome.complete {
        return Ok(ExitCode::SUCCESS);
    }
    let text = "the rotation has stopped; run this command again to continue it, or add --force \
                to go on regardless";
    Err(Failure::new(exit::PARTIAL, text))
}

/// Takes steps until the rotation is done or blocked. `saved` is the id of the key that the `--out`
/// file already has.
async fn run(
    connection: &mut Connection,
    options: &RotateOptions,
    saved: Option<String>,
    bar: &ProgressBar,
) -> Result<Outcome, Failure> {
    let start = Instant::now();
    let mut outcome = Outcome::default();
    let mut next =
        NextRotationStep { force: options.force, key: saved, ..NextRotationStep::default() };
    for count in 0..MAX_STEPS {
        let step = take_step(connection, &next, options).await?;
        if let Some(path) = &options.out
            && let Some(key) = &step.key
            && step.key != next.key
        {
            save_key(connection, key, path).await?;
        }
        if let Some(done) = PHASES.iter().position(|phase| *phase == step.phase) {
            bar.set_position(done as u64 + 1);
            bar.set_message(format!("{} on {} members", step.phase, step.members));
        }
        next.epoch = step.epoch;
        next.key = step.key.clone();
        outcome.resumed |= count == 0 && step.resumes;
        outcome.obstacles.retain(|known| step.obstacles.iter().all(|new| new.node != known.node));
        outcome.obstacles.extend(step.obstacles);
        if matches!(step.phase, Phase::Done | Phase::Blocked) {
            let complete = step.phase == Phase::Done;
            let elapsed_ms = start.elapsed().as_millis() as u64;
            let RotationStep { key, members, outdated_key_files, .. } = step;
            return Ok(Outcome {
                complete,
                key,
                members,
                outdated_key_files,
                elapsed_ms,
                ..outcome
            });
        }
    }
    let text = format!(
        "the rotation did not finish in {MAX_STEPS} steps; `bruit keys ls --cluster` shows who \
         lacks the key"
    );
    Err(Failure::new(exit::PARTIAL, text))
}

async fn take_step(
    connection: &mut Connection,
    next: &NextRotationStep,
    options: &RotateOptions,
) -> Result<RotationStep, Failure> {
    let reply = connection.request(&Request::with_body("POST", "/v1/keys/rotation", next)).await;
    let reply = reply.map_err(|Failure { code, text, .. }| {
        Failure::new(
            code,
            format!("{text}; run this command again, on any member, to continue the rotation"),
        )
    })?;
    match (&options.out, &next.key) {
        (Some(path), Some(key)) if reply.has_code(&ProblemCode::Changed) => {
            Err(exists(path, &format!("no rotation to its key {key} is unfinished")))
        }
        _ => reply.decode(),
    }
}

/// Returns the id of the key in an existing `--out` file, which an interrupted run may have
/// written. Otherwise checks that the file can be created, so that a wrong path does not stop the
/// rotation halfway.
fn inspect_out_file(path: &Path) -> Result<Option<String>, Failure> {
    if path.symlink_metadata().is_err() {
        return files::probe_secret(path).map(|()| None).map_err(|error| unwritable(path, &error));
    }
    // Reading a pipe or a terminal would block.
    match path.is_file().then(|| bruit::read_keys(path)) {
        Some(Ok(keys)) if keys.ids().count() == 1 => Ok(Some(keys.primary_id().to_string())),
        _ => Err(exists(path, "it is not a readable file with one key")),
    }
}

/// Checks that this user may obtain keys, by asking for one that does not exist. A later refusal
/// would leave a rotation unfinished.
async fn check_export(connection: &mut Connection) -> Result<(), Failure> {
    let reply = connection
        .request(&Request::with_body(
            "POST",
            "/v1/keys/export",
            &KeyExport { key: "00000000".into() },
        ))
        .await?;
    if reply.has_code(&ProblemCode::Denied) { reply.into_body().map(drop) } else { Ok(()) }
}

async fn save_key(connection: &mut Connection, id: &str, path: &Path) -> Result<(), Failure> {
    let reply = connection
        .request(&Request::with_body("POST", "/v1/keys/export", &KeyExport { key: id.into() }))
        .await?;
    // The errors of a decoder could quote the key.
    let secret = decode::<ExportedKey>(&reply.into_body()?)
        .ok()
        .map(|exported| Zeroizing::new(exported.secret));
    let key = secret
        .and_then(|secret| KeyRing::parse(&secret).ok())
        .filter(|key| key.primary_id().to_string() == id);
    let key = key.ok_or_else(|| {
        Failure::new(exit::FAILED, format!("the agent did not return the key {}", sanitize(id)))
    })?;
    match files::create_secret(path, key.print().as_bytes()) {
        // A concurrent command with the same `--out` has written the same key.
        Err(_)
            if path.is_file()
                && bruit::read_keys(path).is_ok_and(|found| found.print() == key.print()) =>
        {
            Ok(())
        }
        written => written.map_err(|error| unwritable(path, &error)),
    }
}

fn exists(path: &Path, why: &str) -> Failure {
    let remedy = "a key file is never overwritten: choose another name to start a new rotation";
    Failure::new(exit::FAILED, format!("{} exists, and {why}; {remedy}", path.display()))
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(exit::BAD_CONFIG, format!("bruit: cannot write {}: {error}", path.display()))
}

fn print_outcome(outcome: &Outcome, options: &RotateOptions) {
    let key = sanitize(outcome.key.as_deref().unwrap_or_default());
    if outcome.complete {
        let what =
            if outcome.resumed { "completed the unfinished rotation to" } else { "rotated to" };
        println!(
            "{what} key {key} on {} member{}",
            outcome.members,
            if outcome.members == 1 { "" } else { "s" }
        );
    }
    let written = outcome.key.as_ref().and(options.out.as_ref());
    if let Some(path) = written {
        println!("the key {key} is in {}", path.display());
    }
    if !outcome.outdated_key_files.is_empty() {
        let count = outcome.outdated_key_files.len();
        let source = written.map_or("`keyring` from a member's data directory".into(), |path| {
            path.display().to_string()
        });
        eprintln!(
            "bruit: warning: the key file is outdated on {count} member{}, so a new or rebuilt \
             agent cannot join with it: replace it with {source} on each machine, and reload",
            if count == 1 { "" } else { "s" }
        );
    }
    for line in describe(&outcome.obstacles) {
        eprintln!("bruit: {}{line}", if outcome.complete { "warning: " } else { "" });
    }
    if outcome.complete && !outcome.obstacles.is_empty() {
        let until = "until the new key is the first or only one in their key file";
        eprintln!("bruit: warning: because of --force, these members may be locked out {until}");
    }
}

/// Returns one line for all members that have the same obstacle.
fn describe(obstacles: &[Obstacle]) -> Vec<String> {
    let mut by_detail: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for obstacle in obstacles {
        by_detail.entry(&obstacle.detail).or_default().push(&obstacle.node);
    }
    let mut lines = Vec::new();
    for (detail, mut names) in by_detail {
        names.sort_unstable();
        let subject = match names.len() {
            1 => names[0].to_owned(),
            _ => format!("each of {}", name_some(&names, MAX_NAMED)),
        };
        lines.push(format!("{} {}", sanitize(&subject), sanitize(detail)));
    }
    lines
}

/// Runs `bruit keys ls --cluster`.
pub(super) async fn list(agent: Option<&str>, format: Output) -> Result<ExitCode, Failure> {
    let members =
        find::agent(agent).await?.request(&Request::get("/v1/keys/members")).await?.into_body()?;
    match (format, members.as_array()) {
        (Output::Text, _) => print::member_keys(&decode::<Vec<_>>(&members)?),
        (Output::Jsonl, Some(members)) => {
            for member in members {
                output::json(member);
            }
        }
        _ => output::json(&members),
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_api::encryption::ObstacleReason as Reason;

    #[test]
    fn members_with_the_same_obstacle_share_a_line() {
        let obstacle = |node: &str, reason, detail: &str| Obstacle {
            node: node.into(),
            reason,
            detail: detail.into(),
        };
        let mut obstacles: Vec<_> =
            (0..990).map(|i| obstacle(&format!("j{i:03}"), Reason::Left, "has left")).collect();
        obstacles.extend(["c", "b"].map(|node| obstacle(node, Reason::Dead, "is dead")));
        obstacles.push(obstacle("a", Reason::Permissive, "accepts plaintext"));
        assert_eq!(
            describe(&obstacles),
            [
                "a accepts plaintext",
                "each of j000, j001, j002, j003, j004 and 985 more has left",
                "each of b, c is dead"
            ]
        );
    }
}
