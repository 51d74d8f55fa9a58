//! Adds the features to simulated nodes, with the code that [`Builder`](crate::Builder) uses.

use super::Cluster;
use crate::features::{Features, Plan};
use crate::node::extension::{Extensions, FeatureSettings};
use crate::runtime::driver::Local;
use bruit_proto::PeerId;
use bruit_proto::custom::AnyProtocol;
use bruit_stacks::Stack;
use bruit_stacks::parts::Parts;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

#[derive(Default)]
pub(super) struct Assembly {
    settings: FeatureSettings,
    /// The seeds of the node that starts next.
    pub(super) seeds: Vec<String>,
    /// The services with which each node starts.
    #[cfg(feature = "service")]
    pub(super) services: BTreeMap<PeerId, Vec<crate::features::service::Service>>,
    /// Builds the custom protocol of a node.
    pub(super) custom: Option<MakeCustom>,
    /// The latest process of each node.
    pub(super) processes: BTreeMap<PeerId, Rc<Process>>,
}

type MakeCustom = Box<dyn FnMut(&Local) -> AnyProtocol>;

/// The state that a simulated process has outside its protocol stack.
#[derive(Default)]
pub(super) struct Process {
    pub(super) extensions: Extensions,
    /// The ring when it was last read.
    #[cfg(feature = "ring")]
    pub(super) ring: RefCell<Option<std::sync::Arc<crate::features::ring::RingSnapshot>>>,
}

impl Assembly {
    fn add_features(&mut self, stack: Stack, local: &mut Local) -> Stack {
        let membership = stack.membership();
        let tags = local.record.tags();
        #[cfg_attr(not(feature = "service"), allow(unused_mut))]
        let mut settings = self.settings.clone();
        #[cfg(feature = "service")]
        for service in self.services.get(&local.record.id()).into_iter().flatten() {
            settings.add_service(service.clone());
        }
        let plan =
            Plan { settings: &settings, membership, tags, seeds: &self.seeds, has_disk: true };
        let mut features = Features::prepare(&plan)
            .unwrap_or_else(|error| panic!("cannot start a simulated node: {error}"));
        features.restore(local.record.id(), &mut local.restored);
        let mut parts = Parts::default();
        parts.lifecycle.has_seeds = !self.seeds.is_empty();
        parts.custom = self.custom.as_mut().map(|make| make(local));
        let mut process = Process::default();
        let stack = features.install(stack, parts, local, &mut process.extensions);
        self.processes.insert(local.record.id(), Rc::new(process));
        stack
    }
}

impl Cluster<Stack> {
    /// Changes the settings of the features. The first call makes the cluster add its features to
    /// each node that starts.
    pub(super) fn with_features(
        mut self,
        change: impl FnOnce(&mut FeatureSettings),
    ) -> Cluster<Stack> {
        assert!(self.world.is_none(), "enable features before the cluster runs");
        self.report_seed = super::lifecycle::report_seed;
        let assembly = self.assembly.get_or_insert_with(|| {
            let mut base = self.make.take().expect("the cluster is not running");
            let assembly = Rc::new(RefCell::new(Assembly::default()));
            let shared = Rc::clone(&assembly);
            self.make =
                Some(Box::new(move |local| shared.borrow_mut().add_features(base(local), local)));
            assembly
        });
        change(&mut assembly.borrow_mut().settings);
        self
    }
}
