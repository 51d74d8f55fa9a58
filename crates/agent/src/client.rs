//! The commands that send requests to a running agent.

mod aggregate;
pub(crate) mod counter;
pub(crate) mod credentials;
mod cursor;
mod find;
mod follow;
mod force_leave;
mod handle;
mod health;
mod http;
mod instances;
mod keys;
mod kv;
mod leave;
mod members;
mod monitor;
mod print;
mod process;
mod proxy;
mod query;
mod reset;
mod ring;
mod script;
mod searching;
mod service;
mod state;
mod tls;
mod wait;
mod watch;

pub(crate) use process::supervisor;

use crate::cli::{
    AggregateCommand, Client, EventCommand, EventOptions, Format, HandleOptions, KvCommand, Output,
    QueryCommand, RotateOptions, ServiceCommand, StateCommand, WaitOptions, WatchCommand,
};
use crate::exit;
use crate::output;
use anyhow::{Context, Result};
use bruit_api::activity::{Activity, ActivityKind};
use bruit_api::aggregate::Coverage;
use bruit_api::duration::millis;
use bruit_api::events::{NewEvent, SentEvent};
use bruit_api::failure_detection::Reachability;
use bruit_api::health::Health;
use bruit_api::membership::{ForceLeave, Init, Join, Leave};
use bruit_api::problem::{ProblemCode, ProblemDetails};
use bruit_api::process::NewLogFilter;
use bruit_api::service::Instances;
use bruit_api::tags::TagPatch;
use bruit_daemon::settings::{listing, redact};
use credentials::{Credentials, TOKEN_OPTIONS};
use follow::Followed;
use http::{Reply, Socket, decode};
use serde::Serialize;
use serde_json::Value;
use state::{remove, state_request};
use std::io::{ErrorKind, Read, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;

/// The input limit, in bytes. It exceeds any agent's payload limit, so that the agent reports an
/// oversized payload.
const MAX_INPUT: u64 = 64 << 10;

/// The error message for an agent that exits during a response.
const AGENT_STOPPED: &str = "the agent has stopped";

/// The error message for an agent that lacks a route or a field that a command needs.
const AGENT_TOO_OLD: &str = "the agent runs an older version: restart it with this binary";

/// The path of the health report.
const HEALTH_PATH: &str = "/v1/health";

/// An error message and its exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    code: u8,
    text: String,
    /// Whether the failure ends every retry loop, because only an operator can fix it.
    is_permanent: bool,
    /// The status of the HTTP response that it stands for, if there was one.
    status: Option<u16>,
}

impl Failure {
    fn new(code: u8, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into(), is_permanent: false, status: None }
    }

    fn permanent(code: u8, text: impl Into<String>) -> Failure {
        Failure { is_permanent: true, ..Failure::new(code, text) }
    }
}

pub(crate) fn run(command: &Client, agent: Option<String>, format: Output) -> Result<ExitCode> {
    let request = match request(command)? {
        Ok(request) => request,
        Err(failure) => return Ok(report_failure(failure)),
    };
    let send = async |agent: Option<&str>| {
        match command {
            Client::Monitor { cursor } => {
                return monitor::run(&Followed::new(agent), format, &[], cursor.as_deref()).await;
            }
            Client::Service(ServiceCommand::Check(options)) => {
                return script::run(options, &request.path, agent).await;
            }
            Client::State(StateCommand::Watch) => {
                let kinds = [ActivityKind::State, ActivityKind::StateRemoved, ActivityKind::Lagged];
                return monitor::run(&Followed::new(agent), format, &kinds, None).await;
            }
            _ => {}
        }
        let socket = find::agent(agent).await?;
        match command {
            Client::Aggregate(AggregateCommand::Watch { .. }) => {
                follow(socket, &request.path, format, |summary| {
                    Ok(Some(print::aggregate_line(&decode(summary)?)))
                })
                .await
            }
            Client::State(StateCommand::Reset { namespace, .. }) => {
                reset::run(socket, agent, namespace, format).await
            }
            Client::State(StateCommand::Rm { keys }) if keys.len() > 1 => {
                remove(agent, keys, format).await
            }
            Client::State(StateCommand::Set { .. } | StateCommand::Rm { .. }) => {
                print_reply(command, kv::write_state(agent, &request).await?, format)
            }
            Client::Tags { set, delete } if set.is_empty() && delete.is_empty() => {
                let info = socket.request(&request).await?.into_body()?;
                print_reply(command, Reply { status: 200, value: info["tags"].clone() }, format)
            }
            Client::Members { name, filter, .. } => {
                let reply = socket.request(&request).await?;
                match name {
                    Some(_) => print_reply(command, reply, format),
                    None => members::list(command, filter, reply, agent, format).await,
                }
            }
            Client::ForceLeave { dead: true, prune, force, .. } => {
                force_leave::run(
                    ForceLeave { name: String::new(), prune: *prune, force: *force },
                    agent,
                    format,
                )
                .await
            }
            Client::Health if matches!(format, Output::Text) => {
                let report: Health = socket.request(&request).await?.decode()?;
                health::print(&report, &health::overview(agent).await);
                Ok(output::exit_code(report.ok))
            }
            Client::Init { .. } => {
                let spinner = wait::spinner().with_message("the seeds to confirm a first start");
                let reply = socket.request(&request).await?;
                spinner.finish_and_clear();
                print_reply(command, reply, format)
            }
            Client::Leave { .. } => leave::run(socket, &request, format).await,
            Client::Service(ServiceCommand::Ls(options)) => {
                print_reply(command, instances::list(socket, &request, options).await?, format)
            }
            Client::Service(_) => print_reply(
                command,
                service::require_support(socket.request(&request).await?)?,
                format,
            ),
            Client::Event { subcommand: None, options } => {
                let code = print_reply(command, socket.request(&request).await?, format)?;
                if let Some(hint) = options.hint() {
                    eprintln!("bruit: hint: {hint}");
                }
                Ok(code)
            }
            _ => print_reply(command, socket.request(&request).await?, format),
        }
    };
    match command {
        Client::Health | Client::Init { .. } | Client::Leave { .. } => with_agent(agent, send),
        _ => with_cluster(agent, format.lines(), send),
    }
}

/// Runs `bruit handle`.
pub(crate) fn handle(
    options: &HandleOptions,
    agent: Option<String>,
    format: Format,
) -> Result<ExitCode> {
    with_cluster(agent, format, async |agent| handle::run(options, agent, format).await)
}

/// Runs a `bruit kv` command.
pub(crate) fn kv(command: &KvCommand, agent: Option<String>, format: Output) -> Result<ExitCode> {
    let run = async |agent: Option<&str>| kv::run(command, agent, format).await;
    match command {
        // It logs the cause itself, for either of its agents.
        KvCommand::Mirror(_) => with_agent(agent, run),
        _ => with_cluster(agent, format.lines(), run),
    }
}

/// Runs `bruit keys ls --cluster`.
pub(crate) fn cluster_keys(agent: Option<String>, format: Output) -> Result<ExitCode> {
    with_cluster(agent, format.lines(), async |agent| keys::list(agent, format).await)
}

/// Runs `bruit keys rotate`.
pub(crate) fn rotate(
    options: &RotateOptions,
    agent: Option<String>,
    format: Format,
) -> Result<ExitCode> {
    with_cluster(agent, format, async |agent| keys::rotate(options, agent, format).await)
}

/// Runs `bruit query`.
pub(crate) fn query(
    command: &QueryCommand,
    agent: Option<String>,
    format: Format,
) -> Result<ExitCode> {
    with_cluster(agent, format, async |agent| query::run(command, agent, format).await)
}

/// Runs `bruit wait`.
pub(crate) fn wait(
    options: &WaitOptions,
    agent: Option<String>,
    format: Format,
) -> Result<ExitCode> {
    with_cluster(agent, format, async |agent| wait::run(options, agent, format).await)
}

/// Runs `bruit watch`.
pub(crate) fn watch(command: &WatchCommand, agent: Option<String>) -> Result<ExitCode> {
    let watch = async |agent: Option<&str>| watch::run(command, agent).await;
    match command {
        WatchCommand::Kv { .. } => with_cluster(agent, Format::Text, watch),
        // These log the cause themselves.
        _ => with_agent(agent, watch),
    }
}

/// Like [`with_agent`], but text output also explains why the agent has no cluster.
fn with_cluster(
    agent: Option<String>,
    format: Format,
    command: impl AsyncFnOnce(Option<&str>) -> Result<ExitCode, Failure>,
) -> Result<ExitCode> {
    with_agent(agent, async |agent| match format {
        Format::Text => searching::explain(agent, command(agent)).await,
        Format::Json => command(agent).await,
    })
}

/// Runs `command` on a new runtime and reports its failure. It is passed the agent from `--agent`
/// or `BRUIT_AGENT`, if any.
fn with_agent(
    agent: Option<String>,
    command: impl AsyncFnOnce(Option<&str>) -> Result<ExitCode, Failure>,
) -> Result<ExitCode> {
    let agent = agent.or_else(|| std::env::var("BRUIT_AGENT").ok()).filter(|name| !name.is_empty());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.spawn(crate::reaper::run());
    let result =
        Credentials::own().check_flags().and_then(|()| runtime.block_on(command(agent.as_deref())));
    let result =
        result.map_err(|failure| runtime.block_on(verify_blame(failure, agent.as_deref())));
    // Dropping the runtime would wait for a DNS lookup that has already timed out.
    runtime.shutdown_background();
    Ok(result.unwrap_or_else(report_failure))
}

/// Corrects an error that blames the agent's age, unless the agent is older or does not say.
async fn verify_blame(mut failure: Failure, agent: Option<&str>) -> Failure {
    let numbers = |version: &str| -> Vec<Option<u32>> {
        version.split('.').map(|part| part.parse().ok()).collect()
    };
    let info = async { find::agent(agent).await?.request(&Request::get("/v1/info")).await };
    if failure.text.contains(AGENT_TOO_OLD)
        && let Ok(reply) = info.await
        && let Some(version) = reply.value["version"].as_str()
        && numbers(version) >= numbers(env!("CARGO_PKG_VERSION"))
    {
        failure.text =
            failure.text.replace(AGENT_TOO_OLD, "the agent does not accept this request");
    }
    failure
}

fn report_failure(Failure { code, text, .. }: Failure) -> ExitCode {
    let text = redact(&text);
    match code {
        // Each line of a configuration error already names its source.
        exit::BAD_CONFIG => eprintln!("{text}"),
        _ => eprintln!("bruit: {text}"),
    }
    ExitCode::from(code)
}

/// An HTTP request to the agent.
struct Request {
    method: &'static str,
    path: String,
    /// The body, as JSON.
    body: Option<String>,
}

impl Request {
    /// Creates a request without a body.
    fn new(method: &'static str, path: impl Into<String>) -> Request {
        Request { method, path: path.into(), body: None }
    }

    fn get(path: impl Into<String>) -> Request {
        Request::new("GET", path)
    }

    fn with_body(method: &'static str, path: impl Into<String>, body: &impl Serialize) -> Request {
        Request {
            body: Some(serde_json::to_string(body).expect("a request is plain data")),
            ..Request::new(method, path)
        }
    }
}

fn request(command: &Client) -> Result<Result<Request, Failure>> {
    let get = |path: &str| Request::get(path);
    Ok(Ok(match command {
        // Agents that ignore unknown parameters miss only the members that they list as dead.
        Client::Members { missing: true, rtt, .. } => {
            get(&(members::path(None, Some("dead"), *rtt) + "&missing=true"))
        }
        Client::Members { name, status, rtt, .. } => {
            get(&members::path(name.as_deref(), status.as_deref(), *rtt))
        }
        Client::Peers => get("/v1/peers"),
        Client::Why { node } => get(&format!("/v1/members/{}/why", http::escape(node))),
        Client::Info => get("/v1/info"),
        Client::Health => get(HEALTH_PATH),
        Client::Monitor { .. } => get("/v1/stream"),
        Client::Ping { name } => {
            Request::new("POST", format!("/v1/members/{}/ping", http::escape(name)))
        }
        Client::Reachability => Request::new("POST", "/v1/reachability"),
        Client::Reload => Request::new("POST", "/v1/reload"),
        Client::History => get("/v1/history"),
        Client::Keys => get("/v1/keys"),
        Client::Config { .. } => get("/v1/config"),
        Client::State(state) => state_request(state),
        Client::Aggregate(command) => aggregate::request(command),
        Client::Ring(command) => ring::request(command),
        Client::Service(command) => return Ok(service::request(command)),
        Client::Log { filter: None } => get("/v1/log"),
        Client::Log { filter: Some(filter) } => {
            Request::with_body("PUT", "/v1/log", &NewLogFilter { filter: filter.clone() })
        }
        Client::Init { force } => Request::with_body("POST", "/v1/init", &Init { force: *force }),
        Client::Join { addresses } => {
            Request::with_body("POST", "/v1/join", &Join { addresses: addresses.clone() })
        }
        Client::Leave { force, .. } => {
            Request::with_body("POST", "/v1/leave", &Leave { force: *force })
        }
        Client::ForceLeave { left: true, .. } => Request::new("POST", "/v1/force-leave/left"),
        Client::ForceLeave { name, prune, force, .. } => {
            let name = name.clone().unwrap_or_default();
            Request::with_body(
                "POST",
                "/v1/force-leave",
                &ForceLeave { name, prune: *prune, force: *force },
            )
        }
        // Unlike `/v1/tags`, this route needs only the scope `read`.
        Client::Tags { set, delete } if set.is_empty() && delete.is_empty() => get("/v1/info"),
        Client::Tags { set, delete } => {
            let mut patch = TagPatch::new();
            for text in set {
                let Some((key, value)) = text.split_once('=').filter(|x| !x.0.is_empty()) else {
                    return Ok(Err(Failure::new(
                        exit::USAGE,
                        format!("invalid tag `{text}`: expected key=value"),
                    )));
                };
                patch.insert(key.into(), Some(value.into()));
            }
            patch.extend(delete.iter().map(|key| (key.clone(), None)));
            Request::with_body("PATCH", "/v1/tags", &patch)
        }
        Client::Event { subcommand: Some(EventCommand::Ls { tree: None }), .. } => {
            get("/v1/events")
        }
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(None) }), .. } => {
            get("/v1/events/tree")
        }
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(Some(id)) }), .. } => {
            get(&format!("/v1/events/tree?id={}", http::escape(id)))
        }
        Client::Event { subcommand: None, options } => {
            Request::with_body("POST", "/v1/events", &new_event(options)?)
        }
    }))
}

fn new_event(options: &EventOptions) -> Result<NewEvent> {
    Ok(NewEvent {
        name: options.name.clone().unwrap_or_default(),
        payload: None,
        payload_base64: Some(bruit_api::bytes::to_base64(&payload_of(options.payload.as_deref())?)),
        to: options.tags.clone(),
        node: options.node.clone(),
        wait: options.wait.map(|share| share.to_string()),
        timeout_ms: options.wait.map(|_| millis(options.timeout)),
    })
}

fn payload_of(text: Option<&str>) -> Result<Vec<u8>> {
    if text != Some("-") {
        return Ok(text.unwrap_or_default().into());
    }
    let mut payload = Vec::new();
    // Input that reaches this limit is too long for any agent, so truncating it cannot go
    // unnoticed.
    std::io::stdin()
        .take(MAX_INPUT / 2)
        .read_to_end(&mut payload)
        .context("cannot read standard input")?;
    Ok(payload)
}

fn print_reply(command: &Client, reply: Reply, format: Output) -> Result<ExitCode, Failure> {
    let value = reply.into_body()?;
    output::buffered(|| {
        match (format, &value) {
            (Output::Text, _) => print::text(command, &value)?,
            (Output::Jsonl, Value::Array(all)) => {
                for item in all {
                    output::json(item);
                }
            }
            _ if matches!(command, Client::Config { origin: false }) => {
                output::json(&listing::without_origins(&value))
            }
            _ => output::json(&value),
        }
        Ok::<_, Failure>(())
    })?;
    exit_code(command, &value).map(ExitCode::from)
}

/// Returns the exit code for a successful response, which may still report a failed check or
/// missing members.
fn exit_code(command: &Client, body: &Value) -> Result<u8, Failure> {
    Ok(match command {
        Client::Health if !decode::<Health>(body)?.ok => exit::FAILED,
        Client::Event { subcommand: None, .. } => match decode::<SentEvent>(body)? {
            // No member matches the filter, which is usually a typo.
            SentEvent { addressed: Some(0), .. } => exit::NOT_FOUND,
            SentEvent { met: Some(false), .. } => exit::PARTIAL,
            _ => 0,
        },
        Client::Service(ServiceCommand::Ls(options))
            if options.name.is_some() && decode::<Instances>(body)?.instances.is_empty() =>
        {
            exit::NOT_FOUND
        }
        Client::Reachability if !decode::<Reachability>(body)?.silent.is_empty() => exit::PARTIAL,
        Client::Aggregate(AggregateCommand::Get { .. } | AggregateCommand::Ls { .. }) => {
            match decode::<Coverage>(body)? {
                Coverage { of: 0, .. } => exit::NOT_FOUND,
                Coverage { answered, of, .. } if answered < of => exit::PARTIAL,
                _ => 0,
            }
        }
        _ => 0,
    })
}

fn error_response(reply: &Reply) -> Failure {
    let status = reply.status;
    let ProblemDetails { code: cause, detail, .. } = reply.problem();
    let is_unknown_parameter = status == 400 && detail.starts_with("unknown query parameter");
    let code = match status {
        _ if is_unknown_parameter => exit::CONFLICT,
        400 => exit::USAGE,
        401 | 403 => exit::DENIED,
        404 => exit::NOT_FOUND,
        _ if cause == ProblemCode::TooFewAcks => exit::PARTIAL,
        408 | 504 => exit::TIMEOUT,
        409 | 412 => exit::CONFLICT,
        // The agent has already retried until its own timeout.
        429 if cause == ProblemCode::TooManyEvents => exit::TIMEOUT,
        _ if cause == ProblemCode::BadConfig => exit::BAD_CONFIG,
        _ => exit::FAILED,
    };
    // The client only uses routes and parameters that an agent of the same version has.
    let is_unknown_route = status == 405 || cause == ProblemCode::NoSuchRoute;
    let hint = match status {
        _ if is_unknown_route || is_unknown_parameter => format!("; {AGENT_TOO_OLD}"),
        401 => format!("; give it with {TOKEN_OPTIONS}"),
        _ => String::new(),
    };
    let detail =
        if detail.is_empty() { format!("the agent returned HTTP {status}") } else { detail };
    Failure {
        code,
        text: detail + &hint,
        is_permanent: code == exit::DENIED || cause == ProblemCode::TlsRequired,
        status: Some(status),
    }
}

/// Decodes an event of `/v1/stream`. A kind from a newer agent may use a field for another type, so
/// only its name is kept then.
fn activity(event: &Value) -> Activity {
    decode(event).unwrap_or_else(|_| {
        Activity::new(ActivityKind::Other(event["kind"].as_str().unwrap_or_default().into()))
    })
}

/// Prints the event stream at `path`. `text` formats an event for text output, or returns `None` to
/// skip it.
async fn follow(
    socket: Socket,
    path: &str,
    format: Output,
    text: impl Fn(&Value) -> Result<Option<String>, Failure>,
) -> Result<ExitCode, Failure> {
    let mut events = socket.stream(path, None).await?;
    while let Some(event) = events.next().await? {
        let Some(line) = text(&event)? else { continue };
        let line = if format == Output::Text { line } else { event.to_string() };
        if write_line(&line)?.is_break() {
            return Ok(ExitCode::SUCCESS);
        }
    }
    Err(Failure::new(exit::UNREACHABLE, AGENT_STOPPED))
}

/// Prints a line of a stream. Breaks if the reader has closed standard output.
fn write_line(line: &str) -> Result<ControlFlow<()>, Failure> {
    let mut out = std::io::stdout().lock();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(e) => Err(Failure::new(exit::FAILED, format!("cannot write to standard output: {e}"))),
        Ok(()) => Ok(ControlFlow::Continue(())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser;
    use serde_json::json;

    #[test]
    fn stream_event_of_a_newer_agent_is_shown_by_its_kind() {
        assert_eq!(
            print::stream_line(&activity(
                &json!({ "kind": "query", "name": "load", "replies": 3 })
            )),
            "query load"
        );
        assert_eq!(
            print::stream_line(&activity(&json!({ "kind": "query", "value": [1] }))),
            "query"
        );
    }

    /// With partial membership, nodes that are not neighbours are counted but not named.
    #[test]
    fn an_incomplete_aggregate_exits_5_even_if_no_node_is_named() {
        for line in ["bruit agg get jobs", "bruit agg ls"] {
            let Command::Client(command) = Cli::parse_from(line.split(' ')).command else {
                panic!("{line}")
            };
            for (answered, code) in [(11, exit::PARTIAL), (12, 0)] {
                let value = json!({
                    "answered": answered,
                    "of": 12,
                    "missing": [],
                    "unnamed": 12 - answered,
                });
                assert_eq!(
                    print_reply(&command, Reply { status: 200, value }, Output::Json).unwrap(),
                    ExitCode::from(code)
                );
            }
        }
    }
}
