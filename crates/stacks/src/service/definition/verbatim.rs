//! Descriptions that are stored as they were given, for registrations that were written for another
//! system.

use super::{Address, InvalidService, Service, Tags};

/// Names, ids and addresses appear in paths, logs and terminals.
fn check_text(text: &str) -> Result<(), InvalidService> {
    if text.is_empty() || text.contains(char::is_control) {
        return Err(InvalidService::Text(text.into()));
    }
    Ok(())
}

/// Returns the key and the value of a tag. A plain word has an empty value.
pub(in crate::service) fn split_tag(tag: &str) -> (&str, &str) {
    tag.split_once('=').unwrap_or((tag, ""))
}

pub(in crate::service) fn join_tag((key, value): (&str, &str)) -> String {
    if value.is_empty() { key.into() } else { format!("{key}={value}") }
}

impl Service {
    /// Creates a passing instance with any name and id. Port 0 means that it has no port. ASCII
    /// letters in the name are converted to lower case.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if the name or the id is empty or has a control character, or the
    /// instance would exceed [`MAX_INSTANCE_BYTES`](super::MAX_INSTANCE_BYTES).
    pub fn verbatim(name: &str, id: &str, port: u16) -> Result<Service, InvalidService> {
        check_text(name)?;
        check_text(id)?;
        Service { id: id.into(), ..Service::unchecked(name, port) }.check_size()
    }

    /// Sets an address that may be any text, such as a URL, and keeps its spelling.
    ///
    /// # Errors
    /// Fails like [`verbatim`](Service::verbatim).
    pub fn with_verbatim_address(self, text: &str) -> Result<Service, InvalidService> {
        check_text(text)?;
        let address = text.parse().unwrap_or_else(|_| Address::Other(text.into()));
        self.with_options(|options| {
            options.address_spelling = (address.to_string() != text).then(|| text.into());
            options.address = Some(address);
        })
        .check_size()
    }

    /// Replaces the tags by a list of any strings, and keeps their order and repetitions.
    /// [`tags`](Service::tags) then has the last value of each key.
    ///
    /// # Errors
    /// Returns [`InvalidService::TooLarge`].
    pub fn with_tag_list(
        self,
        list: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Service, InvalidService> {
        let list: Vec<String> = list.into_iter().map(Into::into).collect();
        let tags: Tags =
            list.iter().map(|tag| split_tag(tag)).filter(|(key, _)| !key.is_empty()).collect();
        let is_implied = tags.iter().map(join_tag).eq(list.iter().map(String::as_str));
        Service { tags, ..self }
            .with_options(|options| options.tag_list = (!is_implied).then(|| list.into()))
            .check_size()
    }

    /// Replaces the metadata by entries whose keys and values may be any text.
    ///
    /// # Errors
    /// Returns [`InvalidService::TooLarge`].
    pub fn with_verbatim_meta(self, meta: Tags) -> Result<Service, InvalidService> {
        self.with_options(|options| options.meta = meta).check_size()
    }

    /// Returns the instance's own address as it was given, if it has one.
    pub fn verbatim_address(&self) -> Option<String> {
        self.address_spelling().map(String::from).or_else(|| self.address().map(Address::to_string))
    }

    /// Returns the list from [`with_tag_list`](Service::with_tag_list), or else the tags in the
    /// order of their keys, as plain words or `key=value`.
    pub fn tag_list(&self) -> Vec<String> {
        self.explicit_tags().map_or_else(|| self.tags.iter().map(join_tag).collect(), Vec::from)
    }

    pub(in crate::service) fn address_spelling(&self) -> Option<&str> {
        self.options().address_spelling.as_deref()
    }

    /// Returns the list of tags, unless it follows from [`tags`](Service::tags).
    pub(in crate::service) fn explicit_tags(&self) -> Option<&[String]> {
        self.options().tag_list.as_deref()
    }
}
