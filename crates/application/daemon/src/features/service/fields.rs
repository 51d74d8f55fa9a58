//! Converts between the fields of a table `[services.ID]` and a registration.

use super::definition::Definition;
use crate::settings::value::{decode_tag, number, parse_duration, same_name, word};
use crate::settings::{Invalid, invalid, nearest};
use bruit_api::service::{Check, Registration, Secret, parse_tags};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The fields of an instance, in display order. Those from `check_http` to `headers` describe one
/// check.
pub(super) const FIELDS: [&str; 18] = [
    "name",
    "address",
    "port",
    "weight",
    "tags",
    "meta",
    "check_http",
    "check_tcp",
    "check_ttl",
    "interval",
    "timeout",
    "success_threshold",
    "failure_threshold",
    "tls_skip_verify",
    "tls_server_name",
    "method",
    "headers",
    "checks",
];
/// The fields of an entry of `checks`.
pub(super) const CHECK_FIELDS: [&str; 12] = [
    "id",
    "http",
    "tcp",
    "ttl",
    "interval",
    "timeout",
    "success_threshold",
    "failure_threshold",
    "tls_skip_verify",
    "tls_server_name",
    "method",
    "headers",
];
/// The fields that occur once for each of their entries.
const REPEATED: [&str; 4] = ["tags", "meta", "headers", "checks"];
/// What listings show in place of a header's value.
const HIDDEN: &str = "<hidden>";

/// Returns the name of the service and its registration. Each of `fields` is `field=value`, or
/// `checks=INDEX=field=value`.
pub(super) fn parse(table: &str, fields: &[String]) -> Result<(String, Registration), Invalid> {
    let mut name = None;
    let mut port = None;
    let mut registration = Registration::default();
    let mut tags = Vec::new();
    let mut first = Check::default();
    let mut others: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for_each_field(fields.iter().map(String::as_str), &FIELDS, |field, text| {
        match field {
            "name" => name = Some(text.to_owned()),
            "address" => registration.address = Some(text.into()),
            "port" => port = Some(number(&mut [text.to_owned()], "a port between 1 and 65535")?),
            "weight" => {
                registration.weight =
                    Some(number(&mut [text.to_owned()], "a weight between 1 and 65535")?)
            }
            // A key from a table may contain `=`, which validation then reports.
            "tags" if text.starts_with('\0') => registration.tags.extend([pair(text)?]),
            "tags" => tags.push(text.to_owned()),
            "meta" => registration.meta.extend([pair(text)?]),
            "checks" => {
                let (index, field) = text.split_once('=').unwrap_or((text, ""));
                others.entry(index).or_default().push(field);
            }
            _ => set_check_field(&mut first, field.trim_start_matches("check_"), text)?,
        }
        Ok(())
    })?;
    for fields in others.into_values() {
        let mut check = Check::default();
        for_each_field(fields.into_iter(), &CHECK_FIELDS, |field, text| {
            set_check_field(&mut check, field, text)
        })?;
        registration.checks.push(check);
    }
    let missing = || Invalid {
        message: "`port` is missing".into(),
        help: Some("add a line such as `port = 8080`".into()),
    };
    registration.port = port.ok_or_else(missing)?;
    registration.tags.extend(parse_tags(&tags).map_err(invalid)?);
    registration.id = name.is_some().then(|| table.into());
    Ok((name.unwrap_or_else(|| table.into()), registration.with_first_check(first)))
}

/// Calls `set` with the canonical name and the value of each field.
fn for_each_field<'a>(
    fields: impl Iterator<Item = &'a str>,
    known: &[&'static str],
    mut set: impl FnMut(&'static str, &'a str) -> Result<(), Invalid>,
) -> Result<(), Invalid> {
    let mut seen = Vec::new();
    for (given, text) in fields.filter_map(|field| field.split_once('=')) {
        let field = *known
            .iter()
            .find(|known| same_name(known, given))
            .ok_or_else(|| unknown_field(given, known))?;
        if !REPEATED.contains(&field) && seen.contains(&field) {
            return Err(invalid(format!("`{field}` is set twice, with different spellings")));
        }
        seen.push(field);
        set(field, text)
            .map_err(|why| Invalid { message: format!("{field}: {}", why.message), ..why })?;
    }
    Ok(())
}

/// The error quotes nothing, because the text may be a credential.
fn pair(text: &str) -> Result<(String, String), Invalid> {
    let (key, value) = decode_tag(text)
        .ok_or_else(|| invalid("expected a table, such as { name = \"value\" }"))?;
    Ok((key.into(), value.into()))
}

fn set_check_field(check: &mut Check, field: &str, text: &str) -> Result<(), Invalid> {
    let millis = || {
        parse_duration(&mut [text.to_owned()])
            .map(|time| Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)))
    };
    let count = || number(&mut [text.to_owned()], "a positive integer").map(Some);
    match field {
        "id" => check.id = Some(text.into()),
        "http" => check.http = Some(text.into()),
        "tcp" => check.tcp = Some(text.into()),
        "ttl" => check.ttl_ms = millis()?,
        "interval" => check.interval_ms = millis()?,
        "timeout" => check.timeout_ms = millis()?,
        "success_threshold" => check.success_threshold = count()?,
        "failure_threshold" => check.failure_threshold = count()?,
        "tls_skip_verify" => {
            check.tls_skip_verify = word(text, &[("true", true), ("false", false)])?.1
        }
        "tls_server_name" => check.tls_server_name = Some(text.into()),
        "method" => check.method = Some(text.into()),
        _ => {
            let (name, value) = pair(text)?;
            if value == HIDDEN {
                return Err(invalid(format!(
                    "a value is `{HIDDEN}`, as `bruit config show` prints it; write the real one"
                )));
            }
            check.headers.insert(name, Secret(value));
        }
    }
    Ok(())
}

fn unknown_field(field: &str, known: &[&'static str]) -> Invalid {
    let help = match nearest(field, known.iter().copied()) {
        _ if same_name(field, "id") => {
            "the name of the table is the id: write [services.web-2] with `name = \"web\"`".into()
        }
        _ if same_name(field, "remove_after") => {
            "an instance of the settings stays until it is removed from them".into()
        }
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("the fields are {}", known.join(", ")),
    };
    Invalid { message: format!("unknown field `{field}`"), help: Some(help) }
}

/// Returns the fields that were given for an instance, as they appear in the configuration file.
/// Headers have no values.
pub(super) fn to_fields(definition: &Definition) -> Value {
    let mut fields =
        serde_json::to_value(&definition.registration).expect("a registration is JSON");
    if fields.as_object_mut().and_then(|fields| fields.remove("id")).is_some() {
        fields["name"] = definition.service.name().into();
    }
    for_listing(fields)
}

fn for_listing(table: Value) -> Value {
    let Value::Object(fields) = table else { return table };
    let field = |(name, value): (String, Value)| match (
        name.strip_suffix("_ms").zip(value.as_u64()),
        value,
    ) {
        (Some((name, ms)), _) => (
            name.to_owned(),
            humantime::format_duration(Duration::from_millis(ms)).to_string().into(),
        ),
        (_, Value::Object(headers)) if name == "headers" => {
            (name, headers.into_iter().map(|(name, _)| (name, HIDDEN)).collect())
        }
        (_, Value::Array(checks)) => (name, checks.into_iter().map(for_listing).collect()),
        (_, value) => (name, value),
    };
    Value::Object(fields.into_iter().map(field).collect())
}
