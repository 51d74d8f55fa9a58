//! A validated definition of an instance. The settings, the API and the data directory all go through [`Definition::new`].

use super::check::{Check, PERIODS, duration};
use bruit::service::{InvalidService, Service};
use bruit_api::service::Registration;
use bruit_http::abridge;
use std::time::Duration;

const MAX_CHECKS: usize = 4;

/// An instance and its checks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Definition {
    /// The definition as it was given.
    pub(super) registration: Registration,
    pub(super) service: Service,
    pub(super) checks: Vec<Check>,
    /// How long the instance may fail before it is removed.
    pub(super) remove_after: Option<Duration>,
}

impl Definition {
    /// Validates the registration of an instance of the service `name`. The error is a message for the user.
    pub(super) fn new(name: &str, registration: Registration) -> Result<Definition, String> {
        let service = service(name, &registration).map_err(|error| abridge(&error.to_string()).into_owned())?;
        let given = registration.all_checks();
        if given.len() > MAX_CHECKS {
            return Err(format!("the instance has {} checks, but the limit is {MAX_CHECKS}", given.len()));
        }
        let checks: Vec<Check> = given.iter().map(Check::new).collect::<Result<_, _>>()?;
        let remove_after = registration.remove_after_ms.map(|ms| duration("time until removal", ms, PERIODS)).transpose()?;
        if remove_after.is_some() && checks.is_empty() {
            return Err("removal after a failure requires a check".into());
        }
        Ok(Definition { registration, service, checks, remove_after })
    }

    pub(super) fn id(&self) -> &str {
        self.service.id()
    }

    /// Returns whether both describe the same listener, so that the results of checks carry over.
    pub(super) fn has_endpoint_of(&self, other: &Definition) -> bool {
        (self.service.address(), self.service.port()) == (other.service.address(), other.service.port())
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
