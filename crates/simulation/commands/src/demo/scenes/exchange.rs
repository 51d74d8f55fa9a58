use super::{Outcome, Result, Stage, scene};
use bruit::PeerId;
use std::collections::BTreeMap;

scene!(
    "exchange", 2 s,
    "SYN carries digests, ACK returns newer state and requests, ACK2 delivers the requested state",
    given Healthy,
    until "n1 has completed an exchange",
    play
);

/// The number of message entries that fit on a terminal line.
const MAX_ENTRIES: usize = 4;

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let node = stage.cluster.node(0)?.clone();
    let earlier = node.state().trace().await?;
    node.state().set("load", "0.7").await?;
    let names: BTreeMap<PeerId, String> = stage
        .cluster
        .slots
        .iter()
        .map(|slot| (PeerId::named(&slot.name), slot.name.clone()))
        .collect();
    let name = |id| names.get(&id).cloned().unwrap_or_else(|| format!("{id:?}"));
    let mut completed = None;
    let mut lines = Vec::new();
    while completed.is_none() && stage.has_time_left() {
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
        let latest = node.state().trace().await?;
        completed = latest.filter(|seen| {
            Some(seen) != earlier.as_ref() && !seen.ack.is_empty() && !seen.ack2.is_empty()
        });
    }
    let Some(exchange) = completed else {
        return Ok(Outcome::new(false, "no exchange completed all three steps"));
    };
    let cards = exchange.items(&name);
    let sizes = exchange.sizes();
    for ((step, card), bytes) in ["SYN ", "ACK ", "ACK2"].iter().zip(&cards).zip(sizes) {
        let rest = card.len().saturating_sub(MAX_ENTRIES);
        let more = if rest > 0 { format!("  and {rest} more") } else { String::new() };
        let first: Vec<&str> = card.iter().take(MAX_ENTRIES).map(String::as_str).collect();
        lines.push(format!("{step} {bytes:>4} B  {}{more}", first.join("  ")));
    }
    stage.show(lines);
    let [syn, ack, ack2] = sizes;
    let sent = exchange.ack.len();
    let requested = exchange.wants.len();
    let seen = format!(
        "n1 with {}: SYN {syn} B, ACK {ack} B requests {requested}, sends {sent}, ACK2 {ack2} B",
        name(exchange.with)
    );
    Ok(Outcome::new(true, seen))
}
