//! Service discovery: the instances that members publish in endpoint state, and the catalog that
//! each node derives from them.
//!
//! It has no messages and no timers of its own. An instance has keys that are written only when it
//! changes, and deadlines are checked at the end of each turn, of which a node has at least one in
//! every probe period.

mod address;
mod availability;
mod capacity;
mod catalog;
mod definition;
mod difference;
pub(crate) mod encoding;
mod error;
mod node_checks;
mod publication;
mod registration;
mod selection;
#[cfg(feature = "serde")]
mod serialization;
mod shards;
mod tracker;

pub use address::Address;
pub use capacity::check_capacity;
pub use catalog::{Catalog, Instance};
pub use definition::{
    MAX_DRAIN_REASON_LEN, MAX_ID_LEN, MAX_INSTANCE_BYTES, MAX_NAME_LEN, MAX_REASON_LEN, Service,
    Status,
};
pub use error::{InvalidService, ServiceError};
pub use node_checks::NodeCheck;
pub use selection::Selector;

use crate::Event;
use crate::parts::ServicesPart;
use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::Duration;
use bruit_state::State;
use bruit_swim::Member;
use publication::Publication;
use registration::{Registrar, Registrations};
use tracker::{Sources, Tracker};

/// The maximum number of instances on a node. Their total size is [limited](check_capacity) too.
pub const MAX_SERVICES_PER_NODE: usize = 200;
/// The number of instances on live members at which further registrations are refused. Every node
/// holds all of them, in at most 56 KiB of endpoint state for each member, and once more in its
/// catalog.
pub const MAX_INSTANCES: usize = 50_000;
/// The default for how long a node that has lost all its peers at once keeps its last catalog.
pub const DEFAULT_STALE_FOR: Duration = Duration::from_secs(300);

/// A callback that receives the catalog whenever it changes, or `None` when the node is no longer
/// synced. It is called during the node's turn.
pub type CatalogListener = Box<dyn FnMut(Option<Catalog>) + Send>;

/// Publishes this node's instances, and keeps the catalog.
pub(crate) struct ServiceFeature {
    publication: Publication,
    tracker: Tracker,
    registered: Registrations,
    /// The services to publish in the node's first turn.
    initial: Vec<Service>,
    /// The checks of the node to publish before them.
    initial_checks: Vec<NodeCheck>,
    listener: CatalogListener,
}

impl ServiceFeature {
    fn with_registrar<R>(
        &mut self,
        protocols: &mut Protocols,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Registrar<'_, '_>) -> R,
    ) -> Option<R> {
        let me = protocols.swim().me().id();
        let session = protocols.swim().me().record.session();
        let registered = &mut self.registered;
        protocols
            .change_state(cx, |state, cx| f(&mut Registrar { registered, state, cx, me, session }))
    }

    pub(crate) fn on_event(&mut self, event: &Event) {
        self.tracker.observe(event);
    }

    pub(crate) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) {
        self.advance_catalog(protocols, cx);
        self.publication.advance(protocols, cx);
    }

    fn advance_catalog(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) {
        if !self.initial_checks.is_empty() {
            _ = protocols.write_node_checks(cx, &std::mem::take(&mut self.initial_checks));
        }
        if !self.initial.is_empty() {
            let initial = std::mem::take(&mut self.initial);
            self.with_registrar(protocols, cx, |registrar| {
                // The reasons for drains get the room that the instances leave.
                let essential: Vec<Service> =
                    initial.iter().map(Service::without_drain_reasons).collect();
                for service in essential.iter().chain(&initial) {
                    // After `check_capacity`, a write is refused only if restored shared keys have
                    // filled the state.
                    _ = registrar.register(service);
                }
            });
            // The catalog is updated once the events of these writes have been passed on.
            return;
        }
        let Some(state) = protocols.state() else { return };
        if self.tracker.advance(Sources {
            swim: protocols.swim(),
            state,
            lifecycle: protocols.lifecycle(),
            arrivals: protocols.arrivals(),
            now: cx.now,
        }) {
            (self.listener)(self.tracker.catalog());
        }
    }
}

/// Returns whether the instances in the endpoint state of `member` show that it belongs to another
/// process than its record does.
pub(crate) fn is_from_other_process(state: &State, member: &Member) -> bool {
    let mut instances = encoding::all(state, member.id()).peekable();
    instances.peek().is_some()
        && !instances.any(|instance| instance.is_from(member.record.session()))
}

impl Stack {
    /// Adds service discovery. Call this before the node starts and after
    /// [`with_state`](Stack::with_state).
    ///
    /// The instances must pass [`check_capacity`]. They and the node's `checks` are published in the
    /// first turn, so peers never see the state of a restarted node without them.
    #[must_use]
    pub(crate) fn with_services(mut self, part: ServicesPart, checks: Vec<NodeCheck>) -> Stack {
        self.features.services = Some(Box::new(ServiceFeature {
            publication: Publication::default(),
            tracker: Tracker::new(part.stale_for),
            registered: Registrations::new(),
            initial: part.instances,
            initial_checks: checks,
            listener: part.listener,
        }));
        self.protocols.track_arrivals();
        self
    }

    /// Returns the current catalog.
    ///
    /// # Errors
    /// Returns [`ServiceError::NotSynced`] or [`ServiceError::Disabled`].
    pub fn catalog(&self) -> Result<Catalog, ServiceError> {
        self.services()?.tracker.catalog().ok_or(ServiceError::NotSynced)
    }

    /// Returns the instances that this node publishes.
    pub fn local_services(&self) -> impl Iterator<Item = &Service> {
        self.features.services.iter().flat_map(|it| it.registered.values()).map(|one| &one.service)
    }

    /// Adds an instance on this node, or replaces the one with its id. Nothing is sent if it is
    /// unchanged.
    ///
    /// # Errors
    /// Returns [`ServiceError`] if a limit is reached, the application uses the key, or the node is
    /// leaving. Nothing is changed.
    pub fn register_service(
        &mut self,
        cx: Cx<'_, '_>,
        service: &Service,
    ) -> Result<(), ServiceError> {
        let feature = self.services()?;
        if self.swim().is_leaving() {
            return Err(ServiceError::Stopped);
        }
        if !feature.registered.contains_key(service.id())
            && feature.tracker.count_up() >= MAX_INSTANCES
        {
            return Err(ServiceError::TooManyInstances);
        }
        self.with_registrar(cx, |registrar| registrar.register(service))
            .ok_or(ServiceError::Disabled)?
    }

    /// Removes the instance with this id from this node, or else the one with this id in lower
    /// case. Returns whether there was one.
    ///
    /// # Errors
    /// Returns [`ServiceError::Stopped`] or [`ServiceError::Disabled`].
    pub fn deregister_service(&mut self, cx: Cx<'_, '_>, id: &str) -> Result<bool, ServiceError> {
        self.with_registrar(cx, |registrar| {
            Ok(registrar.deregister(id)? || registrar.deregister(&id.to_ascii_lowercase())?)
        })
        .ok_or(ServiceError::Disabled)?
    }

    fn services(&self) -> Result<&ServiceFeature, ServiceError> {
        self.features.services.as_deref().ok_or(ServiceError::Disabled)
    }

    fn with_registrar<R>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Registrar<'_, '_>) -> R,
    ) -> Option<R> {
        let result = self.features.services.as_mut()?.with_registrar(&mut self.protocols, cx, f);
        self.drain(cx);
        result
    }
}
