//! gRPC checks against the health server of grpc-go, which etcd contains.

use crate::consul::Api;
use crate::debian::require;
use crate::machine::{Agent, Machine};
use crate::share;
use crate::wait::poll;
use serde_json::json;
use std::process::{Command, Stdio};

#[test]
#[ignore = "needs etcd"]
fn grpc_checks_follow_a_real_health_server() {
    require(&[("etcd-server", "etcd")]);
    let machine = Machine::new();
    let [plain, tls, peer] = [(); 3].map(|()| share::address());
    let urls = format!("http://{plain},https://{tls}");
    let mut etcd = Command::new("etcd");
    etcd.args(["--data-dir", &machine.path("etcd"), "--auto-tls"])
        .args(["--listen-client-urls", &urls, "--advertise-client-urls", &urls])
        .args(["--listen-peer-urls", &format!("http://{peer}")])
        .args(["--initial-advertise-peer-urls", &format!("http://{peer}")])
        .args(["--initial-cluster", &format!("default=http://{peer}")])
        .stderr(Stdio::null());
    let server = Agent::of(etcd.spawn().expect("etcd starts"));

    let [a, b] = [(); 2].map(|()| Api::new());
    let (_a, seed) = a.start(&machine, "a", &[]);
    let _b = b.start(&machine, "b", &["--join", &seed]);
    for (id, mut check) in [
        ("plain", json!({ "GRPC": plain })),
        ("tls", json!({ "GRPC": tls, "GRPCUseTLS": true, "TLSSkipVerify": true })),
        ("unknown", json!({ "GRPC": format!("{plain}/no.such.Service") })),
        ("untrusted", json!({ "GRPC": tls, "GRPCUseTLS": true })),
    ] {
        check["Interval"] = "1s".into();
        let service = json!({ "Name": "etcd", "ID": id, "Check": check });
        a.ok(&format!("PUT /v1/agent/service/register {service}"));
    }
    let wait_for_passing = |expected: &[&str]| {
        let ids = || {
            let entries = b.send("GET /v1/health/service/etcd?passing").json();
            let ids = entries.as_array()?.iter().map(|entry| entry["Service"]["ID"].clone());
            Some(ids.collect::<Vec<_>>())
        };
        poll("passing instances", ids, |ids| ids.as_ref().is_some_and(|ids| ids == expected));
    };

    for (id, reason) in [("unknown", "unknown service"), ("untrusted", "certificate")] {
        poll(
            reason,
            || a.ok("GET /v1/agent/checks").json()[format!("service:{id}")].take(),
            |check| check["Status"] == "critical" && check["Output"].to_string().contains(reason),
        );
    }
    wait_for_passing(&["plain", "tls"]);
    drop(server);
    wait_for_passing(&[]);
    let _server = Agent::of(etcd.spawn().expect("etcd starts again"));
    wait_for_passing(&["plain", "tls"]);
}
