//! Renders the catalog for `/v1/catalog` and `/v1/health`.
//!
//! An answer is cached in the budget for responses until the part of the catalog that it shows
//! changes. One about all services is put together from those about each, so a change of one
//! service does not render the others again.

use super::answer::{Answer, Buffer, Fingerprint};
use super::check::Check;
use super::filter::{Filter, Shape};
use super::model::{self, CatalogEntry, HealthEntry, Node, ServiceEntry};
use bruit::Record;
use bruit::service::{Catalog, Instance, Status};
use bruit_http::{Budget, Problem, Rendered, Room};
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::yield_now;

/// JSON, whose tag is its fingerprint.
type Outcome = Result<Rendered, Problem>;

#[derive(Debug)]
pub(super) enum View {
    Nodes,
    Node(String),
    NodeChecks(String),
    Services,
    AllChecks,
    Service(String, Part),
}

/// A view of one service.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Catalog,
    Health,
    Checks,
    /// Its entries in [`View::Services`], one for each spelling of its name.
    Tags,
}

impl View {
    /// Returns the shape of the entries to which a filter applies.
    pub(super) fn shape(&self) -> Shape {
        match self {
            View::Nodes => Shape::NODE,
            View::Node(_) => Shape::SERVICE,
            View::NodeChecks(_) | View::AllChecks | View::Service(_, Part::Checks) => {
                Shape::COMBINED_CHECK
            }
            View::Services | View::Service(_, Part::Catalog | Part::Tags) => Shape::CATALOG_ENTRY,
            View::Service(_, Part::Health) => Shape::HEALTH_ENTRY,
        }
    }
}

/// Which entries a view lists, and in what order.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) tags: Vec<String>,
    /// The tags that the node must have.
    pub(super) node_meta: Vec<(String, String)>,
    pub(super) is_passing_only: bool,
    /// The status that a check must have.
    pub(super) state: Option<String>,
    /// The node whose entries come first.
    pub(super) near: Option<String>,
    pub(super) filter: Filter,
}

impl Selection {
    fn admits_node(&self, record: &Record) -> bool {
        self.node_meta.iter().all(|(key, value)| record.tags().get(key) == Some(value))
    }

    fn admits(&self, catalog: &Catalog, instance: &Instance) -> bool {
        // The result of a node's check arrives just before the status that it gives the instance.
        let is_passing = || {
            let of_node = catalog.node_checks(instance.node()).iter().map(|check| check.status);
            instance.is_member_up()
                && of_node.chain([instance.status()]).all(|status| status == Status::Passing)
        };
        self.admits_node(instance.member())
            && (!self.is_passing_only || is_passing())
            && (self.tags.is_empty() || self.admits_tags(&instance.definition().tag_list()))
    }

    /// Unlike the native API, Consul tells `a` from `a=`.
    fn admits_tags(&self, own: &[String]) -> bool {
        let own: BTreeSet<String> = own.iter().map(|tag| tag.to_lowercase()).collect();
        self.tags.iter().all(|tag| own.contains(&tag.to_lowercase()))
    }

    fn admits_check(&self, check: &Check<'_>) -> bool {
        self.state.as_ref().is_none_or(|state| state == check.status)
    }

    /// Returns the key under which this selection of a view is cached.
    fn key(&self, view: &View) -> String {
        format!("consul-view {view:?} {self:?}")
    }
}

pub(super) struct Query {
    view: View,
    selection: Selection,
    key: String,
}

impl Query {
    pub(super) fn new(view: View, selection: Selection) -> Query {
        Query { key: selection.key(&view), view, selection }
    }

    /// Returns the service that the query is about, if it is only one.
    pub(super) fn service(&self) -> Option<&str> {
        if let View::Service(name, _) = &self.view { Some(name) } else { None }
    }

    /// Returns a number that changes whenever the answer may.
    pub(super) fn version(&self, catalog: &Catalog) -> u64 {
        match &self.view {
            View::Service(name, _) => catalog.service_version(name),
            _ => catalog.version(),
        }
    }

    pub(super) async fn answer(
        &self,
        budget: &Budget,
        catalog: &Catalog,
        datacenter: &str,
    ) -> Outcome {
        let Query { view, selection, key } = self;
        let render = |room| Renderer { room, catalog, datacenter, selection }.render(view);
        budget.share(key, self.version(catalog), render).await
    }
}

/// A node of the catalog.
#[derive(Clone, Copy)]
struct Host<'a> {
    record: &'a Record,
    is_up: bool,
    /// The reason for the node's maintenance, which its instances carry.
    drain_reason: Option<&'a str>,
}

impl<'a> Host<'a> {
    fn checks(self, catalog: &'a Catalog) -> impl Iterator<Item = Check<'a>> {
        Check::of_node(catalog, self.record.name(), self.is_up, self.drain_reason)
    }
}

struct Renderer<'a> {
    room: Room,
    catalog: &'a Catalog,
    datacenter: &'a str,
    selection: &'a Selection,
}

impl<'a> Renderer<'a> {
    async fn render(self, view: &View) -> Outcome {
        match view {
            View::Nodes => {
                let records = self.hosts().into_values().map(|host| host.record).collect();
                self.nearest_first(records, Record::name, |records| {
                    self.list(records.iter().map(|record| Node::new(record, self.datacenter)))
                })
            }
            View::Node(name) => self.json(&self.host(name).map(|host| {
                let all = self.instances_on(host).map(|one| (one.id(), ServiceEntry::new(one)));
                let services: BTreeMap<_, _> =
                    all.filter(|(_, entry)| self.selection.filter.admits(entry)).collect();
                json!({ "Node": Node::new(host.record, self.datacenter), "Services": services })
            })),
            View::NodeChecks(name) => {
                let mut checks = Vec::from_iter(self.host(name).into_iter().flat_map(|host| {
                    host.checks(self.catalog).chain(
                        self.instances_on(host)
                            .flat_map(|one| Check::of_instance(self.catalog, one)),
                    )
                }));
                checks.sort_by(|a, b| a.id.cmp(&b.id));
                self.list(checks.iter())
            }
            View::Services => self.join(self.json(&json!({}))?, Part::Tags).await,
            View::AllChecks => {
                let of_nodes = self.checks(
                    self.hosts().into_values().flat_map(|host| host.checks(self.catalog)),
                )?;
                self.join(of_nodes, Part::Checks).await
            }
            View::Service(name, part) => self.service(name, *part),
        }
    }

    /// Returns the live and the dead members.
    fn hosts(&self) -> BTreeMap<&'a str, Host<'a>> {
        let host =
            |record: &'a Record, is_up| (record.name(), Host { record, is_up, drain_reason: None });
        let live = self.catalog.members().map(|record| host(record, true));
        let dead = self.catalog.dead_members().map(|record| host(record, false));
        let mut hosts: BTreeMap<_, _> = live.chain(dead).collect();
        for instance in self.catalog.iter() {
            if let reason @ Some(_) = instance.definition().node_drain_reason()
                && let Some(host) = hosts.get_mut(instance.node())
            {
                // The instances disagree while a change arrives, and they have no order.
                host.drain_reason = host.drain_reason.max(reason);
            }
        }
        hosts.retain(|_, host| self.selection.admits_node(host.record));
        hosts
    }

    fn host(&self, name: &str) -> Option<Host<'a>> {
        let hosts = self.hosts();
        let similar = || hosts.values().find(|host| host.record.name().eq_ignore_ascii_case(name));
        hosts.get(name).or_else(similar).copied()
    }

    fn instances_on(&self, host: Host<'a>) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.catalog.iter().filter(move |instance| instance.node() == host.record.name())
    }

    fn service(&self, name: &str, part: Part) -> Outcome {
        let admitted = self
            .catalog
            .instances(name)
            .iter()
            .filter(|one| self.selection.admits(self.catalog, one));
        self.nearest_first(admitted.collect(), Instance::node, |instances| {
            let all = instances.iter().copied();
            match part {
                Part::Catalog => self.list(all.map(|one| CatalogEntry::new(one, self.datacenter))),
                Part::Health => {
                    self.list(all.map(|one| HealthEntry::new(self.catalog, one, self.datacenter)))
                }
                Part::Checks => {
                    self.checks(all.flat_map(|one| Check::of_instance(self.catalog, one)))
                }
                Part::Tags => self.tags(all),
            }
        })
    }

    /// Some clients watch only the list of services, so its index covers everything but the status.
    fn tags(&self, instances: impl Iterator<Item = &'a Instance>) -> Outcome {
        let mut fingerprint = Fingerprint::default();
        let mut tags: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for instance in instances {
            let entry = CatalogEntry::new(instance, self.datacenter);
            if self.selection.filter.admits(&entry) {
                let service = instance.definition();
                fingerprint = fingerprint.and(&model::fingerprint(instance).0);
                tags.entry(model::name(service)).or_default().extend(service.tag_list());
            }
        }
        Ok(Rendered { tag: fingerprint.0.into(), ..self.json(&tags)? })
    }

    /// Adds the items of a part of each service to `first`, which is an array or an object.
    async fn join(&self, first: Rendered, part: Part) -> Outcome {
        let (start, bracket) = first.body.split_at(first.body.len() - 1);
        let mut has_items = start.len() > 1;
        let mut fingerprint = Fingerprint::of(&first.tag);
        let mut buffer = Buffer::default();
        buffer.push(start)?;
        for name in Vec::from_iter(self.catalog.names()) {
            let Rendered { body, tag } = self.cached_service(name, part).await?;
            let items = &body[1..body.len() - 1];
            if !items.is_empty() {
                buffer.push(if has_items { b"," } else { b"" })?;
                buffer.push(items)?;
                self.room.check(buffer.len())?;
                fingerprint = fingerprint.and_bytes(&tag.to_be_bytes());
                has_items = true;
            }
        }
        buffer.push(bracket)?;
        Ok(Rendered {
            body: self.room.hold(buffer.into_bytes().into())?,
            tag: fingerprint.0.into(),
        })
    }

    /// Returns a part from the cache. If it has to be rendered, other tasks run afterwards.
    async fn cached_service(&self, name: &str, part: Part) -> Outcome {
        let key = self.selection.key(&View::Service(name.into(), part));
        let mut is_new = false;
        let outcome = self.room.cached(&key, self.catalog.service_version(name), || {
            is_new = true;
            self.service(name, part)
        });
        if is_new {
            yield_now().await;
        }
        outcome
    }

    /// Renders the items in the order of `near`. That depends on the agent, but the index must not.
    fn nearest_first<T>(
        &self,
        mut items: Vec<&'a T>,
        node: fn(&T) -> &str,
        render: impl Fn(&[&'a T]) -> Outcome,
    ) -> Outcome {
        let Some(near) = &self.selection.near else { return render(&items) };
        let tag = render(&items)?.tag;
        items.sort_by_key(|item| node(item) != near);
        Ok(Rendered { tag, ..render(&items)? })
    }

    fn checks(&self, checks: impl Iterator<Item = Check<'a>>) -> Outcome {
        self.list(checks.filter(|check| self.selection.admits_check(check)))
    }

    /// Renders the entries that the filter admits, one at a time.
    fn list(&self, entries: impl Iterator<Item = impl Serialize>) -> Outcome {
        let mut buffer = Buffer::default();
        for entry in entries.filter(|entry| self.selection.filter.admits(entry)) {
            buffer.begin_item(b"[")?;
            buffer.push_json(&entry)?;
            self.room.check(buffer.len())?;
        }
        buffer.push(if buffer.is_empty() { b"[]" } else { b"]" })?;
        buffer.into_answer().hold(&self.room)
    }

    fn json(&self, value: &impl Serialize) -> Outcome {
        Answer::json(value)?.hold(&self.room)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::service::Service;

    async fn start() -> bruit::Node {
        let services = ["db", "web"].map(|name| Service::new(name, 80).unwrap());
        let node = services
            .into_iter()
            .fold(bruit::Node::bind("127.0.0.1:0"), bruit::Builder::service)
            .start()
            .await
            .unwrap();
        assert!(node.services().watch("web").next().await.unwrap().is_ok());
        node
    }

    #[tokio::test]
    async fn a_change_of_one_service_renders_no_other() {
        let node = start().await;
        let budget = Budget::default();
        let render = async || {
            let catalog = node.services().catalog().unwrap();
            let [db, web] = ["db", "web"].map(|name| View::Service(name.into(), Part::Checks));
            let mut answers = Vec::new();
            for view in [View::AllChecks, View::Services, web, db] {
                let query = Query::new(view, Selection::default());
                answers.push(query.answer(&budget, &catalog, "dc1").await.unwrap());
            }
            answers
        };
        let before = render().await;
        node.services().register(Service::new("web", 81).unwrap()).await.unwrap();
        let after = render().await;
        let pairs = || before.iter().zip(&after);
        assert_eq!(
            Vec::from_iter(pairs().map(|(a, b)| a.tag == b.tag)),
            [false, false, false, true]
        );
        assert_eq!(
            Vec::from_iter(pairs().map(|(a, b)| a.body.as_ptr() == b.body.as_ptr())),
            [false, false, false, true]
        );
    }

    #[tokio::test]
    async fn distinct_queries_cannot_fill_the_budget() {
        let node = start().await;
        let tags = ["x".repeat(8000)];
        let large = Service::new("web", 80).unwrap().with_tag_list(tags).unwrap();
        node.services().register(large).await.unwrap();
        let catalog = node.services().catalog().unwrap();
        let budget = Budget::default();
        let mut sent = 0;
        while sent < budget.stats().limit / 2 {
            let filter =
                Filter::new(&format!("Node != n{sent}"), Shape::CHECK, &|_| false).unwrap();
            let query = Query::new(View::AllChecks, Selection { filter, ..Selection::default() });
            sent += query.answer(&budget, &catalog, "dc1").await.unwrap().body.len();
            let stats = budget.stats();
            assert!((8000..stats.limit / 2).contains(&stats.used), "{stats:?}");
        }
    }
}
