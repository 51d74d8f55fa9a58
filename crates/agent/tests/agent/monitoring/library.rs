//! The alert rules and the dashboard, applied to the metrics of library nodes in staged incidents.

use super::{alerts, is_exported, panel_queries, read, selectors};
use crate::debian::{require, run};
use crate::machine::Machine;
use crate::repository::{assert_none, root};
use bruit::ring::{OnCrash, RingStatus};
use bruit::service::{Service, Status};
use bruit::testkit::{KeyRotation, Network, simulate};
use bruit::{AggregateConfig, Builder, CoreConfig, KeyRing, Membership, Node, kv, ring};
use bruit_api::health::HealthCheck;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;
use tokio::time::sleep;

/// The prefixes of the metrics that describe the agent's process, servers and service checks.
const AGENT_METRICS: [&str; 6] = [
    "process_",
    "bruit_dns_",
    "bruit_http_",
    "bruit_tls_",
    "bruit_service_checks_",
    "bruit_services_lost",
];
const AGENT_CHECKS: [HealthCheck; 3] =
    [HealthCheck::Certificate, HealthCheck::Clock, HealthCheck::Upstream];
const AGENT_ALERTS: [&str; 4] =
    ["BruitReloadFailed", "BruitServiceVanished", "BruitDnsFailing", "BruitCertificateExpiring"];
/// How long the last scrape of an incident is repeated. It exceeds the `for` of every rule.
const HOLD_MINUTES: usize = 70;

fn bare(node: Builder) -> Builder {
    node
}

fn partial(node: Builder) -> Builder {
    node.membership(Membership::Partial)
}

fn store(node: Builder) -> Builder {
    node.kv(kv::Config { max: 1 << 20, ..kv::Config::default() })
}

fn owner(node: Builder) -> Builder {
    node.ring(ring::Config::default()).ring_status(RingStatus::Ready)
}

fn rotating(node: Builder) -> Builder {
    node.data_dir("data").key_rotation()
}

fn complete(node: Builder) -> Builder {
    let node = rotating(owner(store(node))).enable_counters();
    node.aggregate(AggregateConfig::default()).service(web())
}

fn web() -> Service {
    Service::new("web", 80).unwrap()
}

fn key(digit: &str) -> KeyRing {
    KeyRing::read(digit.repeat(64).into_bytes()).unwrap()
}

/// The nodes of one scrape job, and the samples of each of its series.
struct Job {
    network: Network,
    nodes: BTreeMap<String, Node>,
    scrapes: Vec<BTreeMap<String, String>>,
}

impl Job {
    fn stage(incident: impl AsyncFnOnce(&mut Job)) -> Vec<BTreeMap<String, String>> {
        simulate(1, async |network| {
            let mut job = Job { network, nodes: BTreeMap::new(), scrapes: Vec::new() };
            incident(&mut job).await;
            job.scrapes
        })
    }

    async fn start(&mut self, name: &str, configure: fn(Builder) -> Builder) {
        let node = configure(Node::bind("0.0.0.0:7946").name(name).seeds(["a"]).keys(key("1")));
        let node = self.network.host(name).run(node.start()).await.unwrap();
        self.nodes.insert(name.into(), node);
        sleep(Duration::from_secs(6)).await;
    }

    async fn scrape_after(&mut self, seconds: u64) {
        sleep(Duration::from_secs(seconds)).await;
        let mut samples = BTreeMap::new();
        for (instance, node) in &self.nodes {
            let page = node.metrics().await.map_or("up 0".into(), |page| page + "up 1");
            for line in page.lines().filter(|line| !line.starts_with('#')) {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let series = format!("{name}{{job=\"bruit\",instance=\"{instance}\",{labels}");
                assert_eq!(samples.insert(series, value.to_owned()), None, "repeated: {line}");
            }
        }
        self.scrapes.push(samples);
    }
}

async fn mixed_features(job: &mut Job) {
    job.start("a", complete).await;
    job.start("b", bare).await;
    job.start("c", store).await;
    job.start("d", owner).await;
    job.start("e", |node| node.service(web())).await;
    job.start("f", |node| node.aggregate(AggregateConfig::default())).await;
    job.scrape_after(0).await;
    job.nodes["a"].kv().put("key", "value").await.unwrap();
    job.nodes["b"].event("deploy", "v2").await.unwrap();
    job.scrape_after(90).await;
}

async fn bare_seed(job: &mut Job) {
    job.start("a", bare).await;
    job.start("b", complete).await;
    job.scrape_after(90).await;
}

async fn partial_membership(job: &mut Job) {
    for name in ["a", "b", "c"] {
        job.start(name, partial).await;
    }
    job.scrape_after(10).await;
}

async fn wrong_key(job: &mut Job) {
    job.start("a", bare).await;
    job.start("b", bare).await;
    job.start("c", |node| store(node).keys(key("2"))).await;
    job.scrape_after(10).await;
}

async fn crash(job: &mut Job) {
    job.start("a", bare).await;
    job.start("b", bare).await;
    job.start("c", bare).await;
    job.nodes["c"].stop().await;
    job.scrape_after(60).await;
}

async fn restarts(job: &mut Job) {
    for _ in 0..5 {
        job.start("a", bare).await;
        let node = job.nodes["a"].clone();
        job.scrape_after(0).await;
        node.stop().await;
    }
}

async fn pauses(job: &mut Job) {
    for name in ["a", "b", "c"] {
        job.start(name, bare).await;
    }
    job.scrape_after(0).await;
    for _ in 0..20 {
        sleep(Duration::from_secs(3)).await;
        job.network.host("c").pause();
        sleep(Duration::from_secs(5)).await;
        job.network.host("c").resume();
    }
    sleep(Duration::from_millis(100)).await;
    job.scrape_after(0).await;
}

async fn missed_events(job: &mut Job) {
    let small_window = |node: Builder| {
        let mut config = CoreConfig::default();
        config.events.window = 64;
        node.config(config)
    };
    for name in ["a", "b", "c"] {
        job.start(name, small_window).await;
    }
    job.nodes["a"].event("deploy", "first").await.unwrap();
    job.scrape_after(1).await;
    job.network.partition(["c"]);
    for i in 0..200 {
        job.nodes["a"].event("deploy", [i]).await.unwrap();
    }
    job.network.heal();
    job.scrape_after(90).await;
}

async fn full_store(job: &mut Job) {
    job.start("a", store).await;
    let a = job.nodes["a"].clone();
    for i in 0..32 {
        a.kv().put(&format!("key-{i}"), vec![0; 30_000]).await.unwrap();
    }
    job.scrape_after(1).await;
}

/// Each side of a partition deletes and purges a key that the other keeps.
async fn divergence(job: &mut Job) {
    for name in ["a", "b"] {
        job.start(name, store).await;
        job.nodes[name].kv().put(name, "value").await.unwrap();
    }
    job.scrape_after(70).await;
    job.network.partition(["b"]);
    sleep(Duration::from_secs(30)).await;
    let options = kv::PurgeOptions::default().without_min_age().older_than(Duration::ZERO);
    for (name, node) in &job.nodes {
        node.kv().delete(name).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        node.kv().purge(options.force(true)).await.unwrap();
    }
    job.network.heal();
    job.scrape_after(60).await;
}

async fn wrong_mtu(job: &mut Job) {
    job.start("a", store).await;
    let a = job.nodes["a"].clone();
    job.start("b", store).await;
    job.network.set_path_mtu("b", 1400);
    a.kv().put("key", vec![0; 30_000]).await.unwrap();
    job.scrape_after(120).await;
}

async fn different_rings(job: &mut Job) {
    job.start("a", owner).await;
    job.start("b", |node| {
        owner(node).ring(ring::Config { on_crash: OnCrash::Hold, ..Default::default() })
    })
    .await;
    job.scrape_after(30).await;
}

async fn failing_service(job: &mut Job) {
    job.start("a", |node| node.service(web().with_status(Status::Failing))).await;
    job.scrape_after(1).await;
}

async fn unfinished_rotation(job: &mut Job) {
    job.start("a", rotating).await;
    let a = job.nodes["a"].clone();
    job.start("b", rotating).await;
    let mut rotation = KeyRotation::new(&a);
    while a.key_status().unwrap().rotating_to.is_none() {
        rotation.step().await.unwrap();
    }
    job.scrape_after(1).await;
}

async fn finished_rotation(job: &mut Job) {
    job.start("a", rotating).await;
    let a = job.nodes["a"].clone();
    KeyRotation::new(&a).finish().await.unwrap();
    job.scrape_after(1).await;
}

/// Returns a test for promtool: exactly these alerts fire if the scrapes are a minute apart, and
/// nothing changes after the last one.
fn rule_test(scrapes: &[BTreeMap<String, String>], expected: &[&str]) -> Value {
    let rules = read("contrib/prometheus/alerts.yml");
    let is_used = |series: &&String| rules.contains(series.split('{').next().unwrap());
    let input = scrapes.last().unwrap().keys().filter(is_used).map(|series| {
        let values = scrapes.iter().map(|scrape| scrape.get(series).map_or("_", String::as_str));
        let values = values.collect::<Vec<_>>().join(" ");
        json!({ "series": series, "values": format!("{values}+0x{HOLD_MINUTES}") })
    });
    let sample = |name| json!({ "labels": format!("{{alertname=\"Bruit{name}\"}}"), "value": 1 });
    json!({
        "interval": "1m",
        "input_series": input.collect::<Vec<_>>(),
        "promql_expr_test": [{
            "expr": "max by (alertname) (max_over_time(ALERTS{alertstate=\"firing\"}[1d]))",
            "eval_time": format!("{HOLD_MINUTES}m"),
            "exp_samples": expected.iter().map(sample).collect::<Vec<_>>(),
        }],
    })
}

#[test]
#[ignore = "needs promtool"]
fn each_incident_raises_its_alerts_and_no_others() {
    require(&[("prometheus", "promtool")]);
    let incidents: &[(_, &[&str])] = &[
        (Job::stage(mixed_features), &[]),
        (Job::stage(bare_seed), &[]),
        (Job::stage(partial_membership), &[]),
        (
            Job::stage(wrong_key),
            &[
                "AgentNotReady",
                "AgentsNotJoined",
                "HealthCheckFailing",
                "MemberListsDiffer",
                "ReplicaNotSynced",
            ],
        ),
        (Job::stage(crash), &["AgentDown", "MembersDead"]),
        (Job::stage(restarts), &["AgentRestarting"]),
        (Job::stage(pauses), &["AgentOverloaded", "MembersFlapping"]),
        (Job::stage(missed_events), &["EventsMissed"]),
        (Job::stage(full_store), &["HealthCheckFailing", "StoreFilling"]),
        (Job::stage(divergence), &["HealthCheckFailing", "ReplicasDiverged"]),
        (Job::stage(wrong_mtu), &["RepairStalled"]),
        (Job::stage(different_rings), &["RingsDiffer"]),
        (Job::stage(failing_service), &["ServiceUnavailable"]),
        (Job::stage(unfinished_rotation), &["KeyRotationUnfinished"]),
        (Job::stage(finished_rotation), &["KeyFileOutdated"]),
    ];
    let tests: Vec<_> =
        incidents.iter().map(|(scrapes, expected)| rule_test(scrapes, expected)).collect();
    let rules = root().join("contrib/prometheus/alerts.yml");
    let machine = Machine::new();
    let file =
        machine.write("tests.yml", json!({ "rule_files": [rules], "tests": tests }).to_string());
    run(Command::new("promtool").args(["test", "rules", &file]))
        .unwrap_or_else(|why| panic!("{why}"));

    let is_staged = |name: &str| {
        incidents.iter().any(|(_, raised)| raised.contains(&name.trim_start_matches("Bruit")))
    };
    let names = alerts().into_iter().filter_map(|alert| alert["alert"].clone().into_string());
    let missing = names
        .filter(|name| !name.starts_with("BruitMirror"))
        .filter(|name| !is_staged(name) && !AGENT_ALERTS.contains(&name.as_str()));
    assert_none("alerts that no library node raises", &missing.collect::<Vec<_>>());
}

/// Joins and nodes with fewer features raise these counters in a healthy cluster.
#[test]
fn no_alert_depends_on_dropped_messages() {
    let rules = read("contrib/prometheus/alerts.yml");
    for counter in ["bruit_sends_dropped_total", "bruit_packets_dropped_total"] {
        assert!(!rules.contains(counter), "{counter}");
    }
}

#[test]
fn a_node_exports_the_panels_and_checks_of_the_features_that_it_runs() {
    Job::stage(async |job| {
        job.start("a", complete).await;
        let a = job.nodes["a"].clone();
        job.start("b", bare).await;
        let b = job.nodes["b"].clone();
        let page = a.metrics().await.unwrap();
        let mut queries = panel_queries();
        for check in HealthCheck::ALL.iter().filter(|check| !AGENT_CHECKS.contains(check)) {
            queries.push(format!("bruit_health_check{{check=\"{}\"}}", check.name()));
        }
        let missing = queries.iter().flat_map(|query| selectors(query)).filter(|(name, labels)| {
            !is_exported(&page, name, labels)
                && !AGENT_METRICS.iter().any(|prefix| name.starts_with(prefix))
        });
        let missing: Vec<_> = missing.map(|selector| format!("{selector:?}")).collect();
        assert_none("metrics that no library node exports", &missing);
        assert!(page.contains("\nbruit_member_transitions_total{to=\"alive\"} 1\n"), "{page}");

        let page = b.metrics().await.unwrap();
        for prefix in
            ["bruit_kv_", "bruit_ring_", "bruit_service", "bruit_state_", "bruit_key_", "process_"]
        {
            assert!(!page.contains(prefix), "{prefix}: {page}");
        }
    });
}
