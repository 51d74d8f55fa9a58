use crate::gauge::{MAX_NAME, Refused, check_name};
use bruit_data_structures::Filter;
use bruit_proto::{Malformed, PeerId, Reader, mix, put_bytes, varint_size};
use std::sync::Arc;

/// The maximum length of a top-k list: 100.
pub const MAX_TOP: usize = 100;

/// An aggregation query over the whole cluster, or over the nodes that match a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The gauge to aggregate, or `None` to list the gauge names.
    pub(crate) gauge: Option<Arc<str>>,
    pub(crate) group: Filter,
    pub(crate) quantiles: bool,
    pub(crate) top: u8,
}

const GAUGE: u8 = 0x10;
const QUANTILES: u8 = 0x20;
const TOP: u8 = 0x40;

impl Query {
    /// Creates a query for the count, sum, average, minimum and maximum of the named gauge.
    ///
    /// # Errors
    /// Returns [`Refused::Name`] if the name is invalid.
    pub fn of(name: &str) -> Result<Query, Refused> {
        check_name(name)?;
        Ok(Query { gauge: Some(name.into()), group: Filter::all(), quantiles: false, top: 0 })
    }

    /// Creates a query that lists the gauge names and the number of nodes that have each.
    pub fn names() -> Query {
        Query { gauge: None, group: Filter::all(), quantiles: false, top: 0 }
    }

    /// Restricts the query to the nodes that match `group`.
    #[must_use]
    pub fn within(self, group: Filter) -> Query {
        Query { group, ..self }
    }

    /// Also requests quantiles, which adds up to [`MAX_SKETCH`](crate::MAX_SKETCH) bytes to each
    /// report.
    #[must_use]
    pub fn with_quantiles(self) -> Query {
        Query { quantiles: true, ..self }
    }

    /// Also requests the `count` nodes with the highest values.
    ///
    /// # Errors
    /// Returns [`Refused::Top`] if `count` exceeds [`MAX_TOP`].
    pub fn with_top(self, count: usize) -> Result<Query, Refused> {
        let top = u8::try_from(count)
            .ok()
            .filter(|top| usize::from(*top) <= MAX_TOP)
            .ok_or(Refused::Top(count))?;
        Ok(Query { top, ..self })
    }

    /// Returns the name of the queried gauge, or `None` if the query lists gauge names.
    pub fn gauge(&self) -> Option<&Arc<str>> {
        self.gauge.as_ref()
    }

    /// Returns the filter that selects the queried nodes.
    pub fn group(&self) -> &Filter {
        &self.group
    }

    /// Returns `true` if the result is small regardless of the cluster size, as a standing query
    /// requires.
    pub(crate) fn has_small_result(&self) -> bool {
        self.gauge.is_some() && !self.quantiles && self.top == 0
    }

    /// Returns the query's hash as a position on the ring of ids. The next member coordinates it as
    /// a standing query.
    pub(crate) fn hash(&self) -> PeerId {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        PeerId(bytes.iter().fold(0, |hash, byte| mix(hash ^ u64::from(*byte))) >> 1)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        self.group.encode(
            flag(self.gauge.is_some(), GAUGE)
                | flag(self.quantiles, QUANTILES)
                | flag(self.top > 0, TOP),
            out,
        );
        if let Some(name) = &self.gauge {
            put_bytes(out, name.as_bytes());
        }
        if self.top > 0 {
            out.push(self.top);
        }
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Query, Malformed> {
        let (group, flags) = Filter::decode(input)?;
        let gauge = if flags & GAUGE == 0 { None } else { Some(input.text(MAX_NAME)?) };
        if gauge.is_some_and(|name| check_name(name).is_err()) {
            return Err(Malformed("gauge without a name"));
        }
        let top = if flags & TOP == 0 { 0 } else { input.u8()? };
        if usize::from(top) > MAX_TOP {
            return Err(Malformed("list too long"));
        }
        Ok(Query { gauge: gauge.map(Arc::from), group, quantiles: flags & QUANTILES != 0, top })
    }

    pub(crate) fn size(&self) -> usize {
        let name =
            self.gauge.as_ref().map_or(0, |name| varint_size(name.len() as u64) + name.len());
        self.group.size() + name + usize::from(self.top > 0)
    }
}
