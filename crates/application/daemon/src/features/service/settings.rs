//! The `[services.ID]` and `[checks.ID]` tables, and the stale time.

use super::check::{Check, GRPC_QUERY, MAX_CHECKS};
use super::definition::Definition;
use super::fields::{
    CHECK_FIELDS, FIELDS, check_to_fields, listed_tags, parse, parse_check, to_fields,
};
use super::table::Definitions;
use crate::settings::Shape::{self, List, Text};
use crate::settings::value::{parse_duration, same_name};
use crate::settings::{Fault, Invalid, Setting, Settings, Tables, Values, fault, invalid, read};
use bruit::Membership;
use bruit::service::{MAX_SERVICES_PER_NODE, check_capacity};
use ipnet::IpNet;
use serde_json::Map;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("services_stale_for", Text, |s, v| {
        stale_time(v).map(|x| s.edit::<ServiceSettings>().stale_for = x)
    })
    .default("5m")
    .takes("a duration of up to 7 days")
    .help(
        "How long an agent that has lost all its peers at once answers from its last list of \
         services",
    ),
    Setting::new("check_networks", List, |s, v| {
        read::networks(v).map(|x| s.edit::<ServiceSettings>().check_networks = x)
    })
    .flag("--check-network", "ADDR/BITS")
    .takes("any number of networks, such as `172.17.0.0/16`")
    .reloads(|s, new| {
        s.edit::<ServiceSettings>().check_networks =
            new.get::<ServiceSettings>().check_networks.clone()
    })
    .help(
        "Network that the checks of registered instances may reach besides this node, such as a \
         container bridge",
    ),
    Setting::new("services_dir", Text, |s, v| {
        read::path(v, "a directory").map(|x| s.edit::<ServiceSettings>().directory = Some(x))
    })
    .flag("--services-dir", "DIR")
    .takes("a path")
    .reloads(|s, new| {
        s.edit::<ServiceSettings>().directory = new.get::<ServiceSettings>().directory.clone();
        s.edit::<ServiceSettings>().inline = Arc::clone(&new.get::<ServiceSettings>().inline);
    })
    .help("Directory of further services and checks, as TOML files or as Consul's JSON files"),
    Setting::new("services", Shape::Tables(&TABLES), add_service)
        .takes("a table for each [instance](../services.md#in-the-settings), up to 200")
        .reloads(|s, new| {
            s.edit::<ServiceSettings>().configured = new.get::<ServiceSettings>().configured.clone()
        })
        .compares(|s, new| {
            s.get::<ServiceSettings>().configured == new.get::<ServiceSettings>().configured
        })
        .help("Services that run on this node, and their health checks"),
    Setting::new("checks", Shape::Tables(&NODE_CHECK_TABLES), |s, v| add_node_check(s, v))
        .takes("a table for each [check](../checks.md#checks-of-the-node), up to 32")
        .reloads(|s, new| {
            s.edit::<ServiceSettings>().node_checks =
                new.get::<ServiceSettings>().node_checks.clone()
        })
        .compares(|s, new| {
            s.get::<ServiceSettings>().node_checks == new.get::<ServiceSettings>().node_checks
        })
        .help("Health checks that apply to all services of this node"),
];

const TABLES: Tables = Tables {
    expected: "a table for each service",
    example: "web",
    fields: FIELDS,
    field_shape,
    list: |s| {
        s.get::<ServiceSettings>()
            .inline
            .0
            .iter()
            .map(|(name, service)| (name.clone(), to_fields(service)))
            .collect()
    },
    is_listed_if_empty: true,
    max: MAX_SERVICES_PER_NODE,
};

/// The entries of a service's field `checks`.
const CHECK_TABLES: Tables = Tables {
    expected: "a list of tables",
    example: "",
    fields: CHECK_FIELDS,
    field_shape,
    list: |_| Map::new(),
    is_listed_if_empty: false,
    max: MAX_CHECKS,
};

const NODE_CHECK_TABLES: Tables = Tables {
    expected: "a table for each check",
    example: "disk",
    list: |s| {
        let settings = s.get::<ServiceSettings>();
        settings
            .inline
            .1
            .iter()
            .map(|(id, check)| (id.clone(), check_to_fields(&check.given)))
            .collect()
    },
    ..CHECK_TABLES
};

fn field_shape(field: &str) -> Shape {
    if same_name(field, "checks") {
        Shape::Tables(&CHECK_TABLES)
    } else if ["tags", "meta", "headers"].iter().any(|table| same_name(field, table)) {
        Shape::Table
    } else {
        Shape::Word
    }
}

const MAX_STALE_TIME: Duration = Duration::from_secs(7 * 86_400);

/// The parsed settings of service discovery.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceSettings {
    pub(crate) configured: Definitions,
    pub(crate) node_checks: BTreeMap<String, Check>,
    pub(super) directory: Option<PathBuf>,
    /// The instances and checks without those of the directory, which a listing must not repeat.
    pub(super) inline: Arc<(Definitions, BTreeMap<String, Check>)>,
    /// The ids of instances, each with a tag that is not published as it was written.
    altered_tags: Vec<(String, String)>,
    pub(crate) stale_for: Duration,
    pub(crate) check_networks: Vec<IpNet>,
}

impl ServiceSettings {
    pub(super) fn add_instance(&mut self, definition: Definition) -> Result<(), String> {
        let id = definition.id().to_owned();
        match self.configured.insert(id.clone(), Arc::new(definition)) {
            Some(_) => Err(format!(
                "the instance `{id}` is defined twice: give one another id; names are not case-sensitive"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn add_node_check(&mut self, id: &str, check: Check) -> Result<(), String> {
        if self.node_checks.insert(id.into(), check).is_some() {
            return Err(format!("the check `{id}` is defined twice"));
        }
        if self.node_checks.len() > MAX_CHECKS {
            return Err(format!("too many checks: a node has at most {MAX_CHECKS}"));
        }
        Ok(())
    }

    /// Returns whether the settings define neither an instance nor a check.
    pub(super) fn is_empty(&self) -> bool {
        self.configured.is_empty() && self.node_checks.is_empty()
    }
}

fn stale_time(texts: &[String]) -> Result<Duration, Invalid> {
    let time = parse_duration(texts)?;
    if time > MAX_STALE_TIME {
        Err(invalid(format!("`{}` exceeds the limit of 7 days", texts[0])))
    } else {
        Ok(time)
    }
}

/// Adds an instance. `texts` holds the name of its table, followed by its fields.
fn add_service(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let (table, fields) =
        texts.split_first_mut().ok_or_else(|| invalid("a service must have a name"))?;
    let parsed = parse(table, fields)
        .and_then(|(name, registration)| Definition::new(&name, registration).map_err(invalid));
    let definition = parsed
        .map_err(|why| Invalid { message: format!("service `{table}`: {}", why.message), ..why })?;
    *table = definition.id().into();
    let own = settings.edit::<ServiceSettings>();
    let published = definition.service.tag_list();
    let altered = listed_tags(fields).filter(|tag| !published.iter().any(|other| other == tag));
    own.altered_tags.extend(altered.map(|tag| (table.clone(), tag.to_owned())));
    own.add_instance(definition).map_err(invalid)
}

/// Adds a check of the node. `texts` holds its id, followed by its fields.
fn add_node_check(settings: &mut Settings, texts: &[String]) -> Result<(), Invalid> {
    let (id, fields) = texts.split_first().ok_or_else(|| invalid("a check must have an id"))?;
    let check = parse_check(fields.iter().map(String::as_str))
        .and_then(|given| Check::with_id(id, given).map_err(invalid))
        .map_err(|why| Invalid { message: format!("check `{id}`: {}", why.message), ..why })?;
    settings.edit::<ServiceSettings>().add_node_check(id, check).map_err(invalid)
}

pub(super) fn warnings(settings: &Settings, values: &Values) -> Vec<Fault> {
    let warning = |(id, tag): &(String, String)| {
        let message = format!("service `{id}`: the tag {tag:?} is not published as it is written");
        fault(values, "services", message, "add `verbatim = true` to the service")
    };
    let removal = |id: &String| {
        let message = format!(
            "service `{id}`: once deregister_critical_service_after has removed it, it stays away \
             until a reload or a restart, even if it recovers"
        );
        fault(values, "services_dir", message, "delete the field to keep the instance listed")
    };
    let own = settings.get::<ServiceSettings>();
    let removable = own.configured.iter().filter_map(|(id, definition)| {
        definition.checks.iter().any(|check| check.remove_after.is_some()).then_some(id)
    });
    own.altered_tags.iter().map(warning).chain(removable.map(removal)).collect()
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let own = settings.get::<ServiceSettings>();
    let mut faults = Vec::new();
    if settings.membership == Membership::Partial && !own.is_empty() {
        let message = "services require full membership, but membership is `partial`";
        let help = "remove the [services] and [checks] tables, or set membership to `full`";
        faults.push(fault(values, "membership", message, help));
    }
    let listed =
        own.configured.iter().flat_map(|(id, one)| one.checks.iter().map(move |it| (id, it)));
    for (id, _) in listed.chain(&own.node_checks).filter(|(_, check)| check.has_grpc_query()) {
        let help = "write host:port or host:port/service";
        faults.push(fault(values, "services", format!("`{id}`: {GRPC_QUERY}"), help));
    }
    if let Err(error) = check_capacity(own.configured.values().map(|one| &one.service)) {
        faults.push(fault(values, "services", error.to_string(), "remove some from the file"));
    }
    faults
}
