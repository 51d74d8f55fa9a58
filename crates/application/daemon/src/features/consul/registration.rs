//! Translates Consul's definition of a service into a registration. No check and no field with an
//! effect is dropped silently.

use super::model::{CRITICAL, PASSING, SPELLING, TAGGED_ADDRESS};
use super::unsupported;
use bruit_api::service::{Check, Registration, Secret, parse_tags};
use bruit_http::{Problem, abridge};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// Consul's default, which is longer than the agent's.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
/// Consul removes no instance sooner, and clients rely on that while they start.
const MIN_REMOVAL_MS: u64 = 60_000;

/// The fields of a JSON object that have a value. Clients spell their names in any case, with or
/// without underscores.
pub(super) struct Fields {
    /// By normalised name, each with its name as given.
    values: BTreeMap<String, (String, Value)>,
    subject: &'static str,
}

fn normalised(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Returns whether a value is what Go and Java send for a field that is not set.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}

impl Fields {
    pub(super) fn new(value: Value, subject: &'static str) -> Result<Fields, Problem> {
        let Value::Object(fields) = value else {
            return Err(Problem::bad_request(format!("{subject} must be a JSON object")));
        };
        // The values of metadata may be empty, and a sidecar without options is still a sidecar.
        let is_set = |(name, value): &(String, Value)| match (normalised(name).as_str(), value) {
            ("meta" | "header", Value::Object(_)) => true,
            ("connect", Value::Object(fields)) => {
                fields.values().any(|value| value.is_object() || !is_empty(value))
            }
            _ => !is_empty(value),
        };
        Ok(Fields {
            values: fields
                .into_iter()
                .filter(is_set)
                .map(|field| (normalised(&field.0), field))
                .collect(),
            subject,
        })
    }

    /// Removes a field. The error does not quote its value, which may be a credential.
    pub(super) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Problem> {
        let value = self
            .values
            .remove(&normalised(name))
            .map(|(_, value)| serde_json::from_value(value))
            .transpose();
        value.map_err(|_| {
            Problem::bad_request(format!(
                "{name} of {} has the wrong type, or is out of range",
                self.subject
            ))
        })
    }

    /// Removes a duration: Go's text, or a number of nanoseconds.
    fn take_millis(&mut self, name: &str) -> Result<Option<u64>, Problem> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Given {
            Text(String),
            Nanoseconds(u64),
        }
        let duration = match self.take(name)? {
            Some(Given::Text(text)) => humantime::parse_duration(&text).map_err(|_| {
                Problem::bad_request(format!(
                    "{name} is {:?}, but must be a duration such as 10s",
                    abridge(&text)
                ))
            })?,
            Some(Given::Nanoseconds(count)) => Duration::from_nanos(count),
            None => Duration::ZERO,
        };
        Ok((!duration.is_zero()).then(|| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Drops the fields that have no effect here, and refuses any other that is left.
    fn finish(mut self, ignored: &[&str], supported: &str) -> Result<(), Problem> {
        for name in ignored {
            self.values.remove(&normalised(name));
        }
        let left = self.values.into_values().next();
        left.map_or(Ok(()), |(name, _)| {
            Err(unsupported(format!(
                "{:?} of {} is not supported: {supported}",
                abridge(&name),
                self.subject
            )))
        })
    }
}

/// Returns the id of a check that was given none.
pub(super) fn default_check_id(instance: &str, index: usize, count: usize) -> String {
    if count == 1 {
        format!("service:{instance}")
    } else {
        format!("service:{instance}:{}", index + 1)
    }
}

/// Returns the name of the service and its registration.
pub(super) fn translate(body: Value) -> Result<(String, Registration), Problem> {
    let mut fields = Fields::new(body, "the service")?;
    let name: String =
        fields.take("Name")?.ok_or_else(|| Problem::bad_request("Missing service name"))?;
    let port = fields.take("Port")?;
    let mut tags: Vec<String> = fields.take("Tags")?.unwrap_or_default();
    tags.retain(|tag| !tag.is_empty());
    let weights =
        fields.take("Weights")?.map(|weights| Fields::new(weights, "the weights")).transpose()?;
    let mut registration = Registration {
        id: Some(fields.take("ID")?.unwrap_or_else(|| name.clone())),
        address: fields.take("Address")?,
        weight: weights.map(|mut weights| weights.take("Passing")).transpose()?.flatten(),
        tags: parse_tags(&tags).map_err(|why| Problem::bad_request(abridge(&why)))?,
        meta: fields.take("Meta")?.unwrap_or_default(),
        ..Registration::default()
    };
    if name.contains(|c: char| c.is_ascii_uppercase()) {
        registration.meta.insert(SPELLING.into(), name.clone());
    }
    for (name, address) in
        fields.take::<BTreeMap<String, Value>>("TaggedAddresses")?.unwrap_or_default()
    {
        let mut address = Fields::new(address, "a tagged address")?;
        let port: u16 = address.take("Port")?.unwrap_or_default();
        let host: String = address.take("Address")?.unwrap_or_default();
        registration.meta.insert(format!("{TAGGED_ADDRESS}{name}"), format!("{port} {host}"));
    }
    let checks = fields
        .take("Check")?
        .into_iter()
        .chain(fields.take::<Vec<Value>>("Checks")?.unwrap_or_default());
    for given in checks.filter(|check| !is_empty(check)) {
        registration.checks.push(translate_check(Fields::new(given, "a check")?)?);
    }
    for (field, allowed) in
        [("Namespace", "default"), ("Partition", "default"), ("Kind", "typical")]
    {
        if fields.take::<String>(field)?.is_some_and(|value| value != allowed) {
            return Err(unsupported(format!(
                "{field} is not supported: a cluster has one namespace, and no service mesh"
            )));
        }
    }
    fields.finish(
        &["EnableTagOverride", "Token"],
        "bruit has neither a service mesh nor sockets as addresses",
    )?;
    registration.port =
        port.ok_or_else(|| Problem::bad_request("Missing service port: every instance needs one"))?;
    Ok((name, registration))
}

/// Go takes an address without a host to mean this machine.
fn with_host(address: String) -> String {
    if address.starts_with(':') { format!("localhost{address}") } else { address }
}

fn translate_check(mut fields: Fields) -> Result<Check, Problem> {
    let headers: BTreeMap<String, Vec<String>> = fields.take("Header")?.unwrap_or_default();
    let mut check = Check {
        id: fields.take("CheckID")?.or(fields.take("ID")?),
        http: fields.take("HTTP")?,
        tcp: fields.take("TCP")?.map(with_host),
        remove_after_ms: fields
            .take_millis("DeregisterCriticalServiceAfter")?
            .map(|ms| ms.max(MIN_REMOVAL_MS)),
        ttl_ms: fields.take_millis("TTL")?,
        initially_passing: match fields.take::<String>("Status")?.as_deref() {
            Some(PASSING | "warning") => true,
            Some(CRITICAL) | None => false,
            Some(other) => {
                return Err(Problem::bad_request(format!(
                    "Invalid check status {:?}",
                    abridge(other)
                )));
            }
        },
        ..Check::default()
    };
    // Consul ignores the options that do not suit the kind of check, and clients send them.
    if check.http.is_some() || check.tcp.is_some() {
        check.interval_ms = Some(
            fields
                .take_millis("Interval")?
                .ok_or_else(|| Problem::bad_request("Missing check interval"))?,
        );
        check.timeout_ms = fields.take_millis("Timeout")?.or(Some(DEFAULT_TIMEOUT_MS));
        check.success_threshold = fields.take("SuccessBeforePassing")?.or(Some(1));
        check.failure_threshold = fields.take("FailuresBeforeCritical")?.or(Some(1));
    }
    if check.http.is_some() {
        check.method = fields.take("Method")?;
        check.headers =
            headers.into_iter().map(|(name, values)| (name, Secret(values.join(", ")))).collect();
    }
    if check.is_https() {
        check.tls_skip_verify = fields.take("TLSSkipVerify")?.unwrap_or_default();
        check.tls_server_name = fields.take("TLSServerName")?;
    }
    let unsuited = [
        "Interval",
        "Timeout",
        "SuccessBeforePassing",
        "FailuresBeforeCritical",
        "Method",
        "TLSSkipVerify",
        "TLSServerName",
    ];
    let without_effect =
        ["Name", "Notes", "FailuresBeforeWarning", "DisableRedirects", "OutputMaxSize"];
    fields.finish(
        &[&unsuited[..], &without_effect].concat(),
        "checks are HTTP without a body, TCP or TTL",
    )?;
    Ok(check)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::IntoResponse;
    use serde_json::json;

    #[test]
    fn the_dialects_of_clients_give_the_same_registration() {
        let go = json!({
            "Kind": "",
            "ID": "",
            "Name": "web",
            "Port": 80,
            "Tags": null,
            "Meta": { "a": "" },
            "Connect": { "Native": false },
            "Proxy": { "MeshGateway": {} },
            "Weights": null,
            "Check": {},
            "Checks": [{
                "TCP": "localhost:80",
                "Interval": "1m0s",
                "Timeout": "0s",
                "TLSSkipVerify": true,
                "Method": "GET",
            }],
        });
        let python = json!({
            "name": "web", "port": 80, "meta": { "a": "" }, "enable_tag_override": true,
            "check": { "tcp": "localhost:80", "interval": 60_000_000_000_u64 },
        });
        let expected = json!({
            "port": 80,
            "id": "web",
            "meta": { "a": "" },
            "checks": [{
                "tcp": "localhost:80",
                "interval_ms": 60_000,
                "timeout_ms": 10_000,
                "success_threshold": 1,
                "failure_threshold": 1,
            }],
        });
        for given in [go, python] {
            assert_eq!(json!(translate(given).unwrap().1), expected);
        }
    }

    #[test]
    fn removal_belongs_to_its_check_and_takes_at_least_a_minute() {
        let checks = json!([
            { "TTL": "30s", "DeregisterCriticalServiceAfter": "5s" },
            { "TCP": ":80", "Interval": "1s" },
        ]);
        let (_, registration) =
            translate(json!({ "Name": "web", "Port": 80, "Checks": checks })).unwrap();
        assert_eq!(registration.remove_after_ms, None);
        assert_eq!(
            Vec::from_iter(registration.checks.iter().map(|check| check.remove_after_ms)),
            [Some(60_000), None]
        );
        assert_eq!(registration.checks[1].tcp.as_deref(), Some("localhost:80"));
    }

    #[test]
    fn nothing_with_an_effect_is_dropped() {
        for (mut given, status) in [
            (json!({ "Check": { "Args": ["true"], "Interval": "1s" } }), 501),
            (
                json!({ "Checks": [{ "TTL": "1s" }, { "GRPC": "localhost:1", "Interval": "1s" }] }),
                501,
            ),
            (
                json!({ "Check": { "TCP": "localhost:1", "TCPUseTLS": true, "Interval": "1s" } }),
                501,
            ),
            (json!({ "Connect": { "SidecarService": {} } }), 501),
            (json!({ "Kind": "mesh-gateway" }), 501),
            (json!({ "Tags": ["env=a", "env=b"] }), 400),
            (json!({ "Check": { "TTL": "soon" } }), 400),
            (json!({ "Weights": { "Passing": 70_000 } }), 400),
        ] {
            given["Name"] = "web".into();
            given["Port"] = 80.into();
            assert_eq!(
                translate(given.clone()).unwrap_err().into_response().status(),
                status,
                "{given}"
            );
        }
    }
}
