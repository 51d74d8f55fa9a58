//! Lets features attach settings to a builder and state to a node, which do not know their types.

#[cfg(doc)]
use crate::node::Node;
use crate::types::error::{CallError, StartError};
use bruit_proto::{Context, PeerId, Tags};
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::Unready;
use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// State that a feature shares between a node's handles and its protocol stack, and the feature's
/// part in the node's operations.
///
/// It must not hold a [`Node`], which would keep the node running.
pub(crate) trait Extension: Any + Debug + Send + Sync {
    /// Runs in the node's task before any other command. An error stops the node.
    fn on_start(&self, _full: &mut Stack, _cx: &mut Context<'_, Stack>) -> Result<(), StartError> {
        Ok(())
    }

    /// Runs in the node's task if the stack is ready. Returns why the feature is not.
    fn unready(&self, _stack: &Stack) -> Option<Unready> {
        None
    }

    /// Validates the node's tags before they are replaced.
    fn check_tags(&self, _tags: &Tags) -> Result<(), CallError> {
        Ok(())
    }

    /// Runs in the node's task after an operator has marked a member as left.
    fn on_force_leave(
        &self,
        _full: &mut Stack,
        _cx: &mut Context<'_, Stack>,
        _member: PeerId,
    ) -> Result<(), CallError> {
        Ok(())
    }
}

/// The extensions of a node, looked up by type.
#[derive(Debug, Default)]
pub(crate) struct Extensions(Vec<Box<dyn Extension>>);

impl Extensions {
    pub(crate) fn add(&mut self, extension: impl Extension) {
        self.0.push(Box::new(extension));
    }

    pub(crate) fn get<T: Extension>(&self) -> Option<&T> {
        self.iter().find_map(|extension| (extension as &dyn Any).downcast_ref())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &dyn Extension> {
        self.0.iter().map(|extension| &**extension)
    }
}

trait Setting: Any + Debug + Send + Sync {}

impl<T: Any + Debug + Send + Sync> Setting for T {}

/// The settings of all features: at most one value of each type.
#[derive(Clone, Debug, Default)]
pub(crate) struct FeatureSettings(BTreeMap<TypeId, Arc<dyn Setting>>);

impl FeatureSettings {
    pub(crate) fn set<T: Any + Debug + Send + Sync>(&mut self, value: T) {
        self.0.insert(TypeId::of::<T>(), Arc::new(value));
    }

    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        let value: &dyn Setting = &**self.0.get(&TypeId::of::<T>())?;
        (value as &dyn Any).downcast_ref()
    }
}
