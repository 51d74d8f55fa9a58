//! Lets features attach their settings to the core, which does not know their types.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// At most one value of each type. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct TypeMap(BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>);

impl TypeMap {
    pub(crate) fn insert<T: Any + Send + Sync>(&mut self, value: Arc<T>) {
        self.0.insert(TypeId::of::<T>(), value);
    }

    pub(crate) fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        Arc::clone(self.0.get(&TypeId::of::<T>())?).downcast().ok()
    }

    /// Replaces a value with an unshared copy, or adds the default, and returns it.
    pub(crate) fn make_mut<T: Any + Clone + Default + Send + Sync>(&mut self) -> &mut T {
        self.insert(Arc::new(T::clone(&self.get().unwrap_or_default())));
        let value = self.0.get_mut(&TypeId::of::<T>()).and_then(Arc::get_mut);
        value.and_then(|value| value.downcast_mut()).expect("the copy is not shared")
    }
}
