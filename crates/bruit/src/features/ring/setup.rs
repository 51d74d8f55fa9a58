//! Enables the hash ring on a node.

use super::tasks::Tasks;
use super::{Config, RingHandle, RingState, RingStatus, Role};
use crate::features::state::setup::Required;
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::runtime::watch;
use crate::types::error::{CallError, StartError};
use bruit_proto::{Context, PeerId, Tags};
use bruit_stacks::Membership;
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::Unready;
use bruit_stacks::parts::{Parts, RingPart};
use std::sync::Arc;

impl FeatureSettings {
    pub(crate) fn enable_ring(&mut self, config: Config) {
        self.set(Arc::new(config));
        self.set(Required);
    }
}

impl Builder {
    /// Enables the hash ring, [`Node::ring`], with these settings. [`zone`](Config::zone) and
    /// [`on_crash`](Config::on_crash) must be the same on all nodes. [`serves`](Config::serves)
    /// differs on each: it is the address at which the others reach this node's server.
    ///
    /// The node owns no keys until its status is [`Ready`](crate::ring::RingStatus::Ready). This
    /// also enables [`state`](Builder::state), in which nodes publish their ring status.
    pub fn ring(mut self, config: Config) -> Builder {
        self.features.enable_ring(config);
        self
    }

    /// Sets the initial status of this node in the [ring](Builder::ring). The node owns slots only
    /// once it has discovered the cluster.
    ///
    /// With this option, the last [`set_status`](crate::ring::RingHandle::set_status) or
    /// [`drain`](crate::ring::RingHandle::drain) is stored in the data directory. It overrides
    /// `status` after a restart, until the node is started with a different `status`. A
    /// [handover](crate::ring::RingHandle::hand_over) is not stored.
    pub fn ring_status(mut self, status: RingStatus) -> Builder {
        self.features.set(status);
        self
    }
}

impl Node {
    /// Returns a handle to the [hash ring](crate::ring), which [`Builder::ring`] enables.
    pub fn ring(&self) -> RingHandle<'_> {
        RingHandle { node: self, state: self.extension() }
    }
}

impl Extension for RingState {
    fn unready(&self, stack: &Stack) -> Option<Unready> {
        (!self.has_caught_up(stack)).then_some(Unready::Ring)
    }

    fn check_tags(&self, tags: &Tags) -> Result<(), CallError> {
        Ok(self.config.check(tags)?)
    }
}

/// Releases the slots that are held for a member that an operator has removed. The node need not be
/// a ring member.
#[derive(Debug)]
struct ReleaseSlots;

impl Extension for ReleaseSlots {
    fn on_force_leave(
        &self,
        stack: &mut Stack,
        cx: &mut Context<'_, Stack>,
        member: PeerId,
    ) -> Result<(), CallError> {
        Ok(stack.release_claim(cx, member)?)
    }
}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(config) = plan.settings.get::<Arc<Config>>().cloned() else {
        return Ok(Some(Box::new(NonMember)));
    };
    if plan.membership == Membership::Partial {
        return Err(StartError::Partial("the ring"));
    }
    config.check(plan.tags)?;
    Ok(Some(Box::new(Member { config, status: plan.settings.get().copied(), tasks: None })))
}

/// A node without the ring, which may have been a member before its restart.
struct NonMember;

impl Feature for NonMember {
    fn install(&mut self, _: &mut Parts, _: &Local, extensions: &mut Extensions) {
        extensions.add(ReleaseSlots);
    }
}

struct Member {
    config: Arc<Config>,
    status: Option<RingStatus>,
    /// The tasks, from when the ring is installed until the node starts.
    tasks: Option<Tasks>,
}

impl Feature for Member {
    fn install(&mut self, parts: &mut Parts, local: &Local, extensions: &mut Extensions) {
        let (role_sender, role) = watch::channel(Role::default());
        let (tasks, state) = Tasks::new(local.record.id(), Arc::clone(&self.config), role);
        self.tasks = Some(tasks);
        extensions.add(state);
        extensions.add(ReleaseSlots);
        let listener = Box::new(move |role: &Role| _ = role_sender.send_replace(role.clone()));
        parts.ring =
            Some(RingPart { config: Arc::clone(&self.config), status: self.status, listener });
    }

    fn start(self: Box<Self>, node: &Node) {
        self.tasks.expect("the ring was installed").spawn(node);
    }
}
