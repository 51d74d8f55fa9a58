//! A real Prometheus discovers its targets through `/v1/sd/prometheus`.

use super::{post, run};
use crate::debian::{self, require};
use crate::machine::{Agent, Machine};
use crate::share;
use crate::wait::Deadline;
use serde_json::{Value, json};
use std::process::{Command, Stdio};

#[test]
fn an_instance_without_a_port_does_not_hide_the_targets_of_other_zones() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &["--tag", "zone=east"]);
    let _b = machine.start("b", &["--tag", "zone=west", "--join", &seed]);
    run(&machine, "service add web --verbatim --agent a", 0);
    run(&machine, "service add web --port 81 --agent b", 0);
    run(&machine, "wait --service web --instances 2 --agent a --timeout 2m", 0);
    let (_, targets) = post(&machine, "GET", "/v1/sd/prometheus?prefer_zone=true", "");
    assert!(targets.contains(":81"), "{targets}");
}

#[test]
#[ignore = "needs prometheus and curl"]
fn prometheus_discovers_and_scrapes_an_instance() {
    require(&[("prometheus", "prometheus"), ("curl", "curl")]);
    let (machine, http, web) = (Machine::new(), share::address(), share::address());
    let _agent = machine.start("a", &["--http", &http]);
    // The instance is the agent's own listener, which has metrics to scrape.
    let port = http.rsplit(':').next().expect("a port");
    run(
        &machine,
        &format!(
            "service add web --port {port} --tag app.io/tier=1 --tag app_io_tier=2 --tag \
             zoné=\"é\""
        ),
        0,
    );
    run(&machine, &format!("service add unchecked --port {port} --check-ttl 1h"), 0);
    let config = json!({ "scrape_configs": [{
        "job_name": "services",
        "scrape_interval": "1s",
        "http_sd_configs": [{
            "url": format!("http://{http}/v1/sd/prometheus?healthy=true"),
            "refresh_interval": "1s",
        }],
        "relabel_configs": [{
            "action": "labelmap",
            "regex": "__meta_bruit_(service|node|tag_.+)",
        }],
    }] });
    machine.write("prometheus.yml", config.to_string());
    let mut command = Command::new("prometheus");
    command.args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=tsdb",
        "--web.listen-address",
        &web,
    ]);
    let _prometheus = Agent::of(
        command.current_dir(&machine.0).stderr(Stdio::null()).spawn().expect("Prometheus starts"),
    );

    let deadline = Deadline::new();
    let targets = loop {
        let body = debian::run(Command::new("curl").args([
            "-sS",
            "--noproxy",
            "*",
            &format!("http://{web}/api/v1/targets"),
        ]));
        let answer: Value =
            body.as_ref().ok().and_then(|body| serde_json::from_str(body).ok()).unwrap_or_default();
        if answer["data"]["activeTargets"][0]["health"] == "up" {
            break answer["data"]["activeTargets"].clone();
        }
        (0..10).for_each(|_| deadline.pause(format_args!("{body:?}")));
    };
    let labels = json!({
        "instance": http, "job": "services", "service": "web", "node": "a",
        "tag_app_io_tier": "2", "tag_app_io_tier_2": "1", "tag_zon_": "\"é\"",
    });
    assert_eq!((&targets[0]["labels"], &targets[1]), (&labels, &Value::Null));
}
