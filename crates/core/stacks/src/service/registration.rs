//! Writes this node's instances to its endpoint state, in the [formats](super::encoding) that they
//! need.

use super::encoding::{self, Format, Published};
use super::{Service, ServiceError, Status};
use bruit_proto::{Context, PeerId};
use bruit_state::{Refused, State};

/// Returns the instance with this id in the state of a node. While it changes its format, it has
/// two keys.
pub(super) fn find(state: &State, node: PeerId, id: &str) -> Option<Published> {
    let read = |key: String| encoding::decode(&key, &state.get(node, &key)?.value);
    read(encoding::id_key(id))
        .filter(|published| published.service.id() == id)
        .or_else(|| read(encoding::name_key(id)))
}

/// Returns the instances in the state of a node.
pub(super) fn all(state: &State, node: PeerId) -> impl Iterator<Item = Published> {
    let values = state.endpoint(node).into_iter().flat_map(|endpoint| endpoint.values());
    values
        .filter(|(key, _)| !key.is_shared())
        .filter_map(|(key, value)| encoding::decode(&key.name, &value.value))
}

/// The endpoint state of the local process.
pub(super) struct Registrar<'a, 'b> {
    pub(super) state: &'a mut State,
    pub(super) cx: &'a mut Context<'b, State>,
    pub(super) me: PeerId,
    pub(super) session: u64,
}

impl Registrar<'_, '_> {
    /// Adds or replaces an instance. The new key is written before the old one goes, so peers see
    /// no gap.
    pub(super) fn register(&mut self, service: &Service) -> Result<(), ServiceError> {
        let old = find(self.state, self.me, service.id());
        if old.as_ref().is_some_and(|old| old.service == *service) {
            return Ok(());
        }
        let mut siblings = self.instances_of(service.name());
        siblings.retain(|sibling| sibling.service.id() != service.id());
        if service.is_basic()
            && siblings.is_empty()
            && old.as_ref().is_none_or(|old| old.format == Format::Basic)
        {
            return self.write(service, Format::Basic);
        }
        // The copy needs the key of a basic sibling. Once extended, an instance stays so until it
        // is removed.
        for sibling in siblings.iter().filter(|sibling| sibling.format == Format::Basic) {
            self.write(&sibling.service, Format::Extended)?;
        }
        let outcome = self.write(service, Format::Extended);
        if outcome.is_ok()
            && let Some(old) = old.filter(|old| old.service.name() != service.name())
        {
            self.update_copy(old.service.name());
        }
        if outcome.is_ok() || !siblings.is_empty() {
            self.update_copy(service.name());
        }
        outcome
    }

    /// Removes an instance. Returns whether there was one.
    pub(super) fn deregister(&mut self, id: &str) -> Result<bool, ServiceError> {
        let Some(Published { service, format, .. }) = find(self.state, self.me, id) else {
            return Ok(false);
        };
        self.state.remove(self.cx, &format.key(&service)).map_err(|_| ServiceError::Stopped)?;
        self.update_copy(service.name());
        Ok(true)
    }

    fn instances_of(&self, name: &str) -> Vec<Published> {
        all(self.state, self.me).filter(|published| published.service.name() == name).collect()
    }

    /// Shows release 0.2.0 one of a service's instances, preferably a passing one. All of them must
    /// be extended.
    fn update_copy(&mut self, name: &str) {
        let extended = self
            .instances_of(name)
            .into_iter()
            .filter(|published| published.format == Format::Extended);
        let candidates =
            extended.map(|published| published.service).filter(Service::is_expressible);
        let best = candidates
            .min_by_key(|service| (service.status() != Status::Passing, service.id() != name));
        let key = encoding::name_key(name);
        // Without room for the new copy, none is better than an outdated one.
        if best.is_none_or(|service| self.write(&service, Format::Copy).is_err())
            && self
                .state
                .get(self.me, &key)
                .is_some_and(|current| encoding::is_instance(&key, &current.value))
        {
            _ = self.state.remove(self.cx, &key);
        }
    }

    /// Writes one key. The reason is left out if there is no room for it, so that a full state
    /// cannot keep a failure from peers.
    fn write(&mut self, service: &Service, format: Format) -> Result<(), ServiceError> {
        let key = format.key(service);
        let value = encoding::encode(service, format, self.session);
        if let Some(current) = self.state.get(self.me, &key).map(|current| &*current.value) {
            if current == value {
                return Ok(());
            }
            let is_collision = format == Format::Extended
                && encoding::decode(&key, current)
                    .is_some_and(|other| other.service.id() != service.id());
            if is_collision || !encoding::is_instance(&key, current) {
                return Err(ServiceError::KeyInUse(key));
            }
        }
        let without_reason =
            encoding::encode(&service.clone().with_reason(""), format, self.session);
        loop {
            match self
                .set(&key, &value, format)
                .or_else(|_| self.set(&key, &without_reason, format))
            {
                Ok(_) => return Ok(()),
                Err(Refused::Full) if format != Format::Copy && self.remove_largest_copy() => {}
                Err(Refused::Full) => return Err(ServiceError::StateFull),
                Err(Refused::Value { size, limit }) => {
                    return Err(ServiceError::TooLarge { size, limit });
                }
                Err(_) => return Err(ServiceError::Stopped),
            }
        }
    }

    fn set(&mut self, key: &str, value: &str, format: Format) -> Result<u64, Refused> {
        match format {
            Format::Basic => self.state.set(self.cx, key, value),
            Format::Extended | Format::Copy => self.state.set_internal(self.cx, key, value),
        }
    }

    /// Makes room for an instance, so that whatever a node has registered also fits after its
    /// restart. Returns whether it could.
    fn remove_largest_copy(&mut self) -> bool {
        let values =
            self.state.endpoint(self.me).into_iter().flat_map(|endpoint| endpoint.values());
        let copies = values.filter(|(key, value)| {
            !key.is_shared()
                && encoding::is_instance(&key.name, &value.value)
                && encoding::decode(&key.name, &value.value).is_none()
        });
        let largest =
            copies.max_by_key(|(_, value)| value.value.len()).map(|(key, _)| key.name.clone());
        largest.is_some_and(|key| self.state.remove(self.cx, &key).is_ok())
    }
}
