//! The alert rules and the dashboard, compared with what agents report.

mod library;

use crate::debian::{require, run};
use crate::machine::Machine;
use crate::metrics_listener::request;
use crate::repository::{assert_none, root};
use crate::share;
use crate::wait::poll;
use serde_json::{Value, json};
use std::process::Command;
use yaml_rust2::{Yaml, YamlLoader};

/// The labels that Prometheus adds to every sample, the last one only in Kubernetes.
const TARGET_LABELS: [&str; 3] = ["job", "instance", "namespace"];
/// The prefix of the metrics that `bruit kv mirror` serves, and no agent.
const MIRROR_METRICS: &str = "bruit_mirror_";

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect(path)
}

fn alerts() -> Vec<Yaml> {
    let file =
        YamlLoader::load_from_str(&read("contrib/prometheus/alerts.yml")).expect("YAML").remove(0);
    file["groups"].clone().into_iter().flat_map(|group| group["rules"].clone()).collect()
}

/// Returns the dashboard's panels, without its rows.
fn panels() -> Vec<Value> {
    let dashboard: Value =
        serde_json::from_str(&read("contrib/grafana/dashboard.json")).expect("JSON");
    let all = dashboard["panels"].as_array().expect("panels");
    all.iter().filter(|panel| panel["type"] != "row").cloned().collect()
}

/// Returns the expressions of the dashboard's panels.
fn panel_queries() -> Vec<String> {
    panels()
        .iter()
        .flat_map(|panel| panel["targets"].as_array().expect("targets"))
        .map(|target| target["expr"].as_str().expect("an expression").to_owned())
        .collect()
}

/// Returns a matcher as the text of a label. Of several alternatives, the first is the current one.
fn label_of(matcher: &str) -> String {
    let (label, value) = matcher.split_once('"').expect("a quoted value");
    let first = value.split(['|', '"']).next().unwrap_or_default();
    format!("{}=\"{first}\"", label.trim_end_matches(['=', '!', '~']))
}

/// Returns each metric in a PromQL expression, with the texts that one of its samples must contain.
fn selectors(query: &str) -> Vec<(&str, Vec<String>)> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let is_own = |label: &&str| {
        !TARGET_LABELS.contains(&label.split(|c| !is_name(c)).next().unwrap_or_default())
    };
    let groups = query
        .split("by (")
        .skip(1)
        .flat_map(|rest| rest.split(')').next().unwrap_or_default().split(", "));
    let groups: Vec<String> = groups.filter(is_own).map(|label| format!("{label}=\"")).collect();
    let starts = ["bruit_", "process_"].into_iter().flat_map(|prefix| query.match_indices(prefix));
    let selector = |(start, _): (usize, &str)| {
        let (name, rest) = query[start..]
            .split_at(query[start..].find(|c| !is_name(c)).unwrap_or(query.len() - start));
        let matchers = rest
            .strip_prefix('{')
            .and_then(|rest| rest.split('}').next())
            .into_iter()
            .flat_map(|all| all.split(", "));
        (name, matchers.filter(is_own).map(label_of).chain(groups.clone()).collect())
    };
    starts.map(selector).collect()
}

fn is_exported(page: &str, name: &str, labels: &[String]) -> bool {
    page.lines().any(|line| {
        line.split(['{', ' ']).next() == Some(name)
            && labels.iter().all(|label| line.contains(label))
    })
}

/// Starts an agent, and returns its metrics once they contain `awaited`.
fn scrape(machine: &Machine, name: &str, args: &[&str], awaited: &str) -> String {
    let address = share::address();
    let _agent = machine.start(name, &[&["--metrics", &address], args].concat());
    poll(awaited, || request(&address, "GET", "/metrics").1, |page| page.contains(awaited))
}

/// Returns the metrics of two agents that together run every feature.
fn all_metrics() -> String {
    let machine = Machine::new();
    let [settings, certificate, key] =
        ["bruit.toml", "cert.pem", "key.pem"].map(|name| machine.path(name));
    let issued = rcgen::generate_simple_self_signed(["localhost".into()]).expect("a certificate");
    std::fs::write(&certificate, issued.cert.pem()).expect("a file");
    std::fs::write(&key, issued.signing_key.serialize_pem()).expect("a file");
    std::fs::write(&settings, "ring = 'ready'\n[services.web]\nport = 8080\n").expect("a file");
    let (dns, http) = (share::address(), share::address());
    let full = [
        "-c",
        &settings,
        "--dns",
        &dns,
        "--http",
        &http,
        "--tls-cert",
        &certificate,
        "--tls-key",
        &key,
    ];
    scrape(
        &machine,
        "a",
        &[&full[..], &["--key-file", &machine.key("cluster.key")]].concat(),
        "\nbruit_service_instances{",
    ) + &scrape(&machine, "b", &["--membership", "partial"], "\nbruit_ready 1")
}

#[test]
fn agents_export_every_metric_of_the_rules_and_the_dashboard() {
    let page = all_metrics();
    let mut queries = panel_queries();
    queries.extend(
        alerts().iter().map(|alert| alert["expr"].as_str().expect("an expression").to_owned()),
    );
    let selectors: Vec<_> = queries.iter().flat_map(|query| selectors(query)).collect();
    assert!(selectors.len() > 30, "only {} metrics found", selectors.len());
    let missing = selectors.iter().filter(|(name, labels)| {
        !name.starts_with(MIRROR_METRICS) && !is_exported(&page, name, labels)
    });
    assert_none(
        "metrics that no agent exports",
        &missing.map(|selector| format!("{selector:?}")).collect::<Vec<_>>(),
    );
}

#[test]
fn every_panel_has_a_description() {
    let bare = panels().into_iter().filter(|panel| !panel["description"].is_string());
    assert_none(
        "panels without a description",
        &bare.map(|panel| panel["title"].to_string()).collect::<Vec<_>>(),
    );
}

#[test]
fn selectors_include_matchers_and_groups() {
    let found = selectors(r#"sum by (job, to) (bruit_a{job="$job", kind!~"x|y"}) / process_b"#);
    assert_eq!(
        found,
        [
            ("bruit_a", vec!["kind=\"x\"".into(), "to=\"".into()]),
            ("process_b", vec!["to=\"".into()])
        ]
    );
}

#[test]
#[ignore = "needs promtool"]
fn promtool_accepts_the_rules_and_the_queries_of_the_dashboard() {
    require(&[("prometheus", "promtool")]);
    let machine = Machine::new();
    let rule = |query: &String| {
        json!({
            "record": "panel",
            "expr": query.replace("$__rate_interval", "1m"),
        })
    };
    let rules = json!({
        "groups": [{
            "name": "dashboard",
            "rules": panel_queries().iter().map(rule).collect::<Vec<_>>(),
        }],
    });
    let panels = machine.write("panels.yml", rules.to_string());
    for args in [
        ["test", "rules", "alerts.test.yml"],
        ["check", "config", "prometheus.yml"],
        ["check", "rules", &panels],
    ] {
        run(Command::new("promtool").args(args).current_dir(root().join("contrib/prometheus")))
            .unwrap_or_else(|why| panic!("{why}"));
    }
}

#[test]
fn every_alert_has_a_test() {
    let tests = read("contrib/prometheus/alerts.test.yml");
    let names = alerts().into_iter().filter_map(|alert| alert["alert"].clone().into_string());
    assert_none(
        "untested alerts",
        &names.filter(|name| !tests.contains(&format!("alertname: {name}\n"))).collect::<Vec<_>>(),
    );
}
