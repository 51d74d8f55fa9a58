//! A service as its node describes it.

mod verbatim;

pub(super) use verbatim::{join_tag, split_tag};

use super::{Address, InvalidService};
use bruit_proto::Tags;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// The maximum length of a service name, which is that of a DNS label. It does not apply to
/// [`Service::verbatim`].
pub const MAX_NAME_LEN: usize = 63;
/// The maximum length of an instance's id, in bytes. It does not apply to [`Service::verbatim`].
pub const MAX_ID_LEN: usize = 255;
/// The maximum total size of an instance's name, id, address, tags and metadata. Each tag and each
/// entry of the metadata counts one byte more than its text.
pub const MAX_INSTANCE_BYTES: usize = 8 << 10;
/// The length in bytes to which the reason for a status is truncated.
pub const MAX_REASON_LEN: usize = 63;
/// The length in bytes to which the reason for a drain is truncated.
pub const MAX_DRAIN_REASON_LEN: usize = 255;

/// The status of an instance, as reported by its own node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Status {
    /// The instance serves requests.
    #[default]
    Passing,
    /// The instance fails its health check, or has not been checked yet.
    Failing,
    /// An operator has taken the instance out of service.
    Draining,
    /// The instance serves requests, but a check reports a problem. It is healthy, and has its
    /// [warning weight](Service::with_warning_weight).
    Warning,
}

impl Status {
    /// Returns the name of the status in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Passing => "passing",
            Status::Failing => "failing",
            Status::Draining => "draining",
            Status::Warning => "warning",
        }
    }

    pub(super) fn is_serving(self) -> bool {
        matches!(self, Status::Passing | Status::Warning)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// An instance of a service, as the node that offers it describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    name: Arc<str>,
    pub(super) id: Arc<str>,
    port: u16,
    tags: Tags,
    status: Status,
    reason: Box<str>,
    /// Most instances have none of these, and a catalog holds thousands.
    options: Option<Box<Options>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Options {
    address: Option<Address>,
    /// The address as it was given, unless that is its canonical form.
    address_spelling: Option<Box<str>>,
    weight: u16,
    warning_weight: u16,
    meta: Tags,
    /// The tags as they were given, unless they follow from the map.
    tag_list: Option<Arc<[String]>>,
    drain: Drain,
}

/// The details of the status [`Status::Draining`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Drain {
    reason: Box<str>,
    node_reason: Box<str>,
    has_warning: bool,
}

static DEFAULT_OPTIONS: LazyLock<Options> = LazyLock::new(|| Options {
    address: None,
    address_spelling: None,
    weight: 1,
    warning_weight: 1,
    meta: Tags::default(),
    tag_list: None,
    drain: Drain::default(),
});

pub(super) fn is_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    name.len() <= MAX_NAME_LEN
        && name.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
}

/// Returns the key of the first pair that is not a printable `key=value`.
pub(super) fn find_malformed<'a>(
    mut pairs: impl Iterator<Item = (&'a str, &'a str)>,
) -> Option<&'a str> {
    let is_malformed = |(key, value): &(&str, &str)| {
        key.is_empty()
            || key.contains('=')
            || key.chars().chain(value.chars()).any(char::is_control)
    };
    pairs.find(is_malformed).map(|(key, _)| key)
}

/// Truncates a reason to `limit` bytes, and replaces its control characters by spaces.
fn abridge(reason: &str, limit: usize) -> Box<str> {
    let fitting = reason.char_indices().take_while(|(at, c)| at + c.len_utf8() <= limit);
    fitting.map(|(_, c)| if c.is_control() { ' ' } else { c }).collect()
}

impl Service {
    /// Creates a passing instance at its node's addresses. The name is converted to lower case, and
    /// is also its id.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the name is invalid or the port is zero.
    pub fn new(name: &str, port: u16) -> Result<Service, InvalidService> {
        if !is_name(name) {
            return Err(InvalidService::Name(name.into()));
        }
        if port == 0 {
            return Err(InvalidService::Port);
        }
        Ok(Service::unchecked(name, port))
    }

    fn unchecked(name: &str, port: u16) -> Service {
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let id = Arc::clone(&name);
        Service {
            name,
            id,
            port,
            tags: Tags::default(),
            status: Status::Passing,
            reason: "".into(),
            options: None,
        }
    }

    /// Sets the id, which is case-sensitive. A node has one instance with each id, and any number
    /// of each service.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the id is malformed, or the instance would exceed
    /// [`MAX_INSTANCE_BYTES`].
    pub fn with_id(self, id: &str) -> Result<Service, InvalidService> {
        if !(1..=MAX_ID_LEN).contains(&id.len()) || id.contains(char::is_control) {
            return Err(InvalidService::Id(id.into()));
        }
        Service { id: id.into(), ..self }.check_size()
    }

    /// Sets the IP address or host name at which clients reach the instance, in place of its node's
    /// addresses.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the address is malformed, or the instance would exceed
    /// [`MAX_INSTANCE_BYTES`].
    pub fn with_address(self, address: &str) -> Result<Service, InvalidService> {
        let address = address.parse()?;
        self.with_options(|options| {
            options.address = Some(address);
            options.address_spelling = None;
        })
        .check_size()
    }

    /// Sets the instance's share of the requests, relative to those of the others. The default
    /// is 1.
    ///
    /// # Errors
    /// Returns [`InvalidService::Weight`] if it is zero.
    pub fn with_weight(self, weight: u16) -> Result<Service, InvalidService> {
        if weight == 0 {
            Err(InvalidService::Weight)
        } else {
            Ok(self.with_options(|options| options.weight = weight))
        }
    }

    /// Sets the weight that applies while the status is [`Status::Warning`]. The default is 1.
    #[must_use]
    pub fn with_warning_weight(self, weight: u16) -> Service {
        self.with_options(|options| options.warning_weight = weight)
    }

    /// Adds or replaces an entry of the metadata, which clients can read but not select by.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the entry is malformed, or the instance would exceed
    /// [`MAX_INSTANCE_BYTES`].
    pub fn with_meta(
        self,
        key: impl AsRef<str>,
        value: impl AsRef<str>,
    ) -> Result<Service, InvalidService> {
        self.with_all_meta(&[(key.as_ref(), value.as_ref())])
    }

    /// Adds or replaces several entries of the metadata.
    ///
    /// # Errors
    /// Fails like [`with_meta`](Service::with_meta).
    pub fn with_all_meta(self, added: &[(&str, &str)]) -> Result<Service, InvalidService> {
        if let Some(key) = find_malformed(added.iter().copied()) {
            return Err(InvalidService::Meta(key.into()));
        }
        let meta: Tags = self.meta().iter().chain(added.iter().copied()).collect();
        self.with_verbatim_meta(meta)
    }

    fn with_options(mut self, change: impl FnOnce(&mut Options)) -> Service {
        let mut options = self.options.take().map_or_else(|| DEFAULT_OPTIONS.clone(), |own| *own);
        change(&mut options);
        Service { options: (options != *DEFAULT_OPTIONS).then(|| Box::new(options)), ..self }
    }

    fn options(&self) -> &Options {
        self.options.as_deref().unwrap_or_else(|| &DEFAULT_OPTIONS)
    }

    fn check_size(self) -> Result<Service, InvalidService> {
        let address = self.verbatim_address().map_or(0, |address| address.len());
        let tags: usize = self.tag_list().iter().map(|tag| tag.len() + 1).sum();
        let meta = self.meta().size() + self.meta().iter().count();
        match self.name.len() + self.id.len() + address + tags + meta {
            ..=MAX_INSTANCE_BYTES => Ok(self),
            size => Err(InvalidService::TooLarge(size)),
        }
    }

    /// Adds or replaces a tag. One with an empty value is a plain word.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the tag is malformed, or the instance would exceed
    /// [`MAX_INSTANCE_BYTES`].
    pub fn with_tag(
        self,
        key: impl AsRef<str>,
        value: impl AsRef<str>,
    ) -> Result<Service, InvalidService> {
        self.with_tags(&[(key.as_ref(), value.as_ref())])
    }

    /// Adds or replaces several tags.
    ///
    /// # Errors
    /// Fails like [`with_tag`](Service::with_tag).
    pub fn with_tags(self, added: &[(&str, &str)]) -> Result<Service, InvalidService> {
        if let Some(key) = find_malformed(added.iter().copied()) {
            return Err(InvalidService::Tag(key.into()));
        }
        if let Some(list) = self.explicit_tags() {
            let added: Tags = added.iter().copied().collect();
            let kept = list.iter().filter(|tag| added.get(split_tag(tag).0).is_none());
            let list: Vec<String> = kept.cloned().chain(added.iter().map(join_tag)).collect();
            return self.with_tag_list(list);
        }
        let tags: Tags = self.tags.iter().chain(added.iter().copied()).collect();
        if tags.size() > MAX_INSTANCE_BYTES {
            return Err(InvalidService::TagsTooLarge(tags.size()));
        }
        Service { tags, ..self }.check_size()
    }

    /// Sets the status, and removes the details of a [drain](Service::drained).
    #[must_use]
    pub fn with_status(self, status: Status) -> Service {
        Service { status, ..self }.with_options(|options| options.drain = Drain::default())
    }

    /// Sets the status [`Status::Draining`], with the reasons why the instance and its whole node
    /// are drained. Either may be empty. A previous [warning](Service::has_warning) stays visible.
    ///
    /// The reasons are truncated to [`MAX_DRAIN_REASON_LEN`] bytes, and control characters are
    /// replaced by spaces. A node publishes the drain without them if it has no room.
    #[must_use]
    pub fn drained(self, reason: &str, node_reason: &str) -> Service {
        let drain = Drain {
            reason: abridge(reason, MAX_DRAIN_REASON_LEN),
            node_reason: abridge(node_reason, MAX_DRAIN_REASON_LEN),
            has_warning: self.has_warning(),
        };
        Service { status: Status::Draining, ..self }.with_options(|options| options.drain = drain)
    }

    pub(super) fn without_drain_reasons(&self) -> Service {
        if self.status == Status::Draining { self.clone().drained("", "") } else { self.clone() }
    }

    /// Sets the reason for the status, such as `connection refused`. An empty text removes it.
    ///
    /// Every change is sent to all nodes, so the text should not contain times or counters. It is
    /// truncated to [`MAX_REASON_LEN`] bytes, and control characters are replaced by spaces.
    #[must_use]
    pub fn with_reason(self, reason: &str) -> Service {
        Service { reason: abridge(reason, MAX_REASON_LEN), ..self }
    }

    /// Returns the name, in lower case.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the instance's own address, if it has one.
    pub fn address(&self) -> Option<&Address> {
        self.options().address.as_ref()
    }

    /// Returns the weight.
    pub fn weight(&self) -> u16 {
        self.options().weight
    }

    /// Returns the weight that applies while the status is [`Status::Warning`].
    pub fn warning_weight(&self) -> u16 {
        self.options().warning_weight
    }

    /// Returns the metadata.
    pub fn meta(&self) -> &Tags {
        &self.options().meta
    }

    /// Returns the port, or 0 if the instance has none.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the tags.
    pub fn tags(&self) -> &Tags {
        &self.tags
    }

    /// Returns the status.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns the reason for the status, if there is one.
    pub fn reason(&self) -> Option<&str> {
        Some(&*self.reason).filter(|reason| !reason.is_empty())
    }

    /// Returns whether the status is [`Status::Warning`], or would be without the drain.
    pub fn has_warning(&self) -> bool {
        self.status == Status::Warning || self.options().drain.has_warning
    }

    /// Returns why the instance itself is drained, if a reason was given.
    pub fn drain_reason(&self) -> Option<&str> {
        Some(&*self.options().drain.reason).filter(|reason| !reason.is_empty())
    }

    /// Returns why the instance's whole node is drained, if a reason was given.
    pub fn node_drain_reason(&self) -> Option<&str> {
        Some(&*self.options().drain.node_reason).filter(|reason| !reason.is_empty())
    }
}
