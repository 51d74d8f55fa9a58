//! Sends a generated sequence of writes to an agent of real Consul and to one of bruit. After each
//! write, it compares what that agent and a second one return.
//!
//! `BRUIT_SEED` selects the sequence, and `BRUIT_TEST_STEPS` its length. The accepted differences
//! are the fields in [`differences`], and [`UNKNOWN_ID`], [`refresh_checks`] and
//! [`combine_checks`].

mod generator;

use super::differences::{self, comparable, is_reason_for_output};
use super::{Api, real};
use crate::machine::{Agent, Machine};
use crate::wait::{Deadline, until};
use generator::Generator;
use serde_json::{Value, json};

const DEFAULT_STEPS: u64 = 100;

/// The routes on which bruit answers 404 for an unknown id, as later releases of Consul do, with
/// the status of Consul 1.7. If the id did exist, the reads that follow differ.
const UNKNOWN_ID: &[(&str, u16)] =
    &[("service/deregister/", 200), ("check/deregister/", 200), ("check/", 500)];

/// Two clusters of two agents. In each pair, Consul comes first.
struct Clusters {
    writers: [Api; 2],
    readers: [Api; 2],
    _processes: [Agent; 4],
    _machine: Machine,
}

impl Clusters {
    fn start() -> Clusters {
        let machine = Machine::new();
        let [writers, readers] = [(); 2].map(|()| [Api::new(), Api::new()]);
        let wait_for = |node: &str| {
            let request = format!("GET /v1/catalog/node/{node}");
            // Consul adds the tagged addresses when the node's agent first updates the catalog.
            let has_it = |api: &Api| api.try_send(&request).is_ok_and(|it| it.body.contains("lan"));
            until(&request, || readers.iter().all(has_it));
        };
        let (server, consul_seed) = real::start(&machine, &readers[0], "n2", &[]);
        let (reader, bruit_seed) = readers[1].start(&machine, "n2", &[]);
        wait_for("n2");
        let data = machine.path("consul");
        let client_args = ["-server=false", "-data-dir", &data, "-join", &consul_seed];
        let (client, _) = real::start(&machine, &writers[0], "n1", &client_args);
        let (writer, _) = writers[1].start(&machine, "n1", &["--join", &bruit_seed]);
        wait_for("n1");
        until("the writers serve keys", || {
            writers.iter().all(|api| api.try_send("GET /v1/kv/a").is_ok_and(|it| it.status == 404))
        });
        let processes = [server, reader, client, writer];
        Clusters { writers, readers, _processes: processes, _machine: machine }
    }

    fn write(&self, request: &str) {
        println!("{request}");
        let [consul, bruit] = self.writers.each_ref().map(|api| api.send(request));
        let is_unknown_id = UNKNOWN_ID.iter().any(|(route, status)| {
            request.starts_with(&format!("PUT /v1/agent/{route}"))
                && [consul.status, bruit.status] == [*status, 404]
        });
        assert!(
            is_unknown_id || comparable(&consul) == comparable(&bruit),
            "{request}\nConsul: {consul:?}\nbruit: {bruit:?}"
        );
    }

    /// Repeats each read until the answers agree, because both clusters replicate in the
    /// background.
    fn compare(&self, apis: &[Api; 2], paths: Vec<String>) {
        let services = self.writers[0].ok("GET /v1/agent/services").json();
        for path in paths {
            let request = format!("GET /v1/{path}");
            let deadline = Deadline::new();
            loop {
                let mut answers = apis.each_ref().map(|api| comparable(&api.send(&request)));
                let [consul, bruit] = &mut answers;
                assert!(consul["status"] != 400 && consul["status"] != 500, "invalid: {request}");
                refresh_checks(consul, &services);
                if path.starts_with("health/service/") {
                    for entry in consul["body"].as_array_mut().expect("a list") {
                        combine_checks(entry, &bruit["body"]);
                    }
                }
                let found = differences::between(&request, &answers).join("\n");
                if found.is_empty() {
                    break;
                }
                let [consul, bruit] = answers;
                deadline.pause(format!("{request}\n{found}\nConsul: {consul}\nbruit: {bruit}"));
            }
        }
    }

    /// Returns all keys of each second agent.
    fn keys(&self) -> [Vec<Value>; 2] {
        self.readers.each_ref().map(|api| {
            api.send("GET /v1/kv/?recurse").json().as_array().cloned().unwrap_or_default()
        })
    }
}

/// Gives each of Consul's checks the current name and tags of its instance, which bruit reports.
/// Consul 1.7 keeps those from the time at which the check was registered.
fn refresh_checks(value: &mut Value, services: &Value) {
    if value.get("CheckID").is_some()
        && let Some(service) = value["ServiceID"].as_str().and_then(|id| services.get(id))
    {
        value["ServiceName"] = service["Service"].clone();
        if value["ServiceTags"].is_array() {
            value["ServiceTags"] = service["Tags"].clone();
        }
    }
    let children = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        _ => Vec::new(),
    };
    for child in children {
        refresh_checks(child, services);
    }
}

/// Replaces the checks of an instance in Consul's `health/service` with their combined result,
/// which is all that bruit gossips. It has the worst status. Unless that is passing, it has the
/// output of any check with this status. The single checks are compared in `agent/checks`.
fn combine_checks(entry: &mut Value, bruit_entries: &Value) {
    let service = &entry["Service"];
    let id = format!("service:{}", service["ID"].as_str().expect("an id"));
    let (mut single, mut checks): (Vec<Value>, Vec<Value>) = items(&entry["Checks"])
        .cloned()
        .partition(|check| check["Type"] == "ttl" && check["ServiceID"] != "");
    for of_node in checks.iter_mut().filter(|check| check["Type"] == "ttl") {
        of_node["Name"] = of_node["CheckID"].clone();
        of_node["Notes"] = "".into();
        if of_node["Status"] == "passing" {
            of_node["Output"] = "".into();
        } else if of_node["Status"] == "critical" {
            single.retain(|check| check["Status"] != "warning");
        }
    }
    let failure = ["critical", "warning"]
        .into_iter()
        .find(|status| single.iter().any(|check| check["Status"] == *status));
    single.retain(|check| check["Status"].as_str() == failure);

    let bruit_output = items(bruit_entries)
        .flat_map(|entry| items(&entry["Checks"]))
        .find(|check| check["CheckID"] == id)
        .map(|check| &check["Output"]);
    let outputs = single.iter().map(|check| &check["Output"]);
    let closest = outputs.max_by_key(|&output| is_reason_for_output([Some(output), bruit_output]));
    checks.push(json!({
        "Node": entry["Node"]["Node"],
        "CheckID": id,
        "Name": format!("Service '{}' check", service["Service"].as_str().expect("a name")),
        "Status": failure.unwrap_or("passing"),
        "Notes": "",
        "Output": closest.and_then(Value::as_str).unwrap_or_default(),
        "ServiceID": service["ID"],
        "ServiceName": service["Service"],
        "ServiceTags": service["Tags"],
        "Type": "",
        "Definition": {},
        "CreateIndex": 0,
        "ModifyIndex": 0,
    }));
    entry["Checks"] = checks.into();
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Indexes cannot be equal, but clients rely on their order and on their fitting an `i32`.
fn assert_indexes_rise(before: &[Value], after: &[Value]) {
    let index = |key: &Value| {
        key["ModifyIndex"].as_i64().and_then(|it| i32::try_from(it).ok()).expect("a small index")
    };
    let highest = before.iter().map(index).max().unwrap_or(0);
    for key in after {
        let same = before.iter().find(|it| it["Key"] == key["Key"] && it["Value"] == key["Value"]);
        let lowest = same.map_or(highest + 1, index);
        assert!(index(key) >= lowest, "the index is below {lowest}: {key}");
    }
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect(name))
}

#[test]
#[ignore = "needs consul"]
fn generated_writes_have_the_same_effects_as_in_consul() {
    let seed = variable("BRUIT_SEED", 1);
    let steps = variable("BRUIT_TEST_STEPS", DEFAULT_STEPS);
    println!(
        "replay: BRUIT_SEED={seed} BRUIT_TEST_STEPS={steps} cargo test --workspace --all-features \
         --test agent -- --ignored consul::differential"
    );
    let mut generator = Generator::new(seed);
    let clusters = Clusters::start();
    for _ in 0..steps {
        let keys = clusters.keys();
        clusters.write(&generator.service_write());
        clusters.write(&generator.key_write());
        clusters.compare(&clusters.writers, generator.local_reads());
        clusters.compare(&clusters.readers, generator.cluster_reads());
        for (before, after) in keys.iter().zip(clusters.keys()) {
            assert_indexes_rise(before, &after);
        }
    }
}
