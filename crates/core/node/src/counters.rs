use std::net::SocketAddr;

/// The maximum number of rejection reasons counted separately; further ones are counted as `other`.
/// Reasons are string literals, and the largest protocols have about a dozen each.
pub const MAX_REASONS: usize = 64;

/// Traffic counters for one transport: datagrams or streams. Byte counts are UDP or TCP payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransportCounters {
    /// Datagrams or frames received, including invalid ones.
    pub received: u64,
    /// Bytes received.
    pub bytes_received: u64,
    /// Datagrams or frames passed to the driver for sending.
    pub sent: u64,
    /// Bytes passed to the driver for sending.
    pub bytes_sent: u64,
    /// The size of the largest datagram passed to the driver, in bytes.
    pub largest_sent: u64,
}

/// Counts of dropped messages, streams and contacts, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Outgoing messages to a peer that is not in the address book.
    pub unknown_peer: u64,
    /// Received messages of an unknown kind, which were skipped. They belong to another version or
    /// to a disabled protocol.
    pub unknown_message: u64,
    /// Outgoing messages too large for any packet.
    pub too_large: u64,
    /// Replies whose address had been evicted, because more than
    /// [`MAX_REPLY_ADDRESSES`](crate::MAX_REPLY_ADDRESSES) other senders needed an entry in the
    /// meantime.
    pub forgotten_path: u64,
    /// Replies on a stream that was already closed.
    pub stream_over: u64,
    /// Streams reset because their queued replies exceeded one frame.
    pub stream_overflow: u64,
    /// Streams not opened because [`MAX_OUTBOUND`](crate::MAX_OUTBOUND) were already open.
    pub outbound_full: u64,
    /// Streams not accepted because [`MAX_INBOUND`](crate::MAX_INBOUND) were already open.
    pub inbound_full: u64,
    /// Inbound streams that ended before a complete frame arrived: half-open connections, probes,
    /// replays or a wrong key.
    pub unspoken: u64,
    /// Streams reset because the incomplete frames of all streams exceeded
    /// [`MAX_PARTIAL_BYTES`](crate::MAX_PARTIAL_BYTES).
    pub held_full: u64,
    /// Contacts evicted because more than [`MAX_CONTACTS`](crate::MAX_CONTACTS) were added.
    pub contacts: u64,
}

/// Counters of links, the connections that carry packets in place of UDP. Their bytes are included
/// in [`Counters::streams`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkCounters {
    /// Links that this node has dialled.
    pub dialled: u64,
    /// Dialled links on which the peer never answered.
    pub dials_failed: u64,
    /// Dials that the rate limit prevented. Each cost a packet.
    pub dials_limited: u64,
    /// Links that peers have opened.
    pub accepted: u64,
    /// Links closed because more than [`MAX_LINKS`](crate::MAX_LINKS) were needed.
    pub evicted: u64,
    /// Packets queued on links.
    pub packets_sent: u64,
    /// Packets received on links, including invalid ones.
    pub packets_received: u64,
    /// Packets dropped because their link's buffer was full.
    pub packets_dropped: u64,
}

/// An IP multicast group and its traffic. Its datagrams are also included in
/// [`Counters::datagrams`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group address.
    pub address: SocketAddr,
    /// Datagrams sent to the group.
    pub sent: u64,
    /// Datagrams received from other nodes through the group that passed verification.
    pub received: u64,
    pub(crate) refused: Reasons,
}

impl Group {
    pub(crate) fn new(address: SocketAddr) -> Group {
        Group { address, sent: 0, received: 0, refused: Reasons::default() }
    }

    /// Returns the counts of rejected group datagrams, by reason. The node's own looped-back
    /// datagrams are not counted.
    pub fn refused(&self) -> &[(&'static str, u64)] {
        &self.refused.0
    }
}

/// A count for each reason, in order of first occurrence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reasons(Vec<(&'static str, u64)>);

impl Reasons {
    pub(crate) fn add(&mut self, why: &'static str) {
        let Reasons(all) = self;
        let i = all.iter().position(|x| x.0 == why).unwrap_or_else(|| {
            let name = if all.len() + 1 < MAX_REASONS { why } else { "other" };
            all.iter().position(|x| x.0 == name).unwrap_or_else(|| {
                all.push((name, 0));
                all.len() - 1
            })
        });
        all[i].1 += 1;
    }
}

/// Transport counters, cumulative since the node was created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Datagram (UDP) traffic.
    pub datagrams: TransportCounters,
    /// Stream (TCP) traffic.
    pub streams: TransportCounters,
    rare: Option<Box<RareCounters>>,
}

/// Counters that stay zero in most nodes, so they are boxed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RareCounters {
    dropped: Dropped,
    links: LinkCounters,
    rejected: Reasons,
}

impl Counters {
    /// Returns the counts of dropped messages, streams and contacts.
    pub fn dropped(&self) -> Dropped {
        self.rare.as_ref().map(|t| t.dropped).unwrap_or_default()
    }

    /// Returns the counts of invalid input from peers, by reason, in order of first occurrence.
    pub fn rejected(&self) -> &[(&'static str, u64)] {
        self.rare.as_ref().map(|t| t.rejected.0.as_slice()).unwrap_or_default()
    }

    /// Returns the total count of invalid input from peers.
    pub fn rejections(&self) -> u64 {
        self.rejected().iter().map(|x| x.1).sum()
    }

    /// Returns the counters of links.
    pub fn links(&self) -> LinkCounters {
        self.rare.as_ref().map(|t| t.links).unwrap_or_default()
    }

    pub(crate) fn links_mut(&mut self) -> &mut LinkCounters {
        &mut self.rare.get_or_insert_default().links
    }

    pub(crate) fn drop(&mut self) -> &mut Dropped {
        &mut self.rare.get_or_insert_default().dropped
    }

    pub(crate) fn reject(&mut self, why: &'static str) {
        self.rare.get_or_insert_default().rejected.add(why);
    }
}
