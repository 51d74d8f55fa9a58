//! Starts a node with its stored keys.

use super::member::{NodeKeys, Slot, State};
use super::store;
use crate::features::{Feature, Opening, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::Extensions;
use crate::runtime::driver::{Bound, Local};
use crate::runtime::encrypt::Encrypt;
use crate::types::error::StartError;
use bruit_node::Mode;
use bruit_stacks::Membership;
use bruit_stacks::parts::Parts;

/// The setting with which a node takes part in rotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Participation {
    /// The start fails if the node lacks something that a rotation needs.
    Required,
    /// A rotation reports what the node lacks.
    IfPossible,
}

struct Setup {
    is_required: bool,
    state: State,
}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(participation) = plan.settings.get::<Participation>() else { return Ok(None) };
    let is_required = *participation == Participation::Required;
    if is_required && !plan.has_disk {
        return Err(StartError::KeyRotation(
            "a data directory to store the keys in; set one with `Builder::data_dir`",
        ));
    }
    if is_required && plan.membership == Membership::Partial {
        return Err(StartError::Partial("key rotation"));
    }
    Ok(Some(Box::new(Setup { is_required, state: State::default() })))
}

impl Setup {
    async fn restore_keys(&mut self, bound: &mut Bound) -> Result<(), StartError> {
        if self.is_required && bound.encryption_mut().is_none() {
            return Err(StartError::KeyRotation(
                "encryption; set the cluster's key with `Builder::key_file` or `Builder::keys`, \
                 and do not set `Encrypt::Off`",
            ));
        }
        if let Some((directory, files)) = bound.small_files() {
            self.state.keys = store::decode(directory, files.read(store::FILE).await)?;
        }
        if let Some(encryption) = bound.encryption_mut() {
            self.state.mode = match encryption.mode {
                Mode::Permissive => Encrypt::Permissive,
                Mode::Require => Encrypt::Require,
            };
            encryption.keys = self.state.merge(&encryption.keys);
        }
        Ok(())
    }
}

impl Feature for Setup {
    fn open<'a>(&'a mut self, bound: &'a mut Bound) -> Opening<'a> {
        Box::pin(self.restore_keys(bound))
    }

    fn install(&mut self, _: &mut Parts, _: &Local, extensions: &mut Extensions) {
        extensions.add(Slot::default());
    }

    fn attach(&mut self, node: &Node) {
        NodeKeys::start(node, std::mem::take(&mut self.state));
    }
}
