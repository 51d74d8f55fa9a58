//! Service discovery: the instances that members publish in endpoint state, and the catalog that each node derives from them.
//!
//! It has no messages and no timers of its own. An instance is a key that is written only when it changes, and deadlines are
//! checked at the end of each turn, of which a node has at least one in every probe period.

mod availability;
mod catalog;
mod definition;
pub(crate) mod encoding;
mod error;
mod publication;
#[cfg(feature = "serde")]
mod serialization;
mod shards;
mod tracker;

pub use catalog::{Catalog, Instance};
pub use definition::{InvalidService, MAX_NAME_LEN, MAX_REASON_LEN, MAX_TAG_BYTES, MAX_TAGS, Service, Status};
pub use error::ServiceError;

use crate::beside::Host;
use crate::{Full, FullEvent};
use bruit_proto::{Context, Duration};
use bruit_state::{Refused, State};
use publication::Publication;
use tracker::{Sources, Tracker};

/// The maximum number of services on a node. They take at most 64 of its 256 keys of endpoint state, and 37 of its 64 KiB.
pub const MAX_SERVICES_PER_NODE: usize = 64;
/// The number of instances on live members at which further registrations are refused. Every node holds all of them, each in at
/// most 576 bytes of endpoint state and once more in its catalog.
pub const MAX_INSTANCES: usize = 10_000;
/// The default for how long a node that has lost all its peers at once keeps its last catalog.
pub const DEFAULT_STALE_FOR: Duration = Duration::from_secs(300);

/// A callback that receives the catalog whenever it changes, or `None` when the node is no longer synced. It is called during the
/// node's turn.
pub type CatalogListener = Box<dyn FnMut(Option<Catalog>) + Send>;

struct ServiceHost {
    tracker: Tracker,
    /// The services to publish in the node's first turn.
    initial: Vec<Service>,
    listener: CatalogListener,
}

impl Host<Full> for ServiceHost {
    fn on_event(&mut self, _: &mut Full, _: &mut Context<'_, Full>, event: &FullEvent) {
        self.tracker.observe(event);
    }

    fn advance(&mut self, full: &mut Full, cx: &mut Context<'_, Full>) {
        if !self.initial.is_empty() {
            let session = full.swim().me().record.session();
            full.in_also(cx, |state, cx| {
                for service in std::mem::take(&mut self.initial) {
                    // After `check_initial`, a write is refused only if restored shared keys have filled the state.
                    _ = publish(state, cx, &service, session);
                }
            });
            // The catalog is updated once the events of these writes have been passed on.
            return;
        }
        let Some(state) = full.state() else { return };
        if self.tracker.advance(Sources { swim: full.swim(), state, lifecycle: full.lifecycle(), now: cx.now }) {
            (self.listener)(self.tracker.catalog());
        }
    }
}

/// Checks that a node whose values of endpoint state may have `value_limit` bytes can start with these services.
///
/// # Errors
/// Returns [`ServiceError`] if there are too many services, or if one is too large.
pub fn check_initial(services: &[Service], value_limit: usize) -> Result<(), ServiceError> {
    if services.len() > MAX_SERVICES_PER_NODE {
        return Err(ServiceError::TooManyServices);
    }
    let size = services.iter().map(|service| encoding::encode(service, 0).len()).max().unwrap_or(0);
    if size > value_limit { Err(ServiceError::TooLarge { size, limit: value_limit }) } else { Ok(()) }
}

impl Full {
    /// Adds service discovery. Call this before the node starts and after [`with_state`](Full::with_state).
    ///
    /// `services` must pass [`check_initial`]. They are published in the first turn, so peers never see the state of a restarted
    /// node without them.
    #[must_use]
    pub fn with_services(mut self, services: Vec<Service>, stale_for: Duration, listener: CatalogListener) -> Full {
        self.add_host(ServiceHost { tracker: Tracker::new(stale_for), initial: services, listener });
        self.add_host(Publication::default());
        self
    }

    /// Returns the current catalog.
    ///
    /// # Errors
    /// Returns [`ServiceError::NotSynced`] or [`ServiceError::Disabled`].
    pub fn catalog(&self) -> Result<Catalog, ServiceError> {
        self.tracker()?.catalog().ok_or(ServiceError::NotSynced)
    }

    /// Adds or replaces this node's instance of a service. Nothing is sent if it is unchanged.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if a limit is reached, the application uses the key, or the node is leaving. Nothing is changed.
    pub fn register_service(&mut self, cx: &mut Context<'_, Self>, service: &Service) -> Result<(), ServiceError> {
        let (tracker, me) = (self.tracker()?, self.swim().me());
        if self.swim().is_leaving() {
            return Err(ServiceError::Stopped);
        }
        let (key, session) = (encoding::key(service.name()), me.record.session());
        match self.own_value(&key) {
            Some(value) if !encoding::is_instance(&key, value) => return Err(ServiceError::KeyInUse(key)),
            Some(value) if value == encoding::encode(service, session) => return Ok(()),
            Some(_) => {}
            None if tracker.count_on(me.id()) >= MAX_SERVICES_PER_NODE => return Err(ServiceError::TooManyServices),
            None if tracker.count_up() >= MAX_INSTANCES => return Err(ServiceError::TooManyInstances),
            None => {}
        }
        self.in_also(cx, |state, cx| publish(state, cx, service, session)).ok_or(ServiceError::Disabled)?
    }

    /// Removes this node's instance of a service. Returns whether there was one.
    ///
    /// # Errors
    /// Returns [`ServiceError::Stopped`] or [`ServiceError::Disabled`].
    pub fn deregister_service(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<bool, ServiceError> {
        self.tracker()?;
        let key = encoding::key(&name.to_ascii_lowercase());
        if !self.own_value(&key).is_some_and(|value| encoding::is_instance(&key, value)) {
            return Ok(false);
        }
        self.in_also(cx, |state, cx| state.remove(cx, &key)).and_then(Result::ok).map(|()| true).ok_or(ServiceError::Stopped)
    }

    fn tracker(&self) -> Result<&Tracker, ServiceError> {
        self.host::<ServiceHost>().map(|host| &host.tracker).ok_or(ServiceError::Disabled)
    }

    fn own_value(&self, key: &str) -> Option<&str> {
        self.state()?.get(self.swim().me().id(), key).map(|current| &*current.value)
    }
}

/// Writes an instance. Its reason is left out if there is no room for it, so that a full state cannot keep a failure from peers.
fn publish(state: &mut State, cx: &mut Context<'_, State>, service: &Service, session: u64) -> Result<(), ServiceError> {
    let key = encoding::key(service.name());
    let mut write = |service: &Service| state.set(cx, &key, &encoding::encode(service, session));
    match write(service).or_else(|_| write(&service.clone().with_reason(""))) {
        Ok(_) => Ok(()),
        Err(Refused::Full) => Err(ServiceError::StateFull),
        Err(Refused::Value { size, limit }) => Err(ServiceError::TooLarge { size, limit }),
        Err(_) => Err(ServiceError::Stopped),
    }
}
