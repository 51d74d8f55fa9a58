//! Selects instances by tag and zone.

use super::{Catalog, Instance};

/// Which instances of a service a client wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    service: String,
    tags: Vec<String>,
    prefers_zone: bool,
}

impl Selector {
    /// Selects all instances of a service. The name is not case-sensitive.
    pub fn new(service: impl Into<String>) -> Selector {
        Selector { service: service.into(), tags: Vec::new(), prefers_zone: false }
    }

    /// Selects only the instances that [have this tag](Instance::has_tag), and all tags given
    /// before.
    #[must_use]
    pub fn tag(mut self, tag: impl Into<String>) -> Selector {
        self.tags.push(tag.into());
        self
    }

    /// Selects only the instances in the local node's [zone](Instance::zone), as long as one of
    /// them is healthy.
    #[must_use]
    pub fn prefer_zone(self, prefers_zone: bool) -> Selector {
        Selector { prefers_zone, ..self }
    }

    /// Returns the name of the service.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Returns the test for the service's instances in this catalog. It suits callers that need
    /// only a few of many.
    pub fn predicate<'a>(&'a self, catalog: &'a Catalog) -> impl Fn(&Instance) -> bool + Copy + 'a {
        let matches = move |instance: &Instance, zone: Option<&str>| {
            (zone.is_none() || instance.zone() == zone)
                && self.tags.iter().all(|tag| instance.has_tag(tag))
        };
        let is_served = |zone: &&str| {
            catalog
                .instances(&self.service)
                .iter()
                .any(|instance| instance.is_healthy() && matches(instance, Some(zone)))
        };
        let zone = if self.prefers_zone { catalog.zone().filter(is_served) } else { None };
        move |instance| matches(instance, zone)
    }
}

impl Catalog {
    /// Returns the selected instances, healthy or not. The cost does not depend on other services.
    pub fn select<'a>(&'a self, selector: &'a Selector) -> impl Iterator<Item = &'a Instance> {
        let is_selected = selector.predicate(self);
        self.instances(selector.service()).iter().filter(move |instance| is_selected(instance))
    }
}
