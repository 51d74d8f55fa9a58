//! `bruit kv`: the client of the key-value store.

mod acks;
mod delete;
mod import;
mod mirror;
mod progress;
mod purge;

use super::http::{Typed, decode, escape};
use super::{Failure, Reply, Request, error_response, find, follow, print, searching};
use crate::cli::{KvCommand, Output, WriteOptions};
use crate::exit;
use crate::output;
use crate::text::sanitize_json;
use acks::Acks;
use bruit::kv::MAX_VALUE;
use bruit_api::export::Line;
use bruit_api::kv::{Change, Entry, MergePreview, Page, ReplicaStatus};
use bruit_api::problem::ProblemCode;
use import::Imported;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::convert::identity;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};
use tokio::time::sleep;

/// How long and how often a request is retried on a node that is not synced, or whose disk is
/// behind.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The number of bytes of each value that are requested for one-line text output.
const PREVIEW_BYTES: usize = 400;

pub(super) async fn run(
    command: &KvCommand,
    agent: Option<&str>,
    format: Output,
) -> Result<ExitCode, Failure> {
    let text = format == Output::Text;
    match command {
        KvCommand::Get { key, trace } => {
            let entry = call(agent, &Request::get(format!("/v1/kv/{}?trace", escape(key)))).await?;
            if text {
                output::checked(print::kv::value(&decode(&entry)?, *trace))
            } else {
                output::json(&entry)
            }
        }
        KvCommand::Put { key, value, ttl, options } => {
            let change = Change::put(key, &value_from(value)?, *ttl);
            let mut done = change_all(agent, vec![change], options, format).await?;
            warn_if_stale(agent, "the write may replace a value that it has not received").await;
            done["key"] = key.as_str().into();
            if text { print::kv::written(&decode(&done)?) } else { output::json(&done) }
        }
        KvCommand::Del { prefix, all, options, .. } if prefix.is_some() || *all => {
            let deleted =
                delete::run(agent, prefix.as_deref(), Acks::new(&options.ack, format)).await?;
            if text {
                println!("deleted {}", counted(deleted, "key"))
            } else {
                output::json(&json!({ "deleted": deleted }))
            }
        }
        KvCommand::Del { keys, options, .. } => {
            let done = change_all(
                agent,
                keys.iter().map(|key| Change::delete(key)).collect(),
                options,
                format,
            )
            .await?;
            if text {
                let written = decode(&done)?;
                output::buffered(|| print::kv::deleted(keys, &written))
            } else {
                output::json(&done)
            }
        }
        KvCommand::Ls { prefix } => list(agent, prefix, format).await?,
        KvCommand::Export { prefix } => {
            let mut is_empty = true;
            print_entries(agent, prefix, None, |entry: Entry| {
                is_empty = false;
                if !bruit::stacks::Stack::is_reserved_in_kv(&entry.key) {
                    let left = entry.left_ms.map(|left| Duration::from_millis(left.max(1)));
                    let change = Change::put(&entry.key, &entry.bytes(), left);
                    output::json(&Line::dated(change, SystemTime::now()));
                }
            })
            .await?;
            warn_if_stale(agent, "the export may lack recent writes").await;
            if is_empty && !prefix.is_empty() {
                eprintln!(
                    "bruit: warning: no key has the prefix {prefix:?}; to save all keys, run \
                     `bruit kv export > FILE`"
                );
            }
        }
        KvCommand::Import { file, conversions, ack } => {
            let Imported { changes, expired } =
                import::run(agent, file, *conversions, Acks::new(ack, format)).await?;
            if text {
                println!("imported {}", counted(changes, "change"))
            } else {
                output::json(&json!({ "changes": changes, "expired": expired }))
            }
        }
        KvCommand::Watch { prefix, from } => {
            let from =
                from.as_ref().map_or_else(String::new, |from| format!("&from={}", escape(from)));
            let cut = if text { format!("&cut={PREVIEW_BYTES}") } else { String::new() };
            let path = format!("/v1/database/stream?prefix={}{from}{cut}", escape(prefix));
            // Waits for a node that is not synced, as reads do.
            call(agent, &Request::get(format!("/v1/kv?prefix={}&limit=1&cut=0", escape(prefix))))
                .await?;
            return follow(find::agent(agent).await?, &path, format, |change| {
                Ok(Some(print::kv::change(&decode(change)?)))
            })
            .await;
        }
        KvCommand::Mirror(options) => return mirror::run(options, agent, format).await,
        KvCommand::Status => {
            let status = call(agent, &Request::get("/v1/database")).await?;
            if text { print::kv::status(&decode(&status)?) } else { output::json(&status) }
        }
        KvCommand::Purge(options) => purge::run(agent, options, format).await?,
        KvCommand::Merge { force, yes } => {
            let path = if *force { "/v1/database/merge?force=true" } else { "/v1/database/merge" };
            if !yes {
                return Err(Failure::new(exit::USAGE, preview_merge(agent, path).await));
            }
            let merged = call(agent, &Request::new("POST", path)).await?;
            if text { print::kv::merged(&decode(&merged)?) } else { output::json(&merged) }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Warns of `risk` if the agent's replica may be stale. A token that may not ask gets no warning.
async fn warn_if_stale(agent: Option<&str>, risk: &str) {
    let status = call(agent, &Request::get("/v1/database")).await.and_then(|body| decode(&body));
    if let Ok(ReplicaStatus { stale: Some(cause), .. }) = status {
        eprintln!("bruit: warning: the agent is {}, so {risk}", print::sanitize(&cause));
    }
}

/// Says what a merge would do. No agent takes a GET request for the merge itself.
async fn preview_merge(agent: Option<&str>, path: &str) -> String {
    let preview = call(agent, &Request::get(path)).await.and_then(|body| decode(&body));
    let effect = match preview {
        Ok(MergePreview { refused: false, detail }) => format!("With it, {detail}"),
        Ok(MergePreview { detail, .. }) => format!("It would be refused now: {detail}"),
        Err(failure) => format!("Its effect is unknown: {}", failure.text),
    };
    format!("a merge cannot be undone, and needs --yes. {}", print::sanitize(&effect))
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Sends a request and returns the body of a successful response.
async fn call(agent: Option<&str>, request: &Request) -> Result<Value, Failure> {
    let reply = exchange(agent, request).await?;
    failure_of(&reply).map_or(Ok(reply.value), Err)
}

/// Sends a request, and retries it for a while if the node is not synced or is busy.
async fn exchange(agent: Option<&str>, request: &Request) -> Result<Reply, Failure> {
    Ok(exchange_as(agent, request).await?.unwrap_or_else(identity))
}

/// Like [`exchange`], for a successful response of a known type.
async fn exchange_as<T: DeserializeOwned>(
    agent: Option<&str>,
    request: &Request,
) -> Result<Typed<T>, Failure> {
    let start = Instant::now();
    loop {
        let mut connection = find::agent(agent).await?.into_checked_connection().await?;
        let outcome = connection.request_as(request).await?;
        if !outcome.as_ref().is_err_and(is_temporary) || start.elapsed() >= RETRY_TIMEOUT {
            return Ok(outcome);
        }
        drop(connection);
        // The agent logs every write, so only its probe is polled while it has no cluster.
        loop {
            sleep(RETRY_INTERVAL).await;
            if !searching::is_searching() || start.elapsed() >= RETRY_TIMEOUT {
                break;
            }
            find::agent(agent).await?.into_checked_connection().await?;
        }
    }
}

/// Sends a write to endpoint state. The store may refuse a shared key, which is retried and
/// reported as for `bruit kv`.
pub(super) async fn write_state(agent: Option<&str>, request: &Request) -> Result<Reply, Failure> {
    let reply = exchange(agent, request).await?;
    match failure_of(&reply) {
        Some(failure) if is_temporary(&reply) || reply.status == 507 => Err(failure),
        _ => Ok(reply),
    }
}

fn is_temporary(reply: &Reply) -> bool {
    reply.has_code(&ProblemCode::ReplicaUnavailable) || reply.status == 429
}

/// Returns the failure for an error response of the key-value store, or `None` for a successful
/// one.
pub(super) fn failure_of(reply: &Reply) -> Option<Failure> {
    (!reply.is_success()).then(|| store_failure(reply))
}

fn store_failure(reply: &Reply) -> Failure {
    let failure = error_response(reply);
    let code = match reply.status {
        _ if is_temporary(reply) => exit::TIMEOUT,
        413 | 422 | 507 => exit::CONFLICT,
        _ => failure.code,
    };
    Failure { code, ..failure }
}

async fn change_all(
    agent: Option<&str>,
    mut changes: Vec<Change>,
    options: &WriteOptions,
    format: Output,
) -> Result<Value, Failure> {
    for change in changes.iter_mut() {
        change.only_if.clone_from(&options.only_if);
    }
    let mut acks = Acks::new(&options.ack, format);
    let written = acks.write(agent, changes).await?;
    acks.finish("").map(|()| written)
}

/// Returns the value that an argument stands for: standard input for `-`, a file's contents for
/// `@FILE`, or else the argument.
fn value_from(argument: &OsStr) -> Result<Vec<u8>, Failure> {
    let (name, source, help): (String, Box<dyn Read>, _) = match argument.as_bytes() {
        b"-" => ("standard input".into(), Box::new(io::stdin()), ""),
        [b'@', path @ ..] => {
            let path = Path::new(OsStr::from_bytes(path));
            let help =
                "; to write a value that starts with @, pass `-` and provide it on standard input";
            let name = path.display().to_string();
            (
                name.clone(),
                Box::new(File::open(path).map_err(|e| unreadable(&name, &e, help))?),
                help,
            )
        }
        text => return Ok(text.to_vec()),
    };
    let mut value = Vec::new();
    source
        .take(MAX_VALUE as u64 + 1)
        .read_to_end(&mut value)
        .map_err(|e| unreadable(&name, &e, help))?;
    if value.len() > MAX_VALUE {
        return Err(Failure::new(
            exit::CONFLICT,
            format!("{name} exceeds the maximum value size of {MAX_VALUE} bytes"),
        ));
    }
    Ok(value)
}

fn unreadable(name: &str, error: &io::Error, help: &str) -> Failure {
    Failure::new(exit::BAD_CONFIG, format!("bruit: cannot read {name}: {error}{help}"))
}

/// Prints the entries under `prefix` in key order, page by page, because the store may be too large
/// to buffer. Values are truncated to `cut` bytes, if given.
async fn print_entries<E: DeserializeOwned>(
    agent: Option<&str>,
    prefix: &str,
    cut: Option<usize>,
    mut print: impl FnMut(E),
) -> Result<(), Failure> {
    let cut = cut.map_or_else(String::new, |cut| format!("&cut={cut}"));
    let mut after = String::new();
    loop {
        let request = Request::get(format!("/v1/kv?prefix={}{cut}{after}", escape(prefix)));
        let reply = exchange_as(agent, &request).await?.map_err(|reply| store_failure(&reply))?;
        let Page { keys, next, .. } = reply.value;
        output::buffered(|| {
            for entry in keys {
                print(entry);
            }
        });
        let Some(next) = next else { return Ok(()) };
        after = format!("&after={}", escape(&next));
    }
}

async fn list(agent: Option<&str>, prefix: &str, format: Output) -> Result<(), Failure> {
    if format == Output::Text {
        let print = |entry| println!("{}", print::kv::line(&entry));
        return print_entries(agent, prefix, Some(PREVIEW_BYTES), print).await;
    }
    let mut separator = "[";
    print_entries(agent, prefix, None, |entry: Box<RawValue>| {
        let entry = sanitize_json(entry.get());
        match format {
            Output::Json => print!("{}{entry}", std::mem::replace(&mut separator, ",")),
            _ => println!("{entry}"),
        }
    })
    .await?;
    if format == Output::Json {
        println!("{}]", if separator == "[" { "[" } else { "" });
    }
    Ok(())
}
