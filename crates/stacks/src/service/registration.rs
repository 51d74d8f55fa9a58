//! Writes this node's instances to its endpoint state, in their [encoding](super::encoding).
//!
//! Peers receive the latest value of each key in the order of the writes, and may read their copy
//! after any of them. Every such copy must show an instance whole, or show that it is incomplete.

use super::capacity::{Space, check_reservations};
use super::encoding::{self, Entry};
use super::{Service, ServiceError};
use bruit_proto::{Context, PeerId};
use bruit_state::{Refused, State, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The instances of the local process, by id.
pub(super) type Registrations = BTreeMap<Arc<str>, Registered>;

/// An instance as it is published.
pub(super) struct Registered {
    pub(super) service: Service,
    reserved: Space,
    /// The number of its keys beside the head.
    parts: usize,
}

/// What the keys of this node take.
#[derive(Clone, Copy, Default)]
struct Usage {
    instances: Space,
    others: Space,
}

/// The endpoint state of the local process.
pub(super) struct Registrar<'a, 'b> {
    pub(super) registered: &'a mut Registrations,
    pub(super) state: &'a mut State,
    pub(super) cx: &'a mut Context<'b, State>,
    pub(super) me: PeerId,
    pub(super) session: u64,
}

impl Registrar<'_, '_> {
    /// Adds or replaces an instance, or changes nothing. Its reasons are left out if there is no
    /// room for them, so that a full state cannot keep a failure from peers.
    pub(super) fn register(&mut self, service: &Service) -> Result<(), ServiceError> {
        if self.is_published(service) {
            return Ok(());
        }
        let reserved = Space::reserved_for(service);
        let others = self.registered.values().filter(|other| other.service.id() != service.id());
        check_reservations(others.map(|other| other.reserved).chain([reserved]))?;
        self.publish(service.clone(), reserved)
            .or_else(|_| self.publish(service.without_drain_reasons(), reserved))
            .or_else(|_| self.publish(service.without_drain_reasons().with_reason(""), reserved))
    }

    /// Removes an instance. Returns whether there was one.
    pub(super) fn deregister(&mut self, id: &str) -> Result<bool, ServiceError> {
        let Some(old) = self.registered.get(id) else { return Ok(false) };
        let head = encoding::id_key(id);
        let parts = (0..old.parts).map(|index| encoding::part_key(&head, index));
        let keys: Vec<String> = [head.clone()].into_iter().chain(parts).collect();
        self.remove(&keys)?;
        self.registered.remove(id);
        Ok(true)
    }

    fn is_published(&self, service: &Service) -> bool {
        self.registered.get(service.id()).is_some_and(|old| old.service == *service)
    }

    /// Writes an instance as it is, or changes nothing.
    fn publish(&mut self, service: Service, reserved: Space) -> Result<(), ServiceError> {
        if self.is_published(&service) {
            return Ok(());
        }
        let mut entries = self.encode(&service)?;
        let parts = entries.len() - 1;
        let old_parts = self.registered.get(service.id()).map_or(0, |old| old.parts);
        let surplus: Vec<String> = (parts..old_parts)
            .map(|index| encoding::part_key(&encoding::id_key(service.id()), index))
            .collect();
        entries.retain(|entry| self.value(&entry.key) != Some(&entry.value));

        self.check_room(&service, &entries, &surplus)?;
        self.remove(&surplus)?;
        for entry in &entries {
            self.set(entry)?;
        }
        self.registered.insert(Arc::clone(&service.id), Registered { service, reserved, parts });
        Ok(())
    }

    /// Encodes an instance, and checks that its keys can be written.
    fn encode(&self, service: &Service) -> Result<Vec<Entry>, ServiceError> {
        let entries = encoding::encode(service, self.session);
        // Otherwise, an instance in these keys has another id with the same hash.
        let owns_keys = self.registered.contains_key(service.id());
        for Entry { key, value } in &entries {
            if self.value(key).is_some_and(|held| !owns_keys || !encoding::is_instance(key, held)) {
                return Err(ServiceError::KeyInUse(key.clone()));
            }
            // Only the reasons for a drain can make a value this large.
            if value.len() > Value::MAX {
                return Err(ServiceError::StateFull);
            }
        }
        Ok(entries)
    }

    /// Checks that the `entries` fit once the `surplus` keys are removed.
    fn check_room(
        &self,
        service: &Service,
        entries: &[Entry],
        surplus: &[String],
    ) -> Result<(), ServiceError> {
        let growth: Space = entries.iter().map(|entry| self.growth(entry)).sum();
        let freed: Space = surplus.iter().map(|key| self.space_of(key)).sum();
        let usage = self.usage();
        let instances = usage.instances - freed + growth;
        // No room is reserved for these reasons.
        let has_drain_reason = service.drain_reason().or(service.node_drain_reason()).is_some();
        // The sizes are upper bounds, and a single write cannot fail halfway.
        let may_try = entries.len() == 1 && surplus.is_empty();
        let fits = (!has_drain_reason || instances.fits(Space::BUDGET))
            && (may_try || (instances + usage.others).fits(Space::STATE));
        if fits { Ok(()) } else { Err(ServiceError::StateFull) }
    }

    fn usage(&self) -> Usage {
        let mut usage = Usage::default();
        for (key, value) in self.state.endpoint(self.me).into_iter().flat_map(|own| own.values()) {
            let mut space = Space::of_value(&key.name, &value.value);
            let total = if key.is_shared() {
                // A shared key also has a timestamp.
                space.bytes += key.namespace.len() + size_of::<u64>();
                &mut usage.others
            } else if encoding::is_instance(&key.name, &value.value) {
                &mut usage.instances
            } else {
                &mut usage.others
            };
            *total = *total + space;
        }
        usage
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.state.get(self.me, key).map(|current| &*current.value)
    }

    fn space_of(&self, key: &str) -> Space {
        self.value(key).map(|value| Space::of_value(key, value)).unwrap_or_default()
    }

    fn growth(&self, entry: &Entry) -> Space {
        Space::of_value(&entry.key, &entry.value) - self.space_of(&entry.key)
    }

    fn set(&mut self, Entry { key, value }: &Entry) -> Result<(), ServiceError> {
        match self.state.set_internal(self.cx, key, value) {
            Ok(_) => Ok(()),
            Err(Refused::Full) => Err(ServiceError::StateFull),
            Err(_) => Err(ServiceError::Stopped),
        }
    }

    fn remove(&mut self, keys: &[String]) -> Result<(), ServiceError> {
        self.state.remove_all(self.cx, keys).map_err(|_| ServiceError::Stopped)
    }
}
