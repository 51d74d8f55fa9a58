//! Metrics for the key-value store.

use super::{Status, Tombstones, Verdicts};
use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;
use std::time::Duration;

const STATES: [&str; 5] = ["discovering", "bootstrapping", "degraded", "catching-up", "synced"];

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let read = node.handle().call(|node, now| {
        let kv = node.protocol().kv()?;
        let sync = kv.sync_status(now.mono);
        let verdicts = Verdicts::of(node.protocol(), now.mono)?;
        Some((Status::of(kv), sync, kv.table().refused(), verdicts, Tombstones::of(kv)))
    });
    let Some((status, sync, refused, verdicts, tombstones)) = read.await? else { return Ok(()) };
    page.check("kv_synced", verdicts.kv_synced);
    page.check("space", verdicts.space);
    page.check("no_split_brain", verdicts.no_split_brain);
    let Status { keys, deleted, bytes, max, unsaved, with, apart, counters: c, .. } = status;
    let states =
        STATES.map(|state| (format!("state=\"{state}\""), u8::from(state == sync.state.name())));
    page.family("kv_sync_state", "gauge", "1 for the current sync state of this replica.", states);
    let progress =
        sync.progress.map_or(f64::from(u8::from(sync.state.is_readable())), |permille| {
            f64::from(permille) / 1000.0
        });
    page.gauge(
        "kv_transfer_progress_ratio",
        "Progress of the running transfer; 1 if the copy is complete.",
        progress,
    );
    page.gauge(
        "kv_lag_entries",
        "Estimated entries that this replica lacks, from its largest difference from a peer.",
        sync.lag,
    );
    let now = Duration::from_millis(node.handle().platform().wall_clock().0);
    let compared = sync.last_comparison.and_then(|ago| now.checked_sub(ago));
    let help =
        "Unix time at which this replica last matched a peer; 0 if it has not since it started.";
    page.gauge(
        "kv_last_comparison_timestamp_seconds",
        help,
        compared.unwrap_or_default().as_secs(),
    );
    page.gauge("kv_keys", "Keys that have a value.", keys);
    page.gauge("kv_deleted_keys", "Tombstones of deleted keys.", deleted);
    write_tombstones(page, &tombstones);
    page.gauge("kv_bytes", "Memory used by the key-value store, in bytes.", bytes);
    page.gauge("kv_max_bytes", "Memory limit of the key-value store, in bytes.", max);
    page.gauge("kv_unsaved", "Changes not yet persisted to the local disk.", unsaved);
    let members = [("same", with.len()), ("conflicting", apart.len())]
        .map(|(kind, n)| (format!("database=\"{kind}\""), n));
    page.family(
        "kv_members",
        "gauge",
        "Other members with the same database, or with a conflicting one that needs a merge.",
        members,
    );
    page.counter("kv_written_total", "Changes written on this node.", c.written);
    let help = "Changes pushed by peers, excluding anti-entropy, by result.";
    page.counters("kv_received_total", help, "result", [("new", c.heard), ("duplicate", c.known)]);
    page.counter("kv_sent_total", "Changes pushed to peers, counted once per recipient.", c.told);
    page.counter(
        "kv_dropped_total",
        "Changes not pushed because the queue was full; anti-entropy repairs them.",
        c.dropped,
    );
    page.counter(
        "kv_ignored_messages_total",
        "Messages from unknown peers or from members with a different database.",
        c.strangers,
    );
    page.counter(
        "kv_write_failures_total",
        "Batches whose disk write failed; they are retried.",
        c.lost,
    );
    let help = "Changes from peers rejected because the store is full or their timestamp is a \
                century off.";
    page.counter("kv_refused_total", help, refused);
    Ok(())
}

fn write_tombstones(page: &mut Exposition, tombstones: &Tombstones) {
    page.gauge("kv_deleted_bytes", "Memory used by tombstones, in bytes.", tombstones.bytes);
    page.gauge(
        "kv_purge_horizon_timestamp_seconds",
        "Unix time up to which tombstones were purged; 0 if there has been no purge.",
        tombstones.horizon.map_or(0, |horizon| horizon.0 / 1000),
    );
    page.gauge(
        "kv_outdated_members",
        "Members that have yet to report their generation to this purged replica.",
        tombstones.outdated_peers.len(),
    );
    page.gauge(
        "kv_diverged_members",
        "Members whose replica has diverged from this one after a purge.",
        tombstones.diverged_peers.len(),
    );
}
