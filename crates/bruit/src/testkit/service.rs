//! Service discovery on simulated nodes.

use super::{Cluster, SimNode};
use crate::features::service::{
    Catalog, DEFAULT_STALE_FOR, Lookup, Resolved, Selector, Service, ServiceError,
};
use bruit_stacks::Stack;
use std::time::Duration;

impl Cluster<Stack> {
    /// Enables service discovery on every node.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    #[must_use]
    pub fn services(self) -> Cluster<Stack> {
        self.services_stale_for(DEFAULT_STALE_FOR)
    }

    /// Enables service discovery on every node, as
    /// [`Builder::services_stale_for`](crate::Builder::services_stale_for) does.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    #[must_use]
    pub fn services_stale_for(self, duration: Duration) -> Cluster<Stack> {
        self.with_features(|settings| settings.set_services_stale_for(duration))
    }

    /// Sets the services with which node `i` starts and restarts from now on, as
    /// [`Builder::service`](crate::Builder::service) does. A process that is already running is not
    /// affected.
    ///
    /// # Panics
    /// Panics if the cluster was created by [`Cluster::with_protocol`] and has no features. Too
    /// many services cause a panic when the node starts.
    pub fn set_initial_services(&mut self, i: u32, services: impl IntoIterator<Item = Service>) {
        self.check_node(i);
        let assembly = self.assembly.as_ref().expect("the cluster was created by `Cluster::new`");
        assembly.borrow_mut().services.insert(bruit_sim::id(i), services.into_iter().collect());
    }
}

impl SimNode<'_> {
    /// Returns a handle to the node's service discovery, which [`Cluster::services`] enables.
    pub fn services(&mut self) -> SimServices<'_> {
        SimServices(self.reborrow())
    }
}

/// The service discovery of a simulated node. It mirrors [`Services`](crate::service::Services).
#[derive(Debug)]
pub struct SimServices<'a>(SimNode<'a>);

impl SimServices<'_> {
    /// Adds an instance, or replaces the one with its id.
    ///
    /// # Errors
    /// Fails like [`Services::register`](crate::service::Services::register).
    pub fn register(&mut self, service: Service) -> Result<(), ServiceError> {
        self.0
            .command(move |stack, cx| stack.register_service(cx, &service))
            .map_err(|_| ServiceError::Stopped)?
    }

    /// Removes this node's instance with this id. Returns whether there was one.
    ///
    /// # Errors
    /// Fails like [`Services::deregister`](crate::service::Services::deregister).
    pub fn deregister(&mut self, id: &str) -> Result<bool, ServiceError> {
        self.0
            .command(|stack, cx| stack.deregister_service(cx, id))
            .map_err(|_| ServiceError::Stopped)?
    }

    /// Returns the current catalog.
    ///
    /// # Errors
    /// Fails like [`Services::catalog`](crate::service::Services::catalog).
    pub fn catalog(&self) -> Result<Catalog, ServiceError> {
        self.0.stack().map_err(|_| ServiceError::Stopped)?.catalog()
    }

    /// Returns the healthy instances of a service.
    ///
    /// # Errors
    /// Fails like [`Services::resolve`](crate::service::Services::resolve).
    pub fn resolve(&self, name: &str) -> Result<Resolved, ServiceError> {
        Ok(Resolved::new(&self.catalog()?, &Lookup::addresses(name)))
    }

    /// Returns the selected healthy instances.
    ///
    /// # Errors
    /// Fails like [`Services::select`](crate::service::Services::select).
    pub fn select(&self, selector: Selector) -> Result<Resolved, ServiceError> {
        Ok(Resolved::new(&self.catalog()?, &Lookup::hosts(selector)))
    }
}
