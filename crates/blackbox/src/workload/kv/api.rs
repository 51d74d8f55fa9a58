//! Key-value operations over HTTP and the CLI, and the classification of their results.

use super::value::{self, PREVIEW_BYTES};
use crate::client::{CliOutput, HttpError, OPERATION_TIMEOUT, Response};
use crate::history;
use crate::history::kv::{
    Event, Interface, Listing, Mutation, Read, ReadOutcome, Scope, Stored, Version, Write,
    WriteOutcome,
};
use crate::node::Node;
use crate::workload::Context;
use serde_json::{Value, json};
use std::time::Duration;

/// How long a write waits for other nodes. It is short, so that clients stay active during a
/// partition.
const ACK_WAIT: &str = "1s";
/// Smaller than a full listing, so that pagination is used.
const PAGE_KEYS: usize = 200;
/// The problem codes of a node that has no complete replica, and of one that has not found its
/// cluster.
const NOT_SYNCED: [&str; 2] = ["not-whole", "not-synced"];
const EXIT_NOT_FOUND: i32 = 6;
const EXIT_CONFLICT: i32 = 7;

/// The key-value API of one node.
pub(super) struct Api<'a> {
    cx: &'a Context,
    pub(super) node: Node,
}

impl<'a> Api<'a> {
    pub(super) fn new(cx: &'a Context, node: Node) -> Api<'a> {
        Api { cx, node }
    }

    /// Performs and records a write. Returns false if it certainly had no effect.
    pub(super) fn write(&self, interface: Interface, mutations: Vec<Mutation>, ack: usize) -> bool {
        let start = self.cx.history.now();
        let outcome = match (interface, mutations.as_slice()) {
            (Interface::Cli, [mutation]) => self.write_cli(mutation, ack),
            (Interface::CreateOnly, [Mutation { key, value: Some(id), .. }]) => write_outcome(
                self.cx.client.create(
                    self.node,
                    &format!("/v1/kv/{key}"),
                    value::text(*id).as_bytes(),
                ),
                1,
            ),
            _ => write_outcome(self.write_http(&mutations, ack), ack),
        };
        let is_refused = matches!(outcome, WriteOutcome::Refused(_));
        self.record(start, Event::Write(Write { node: self.node, interface, mutations, outcome }));
        !is_refused
    }

    /// Performs and records a read.
    pub(super) fn read(&self, interface: Interface, scope: Scope) {
        let start = self.cx.history.now();
        let outcome = match (interface, &scope) {
            (Interface::Cli, Scope::Key(key)) => self.read_cli(&["kv", "get", key, "-o", "json"]),
            (Interface::Cli, Scope::Prefix(prefix)) => self.read_cli(&["kv", "export", prefix]),
            (_, Scope::Key(key)) => self.get(key),
            (_, Scope::Prefix(prefix)) => self.list(prefix),
        };
        self.record(start, Event::Read(Read { node: self.node, interface, scope, outcome }));
    }

    pub(super) fn list(&self, prefix: &str) -> ReadOutcome {
        let mut keys = Listing::new();
        let mut after = String::new();
        loop {
            let path =
                format!("/v1/kv?prefix={prefix}&limit={PAGE_KEYS}&cut={PREVIEW_BYTES}{after}");
            let page = match self.cx.client.get(self.node, &path) {
                Ok(response) if response.status == 200 => response.json(),
                other => return read_failure(other),
            };
            let Some(entries) = page["keys"].as_array() else {
                return ReadOutcome::Failed("malformed page".into());
            };
            keys.extend(entries.iter().map(parse_entry));
            match page["next"].as_str() {
                Some(next) if !entries.is_empty() => after = format!("&after={next}"),
                _ => return ReadOutcome::Answered(keys),
            }
        }
    }

    /// Returns the checksum of the node's data and the number of its peers.
    pub(super) fn status(&self) -> Option<(String, usize)> {
        let status = self.cx.client.get(self.node, "/v1/database").ok()?.json();
        Some((status["sum"].as_str()?.to_owned(), status["members"].as_array()?.len()))
    }

    /// Writes a key outside the workload's prefix, and returns whether all nodes acknowledged it.
    pub(super) fn flush(&self) -> bool {
        let path = format!("/v1/kv/flush?ack={}&wait=10s", self.cx.layout.nodes.len());
        self.cx
            .client
            .request(self.node, "PUT", &path, b"flush")
            .is_ok_and(|response| response.status == 200)
    }

    fn record(&self, start: Duration, event: Event) {
        self.cx.history.record(start, history::Event::Kv(event));
    }

    fn write_http(&self, mutations: &[Mutation], ack: usize) -> Result<Response, HttpError> {
        let request = |method, path: &str, body: &str| {
            self.cx.client.request(self.node, method, path, body.as_bytes())
        };
        if let [Mutation { key, value, ttl }] = mutations {
            let wait = (ack > 1).then(|| format!("ack={ack}&wait={ACK_WAIT}"));
            let query: Vec<String> = wait
                .into_iter()
                .chain(ttl.map(|ttl| format!("ttl={}", milliseconds(ttl))))
                .collect();
            let path = format!("/v1/kv/{key}?{}", query.join("&"));
            return value.map_or_else(
                || request("DELETE", &path, ""),
                |id| request("PUT", &path, &value::text(id)),
            );
        }
        let change = |mutation: &Mutation| match mutation.value {
            Some(id) => {
                let ttl = mutation.ttl.map(milliseconds);
                json!({ "key": mutation.key, "value": value::text(id), "ttl": ttl })
            }
            None => json!({ "key": mutation.key, "delete": true }),
        };
        let mut body = json!({ "changes": mutations.iter().map(change).collect::<Vec<_>>() });
        if ack > 1 {
            body["ack"] = ack.into();
            body["wait"] = ACK_WAIT.into();
        }
        self.cx.client.send_json(self.node, "POST", "/v1/kv", &body)
    }

    fn write_cli(&self, mutation: &Mutation, ack: usize) -> WriteOutcome {
        let text = mutation.value.map(value::text);
        let ttl = mutation.ttl.map(milliseconds);
        let ack_text = ack.to_string();
        let mut args = vec!["kv", if text.is_some() { "put" } else { "del" }, &mutation.key];
        args.extend(text.as_deref());
        args.extend(ttl.iter().flat_map(|ttl| ["--ttl", ttl]));
        args.extend(["--ack", &ack_text, "--wait", ACK_WAIT, "-o", "json"]);
        match self.cx.client.cli(self.node, &args, OPERATION_TIMEOUT) {
            Some(CliOutput { code: 0, stdout }) => {
                acknowledgement(&serde_json::from_str(&stdout).unwrap_or_default(), ack)
            }
            Some(CliOutput { code: code @ (EXIT_NOT_FOUND | EXIT_CONFLICT), .. }) => {
                WriteOutcome::Refused(format!("exit {code}"))
            }
            Some(CliOutput { code, .. }) => WriteOutcome::Unknown(format!("exit {code}")),
            None => WriteOutcome::Unknown("timeout".into()),
        }
    }

    fn get(&self, key: &str) -> ReadOutcome {
        match self.cx.client.get(self.node, &format!("/v1/kv/{key}")) {
            Ok(response) if response.status == 200 => {
                let value = value::identify(&response.text(), response.body.len());
                let stored = Stored {
                    value,
                    version: response.etag.as_deref().and_then(Version::parse),
                    ttl_left: None,
                };
                ReadOutcome::Answered([(key.to_owned(), stored)].into())
            }
            Ok(response) if response.status == 404 => ReadOutcome::Answered(Listing::new()),
            other => read_failure(other),
        }
    }

    /// Runs a command that prints one entry a line.
    fn read_cli(&self, args: &[&str]) -> ReadOutcome {
        match self.cx.client.cli(self.node, args, OPERATION_TIMEOUT) {
            Some(CliOutput { code: 0, stdout }) => {
                let entries = serde_json::Deserializer::from_str(&stdout).into_iter::<Value>();
                ReadOutcome::Answered(
                    entries.map_while(Result::ok).map(|entry| parse_entry(&entry)).collect(),
                )
            }
            Some(CliOutput { code: EXIT_NOT_FOUND, .. }) => ReadOutcome::Answered(Listing::new()),
            Some(CliOutput { code, .. }) => ReadOutcome::Failed(format!("exit {code}")),
            None => ReadOutcome::Failed("timeout".into()),
        }
    }
}

/// Reads an entry of a listing, an export or a watch.
pub(crate) fn parse_entry(entry: &Value) -> (String, Stored) {
    let text = entry["value"].as_str().unwrap_or_default();
    let stored = Stored {
        value: value::identify(
            text,
            entry["size"].as_u64().map_or(text.len(), |size| size as usize),
        ),
        version: entry["version"].as_str().and_then(Version::parse),
        ttl_left: entry["left_ms"].as_u64().map(Duration::from_millis),
    };
    (entry["key"].as_str().unwrap_or_default().to_owned(), stored)
}

fn milliseconds(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

/// A successful write promises the copies that were asked for, or more if it reports more.
fn acknowledgement(body: &Value, ack: usize) -> WriteOutcome {
    let reported: u64 = ["disks", "memories"].iter().filter_map(|field| body[field].as_u64()).sum();
    match body["version"].as_str().and_then(Version::parse) {
        Some(version) => WriteOutcome::Acknowledged { version, copies: ack.max(reported as usize) },
        None => WriteOutcome::Unknown("success without a version".into()),
    }
}

pub(crate) fn write_outcome(result: Result<Response, HttpError>, ack: usize) -> WriteOutcome {
    match result {
        Ok(response) if response.status == 200 => acknowledgement(&response.json(), ack),
        Ok(response) => {
            let status = response.status;
            let code = response.problem_code();
            let is_refused =
                matches!(status, 400..500 | 507) || NOT_SYNCED.contains(&code.as_str());
            let reason = format!("{status} {code}");
            if is_refused { WriteOutcome::Refused(reason) } else { WriteOutcome::Unknown(reason) }
        }
        Err(error @ HttpError::NotSent(_)) => WriteOutcome::Refused(error.to_string()),
        Err(error @ HttpError::NoResponse(_)) => WriteOutcome::Unknown(error.to_string()),
    }
}

fn read_failure(result: Result<Response, HttpError>) -> ReadOutcome {
    match result {
        Ok(response) if NOT_SYNCED.contains(&response.problem_code().as_str()) => {
            ReadOutcome::Unavailable
        }
        Ok(response) => {
            ReadOutcome::Rejected(format!("{} {}", response.status, response.problem_code()))
        }
        Err(error) => ReadOutcome::Failed(error.to_string()),
    }
}
