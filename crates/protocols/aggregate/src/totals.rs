use crate::gauge::{MAX_NAME, number_size, put_number, take_number};
use crate::query::{MAX_TOP, Query};
use crate::sketch::QuantileSketch;
use bruit_proto::{Malformed, PeerId, Reader, Record, put_bytes, put_varint, varint_size};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of missing nodes that a result lists by id: 256. Further ones are only
/// counted.
pub const MAX_MISSING: usize = 256;
/// The maximum number of gauge names in a result: 256.
pub const MAX_NAMES: usize = 256;

/// A gauge value and the node that reported it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample {
    /// The value of the gauge.
    pub value: f64,
    /// The node that reported the value.
    pub peer: PeerId,
}

/// The aggregated result for a set of nodes. The results of disjoint sets can be merged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Totals {
    /// The number of responding nodes that match the filter, whether or not they have the gauge.
    pub answered: u32,
    /// The number of responding nodes that do not match the filter.
    pub outside: u32,
    /// The nodes that did not respond in time, up to [`MAX_MISSING`].
    pub missing: Vec<PeerId>,
    /// The number of further nodes that did not respond and are not listed in `missing`.
    pub unnamed: u32,
    /// The number of nodes that have the gauge.
    pub count: u32,
    /// The sum of the values.
    pub sum: f64,
    /// The lowest value and its node. Ties go to the lowest id.
    pub min: Option<Sample>,
    /// The highest value and its node. Ties go to the lowest id.
    pub max: Option<Sample>,
    /// The distribution of the values, if the query requested quantiles.
    pub sketch: QuantileSketch,
    /// The highest values in descending order, if the query requested a top-k list.
    pub top: Vec<Sample>,
    /// For a query of gauge names, the number of nodes that have each gauge. Limited to the first
    /// [`MAX_NAMES`] by name.
    pub names: BTreeMap<Arc<str>, u32>,
    /// The names of the nodes in `min`, `max` and `top`. Filled only under partial membership,
    /// where the origin may not know them.
    pub called: BTreeMap<PeerId, Arc<str>>,
}

impl Totals {
    /// Creates the result of a single node. `matches_filter` is whether the node matches the
    /// filter.
    pub(crate) fn of(
        peer: PeerId,
        matches_filter: bool,
        value: Option<f64>,
        query: &Query,
    ) -> Totals {
        let mut totals = Totals {
            answered: matches_filter.into(),
            outside: (!matches_filter).into(),
            ..Totals::default()
        };
        if let Some(value) = value {
            let sample = Sample { value, peer };
            totals.count = 1;
            totals.sum = value;
            totals.min = Some(sample);
            totals.max = Some(sample);
            if query.quantiles {
                totals.sketch = QuantileSketch::of(value);
            }
            if query.top > 0 {
                totals.top = vec![sample];
            }
        }
        totals
    }

    /// Returns the average, or `None` if no node has the gauge.
    pub fn average(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / f64::from(self.count))
    }

    /// Returns the number of nodes that the result covers, including those that did not respond.
    pub fn nodes(&self) -> u64 {
        [self.answered, self.outside, self.unnamed].into_iter().map(u64::from).sum::<u64>()
            + self.missing.len() as u64
    }

    /// Returns the number of nodes that did not respond.
    pub fn silent(&self) -> u64 {
        u64::from(self.unnamed) + self.missing.len() as u64
    }

    pub(crate) fn add_missing(&mut self, peer: PeerId) {
        if self.missing.len() < MAX_MISSING { self.missing.push(peer) } else { self.unnamed += 1 }
    }

    /// Merges the result of a disjoint set of nodes into this one.
    pub(crate) fn add(&mut self, other: &Totals, query: &Query) {
        self.answered += other.answered;
        self.outside += other.outside;
        self.unnamed += other.unnamed;
        for peer in other.missing.iter() {
            self.add_missing(*peer);
        }
        self.count += other.count;
        self.sum += other.sum;
        self.min = extreme(self.min, other.min, f64::lt);
        self.max = extreme(self.max, other.max, f64::gt);
        self.sketch.merge(&other.sketch);
        self.top.extend(&other.top);
        self.top.sort_by(|a, b| b.value.total_cmp(&a.value).then(a.peer.cmp(&b.peer)));
        self.top.truncate(query.top.into());
        for (name, count) in &other.names {
            *self.names.entry(name.clone()).or_default() += count;
        }
        while self.names.len() > MAX_NAMES {
            self.names.pop_last();
        }
        if !other.called.is_empty() {
            let mut called = std::mem::take(&mut self.called);
            called.extend(other.called.iter().map(|(peer, name)| (*peer, name.clone())));
            called.retain(|peer, _| self.mentions(*peer));
            self.called = called;
        }
    }

    /// Returns `true` if `peer` appears in `min`, `max` or `top`.
    fn mentions(&self, peer: PeerId) -> bool {
        self.min.iter().chain(&self.max).chain(&self.top).any(|sample| sample.peer == peer)
    }

    /// Checks that a report is consistent with the query, and that it covers exactly `nodes` nodes
    /// if that number is known.
    ///
    /// # Errors
    /// Returns the reason for rejecting the report.
    pub(crate) fn check(&self, nodes: Option<u64>, query: &Query) -> Result<(), &'static str> {
        let require = |is_valid: bool, reason| if is_valid { Ok(()) } else { Err(reason) };
        require(
            nodes.is_none_or(|nodes| self.nodes() == nodes),
            "aggregate report covers the wrong number of nodes",
        )?;
        require(self.count <= self.answered, "aggregate report with more values than nodes")?;
        require(self.count > 0 || self.sum == 0.0, "aggregate report with a sum but no values")?;
        require(
            self.min.is_some() == (self.count > 0) && self.max.is_some() == (self.count > 0),
            "aggregate report whose minimum or maximum contradicts its count",
        )?;
        if let (Some(min), Some(max)) = (self.min, self.max) {
            require(min.value <= max.value, "aggregate report whose minimum exceeds its maximum")?;
            // Allow for rounding errors, which depend on the order of summation.
            let count = f64::from(self.count);
            let slack = 1e-9 * f64::from(self.count) * min.value.abs().max(max.value.abs());
            let sums = min.value * count - slack..=max.value * count + slack;
            require(
                sums.contains(&self.sum),
                "aggregate report whose sum contradicts its minimum and maximum",
            )?;
        }
        let if_requested = |is: bool, count: u64| if is { count } else { 0 };
        require(
            self.sketch.count() == if_requested(query.quantiles, self.count.into()),
            "aggregate report whose quantiles contradict its count",
        )?;
        require(
            self.top.len() as u64 == if_requested(true, self.count.min(query.top.into()).into()),
            "aggregate report with a top list of the wrong length",
        )?;
        require(
            self.names.values().all(|count| *count <= self.answered),
            "aggregate report with a gauge count above its node count",
        )?;
        require(
            self.names.is_empty() || query.gauge.is_none(),
            "aggregate report with unrequested gauge names",
        )?;
        require(
            self.called.keys().all(|peer| self.mentions(*peer)),
            "aggregate report with names of unrelated nodes",
        )
    }
}

fn extreme(
    ours: Option<Sample>,
    theirs: Option<Sample>,
    is: fn(&f64, &f64) -> bool,
) -> Option<Sample> {
    match (ours, theirs) {
        (Some(a), Some(b))
            if is(&b.value, &a.value)
                || (b.value.to_bits() == a.value.to_bits() && b.peer < a.peer) =>
        {
            theirs
        }
        _ => ours.or(theirs),
    }
}

/// The report kinds, in the low two bits. Most reports cover a single node, so the first three have
/// a compact encoding.
const ONE: u8 = 0;
const NONE: u8 = 1;
const OUTSIDE: u8 = 2;
const MANY: u8 = 3;
/// The flags for the optional sections of a [`MANY`] report.
const VALUES: u8 = 0x04;
const MISSING: u8 = 0x08;
const SKETCH: u8 = 0x10;
const TOP: u8 = 0x20;
const NAMES: u8 = 0x40;
const CALLED: u8 = 0x80;

impl Totals {
    /// Replaces the id `from` with `to`. On the wire [`PeerId::NONE`] stands for the sender, which
    /// allows the compact encoding.
    pub(crate) fn with_id_replaced(mut self, from: PeerId, to: PeerId) -> Totals {
        let sample = self.min.iter_mut().chain(&mut self.max).chain(&mut self.top);
        for sample in sample.filter(|sample| sample.peer == from) {
            sample.peer = to;
        }
        if let Some(name) = self.called.remove(&from) {
            self.called.insert(to, name);
        }
        self
    }

    /// Returns the compact report kind, if the report covers only the sender and has no lists.
    fn compact_kind(&self) -> Option<u8> {
        let listed = self.silent() > 0
            || !self.names.is_empty()
            || !self.top.is_empty()
            || self.sketch.count() > 0
            || !self.called.is_empty();
        if self.nodes() != 1 || listed {
            return None;
        }
        match self.min {
            Some(sample) => {
                let own = Totals {
                    answered: 1,
                    count: 1,
                    sum: sample.value,
                    min: self.min,
                    max: self.min,
                    ..Totals::default()
                };
                // Compare bits, because zero has a sign.
                let is_identical = [self.sum, self.max?.value]
                    .iter()
                    .all(|value| value.to_bits() == sample.value.to_bits());
                (sample.peer == PeerId::NONE && is_identical && *self == own).then_some(ONE)
            }
            None => Some(if self.outside == 1 { OUTSIDE } else { NONE }),
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        if let Some(kind) = self.compact_kind() {
            out.push(kind);
            if kind == ONE {
                put_number(out, self.sum);
            }
            return;
        }
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        let silent = self.silent() > 0;
        out.push(
            MANY | flag(self.count > 0, VALUES)
                | flag(silent, MISSING)
                | flag(self.sketch.count() > 0, SKETCH)
                | flag(!self.top.is_empty(), TOP)
                | flag(!self.names.is_empty(), NAMES)
                | flag(!self.called.is_empty(), CALLED),
        );
        put_varint(out, self.answered.into());
        put_varint(out, self.outside.into());
        if self.count > 0 {
            put_varint(out, self.count.into());
            put_number(out, self.sum);
            for sample in self.min.iter().chain(&self.max) {
                put_sample(out, sample);
            }
        }
        if silent {
            put_varint(out, self.unnamed.into());
            put_varint(out, self.missing.len() as u64);
            for peer in self.missing.iter() {
                out.extend_from_slice(&peer.0.to_be_bytes());
            }
        }
        if self.sketch.count() > 0 {
            self.sketch.encode(out);
        }
        if !self.top.is_empty() {
            out.push(self.top.len() as u8);
            for sample in self.top.iter() {
                put_sample(out, sample);
            }
        }
        if !self.names.is_empty() {
            put_varint(out, self.names.len() as u64);
            for (name, count) in &self.names {
                put_bytes(out, name.as_bytes());
                put_varint(out, (*count).into());
            }
        }
        if !self.called.is_empty() {
            put_varint(out, self.called.len() as u64);
            for (peer, name) in &self.called {
                out.extend_from_slice(&peer.0.to_be_bytes());
                put_bytes(out, name.as_bytes());
            }
        }
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Totals, Malformed> {
        let flags = input.u8()?;
        let plain_query = Query::names();
        match flags {
            ONE => {
                return Ok(Totals::of(PeerId::NONE, true, Some(take_number(input)?), &plain_query));
            }
            NONE => return Ok(Totals::of(PeerId::NONE, true, None, &plain_query)),
            OUTSIDE => return Ok(Totals::of(PeerId::NONE, false, None, &plain_query)),
            _ if flags & 3 != MANY => return Err(Malformed("unknown aggregate report format")),
            _ => {}
        }
        let mut totals = Totals {
            answered: take_node_count(input)?,
            outside: take_node_count(input)?,
            ..Totals::default()
        };
        if flags & VALUES != 0 {
            totals.count = take_node_count(input)?;
            totals.sum = take_number(input)?;
            totals.min = Some(take_sample(input)?);
            totals.max = Some(take_sample(input)?);
            if totals.count == 0 {
                return Err(Malformed("aggregate report with an invalid count of values"));
            }
        }
        if flags & MISSING != 0 {
            totals.unnamed = take_node_count(input)?;
            totals.missing = take_list(input, MAX_MISSING, |input| Ok(PeerId(input.u64()?)))?;
        }
        if flags & SKETCH != 0 {
            totals.sketch = QuantileSketch::decode(input)?;
        }
        if flags & TOP != 0 {
            totals.top = take_list(input, MAX_TOP, take_sample)?;
        }
        if flags & NAMES != 0 {
            let names = take_list(input, MAX_NAMES, |input| {
                Ok((Arc::from(input.text(MAX_NAME)?), take_node_count(input)?))
            })?;
            totals.names = names.into_iter().collect();
        }
        if flags & CALLED != 0 {
            let take = |input: &mut Reader<'_>| {
                Ok((PeerId(input.u64()?), Arc::from(input.text(Record::MAX_NAME)?)))
            };
            totals.called = take_list(input, MAX_TOP + 2, take)?.into_iter().collect();
        }
        Ok(totals)
    }

    pub(crate) fn size(&self) -> usize {
        if let Some(kind) = self.compact_kind() {
            return 1 + if kind == ONE { number_size(self.sum) } else { 0 };
        }
        let varint = |value: u32| varint_size(value.into());
        let sample = |sample: &Sample| number_size(sample.value) + 8;
        let numbers = self.min.iter().chain(&self.max).map(sample).sum::<usize>();
        let text = |text: &Arc<str>| varint_size(text.len() as u64) + text.len();
        let names = |(name, count): (&Arc<str>, &u32)| text(name) + varint(*count);
        1 + varint(self.answered)
            + varint(self.outside)
            + if self.count > 0 { varint(self.count) + number_size(self.sum) + numbers } else { 0 }
            + if self.silent() > 0 {
                varint(self.unnamed)
                    + varint_size(self.missing.len() as u64)
                    + 8 * self.missing.len()
            } else {
                0
            }
            + if self.sketch.count() > 0 { self.sketch.wire_size() } else { 0 }
            + if self.top.is_empty() { 0 } else { 1 + self.top.iter().map(sample).sum::<usize>() }
            + if self.names.is_empty() {
                0
            } else {
                varint_size(self.names.len() as u64) + self.names.iter().map(names).sum::<usize>()
            }
            + if self.called.is_empty() {
                0
            } else {
                varint_size(self.called.len() as u64)
                    + self.called.values().map(|name| 8 + text(name)).sum::<usize>()
            }
    }
}

/// Decodes a node count. Limiting it to 24 bits keeps sums of counts far from overflowing.
pub(crate) fn take_node_count(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?)
        .ok()
        .filter(|count| *count < 1 << 24)
        .ok_or(Malformed("node count out of range"))
}

fn put_sample(out: &mut Vec<u8>, sample: &Sample) {
    put_number(out, sample.value);
    out.extend_from_slice(&sample.peer.0.to_be_bytes());
}

fn take_sample(input: &mut Reader<'_>) -> Result<Sample, Malformed> {
    Ok(Sample { value: take_number(input)?, peer: PeerId(input.u64()?) })
}

fn take_list<T>(
    input: &mut Reader<'_>,
    limit: usize,
    mut take: impl FnMut(&mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let length = input.varint()?;
    if length > limit as u64 {
        return Err(Malformed("list too long"));
    }
    (0..length).map(|_| take(input)).collect()
}
