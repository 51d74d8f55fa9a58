//! Simulated clients of service discovery, and the checks of invariants V1 and V2.

use super::{Run, restarts};
use crate::case::{Act, Case};
use crate::check::events::Process;
use crate::check::violation::{Invariant, Violation};
use bruit_cluster::name;
use bruit_stacks::service::{Catalog, Instance, Service, Status};
use std::collections::BTreeMap;

/// The size of each value of an instance's metadata.
const META_BYTES: u16 = 100;

struct Registration {
    by: Process,
    service: Service,
    is_replaced: bool,
    /// Whether the instance has been removed since, with this or a later description.
    is_removed: bool,
}

#[derive(Default)]
pub(super) struct Services {
    /// Each registration has a port of its own.
    by_port: BTreeMap<u16, Registration>,
    /// The catalog of each process at the last check.
    catalogs: BTreeMap<Process, Catalog>,
}

pub(super) fn has_services(case: &Case) -> bool {
    restarts::has_state(case)
        && case.script.iter().any(|entry| matches!(entry.act, Act::Register { .. }))
}

/// Returns an instance whose metadata repeats its port, or `None` if it is too large.
fn describe(id: &str, port: u16, bytes: u16) -> Option<Service> {
    let mut service = Service::new("web", port).ok()?.with_id(id).ok()?;
    for key in 0..bytes / META_BYTES {
        service = service
            .with_meta(
                format!("k{key}"),
                format!("{port:0width$}", width = usize::from(META_BYTES)),
            )
            .ok()?;
    }
    Some(service)
}

impl Run<'_> {
    pub(super) fn register(&mut self, act: &Act) {
        let &Act::Register { node, instance, bytes, failing } = act else { return };
        if !self.can_act(node) {
            return;
        }
        let id = if instance == 0 { "web".into() } else { format!("web-{instance}") };
        let port = (self.services.by_port.len() + 1) as u16;
        let status = if failing { Status::Failing } else { Status::Passing };
        let service = bytes.and_then(|bytes| Some(describe(&id, port, bytes)?.with_status(status)));
        let is_accepted = self.cluster.command(node, |stack, cx| match &service {
            Some(service) => stack.register_service(cx, service).is_ok(),
            None => bytes.is_none() && stack.deregister_service(cx, &id).is_ok(),
        });
        if !is_accepted {
            return;
        }
        let by = self.process(node);
        for old in self.services.by_port.values_mut() {
            if old.by == by && old.service.id() == id {
                old.is_replaced = true;
                old.is_removed |= service.is_none();
            }
        }
        if let Some(service) = service {
            self.services
                .by_port
                .insert(port, Registration { by, service, is_replaced: false, is_removed: false });
        }
    }

    pub(super) fn is_member(&self, process: Process) -> bool {
        self.members().any(|(node, _)| self.process(node) == process)
    }

    /// Checks a node's catalog if it has changed (V1).
    pub(super) fn check_catalog(&mut self, node: u32) -> Result<(), Violation> {
        let before = self.services.catalogs.remove(&self.process(node));
        let Ok(catalog) = self.cluster.protocol(node).catalog() else { return Ok(()) };
        self.services.catalogs.insert(self.process(node), catalog.clone());
        if before.as_ref().is_some_and(|before| before.version() == catalog.version()) {
            return Ok(());
        }
        let is_whole = |listed: &Instance| {
            self.services.by_port.get(&listed.port()).is_some_and(|known| {
                listed.node() == name(known.by.0)
                    && listed.id() == known.service.id()
                    && listed.definition().meta() == known.service.meta()
            })
        };
        let has_vanished = |old: &&Instance| {
            let known = &self.services.by_port[&old.port()];
            !catalog.iter().any(|new| (new.node(), new.id()) == (old.node(), old.id()))
                && !known.is_removed
                && self.is_member(known.by)
                && catalog.members().any(|member| member.name() == old.node())
        };
        let message = if let Some(torn) = catalog.iter().find(|listed| !is_whole(listed)) {
            format!("lists {} of {} as it was never registered", torn.id(), torn.node())
        } else if let Some(old) = before.iter().flat_map(Catalog::iter).find(has_vanished) {
            format!("no longer lists {} of {}", old.id(), old.node())
        } else {
            return Ok(());
        };
        Err(self.violation(Invariant::V1, Some(node), message))
    }

    /// Checks that every member lists the current instances (V2).
    pub(super) fn check_catalogs_converged(&self) -> Result<(), Violation> {
        if !has_services(self.case) {
            return Ok(());
        }
        let expected: BTreeMap<u16, bool> = self
            .services
            .by_port
            .iter()
            .filter(|(_, known)| !known.is_replaced && self.is_member(known.by))
            .map(|(port, known)| (*port, known.service.status() == Status::Passing))
            .collect();
        // The instances of a dead member stay listed, unlike those of one that has left.
        let is_dead = |listed: &Instance| {
            !listed.is_member_up()
                && !listed.is_healthy()
                && !self.left.contains(&listed.member().id())
        };
        for (node, _) in self.members() {
            let listed = self.cluster.protocol(node).catalog().map(|catalog| {
                let live = catalog.iter().filter(|listed| !is_dead(listed));
                live.map(|listed| (listed.port(), listed.is_healthy())).collect::<BTreeMap<_, _>>()
            });
            if listed.as_ref().ok() != Some(&expected) {
                let message = format!("lists the ports {listed:?} instead of {expected:?}");
                return Err(self.violation(Invariant::V2, Some(node), message));
            }
        }
        Ok(())
    }
}
