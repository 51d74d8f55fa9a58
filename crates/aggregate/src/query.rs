use crate::number::{MAX_NAME, Refused, check_name};
use bruit_kit::Filter;
use bruit_proto::{Malformed, PeerId, Reader, mix, put_bytes, varint_size};
use std::sync::Arc;

/// The longest list of those with the greatest numbers: 100.
pub const MAX_TOP: usize = 100;

/// What is asked of a cluster, or of a group in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// Which number; nothing to ask which there are.
    pub(crate) number: Option<Arc<str>>,
    pub(crate) group: Filter,
    pub(crate) quantiles: bool,
    pub(crate) top: u8,
}

const NUMBER: u8 = 0x10;
const QUANTILES: u8 = 0x20;
const TOP: u8 = 0x40;

impl Question {
    /// Count, sum, average, least and greatest of the number of this name.
    ///
    /// # Errors
    /// [`Refused::Name`].
    pub fn of(name: &str) -> Result<Question, Refused> {
        check_name(name)?;
        Ok(Question { number: Some(name.into()), group: Filter::all(), quantiles: false, top: 0 })
    }

    /// Which numbers there are, and how many nodes have each.
    pub fn names() -> Question {
        Question { number: None, group: Filter::all(), quantiles: false, top: 0 }
    }

    /// Only of nodes that match.
    #[must_use]
    pub fn within(self, group: Filter) -> Question {
        Question { group, ..self }
    }

    /// Quantiles as well, for up to [`MAX_SKETCH`](crate::MAX_SKETCH) bytes more in each answer.
    #[must_use]
    pub fn with_quantiles(self) -> Question {
        Question { quantiles: true, ..self }
    }

    /// The nodes with the greatest numbers as well, up to [`MAX_TOP`].
    ///
    /// # Errors
    /// [`Refused::Top`].
    pub fn with_top(self, count: usize) -> Result<Question, Refused> {
        let top = u8::try_from(count).ok().filter(|top| usize::from(*top) <= MAX_TOP).ok_or(Refused::Top(count))?;
        Ok(Question { top, ..self })
    }

    /// The number's name; nothing if names are asked for.
    pub fn number(&self) -> Option<&Arc<str>> {
        self.number.as_ref()
    }

    /// Who is asked.
    pub fn group(&self) -> &Filter {
        &self.group
    }

    /// Whether its answer is short whatever the cluster.
    pub(crate) fn is_short(&self) -> bool {
        self.number.is_some() && !self.quantiles && self.top == 0
    }

    /// Where on the ring of ids it is at home: the next member keeps it.
    pub(crate) fn home(&self) -> PeerId {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        PeerId(bytes.iter().fold(0, |hash, byte| mix(hash ^ u64::from(*byte))) >> 1)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        self.group.encode(flag(self.number.is_some(), NUMBER) | flag(self.quantiles, QUANTILES) | flag(self.top > 0, TOP), out);
        self.number.iter().for_each(|name| put_bytes(out, name.as_bytes()));
        if self.top > 0 {
            out.push(self.top);
        }
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Question, Malformed> {
        let (group, flags) = Filter::decode(input)?;
        let number = if flags & NUMBER == 0 { None } else { Some(input.text(MAX_NAME)?) };
        if number.is_some_and(|name| check_name(name).is_err()) {
            return Err(Malformed("a number without a name"));
        }
        let top = if flags & TOP == 0 { 0 } else { input.u8()? };
        if usize::from(top) > MAX_TOP {
            return Err(Malformed("a list that is too long"));
        }
        Ok(Question { number: number.map(Arc::from), group, quantiles: flags & QUANTILES != 0, top })
    }

    pub(crate) fn size(&self) -> usize {
        let name = self.number.as_ref().map_or(0, |name| varint_size(name.len() as u64) + name.len());
        self.group.size() + name + usize::from(self.top > 0)
    }
}
