//! Renders the catalog for `/v1/catalog` and `/v1/health`.
//!
//! An answer is kept until the part of the catalog that it shows changes. One about all services is
//! put together from those about each, so a change of one service does not render the others again.

use super::answer::{Answer, Body, Buffer, Fingerprint};
use super::model::{self, CatalogEntry, Check, HealthEntry, Node, ServiceEntry};
use bruit::Record;
use bruit::service::{Catalog, Instance};
use bruit_http::Problem;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The size at which the kept answers are dropped. Each counts with its query and [`ENTRY_BYTES`].
const MAX_KEPT_BYTES: usize = 32 << 20;
const ENTRY_BYTES: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum View {
    Nodes,
    Node(String),
    NodeChecks(String),
    Services,
    AllChecks,
    Service(String, Part),
}

/// A view of one service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Part {
    Catalog,
    Health,
    Checks,
    /// Its entries in [`View::Services`], one for each spelling of its name.
    Tags,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Filter {
    pub(super) tags: Vec<String>,
    /// The tags that the node must have.
    pub(super) node_meta: Vec<(String, String)>,
    pub(super) is_passing_only: bool,
    /// The status that a check must have.
    pub(super) state: Option<String>,
    /// The node whose entries come first.
    pub(super) near: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Query {
    pub(super) view: View,
    pub(super) filter: Filter,
}

impl Filter {
    fn admits_node(&self, record: &Record) -> bool {
        self.node_meta.iter().all(|(key, value)| record.tags().get(key) == Some(value))
    }

    fn admits(&self, instance: &Instance) -> bool {
        self.admits_node(instance.member())
            && self.tags.iter().all(|tag| instance.has_tag(tag))
            && (instance.is_healthy() || !self.is_passing_only)
    }

    fn admits_check(&self, check: &Check<'_>) -> bool {
        self.state.as_ref().is_none_or(|state| state == check.status)
    }

    fn is_far(&self, node: &str) -> bool {
        self.near.as_ref().is_some_and(|near| near != node)
    }
}

impl Query {
    /// Returns a number that changes whenever the answer may.
    fn version(&self, catalog: &Catalog) -> u64 {
        if let View::Service(name, _) = &self.view {
            catalog.service_version(name)
        } else {
            catalog.version()
        }
    }

    fn size(&self) -> usize {
        let Filter { tags, node_meta, state, near, .. } = &self.filter;
        let name = match &self.view {
            View::Node(name) | View::NodeChecks(name) | View::Service(name, _) => Some(name),
            View::Nodes | View::Services | View::AllChecks => None,
        };
        let texts = tags
            .iter()
            .chain(node_meta.iter().flat_map(|(key, value)| [key, value]))
            .chain(state)
            .chain(near)
            .chain(name);
        texts.map(|text| size_of::<String>() + text.len()).sum()
    }
}

#[derive(Default)]
struct Kept {
    answers: HashMap<Query, (u64, Answer)>,
    bytes: usize,
}

/// The answers that have been rendered.
#[derive(Default)]
pub(super) struct Views(Mutex<Kept>);

impl Views {
    pub(super) fn answer(
        &self,
        query: &Query,
        catalog: &Catalog,
        datacenter: &str,
    ) -> Result<Answer, Problem> {
        let version = query.version(catalog);
        if let Some((_, answer)) =
            self.kept().answers.get(query).filter(|(kept, _)| *kept == version)
        {
            return Ok(answer.clone());
        }
        let answer = Renderer { views: self, catalog, datacenter, filter: &query.filter }
            .render(&query.view)?;
        let size = |answer: &Answer| answer.bytes().len() + query.size() + ENTRY_BYTES;
        let mut kept = self.kept();
        if let Some((_, old)) = kept.answers.remove(query) {
            kept.bytes -= size(&old);
        }
        if kept.bytes + size(&answer) > MAX_KEPT_BYTES {
            *kept = Kept::default();
        }
        kept.bytes += size(&answer);
        kept.answers.insert(query.clone(), (version, answer.clone()));
        Ok(answer)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Renderer<'a> {
    views: &'a Views,
    catalog: &'a Catalog,
    datacenter: &'a str,
    filter: &'a Filter,
}

impl<'a> Renderer<'a> {
    fn render(&self, view: &View) -> Result<Answer, Problem> {
        let mut answer = match view {
            View::Nodes => {
                let mut nodes: Vec<&Record> =
                    self.nodes().into_values().map(|(record, _)| record).collect();
                nodes.sort_by_key(|record| self.filter.is_far(record.name()));
                Answer::json(
                    &nodes
                        .into_iter()
                        .map(|record| Node::new(record, self.datacenter))
                        .collect::<Vec<_>>(),
                )
            }
            View::Node(name) => Answer::json(&self.node(name).map(|(record, _)| {
                let services: BTreeMap<_, _> = self
                    .instances_on(record)
                    .map(|one| (one.id(), ServiceEntry::new(one)))
                    .collect();
                json!({ "Node": Node::new(record, self.datacenter), "Services": services })
            })),
            View::NodeChecks(name) => {
                let checks = self.node(name).into_iter().flat_map(|(record, is_up)| {
                    [Check::of_node(record.name(), is_up)]
                        .into_iter()
                        .chain(self.instances_on(record).flat_map(Check::of_instance))
                });
                let mut checks: Vec<Check<'_>> = checks.collect();
                checks.sort_by(|a, b| a.id.cmp(&b.id));
                Answer::json(&checks)
            }
            View::Services => self.services(),
            View::AllChecks => self.all_checks(),
            View::Service(name, part) => self.service(name, *part),
        }?;
        // The order depends on the agent, but the index must not.
        if self.filter.near.is_some() {
            answer.fingerprint =
                self.other(view.clone(), Filter { near: None, ..self.filter.clone() })?.fingerprint;
        }
        Ok(answer)
    }

    fn other(&self, view: View, filter: Filter) -> Result<Answer, Problem> {
        self.views.answer(&Query { view, filter }, self.catalog, self.datacenter)
    }

    /// Returns the live members and the dead ones that have instances, each with whether it is up.
    fn nodes(&self) -> BTreeMap<&'a str, (&'a Record, bool)> {
        let dead = self
            .catalog
            .iter()
            .filter(|instance| !instance.is_member_up())
            .map(|instance| (instance.member(), false));
        let all = dead.chain(self.catalog.members().map(|record| (record, true)));
        all.filter(|(record, _)| self.filter.admits_node(record))
            .map(|node| (node.0.name(), node))
            .collect()
    }

    fn node(&self, name: &str) -> Option<(&'a Record, bool)> {
        let nodes = self.nodes();
        nodes
            .get(name)
            .or_else(|| nodes.values().find(|(record, _)| record.name().eq_ignore_ascii_case(name)))
            .copied()
    }

    fn instances_on(&self, record: &'a Record) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.catalog.iter().filter(|instance| instance.node() == record.name())
    }

    fn service(&self, name: &str, part: Part) -> Result<Answer, Problem> {
        let mut instances: Vec<&Instance> =
            self.catalog.instances(name).iter().filter(|one| self.filter.admits(one)).collect();
        instances.sort_by_key(|instance| self.filter.is_far(instance.node()));
        let instances = instances.into_iter();
        match part {
            Part::Catalog => Answer::json(&Vec::from_iter(
                instances.map(|one| CatalogEntry::new(one, self.datacenter)),
            )),
            Part::Health => Answer::json(&Vec::from_iter(
                instances.map(|one| HealthEntry::new(one, self.datacenter)),
            )),
            Part::Checks => Answer::json(&Vec::from_iter(
                instances
                    .flat_map(Check::of_instance)
                    .filter(|check| self.filter.admits_check(check)),
            )),
            Part::Tags => {
                // Some clients watch only the list of services, so its index covers everything but
                // the status.
                let add = |all: Fingerprint, one: &Instance| {
                    all.and(&(one.node(), ServiceEntry::local(one.definition(), one.address())))
                };
                let fingerprint = instances.clone().fold(Fingerprint::default(), add);
                let mut tags: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
                for service in instances.map(Instance::definition) {
                    tags.entry(model::name(service)).or_default().extend(model::tags(service));
                }
                Ok(Answer { fingerprint, ..Answer::json(&tags)? })
            }
        }
    }

    fn services(&self) -> Result<Answer, Problem> {
        let mut buffer = Buffer::default();
        let mut fingerprint = Fingerprint::default();
        for name in self.catalog.names() {
            let tags = self.other(View::Service(name.into(), Part::Tags), self.filter.clone())?;
            if let [b'{', entries @ .., b'}'] = tags.bytes()
                && !entries.is_empty()
            {
                buffer.begin_item(b"{")?;
                buffer.push(entries)?;
                fingerprint = fingerprint.and_bytes(&tags.fingerprint.0.to_be_bytes());
            }
        }
        buffer.push(if buffer.is_empty() { b"{}" } else { b"}" })?;
        Ok(Answer { body: Body::Json(buffer.into_bytes()), fingerprint })
    }

    fn all_checks(&self) -> Result<Answer, Problem> {
        let mut buffer = Buffer::default();
        let of_nodes =
            self.nodes().into_iter().map(|(name, (_, is_up))| Check::of_node(name, is_up));
        for check in of_nodes.filter(|check| self.filter.admits_check(check)) {
            buffer.begin_item(b"[")?;
            buffer.push_json(&check)?;
        }
        for name in self.catalog.names() {
            let checks =
                self.other(View::Service(name.into(), Part::Checks), self.filter.clone())?;
            if let [b'[', items @ .., b']'] = checks.bytes()
                && !items.is_empty()
            {
                buffer.begin_item(b"[")?;
                buffer.push(items)?;
            }
        }
        buffer.push(if buffer.is_empty() { b"[]" } else { b"]" })?;
        Ok(buffer.into_answer())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::service::Service;

    #[tokio::test]
    async fn a_change_of_one_service_renders_no_other() {
        let services = ["db", "web"].map(|name| Service::new(name, 80).unwrap());
        let node = services
            .into_iter()
            .fold(bruit::Node::bind("127.0.0.1:0"), bruit::Builder::service)
            .start()
            .await
            .unwrap();
        assert!(node.services().watch("web").next().await.unwrap().is_ok());
        let views = Views::default();
        let render = || {
            let catalog = node.services().catalog().unwrap();
            let answer = |view| {
                views.answer(&Query { view, filter: Filter::default() }, &catalog, "dc1").unwrap()
            };
            let [db, web] = ["db", "web"].map(|name| View::Service(name.into(), Part::Checks));
            [View::AllChecks, View::Services, web, db].map(answer)
        };
        let before = render();
        node.services().register(Service::new("web", 81).unwrap()).await.unwrap();
        let after = render();
        let pairs = || before.iter().zip(&after);
        assert_eq!(
            Vec::from_iter(pairs().map(|(a, b)| a.fingerprint == b.fingerprint)),
            [false, false, false, true]
        );
        assert_eq!(
            Vec::from_iter(pairs().map(|(a, b)| std::ptr::eq(a.bytes(), b.bytes()))),
            [false, false, false, true]
        );
    }
}
