//! Turns the fields of a registration that describe the instance into a [`Service`].

use bruit::service::{InvalidService, Service};
use bruit_api::service::Registration;
use bruit_http::abridge;
use std::collections::BTreeMap;

/// Validates the description of an instance of the service `name`. The error is a message for the
/// user.
///
/// The registration is returned without the fields that make no difference, so that earlier
/// releases can read it from the data directory.
pub(super) fn describe(name: &str, given: Registration) -> Result<(Service, Registration), String> {
    if !given.tags.is_empty() && (given.verbatim || !given.tag_list.is_empty()) {
        return Err("the tags of a verbatim instance must be one list; in a request, give \
                    `tag_list` and no `tags`"
            .into());
    }
    let service = build(name, &given).map_err(|error| abridge(&error.to_string()).into_owned())?;
    let plain = Registration {
        verbatim: false,
        tags: service.tags().iter().map(|(key, value)| (key.into(), value.into())).collect(),
        tag_list: Vec::new(),
        warning_weight: None,
        ..given.clone()
    };
    let is_plain = build(name, &plain).as_ref() == Ok(&service);
    Ok((service, if is_plain { plain } else { given }))
}

fn build(name: &str, given: &Registration) -> Result<Service, InvalidService> {
    let id = given.id.clone().unwrap_or_else(|| name.to_ascii_lowercase());
    let mut service = if given.verbatim {
        Service::verbatim(name, &id, given.port)?.with_verbatim_meta(given.meta.iter().collect())?
    } else {
        Service::new(name, given.port)?.with_id(&id)?.with_all_meta(&pairs(&given.meta))?
    };
    service = match &given.address {
        Some(address) if given.verbatim => service.with_verbatim_address(address)?,
        Some(address) => service.with_address(address)?,
        None => service,
    };
    service
        .with_tag_list(&given.tag_list)?
        .with_tags(&pairs(&given.tags))?
        .with_warning_weight(given.warning_weight.unwrap_or(1))
        .with_weight(given.weight.unwrap_or(1))
}

fn pairs(map: &BTreeMap<String, String>) -> Vec<(&str, &str)> {
    map.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}
