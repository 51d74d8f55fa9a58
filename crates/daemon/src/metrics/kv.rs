//! What the database holds and does.

use super::{Exposition, Problem};
use crate::agent::Agent;
use bruit::CallError;
use bruit::kv::{Stage, Status};
use std::time::{SystemTime, UNIX_EPOCH};

const STATES: [&str; 5] = ["discovering", "bootstrapping", "degraded", "catching-up", "synced"];

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let Status { stage, keys, deleted, bytes, max, unsaved, with, apart, counters: c, .. } = match agent.node.kv().status().await
    {
        // An agent that knows its neighbours alone has none.
        Err(CallError::NoKv) => return Ok(()),
        status => status?,
    };
    let refused = agent.node.handle().look(|full| full.kv().map(|kv| kv.base().refused())).await?;
    page.gauge("kv_whole", "Whether all of the database is here.", u8::from(stage == Stage::Whole));
    let sync = agent.node.kv().sync_status().await?;
    let states = STATES.map(|state| (format!("state=\"{state}\""), u8::from(state == sync.state.name())));
    page.family("kv_sync_state", "gauge", "1 for the current sync state of this replica.", states);
    let progress = sync.progress.map_or(f64::from(u8::from(stage == Stage::Whole)), |permille| f64::from(permille) / 1000.0);
    page.gauge("kv_transfer_progress_ratio", "Progress of the running transfer; 1 if the copy is complete.", progress);
    page.gauge("kv_lag_entries", "Estimated entries that this replica lacked at its last comparison.", sync.lag);
    let compared = sync.last_comparison.and_then(|ago| (SystemTime::now() - ago).duration_since(UNIX_EPOCH).ok());
    let help = "When this replica last matched a peer; 0 if it has not since its start.";
    page.gauge("kv_last_comparison_timestamp_seconds", help, compared.unwrap_or_default().as_secs());
    page.gauge("kv_keys", "Keys of the database that have a value.", keys);
    page.gauge("kv_deleted_keys", "Deleted keys that are remembered.", deleted);
    page.gauge("kv_bytes", "Bytes that the database takes in memory.", bytes);
    page.gauge("kv_max_bytes", "The most that it may take.", max);
    page.gauge("kv_unsaved", "Changes of it that are not on this node's disk yet.", unsaved);
    let members = [("same", with.len()), ("apart", apart.len())].map(|(kind, n)| (format!("database=\"{kind}\""), n));
    page.family("kv_members", "gauge", "Other members that have it, and that have one which was written apart.", members);
    page.counter("kv_written_total", "Changes written at this node.", c.written);
    page.counters("kv_received_total", "Changes that came from others, fast.", "result", [("news", c.heard), ("known", c.known)]);
    page.counter("kv_sent_total", "Changes passed on, once for each node that was told.", c.told);
    page.counter("kv_dropped_total", "Changes not passed on for want of room: others find them when they compare.", c.dropped);
    page.counter("kv_strangers_total", "Messages of members with another database, or not met yet.", c.strangers);
    page.counter("kv_lost_total", "Batches that the disk lost; they are written again.", c.lost);
    let why = "Changes of others that were not taken: there is no room, or their time is of another century.";
    page.counter("kv_refused_total", why, refused.unwrap_or_default());
    Ok(())
}
