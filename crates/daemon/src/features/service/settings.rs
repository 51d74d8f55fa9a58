//! The `[services.NAME]` tables, and the stale time.

use super::definition::Definition;
use super::table::Definitions;
use crate::settings::Shape::{self, Text};
use crate::settings::value::{decode_tag, number, parse_duration, same_name, word};
use crate::settings::{Fault, Invalid, Setting, Settings, Tables, Values, fault, invalid, nearest};
use bruit::Membership;
use bruit::service::MAX_SERVICES_PER_NODE;
use bruit_api::service::Registration;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("services_stale_for", Text, |s, v| stale_time(v).map(|x| s.edit::<ServiceSettings>().stale_for = x))
        .default("5m").takes("a duration of up to 7 days")
        .help("How long an agent that has lost all its peers at once answers from its last list of services"),
    Setting::new("services", Shape::Tables(&TABLES), add_service)
        .takes("a table for each [service](services.md#in-the-settings), up to 64")
        .reloads(|s, new| s.edit::<ServiceSettings>().configured = new.get::<ServiceSettings>().configured.clone())
        .help("Services that run on this node, and their health checks"),
];

const TABLES: Tables = Tables {
    expected: "a table for each service",
    example: "web",
    fields: &FIELDS,
    field_shape: |field| if same_name(field, "tags") { Shape::Table } else { Shape::Word },
    list: |s| s.get::<ServiceSettings>().configured.iter().map(|(name, service)| (name.clone(), to_fields(service))).collect(),
    is_listed_if_empty: true,
};

/// The fields of a service, in display order.
const FIELDS: [&str; 10] = [
    "port",
    "tags",
    "check_http",
    "check_tcp",
    "check_ttl",
    "interval",
    "timeout",
    "success_threshold",
    "failure_threshold",
    "tls_skip_verify",
];

const MAX_STALE_TIME: Duration = Duration::from_secs(7 * 86_400);

/// The parsed settings of service discovery.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceSettings {
    pub(crate) configured: Definitions,
    pub(crate) stale_for: Duration,
}

fn stale_time(texts: &mut [String]) -> Result<Duration, Invalid> {
    let time = parse_duration(texts)?;
    if time > MAX_STALE_TIME { Err(invalid(format!("`{}` exceeds the limit of 7 days", texts[0]))) } else { Ok(time) }
}

/// Adds a service. `texts` holds its name, followed by its fields as `field=value`, with one `tags=` for each tag.
fn add_service(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let (name, fields) = texts.split_first_mut().ok_or_else(|| invalid("a service must have a name"))?;
    let parsed = registration(fields).and_then(|registration| Definition::new(name, registration).map_err(invalid));
    let definition = parsed.map_err(|why| Invalid { message: format!("service `{name}`: {}", why.message), ..why })?;
    *name = definition.name().into();
    let configured = &mut settings.edit::<ServiceSettings>().configured;
    if configured.insert(name.clone(), Arc::new(definition)).is_some() {
        return Err(invalid(format!("the service `{name}` is defined twice: names are not case-sensitive")));
    }
    if configured.len() > MAX_SERVICES_PER_NODE {
        return Err(invalid(format!("too many services: a node has at most {MAX_SERVICES_PER_NODE}")));
    }
    Ok(())
}

fn registration(fields: &[String]) -> Result<Registration, Invalid> {
    let (mut registration, mut seen) = (Registration::default(), Vec::new());
    for (given, text) in fields.iter().filter_map(|field| field.split_once('=')) {
        let field = FIELDS.into_iter().find(|known| same_name(known, given)).ok_or_else(|| unknown_field(given))?;
        if field != "tags" && seen.contains(&field) {
            return Err(invalid(format!("`{field}` is set twice, with different spellings")));
        }
        seen.push(field);
        set(&mut registration, field, text).map_err(|why| Invalid { message: format!("{field}: {}", why.message), ..why })?;
    }
    if !seen.contains(&"port") {
        return Err(Invalid { message: "`port` is missing".into(), help: Some("add a line such as `port = 8080`".into()) });
    }
    Ok(registration)
}

fn set(registration: &mut Registration, field: &str, text: &str) -> Result<(), Invalid> {
    let millis = || parse_duration(&mut [text.to_owned()]).map(|time| Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)));
    let count = || number(&mut [text.to_owned()], "a positive integer").map(Some);
    match field {
        "port" => registration.port = number(&mut [text.to_owned()], "a port between 1 and 65535")?,
        "check_http" => registration.check_http = Some(text.into()),
        "check_tcp" => registration.check_tcp = Some(text.into()),
        "check_ttl" => registration.check_ttl_ms = millis()?,
        "interval" => registration.interval_ms = millis()?,
        "timeout" => registration.timeout_ms = millis()?,
        "success_threshold" => registration.success_threshold = count()?,
        "failure_threshold" => registration.failure_threshold = count()?,
        "tls_skip_verify" => registration.tls_skip_verify = word(text, &[("true", true), ("false", false)])?.1,
        _ => {
            let (key, value) = decode_tag(text).ok_or_else(|| invalid(format!("`{text}` is not key=value")))?;
            registration.tags.insert(key.into(), value.into());
        }
    }
    Ok(())
}

fn unknown_field(field: &str) -> Invalid {
    let help = match nearest(field, FIELDS.into_iter()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("the fields of a service are {}", FIELDS.join(", ")),
    };
    Invalid { message: format!("unknown field `{field}`"), help: Some(help) }
}

/// Returns the fields that were given for a service, as they appear in the configuration file.
fn to_fields(definition: &Definition) -> Value {
    let Ok(Value::Object(fields)) = serde_json::to_value(&definition.registration) else { unreachable!("a struct") };
    let field = |(name, value): (String, Value)| match name.strip_suffix("_ms").zip(value.as_u64()) {
        Some((name, ms)) => (name.to_owned(), humantime::format_duration(Duration::from_millis(ms)).to_string().into()),
        None => (name, value),
    };
    Value::Object(fields.into_iter().map(field).collect())
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused = settings.membership == Membership::Partial && !settings.get::<ServiceSettings>().configured.is_empty();
    let message = "services require full membership, but membership is `partial`";
    let help = "remove the [services] tables, or set membership to `full`";
    Vec::from_iter(is_refused.then(|| fault(values, "membership", message, help)))
}
