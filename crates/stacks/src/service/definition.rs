//! A service as its node describes it.

use bruit_proto::Tags;
use std::fmt;
use std::sync::Arc;

/// The maximum length of a service name, which is that of a DNS label.
pub const MAX_NAME_LEN: usize = 63;
/// The maximum number of tags of a service.
pub const MAX_TAGS: usize = 16;
/// The maximum total size of the keys and values of a service's tags. The largest instance then takes 512 bytes, which is the
/// default limit for a value of endpoint state: 32 for the header, 64 for the reason, and 384 + 2 x 16 for the tags.
pub const MAX_TAG_BYTES: usize = 384;
/// The length in bytes to which the reason for a status is truncated.
pub const MAX_REASON_LEN: usize = 63;

/// The status of an instance, as reported by its own node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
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
    /// This name is not a DNS label.
    Name(String),
    /// The port is zero.
    Port,
    /// The tag with this key has an empty key, `=` in its key, or a control character.
    Tag(String),
    /// There are more than [`MAX_TAGS`] tags.
    TooManyTags,
    /// The tags take this many bytes, which is more than [`MAX_TAG_BYTES`].
    TagsTooLarge(usize),
}

impl fmt::Display for InvalidService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidService::Name(name) => write!(
                f,
                "invalid service name {name:?}: must be a DNS label of 1 to {MAX_NAME_LEN} ASCII letters, digits and hyphens, \
                 with no hyphen at either end"
            ),
            InvalidService::Port => f.write_str("invalid service port 0: must be between 1 and 65535"),
            InvalidService::Tag(key) => write!(
                f,
                "invalid service tag {key:?}: the key must not be empty or contain `=`, and neither key nor value may contain \
                 control characters"
            ),
            InvalidService::TooManyTags => write!(f, "too many service tags: the limit is {MAX_TAGS}"),
            InvalidService::TagsTooLarge(size) => {
                write!(f, "service tags of {size} bytes are too large: the limit is {MAX_TAG_BYTES} for all keys and values")
            }
        }
    }
}

impl std::error::Error for InvalidService {}

/// A service that a node offers on a port of its advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub(super) name: Arc<str>,
    port: u16,
    tags: Tags,
    status: Status,
    reason: Box<str>,
}

pub(super) fn is_label(name: &str) -> bool {
    (1..=MAX_NAME_LEN).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

impl Service {
    /// Creates a passing service without tags. The name is converted to lower case.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the name is not a DNS label or the port is zero.
    pub fn new(name: &str, port: u16) -> Result<Service, InvalidService> {
        if !is_label(name) {
            return Err(InvalidService::Name(name.into()));
        }
        if port == 0 {
            return Err(InvalidService::Port);
        }
        Ok(Service {
            name: name.to_ascii_lowercase().into(),
            port,
            tags: Tags::default(),
            status: Status::Passing,
            reason: "".into(),
        })
    }

    /// Adds or replaces a tag.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the tag is malformed, or the tags would exceed [`MAX_TAGS`] or [`MAX_TAG_BYTES`].
    pub fn with_tag(self, key: impl AsRef<str>, value: impl AsRef<str>) -> Result<Service, InvalidService> {
        self.with_tags(&[(key.as_ref(), value.as_ref())])
    }

    pub(super) fn with_tags(self, added: &[(&str, &str)]) -> Result<Service, InvalidService> {
        for (key, value) in added {
            if key.is_empty() || key.contains('=') || key.chars().chain(value.chars()).any(char::is_control) {
                return Err(InvalidService::Tag((*key).into()));
            }
        }
        let tags: Tags = self.tags.iter().chain(added.iter().copied()).collect();
        if tags.iter().count() > MAX_TAGS {
            return Err(InvalidService::TooManyTags);
        }
        if tags.size() > MAX_TAG_BYTES {
            return Err(InvalidService::TagsTooLarge(tags.size()));
        }
        Ok(Service { tags, ..self })
    }

    /// Sets the status.
    #[must_use]
    pub fn with_status(self, status: Status) -> Service {
        Service { status, ..self }
    }

    /// Sets the reason for the status, such as `connection refused`. An empty text removes it.
    ///
    /// Every change is sent to all nodes, so the text should not contain times or counters. It is truncated to
    /// [`MAX_REASON_LEN`] bytes, and control characters are replaced by spaces.
    #[must_use]
    pub fn with_reason(self, reason: &str) -> Service {
        let fitting = reason.char_indices().take_while(|(at, c)| at + c.len_utf8() <= MAX_REASON_LEN);
        let reason: String = fitting.map(|(_, c)| if c.is_control() { ' ' } else { c }).collect();
        Service { reason: reason.into(), ..self }
    }

    /// Returns the name, in lower case.
    pub fn name(&self) -> &str {
        &self.name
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
