//! The instances and the checks of this agent.

use super::LOG;
use super::check::{Check, MAX_CHECKS};
use super::definition::Definition;
use super::instance::LocalInstance;
use super::refusal::Refusal;
use super::running::{Placed, Runner, Running, Source};
use super::saved::{Saved, SavedInstance};
use super::settings::ServiceSettings;
use super::target::Reach;
use bruit::service::{MAX_REASON_LEN, NodeCheck, Service, Status, check_capacity};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::warn;

/// The maximum number of registered checks: five for each instance of a full node. Their outputs
/// take at most 4 MiB.
const MAX_REGISTERED_CHECKS: usize = 1024;
/// The maximum size of their definitions, which bounds the saved file.
const MAX_REGISTERED_BYTES: usize = 4 << 20;

/// Definitions by id.
pub(crate) type Definitions = BTreeMap<String, Arc<Definition>>;

/// What a [merge](Table::merge) does to the checks of an instance that it does not list.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum OtherChecks {
    Keep,
    /// This also ends a drain that has a note, because Consul's maintenance is a check.
    Remove,
}

/// The checks that a removal may take.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Removable {
    Registered,
    Movable,
}

/// The agent's instances. A change is made to a clone, which replaces the table once it is saved.
/// After a refusal, the clone must be discarded.
#[derive(Clone)]
pub(super) struct Table {
    /// The instances by id.
    pub(super) instances: BTreeMap<String, LocalInstance>,
    /// The checks that apply to all instances.
    pub(super) node_checks: Vec<Running>,
    /// The note of the whole node's drain, which may be empty.
    pub(super) drain: Option<String>,
    pub(super) runner: Runner,
}

impl Table {
    pub(super) fn new(api_reach: Reach) -> Table {
        let runner = Runner { signals: Arc::default(), api_reach };
        Table { instances: BTreeMap::new(), node_checks: Vec::new(), drain: None, runner }
    }

    pub(super) fn get(&self, id: &str) -> Result<&LocalInstance, Refusal> {
        self.instances.get(id).ok_or_else(|| {
            let named = self
                .instances
                .iter()
                .filter(|(_, one)| one.definition.service.name().eq_ignore_ascii_case(id));
            Refusal::Unknown(named.map(|(id, _)| id.clone()).collect())
        })
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Result<&mut LocalInstance, Refusal> {
        let id = self.get(id)?.definition.id().to_owned();
        Ok(self.instances.get_mut(&id).expect("an instance is stored under its id"))
    }

    pub(super) fn checks(&self) -> impl Iterator<Item = &Running> {
        self.node_checks.iter().chain(self.instances.values().flat_map(LocalInstance::checks))
    }

    pub(super) fn probes(&self) -> impl Iterator<Item = &Running> {
        self.checks().filter(|check| check.is_probe())
    }

    /// Returns an instance with its current status. The reason is that of the first failure, or
    /// else of the first warning.
    pub(super) fn service(&self, instance: &LocalInstance) -> Service {
        let has_several = instance.checks().count() > 1;
        let own = instance.labelled_checks().map(|(label, check)| {
            (
                check.verdict(),
                if has_several { format!(", in check {label}") } else { String::new() },
            )
        });
        let of_node = self
            .node_checks
            .iter()
            .map(|check| (check.verdict(), node_check_suffix(&check.placed.id)));
        let problems = own.chain(of_node).filter_map(|(verdict, place)| {
            let status = if verdict.is_failing() { Status::Failing } else { Status::Warning };
            Some((status, format!("{}{place}", verdict.reason()?)))
        });
        let mut service = instance.definition.service.clone();
        if let Some((status, reason)) =
            problems.min_by_key(|(status, _)| *status != Status::Failing)
        {
            service = service.with_status(status).with_reason(&reason);
        }
        match (instance.drain.as_deref(), self.drain.as_deref()) {
            (None, None) => service,
            (own, of_node) => service.drained(own.unwrap_or_default(), of_node.unwrap_or_default()),
        }
    }

    pub(super) fn node_results(&self) -> Vec<NodeCheck> {
        let result = |check: &Running| {
            let verdict = check.verdict();
            let status = match verdict.reason() {
                None => Status::Passing,
                Some(_) if verdict.is_failing() => Status::Failing,
                Some(_) => Status::Warning,
            };
            NodeCheck::new(&check.placed.id, status, verdict.reason().unwrap_or_default())
        };
        self.node_checks.iter().map(result).collect()
    }

    /// Returns all instances with their current status.
    pub(super) fn services(&self) -> impl Iterator<Item = Service> {
        self.instances.values().map(|instance| self.service(instance))
    }

    /// Adds a registered instance, or replaces the one with its id. With `merge`, checks are
    /// identified by their ids alone.
    pub(super) fn register(
        &mut self,
        definition: Arc<Definition>,
        merge: Option<OtherChecks>,
    ) -> Result<(), Refusal> {
        let id = definition.id().to_owned();
        if self.instances.get(&id).is_some_and(|old| old.source == Source::Settings) {
            return Err(Refusal::Configured);
        }
        let others = self
            .instances
            .values()
            .map(|other| &other.definition.service)
            .filter(|other| other.id() != id);
        check_capacity(others.chain([&definition.service])).map_err(Refusal::Node)?;
        let check_ids: Vec<String> = definition.check_ids().collect();
        match merge {
            Some(others) => {
                check_ids.iter().try_for_each(|id| self.refuse_configured_check(id))?;
                self.merge(definition, others);
            }
            None => self.insert(definition, Source::Api),
        }
        check_ids.iter().try_for_each(|id| self.refuse_shared_with_node(id))?;
        self.verify_limits(Some(&id))
    }

    /// Takes a registration in place, if [`register`](Self::register) would change nothing but its
    /// time. Returns whether it has.
    pub(super) fn repeat(&mut self, definition: &Definition, merge: Option<OtherChecks>) -> bool {
        let ids: Vec<String> = definition.check_ids().collect();
        let takes_over = merge.is_some()
            && self.checks().filter(|check| ids.contains(&check.placed.id)).count() != ids.len();
        let Some(old) = self.instances.get_mut(definition.id()) else { return false };
        let removes = merge == Some(OtherChecks::Remove)
            && (!old.separate.is_empty()
                || old.drain.as_ref().is_some_and(|note| !note.is_empty()));
        if old.source != Source::Api || *old.definition != *definition || takes_over || removes {
            return false;
        }
        old.registered = Instant::now();
        true
    }

    pub(super) fn insert(&mut self, definition: Arc<Definition>, source: Source) {
        let id = definition.id().to_owned();
        let instance = match self.instances.get(&id) {
            Some(old) => old.replacement(definition, source, &self.runner),
            None => LocalInstance::new(definition, source, |placed, _| {
                self.runner.replace(placed, None)
            }),
        };
        self.instances.insert(id, instance);
    }

    /// Registers as Consul does: each check [replaces](Self::take_over) the one with its id, and
    /// takes over its status.
    fn merge(&mut self, definition: Arc<Definition>, others: OtherChecks) {
        let id = definition.id().to_owned();
        let mut instance =
            LocalInstance::new(definition, Source::Api, |placed, _| self.take_over(placed));
        if let Some(old) = self.instances.remove(&id) {
            if others == OtherChecks::Keep {
                instance.separate = old.checks().cloned().collect();
            }
            instance.drain =
                old.drain.filter(|note| others == OtherChecks::Keep || note.is_empty());
        }
        self.instances.insert(id, instance);
    }

    /// Adds a check to an instance or to the node, in place of any with its id.
    pub(super) fn add_check(
        &mut self,
        instance: Option<&str>,
        check: Check,
    ) -> Result<Running, Refusal> {
        let owner = instance.map(|id| self.get(id)).transpose()?;
        if check.remove_after.is_some()
            && owner.is_none_or(|owner| owner.source == Source::Settings)
        {
            return Err(Refusal::NothingToRemove);
        }
        let placed =
            Placed::separate(check, owner.map(|owner| owner.definition.id().into()), Source::Api);
        self.refuse_configured_check(&placed.id)?;
        let running = self.take_over(placed);
        match instance {
            Some(id) => self.get_mut(id)?.separate.push(running.clone()),
            None => self.node_checks.push(running.clone()),
        }
        self.refuse_shared_with_node(&running.placed.id)?;
        self.verify_limits(running.placed.instance.as_deref())?;
        Ok(running)
    }

    pub(super) fn remove_check(
        &mut self,
        id: &str,
        removable: Removable,
    ) -> Result<Vec<Running>, Refusal> {
        let removed = self
            .take_checks(id, |old| removable == Removable::Registered || old.check.given.movable);
        if removed.is_empty() {
            self.refuse_configured_check(id)?;
            let exists = self.checks().any(|check| check.placed.id == id);
            return Err(if exists { Refusal::ImmovableCheck } else { Refusal::UnknownCheck });
        }
        Ok(removed)
    }

    /// Refuses an id that both the node and an instance have, because a report about the instance
    /// would decide the health of all others.
    fn refuse_shared_with_node(&self, id: &str) -> Result<(), Refusal> {
        let has_id = |check: &Running| check.placed.id == id;
        let mut of_instances = self.instances.values().flat_map(LocalInstance::checks);
        if self.node_checks.iter().any(has_id) && of_instances.any(has_id) {
            return Err(Refusal::CheckIdTaken(id.into()));
        }
        Ok(())
    }

    fn refuse_configured_check(&self, id: &str) -> Result<(), Refusal> {
        let is_configured =
            |check: &Running| check.placed.id == id && check.placed.source == Source::Settings;
        if self.checks().any(is_configured) {
            Err(Refusal::ConfiguredCheck(id.into()))
        } else {
            Ok(())
        }
    }

    /// Starts a check in place of the one with its id. Other owners lose only a movable check,
    /// because they would pass unchecked without it.
    fn take_over(&mut self, placed: Placed) -> Running {
        let own = self.take_checks(&placed.id, |old| old.instance == placed.instance);
        let moved = self.take_checks(&placed.id, |old| old.check.given.movable);
        self.runner.replace(placed, own.first().or(moved.first()))
    }

    /// Removes the selected registered checks with this id. Several instances may each list one.
    fn take_checks(&mut self, id: &str, select: impl Fn(&Placed) -> bool) -> Vec<Running> {
        let is_taken = |Running { placed, .. }: &Running| {
            placed.id == id && placed.source == Source::Api && select(placed)
        };
        let mut taken = Vec::from_iter(self.node_checks.extract_if(.., |check| is_taken(check)));
        for instance in self.instances.values_mut() {
            if instance.source == Source::Api
                && instance.lists(id)
                && instance.checks().any(is_taken)
            {
                instance.separate_checks();
            }
            taken.extend(instance.separate.extract_if(.., |check| is_taken(check)));
        }
        taken
    }

    /// Verifies the limits of the agent, and that of the instance or node that has gained checks.
    fn verify_limits(&self, instance: Option<&str>) -> Result<(), Refusal> {
        let own =
            self.checks().filter(|check| check.placed.instance.as_deref() == instance).count();
        let registered = || self.checks().filter(|check| check.placed.source == Source::Api);
        let bytes = registered().map(|check| check.placed.check.size).sum();
        for (amount, what, limit) in [
            (own, instance.map_or("checks of the node", |_| "checks of the instance"), MAX_CHECKS),
            (registered().count(), "registered checks", MAX_REGISTERED_CHECKS),
            (bytes, "bytes of registered checks", MAX_REGISTERED_BYTES),
        ] {
            if amount > limit {
                return Err(Refusal::CheckLimit { amount, what, limit });
            }
        }
        Ok(())
    }

    /// Replaces the instances and the node's checks of the settings, which supersede registrations
    /// with the same id.
    pub(super) fn configure(&mut self, settings: &ServiceSettings) {
        let ServiceSettings { configured, node_checks, .. } = settings;
        self.instances
            .retain(|id, instance| instance.source == Source::Api || configured.contains_key(id));
        for (id, definition) in configured {
            if self.instances.get(id).is_some_and(|instance| instance.source == Source::Api) {
                log_superseded(id);
            }
            self.insert(Arc::clone(definition), Source::Settings);
        }
        let is_replaced = |check: &mut Running| {
            check.placed.source == Source::Settings || node_checks.contains_key(&check.placed.id)
        };
        let replaced: Vec<Running> = self.node_checks.extract_if(.., is_replaced).collect();
        for (id, check) in node_checks {
            let placed = Placed::separate(check.clone(), None, Source::Settings);
            let old = replaced.iter().find(|old| old.placed.id == *id);
            self.node_checks.push(self.runner.replace(placed, old));
        }
    }

    pub(super) fn saved(&self) -> Saved {
        let all = self.instances.iter().map(|(id, instance)| (id.clone(), instance.saved()));
        // An empty entry keeps a failing instance from starting again with its initial status.
        let is_needed = |(id, saved): &(String, SavedInstance)| {
            *saved != SavedInstance::default() || self.instances[id].definition.has_initial_status()
        };
        Saved {
            services: all.filter(is_needed).collect(),
            draining: self.drain.is_some(),
            drain_note: self.drain.clone().unwrap_or_default(),
            checks: self.node_checks.iter().map(Running::saved).collect(),
        }
    }
}

fn node_check_suffix(id: &str) -> String {
    format!(", in node check {id}")
}

/// Returns whether `check` has given an instance this reason, which may have been cut off.
pub(crate) fn is_due_to(reason: &str, check: &NodeCheck) -> bool {
    let suffix = node_check_suffix(&check.id);
    let is_cut = reason.len() + size_of::<char>() > MAX_REASON_LEN;
    reason.ends_with(&suffix) || (is_cut && (check.reason.clone() + &suffix).starts_with(reason))
}

pub(super) fn log_superseded(service: &str) {
    warn!(
        target: LOG,
        service,
        "the settings define this instance, so its registration over the API is discarded"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn register(
        table: &mut Table,
        name: &str,
        checks: Value,
        merge: Option<OtherChecks>,
    ) -> Result<(), Refusal> {
        let registration = serde_json::from_value(json!({ "port": 1, "checks": checks })).unwrap();
        table.register(Arc::new(Definition::new(name, registration).unwrap()), merge)
    }

    fn listed(table: &Table) -> Vec<String> {
        let line = |check: &Running| {
            let owner = check.placed.instance.as_deref().unwrap_or_default();
            format!("{owner} {} {}", check.placed.id, check.verdict().status())
        };
        table.checks().map(line).collect()
    }

    #[tokio::test]
    async fn a_merged_check_keeps_its_id_and_its_status_wherever_it_goes() {
        let table = &mut Table::new(Reach::Anywhere);
        let warning = json!({ "ttl_ms": 600_000, "initially_warning": true, "movable": true });
        let moved = json!([{ "id": "service:a:1", "ttl_ms": 900_000, "initially_passing": true }]);
        register(table, "a", json!([warning, warning]), None).unwrap();
        register(table, "b", moved, Some(OtherChecks::Keep)).unwrap();
        register(table, "a", json!([{ "ttl_ms": 600_000 }]), Some(OtherChecks::Keep)).unwrap();
        assert_eq!(
            listed(table),
            ["a service:a failing", "a service:a:2 warning", "b service:a:1 warning"]
        );
        register(table, "a", json!([warning]), Some(OtherChecks::Remove)).unwrap();
        assert_eq!(listed(table), ["a service:a failing", "b service:a:1 warning"]);
    }

    #[tokio::test]
    async fn registered_checks_are_limited_in_number_and_size() {
        for (notes, fitting, expected) in
            [(0, 32, MAX_REGISTERED_CHECKS), (60_000, 2, MAX_REGISTERED_BYTES)]
        {
            let table = &mut Table::new(Reach::Anywhere);
            let checks =
                json!(vec![json!({ "ttl_ms": 1000, "notes": "x".repeat(notes) }); MAX_CHECKS]);
            for number in 0..fitting {
                register(table, &format!("s{number}"), checks.clone(), None).unwrap();
            }
            let one_more = json!([{ "ttl_ms": 1000 }]);
            let refusal = register(&mut table.clone(), "s0", one_more, Some(OtherChecks::Keep));
            assert!(matches!(refusal, Err(Refusal::CheckLimit { limit: MAX_CHECKS, .. })));
            let refusal = register(table, "last", checks, None);
            assert!(matches!(refusal, Err(Refusal::CheckLimit { limit, .. }) if limit == expected));
        }
    }

    #[tokio::test]
    async fn a_registration_is_repeated_only_if_it_would_change_nothing() {
        let table = &mut Table::new(Reach::Anywhere);
        let definition = |port: u16| {
            let checks = json!([{ "id": "c", "ttl_ms": 1000 }]);
            let registration = serde_json::from_value(json!({ "port": port, "checks": checks }));
            Definition::new("a", registration.unwrap()).unwrap()
        };
        let repeats = |table: &mut Table, port| {
            [None, Some(OtherChecks::Keep), Some(OtherChecks::Remove)]
                .map(|merge| table.repeat(&definition(port), merge))
        };
        assert_eq!(repeats(table, 1), [false; 3]);
        table.register(Arc::new(definition(1)), None).unwrap();
        assert_eq!([repeats(table, 1), repeats(table, 2)], [[true; 3], [false; 3]]);
        table.get_mut("a").unwrap().drain = Some("maintenance".into());
        assert_eq!(repeats(table, 1), [true, true, false]);
        register(table, "b", json!([{ "id": "c", "ttl_ms": 1000, "movable": true }]), None)
            .unwrap();
        assert_eq!(repeats(table, 1), [true, false, false]);
        table.insert(Arc::new(definition(1)), Source::Settings);
        assert_eq!(repeats(table, 1), [false; 3]);
    }
}
