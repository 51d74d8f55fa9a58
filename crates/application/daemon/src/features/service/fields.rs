//! Converts between the fields of a table `[services.ID]` and a registration.

use super::credentials::is_secret_name;
use super::definition::Definition;
use crate::settings::value::{decode_tag, number, parse_duration, same_name, word};
use crate::settings::{Invalid, invalid, misplaced, nearest};
use bruit_api::duration;
use bruit_api::service::{Check, Registration, Secret, parse_tags};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The fields of an instance, in display order. Those from `check_http` to `headers` describe one
/// check.
pub(super) const FIELDS: &[&str] = &[
    "name",
    "verbatim",
    "address",
    "port",
    "weight",
    "warning_weight",
    "tags",
    "meta",
    "check_http",
    "check_grpc",
    "check_tcp",
    "check_ttl",
    "interval",
    "timeout",
    "success_threshold",
    "warning_threshold",
    "failure_threshold",
    "max_output_bytes",
    "tls",
    "tls_skip_verify",
    "tls_server_name",
    "follow_redirects",
    "warn_on_429",
    "method",
    "body",
    "headers",
    "checks",
];
/// The fields of an entry of `checks`.
pub(super) const CHECK_FIELDS: &[&str] = &[
    "id",
    "name",
    "notes",
    "http",
    "grpc",
    "tcp",
    "ttl",
    "interval",
    "timeout",
    "success_threshold",
    "warning_threshold",
    "failure_threshold",
    "max_output_bytes",
    "tls",
    "tls_skip_verify",
    "tls_server_name",
    "follow_redirects",
    "warn_on_429",
    "method",
    "body",
    "headers",
];
/// The fields that occur once for each of their entries.
const REPEATED: [&str; 4] = ["tags", "meta", "headers", "checks"];
/// What listings show in place of a credential.
const HIDDEN: &str = "<hidden>";

/// Returns the name of the service and its registration. Each of `fields` is `field=value`, or
/// `checks=INDEX=field=value`.
pub(super) fn parse(table: &str, fields: &[String]) -> Result<(String, Registration), Invalid> {
    let mut name = None;
    let mut port = None;
    let mut registration = Registration::default();
    let mut tags = Vec::new();
    let mut first = Check::default();
    let mut others: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for_each_field(fields.iter().map(String::as_str), FIELDS, |field, text| {
        match field {
            "name" => name = Some(text.to_owned()),
            "address" => registration.address = Some(text.into()),
            "port" => port = Some(number(&mut [text.to_owned()], "a port between 1 and 65535")?),
            "weight" => {
                registration.weight =
                    Some(number(&mut [text.to_owned()], "a weight between 1 and 65535")?)
            }
            "warning_weight" => {
                registration.warning_weight =
                    Some(number(&mut [text.to_owned()], "a weight between 0 and 65535")?)
            }
            "verbatim" => {
                registration.verbatim = word(text, &[("true", true), ("false", false)])?.1
            }
            // A key from a table may contain `=`, which validation then reports.
            "tags" if text.starts_with('\0') => registration.tags.extend([pair(text)?]),
            "tags" => tags.push(text.to_owned()),
            "meta" => registration.meta.extend([pair(text)?]),
            "checks" => {
                let (index, field) = text.split_once('=').unwrap_or((text, ""));
                others.entry(index.parse().unwrap_or_default()).or_default().push(field);
            }
            _ => set_check_field(&mut first, field.trim_start_matches("check_"), text)?,
        }
        Ok(())
    })?;
    for fields in others.into_values() {
        registration.checks.push(parse_check(fields.into_iter())?);
    }
    let missing = || Invalid {
        message: "`port` is missing".into(),
        help: Some("add a line such as `port = 8080`".into()),
    };
    if registration.verbatim {
        registration.port = port.unwrap_or(0);
        registration.tag_list = tags;
    } else {
        registration.port = port.ok_or_else(missing)?;
        registration.tags.extend(parse_tags(&tags).map_err(invalid)?);
    }
    registration.id = name.is_some().then(|| table.into());
    Ok((name.unwrap_or_else(|| table.into()), registration.with_first_check(first)))
}

/// Returns the tags among `fields` that were given as a list.
pub(super) fn listed_tags(fields: &[String]) -> impl Iterator<Item = &str> {
    let pairs = fields.iter().filter_map(|field| field.split_once('='));
    pairs
        .filter(|(name, text)| same_name(name, "tags") && !text.starts_with('\0'))
        .map(|(_, tag)| tag)
}

/// Returns the check that has these fields, each as `field=value`.
pub(super) fn parse_check<'a>(fields: impl Iterator<Item = &'a str>) -> Result<Check, Invalid> {
    let mut check = Check::default();
    for_each_field(fields, CHECK_FIELDS, |field, text| set_check_field(&mut check, field, text))?;
    Ok(check)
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
    let millis = || parse_duration(&[text.to_owned()]).map(duration::millis).map(Some);
    let count = || number(&mut [text.to_owned()], "a positive integer").map(Some);
    let switch = || word(text, &[("true", true), ("false", false)]).map(|(_, is_on)| is_on);
    match field {
        "id" => check.id = Some(text.into()),
        "name" => check.name = Some(text.into()),
        "notes" => check.notes = Some(text.into()),
        "http" => check.http = Some(real(text)?.0),
        "grpc" => check.grpc = Some(text.into()),
        "tcp" => check.tcp = Some(text.into()),
        "ttl" => check.ttl_ms = millis()?,
        "interval" => check.interval_ms = millis()?,
        "timeout" => check.timeout_ms = millis()?,
        "success_threshold" => check.success_threshold = count()?,
        "failure_threshold" => check.failure_threshold = count()?,
        "warning_threshold" => check.warning_threshold = count()?,
        "max_output_bytes" => {
            check.max_output_bytes = Some(number(&mut [text.to_owned()], "a number of bytes")?)
        }
        "follow_redirects" => check.follow_redirects = switch()?,
        "warn_on_429" => check.warn_on_429 = switch()?,
        "body" => check.body = Some(real(text)?),
        "tls" => check.tls = switch()?,
        "tls_skip_verify" => check.tls_skip_verify = switch()?,
        "tls_server_name" => check.tls_server_name = Some(text.into()),
        "method" => check.method = Some(text.into()),
        _ => {
            let (name, value) = pair(text)?;
            check.headers.insert(name, real(&value)?);
        }
    }
    Ok(())
}

/// Refuses a value that was copied from a listing.
fn real(text: &str) -> Result<Secret, Invalid> {
    if text == HIDDEN
        || text.contains(&format!("://{HIDDEN}@"))
        || text.contains(&format!("={HIDDEN}"))
        || text.ends_with(&format!("?{HIDDEN}"))
    {
        return Err(invalid(format!(
            "a value is `{HIDDEN}`, as `bruit config show` prints it; write the real one"
        )));
    }
    Ok(Secret(text.into()))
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
    let help = match misplaced(field) {
        Some(place) => format!("{place}. Otherwise, {help}"),
        None => help,
    };
    Invalid { message: format!("unknown field `{field}`"), help: Some(help) }
}

/// Returns the fields that were given for an instance, as they appear in the configuration file.
/// Credentials are hidden.
pub(super) fn to_fields(definition: &Definition) -> Value {
    let mut fields =
        serde_json::to_value(&definition.registration).expect("a registration is JSON");
    if fields.as_object_mut().and_then(|fields| fields.remove("id")).is_some() {
        fields["name"] = definition.service.name().into();
    }
    if let Some(list) = fields.as_object_mut().and_then(|fields| fields.remove("tag_list")) {
        fields["tags"] = list;
    }
    for_listing(fields)
}

/// Like [`to_fields`], for a check whose id is the name of its table.
pub(super) fn check_to_fields(check: &Check) -> Value {
    for_listing(serde_json::to_value(Check { id: None, ..check.clone() }).expect("a check is JSON"))
}

fn without_credentials(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let at = rest.split(['/', '?', '#']).next()?.rfind('@')?;
    Some(format!("{scheme}://{HIDDEN}{}", &rest[at..]))
}

fn without_secret_parameters(url: &str) -> Option<String> {
    let (start, query) = url.split_once('?')?;
    let shown = query.split('&').map(|pair| match pair.split_once('=') {
        // Vault's `standbycode=200` and Consul's `passing=true` are no credentials.
        Some((name, value)) if is_secret_name(name) && !is_status(value) => {
            format!("{name}={HIDDEN}")
        }
        _ => pair.to_owned(),
    });
    Some(format!("{start}?{}", Vec::from_iter(shown).join("&")))
}

fn is_status(value: &str) -> bool {
    matches!(value, "true" | "false") || matches!(value.parse(), Ok(100..600))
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
        _ if name == "body" => (name, HIDDEN.into()),
        (_, Value::String(url)) if name.ends_with("http") => {
            let url = without_secret_parameters(&url).unwrap_or(url);
            (name, without_credentials(&url).unwrap_or(url).into())
        }
        (_, Value::Array(checks)) => (name, checks.into_iter().map(for_listing).collect()),
        (_, value) => (name, value),
    };
    Value::Object(fields.into_iter().map(field).collect())
}
