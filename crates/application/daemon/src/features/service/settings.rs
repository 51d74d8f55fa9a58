//! The `[services.NAME]` tables, and the stale time.

use super::definition::Definition;
use super::fields::{CHECK_FIELDS, FIELDS, parse, to_fields};
use super::table::Definitions;
use crate::settings::Shape::{self, List, Text};
use crate::settings::value::{parse_duration, same_name};
use crate::settings::{Fault, Invalid, Setting, Settings, Tables, Values, fault, invalid};
use bruit::Membership;
use bruit::service::MAX_SERVICES_PER_NODE;
use ipnet::IpNet;
use serde_json::Map;
use std::net::IpAddr;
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
        networks(v).map(|x| s.edit::<ServiceSettings>().check_networks = x)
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
    Setting::new("services", Shape::Tables(&TABLES), add_service)
        .takes("a table for each [instance](services.md#in-the-settings), up to 64")
        .reloads(|s, new| {
            s.edit::<ServiceSettings>().configured = new.get::<ServiceSettings>().configured.clone()
        })
        .compares(|s, new| {
            s.get::<ServiceSettings>().configured == new.get::<ServiceSettings>().configured
        })
        .help("Services that run on this node, and their health checks"),
];

const TABLES: Tables = Tables {
    expected: "a table for each service",
    example: "web",
    fields: &FIELDS,
    field_shape,
    list: |s| {
        s.get::<ServiceSettings>()
            .configured
            .iter()
            .map(|(name, service)| (name.clone(), to_fields(service)))
            .collect()
    },
    is_listed_if_empty: true,
};

/// The entries of a service's field `checks`.
const CHECK_TABLES: Tables = Tables {
    expected: "a list of tables",
    example: "",
    fields: &CHECK_FIELDS,
    field_shape,
    list: |_| Map::new(),
    is_listed_if_empty: false,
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
    pub(crate) stale_for: Duration,
    pub(crate) check_networks: Vec<IpNet>,
}

fn stale_time(texts: &mut [String]) -> Result<Duration, Invalid> {
    let time = parse_duration(texts)?;
    if time > MAX_STALE_TIME {
        Err(invalid(format!("`{}` exceeds the limit of 7 days", texts[0])))
    } else {
        Ok(time)
    }
}

/// Parses networks. A single address is one too.
fn networks(texts: &mut [String]) -> Result<Vec<IpNet>, Invalid> {
    let mut networks = Vec::new();
    for text in texts {
        let network =
            text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
        let help = || Some("give an address and a prefix length, as in 172.17.0.0/16".into());
        let network = network
            .map_err(|_| Invalid { message: format!("`{text}` is not a network"), help: help() })?
            .trunc();
        *text = network.to_string();
        networks.push(network);
    }
    Ok(networks)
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
    let configured = &mut settings.edit::<ServiceSettings>().configured;
    if configured.insert(table.clone(), Arc::new(definition)).is_some() {
        return Err(invalid(format!(
            "the instance `{table}` is defined twice: names are not case-sensitive"
        )));
    }
    if configured.len() > MAX_SERVICES_PER_NODE {
        return Err(invalid(format!(
            "too many service instances: a node has at most {MAX_SERVICES_PER_NODE}"
        )));
    }
    Ok(())
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused = settings.membership == Membership::Partial
        && !settings.get::<ServiceSettings>().configured.is_empty();
    let message = "services require full membership, but membership is `partial`";
    let help = "remove the [services] tables, or set membership to `full`";
    Vec::from_iter(is_refused.then(|| fault(values, "membership", message, help)))
}
