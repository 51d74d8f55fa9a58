use super::{Outcome, Result, Stage, scene};
use crate::demo::stage::POLL_INTERVAL;
use bruit::Exchange;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

scene!(
    "exchange", 2 s,
    "SYN carries digests, ACK returns newer state and requests, ACK2 delivers the requested state",
    titled "Two nodes compare their state, and send only the differences",
    given Healthy,
    until "n1 has completed an exchange",
    play
);

/// The number of message entries that fit on a terminal line.
const MAX_ENTRIES: usize = 4;
/// The loads that n1 sets for a viewer, until one of them travels in an ACK2. A peer may fetch
/// the load first, and n1's own exchange then carries only heartbeats.
const FURTHER_LOADS: [&str; 8] = ["0.8", "0.9", "0.1", "0.2", "0.3", "0.4", "0.5", "0.6"];

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let node = stage.cluster.node(0)?.clone();
    let earlier = node.state().trace().await?;
    node.state().set("load", "0.7").await?;
    let Some(mut exchange) = exchange_after(stage, earlier.as_ref()).await? else {
        return Ok(Outcome::new(false, "no exchange completed all three steps"));
    };
    stage.done();
    let [syn, ack, ack2] = exchange.sizes();
    let sent = exchange.ack.len();
    let requested = exchange.wants.len();
    let seen = format!(
        "n1 with {}: SYN {syn} B, ACK {ack} B requests {requested}, sends {sent}, ACK2 {ack2} B",
        stage.name_of(exchange.with)
    );
    for load in FURTHER_LOADS {
        let [_, _, ack2] = exchange.lines(&|id| stage.name_of(id));
        if ack2.contains(" load=") || !stage.has_viewer.load(Ordering::Relaxed) {
            break;
        }
        // An exchange repairs lost writes, so n1's immediate push of this one is dropped.
        node.faults().set_packet_loss(1_000_000).await?;
        node.state().set("load", load).await?;
        tokio::time::sleep(POLL_INTERVAL).await;
        stage.cluster.apply_faults().await;
        exchange = exchange_after(stage, Some(&exchange)).await?.unwrap_or(exchange);
    }
    show(stage, &exchange);
    let peer = stage.name_of(exchange.with);
    Ok(Outcome::new(true, seen).narrated(format!(
        "In this exchange of n1 with {peer}, the SYN lists n1's versions. The ACK returns newer \
         state and requests what {peer} lacks, which the ACK2 delivers."
    )))
}

/// Returns n1's next exchange that has all three steps.
async fn exchange_after(stage: &Stage, earlier: Option<&Exchange>) -> Result<Option<Exchange>> {
    let node = stage.cluster.node(0)?;
    let mut completed = None;
    while completed.is_none() && stage.has_time_left() {
        tokio::time::sleep(POLL_INTERVAL).await;
        completed =
            node.state().trace().await?.filter(|seen| {
                Some(seen) != earlier && !seen.ack.is_empty() && !seen.ack2.is_empty()
            });
    }
    Ok(completed)
}

/// Shows the three messages on the terminal and on the page.
fn show(stage: &Stage, exchange: &Exchange) {
    let cards = exchange.items(&|id| stage.name_of(id));
    let bytes = exchange.sizes();
    let mut lines = Vec::new();
    for ((step, card), bytes) in ["SYN ", "ACK ", "ACK2"].iter().zip(&cards).zip(bytes) {
        let rest = card.len().saturating_sub(MAX_ENTRIES);
        let more = if rest > 0 { format!("  and {rest} more") } else { String::new() };
        let first: Vec<&str> = card.iter().take(MAX_ENTRIES).map(String::as_str).collect();
        lines.push(format!("{step} {bytes:>4} B  {}{more}", first.join("  ")));
    }
    stage.show(lines);
    let [syn, ack, ack2] = cards;
    let with = stage.name_of(exchange.with);
    let at_ms = Some(bruit_dashboard::unix_ms(SystemTime::now()));
    let exchange =
        bruit_api::state::Exchange { with, syn, ack, ack2, bytes, at_ms, on_demand: false };
    stage.point_at([0]);
    stage.illustrate(|story| story.exchange = Some(exchange));
}
