//! Plain text for the reasons of rejections and failures. The reasons are metric labels, so they
//! cannot be reworded.

/// Returns the text for people of a reason from [`Counters::rejected`](crate::Counters::rejected),
/// [`Node::last_rejection`](crate::Node::last_rejection) or [`Malformed`](crate::proto::Malformed).
///
/// The text may change between releases. A reason that needs no explanation is returned as it is.
pub fn describe_reason(reason: &str) -> &str {
    NOT_A_MEMBER
        .iter()
        .chain(TEXTS)
        .find(|(label, _)| *label == reason)
        .map_or(reason, |(_, text)| text)
}

/// Returns whether input was rejected only because this node does not list its sender as a member,
/// or not as that process.
pub(crate) fn is_from_non_member(reason: &str) -> bool {
    NOT_A_MEMBER.iter().any(|(label, _)| *label == reason)
}

/// The peer and address of this rejection may be those of a local member with the sender's name, so
/// it is reported only through [`Node::refused_cluster`](crate::Node::refused_cluster).
pub(crate) const OTHER_CLUSTER: &str = "sender belongs to another cluster";

const NOT_A_MEMBER: &[(&str, &str)] = &[
    ("state of a stranger", "endpoint state from a node that is not a member"),
    ("digest of a stranger", "history digest from a node that is not a member"),
    (
        "history entry from a node that is not a member",
        "history entry from a node that is not a member",
    ),
    ("report by a stranger", "event delivery report from a node that is not a member"),
    ("check by a stranger", "event delivery check from a node that is not a member"),
    ("trace by a stranger", "event trace request from a node that is not a member"),
    (
        "request from an unknown member",
        "event retransmission request from a node that is not a member",
    ),
    (
        "sealed packet of a session that is over",
        "encrypted packet from an earlier session of the sender",
    ),
];

const TEXTS: &[(&str, &str)] = &[
    // Packets, streams and encryption.
    ("sealed by a key that is not ours", "encrypted with an unknown key"),
    ("sealed stream without a key", "encrypted stream, but this node has no key"),
    ("packet in the open", "plaintext packet, but encryption is required"),
    ("stream in the open", "plaintext stream, but encryption is required"),
    ("packet from myself", "packet from a sender with this node's name"),
    ("stream from myself", "stream from a sender with this node's name"),
    ("sender is no peer", "invalid sender id"),
    (
        "packet damaged, or for another cluster or node",
        "bad checksum: corrupt, or for another cluster label or node",
    ),
    (
        "hello damaged, or for another cluster",
        "bad handshake checksum: corrupt, or for another cluster label",
    ),
    (
        "hello damaged, of another key or cluster",
        "cannot decrypt the session request: corrupt, or another key or cluster label",
    ),
    (
        "stream damaged, of another key or cluster",
        "cannot decrypt the handshake: corrupt, or another key or cluster label",
    ),
    ("hello for another node", "handshake addressed to another node"),
    ("answer on a stream damaged", "cannot decrypt the handshake response"),
    ("answer on a stream that asked nothing", "data received before the handshake was sent"),
    ("stream with a worthless key", "invalid public key in the handshake"),
    ("record after the last", "data after the end of an encrypted stream"),
    ("record damaged", "cannot decrypt a record of the stream"),
    ("frame damaged", "bad frame checksum"),
    ("session of another peer", "the session belongs to another sender"),
    ("sealed packet too short", "encrypted packet too short"),
    ("sealed packet of my own session", "encrypted packet with this node's own session id"),
    ("sealed packet of an unknown session", "encrypted packet from an unknown session"),
    (
        "sealed packet for an earlier session of mine",
        "encrypted packet for an earlier session of this node",
    ),
    ("sealed packet replayed, or too late", "encrypted packet replayed, or too late"),
    (
        "sealed packet damaged, or for another cluster, node or session",
        "cannot decrypt the packet: corrupt, or for another cluster label, node or session",
    ),
    // IP multicast.
    ("sealed packet for one node, by the group", "encrypted unicast packet received by multicast"),
    ("packet for one node, by the group", "unicast packet received by multicast"),
    ("group packet to one node", "multicast packet received by unicast"),
    (
        "group packet damaged, or of another cluster",
        "multicast packet corrupt, or for another cluster label",
    ),
    (
        "group packet of a session that is not believed",
        "multicast packet from an unverified session",
    ),
    ("group packet replayed, or too late", "multicast packet replayed, or too late"),
    ("group packet of no member", "multicast packet from a node that is not a member"),
    ("not for a group", "message not allowed in a multicast packet"),
    // Several protocols.
    ("for a protocol that is not here", "message for a protocol that this node does not run"),
    ("longer than its bound", "field too long"),
    ("a flag is 0 or 1", "invalid boolean"),
    ("neither yes nor no", "invalid boolean"),
    ("no node has this id", "invalid node id"),
    ("more than a record", "trailing bytes after a stored record"),
    ("part of a conversation by datagram", "sync message in a datagram instead of a stream"),
    ("part of a packet in a conversation", "datagram message on a stream"),
    ("busy, but nobody asked", "unexpected busy response"),
    ("filter out of its bounds", "invalid filter"),
    // Membership.
    (
        "no answer, and none from the helpers",
        "no answer, and no response from the members asked to probe indirectly",
    ),
    (
        "no answer, and the helpers got none either",
        "no answer to the direct or the indirect probes",
    ),
    ("a join outside a conversation", "join request in a datagram instead of a stream"),
    ("a sync outside a conversation", "membership sync message in a datagram instead of a stream"),
    (
        "membership of a cluster in which all know each other",
        "full membership message, but this node uses partial membership",
    ),
    ("more members than this node keeps", "the member limit is reached"),
    ("two names with one id", "two node names hash to the same id"),
    ("sums of another depth", "wrong number of bucket checksums"),
    ("more buckets than there are", "too many buckets"),
    ("a suspicion has one to four accusers", "invalid number of accusers in a suspicion"),
    ("tags announced but none there", "member record with an empty tag list"),
    ("record out of its bounds", "invalid name, addresses or tags in a member record"),
    ("asks in another's name", "neighbour request with another node's record"),
    ("accepts in another's name", "neighbour response with another node's record"),
    ("no name of another node", "sender is unidentified or has this node's name"),
    ("more than a card says", "trailing bytes after a peer descriptor"),
    ("too many cards", "too many peer descriptors"),
    ("one has room, or nobody", "more than one suggested neighbour"),
    ("a shuffle of nobody", "empty shuffle"),
    // Events and their dissemination.
    ("event from too far ahead", "event timestamp too far ahead"),
    ("an event's origin is no node", "invalid event origin"),
    ("a want that answers nothing", "unexpected request for events"),
    ("an event in no conversation", "event on a stream without a sync session"),
    ("a second hello", "duplicate start of an event sync"),
    ("a reply to nothing", "unexpected event sync response"),
    ("no such way to wait", "unknown acknowledgement mode of an event"),
    ("more ids than a report holds", "too many ids in a delivery report"),
    ("more prints than a window holds", "too many event fingerprints"),
    ("a number of mine that I did not give", "sequence number that this node has not issued"),
    ("a number too far ahead", "sequence number too far ahead"),
    ("not a number of an item", "invalid sequence number"),
    ("not a bitmap of a stream", "invalid sequence bitmap"),
    ("nobody asked for acknowledgements", "ACK received, but ACK repair is off"),
    ("nobody repairs by request", "NAK received, but NAK repair is off"),
    ("a line of ancestors that goes in a circle", "cycle in the multicast tree"),
    ("a tree is not so deep", "multicast tree too deep"),
    // The history.
    ("a turn out of turn", "unexpected history sync message"),
    ("entry from too far ahead", "history entry timestamp too far ahead"),
    ("an entry in no conversation", "history entry on a stream without a sync session"),
    ("an entry of no node or no time", "history entry with an invalid origin or timestamp"),
    ("an entry about nobody", "history entry without a node name"),
    ("an unknown change", "unknown operation"),
    ("a checkpoint of nothing or of too much", "invalid history checkpoint size"),
    ("more pieces than a turn may have", "too many ranges in a history sync message"),
    ("a count beyond all bounds", "count too large"),
    // Endpoint state.
    ("state of one who calls itself as I do", "endpoint state from a sender with this node's name"),
    ("state speaks by datagram", "unexpected endpoint state message on a stream"),
    ("an echo of nobody", "echo from an unknown node"),
    ("news of no life", "endpoint state update without a generation"),
    ("not the least generation", "wrong base generation"),
    ("generation from too far ahead", "generation too far ahead"),
    ("generation beyond its bound", "generation out of range"),
    ("version beyond its bound", "version out of range"),
    ("a list beyond its bound", "list too long"),
    ("more ranges than there may be", "too many ranges"),
    ("more values than a node has", "too many values for one node"),
    ("more nodes than there may be", "the node limit of endpoint state is reached"),
    // The key-value store and anti-entropy.
    ("a word of streams in a packet", "anti-entropy stream message in a datagram"),
    ("a piece that does not fit", "fragment with a wrong offset or size"),
    ("an item with something behind it", "trailing bytes after an item"),
    ("a part of a place", "hash range prefix too long"),
    ("a part that begins within another", "misaligned hash range"),
    ("a mark not in its shortest form", "hash position not in its shortest form"),
    ("more than there are bytes for", "count exceeds the message size"),
    ("no such way to compare", "unknown reconciliation method"),
    ("more items than a turn may take", "too many items in one message"),
    ("news later than time goes", "activation timestamp out of range"),
    ("a writer who is nobody", "invalid writer id"),
    ("a key that is none", "invalid key"),
    ("an item of unknown form", "unknown item format"),
    ("a database of unknown form", "unknown database id format"),
    ("too many databases in one", "too many merged databases"),
    // Aggregates.
    ("an answer to no question", "unexpected aggregate report"),
    ("a question on a stream", "aggregate query on a stream"),
    ("a question of unknown form", "unknown aggregate query format"),
    ("an answer of unknown form", "unknown aggregate report format"),
    ("a number of unknown form", "unknown gauge value format"),
    ("a number without a name", "gauge without a name"),
    ("a number beyond all values", "gauge value out of range"),
    ("an estimate beyond all values", "estimate out of range"),
    ("a weight beyond all nodes", "weight out of range"),
    ("no such message of flows", "unknown flow-updating message"),
    ("no such half of an exchange", "unknown push-pull message"),
    ("a flow from nobody that is known by an id", "flow from an unidentified sender"),
    ("a bucket of no size", "quantile bucket out of range"),
    ("a bucket of no count", "invalid count in a quantile bucket"),
    ("a bucket comes twice", "duplicate quantile bucket"),
    ("more nodes than there can be", "node count out of range"),
    ("a list longer than its bound", "list too long"),
    (
        "an answer of more or fewer nodes than were asked",
        "aggregate report covers the wrong number of nodes",
    ),
    ("more numbers than nodes", "aggregate report with more values than nodes"),
    ("numbers of nobody", "aggregate report with an invalid count of values"),
    ("a sum of nothing", "aggregate report with a sum but no values"),
    (
        "numbers without a least one",
        "aggregate report whose minimum or maximum contradicts its count",
    ),
    ("a least number above the greatest", "aggregate report whose minimum exceeds its maximum"),
    (
        "a sum that such numbers do not have",
        "aggregate report whose sum contradicts its minimum and maximum",
    ),
    ("quantiles of other numbers", "aggregate report whose quantiles contradict its count"),
    ("a list of another length", "aggregate report with a top list of the wrong length"),
    (
        "a name that more nodes have than there are",
        "aggregate report with a gauge count above its node count",
    ),
    ("names that nobody asked for", "aggregate report with unrequested gauge names"),
    ("names of nodes that have no part in it", "aggregate report with names of unrelated nodes"),
    // The ring and direct messages.
    ("versions of the ring go by datagram", "ring version on a stream"),
    ("letters go by stream", "direct message in a datagram instead of a stream"),
    ("a letter without a sender", "direct message from an unidentified sender"),
    ("neither taken nor refused", "invalid acknowledgement of a direct message"),
    ("unknown lifecycle standing", "unknown lifecycle status"),
];
