//! Service discovery: the instances that members publish in endpoint state, and the catalog that
//! each node derives from them.
//!
//! It has no messages and no timers of its own. An instance is a key that is written only when it
//! changes, and deadlines are checked at the end of each turn, of which a node has at least one in
//! every probe period.

mod address;
mod availability;
mod catalog;
mod definition;
pub(crate) mod encoding;
mod error;
mod publication;
mod registration;
mod selection;
#[cfg(feature = "serde")]
mod serialization;
mod shards;
mod tracker;

pub use address::Address;
pub use catalog::{Catalog, Instance};
pub use definition::{
    InvalidService, MAX_ID_LEN, MAX_INSTANCE_BYTES, MAX_NAME_LEN, MAX_REASON_LEN, MAX_TAG_BYTES,
    MAX_TAGS, Service, Status,
};
pub use error::ServiceError;
pub use selection::Selector;

use crate::composite::{KV_KEY, REVISION_KEY, TurnHook};
use crate::{Full, FullEvent};
use bruit_proto::{Context, Duration, Record};
use bruit_state::State;
use bruit_swim::Member;
use encoding::Format;
use publication::Publication;
use registration::Registrar;
use tracker::{Sources, Tracker};

/// The wire revision from which nodes read the extended format.
const EXTENDED_REVISION: u8 = 4;
/// The maximum number of instances on a node. They take at most 64 of its 256 keys of endpoint
/// state, and 52 of its 64 KiB. Their copies for release 0.2.0 use what is left.
pub const MAX_SERVICES_PER_NODE: usize = 64;
/// The number of instances on live members at which further registrations are refused. Every node
/// holds all of them, each in at most 1.4 kB of endpoint state and once more in its catalog.
pub const MAX_INSTANCES: usize = 10_000;
/// The default for how long a node that has lost all its peers at once keeps its last catalog.
pub const DEFAULT_STALE_FOR: Duration = Duration::from_secs(300);

/// A callback that receives the catalog whenever it changes, or `None` when the node is no longer
/// synced. It is called during the node's turn.
pub type CatalogListener = Box<dyn FnMut(Option<Catalog>) + Send>;

struct ServiceHook {
    tracker: Tracker,
    /// The services to publish in the node's first turn.
    initial: Vec<Service>,
    listener: CatalogListener,
}

impl TurnHook<Full> for ServiceHook {
    fn on_event(&mut self, _: &mut Full, _: &mut Context<'_, Full>, event: &FullEvent) {
        self.tracker.observe(event);
    }

    fn advance(&mut self, full: &mut Full, cx: &mut Context<'_, Full>) {
        if !self.initial.is_empty() {
            full.with_registrar(cx, |registrar| {
                for service in std::mem::take(&mut self.initial) {
                    // After `check_initial`, a write is refused only if restored shared keys have
                    // filled the state.
                    _ = registrar.register(&service);
                }
            });
            // The catalog is updated once the events of these writes have been passed on.
            return;
        }
        let Some(state) = full.state() else { return };
        if self.tracker.advance(Sources {
            swim: full.swim(),
            state,
            lifecycle: full.lifecycle(),
            arrivals: full.arrivals(),
            now: cx.now,
        }) {
            (self.listener)(self.tracker.catalog());
        }
    }
}

/// Returns whether the instances in the endpoint state of `member` show that it belongs to another
/// process than its record does.
pub(crate) fn is_from_other_process(state: &State, member: &Member) -> bool {
    registration::all(state, member.id())
        .next()
        .is_some_and(|instance| !instance.is_from(member.record.session()))
}

/// Checks that a node whose values of endpoint state may have `value_limit` bytes can start with
/// these services.
///
/// # Errors
/// Returns [`ServiceError`] if there are too many services, or if one is too large.
pub fn check_initial(services: &[Service], value_limit: usize) -> Result<(), ServiceError> {
    if services.len() > MAX_SERVICES_PER_NODE {
        return Err(ServiceError::TooManyServices);
    }
    let basic = services.iter().filter(|service| service.is_basic());
    let largest = basic.map(|service| encoding::encode(service, Format::Basic, 0).len()).max();
    largest
        .filter(|size| *size > value_limit)
        .map_or(Ok(()), |size| Err(ServiceError::TooLarge { size, limit: value_limit }))
}

impl Full {
    /// Adds service discovery. Call this before the node starts and after
    /// [`with_state`](Full::with_state).
    ///
    /// `services` must pass [`check_initial`]. They are published in the first turn, so peers never
    /// see the state of a restarted node without them.
    #[must_use]
    pub fn with_services(
        mut self,
        services: Vec<Service>,
        stale_for: Duration,
        listener: CatalogListener,
    ) -> Full {
        self.add_hook(ServiceHook {
            tracker: Tracker::new(stale_for),
            initial: services,
            listener,
        });
        self.add_hook(Publication::default());
        self.track_arrivals();
        self
    }

    /// Returns the current catalog.
    ///
    /// # Errors
    /// Returns [`ServiceError::NotSynced`] or [`ServiceError::Disabled`].
    pub fn catalog(&self) -> Result<Catalog, ServiceError> {
        self.tracker()?.catalog().ok_or(ServiceError::NotSynced)
    }

    /// Adds an instance on this node, or replaces the one with its id. Nothing is sent if it is
    /// unchanged.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if a limit is reached, the application uses the key, or the node is
    /// leaving. Nothing is changed.
    pub fn register_service(
        &mut self,
        cx: &mut Context<'_, Self>,
        service: &Service,
    ) -> Result<(), ServiceError> {
        let tracker = self.tracker()?;
        let me = self.swim().me().id();
        if self.swim().is_leaving() {
            return Err(ServiceError::Stopped);
        }
        match self.state().and_then(|state| registration::find(state, me, service.id())) {
            None if tracker.count_on(me) >= MAX_SERVICES_PER_NODE => {
                Err(ServiceError::TooManyServices)
            }
            None if tracker.count_up() >= MAX_INSTANCES => Err(ServiceError::TooManyInstances),
            _ => self
                .with_registrar(cx, |registrar| registrar.register(service))
                .ok_or(ServiceError::Disabled)?,
        }
    }

    /// Removes the instance with this id from this node, or else the one with this id in lower
    /// case. Returns whether there was one.
    ///
    /// # Errors
    /// Returns [`ServiceError::Stopped`] or [`ServiceError::Disabled`].
    pub fn deregister_service(
        &mut self,
        cx: &mut Context<'_, Self>,
        id: &str,
    ) -> Result<bool, ServiceError> {
        self.tracker()?;
        self.with_registrar(cx, |registrar| {
            Ok(registrar.deregister(id)? || registrar.deregister(&id.to_ascii_lowercase())?)
        })
        .ok_or(ServiceError::Disabled)?
    }

    /// Returns the sorted names of the live members that are too old to list all instances that the
    /// cluster has now. A member that announces neither a revision nor the key-value store could be
    /// of any release, and is not named.
    pub fn members_missing_instances(&self) -> Vec<String> {
        let (Ok(tracker), Some(state)) = (self.tracker(), self.state()) else { return Vec::new() };
        let is_old = |record: &&Record| match state.get(record.id(), REVISION_KEY) {
            Some(revision) => {
                revision.value.parse::<u8>().is_ok_and(|revision| revision < EXTENDED_REVISION)
            }
            None => state
                .get(record.id(), KV_KEY)
                .is_some_and(|announcement| &*announcement.value == "1"),
        };
        let Some(catalog) = tracker.catalog() else { return Vec::new() };
        let mut names: Vec<String> =
            catalog.members().filter(is_old).map(|record| record.name().to_owned()).collect();
        if !names.is_empty() && !tracker.has_hidden_instances(state) {
            names.clear();
        }
        names.sort_unstable();
        names
    }

    fn tracker(&self) -> Result<&Tracker, ServiceError> {
        self.hook::<ServiceHook>().map(|hook| &hook.tracker).ok_or(ServiceError::Disabled)
    }

    fn with_registrar<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Registrar<'_, '_>) -> R,
    ) -> Option<R> {
        let me = self.swim().me().id();
        let session = self.swim().me().record.session();
        self.in_state(cx, |state, cx| f(&mut Registrar { state, cx, me, session }))
    }
}
