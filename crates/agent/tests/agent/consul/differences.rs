//! Compares a response of Consul with one of bruit. [`KNOWN`] lists all fields that may differ.

use super::Response;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A field's value in Consul and in bruit. `None` means that the field is absent.
type Values<'a> = [Option<&'a Value>; 2];

/// An accepted difference.
struct Known {
    /// The starts of the routes below `/v1/`.
    routes: &'static [&'static str],
    /// The ends of the fields' paths.
    fields: &'static [&'static str],
    accepts: fn(Values) -> bool,
}

const ALL_ROUTES: &[&str] = &[""];

const KNOWN: &[Known] = &[
    // Indexes are opaque.
    Known {
        routes: ALL_ROUTES,
        fields: &[".CreateIndex", ".ModifyIndex"],
        accepts: |values| both(values, Value::is_u64),
    },
    // Consul draws the UUID of a node at random.
    Known {
        routes: &["catalog/", "health/"],
        fields: &[".ID"],
        accepts: |values| both(values, |id| id.as_str().is_some_and(|id| id.len() == 36)),
    },
    // bruit has no servers, network segments or service mesh.
    Known {
        routes: &["catalog/", "health/"],
        fields: &[".consul", "Meta.consul-network-segment", "Proxy", "Connect"],
        accepts: |[_, bruit]| bruit.is_none(),
    },
    // The proxies of the service mesh wait for this hash to change.
    Known {
        routes: &["agent/service/"],
        fields: &[".ContentHash"],
        accepts: |[_, bruit]| bruit.is_none(),
    },
    // On this route alone, Consul leaves these fields of a check at their zero values. bruit
    // renders a check as in `agent/checks`.
    Known {
        routes: &["agent/health/"],
        fields: &[".Type", ".ServiceTags", ".Definition"],
        accepts: |[consul, bruit]| bruit.is_some() && consul.is_some_and(is_zero),
    },
    // Consul's catalog tells omitted metadata from empty metadata, although its agent does not.
    Known {
        routes: &["catalog/", "health/"],
        fields: &[".Meta"],
        accepts: |values| values == [Some(&Value::Null), Some(&json!({}))],
    },
    // Only the combined result of an instance's checks leaves its agent, and that has no type.
    Known {
        routes: &["health/"],
        fields: &[".Type"],
        accepts: |values| values == [Some(&json!("ttl")), Some(&json!(""))],
    },
    // That result has a reason instead of an output.
    Known { routes: &["health/"], fields: &[".Output"], accepts: is_reason_for_output },
];

/// Returns whether bruit's reason is Consul's output, or a default in place of an empty one. It may
/// go on to name the check. The tests begin the text of a `check/update` with `output:`, and that
/// must give a default too.
pub(super) fn is_reason_for_output(values: Values) -> bool {
    let [Some(Value::String(output)), Some(Value::String(reason))] = values else { return false };
    let reason = reason.split_once(", in ").map_or(reason.as_str(), |(start, _)| start);
    let defaults = ["not checked yet", "reported as failing", "reported with a warning"];
    let note = if output.starts_with("output:") { "" } else { output.as_str() };
    reason == note || (note.is_empty() && defaults.contains(&reason))
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_zero),
        Value::String(text) => text.is_empty() || text == "0s",
        other => matches!(other, Value::Null | Value::Bool(false)),
    }
}

fn both(values: Values, predicate: fn(&Value) -> bool) -> bool {
    values.iter().all(|value| value.is_some_and(predicate))
}

/// Returns the status, the headers that clients read, any misspelled ones, and the body.
pub(super) fn comparable(response: &Response) -> Value {
    let header = |name: &str| response.headers.get(name);
    let content_type = if response.body.is_empty() { None } else { header("Content-Type") };
    let misspelled = response.misspelled_headers();
    let body = match serde_json::from_str::<Value>(&response.body) {
        Ok(body) => body,
        // The text of an error is free.
        Err(_) if response.status >= 400 && !response.body.is_empty() => {
            return json!({
                "status": response.status,
                "type": content_type,
                "misspelled": misspelled,
            });
        }
        Err(_) => response.body.as_str().into(),
    };
    json!({
        "status": response.status,
        "type": content_type,
        "has_index": header("X-Consul-Index").is_some(),
        "known_leader": header("X-Consul-Knownleader"),
        "last_contact": header("X-Consul-Lastcontact"),
        "misspelled": misspelled,
        "body": body,
    })
}

/// Describes each difference between two results of [`comparable`] that is not a known one.
pub(super) fn between(request: &str, [consul, bruit]: &[Value; 2]) -> Vec<String> {
    let (_, route) = request.split_once("/v1/").expect("a route");
    compare(route, "", [Some(consul), Some(bruit)])
}

fn compare(route: &str, path: &str, values: Values) -> Vec<String> {
    let applies = |known: &Known| {
        known.routes.iter().any(|start| route.starts_with(start))
            && known.fields.iter().any(|end| path.ends_with(end))
            && (known.accepts)(values)
    };
    if values[0] == values[1] || KNOWN.iter().any(applies) {
        return Vec::new();
    }
    let descend = |name: &str, values: Values| compare(route, &format!("{path}.{name}"), values);
    match values {
        [Some(Value::Object(consul)), Some(Value::Object(bruit))] => {
            let names: BTreeSet<&String> = consul.keys().chain(bruit.keys()).collect();
            names.into_iter().flat_map(|it| descend(it, [consul.get(it), bruit.get(it)])).collect()
        }
        [Some(Value::Array(consul)), Some(Value::Array(bruit))] if consul.len() == bruit.len() => {
            let pairs = ordered(route, consul).into_iter().zip(ordered(route, bruit)).enumerate();
            pairs.flat_map(|(i, (a, b))| descend(&i.to_string(), [Some(a), Some(b)])).collect()
        }
        _ => {
            let [consul, bruit] = values.map(|it| it.map_or("nothing".into(), Value::to_string));
            vec![format!("{path}: Consul has {consul}, bruit has {bruit}")]
        }
    }
}

/// Sorts what Consul returns in no particular order: checks, instances, and the union of a
/// service's tags. Keys and the tags of an instance keep their order.
fn ordered<'a>(route: &str, items: &'a [Value]) -> Vec<&'a Value> {
    let mut items: Vec<&Value> = items.iter().collect();
    if route.starts_with("catalog/services") {
        items.sort_by_key(|&tag| tag.as_str());
    } else {
        let ids = ["/CheckID", "/ServiceID", "/Service/ID"];
        items.sort_by_key(|&item| ids.iter().find_map(|id| item.pointer(id)?.as_str()));
    }
    items
}

#[test]
fn only_known_differences_are_accepted() {
    let count = |consul, bruit| between("GET /v1/health/service/web", &[consul, bruit]).len();
    assert_eq!(count(json!({ "ModifyIndex": 1 }), json!({ "ModifyIndex": 2 })), 0);
    assert_eq!(count(json!({ "ModifyIndex": 1 }), json!({})), 1);
    assert_eq!(count(json!({ "Tags": ["b", "a"] }), json!({ "Tags": ["a", "b"] })), 2);
    assert_eq!(count(json!({ "Tags": ["a", "a"] }), json!({ "Tags": ["a"] })), 1);
    assert_eq!(count(json!({ "ID": "Web" }), json!({ "ID": "web" })), 1);
    assert_eq!(count(json!({}), json!({ "Extra": null })), 1);
}
