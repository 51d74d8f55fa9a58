//! The commands that send requests to a running agent.

mod aggregate;
mod find;
mod http;
mod kv;
mod print;
mod reset;
mod ring;
mod wait;

use crate::cli::{AggregateCommand, Client, EventCommand, EventOptions, Format, KvCommand, Output, StateCommand, WaitOptions};
use crate::output;
use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit_daemon::BAD_CONFIG;
use bruit_daemon::settings::listing;
use bruit_http::{BAD_SETTINGS, NOT_SAFE};
use http::{Reply, Socket};
use serde_json::{Map, Value, json};
use std::io::{ErrorKind, Read, Write};
use std::process::ExitCode;

/// The input limit, in bytes. It exceeds any agent's payload limit, so that the agent reports an oversized payload.
const MAX_INPUT: u64 = 64 << 10;

/// The error message for an agent that exits during a response.
const AGENT_STOPPED: &str = "the agent has stopped";

/// The path of the health report.
const HEALTH_PATH: &str = "/v1/health";

/// An error message and its exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    code: u8,
    text: String,
}

impl Failure {
    const FAILED: u8 = 1;
    const USAGE: u8 = 2;
    const UNREACHABLE: u8 = 3;
    const DENIED: u8 = 4;
    const PARTIAL: u8 = 5;
    const NOT_FOUND: u8 = 6;
    const CONFLICT: u8 = 7;
    const TIMEOUT: u8 = 8;

    fn new(code: u8, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into() }
    }
}

pub(crate) fn run(command: &Client, agent: Option<String>, format: Output) -> Result<ExitCode> {
    let request = match request(command)? {
        Ok(request) => request,
        Err(failure) => return Ok(report_failure(failure)),
    };
    with_agent(agent, async |agent| {
        let socket = find::agent(agent).await?;
        match command {
            Client::Monitor => monitor(socket, agent, format, &[]).await,
            Client::Aggregate(AggregateCommand::Watch { .. }) => {
                follow(socket, &request.path, format, |summary| Some(print::aggregate_line(summary))).await
            }
            Client::State(StateCommand::Reset { namespace, .. }) => reset::run(socket, agent, namespace, format).await,
            Client::State(StateCommand::Watch) => monitor(socket, agent, format, &["state", "state-removed", "lagged"]).await,
            Client::State(StateCommand::Rm { keys }) if keys.len() > 1 => remove(agent, keys, format).await,
            Client::State(StateCommand::Set { .. } | StateCommand::Rm { .. }) => {
                print_reply(command, kv::write_state(agent, &request).await?, format)
            }
            Client::Members { name: None, .. } if format == Output::Text => {
                let done = print_reply(command, socket.request(&request).await?, format)?;
                if is_partial(agent).await {
                    println!(
                        "Only neighbours are listed: this agent uses partial membership. `bruit peers` shows the cluster size."
                    );
                }
                Ok(done)
            }
            _ => print_reply(command, socket.request(&request).await?, format),
        }
    })
}

/// Returns whether the agent uses partial membership.
async fn is_partial(agent: Option<&str>) -> bool {
    let Ok(socket) = find::agent(agent).await else { return false };
    let info = socket.request(&Request { method: "GET", path: "/v1/info".into(), body: None }).await;
    info.is_ok_and(|info| info.value["membership"] == "partial")
}

/// Runs a `bruit kv` command.
pub(crate) fn kv(command: &KvCommand, agent: Option<String>, format: Output) -> Result<ExitCode> {
    with_agent(agent, async |agent| kv::run(command, agent, format).await)
}

/// Runs `bruit wait`.
pub(crate) fn wait(options: &WaitOptions, agent: Option<String>, format: Format) -> Result<ExitCode> {
    with_agent(agent, async |agent| wait::run(options, agent, format).await)
}

/// Runs `command` on a new runtime and reports its failure. It is passed the agent from `--agent` or `BRUIT_AGENT`, if any.
fn with_agent(agent: Option<String>, command: impl AsyncFnOnce(Option<&str>) -> Result<ExitCode, Failure>) -> Result<ExitCode> {
    let agent = agent.or_else(|| std::env::var("BRUIT_AGENT").ok()).filter(|name| !name.is_empty());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(command(agent.as_deref()));
    // Dropping the runtime would wait for a DNS lookup that has already timed out.
    runtime.shutdown_background();
    Ok(result.unwrap_or_else(report_failure))
}

fn report_failure(Failure { code, text }: Failure) -> ExitCode {
    match code {
        // Each line of a configuration error already names its source.
        BAD_CONFIG => eprintln!("{text}"),
        _ => eprintln!("bruit: {text}"),
    }
    ExitCode::from(code)
}

/// An HTTP request to the agent.
struct Request {
    method: &'static str,
    path: String,
    body: Option<Value>,
}

fn request(command: &Client) -> Result<Result<Request, Failure>> {
    let get = |path: &str| Request { method: "GET", path: path.into(), body: None };
    let send = |method, path: &str, body| Request { method, path: path.into(), body: Some(body) };
    Ok(Ok(match command {
        Client::Members { name: Some(name), .. } => get(&format!("/v1/members/{}", http::escape(name))),
        Client::Members { status: Some(status), .. } => get(&format!("/v1/members?status={}", http::escape(status))),
        Client::Members { .. } => get("/v1/members"),
        Client::Peers => get("/v1/peers"),
        Client::Why { node } => get(&format!("/v1/members/{}/why", http::escape(node))),
        Client::Info => get("/v1/info"),
        Client::Health => get(HEALTH_PATH),
        Client::Monitor => get("/v1/stream"),
        Client::Ping { name } => send("POST", &format!("/v1/members/{}/ping", http::escape(name)), json!({})),
        Client::Reachability => send("POST", "/v1/reachability", json!({})),
        Client::Reload => send("POST", "/v1/reload", json!({})),
        Client::History => get("/v1/history"),
        Client::Keys => get("/v1/keys"),
        Client::Config { .. } => get("/v1/config"),
        Client::State(state) => state_request(state),
        Client::Aggregate(command) => aggregate::request(command),
        Client::Ring(command) => ring::request(command),
        Client::Log { filter: None } => get("/v1/log"),
        Client::Log { filter: Some(filter) } => send("PUT", "/v1/log", json!({ "filter": filter })),
        Client::Join { addresses } => send("POST", "/v1/join", json!({ "addresses": addresses })),
        Client::Leave { force } => send("POST", "/v1/leave", json!({ "force": force })),
        Client::ForceLeave { name, prune, force } => {
            let mut body = json!({ "name": name, "prune": prune });
            // Older agents always force, and do not accept this field.
            if *force {
                body["force"] = json!(true);
            }
            send("POST", "/v1/force-leave", body)
        }
        Client::Tags { set, delete } => {
            let mut patch = Map::new();
            for text in set {
                let Some((key, value)) = text.split_once('=').filter(|x| !x.0.is_empty()) else {
                    return Ok(Err(Failure::new(Failure::USAGE, format!("invalid tag `{text}`: expected key=value"))));
                };
                patch.insert(key.into(), value.into());
            }
            patch.extend(delete.iter().map(|key| (key.clone(), Value::Null)));
            send("PATCH", "/v1/tags", Value::Object(patch))
        }
        Client::Event { subcommand: Some(EventCommand::Ls { tree: None }), .. } => get("/v1/events"),
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(None) }), .. } => get("/v1/events/tree"),
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(Some(id)) }), .. } => {
            get(&format!("/v1/events/tree?id={}", http::escape(id)))
        }
        Client::Event { subcommand: None, options } => send("POST", "/v1/events", event_body(options)?),
    }))
}

fn event_body(options: &EventOptions) -> Result<Value> {
    let payload = BASE64_STANDARD.encode(payload_of(options.payload.as_deref())?);
    let mut event_body = json!({ "name": options.name, "payload_base64": payload, "to": options.tags });
    if let Some(node) = &options.node {
        event_body["node"] = node.as_str().into();
    }
    if let Some(share) = options.wait {
        event_body["wait"] = share.to_string().into();
        event_body["timeout_ms"] = (options.timeout.as_millis() as u64).into();
    }
    Ok(event_body)
}

fn state_request(command: &StateCommand) -> Request {
    let path = |key: &str| match key.split_once('/') {
        Some((namespace, key)) => format!("/v1/state/namespaces/{}/{}", http::escape(namespace), http::escape(key)),
        None => format!("/v1/state/keys/{}", http::escape(key)),
    };
    let by = |node: &Option<String>| node.as_ref().map_or_else(String::new, |n| format!("?node={}", http::escape(n)));
    let get = |path| Request { method: "GET", path, body: None };
    match command {
        StateCommand::Rm { keys } => Request { method: "DELETE", path: path(keys.first().map_or("", |key| key)), body: None },
        StateCommand::Set { key, value } => Request { method: "PUT", path: path(key), body: Some(json!({ "value": value })) },
        StateCommand::Get { key, node } => get(path(key) + &by(node)),
        StateCommand::Ls { node, phi: true } => get("/v1/phi".to_owned() + &by(node)),
        StateCommand::Ls { node, phi: false } => get("/v1/state".to_owned() + &by(node)),
        StateCommand::Reset { namespace, .. } => get(reset::path(namespace)),
        StateCommand::Watch => get("/v1/stream".into()),
        StateCommand::Trace => get("/v1/trace".into()),
    }
}

/// Removes the keys one at a time, continuing after a rejection. Returns the exit code of the first failure.
async fn remove(agent: Option<&str>, keys: &[String], format: Output) -> Result<ExitCode, Failure> {
    let mut first = None;
    for key in keys {
        let one = StateCommand::Rm { keys: vec![key.clone()] };
        let reply = kv::write_state(agent, &state_request(&one)).await?;
        if let Err(failure) = print_reply(&Client::State(one), reply, format) {
            first.get_or_insert(failure.code);
            report_failure(failure);
        }
    }
    Ok(first.map_or(ExitCode::SUCCESS, ExitCode::from))
}

fn payload_of(text: Option<&str>) -> Result<Vec<u8>> {
    if text != Some("-") {
        return Ok(text.unwrap_or_default().into());
    }
    let mut payload = Vec::new();
    // Input that reaches this limit is too long for any agent, so truncating it cannot go unnoticed.
    std::io::stdin().take(MAX_INPUT / 2).read_to_end(&mut payload).context("cannot read standard input")?;
    Ok(payload)
}

fn print_reply(command: &Client, reply: Reply, format: Output) -> Result<ExitCode, Failure> {
    let Reply { status, value } = reply;
    if !(200..300).contains(&status) {
        return Err(error_response(status, &value));
    }
    match (format, &value) {
        (Output::Text, _) => print::text(command, &value),
        (Output::Jsonl, Value::Array(all)) => all.iter().for_each(output::json),
        _ if matches!(command, Client::Config { origin: false }) => output::json(&listing::without_origins(&value)),
        _ => output::json(&value),
    }
    Ok(match command {
        Client::Health if value["ok"] != true => ExitCode::FAILURE,
        // No member matches the filter, which is usually a typo.
        Client::Event { subcommand: None, .. } if value["addressed"] == 0 => ExitCode::from(Failure::NOT_FOUND),
        Client::Event { subcommand: None, .. } if value["met"] == false => ExitCode::from(Failure::PARTIAL),
        Client::Reachability if value["silent"] != json!([]) => ExitCode::from(Failure::PARTIAL),
        Client::Aggregate(AggregateCommand::Get { .. } | AggregateCommand::Ls { .. }) if value["of"] == 0 => {
            ExitCode::from(Failure::NOT_FOUND)
        }
        Client::Aggregate(_) if value["answered"].as_u64() < value["of"].as_u64() => ExitCode::from(Failure::PARTIAL),
        _ => ExitCode::SUCCESS,
    })
}

fn error_response(status: u16, problem: &Value) -> Failure {
    let code = match status {
        400 => Failure::USAGE,
        401 | 403 => Failure::DENIED,
        404 => Failure::NOT_FOUND,
        _ if problem["code"] == NOT_SAFE => Failure::PARTIAL,
        408 | 504 => Failure::TIMEOUT,
        409 | 412 => Failure::CONFLICT,
        // The agent has already retried until its own timeout.
        429 if problem["code"] == "too-many-events" => Failure::TIMEOUT,
        _ if problem["code"] == BAD_SETTINGS => BAD_CONFIG,
        _ => Failure::FAILED,
    };
    // The client only uses routes that an agent of the same version has.
    let is_unknown_route = status == 405 || problem["code"] == "no-such-route";
    let hint = if is_unknown_route { "; the agent runs an older version: restart it with this binary" } else { "" };
    let detail = problem["detail"].as_str().map_or_else(|| format!("the agent returned HTTP {status}"), str::to_owned);
    Failure::new(code, detail + hint)
}

/// Prints events of the given kinds, or all if `kinds` is empty, until the agent stops or standard output is closed.
async fn monitor(socket: Socket, agent: Option<&str>, format: Output, kinds: &[&str]) -> Result<ExitCode, Failure> {
    let wanted = |event: &Value| kinds.is_empty() || kinds.iter().any(|kind| event["kind"] == *kind);
    let text = |event: &Value| wanted(event).then(|| print::stream_line(event));
    let mut events = socket.stream("/v1/stream", None).await?;
    let mut resumed_after: Option<String> = None;
    loop {
        // The agent closes a connection whose reader stalls. The next one resumes there, and reports a gap as `lagged`.
        let broken = match print_stream(&mut events, format, text).await {
            Err(failure) if failure.code == Failure::UNREACHABLE => failure,
            outcome => return outcome,
        };
        let Some(id) = events.last_id.take().filter(|id| Some(id) != resumed_after.as_ref()) else { return Err(broken) };
        let Some(resumed) = resume(agent, &id).await else { return Err(broken) };
        (events, resumed_after) = (resumed, Some(id));
    }
}

/// Reopens the event stream after an id. Returns `None` if the agent has stopped.
async fn resume(agent: Option<&str>, id: &str) -> Option<http::EventStream> {
    find::agent(agent).await.ok()?.stream("/v1/stream", Some(id)).await.ok()
}

/// Prints the event stream at `path`. `text` formats an event for text output, or returns `None` to skip it.
async fn follow(
    socket: Socket,
    path: &str,
    format: Output,
    text: impl Fn(&Value) -> Option<String>,
) -> Result<ExitCode, Failure> {
    print_stream(&mut socket.stream(path, None).await?, format, text).await
}

async fn print_stream(
    events: &mut http::EventStream,
    format: Output,
    text: impl Fn(&Value) -> Option<String>,
) -> Result<ExitCode, Failure> {
    while let Some(event) = events.next().await? {
        let Some(line) = text(&event) else { continue };
        let line = if format == Output::Text { line } else { event.to_string() };
        let mut out = std::io::stdout().lock();
        match writeln!(out, "{line}").and_then(|()| out.flush()) {
            Err(e) if e.kind() == ErrorKind::BrokenPipe => return Ok(ExitCode::SUCCESS),
            Err(e) => return Err(Failure::new(Failure::FAILED, format!("cannot write to standard output: {e}"))),
            Ok(()) => {}
        }
    }
    Err(Failure::new(Failure::UNREACHABLE, AGENT_STOPPED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser;

    /// With partial membership, nodes that are not neighbours are counted but not named.
    #[test]
    fn an_incomplete_aggregate_exits_5_even_if_no_node_is_named() {
        for line in ["bruit agg get jobs", "bruit agg ls"] {
            let Command::Client(command) = Cli::parse_from(line.split(' ')).command else { panic!("{line}") };
            for (answered, code) in [(11, Failure::PARTIAL), (12, 0)] {
                let value = json!({ "answered": answered, "of": 12, "missing": [], "unnamed": 12 - answered });
                assert_eq!(print_reply(&command, Reply { status: 200, value }, Output::Json).unwrap(), ExitCode::from(code));
            }
        }
    }
}
