//! What differs between the two systems: their command lines, log formats and APIs.

use crate::bench::child::{Workspace, free_address, random};
use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// The first request of Serf's RPC protocol. A request is a header and a body in MessagePack.
pub(crate) const SERF_HANDSHAKE: &[u8] =
    b"\x82\xa7Command\xa9handshake\xa3Seq\x00\x81\xa7Version\x01";

pub(crate) enum System {
    Bruit,
    Serf {
        program: PathBuf,
        key: String,
        /// The RPC address of the first agent.
        rpc: SocketAddr,
    },
}

/// A log line that the benchmark reacts to.
pub(super) enum Logged<'a> {
    /// The agent accepts joins.
    Started,
    Up(&'a str),
    Dead(&'a str),
    Event,
}

impl System {
    /// Returns Serf if its program is given, and otherwise bruit.
    pub(crate) fn new(serf: Option<&Path>) -> Result<System> {
        let Some(program) = serf else { return Ok(System::Bruit) };
        Ok(System::Serf {
            program: program.into(),
            key: BASE64_STANDARD.encode(random::<32>()?),
            rpc: free_address()?,
        })
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            System::Bruit => "bruit",
            System::Serf { .. } => "serf",
        }
    }

    /// Returns the command for an encrypted and persistent agent with default settings. Only the
    /// first has no seed.
    pub(super) fn agent(
        &self,
        workspace: &Workspace,
        name: &str,
        bind: SocketAddr,
        seed: Option<SocketAddr>,
    ) -> Result<Command> {
        let System::Serf { program, key, rpc } = self else {
            return workspace.production_agent(name, bind, seed);
        };
        let rpc = if seed.is_none() { *rpc } else { free_address()? };
        let mut command = workspace.command(program);
        command.args([
            "agent",
            &format!("-node={name}"),
            &format!("-bind={bind}"),
            &format!("-rpc-addr={rpc}"),
        ]);
        command.args([format!("-encrypt={key}"), format!("-snapshot={name}.snapshot")]);
        command.args(seed.map(|seed| format!("-join={seed}")));
        Ok(command)
    }

    pub(super) fn log_parser(&self) -> fn(&str) -> Option<Logged<'_>> {
        match self {
            System::Bruit => parse_bruit,
            System::Serf { .. } => parse_serf,
        }
    }

    /// Returns whether an agent passes its readiness probe. Serf has none.
    pub(super) async fn is_ready(&self, workspace: &Workspace, name: &str) -> bool {
        let probe = async { workspace.api(name).await?.get("/readyz").await };
        !matches!(self, System::Bruit) || probe.await.is_ok()
    }

    /// Makes an agent log the events that it delivers, as Serf does by default.
    pub(super) async fn log_events(&self, workspace: &Workspace, name: &str) -> Result<()> {
        if let System::Bruit = self {
            let filter = json!({ "filter": "info,bruit::cluster=debug" }).to_string();
            workspace.api(name).await?.send("PUT", "/v1/log", filter.into()).await?;
        }
        Ok(())
    }

    /// Makes the first agent, which is called `name`, send an event of 64 random characters.
    pub(super) async fn send_event(&self, workspace: &Workspace, name: &str) -> Result<()> {
        let payload = BASE64_STANDARD.encode(random::<48>()?);
        let System::Serf { rpc, .. } = self else {
            let mut api = workspace.api(name).await?;
            return api
                .post("/v1/events", &json!({ "name": "bench", "payload": payload }))
                .await
                .map(drop);
        };
        // `serf event` would add its start-up time.
        let event = b"\x82\xa7Command\xa5event\xa3Seq\x01\
                      \x83\xa4Name\xa5bench\xa8Coalesce\xc2\xa7Payload\xda\x00\x40";
        let mut stream = TcpStream::connect(rpc)?;
        stream.set_read_timeout(Some(RPC_TIMEOUT))?;
        stream.write_all(&[SERF_HANDSHAKE, event, payload.as_bytes()].concat())?;
        stream.shutdown(Shutdown::Write)?;
        stream.read_to_end(&mut Vec::new())?;
        Ok(())
    }
}

fn parse_bruit(line: &str) -> Option<Logged<'_>> {
    if line.contains(": agent started ") {
        return Some(Logged::Started);
    }
    let (kind, fields) = line.split_once("bruit::cluster: ")?.1.split_once(' ')?;
    let member = fields.split('"').nth(1)?;
    match kind {
        "up" => Some(Logged::Up(member)),
        "dead" => Some(Logged::Dead(member)),
        "event" => Some(Logged::Event),
        _ => None,
    }
}

fn parse_serf(line: &str) -> Option<Logged<'_>> {
    let member = |prefix| line.split_once(prefix)?.1.split(' ').next();
    if line.contains("Serf agent running") {
        Some(Logged::Started)
    } else if line.contains("Received event: user-event") {
        Some(Logged::Event)
    } else {
        member("EventMemberJoin: ")
            .map(Logged::Up)
            .or_else(|| member("EventMemberFailed: ").map(Logged::Dead))
    }
}
