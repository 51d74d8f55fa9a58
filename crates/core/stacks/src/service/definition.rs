//! A service as its node describes it.

use super::Address;
use bruit_proto::Tags;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// The maximum length of a service name, which is that of a DNS label.
pub const MAX_NAME_LEN: usize = 63;
/// The maximum length of an instance's id, in bytes.
pub const MAX_ID_LEN: usize = 255;
/// The maximum total size of an instance's name, id, address, tags and metadata. With 96 bytes for
/// the header and the reason, and 74 for the weight and the separators, it fits the 800 bytes of a
/// value of endpoint state.
pub const MAX_INSTANCE_BYTES: usize = 600;
/// The maximum number of tags of a service, and of its metadata entries.
pub const MAX_TAGS: usize = 16;
/// The total size of the keys and values of a service's tags up to which release 0.2.0 lists it.
/// Its largest instance then takes 512 bytes, which is the default limit for a value of endpoint
/// state: 32 for the header, 64 for the reason, and 384 + 2 x 16 for the tags. Later releases
/// accept tags within [`MAX_INSTANCE_BYTES`].
pub const MAX_TAG_BYTES: usize = 384;
/// The length in bytes to which the reason for a status is truncated.
pub const MAX_REASON_LEN: usize = 63;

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
}

impl Status {
    /// Returns the name of the status in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Passing => "passing",
            Status::Failing => "failing",
            Status::Draining => "draining",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The reason why the description of a service is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvalidService {
    /// This name is empty or too long, or has a character that is not allowed.
    Name(String),
    /// The port is zero.
    Port,
    /// The tag with this key has an empty key, `=` in its key, or a control character.
    Tag(String),
    /// There are more than [`MAX_TAGS`] tags.
    TooManyTags,
    /// The tags alone take this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    TagsTooLarge(usize),
    /// This id is empty, longer than [`MAX_ID_LEN`], or has a control character.
    Id(String),
    /// This text is neither a unicast IP address nor a host name.
    Address(String),
    /// The weight is zero.
    Weight,
    /// The metadata entry with this key has an empty key, `=` in its key, or a control character.
    Meta(String),
    /// There are more than [`MAX_TAGS`] metadata entries.
    TooMuchMeta,
    /// The instance takes this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    TooLarge(usize),
}

impl fmt::Display for InvalidService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidService::Name(name) => write!(
                f,
                "invalid service name {name:?}: must have 1 to {MAX_NAME_LEN} ASCII letters, \
                 digits, hyphens, underscores and dots, with a letter or digit at both ends"
            ),
            InvalidService::Port => {
                f.write_str("invalid service port 0: must be between 1 and 65535")
            }
            InvalidService::Tag(key) => write!(
                f,
                "invalid service tag {key:?}: the key must not be empty or contain `=`, and \
                 neither key nor value may contain control characters"
            ),
            InvalidService::TooManyTags => {
                write!(f, "too many service tags: the limit is {MAX_TAGS}")
            }
            InvalidService::TagsTooLarge(size) => {
                write!(
                    f,
                    "service tags of {size} bytes are too large: the limit is \
                     {MAX_INSTANCE_BYTES} for the whole instance"
                )
            }
            InvalidService::Id(id) => {
                write!(
                    f,
                    "invalid instance id {id:?}: must have 1 to {MAX_ID_LEN} bytes and no control \
                     characters"
                )
            }
            InvalidService::Address(text) => write!(
                f,
                "invalid service address {text:?}: must be the IP address or host name at which \
                 clients reach it, without a port"
            ),
            InvalidService::Weight => f.write_str(
                "invalid weight 0: must be between 1 and 65535; drain the instance instead",
            ),
            InvalidService::Meta(key) => write!(
                f,
                "invalid metadata {key:?}: the key must not be empty or contain `=`, and neither \
                 key nor value may contain control characters"
            ),
            InvalidService::TooMuchMeta => {
                write!(f, "too many metadata entries: the limit is {MAX_TAGS}")
            }
            InvalidService::TooLarge(size) => write!(
                f,
                "the instance is too large: its name, id, address, tags and metadata take at \
                 least {size} bytes, but the limit is {MAX_INSTANCE_BYTES}"
            ),
        }
    }
}

impl std::error::Error for InvalidService {}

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
    weight: u16,
    meta: Tags,
}

static DEFAULT_OPTIONS: LazyLock<Options> =
    LazyLock::new(|| Options { address: None, weight: 1, meta: Tags::default() });

fn is_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    name.len() <= MAX_NAME_LEN
        && name.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
}

pub(super) fn is_label(name: &str) -> bool {
    is_name(name) && !name.contains(['_', '.'])
}

/// Returns the key of the first pair that cannot be encoded.
fn find_malformed<'a>(pairs: &[(&'a str, &str)]) -> Option<&'a str> {
    let is_malformed = |(key, value): &&(&str, &str)| {
        key.is_empty()
            || key.contains('=')
            || key.chars().chain(value.chars()).any(char::is_control)
    };
    pairs.iter().find(is_malformed).map(|(key, _)| *key)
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
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let id = Arc::clone(&name);
        Ok(Service {
            name,
            id,
            port,
            tags: Tags::default(),
            status: Status::Passing,
            reason: "".into(),
            options: None,
        })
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
        self.with_options(|options| options.address = Some(address)).check_size()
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

    /// Adds or replaces an entry of the metadata, which clients can read but not select by.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the entry is malformed, or the instance would exceed
    /// [`MAX_TAGS`] entries or [`MAX_INSTANCE_BYTES`].
    pub fn with_meta(
        self,
        key: impl AsRef<str>,
        value: impl AsRef<str>,
    ) -> Result<Service, InvalidService> {
        self.with_all_meta(&[(key.as_ref(), value.as_ref())])
    }

    pub(super) fn with_all_meta(self, added: &[(&str, &str)]) -> Result<Service, InvalidService> {
        if let Some(key) = find_malformed(added) {
            return Err(InvalidService::Meta(key.into()));
        }
        let meta: Tags = self.meta().iter().chain(added.iter().copied()).collect();
        if meta.iter().count() > MAX_TAGS {
            return Err(InvalidService::TooMuchMeta);
        }
        self.with_options(|options| options.meta = meta).check_size()
    }

    fn with_options(self, change: impl FnOnce(&mut Options)) -> Service {
        let mut options = self.options().clone();
        change(&mut options);
        Service { options: (options != *DEFAULT_OPTIONS).then(|| Box::new(options)), ..self }
    }

    fn options(&self) -> &Options {
        self.options.as_deref().unwrap_or_else(|| &DEFAULT_OPTIONS)
    }

    /// Returns whether the instance has only the fields of the first format.
    pub(super) fn is_basic(&self) -> bool {
        self.options.is_none() && self.id == self.name && self.is_expressible()
    }

    /// Returns whether the first format can list the instance with its tags, and at the right
    /// address.
    pub(super) fn is_expressible(&self) -> bool {
        self.address().is_none() && is_label(&self.name) && self.tags.size() <= MAX_TAG_BYTES
    }

    fn check_size(self) -> Result<Service, InvalidService> {
        let address = self.address().map_or(0, |address| address.to_string().len());
        match self.name.len() + self.id.len() + address + self.tags.size() + self.meta().size() {
            ..=MAX_INSTANCE_BYTES => Ok(self),
            size => Err(InvalidService::TooLarge(size)),
        }
    }

    /// Adds or replaces a tag. One with an empty value is a plain word.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the tag is malformed, or the instance would exceed
    /// [`MAX_TAGS`] or [`MAX_INSTANCE_BYTES`].
    pub fn with_tag(
        self,
        key: impl AsRef<str>,
        value: impl AsRef<str>,
    ) -> Result<Service, InvalidService> {
        self.with_tags(&[(key.as_ref(), value.as_ref())])
    }

    pub(super) fn with_tags(self, added: &[(&str, &str)]) -> Result<Service, InvalidService> {
        if let Some(key) = find_malformed(added) {
            return Err(InvalidService::Tag(key.into()));
        }
        let tags: Tags = self.tags.iter().chain(added.iter().copied()).collect();
        if tags.iter().count() > MAX_TAGS {
            return Err(InvalidService::TooManyTags);
        }
        if tags.size() > MAX_INSTANCE_BYTES {
            return Err(InvalidService::TagsTooLarge(tags.size()));
        }
        Service { tags, ..self }.check_size()
    }

    /// Sets the status.
    #[must_use]
    pub fn with_status(self, status: Status) -> Service {
        Service { status, ..self }
    }

    /// Sets the reason for the status, such as `connection refused`. An empty text removes it.
    ///
    /// Every change is sent to all nodes, so the text should not contain times or counters. It is
    /// truncated to [`MAX_REASON_LEN`] bytes, and control characters are replaced by spaces.
    #[must_use]
    pub fn with_reason(self, reason: &str) -> Service {
        let fitting =
            reason.char_indices().take_while(|(at, c)| at + c.len_utf8() <= MAX_REASON_LEN);
        let reason: String = fitting.map(|(_, c)| if c.is_control() { ' ' } else { c }).collect();
        Service { reason: reason.into(), ..self }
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

    /// Returns the metadata.
    pub fn meta(&self) -> &Tags {
        &self.options().meta
    }

    /// Returns the port.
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
}
