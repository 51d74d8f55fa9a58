//! A validated definition of an instance. The settings, the API and the data directory all go
//! through [`Definition::new`].

use super::check::Check;
use super::description::describe;
use bruit::service::Service;
use bruit_api::service::Registration;

/// An instance and its checks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Definition {
    /// The definition in the form that is saved.
    pub(super) registration: Registration,
    pub(super) service: Service,
    pub(super) checks: Vec<Check>,
}

impl Definition {
    /// Validates the registration of an instance of the service `name`. The error is a message for
    /// the user.
    pub(super) fn new(name: &str, registration: Registration) -> Result<Definition, String> {
        let (service, registration) = describe(name, registration)?;
        let checks = Check::all_of(&registration)?;
        Ok(Definition { registration, service, checks })
    }

    pub(super) fn id(&self) -> &str {
        self.service.id()
    }

    /// Returns the id of each check. The defaults are those of Consul.
    pub(super) fn check_ids(&self) -> impl Iterator<Item = String> {
        self.checks.iter().enumerate().map(|(index, check)| match &check.given.id {
            Some(id) => id.clone(),
            None if self.checks.len() == 1 => format!("service:{}", self.id()),
            None => format!("service:{}:{}", self.id(), index + 1),
        })
    }

    /// Returns what identifies each TTL check when the list changes: its id, or else its position
    /// among those without one.
    pub(super) fn ttl_keys(&self) -> impl Iterator<Item = Option<String>> {
        let key = |(index, check): (usize, &Check)| {
            let position = self.checks[..index]
                .iter()
                .filter(|other| other.ttl().is_some() && other.given.id.is_none())
                .count();
            check.ttl().map(|_| {
                check
                    .given
                    .id
                    .as_ref()
                    .map_or_else(|| position.to_string(), |id| format!("id:{id}"))
            })
        };
        self.checks.iter().enumerate().map(key)
    }

    /// Returns whether both describe the same listener, so that the results of checks carry over.
    pub(super) fn has_endpoint_of(&self, other: &Definition) -> bool {
        (self.service.address(), self.service.port())
            == (other.service.address(), other.service.port())
    }

    /// Returns whether any check starts as passing or with a warning.
    pub(super) fn has_initial_status(&self) -> bool {
        self.checks.iter().any(|check| check.initial_verdict().is_some())
    }
}
