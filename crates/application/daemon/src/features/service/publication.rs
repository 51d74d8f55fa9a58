//! Brings the instances that the node publishes in line with those of the agent.

use bruit::service::{NodeCheck, Service, ServiceError, Services};
use std::collections::BTreeMap;

/// Instances by id.
pub(super) type Instances = BTreeMap<String, Service>;

/// What the node has been given.
#[derive(Default)]
pub(super) struct Publication {
    given: Instances,
    node_checks: Vec<NodeCheck>,
}

impl Publication {
    /// Call this before [`update`](Self::update), so that peers can tell which instances fail only
    /// because their node does.
    pub(super) async fn update_node_checks(&mut self, node: &Services, checks: Vec<NodeCheck>) {
        if checks != self.node_checks && node.publish_node_checks(checks.clone()).await.is_ok() {
            self.node_checks = checks;
        }
    }

    /// Gives the node the instances that have changed, and returns the errors for those that it has
    /// refused.
    ///
    /// Peers receive the changes in order. So an obsolete instance goes last, or only when its room
    /// is needed, and a service whose ids change is never empty.
    pub(super) async fn update(
        &mut self,
        node: &Services,
        wanted: &Instances,
    ) -> BTreeMap<String, ServiceError> {
        let mut refused = BTreeMap::new();
        for (id, service) in wanted {
            while self.given.get(id) != Some(service) {
                let Err(error) = node.register(service.clone()).await else {
                    self.given.insert(id.clone(), service.clone());
                    break;
                };
                let Some(obsolete) = self.next_obsolete(wanted, Some(service.name())) else {
                    refused.insert(id.clone(), error);
                    break;
                };
                self.remove(node, &obsolete).await;
            }
        }
        while let Some(obsolete) = self.next_obsolete(wanted, None) {
            self.remove(node, &obsolete).await;
        }
        refused
    }

    /// Returns the id of the obsolete instance that is missed least. That of the service `arriving`
    /// is about to be replaced.
    fn next_obsolete(&self, wanted: &Instances, arriving: Option<&str>) -> Option<String> {
        let count = |instances: &Instances, name: &str| {
            instances.values().filter(|service| service.name() == name).count()
        };
        let is_last = |name: &str| count(&self.given, name) == 1 && count(wanted, name) > 0;
        let obsolete = self.given.values().filter(|service| !wanted.contains_key(service.id()));
        obsolete
            .min_by_key(|service| (is_last(service.name()), Some(service.name()) != arriving))
            .map(|service| service.id().into())
    }

    async fn remove(&mut self, node: &Services, id: &str) {
        // This fails only if the node has stopped.
        _ = node.deregister(id).await;
        self.given.remove(id);
    }
}
