//! The data directory.

use super::service::Local;
use super::{
    Agent, Builder, Fault, Feature, Freshness, Health, Launch, Outcome, Prepared, Settings,
    Stopped, Values, async_trait,
};
use crate::LOG;
use crate::settings::fault;
use bruit::{StartError, rotation};
use bruit_api::health::HealthCheck;
use std::path::Path;
use std::sync::Arc;
use tracing::{info, warn};

pub(super) struct StorageFeature;

#[async_trait]
impl Feature for StorageFeature {
    fn check_data(&self, settings: &Settings) -> Outcome<String> {
        let Some(path) = &settings.data_dir else { return Ok(()) };
        bruit::check_data_format(path).map_err(|why| {
            StartError::DataLater { path: path.clone(), why: why.to_string() }.to_string()
        })
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        let in_memory = settings.data_dir.as_deref().filter(|path| is_in_memory(path));
        Vec::from_iter(in_memory.map(|path| {
            let message = format!(
                "{} is in memory and is lost at a reboot, but `--ack` counts it as a disk",
                path.display()
            );
            fault(
                values,
                "data_dir",
                message,
                "use a directory on a disk, or `data_dir = \"none\"`",
            )
        }))
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        match &launch.settings.data_dir {
            Some(dir) => node.data_dir(dir),
            None => node,
        }
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(log_disk_failures(Arc::clone(agent)));
        tokio::spawn(log_damage(Arc::clone(agent)));
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        let failure = agent.node.handle().storage().failing;
        let failure = failure.or_else(|| rotation::agent::write_error(&agent.node));
        let failure = failure.or_else(|| Local::of(agent).write_error());
        health.report(
            HealthCheck::Stored,
            failure.as_ref().map(|why| {
                format!("the data directory cannot be written: {why}; {}", remedy(agent))
            }),
        );
        health.disk = failure;
        Ok(())
    }
}

/// Returns whether `path` is, or would be created, on a tmpfs or a ramfs.
#[cfg(target_os = "linux")]
fn is_in_memory(path: &Path) -> bool {
    const MAGIC_NUMBERS: [u32; 2] = [0x0102_1994, 0x8584_58f6];
    let path = std::path::absolute(path).unwrap_or_default();
    let found = path.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    found.is_some_and(|file_system| MAGIC_NUMBERS.contains(&(file_system.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
fn is_in_memory(_: &Path) -> bool {
    false
}

fn remedy(agent: &Agent) -> String {
    format!(
        "check the free space and permissions of {}, and the kernel's log for a hung device or \
         mount",
        agent.settings().data_dir.unwrap_or_default().display()
    )
}

/// Logs when writes to the data directory start failing, and when they recover.
async fn log_disk_failures(agent: Arc<Agent>) {
    let node = agent.node.handle();
    while let Ok(storage) = node.wait_for_storage(true).await {
        let why = storage.failing.unwrap_or_default();
        warn!(
            target: LOG,
            why,
            remedy = remedy(&agent),
            "the data directory cannot be written: changes made from now on will be lost on restart"
        );
        let Ok(storage) = node.wait_for_storage(false).await else { return };
        info!(target: LOG, lost = storage.lost, "the data directory can be written again");
    }
}

/// Logs the damage that compaction finds.
async fn log_damage(agent: Arc<Agent>) {
    while let Ok(damage) = agent.node.handle().next_damage().await {
        warn!(
            target: LOG,
            %damage,
            "compaction found damaged records in the data directory; check the disk"
        );
    }
}
