//! The metrics and health checks that every node has, in base units.

mod events;
mod membership;
mod network;

pub(crate) use crate::types::exposition::Exposition;
pub(crate) use membership::Transitions;

use crate::node::Node;
use crate::node::extension::Extension;
use crate::node::health::Verdicts;
use crate::types::error::Stopped;
use bruit_proto::Wall;
use bruit_stacks::lifecycle::Phase;

const PHASES: [Phase; 6] = [
    Phase::Searching,
    Phase::Member,
    Phase::CutOff,
    Phase::HandingOver,
    Phase::Leaving,
    Phase::Left,
];

/// When the node started.
#[derive(Debug)]
pub(crate) struct StartTime(pub(crate) Wall);

impl Extension for StartTime {}

pub(crate) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    membership::write(page, node).await?;
    lifecycle(page, node).await?;
    events::write(page, node).await?;
    network::write(page, node).await?;
    super::progress::write_metrics(page, node).await?;
    storage(page, node);
    Ok(())
}

async fn lifecycle(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    // Not `process_start_time_seconds`, which the program may export itself.
    if let Some(StartTime(Wall(millis))) = node.extension() {
        let help = "Start time of the node, in seconds since the Unix epoch.";
        page.gauge("start_time_seconds", help, *millis as f64 / 1000.0);
    }
    let read = node.handle().call(|node, now| {
        let stack = node.protocol();
        (stack.lifecycle().status().phase, Verdicts::of(stack, now.mono))
    });
    let (current, verdicts) = read.await?;
    page.family(
        "lifecycle_phase",
        "gauge",
        "1 for the current phase of the node's lifecycle, and 0 for the others.",
        PHASES.map(|phase| (format!("phase=\"{phase}\""), u8::from(phase == current))),
    );
    page.readiness(node.readiness().await.is_ok());
    page.check("running", verdicts.running);
    page.check("joined", verdicts.joined);
    page.check("connected", verdicts.connected);
    page.check("compatible", true);
    page.check("responsive", verdicts.responsive);
    Ok(())
}

fn storage(page: &mut Exposition, node: &Node) {
    let storage = node.handle().storage();
    page.gauge(
        "storage_failing",
        "1 if writes to the data directory are failing.",
        u8::from(storage.failing.is_some()),
    );
    page.counter(
        "storage_lost_total",
        "Batches that could not be written to the data directory.",
        storage.lost,
    );
    page.check("stored", storage.failing.is_none());
}
