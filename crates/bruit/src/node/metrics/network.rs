//! Metrics for the gossip sockets.

use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;
use bruit_node::LinkCounters;

pub(super) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let fault = node.network_fault().await?;
    page.check("reachable", fault.is_none());
    let t = node.traffic();
    let both = |transport: &str, dir: &str| format!("transport=\"{transport}\",dir=\"{dir}\"");
    let bytes = [
        (both("udp", "out"), t.packet_bytes_out),
        (both("udp", "in"), t.packet_bytes_in),
        (both("tcp", "out"), t.stream_bytes_out),
        (both("tcp", "in"), t.stream_bytes_in),
    ];
    page.family(
        "bytes_total",
        "counter",
        "Payload bytes sent and received on the gossip sockets.",
        bytes,
    );
    let packets = [(both("udp", "out"), t.packets_out), (both("udp", "in"), t.packets_in)];
    page.family(
        "packets_total",
        "counter",
        "Datagrams sent and received on the gossip sockets.",
        packets,
    );
    let errors = [
        ("packet_refused", t.packets_refused),
        ("packet_too_large", t.packets_too_large),
        ("stream_refused", t.streams_refused),
        ("accept", t.accept_errors),
        ("receive", t.receive_errors),
    ];
    page.counters("socket_errors_total", "Errors on the gossip sockets, by kind.", "kind", errors);
    let counters = node.counters().await?;
    let d = counters.dropped();
    let dropped = [
        ("unknown_peer", d.unknown_peer),
        ("unknown_message", d.unknown_message),
        ("too_large", d.too_large),
        ("reply_address_evicted", d.forgotten_path),
        ("stream_closed", d.stream_over),
        ("stream_overflow", d.stream_overflow),
        ("outbound_full", d.outbound_full),
        ("inbound_full", d.inbound_full),
        ("receive_buffers_full", d.held_full),
        ("contact_evicted", d.contacts),
        ("link_full", counters.links().packets_dropped),
        ("link_dials_limited", counters.links().dials_limited),
    ];
    page.counters(
        "sends_dropped_total",
        "Sends and other operations that this node dropped, by reason.",
        "reason",
        dropped,
    );
    let rejected = counters.rejected().iter().map(|(why, n)| (format!("reason=\"{why}\""), *n));
    page.family(
        "packets_dropped_total",
        "counter",
        "Packets and messages from peers that were rejected, by reason.",
        rejected,
    );
    links(page, node, counters.links()).await?;
    multicast(page, node).await
}

/// Writes the metrics of links, once the node has had one.
async fn links(page: &mut Exposition, node: &Node, links: LinkCounters) -> Result<(), Stopped> {
    if links == LinkCounters::default() {
        return Ok(());
    }
    let open = node.handle().call(|node, _| node.links()).await?;
    page.gauge("links", "Open connections that carry packets in place of UDP.", open);
    let changes = [
        ("dialled", links.dialled),
        ("dial_failed", links.dials_failed),
        ("accepted", links.accepted),
        ("evicted", links.evicted),
    ];
    page.counters("link_events_total", "Links that were opened or lost, by kind.", "kind", changes);
    let packets = [("out", links.packets_sent), ("in", links.packets_received)];
    page.counters("link_packets_total", "Packets sent and received on links.", "dir", packets);
    Ok(())
}

/// Writes the IP multicast metrics, if a group is configured.
async fn multicast(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    if let Some(group) = node.multicast_group().await? {
        page.counter("multicast_sent_total", "Datagrams sent to the multicast group.", group.sent);
        page.counter(
            "multicast_received_total",
            "Valid datagrams received from other nodes through the multicast group.",
            group.received,
        );
        let refused = group.refused().iter().map(|(why, n)| (format!("reason=\"{why}\""), *n));
        page.family(
            "multicast_refused_total",
            "counter",
            "Multicast datagrams that were rejected, by reason.",
            refused,
        );
    }
    Ok(())
}
