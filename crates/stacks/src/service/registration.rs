//! Writes this node's instances to its endpoint state, in the [formats](super::encoding) that they
//! need.
//!
//! Peers receive the latest value of each key in the order of the writes, and may read their copy
//! after any of them. Every such copy must show an instance whole, or show that it is incomplete.

use super::capacity::{Space, check_reservations};
use super::encoding::{self, Entry, Format};
use super::{Service, ServiceError, Status};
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
    format: Format,
    /// The number of its keys beside the head.
    parts: usize,
    /// Whether it began in the basic format.
    was_basic: bool,
}

/// What the keys of this node take.
#[derive(Clone, Copy, Default)]
struct Usage {
    instances: Space,
    copies: Space,
    others: Space,
}

impl Usage {
    fn has_room_in_state(self, added: Space) -> bool {
        (self.instances + self.copies + self.others + added).fits(Space::STATE)
    }

    fn has_room_in_budget(self, added: Space) -> bool {
        (self.instances + self.copies + added).fits(Space::BUDGET)
    }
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
        let name = old.service.name().to_owned();
        let head = old.format.key(&old.service);
        let parts = (0..old.parts).map(|index| encoding::part_key(&head, index));
        let keys: Vec<String> = [head.clone()].into_iter().chain(parts).collect();
        self.remove(&keys)?;
        self.registered.remove(id);
        self.update_copy(&name, false);
        self.update_copy(id, false);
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
        let format = self.format_of(&service);
        let mut entries = self.encode(&service, format)?;
        let parts = entries.len() - 1;
        let old = self.registered.get(service.id());
        let was_basic = old.map_or(format == Format::Basic, |old| old.was_basic);
        let surplus: Vec<String> = (parts..old.map_or(0, |old| old.parts))
            .map(|index| encoding::part_key(&format.key(&service), index))
            .collect();
        let id = Arc::clone(&service.id);
        let name = service.name().to_owned();
        // The copy needs the key of a basic sibling.
        let sibling = self.basic(&name).filter(|sibling| sibling.id() != service.id());
        if let Some(sibling) = sibling {
            entries.extend(self.encode(sibling, Format::Extended)?);
        }
        let moves_sibling = sibling.is_some();
        entries.retain(|entry| self.value(&entry.key) != Some(&entry.value));

        self.make_room(&service, &entries, &surplus)?;
        for entry in &entries {
            self.set(entry, format)?;
        }
        if moves_sibling && let Some(sibling) = self.registered.get_mut(&*name) {
            sibling.format = Format::Extended;
        }
        let new = Registered { service, reserved, format, parts, was_basic };
        let old = self.registered.insert(Arc::clone(&id), new);
        // A copy that has replaced the basic form must not reach a peer before the head.
        self.update_copy(&id, was_basic);
        self.update_copy(&name, false);
        if let Some(old) = old.filter(|old| old.service.name() != name) {
            self.update_copy(old.service.name(), false);
        }
        self.remove_copies_until(|usage| usage.has_room_in_budget(Space::default()));
        Ok(())
    }

    /// Once extended, an instance stays so until it is removed.
    fn format_of(&self, service: &Service) -> Format {
        let is_basic = service.is_basic()
            && self.instances_of(service.name()).all(|other| other.id() == service.id())
            && self.registered.get(service.id()).is_none_or(|old| old.format == Format::Basic);
        if is_basic { Format::Basic } else { Format::Extended }
    }

    /// Encodes an instance, and checks that its keys can be written.
    fn encode(&self, service: &Service, format: Format) -> Result<Vec<Entry>, ServiceError> {
        let entries = encoding::encode(service, format, self.session);
        // Otherwise, an instance in these keys has another id with the same hash.
        let owns_keys = format == Format::Basic
            || self.registered.get(service.id()).is_some_and(|old| old.format == format);
        for Entry { key, value } in &entries {
            if self.value(key).is_some_and(|held| !owns_keys || !encoding::is_instance(key, held)) {
                return Err(ServiceError::KeyInUse(key.clone()));
            }
            if value.len() > Value::MAX {
                return Err(ServiceError::TooLarge { size: value.len(), limit: Value::MAX });
            }
        }
        Ok(entries)
    }

    /// Removes the `surplus` keys, and as many copies as the `entries` displace. Nothing is removed
    /// if that would not be enough.
    fn make_room(
        &mut self,
        service: &Service,
        entries: &[Entry],
        surplus: &[String],
    ) -> Result<(), ServiceError> {
        let growth: Space = entries.iter().map(|entry| self.growth(entry)).sum();
        let freed: Space = surplus.iter().map(|key| self.space_of(key)).sum();
        let usage = self.usage();
        let least = Usage { instances: usage.instances - freed, copies: Space::default(), ..usage };
        // No room is reserved for these reasons.
        let has_drain_reason = service.drain_reason().or(service.node_drain_reason()).is_some();
        if has_drain_reason && !least.has_room_in_budget(growth) {
            return Err(ServiceError::StateFull);
        }
        if !least.has_room_in_state(growth) {
            // The sizes are upper bounds, and a single write cannot fail halfway.
            let may_try = entries.len() == 1 && surplus.is_empty();
            return if may_try { Ok(()) } else { Err(ServiceError::StateFull) };
        }
        self.remove(surplus)?;
        self.remove_copies_until(|usage| usage.has_room_in_state(growth));
        Ok(())
    }

    fn instances_of(&self, name: &str) -> impl Iterator<Item = &Service> {
        let all = self.registered.values().map(|registered| &registered.service);
        all.filter(move |service| service.name() == name)
    }

    fn basic(&self, name: &str) -> Option<&Service> {
        self.registered.get(name).filter(|one| one.format == Format::Basic).map(|one| &one.service)
    }

    /// Shows release 0.2.0 one of a service's extended instances, preferably a passing one. With
    /// `renew`, the copy is written even if it is unchanged.
    fn update_copy(&mut self, name: &str, renew: bool) {
        let key = encoding::name_key(name);
        let current = self.value(&key);
        if encoding::service_name(&key).is_none()
            || self.basic(name).is_some()
            || current.is_some_and(|current| !encoding::is_instance(&key, current))
        {
            return;
        }
        let copy = self.best_copy(name);
        let renew = renew && copy.is_some();
        let has_moved =
            current.is_some() && self.registered.get(name).is_some_and(|one| one.was_basic);
        let wanted = copy.or_else(|| has_moved.then(|| encoding::placeholder(name, self.session)));
        if !renew && wanted.as_ref().map(|entry| &*entry.value) == current {
            return;
        }
        // Without room for the new copy, none is better than an outdated one.
        if wanted.is_none_or(|entry| self.set(&entry, Format::Copy).is_err()) {
            _ = self.state.remove(self.cx, &key);
        }
    }

    fn best_copy(&self, name: &str) -> Option<Entry> {
        let rank = |service: &&Service| {
            let status = service.status();
            (!status.is_serving(), status == Status::Warning, service.id() != name)
        };
        let best = self.instances_of(name).filter(|one| one.is_expressible()).min_by_key(rank)?;
        let usage = self.usage();
        let fits = |entry: &Entry| {
            let growth = self.growth(entry);
            growth == Space::default()
                || (usage.has_room_in_budget(growth) && usage.has_room_in_state(growth))
        };
        let copy = |service: &Service| {
            encoding::encode(service, Format::Copy, self.session).pop().filter(fits)
        };
        copy(best).or_else(|| copy(&best.clone().with_reason("")))
    }

    /// Removes copies, the largest first.
    fn remove_copies_until(&mut self, is_enough: impl Fn(Usage) -> bool) {
        while !is_enough(self.usage()) {
            let copies = encoding::own_values(self.state, self.me)
                .filter(|(key, value)| self.is_copy(key, value));
            let largest =
                copies.max_by_key(|(_, value)| value.len()).map(|(key, _)| key.to_owned());
            if largest.is_none_or(|key| self.remove(&[key]).is_err()) {
                return;
            }
        }
    }

    /// A placeholder counts as a copy.
    fn is_copy(&self, key: &str, value: &str) -> bool {
        encoding::service_name(key).is_some_and(|name| self.basic(name).is_none())
            && encoding::is_instance(key, value)
    }

    fn usage(&self) -> Usage {
        let mut usage = Usage::default();
        for (key, value) in self.state.endpoint(self.me).into_iter().flat_map(|own| own.values()) {
            let mut space = Space::of_value(&key.name, &value.value);
            let total = if key.is_shared() {
                // A shared key also has a timestamp.
                space.bytes += key.namespace.len() + size_of::<u64>();
                &mut usage.others
            } else if !encoding::is_instance(&key.name, &value.value) {
                &mut usage.others
            } else if self.is_copy(&key.name, &value.value) {
                &mut usage.copies
            } else {
                &mut usage.instances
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

    fn set(&mut self, Entry { key, value }: &Entry, format: Format) -> Result<(), ServiceError> {
        let outcome = match format {
            Format::Basic => self.state.set(self.cx, key, value),
            Format::Extended | Format::Copy => self.state.set_internal(self.cx, key, value),
        };
        outcome.map(drop).map_err(|refused| match refused {
            Refused::Full => ServiceError::StateFull,
            Refused::Value { size, limit } => ServiceError::TooLarge { size, limit },
            _ => ServiceError::Stopped,
        })
    }

    fn remove(&mut self, keys: &[String]) -> Result<(), ServiceError> {
        self.state.remove_all(self.cx, keys).map_err(|_| ServiceError::Stopped)
    }
}
