//! Starts the servers that `bench requests` compares.

use super::{counters, redis};
use crate::bench::child::free_address;
use crate::bench::client::{ApiClient, Request};
use crate::bench::processes::Processes;
use anyhow::{Context, Result, bail};
use hyper::body::Bytes;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const MEMBERS: usize = 3;
pub(super) const VALUE: &[u8] = &[b'x'; 100];
/// The prefix of all keys, and the first key after them.
pub(super) const PREFIX: &str = "bench/";
pub(super) const PREFIX_END: &str = "bench0";

/// Returns a key of 24 bytes.
pub(super) fn key(number: u64) -> String {
    format!("{PREFIX}{number:018}")
}

/// The processes of one system, ready for requests.
pub(super) struct Servers {
    pub(super) processes: Processes,
    /// The address to which clients connect.
    pub(super) address: SocketAddr,
}

impl Servers {
    fn new() -> Result<Servers> {
        Ok(Servers { processes: Processes::new()?, address: free_address()? })
    }

    /// Starts three encrypted and persistent agents.
    pub(super) async fn agents() -> Result<Servers> {
        Servers::cluster(MEMBERS, &[]).await
    }

    /// Starts five such agents with counters.
    pub(super) async fn gateways() -> Result<Servers> {
        Servers::cluster(counters::NODES, &["--counters=true"]).await
    }

    async fn cluster(members: usize, flags: &[&str]) -> Result<Servers> {
        let mut servers = Servers::new()?;
        let seed = free_address()?;
        let mut first = servers.processes.workspace.production_agent("n0", seed, None)?;
        first.arg(format!("--http={}", servers.address)).args(flags);
        servers.processes.spawn("n0", first)?;
        servers.wait_for(servers.address, ("GET", "/readyz".into(), Bytes::new())).await?;
        for member in 1..members {
            let name = format!("n{member}");
            let mut command =
                servers.processes.workspace.production_agent(&name, free_address()?, Some(seed))?;
            command.args(flags);
            servers.processes.spawn(&name, command)?;
        }
        servers
            .wait_for(servers.address, ("PUT", format!("/v1/kv/ready?ack={members}"), VALUE.into()))
            .await?;
        Ok(servers)
    }

    /// Starts three etcd members. Clients connect to the leader, which saves them a hop.
    pub(super) async fn etcd(program: &Path) -> Result<Servers> {
        let mut servers = Servers::new()?;
        let members = (0..MEMBERS)
            .map(|i| Ok((format!("n{i}"), free_address()?, free_address()?)))
            .collect::<Result<Vec<_>>>()?;
        let cluster = members
            .iter()
            .map(|(name, peer, _)| format!("{name}=http://{peer}"))
            .collect::<Vec<_>>()
            .join(",");
        for (name, peer, client) in &members {
            let peer = format!("http://{peer}");
            let client = format!("http://{client}");
            let mut command = servers.processes.workspace.command(program);
            command.args(["--name", name, "--data-dir", name, "--initial-cluster", &cluster]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            servers.processes.spawn(name, command)?;
        }
        for (_, _, client) in members {
            // A put succeeds once there is a leader. The key is `ready`, in base64.
            let put = ("POST", "/v3/kv/put".into(), r#"{"key":"cmVhZHk="}"#.into());
            servers.wait_for(client, put).await?;
            let status = servers
                .wait_for(client, ("POST", "/v3/maintenance/status".into(), "{}".into()))
                .await?;
            let status: Value =
                serde_json::from_slice(&status).context("etcd's status is not JSON")?;
            if status["leader"] == status["header"]["member_id"] {
                servers.address = client;
                return Ok(servers);
            }
        }
        bail!("no etcd member is the leader")
    }

    /// Starts Redis without a disk.
    pub(super) async fn redis(program: &Path) -> Result<Servers> {
        let mut servers = Servers::new()?;
        let address = servers.address;
        let mut command = servers.processes.workspace.command(program);
        command.args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string()]);
        servers.processes.spawn("Redis", command)?;
        let connect = async |_: &_| Ok(redis::Client::connect(address).await.ok());
        let client = servers.processes.until(START_TIMEOUT, |_| RETRY_INTERVAL, connect).await?;
        client.with_context(|| format!("Redis was not ready within {START_TIMEOUT:?}"))?;
        Ok(servers)
    }

    /// Starts an agent that owns the whole ring, and so forwards every request to `upstream`.
    pub(super) async fn forwarder(upstream: SocketAddr) -> Result<Servers> {
        let servers = Servers::new()?;
        let mut command =
            servers.processes.workspace.production_agent("proxy", free_address()?, None)?;
        command.args([
            "--ring=ready",
            &format!("--forward={}", servers.address),
            &format!("--upstream={upstream}"),
        ]);
        servers.with_proxy(command).await
    }

    /// Starts nginx as one process that keeps its connections to `upstream` and, like the
    /// forwarder, streams responses.
    pub(super) async fn nginx(program: &Path, upstream: SocketAddr) -> Result<Servers> {
        let servers = Servers::new()?;
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path .;"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
            http {{
                access_log off; keepalive_requests 1000000000; {temporary}
                upstream origin {{ server {upstream}; keepalive 128; \
                    keepalive_requests 1000000000; }}
                server {{
                    listen {listen};
                    location / {{
                        proxy_pass http://origin; proxy_http_version 1.1; \
                        proxy_set_header Connection '';
                        proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 4 64k;
                    }}
                }}
            }}",
            listen = servers.address
        );
        std::fs::write(servers.processes.workspace.path().join("nginx.conf"), config)?;
        let mut command = servers.processes.workspace.command(program);
        command.arg("-p").arg(servers.processes.workspace.path()).args([
            "-e",
            "stderr",
            "-c",
            "nginx.conf",
        ]);
        servers.with_proxy(command).await
    }

    async fn with_proxy(mut self, command: Command) -> Result<Servers> {
        self.processes.spawn("the proxy", command)?;
        self.wait_for(self.address, ("GET", "/".into(), Bytes::new())).await?;
        Ok(self)
    }

    /// Repeats a request until it succeeds, and returns the response.
    async fn wait_for(
        &mut self,
        address: SocketAddr,
        (method, path, body): Request,
    ) -> Result<Bytes> {
        let request =
            async || ApiClient::connect_tcp(address).await?.send(method, &path, body.clone()).await;
        let mut last_error = String::from("no response");
        let attempt = async |_: &_| {
            Ok(request().await.inspect_err(|error| last_error = format!("{error:#}")).ok())
        };
        let response = self.processes.until(START_TIMEOUT, |_| RETRY_INTERVAL, attempt).await?;
        response.with_context(|| {
            format!("a server was not ready within {START_TIMEOUT:?}: {last_error}")
        })
    }
}
