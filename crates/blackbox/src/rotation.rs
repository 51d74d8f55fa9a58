//! Runs `bruit keys rotate`, interrupts it at a chosen step, and records the keys of the agents.

use crate::client;
use crate::cluster::{control_socket, key_file};
use crate::history::{self, keys::Event};
use crate::node::{Node, NodeSet};
use crate::process::{DEADLINE, poll};
use crate::sandbox::ROOT;
use crate::workload::Context;
use anyhow::Result;
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

/// The start of the request with which the command asks its agent for a step.
const STEP_REQUEST: &[u8] = b"POST /v1/keys/rotation";
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The file that the command writes the new key to.
fn out_file() -> String {
    format!("{ROOT}/new.key")
}

/// Starts a rotation, and kills the command `delay` after it has requested this step, counted
/// from 1. The command reaches its agent through a relay, which counts the requests.
pub(crate) fn interrupt(cx: &Context, node: Node, step: usize, delay: Duration) -> Result<()> {
    let start = cx.history.now();
    let socket = Path::new(ROOT).join("relay.sock");
    let listener = UnixListener::bind(&socket)?;
    let mut agent = UnixStream::connect(control_socket(node))?;
    listener.set_nonblocking(true)?;
    let mut child = cx.client.spawn_at(
        node,
        &socket,
        &["keys", "rotate", "--out", &out_file()],
        &Path::new(ROOT).join("rotate.log"),
    )?;
    let accepted = poll(DEADLINE, Duration::from_millis(5), || listener.accept().ok());
    let (mut command, _) = accepted.ok_or(io::Error::from(io::ErrorKind::TimedOut))?;
    command.set_nonblocking(false)?;
    let mut responses = agent.try_clone()?;
    let mut to_command = command.try_clone()?;
    thread::spawn(move || {
        (io::copy(&mut responses, &mut to_command), to_command.shutdown(Shutdown::Both))
    });
    let mut requests = Vec::new();
    let mut buffer = [0; 4096];
    let mut requested = 0;
    while requested < step
        && let Ok(size @ 1..) = command.read(&mut buffer)
        && agent.write_all(&buffer[..size]).is_ok()
    {
        requests.extend(&buffer[..size]);
        // A request is complete with the brace that ends its body.
        let begun =
            requests.windows(STEP_REQUEST.len()).filter(|window| *window == STEP_REQUEST).count();
        requested = if requests.ends_with(b"}") { begun } else { requested };
    }
    thread::sleep(delay);
    child.kill()?;
    child.wait()?;
    _ = agent.shutdown(Shutdown::Both);
    cx.history.record(start, history::Event::Keys(Event::Interrupted { node, step: requested }));
    Ok(fs::remove_file(socket)?)
}

/// Tries to rotate while the nodes `down` are stopped.
pub(crate) fn attempt(cx: &Context, node: Node, down: NodeSet) {
    let start = cx.history.now();
    let output = cx.client.cli(node, &["keys", "rotate", "-o", "json"], DEADLINE);
    let report: Value = output
        .as_ref()
        .and_then(|output| serde_json::from_str(&output.stdout).ok())
        .unwrap_or_default();
    let obstacles = report["obstacles"].as_array().into_iter().flatten();
    let named = obstacles.filter_map(|obstacle| Node::parse(obstacle["node"].as_str()?)).collect();
    cx.history.record(
        start,
        history::Event::Keys(Event::Attempt {
            down,
            code: output.map(|output| output.code),
            named,
        }),
    );
}

/// Records the keys after a restart, completes the rotation, and records them again. With
/// `provisions`, the new key replaces the cluster's key file, as nodes that lose their data need.
pub(crate) fn complete(cx: &Context, node: Node, provisions: bool) -> Result<()> {
    let start = cx.history.now();
    let out = out_file();
    cx.history.record(start, history::Event::Keys(Event::Restarted(key_ids(cx))));
    // The command exits with 5 while a member is still regarded as down, and with 1 if the file's
    // rotation was already complete.
    let rotate = || {
        cx.client
            .cli(node, &["keys", "rotate", "--out", &out], DEADLINE)
            .filter(|output| output.code <= 1)
    };
    poll(DEADLINE, RETRY_INTERVAL, rotate);
    let saved = cx.client.cli(node, &["keys", "ls", &out], DEADLINE);
    let saved = saved.and_then(|output| Some(output.stdout.split_whitespace().next()?.to_owned()));
    let is_saved = saved.is_some();
    cx.history.record(start, history::Event::Keys(Event::Completed { saved, keys: key_ids(cx) }));
    match (is_saved, provisions) {
        (true, true) => fs::rename(out, key_file())?,
        (true, false) => fs::remove_file(out)?,
        (false, _) => {}
    }
    Ok(())
}

fn key_ids(cx: &Context) -> Vec<Vec<String>> {
    let of = |node| {
        let body =
            poll(DEADLINE, RETRY_INTERVAL, || client::body(cx.client.get(node, "/v1/keys")).ok())
                .unwrap_or_default();
        body["keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|id| Some(id.as_str()?.to_owned()))
            .collect()
    };
    cx.layout.nodes.iter().map(of).collect()
}
