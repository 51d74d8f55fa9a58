use crate::wire::MAX_LIST;
use crate::{Config, Digest, Endpoint, HeartBeat, Key, Status, Value, notation};
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Rng, mutant, varint_size};
use std::fmt;

/// The maximum number of deltas in a message. A piece takes two places in its list.
const MAX_DELTAS: usize = MAX_LIST as usize / 2;

/// An update to the state of one node: its values in version order, for a receiver that has all
/// versions up to `above`.
///
/// A delta that does not fit into a packet is truncated at the end and loses its heartbeat. A
/// version therefore always implies that all earlier versions are present, except for keys that
/// have been written again. So a piece also states the version at which the whole ends.
#[derive(Clone, PartialEq, Eq)]
pub struct Delta {
    /// The node whose state this is.
    pub node: PeerId,
    /// The node's generation.
    pub generation: u64,
    /// Whether the node is running, has shut down or was removed.
    pub status: Status,
    /// The version that the delta builds on. A receiver that is behind it must request the missing
    /// versions instead.
    pub above: u64,
    /// The version of the heartbeat, or zero if the delta was truncated.
    pub heartbeat: u64,
    /// The version of the node's last value, if this delta has only earlier ones. Otherwise it is
    /// zero, as it is in all deltas that a node of 0.8.0 sends.
    pub end: u64,
    /// The seconds since the node's last sign of life, or zero if the sender considers it alive.
    pub age: u32,
    /// The values, in ascending version order.
    pub values: Vec<(Key, Value)>,
}

impl Delta {
    /// The maximum size of a delta without its values, in bytes: node 8, flags 1, generation, above
    /// and heartbeat 7 each, age 5, count 2.
    pub(crate) const HEADER: usize = 37;
    /// The maximum size that [`end`](Delta::end) adds to a message: node 8, flags 1, generation and
    /// version 7 each, heartbeat 1.
    pub(crate) const END_SIZE: usize = 24;

    /// Returns the encoded size of the header in a message whose base generation is `base`, at most
    /// this delta's generation.
    pub(crate) fn header(&self, base: u64) -> usize {
        let optional = |n: u64| if n == 0 { 0 } else { varint_size(n) };
        let Delta { generation, above, heartbeat, age, values, .. } = self;
        let always = [*generation - base, *above, *heartbeat].map(varint_size);
        9 + always.iter().sum::<usize>() + optional(u64::from(*age)) + optional(values.len() as u64)
    }

    /// Returns the digest that a receiver has for the node after applying this delta.
    pub fn digest(&self) -> Digest {
        let last = self.values.last().map_or(0, |x| x.1.version);
        let version = if self.status == Status::Removed {
            HeartBeat::REMOVED
        } else {
            self.heartbeat.max(last)
        };
        Digest { node: self.node, generation: self.generation, version }
    }

    /// Returns a delta with all values of `endpoint` above the version `above`, or as many as a
    /// delta may have.
    pub(crate) fn from_endpoint(node: PeerId, endpoint: &Endpoint, above: u64, age: u32) -> Delta {
        let mut delta = Delta {
            node,
            generation: endpoint.heart_beat.generation,
            status: endpoint.status,
            above: endpoint.floor(above),
            heartbeat: endpoint.heart_beat.version,
            end: 0,
            age,
            values: endpoint
                .above(above)
                .into_iter()
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
        };
        if !delta.values.is_empty() {
            delta.end = endpoint.awaited_version().unwrap_or(0);
        }
        delta.truncate(Endpoint::MAX_VALUES);
        delta
    }

    /// Returns whether the node has further values, which the sender may have.
    pub(crate) fn is_truncated(&self) -> bool {
        self.end > 0 || (self.heartbeat == 0 && !self.values.is_empty())
    }

    /// Returns a delta without the values, which a receiver that lacks them requests as a gap.
    pub(crate) fn into_offer(self) -> Delta {
        let above = self.values.last().map_or(self.above, |(_, value)| value.version);
        Delta { above, end: 0, values: Vec::new(), ..self }
    }

    /// Returns whether the delta has every value of its node.
    pub(crate) fn is_whole(&self) -> bool {
        self.above == 0 && self.heartbeat > 0 && self.end == 0
    }

    fn truncate(&mut self, len: usize) {
        if let [.., (_, last)] = &self.values[len.min(self.values.len())..] {
            self.end = self.end.max(last.version);
            self.values.truncate(len);
            self.heartbeat =
                if mutant("a delta that was cut keeps its heartbeat") { self.heartbeat } else { 0 };
            self.status = Status::Running;
        }
    }
}

impl fmt::Debug for Delta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", notation::delta(self, &|peer| format!("{peer:?}")))?;
        if self.above > 0 {
            write!(f, " above {}", self.above)?;
        }
        if self.age > 0 { write!(f, " {} s ago", self.age) } else { Ok(()) }
    }
}

/// The order in which updates are sent when they do not all fit into a packet (van Renesse et al.
/// 2008, section 3.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[allow(
    clippy::manual_non_exhaustive,
    reason = "the hidden variant is a real order, which the lab uses"
)]
pub enum Order {
    /// The first value of every node, then the second of every node, and so on. Nodes are taken in
    /// random order.
    Breadth,
    /// All values of one node before the next, starting with the node that has the most.
    #[default]
    Depth,
    /// The oldest value first, by timestamp across all nodes, as in precise reconciliation. Only
    /// shared keys have timestamps, so this order is only useful in the lab.
    #[doc(hidden)]
    Oldest,
}

/// Selects as much of `all` as fits into `room` bytes. Returns the deltas sorted by node, and
/// whether any of them was truncated.
///
/// Each node's values stay in order and without gaps, whatever the order of nodes. `base` is at
/// most the lowest generation in the message.
pub(crate) fn fit(
    mut all: Vec<Delta>,
    base: u64,
    room: usize,
    config: &Config,
    rng: &mut Rng,
) -> (Vec<Delta>, bool) {
    for i in (1..all.len()).rev() {
        all.swap(i, rng.below(i as u32 + 1) as usize);
    }
    let mut budget = Budget {
        taken: vec![None; all.len()],
        left: room,
        deltas: MAX_DELTAS,
        values: config.values,
        base,
    };
    match config.order {
        Order::Depth => {
            all.sort_by_key(|delta| std::cmp::Reverse(delta.values.len()));
            for (i, delta) in all.iter().enumerate() {
                while budget.take(i, delta) {}
            }
        }
        Order::Breadth => {
            while all.iter().enumerate().filter(|(i, delta)| budget.take(*i, delta)).count() > 0 {}
        }
        Order::Oldest => {
            for i in by_stamp(&all) {
                budget.take(i, &all[i]);
            }
        }
    }
    let mut more = false;
    let taken = all.into_iter().zip(budget.taken).filter_map(|(mut delta, taken)| {
        let len = taken?;
        more |= len < delta.values.len();
        delta.truncate(len);
        Some(delta)
    });
    let mut kept: Vec<Delta> = taken.collect();
    kept.sort_by_key(|delta| delta.node);
    (kept, more)
}

/// Returns, for each value in timestamp order, the index of its delta. Deltas without values come
/// last.
fn by_stamp(all: &[Delta]) -> Vec<usize> {
    let of = |(i, delta): (usize, &Delta)| {
        let stamps = delta.values.iter().map(|(_, value)| value.stamp);
        let stamps: Vec<Option<Hlc>> =
            if delta.values.is_empty() { vec![None] } else { stamps.collect() };
        stamps.into_iter().map(move |stamp| (stamp.is_none(), stamp, i))
    };
    let mut pieces: Vec<_> = all.iter().enumerate().flat_map(of).collect();
    pieces.sort_by_key(|(unstamped, stamp, _)| (*unstamped, *stamp));
    pieces.into_iter().map(|(_, _, i)| i).collect()
}

/// The remaining capacity of a message, and the values selected for it so far.
struct Budget {
    /// The number of values selected from each delta, or `None` if not even its header is included.
    taken: Vec<Option<usize>>,
    /// The remaining bytes.
    left: usize,
    /// The remaining number of deltas.
    deltas: usize,
    /// The remaining number of values.
    values: usize,
    base: u64,
}

impl Budget {
    /// Selects the next piece of a delta: first its header with the first value, then one value per
    /// call. Returns `false` if the delta is complete or the piece does not fit.
    fn take(&mut self, i: usize, delta: &Delta) -> bool {
        let next = self.taken[i].unwrap_or(0);
        let is_first = self.taken[i].is_none();
        let piece = delta.values.get(next);
        let value = piece.map_or(0, |(key, value)| value.size(key));
        // The room for the end is reserved with the header, and returned if nothing is left out.
        let is_piece = delta.end > 0 || next + 1 < delta.values.len();
        let end = if is_piece { Delta::END_SIZE } else { 0 };
        let room = if is_first { self.left } else { self.left + Delta::END_SIZE };
        let cost = value + end + if is_first { delta.header(self.base) } else { 0 };
        let is_exhausted = if is_first { self.deltas == 0 } else { piece.is_none() };
        if is_exhausted || cost > room || (piece.is_some() && self.values == 0) {
            return false;
        }
        self.left = room - cost;
        self.deltas -= usize::from(is_first);
        self.values -= usize::from(piece.is_some());
        self.taken[i] = Some((next + 1).min(delta.values.len()));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(values: u64) -> Endpoint {
        let mut endpoint = Endpoint::default();
        endpoint.start_generation(7, false);
        for version in 1..=values {
            let key = Key::own(&format!("k{version:02}"));
            endpoint
                .put(key, Value { value: "x".repeat(20).into(), version, stamp: None })
                .unwrap();
        }
        endpoint.heart_beat.version = values + 1;
        endpoint
    }

    /// Checks how many values are sent of three nodes that have 2, 5 and 9 values.
    fn check(order: Order, room: usize, expect: [usize; 3]) {
        check_config(&Config { order, ..Config::default() }, room, expect);
    }

    fn check_config(config: &Config, room: usize, expect: [usize; 3]) {
        let order = config.order;
        let all = [(1, 2), (2, 5), (3, 9)]
            .map(|(node, n)| Delta::from_endpoint(PeerId(node), &endpoint(n), 0, 0))
            .to_vec();
        let (deltas, more) = fit(all, 0, room, config, &mut Rng::seeded(3));
        let sent = [1, 2, 3]
            .map(|node| deltas.iter().find(|d| d.node.0 == node).map_or(0, |d| d.values.len()));
        assert_eq!(sent, expect, "{order:?} in {room}");
        assert_eq!(more, sent != [2, 5, 9] && deltas.iter().any(|d| d.heartbeat == 0));
        for delta in deltas {
            let versions: Vec<u64> = delta.values.iter().map(|x| x.1.version).collect();
            assert_eq!(
                versions,
                (1..=versions.len() as u64).collect::<Vec<_>>(),
                "in order, without a gap"
            );
            assert_eq!(
                delta.heartbeat != 0,
                versions.len() == [2, 5, 9][delta.node.0 as usize - 1],
                "the heartbeat comes last"
            );
            let end = if delta.heartbeat == 0 { [2, 5, 9][delta.node.0 as usize - 1] } else { 0 };
            assert_eq!(delta.end, end, "a piece states where the whole ends");
        }
    }

    /// A value takes 27 bytes, a header 13, and the end of a piece 24.
    #[test]
    fn breadth_shares_the_packet_and_depth_prefers_the_largest_delta() {
        check(Order::Breadth, 1000, [2, 5, 9]);
        check(Order::Depth, 1000, [2, 5, 9]);
        check(Order::Breadth, 3 * 13 + 6 * 27 + 2 * 24, [2, 2, 2]);
        check(Order::Breadth, 3 * 13 + 9 * 27 + 2 * 24, [2, 3, 4]);
        check(Order::Depth, 13 + 9 * 27, [0, 0, 9]);
        check(Order::Depth, 2 * 13 + 11 * 27 + 24, [0, 2, 9]);
    }

    #[test]
    fn value_limit_does_not_count_headers() {
        let of = |order, values| Config { order, values, ..Config::default() };
        check_config(&of(Order::Depth, 10), 1000, [0, 1, 9]);
        check_config(&of(Order::Breadth, 7), 1000, [2, 2, 3]);
        check_config(&of(Order::Depth, 0), 1000, [0, 0, 0]);
    }

    /// Nodes 1 and 2 wrote alternately. Node 3 has only a heartbeat.
    #[test]
    fn oldest_orders_by_timestamp_across_nodes() {
        let node = |id: u64, stamps: &[u64]| {
            let mut endpoint = endpoint(0);
            for (version, stamp) in (1..).zip(stamps) {
                let value = Value { value: "x".into(), version, stamp: Some(Hlc(*stamp)) };
                endpoint.put(Key::shared("n", &format!("k{version}")), value).unwrap();
            }
            endpoint.heart_beat.version = 9;
            Delta::from_endpoint(PeerId(id), &endpoint, 0, 0)
        };
        let all = vec![node(1, &[10, 30, 50]), node(2, &[20, 21, 22, 60]), node(3, &[])];
        let config = Config { order: Order::Oldest, values: 5, ..Config::default() };
        let (deltas, more) = fit(all, 0, 1000, &config, &mut Rng::seeded(3));
        let sent: Vec<_> = deltas.iter().map(|d| (d.node.0, d.values.len(), d.heartbeat)).collect();
        assert_eq!((sent, more), (vec![(1, 2, 0), (2, 3, 0), (3, 0, 9)], true));
    }

    #[test]
    fn delta_builds_on_the_preceding_value() {
        let delta = Delta::from_endpoint(PeerId(1), &endpoint(5), 3, 0);
        assert_eq!((delta.above, delta.values.len(), delta.digest().version), (3, 2, 6));
        let beats = Delta::from_endpoint(PeerId(1), &endpoint(5), 5, 0);
        assert_eq!(
            (beats.above, beats.values.len()),
            (5, 0),
            "heartbeats between values do not count as gaps"
        );
    }
}
