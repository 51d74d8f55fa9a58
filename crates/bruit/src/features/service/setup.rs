//! Enables service discovery on a node.

use super::{Catalog, DEFAULT_STALE_FOR, NodeCheck, Service, ServiceError, Services};
use crate::features::state::setup::{Required, is_in_use};
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::runtime::watch;
use crate::types::error::StartError;
use bruit_stacks::Membership;
use bruit_stacks::parts::{Parts, ServicesPart};
use bruit_stacks::service::check_capacity;
use std::time::Duration;

/// The latest catalog, or `None` while the node is not synced. The sender lives in the protocol
/// stack, so the channel closes when the node stops.
pub(super) type CatalogReceiver = watch::Receiver<Option<Catalog>>;

#[derive(Clone, Debug, Default)]
struct Initial(Vec<Service>);

#[derive(Clone, Debug, Default)]
struct InitialChecks(Vec<NodeCheck>);

#[derive(Debug)]
struct StaleFor(Duration);

impl FeatureSettings {
    pub(crate) fn add_service(&mut self, service: Service) {
        let mut initial = self.get::<Initial>().cloned().unwrap_or_default();
        initial.0.retain(|other| other.id() != service.id());
        initial.0.push(service);
        self.set(initial);
        self.set(Required);
    }

    pub(crate) fn set_services_stale_for(&mut self, duration: Duration) {
        self.set(StaleFor(duration));
        self.set(Required);
    }
}

impl Builder {
    /// Adds a [service](crate::service) that the node offers from its start, or replaces the one
    /// with the same id. If the node restarts before it is declared dead, peers see no gap in such
    /// a service. This also enables [`state`](Builder::state).
    ///
    /// The node does not know the cluster yet, so [`MAX_INSTANCES`](crate::service::MAX_INSTANCES)
    /// is not checked.
    pub fn service(mut self, service: Service) -> Builder {
        self.features.add_service(service);
        self
    }

    /// Sets the [checks of the node](Services::publish_node_checks) that it publishes from its
    /// start, so that peers see no gap in them when it restarts. They have no effect on a node
    /// without service discovery.
    pub fn node_checks(mut self, checks: Vec<NodeCheck>) -> Builder {
        self.features.set(InitialChecks(checks));
        self
    }

    /// Sets how long a node that has lost all its peers at once keeps its last list of
    /// [services](crate::service), marked stale. The default is five minutes. This also enables
    /// [`state`](Builder::state), unless the node uses partial membership.
    pub fn services_stale_for(mut self, duration: Duration) -> Builder {
        self.features.set_services_stale_for(duration);
        self
    }
}

impl Node {
    /// Returns a handle to [service discovery](crate::service), which [`Builder::service`] and
    /// [`Builder::state`] enable.
    pub fn services(&self) -> Services {
        let mut catalog = self
            .extension::<Source>()
            .map_or(Err(ServiceError::Disabled), |source| source.0.clone());
        if let Ok(receiver) = &mut catalog {
            receiver.mark_unchanged();
        }
        Services { commands: self.handle().commands().clone(), catalog }
    }
}

#[derive(Debug)]
struct Source(Result<CatalogReceiver, ServiceError>);

impl Extension for Source {}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Initial(services) = plan.settings.get().cloned().unwrap_or_default();
    if plan.membership == Membership::Partial {
        return if services.is_empty() {
            Ok(Some(Box::new(Partial)))
        } else {
            Err(StartError::Partial("service discovery"))
        };
    }
    if !is_in_use(plan.settings) {
        return Ok(None);
    }
    check_capacity(&services)?;
    let stale_for = plan.settings.get::<StaleFor>().map_or(DEFAULT_STALE_FOR, |setting| setting.0);
    let InitialChecks(checks) = plan.settings.get().cloned().unwrap_or_default();
    Ok(Some(Box::new(Setup { services, checks, stale_for })))
}

/// A node with partial membership, which refuses all calls.
struct Partial;

impl Feature for Partial {
    fn install(&mut self, _: &mut Parts, _: &Local, extensions: &mut Extensions) {
        extensions.add(Source(Err(ServiceError::PartialMembership)));
    }
}

struct Setup {
    services: Vec<Service>,
    checks: Vec<NodeCheck>,
    stale_for: Duration,
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, _: &Local, extensions: &mut Extensions) {
        let (sender, receiver) = watch::channel(None);
        extensions.add(Source(Ok(receiver)));
        let listener = Box::new(move |catalog| _ = sender.send_replace(catalog));
        let instances = std::mem::take(&mut self.services);
        parts.node_checks = std::mem::take(&mut self.checks);
        parts.services = Some(ServicesPart { instances, stale_for: self.stale_for, listener });
    }
}
