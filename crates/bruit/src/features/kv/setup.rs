//! Enables the key-value store on a node.

use super::{ChangeSender, Config, Database, Waiters, lost, memory};
use crate::features::state::setup::Announced;
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::types::error::StartError;
use bruit_proto::{PeerId, Restored};
use bruit_stacks::Full;
use bruit_stacks::Membership;
use bruit_stacks::kv::Kv;
use std::sync::Arc;
use std::time::Duration;

/// The memory that the node may use, in bytes.
#[derive(Debug)]
struct MemoryLimit(u64);

impl FeatureSettings {
    pub(crate) fn enable_kv(&mut self, config: Arc<Config>) {
        self.set(config);
        self.set(Announced);
    }
}

impl Builder {
    /// Enables the key-value store, [`Node::kv`], with these settings, which should be the same on
    /// all nodes. It is persisted if there is a [`data_dir`](Builder::data_dir). This also enables
    /// [`state`](Builder::state), in which nodes announce the feature.
    pub fn kv(mut self, config: impl Into<Arc<Config>>) -> Builder {
        self.features.enable_kv(config.into());
        self
    }

    /// The memory that the node may use, in bytes; unlimited by default. The key-value store
    /// refuses local writes beyond [`max_for_memory`](crate::kv::max_for_memory), whatever its
    /// `max` is, and replicated ones shortly after.
    pub fn memory_limit(mut self, bytes: u64) -> Builder {
        self.features.set(MemoryLimit(bytes));
        self
    }
}

impl Node {
    /// Returns a handle to the [key-value store](crate::kv), which [`Builder::kv`] enables.
    pub fn kv(&self) -> Database<'_> {
        Database { handle: self.handle(), waiters: self.extension() }
    }
}

impl Extension for Arc<Waiters> {}

struct Setup {
    config: Arc<Config>,
    memory_limit: u64,
    /// The replica, from when it is restored until it is installed.
    replica: Option<Kv>,
}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(config) = plan.settings.get::<Arc<Config>>() else { return Ok(None) };
    if plan.membership == Membership::Partial {
        return Err(StartError::Partial("the key-value store"));
    }
    config.check().map_err(|error| StartError::Kv(error.to_string()))?;
    // A node without seeds creates the database as soon as it has started a new cluster.
    let alone = if plan.seeds.is_empty() { Duration::ZERO } else { config.alone };
    Ok(Some(Box::new(Setup {
        config: Arc::new(Config { disk: plan.has_disk, alone, ..Config::clone(config) }),
        memory_limit: plan.settings.get::<MemoryLimit>().map_or(u64::MAX, |limit| limit.0),
        replica: None,
    })))
}

impl Feature for Setup {
    /// Builds the database from its rows, which takes seconds for millions of keys.
    fn restore(&mut self, me: PeerId, restored: &mut Restored) {
        let replica = Kv::new(me, Arc::clone(&self.config), Full::take_kv(restored));
        let mut replica = replica.expect("the configuration was validated at startup");
        replica.limit_memory(memory::cap(self.memory_limit));
        self.replica = Some(replica);
    }

    fn install(&mut self, full: Full, _: &Local, extensions: &mut Extensions) -> Full {
        let sender = ChangeSender(Arc::default());
        extensions.add(Arc::clone(&sender.0));
        full.with_kv(
            self.replica.take().expect("the replica was restored"),
            Box::new(move |event| sender.dispatch(&event)),
        )
    }

    fn start(self: Box<Self>, node: &Node) {
        node.handle().spawn(lost::warn_of_losses(node));
    }
}
