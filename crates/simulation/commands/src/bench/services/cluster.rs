//! A cluster of bruit or Consul agents, each on a loopback address of its own.

use super::resolver::Resolver;
use super::synthetic::{Feeder, TOLERANCE};
use crate::bench::child::{free_address, random};
use crate::bench::client::ApiClient;
use crate::bench::name;
use crate::bench::processes::Processes;
use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The agent through which the others join. In Consul, it is the server.
pub(super) const SEED: usize = 0;
/// The time limit for a change to reach DNS.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The tag of the registered services.
pub(super) const TAG: &str = "stable";
const SERVICE_PORT: u16 = 8080;
/// The number of other services on each of their nodes.
const SERVICES_PER_HOST: usize = 50;
/// The TTL of a check, which must not expire during a trial.
const CHECK_TTL_S: u64 = 3_600;

/// The ports on which every agent listens.
struct Ports {
    gossip: u16,
    dns: u16,
    consul_http: u16,
    consul_rpc: u16,
}

pub(super) struct Cluster {
    /// The sources of the members of [`add_other_services`](Cluster::add_other_services).
    feeders: Vec<Feeder>,
    /// The arguments that bruit's agents get in addition.
    arguments: Vec<String>,
    pub(super) agents: Processes,
    /// Consul's executable and gossip key, or `None` for bruit.
    consul: Option<(PathBuf, String)>,
    ports: Ports,
}

fn host(agent: usize) -> IpAddr {
    Ipv4Addr::new(127, 0, 1, 1 + agent as u8).into()
}

impl Cluster {
    /// Starts the agents, and waits until all have joined.
    pub(super) async fn start(consul: Option<&Path>, nodes: usize) -> Result<Cluster> {
        Cluster::start_with(consul, nodes, Vec::new()).await
    }

    /// Starts two agents, to which [other services](Cluster::add_other_services) can be added.
    pub(super) async fn start_pair(consul: Option<&Path>) -> Result<Cluster> {
        let tolerance = format!("--outage-tolerance={}s", TOLERANCE.as_secs());
        Cluster::start_with(consul, 2, vec![tolerance]).await
    }

    async fn start_with(
        consul: Option<&Path>,
        nodes: usize,
        arguments: Vec<String>,
    ) -> Result<Cluster> {
        let port = || free_address().map(|address| address.port());
        let ports =
            Ports { gossip: port()?, dns: port()?, consul_http: port()?, consul_rpc: port()? };
        let key = BASE64_STANDARD.encode(random::<32>()?);
        let consul = consul.map(|program| (program.into(), key));
        let mut cluster =
            Cluster { feeders: Vec::new(), arguments, agents: Processes::new()?, consul, ports };
        for batch in [SEED..SEED + 1, SEED + 1..nodes] {
            for agent in batch.clone() {
                cluster.agents.spawn(&name(agent), cluster.command(agent)?)?;
            }
            for agent in batch {
                // An agent that resolves its own name has joined, and has started its API.
                let name = format!("{}.node.{}.", name(agent), cluster.domain());
                cluster.until(agent..agent + 1, &name, &[host(agent)].into()).await?;
            }
        }
        Ok(cluster)
    }

    /// Stops the library nodes. The agents end when the cluster is dropped.
    pub(super) async fn stop(self) {
        join_all(self.feeders.iter().map(|feeder| feeder.node.stop())).await;
    }

    /// Returns the command for an encrypted and persistent agent with default timing.
    fn command(&self, agent: usize) -> Result<Command> {
        let Ports { gossip, dns, consul_http, consul_rpc } = self.ports;
        let seed = (agent != SEED).then(|| SocketAddr::new(host(SEED), gossip));
        let Some((program, key)) = &self.consul else {
            let mut command = self.agents.workspace.production_agent(
                &name(agent),
                SocketAddr::new(host(agent), gossip),
                seed,
            )?;
            command.arg(format!("--dns={}", self.dns_address(agent)));
            command.arg(format!("--consul={}", self.http_address(agent)));
            command.args(&self.arguments);
            return Ok(command);
        };
        let settings = json!({
            "node_name": name(agent),
            "data_dir": name(agent),
            "bind_addr": host(agent),
            "client_addr": host(agent),
            "ports": {
                "serf_lan": gossip,
                "serf_wan": -1,
                "dns": dns,
                "http": consul_http,
                "server": consul_rpc,
            },
            "server": agent == SEED,
            "bootstrap": agent == SEED,
            "retry_join": seed.as_slice(),
            "retry_interval": "1s",
            "encrypt": key,
            "disable_update_check": true,
            "limits": { "http_max_conns_per_client": 10_000 },
            // Without TXT records for node metadata, both systems send the same records.
            "dns_config": { "enable_additional_node_meta_txt": false },
        });
        let file = self.agents.workspace.path().join(name(agent) + ".json");
        std::fs::write(&file, settings.to_string())?;
        let mut command = self.agents.workspace.command(program);
        command.args(["agent", "-config-file"]).arg(file);
        Ok(command)
    }

    fn domain(&self) -> &'static str {
        if self.consul.is_some() { "consul" } else { "bruit" }
    }

    pub(super) fn all(&self) -> Range<usize> {
        0..self.agents.len()
    }

    pub(super) fn dns_address(&self, agent: usize) -> SocketAddr {
        SocketAddr::new(host(agent), self.ports.dns)
    }

    /// Returns the address at which an agent serves Consul's API.
    pub(super) fn http_address(&self, agent: usize) -> SocketAddr {
        SocketAddr::new(host(agent), self.ports.consul_http)
    }

    pub(super) fn service_name(&self, service: &str) -> String {
        format!("{service}.service.{}.", self.domain())
    }

    async fn send(
        &self,
        agent: usize,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<()> {
        let mut api = match self.consul {
            Some(_) => ApiClient::connect_tcp(self.http_address(agent)).await?,
            None => self.agents.workspace.api(&name(agent)).await?,
        };
        api.send(method, path, body.map(|body| body.to_string()).unwrap_or_default().into())
            .await
            .map(drop)
    }

    /// Registers a service with a passing TTL check.
    pub(super) async fn register(&self, agent: usize, service: &str) -> Result<()> {
        let (path, body) = if self.consul.is_some() {
            let check = json!({ "TTL": format!("{CHECK_TTL_S}s") });
            (
                "/v1/agent/service/register".into(),
                json!({ "Name": service, "Port": SERVICE_PORT, "Tags": [TAG], "Check": check }),
            )
        } else {
            (
                format!("/v1/services/{service}"),
                json!({ "port": SERVICE_PORT, "tags": [TAG], "check_ttl_ms": CHECK_TTL_S * 1_000 }),
            )
        };
        self.send(agent, "PUT", &path, Some(body)).await?;
        self.report(agent, service, "pass").await
    }

    /// Reports the result of a TTL check, which is `pass` or `fail`.
    pub(super) async fn report(&self, agent: usize, service: &str, result: &str) -> Result<()> {
        match self.consul {
            Some(_) => {
                self.send(
                    agent,
                    "PUT",
                    &format!("/v1/agent/check/{result}/service:{service}"),
                    None,
                )
                .await
            }
            None => {
                self.send(agent, "POST", &format!("/v1/services/{service}/{result}"), None).await
            }
        }
    }

    /// Adds numbered services with one instance each, and waits until the agent `observer` resolves
    /// all of them.
    ///
    /// A node holds a limited number of services, so they belong to synthetic members, or to
    /// external nodes in Consul.
    pub(super) async fn add_other_services(
        &mut self,
        numbers: Range<usize>,
        observer: usize,
    ) -> Result<()> {
        let services: Vec<String> = numbers.map(|number| format!("other-{number}")).collect();
        let hosts = services.chunks(SERVICES_PER_HOST).map(|all| (format!("host-{}", all[0]), all));
        if self.consul.is_some() {
            for (node, services) in hosts {
                self.add_external_node(&node, services).await?;
            }
        } else {
            self.add_synthetic_members(hosts).await?;
        }
        for service in &services {
            self.until(
                observer..observer + 1,
                &self.service_name(service),
                &[Ipv4Addr::LOCALHOST.into()].into(),
            )
            .await?;
        }
        Ok(())
    }

    async fn add_external_node(&self, node: &str, services: &[String]) -> Result<()> {
        self.send(
            SEED,
            "PUT",
            "/v1/catalog/register",
            Some(json!({ "Node": node, "Address": Ipv4Addr::LOCALHOST })),
        )
        .await?;
        let set = |service| {
            let service = json!({ "ID": service, "Service": service, "Port": SERVICE_PORT });
            json!({ "Service": { "Verb": "set", "Node": node, "Service": service } })
        };
        self.send(SEED, "PUT", "/v1/txn", Some(services.iter().map(set).collect())).await
    }

    async fn add_synthetic_members(
        &mut self,
        hosts: impl Iterator<Item = (String, &[String])>,
    ) -> Result<()> {
        let key_file = self.agents.workspace.key_file();
        let feeder = Feeder::start(&format!("feeder-{}", self.feeders.len()), &key_file).await?;
        for (node, services) in hosts {
            feeder.add_member(&node, services, SERVICE_PORT).await?;
        }
        for agent in self.all() {
            let seeds = json!({ "addresses": [feeder.node.local_addr()] });
            self.send(agent, "POST", "/v1/join", Some(seeds)).await?;
            feeder.feed(&name(agent)).await?;
        }
        self.feeders.push(feeder);
        Ok(())
    }

    /// Waits until each of `agents` has listed exactly `providers` for the service. Returns when
    /// the last one did.
    pub(super) async fn until_listed(
        &mut self,
        agents: Range<usize>,
        service: &str,
        providers: Range<usize>,
    ) -> Result<Instant> {
        self.until(agents, &self.service_name(service), &providers.map(host).collect()).await
    }

    async fn until(
        &mut self,
        agents: Range<usize>,
        name: &str,
        expected: &BTreeSet<IpAddr>,
    ) -> Result<Instant> {
        let mut pending = agents
            .map(|agent| Resolver::new(self.dns_address(agent), name))
            .collect::<Result<Vec<_>>>()?;
        let resolve = async |_: &_| {
            for resolver in &pending {
                resolver.send();
            }
            pending.retain(|resolver| resolver.receive().as_ref() != Some(expected));
            Ok(pending.is_empty().then(Instant::now))
        };
        // Polling slows down as time passes, which limits both its load and its error, to 2 %.
        let end = self.agents.until(TIMEOUT, |elapsed| elapsed / 50, resolve).await?;
        end.with_context(|| format!("{name} did not resolve to {expected:?} within {TIMEOUT:?}"))
    }
}
