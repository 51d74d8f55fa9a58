//! The agent processes of a round, with their network, disks and clocks.

mod disk;
mod ext4;
mod network;
pub(crate) mod office;

pub(crate) use ext4::probe as probe_power_cut;
pub(crate) use network::command_at;

use crate::binaries::Binaries;
use crate::node::{Node, NodeSet};
use crate::plan::Layout;
use crate::process::{self, command};
use crate::sandbox::ROOT;
use crate::sites::{Mirror, Site};
use anyhow::{Context, Result};
use disk::Disk;
use network::Network;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const PORT: u16 = 7946;
const FORWARD_PORT: u16 = 8000;
const FIRST_UPSTREAM_PORT: u16 = 9001;
const FIRST_METRICS_PORT: u16 = 9101;

pub(crate) struct Cluster {
    pub(crate) binaries: Arc<Binaries>,
    layout: Layout,
    pub(crate) network: Network,
    agents: BTreeMap<Node, Child>,
    /// How far all clocks have been advanced together.
    advance: Duration,
    /// The offsets of single clocks from the others, in seconds.
    skews: BTreeMap<Node, i64>,
}

impl Cluster {
    /// Sets up the network and the disks. No agent runs yet.
    pub(crate) fn create(binaries: Arc<Binaries>, layout: Layout) -> Result<Cluster> {
        let cluster = Cluster {
            binaries,
            layout,
            network: Network::create(layout.nodes)?,
            agents: BTreeMap::new(),
            advance: Duration::ZERO,
            skews: BTreeMap::new(),
        };
        if layout.without_udp {
            cluster.network.remove_udp()?;
        }
        layout.disks.iter().try_for_each(|node| cluster.disk(node).create())?;
        layout.fake_clocks.iter().try_for_each(|node| cluster.write_clock(node))?;
        let bruit = cluster.binaries.at(Node(0));
        process::run(command(bruit).args(["keys", "generate", "--out"]).arg(key_file()), "")?;
        if layout.has_sites() {
            office::create_credentials(bruit, Site::Office.among(layout.nodes))?;
        }
        Ok(cluster)
    }

    pub(crate) fn start(&mut self, node: Node, name: &str, seeds: NodeSet) -> Result<()> {
        let endpoint = |node| format!("{}:{PORT}", network::address(node));
        let mut agent = network::command_at(node, "env");
        if self.layout.fake_clocks.contains(node) {
            agent.arg(format!(
                "LD_PRELOAD={}",
                faketime_library().context("libfaketime is not installed")?.display()
            ));
            agent.arg(format!("FAKETIME_TIMESTAMP_FILE={}", node_file(node, "clock").display()));
            agent.args(["FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_CACHE_DURATION=1"]);
        }
        // nsenter and env replace themselves with the agent, so signals to the child reach it.
        agent.env("XDG_RUNTIME_DIR", ROOT).arg(self.binaries.at(node));
        agent.args(["agent", "--node", name, "--bind", &endpoint(node), "--leave-within", "5s"]);
        agent.args(seeds.iter().flat_map(|seed| ["--join".into(), endpoint(seed)]));
        if self.layout.encrypted {
            agent.arg("--key-file").arg(key_file());
        } else {
            agent.args(["--encrypt", "off"]);
        }
        if self.layout.without_udp {
            agent.args(["--transport", "tcp"]);
        }
        if self.layout.has_zones {
            agent.args(["--tag", ["zone=a", "zone=b"][node.0 % 2]]);
        }
        if self.layout.disks.contains(node) {
            agent.arg("--data-dir").arg(self.disk(node).data_dir());
        }
        agent.env("BRUIT_DATA_DIR", "none").env("BRUIT_BOOTSTRAP", "auto");
        if self.layout.has_sites() && Site::of(node) == Site::Office {
            agent.args(office::agent_arguments(node));
        }
        if self.layout.has_counters && self.binaries.is_under_test(node) {
            agent.args(["--counters", "true"]);
        }
        if let Some(policy) = self.layout.ring_crash {
            agent.args(["--ring", "ready", "--ring-crash", policy]);
            agent.args([
                "--forward",
                &forward_address(node).to_string(),
                "--upstream",
                &upstream_address(node).to_string(),
            ]);
        }
        let log = File::options().create(true).append(true).open(node_file(node, "log"))?;
        let child = agent
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {node}"))?;
        self.agents.insert(node, child);
        Ok(())
    }

    /// Leads the clients of a node whose agent has left to the control socket of the agent `name`.
    pub(crate) fn redirect_clients(&self, node: Node, name: &str) -> Result<()> {
        let link = node_file(node, "link");
        std::os::unix::fs::symlink(format!("{name}.sock"), &link)?;
        Ok(fs::rename(link, control_socket(node))?)
    }

    pub(crate) fn signal(&self, node: Node, signal: Signal) -> Result<()> {
        let agent = self
            .agents
            .get(&node)
            .with_context(|| format!("cannot signal {node}: it is not running"))?;
        Ok(kill_process(Pid::from_child(agent), signal)?)
    }

    /// Kills an agent and waits until its process is gone.
    pub(crate) fn kill(&mut self, node: Node) -> Result<()> {
        let mut agent = self
            .agents
            .remove(&node)
            .with_context(|| format!("cannot kill {node}: it is not running"))?;
        agent.kill()?;
        agent.wait()?;
        Ok(())
    }

    /// Returns the status of an agent that has exited, once.
    pub(crate) fn exit_status(&mut self, node: Node) -> Option<ExitStatus> {
        let status = self.agents.get_mut(&node)?.try_wait().ok()??;
        self.agents.remove(&node);
        Some(status)
    }

    pub(crate) fn disk(&self, node: Node) -> Disk {
        Disk::of(node, self.layout.on_ext4.contains(node))
    }

    /// The file in which the agent `name` saves the writes that it drops.
    pub(crate) fn lost_file(&self, node: Node, name: &str) -> PathBuf {
        if self.layout.disks.contains(node) {
            self.disk(node).data_dir().join("kv-lost.jsonl")
        } else {
            control_socket(node).with_file_name(format!("{name}.kv-lost.jsonl"))
        }
    }

    /// The time since the Unix epoch at the nodes that are not skewed.
    pub(crate) fn unix_time(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default() + self.advance
    }

    /// Steps all wall clocks forward, including those of stopped agents.
    pub(crate) fn advance_clocks(&mut self, step: Duration) -> Result<()> {
        self.advance += step;
        self.layout.nodes.iter().try_for_each(|node| self.write_clock(node))
    }

    /// Sets the offset of a skewed node's wall clock. A running agent sees it within two seconds.
    pub(crate) fn set_clock(&mut self, node: Node, seconds: i64) -> Result<()> {
        self.skews.insert(node, seconds);
        self.write_clock(node)
    }

    fn write_clock(&self, node: Node) -> Result<()> {
        let seconds = self.advance.as_secs() as i64 + self.skews.get(&node).unwrap_or(&0);
        // libfaketime must never read a half-written file.
        let temporary = node_file(node, "clock.new");
        fs::write(&temporary, format!("{seconds:+}\n"))?;
        Ok(fs::rename(temporary, node_file(node, "clock"))?)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.layout.nodes.iter() {
            let _ = self.kill(node);
        }
    }
}

fn node_file(node: Node, extension: &str) -> PathBuf {
    format!("{ROOT}/{node}.{extension}").into()
}

pub(crate) fn handler_log(node: Node) -> PathBuf {
    node_file(node, "handler.log")
}

/// The log of a node's event handler. Like the handler's other files, it is not on the node's disk.
pub(crate) fn deploy_log(node: Node) -> PathBuf {
    node_file(node, "deploy.log")
}

pub(crate) fn deploy_cursor(node: Node) -> PathBuf {
    node_file(node, "deploy.cursor")
}

/// The file to which the command of a node's event handler appends each version.
pub(crate) fn deploy_output(node: Node) -> PathBuf {
    node_file(node, "deploy.output")
}

pub(crate) fn mirror_log(mirror: Mirror) -> PathBuf {
    format!("{ROOT}/{mirror:?}.log").into()
}

/// A mirror's cursor. It is not on its host's disk, so a restore leaves it as it is.
pub(crate) fn mirror_cursor(mirror: Mirror) -> PathBuf {
    format!("{ROOT}/{mirror:?}.cursor").into()
}

pub(crate) fn metrics_address(mirror: Mirror) -> SocketAddr {
    (network::address(mirror.host), FIRST_METRICS_PORT + mirror.route as u16).into()
}

pub(crate) fn key_file() -> PathBuf {
    Path::new(ROOT).join("cluster.key")
}

pub(crate) fn control_socket(node: Node) -> PathBuf {
    format!("{ROOT}/bruit/{node}.sock").into()
}

/// Where a node's agent accepts requests to forward.
pub(crate) fn forward_address(node: Node) -> SocketAddr {
    (network::address(node), FORWARD_PORT).into()
}

/// Where the harness serves the requests that a node's agent passes to its upstream.
pub(crate) fn upstream_address(node: Node) -> SocketAddr {
    (network::HARNESS_ADDRESS, FIRST_UPSTREAM_PORT + node.0 as u16).into()
}

/// Finds the thread-safe build of libfaketime.
pub(crate) fn faketime_library() -> Option<PathBuf> {
    let multiarch =
        fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let dirs = ["/usr/lib", "/usr/lib64", "/usr/local/lib"]
        .map(PathBuf::from)
        .into_iter()
        .chain(multiarch);
    dirs.map(|dir| dir.join("faketime/libfaketimeMT.so.1")).find(|library| library.is_file())
}

/// Uses each kernel feature that a round needs.
pub(crate) fn probe() -> Result<()> {
    let mut network = Network::create(NodeSet::first(1))?;
    network.block_probes(Node(0))?;
    network.throttle(Node(0), 1000)?;
    Disk::of(Node(0), false).create()
}

/// Copies the logs, the cursors, the output of handlers and the data out of the sandbox.
pub(crate) fn save_files(layout: &Layout, dir: &Path) -> Result<()> {
    let files = |node| {
        [
            node_file(node, "log"),
            handler_log(node),
            deploy_log(node),
            deploy_cursor(node),
            deploy_output(node),
        ]
    };
    let mirrors = Mirror::all(layout.mirror_hosts);
    let mirror_files = mirrors.flat_map(|mirror| [mirror_log(mirror), mirror_cursor(mirror)]);
    for file in layout.nodes.iter().flat_map(files).chain(mirror_files).filter(|file| file.exists())
    {
        fs::copy(&file, dir.join(file.strip_prefix(ROOT)?))?;
    }
    let data_dir = |node| Disk::of(node, layout.on_ext4.contains(node)).data_dir();
    layout
        .disks
        .iter()
        .try_for_each(|node| disk::copy_dir(&data_dir(node), &dir.join(format!("{node}.data"))))
}
