//! Translates Consul's definitions of services and checks. No check and no field with an effect is
//! dropped silently.

use super::fields::{Fields, is_empty};
use super::{
    SPELLING, TAG_OVERRIDE, TAGGED_ADDRESS, default_name, is_reserved, is_reserved_id,
    parse_status, unsupported,
};
use bruit_api::check::CheckStatus;
use bruit_api::service::{Check, Registration, Secret};
use bruit_http::{Problem, abridge};
use serde_json::Value;
use std::collections::BTreeMap;

/// Consul's default, which is longer than the agent's.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
/// Consul removes no instance sooner, and clients rely on that while they start.
const MIN_REMOVAL_MS: u64 = 60_000;
/// What Consul sends unless a check has these headers. Servers keep its checks out of their logs by
/// the first.
const DEFAULT_HEADERS: [(&str, &str); 2] =
    [("User-Agent", "Consul Health Check"), ("Accept", "text/plain, text/*, */*")];
/// The options that Consul ignores where they do not suit a check. Clients send them anyway.
const CHECK_OPTIONS: &[&str] = &[
    "Body",
    "DisableRedirects",
    "FailuresBeforeCritical",
    "FailuresBeforeWarning",
    "GRPCUseTLS",
    "H2PingUseTLS",
    "Header",
    "Interval",
    "Method",
    "ServiceID",
    "Shell",
    "SuccessBeforePassing",
    "TCPUseTLS",
    "TLSServerName",
    "TLSSkipVerify",
    "Timeout",
    "Token",
];

/// Returns the name of the service and its registration.
pub(crate) fn translate(body: Value) -> Result<(String, Registration), Problem> {
    let mut fields = Fields::new(body, "the service")?;
    let name: String =
        fields.take("Name")?.ok_or_else(|| Problem::bad_request("Missing service name"))?;
    let mut registration = Registration {
        verbatim: true,
        id: Some(fields.take("ID")?.unwrap_or_else(|| name.clone())),
        address: fields.take("Address")?,
        port: fields.take("Port")?.unwrap_or_default(),
        tag_list: fields.take_strings("Tags")?,
        meta: take_meta(&mut fields, &name)?,
        ..Registration::default()
    };
    if let Some(any @ ("0.0.0.0" | "::" | "[::]")) = registration.address.as_deref() {
        return Err(Problem::bad_request(format!(
            "Invalid service address {any}: give one that clients can reach, or none for the node's"
        )));
    }
    if let Some(weights) = fields.take("Weights")? {
        let mut weights = Fields::new(weights, "the weights")?;
        registration.weight = weights.take("Passing")?;
        registration.warning_weight = Some(weights.take("Warning")?.unwrap_or_default());
    }
    let checks = fields
        .take("Check")?
        .into_iter()
        .chain(fields.take::<Vec<Value>>("Checks")?.unwrap_or_default());
    for given in checks.filter(|check| !is_empty(check)) {
        let mut check = translate_check(Fields::new(given, "a check")?)?;
        check.id.as_deref().map_or(Ok(()), refuse_reserved)?;
        check.name.get_or_insert_with(|| default_name(&name));
        registration.checks.push(check);
    }
    refuse_placement(&mut fields)?;
    fields.finish(&["Token"], "it is unknown, or needs a service mesh or a Unix socket")?;
    Ok((name, registration))
}

/// Removes the metadata, and the fields that are stored among them.
fn take_meta(fields: &mut Fields, name: &str) -> Result<BTreeMap<String, String>, Problem> {
    let mut meta: BTreeMap<String, String> = fields.take_strings("Meta")?;
    if let Some((key, _)) = meta.iter().find(|(key, value)| is_reserved(key, value)) {
        return Err(Problem::bad_request(format!(
            "Invalid Service Meta: the key {:?} is reserved",
            abridge(key)
        )));
    }
    if name.contains(|c: char| c.is_ascii_uppercase()) {
        meta.insert(SPELLING.into(), name.into());
    }
    if fields.take::<Value>("EnableTagOverride")?.is_some() {
        meta.insert(TAG_OVERRIDE.into(), "true".into());
    }
    let addresses: BTreeMap<String, Value> = fields.take("TaggedAddresses")?.unwrap_or_default();
    for (tag, address) in addresses.into_iter().filter(|(_, address)| !address.is_null()) {
        let mut address = Fields::new(address, "a tagged address")?;
        let port: u16 = address.take("Port")?.unwrap_or_default();
        let host: String = address.take("Address")?.unwrap_or_default();
        meta.insert(format!("{TAGGED_ADDRESS}{tag}"), format!("{port} {host}"));
    }
    Ok(meta)
}

/// Refuses a place in another namespace or in a service mesh.
fn refuse_placement(fields: &mut Fields) -> Result<(), Problem> {
    for (field, allowed) in
        [("Namespace", "default"), ("Partition", "default"), ("Kind", "typical")]
    {
        if fields.take::<String>(field)?.is_some_and(|value| value != allowed) {
            return Err(unsupported(format!(
                "{field} is not supported: a cluster has one namespace, and no service mesh"
            )));
        }
    }
    Ok(())
}

/// A check that is registered on its own.
pub(crate) struct SeparateCheck {
    pub(crate) id: String,
    /// The id of its instance. A check without one is about the whole node.
    pub(crate) instance: Option<String>,
    pub(crate) check: Check,
}

impl SeparateCheck {
    pub(crate) fn translate(body: Value) -> Result<SeparateCheck, Problem> {
        let mut fields = Fields::new(body, "the check")?;
        let id: Option<String> = fields.take("ID")?;
        let instance: Option<String> = fields.take("ServiceID")?;
        refuse_placement(&mut fields)?;
        let mut check = translate_check(fields)?;
        let name = check.name.clone().ok_or_else(|| Problem::bad_request("Missing check name"))?;
        let id = id.or(check.id.take()).unwrap_or(name);
        refuse_reserved(&id)?;
        if instance.is_none() {
            check.remove_after_ms = None;
        }
        Ok(SeparateCheck { id, instance, check })
    }
}

/// Refuses the ids of the checks that stand for liveness and maintenance.
fn refuse_reserved(id: &str) -> Result<(), Problem> {
    if is_reserved_id(id) {
        let detail = format!("the check ID {:?} is reserved: choose another", abridge(id));
        return Err(Problem::bad_request(detail));
    }
    Ok(())
}

/// Go takes an address or a URL without a host to mean this machine.
fn with_host(mut target: String) -> String {
    let host = target.find("://").map_or(0, |scheme| scheme + "://".len());
    if target[host..].starts_with(':') {
        target.insert_str(host, "localhost");
    }
    target
}

fn translate_check(mut fields: Fields) -> Result<Check, Problem> {
    let status = fields.take::<String>("Status")?.as_deref().map(parse_status).transpose()?;
    let mut check = Check {
        id: fields.take("CheckID")?.or(fields.take("ID")?),
        movable: true,
        name: fields.take("Name")?,
        notes: fields.take("Notes")?,
        http: fields.take("HTTP")?.map(with_host),
        tcp: fields.take("TCP")?.map(with_host),
        grpc: fields.take("GRPC")?.map(with_host),
        ttl_ms: fields.take_millis("TTL")?,
        remove_after_ms: fields
            .take_millis("DeregisterCriticalServiceAfter")?
            .map(|ms| ms.max(MIN_REMOVAL_MS)),
        initially_passing: status == Some(CheckStatus::Passing),
        initially_warning: status == Some(CheckStatus::Warning),
        max_output_bytes: fields.take("OutputMaxSize")?,
        ..Check::default()
    };
    if check.is_probe() {
        take_schedule(&mut fields, &mut check)?;
        take_request(&mut fields, &mut check)?;
    }
    fields.finish(
        CHECK_OPTIONS,
        "checks are HTTP, TCP, gRPC or TTL; for a script, use a TTL and `bruit service check`",
    )?;
    Ok(check)
}

/// Removes the options that set when a probe runs, and when its results count.
fn take_schedule(fields: &mut Fields, check: &mut Check) -> Result<(), Problem> {
    let interval = fields.take_millis("Interval")?;
    let successes = fields.take("SuccessBeforePassing")?.unwrap_or(1);
    let failures = fields.take("FailuresBeforeCritical")?.unwrap_or(1);
    check.interval_ms =
        Some(interval.ok_or_else(|| Problem::bad_request("Missing check interval"))?);
    check.timeout_ms = fields.take_millis("Timeout")?.or(Some(DEFAULT_TIMEOUT_MS));
    check.success_threshold = Some(successes);
    check.first_success_threshold = (successes > 1).then_some(successes);
    check.failure_threshold = Some(failures);
    // After more failures, the check is critical already.
    check.warning_threshold =
        fields.take::<u32>("FailuresBeforeWarning")?.filter(|count| *count < failures);
    Ok(())
}

/// Removes the options that set what a probe sends.
fn take_request(fields: &mut Fields, check: &mut Check) -> Result<(), Problem> {
    if check.http.is_some() {
        take_headers(fields, check)?;
        check.method = fields.take("Method")?;
        check.verbatim_method = check.method.is_some();
        check.body = fields.take("Body")?;
        check.follow_redirects = fields.take("DisableRedirects")? != Some(true);
        check.warn_on_429 = true;
    } else {
        let option = if check.grpc.is_some() { "GRPCUseTLS" } else { "TCPUseTLS" };
        check.tls = fields.take(option)?.unwrap_or_default();
    }
    if check.uses_tls() {
        check.tls_skip_verify = fields.take("TLSSkipVerify")?.unwrap_or_default();
        check.tls_server_name = fields.take("TLSServerName")?;
    }
    Ok(())
}

fn take_headers(fields: &mut Fields, check: &mut Check) -> Result<(), Problem> {
    let mut headers: BTreeMap<String, Vec<Secret>> = fields.take("Header")?.unwrap_or_default();
    headers.retain(|_, values| !values.is_empty());
    for (name, value) in DEFAULT_HEADERS {
        if !headers.keys().any(|given| given.eq_ignore_ascii_case(name)) {
            check.headers.insert(name.into(), Secret(value.into()));
        }
    }
    for (name, mut values) in headers {
        // Go sends only the first value of these.
        let is_single = ["Host", "User-Agent"].iter().any(|it| name.eq_ignore_ascii_case(it));
        if is_single || values.len() == 1 {
            check.headers.insert(name, values.remove(0));
        } else {
            check.repeated_headers.insert(name, values);
        }
    }
    Ok(())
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
            "name": "web", "port": 80, "meta": { "a": null }, "enable_tag_override": false,
            "check": { "tcp": "localhost:80", "interval": 6e10 },
        });
        let expected = json!({
            "port": 80,
            "id": "web",
            "verbatim": true,
            "meta": { "a": "" },
            "checks": [{
                "tcp": "localhost:80",
                "name": "Service 'web' check",
                "movable": true,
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
    fn each_kind_of_check_takes_only_its_own_options() {
        let check = |kind: &str, target: &str| {
            let given = json!({
                "Name": "a", kind: target, "Interval": "1.5s", "Body": "b", "Shell": "sh",
                "GRPCUseTLS": true, "TLSSkipVerify": true,
            });
            SeparateCheck::translate(given).unwrap().check
        };
        let http = check("HTTP", "http://:9000/a");
        assert_eq!(http.http.as_deref(), Some("http://localhost:9000/a"));
        assert_eq!(http.interval_ms, Some(1500));
        assert!(http.body.is_some() && http.follow_redirects && http.warn_on_429 && !http.tls);
        // A redirect may lead to https.
        assert!(http.tls_skip_verify);
        let grpc = check("GRPC", ":9000/a");
        assert!(grpc.tls && grpc.tls_skip_verify && grpc.body.is_none());
        let tcp = check("TCP", ":9000");
        assert!(!tcp.tls && !tcp.tls_skip_verify);
    }

    #[test]
    fn nothing_with_an_effect_is_dropped() {
        for (mut given, status) in [
            (json!({ "Check": { "Args": ["true"], "Interval": "1s" } }), 501),
            (json!({ "Checks": [{ "TTL": "1s" }, { "UDP": ":1", "Interval": "1s" }] }), 501),
            (json!({ "Check": { "AliasService": "db" } }), 501),
            (json!({ "Connect": { "SidecarService": {} } }), 501),
            (json!({ "Kind": "mesh-gateway" }), 501),
            (json!({ "Address": "0.0.0.0" }), 400),
            (json!({ "Meta": { "consul.name": "Web" } }), 400),
            (json!({ "Meta": { "address.wan": "80 host" } }), 400),
            (json!({ "Check": { "TTL": "soon" } }), 400),
            (json!({ "Check": { "TTL": "1s", "CheckID": "serfHealth" } }), 400),
            (json!({ "Check": { "TTL": "1s", "CheckID": "_node_maintenance" } }), 400),
            (json!({ "Check": { "TTL": "1s", "CheckID": "_service_maintenance:a" } }), 400),
            (json!({ "Check": { "TTL": -1 } }), 400),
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
