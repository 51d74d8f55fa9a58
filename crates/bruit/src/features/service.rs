//! Service discovery without servers: each node publishes its own instances, and holds a catalog of
//! everyone's.
//!
//! ```
//! use bruit::Node;
//! use bruit::service::Service;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let service = Service::new("web", 8080)?;
//! let server = Node::bind("127.0.0.1:0").name("web-1").service(service).start().await?;
//! let seed = server.local_addr().to_string();
//! let client = Node::bind("127.0.0.1:0")
//!     .name("client")
//!     .state(bruit::StateConfig::default())
//!     .seeds([seed])
//!     .start()
//!     .await?;
//!
//! let mut web = client.services().watch("web");
//! let resolved = web.next().await.expect("the node is running")?;
//! assert_eq!((resolved.instances()[0].node(), resolved.instances()[0].port()), ("web-1", 8080));
//! # Ok(()) }
//! ```
//!
//! A node can offer several instances of a service, each with an [id](Service::with_id), an
//! [address](Service::with_address) and a [weight](Service::with_weight). A [`Selector`] chooses
//! among them by tag and zone. [`Service::verbatim`] and [`Service::with_tag_list`] store a
//! description as it is, with any name, an optional port and ordered tags.
//!
//! An instance is healthy if its [`Status`] is passing or a warning, and its member is alive or
//! suspect. The library runs no health checks: the application reports a new status by registering
//! the service again.
//!
//! # Availability
//!
//! * A node returns [`ServiceError::NotSynced`] until it has [found its
//!   cluster](crate::Node::lifecycle) and has the state of every live member.
//! * A node that loses all its peers at once keeps its last catalog, marked
//!   [stale](Catalog::is_stale), for the time set with
//!   [`Builder::services_stale_for`](crate::Builder::services_stale_for). It then returns
//!   [`ServiceError::NotSynced`] until it reaches a member again, or the dead members are
//!   [removed](crate::Node::force_leave).
//! * The loss of a node's only peer counts as a crash of that peer, and a graceful leave takes
//!   effect at once.

pub(super) mod metrics;
pub(crate) mod setup;
mod watch;

pub use bruit_stacks::service::{
    Address, Catalog, DEFAULT_STALE_FOR, Instance, InvalidService, MAX_DRAIN_REASON_LEN,
    MAX_ID_LEN, MAX_INSTANCE_BYTES, MAX_INSTANCES, MAX_NAME_LEN, MAX_REASON_LEN,
    MAX_SERVICES_PER_NODE, NodeCheck, Selector, Service, ServiceError, Status, check_capacity,
};
pub use watch::ServiceWatch;

use crate::runtime::handle::CommandSender;
use bruit_proto::Context;
use bruit_stacks::Stack;
use setup::CatalogReceiver;

/// What a caller asks for.
#[derive(Debug)]
pub(crate) struct Lookup {
    selector: Selector,
    /// Whether the caller can connect to an instance that has a host name instead of an IP address.
    takes_names: bool,
}

impl Lookup {
    pub(crate) fn addresses(name: &str) -> Lookup {
        Lookup { selector: Selector::new(name), takes_names: false }
    }

    pub(crate) fn hosts(selector: Selector) -> Lookup {
        Lookup { selector, takes_names: true }
    }
}

/// The healthy instances of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    instances: Vec<Instance>,
    is_stale: bool,
}

impl Resolved {
    pub(crate) fn new(catalog: &Catalog, lookup: &Lookup) -> Resolved {
        let is_usable = |instance: &&Instance| {
            instance.is_healthy() && (lookup.takes_names || instance.addresses().next().is_some())
        };
        Resolved {
            instances: catalog.select(&lookup.selector).filter(is_usable).cloned().collect(),
            is_stale: catalog.is_stale(),
        }
    }

    /// Returns the healthy instances, sorted by node name and id.
    pub fn instances(&self) -> &[Instance] {
        &self.instances
    }

    /// Returns whether the node appears to be cut off from the cluster, so that this is its last
    /// known list.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }
}

/// A handle to service discovery, returned by [`Node::services`](crate::Node::services). It does
/// not keep the node running.
#[derive(Clone)]
pub struct Services {
    commands: CommandSender<Stack>,
    /// The node's catalog, or the reason why it will never have one.
    catalog: Result<CatalogReceiver, ServiceError>,
}

impl Services {
    /// Adds an instance, or replaces the one with its id. Nothing is sent if it is unchanged. The
    /// node need not be synced.
    ///
    /// The registration ends with the process. Services that should survive a restart without a gap
    /// belong in [`Builder::service`](crate::Builder::service).
    ///
    /// # Errors
    /// Returns [`ServiceError`] if a limit is reached, services are unavailable on this node, or it
    /// has stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The service may or may not have been registered.
    pub async fn register(&self, service: Service) -> Result<(), ServiceError> {
        self.command(move |stack, cx| stack.register_service(cx, &service)).await
    }

    /// Removes this node's instance with this id, which by default is the name of the service.
    /// Returns whether there was one.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if services are unavailable on this node, or it has stopped.
    ///
    /// # Cancel safety
    /// The service may or may not have been removed.
    pub async fn deregister(&self, id: &str) -> Result<bool, ServiceError> {
        let id = id.to_owned();
        self.command(move |stack, cx| stack.deregister_service(cx, &id)).await
    }

    /// Publishes the results of the checks that concern this whole node, for
    /// [`Catalog::node_checks`]. They do not change the status of its instances.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if services are unavailable on this node, or it has stopped.
    ///
    /// # Cancel safety
    /// The call may or may not have taken effect.
    pub async fn publish_node_checks(&self, checks: Vec<NodeCheck>) -> Result<(), ServiceError> {
        self.command(move |stack, cx| stack.publish_node_checks(cx, &checks)).await
    }

    /// Makes [`unconfirmed`](Services::unconfirmed) wait for this node's services as they are now,
    /// instead of those with which it started. Call it if their first health checks end after the
    /// start.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if services are unavailable on this node, or it has stopped.
    ///
    /// # Cancel safety
    /// The call may or may not have taken effect.
    pub async fn confirm(&self) -> Result<(), ServiceError> {
        self.command(|stack, cx| {
            stack.confirm_services(cx);
            Ok(())
        })
        .await
    }

    /// Returns the names of the members that have yet to show that they list the services with
    /// which this node started. The list is empty while the node has not found its cluster. Returns
    /// `None` once the wait is over, and a rolling restart can move on.
    ///
    /// All members are asked in a cluster of up to 65, and 16 in a larger one. Silent ones are
    /// awaited for three seconds.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if services are unavailable on this node, or it has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn unconfirmed(&self) -> Result<Option<Vec<String>>, ServiceError> {
        self.command(|stack, cx| {
            Ok((!stack.are_services_published(cx.now))
                .then(|| stack.members_awaiting_services(cx.now)))
        })
        .await
    }

    /// Returns the current catalog. This takes constant time and does not involve the node's task.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if the node is [not synced](self#availability), services are
    /// unavailable on it, or it has stopped.
    pub fn catalog(&self) -> Result<Catalog, ServiceError> {
        let receiver = self.catalog.as_ref().map_err(Clone::clone)?;
        receiver.has_changed().map_err(|_| ServiceError::Stopped)?;
        receiver.borrow().clone().ok_or(ServiceError::NotSynced)
    }

    /// Returns the healthy instances of a service that have an IP [address](Instance::address). An
    /// unknown service has none.
    ///
    /// # Errors
    /// Fails like [`catalog`](Services::catalog).
    pub fn resolve(&self, name: &str) -> Result<Resolved, ServiceError> {
        Ok(Resolved::new(&self.catalog()?, &Lookup::addresses(name)))
    }

    /// Watches the result of [`resolve`](Services::resolve).
    pub fn watch(&self, name: &str) -> ServiceWatch {
        ServiceWatch::new(Lookup::addresses(name), self.catalog.clone())
    }

    /// Returns the selected healthy instances. They include those with a host name, so connect to
    /// [`Instance::host`].
    ///
    /// # Errors
    /// Fails like [`catalog`](Services::catalog).
    pub fn select(&self, selector: Selector) -> Result<Resolved, ServiceError> {
        Ok(Resolved::new(&self.catalog()?, &Lookup::hosts(selector)))
    }

    /// Watches the result of [`select`](Services::select).
    pub fn watch_selected(&self, selector: Selector) -> ServiceWatch {
        ServiceWatch::new(Lookup::hosts(selector), self.catalog.clone())
    }

    /// Waits until the result of [`catalog`](Services::catalog) has changed since this handle was
    /// created or last returned from this method.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if it can no longer change, because services are unavailable on
    /// this node or it has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn changed(&mut self) -> Result<(), ServiceError> {
        self.catalog
            .as_mut()
            .map_err(|error| error.clone())?
            .changed()
            .await
            .map_err(|_| ServiceError::Stopped)
    }

    async fn command<R, F>(&self, f: F) -> Result<R, ServiceError>
    where
        R: Send + 'static,
        F: FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, ServiceError> + Send + 'static,
    {
        self.catalog.as_ref().map_err(Clone::clone)?;
        self.commands
            .call(move |node, now| node.command(now, f))
            .await
            .map_err(|_| ServiceError::Stopped)?
    }
}

impl std::fmt::Debug for Services {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Services").finish_non_exhaustive()
    }
}
