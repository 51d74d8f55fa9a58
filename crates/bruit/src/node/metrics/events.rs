//! Metrics for user events.

use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;

pub(super) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let look = node.handle().inspect(|stack| {
        (
            stack.events().counters(),
            stack.events().missed(),
            stack.carrier().map(|carrier| carrier.sent()),
        )
    });
    let (c, missed, carried) = look.await?;
    let kinds = [
        ("published", c.said),
        ("new", c.news),
        ("delivered", c.delivered),
        ("duplicate", c.duplicates),
        ("old", c.old),
        ("too_far_ahead", c.too_far),
        ("missed", missed),
    ];
    page.counters(
        "events_total",
        "User events on this node, by outcome; `published` counts those that originated here.",
        "kind",
        kinds,
    );
    let sent = [
        ("relayed", c.relayed),
        ("piggybacked", c.piggybacked),
        ("pushed", c.pushed),
        ("repaired", c.repaired),
        ("spread_protocol", carried.unwrap_or_default()),
    ];
    page.counters(
        "event_copies_sent_total",
        "Copies of user events sent, by mechanism; `spread_protocol` is the one that \
         `events.spread` selects.",
        "mechanism",
        sent,
    );
    page.counter(
        "events_backlog_dropped_total",
        "User events dropped from the send queue.",
        c.backlog_dropped,
    );
    page.counter(
        "events_unreceived_total",
        "Delivered user events that no subscriber received.",
        node.unreceived_events(),
    );
    Ok(())
}
