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
use bruit_stacks::Membership;
use bruit_stacks::Stack;
use bruit_stacks::kv::Kv;
use bruit_stacks::parts::{KvPart, Parts};
use std::sync::Arc;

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
    config: Config,
    has_seeds: bool,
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
    Ok(Some(Box::new(Setup {
        config: Config { disk: plan.has_disk, ..Config::clone(config) },
        has_seeds: !plan.seeds.is_empty(),
        memory_limit: plan.settings.get::<MemoryLimit>().map_or(u64::MAX, |limit| limit.0),
        replica: None,
    })))
}

impl Feature for Setup {
    /// Builds the database from its rows, which takes seconds for millions of keys.
    fn restore(&mut self, me: PeerId, restored: &mut Restored) {
        let rows = Stack::take_kv(restored);
        let mut replica = KvPart::restore(me, self.config.clone(), self.has_seeds, rows).replica;
        replica.store_mut().limit_memory(memory::cap(self.memory_limit));
        self.replica = Some(replica);
    }

    fn install(&mut self, parts: &mut Parts, _: &Local, extensions: &mut Extensions) {
        let sender = ChangeSender(Arc::default());
        extensions.add(Arc::clone(&sender.0));
        parts.kv = Some(KvPart {
            replica: self.replica.take().expect("the replica was restored"),
            watcher: Box::new(move |event| sender.dispatch(&event)),
        });
    }

    fn start(self: Box<Self>, node: &Node) {
        node.handle().spawn(lost::warn_of_losses(node));
    }
}
