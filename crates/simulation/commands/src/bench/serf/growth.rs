//! `bruit bench serf --grow`: adds agents in batches until one is falsely declared dead, and
//! measures what a batch costs at each size.

use super::cluster::Cluster;
use super::system::System;
use anyhow::{Result, ensure};
use bruit_daemon::process;
use bruit_lab::bench::Sample;
use indicatif::ProgressBar;

/// The memory of one agent among 1,000, without the executable, which all share. Serf needs more
/// than bruit.
const BYTES_PER_AGENT: u64 = 12 << 20;
/// The descriptors that the benchmark needs besides the pipe of each agent's log.
const SPARE_DESCRIPTORS: usize = 128;
/// A batch is reported when the cluster has grown by this many batches.
const REPORTED_EVERY: usize = 10;

/// The final size of a cluster, and the number of agents that join it at once.
#[derive(Clone, Copy)]
pub(super) struct Growth {
    pub(super) nodes: usize,
    pub(super) batch: usize,
}

impl Growth {
    /// Fails if this machine cannot hold the cluster.
    pub(super) fn check_resources(self) -> Result<()> {
        let Growth { nodes, .. } = self;
        let descriptors = bruit_http::raise_descriptors();
        let needed = nodes + SPARE_DESCRIPTORS;
        ensure!(
            descriptors >= needed,
            "{nodes} agents need {needed} file descriptors, but the limit is {descriptors}; raise \
             it with `ulimit -n`, or lower --nodes"
        );
        let needed = (nodes as u64 * BYTES_PER_AGENT) >> 20;
        let available = process::free()? >> 20;
        ensure!(
            available >= needed,
            "{nodes} agents need {needed} MiB of memory, but {available} MiB are available; lower \
             --nodes"
        );
        Ok(())
    }

    /// Grows a cluster, and advances `bar` by one for each agent.
    pub(super) async fn trial(self, system: System, bar: &ProgressBar) -> Result<Sample> {
        bar.set_message(system.name());
        let end = bar.position() + self.nodes as u64;
        let mut cluster = Cluster::new(system)?;
        let mut sample = Sample::default();
        cluster.admit(1).await?;
        let mut reached = 1;
        while reached < self.nodes {
            let size = ((reached / self.batch + 1) * self.batch).min(self.nodes);
            let traffic = cluster.meter.read()?;
            let cpu = cluster.agents.cpu()?;
            let ready_ms = cluster.admit(size - reached).await?;
            let traffic = cluster.meter.read()?.since(&traffic);
            let cpu = cluster.agents.cpu()? - cpu;
            if cluster.false_deaths() > 0 || ready_ms.is_infinite() {
                break;
            }
            bar.inc((size - reached) as u64);
            reached = size;
            if size == self.nodes || size.is_multiple_of(self.batch * REPORTED_EVERY) {
                let mut record = |name, value| sample.record(&format!("at_{size}_{name}"), value);
                record("ready_ms", ready_ms);
                record("bytes_per_node", traffic.with_headers / size as f64);
                record("cpu_ms_per_node", cpu.as_secs_f64() * 1e3 / size as f64);
            }
        }
        sample.record("agents_without_false_death", reached as f64);
        sample.record("pss_mib_per_node", cluster.agents.mean_memory_mib()?);
        bar.set_position(end);
        Ok(sample)
    }
}
