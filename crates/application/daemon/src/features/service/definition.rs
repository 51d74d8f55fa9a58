//! A validated definition of an instance. The settings, the API and the data directory all go
//! through [`Definition::new`].

use super::check::Check;
use bruit::service::{InvalidService, Service};
use bruit_api::service::Registration;
use bruit_http::abridge;

const MAX_CHECKS: usize = 4;

/// An instance and its checks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Definition {
    /// The definition as it was given.
    pub(super) registration: Registration,
    pub(super) service: Service,
    pub(super) checks: Vec<Check>,
}

impl Definition {
    /// Validates the registration of an instance of the service `name`. The error is a message for
    /// the user.
    pub(super) fn new(name: &str, registration: Registration) -> Result<Definition, String> {
        let service = service(name, &registration)
            .map_err(|error| abridge(&error.to_string()).into_owned())?;
        let given = registration.all_checks();
        if given.len() > MAX_CHECKS {
            return Err(format!(
                "the instance has {} checks, but the limit is {MAX_CHECKS}",
                given.len()
            ));
        }
        if registration.remove_after_ms.is_some() && given.is_empty() {
            return Err("removal after a failure requires a check".into());
        }
        let mut checks: Vec<Check> = Vec::new();
        for mut check in given {
            check.remove_after_ms = check.remove_after_ms.or(registration.remove_after_ms);
            if let Some(id) = &check.id
                && checks.iter().any(|other| other.id == check.id)
            {
                return Err(format!("two checks have the id {:?}", abridge(id)));
            }
            checks.push(Check::new(&check)?);
        }
        Ok(Definition { registration, service, checks })
    }

    pub(super) fn id(&self) -> &str {
        self.service.id()
    }

    /// Returns what identifies each TTL check when the list changes: its id, or else its position
    /// among those without one.
    pub(super) fn ttl_keys(&self) -> impl Iterator<Item = Option<String>> {
        let key = |(index, check): (usize, &Check)| {
            let position = self.checks[..index]
                .iter()
                .filter(|other| other.ttl().is_some() && other.id.is_none())
                .count();
            check.ttl().map(|_| {
                check.id.as_ref().map_or_else(|| position.to_string(), |id| format!("id:{id}"))
            })
        };
        self.checks.iter().enumerate().map(key)
    }

    /// Returns whether both describe the same listener, so that the results of checks carry over.
    pub(super) fn has_endpoint_of(&self, other: &Definition) -> bool {
        (self.service.address(), self.service.port())
            == (other.service.address(), other.service.port())
    }
}

fn service(name: &str, given: &Registration) -> Result<Service, InvalidService> {
    let mut service = Service::new(name, given.port)?.with_weight(given.weight.unwrap_or(1))?;
    if let Some(id) = &given.id {
        service = service.with_id(id)?;
    }
    if let Some(address) = &given.address {
        service = service.with_address(address)?;
    }
    for (key, value) in &given.tags {
        service = service.with_tag(key, value)?;
    }
    for (key, value) in &given.meta {
        service = service.with_meta(key, value)?;
    }
    Ok(service)
}
