//! Sends the same HTTP requests and DNS queries to real Consul and to bruit.
//! `docs/reference/consul.md` and `docs/dns.md` list the main differences.

use super::differences::{self, comparable};
use super::{Api, real};
use crate::debian::require;
use crate::dns::dig;
use crate::machine::{Agent, Machine};
use crate::share;
use crate::wait::{poll, until};
use serde_json::json;
use std::collections::BTreeSet;

/// A Consul server and a bruit agent, in this order. Both are called `n1`, and have the same
/// instances.
struct Pair {
    apis: [Api; 2],
    dns_ports: [u16; 2],
    _processes: [Agent; 2],
    _machine: Machine,
}

impl Pair {
    fn start() -> Pair {
        let machine = Machine::new();
        let apis = [Api::new(), Api::new()];
        let dns_ports = [share::port(), share::port()];
        let (consul, _) = real::start(
            &machine,
            &apis[0],
            "n1",
            &["-node-meta", "role:web", "-dns-port", &dns_ports[0].to_string()],
        );
        let dns = format!("127.0.0.1:{}", dns_ports[1]);
        let (agent, _) = apis[1].start(
            &machine,
            "n1",
            &["--tag", "role=web", "--dns", &dns, "--dns-domain", "consul"],
        );
        until("both have a node", || {
            apis.iter().all(|api| {
                api.try_send("GET /v1/catalog/nodes").is_ok_and(|it| it.body.contains("n1"))
            })
        });
        let pair = Pair { apis, dns_ports, _processes: [consul, agent], _machine: machine };
        let passing = json!({ "TTL": "1h", "Status": "passing" });
        for service in [
            json!({ "Name": "web", "Port": 80, "Tags": ["v1.2"], "Check": passing }),
            json!({
                "Name": "web",
                "ID": "web-2",
                "Port": 82,
                "Address": "10.1.0.7",
                "Tags": ["a=1", "canary"],
                "Meta": { "owner": "ops" },
                "EnableTagOverride": true,
                "Weights": { "Passing": 5, "Warning": 1 },
                "TaggedAddresses": { "grpc": { "Address": "10.1.0.8", "Port": 9 } },
                "Check": passing,
            }),
            json!({
                "name": "web",
                "id": "web-3",
                "port": 83,
                "address": "2001:db8::1",
                "checks": [passing],
            }),
            json!({
                "Name": "web",
                "ID": "web-4",
                "Port": 84,
                "Address": "web.example.org",
                "Check": passing,
            }),
            json!({ "Name": "my_db", "Port": 5432, "Address": "db.example.org", "Check": passing }),
            json!({ "Name": "alias", "Port": 1, "Address": "n1.node.consul", "Check": passing }),
            json!({
                "Name": "MyApp",
                "Port": 3,
                "Tags": [format!("rule={}", "x".repeat(500))],
                "Check": passing,
            }),
            json!({ "Name": "down", "Port": 2, "Check": { "TTL": "1h" } }),
        ] {
            pair.assert_same(&format!("PUT /v1/agent/service/register {service}"));
        }
        pair
    }

    /// Compares the responses. A read is repeated, because Consul's agent updates its catalog in
    /// the background.
    #[track_caller]
    fn assert_same(&self, request: &str) {
        let compare = || {
            let answers = self.apis.each_ref().map(|api| comparable(&api.send(request)));
            differences::between(request, &answers)
        };
        let found = poll(request, compare, |found| found.is_empty() || !request.starts_with("GET"));
        assert!(found.is_empty(), "{request}: {found:?}");
    }

    /// Returns the code, and the answers and additional records other than TXT. Consul's targets
    /// also name the datacenter.
    fn resolve(&self, question: &str) -> [BTreeSet<String>; 2] {
        self.dns_ports.map(|port| {
            let output = dig(port, &format!("+noall +comments +answer +additional {question}"));
            let code = output
                .split("status: ")
                .nth(1)
                .and_then(|rest| rest.split(',').next())
                .unwrap_or(&output);
            let records = output
                .lines()
                .filter(|line| !line.is_empty() && !line.starts_with(';') && !line.contains("TXT"));
            let records = records.map(|line| {
                line.split_whitespace().collect::<Vec<_>>().join(" ").replace(".dc1.", ".")
            });
            records.chain([code.into()]).collect()
        })
    }
}

#[test]
#[ignore = "needs consul"]
fn http_responses_are_those_of_consul() {
    let pair = Pair::start();
    let reads = "catalog/datacenters catalog/nodes catalog/nodes?node-meta=role:db \
                 catalog/node/n1 catalog/node/none catalog/services \
                 catalog/services?node-meta=role:db catalog/service/web \
                 catalog/service/WEB?tag=Canary&tag=a=1 catalog/service/none health/service/web \
                 health/service/web?passing health/service/web?passing=0&dc=dc1&stale \
                 health/service/web?tag=a health/service/down?passing=1 \
                 health/service/web?node-meta=role:web&consistent health/checks/web \
                 health/node/n1 health/node/none health/state/any health/state/critical \
                 health/state/warning agent/services agent/checks agent/service/web-2 \
                 agent/service/none health/service/web?passing=x health/service/web?index=x \
                 health/service/web?wait=1 health/service/myapp health/service/web?dc=other";
    for change in [
        "check/warn/service:down",
        "check/update/service:down {\"Status\":\"critical\",\"Output\":\"output: no disk\"}",
        "check/fail/service:web-2?note=slow",
        "service/maintenance/web?enable=true",
        "service/maintenance/web?enable=false",
        "maintenance?enable=true&reason=reboot",
        "maintenance?enable=false",
        "service/deregister/web-3",
    ] {
        pair.assert_same(&format!("PUT /v1/agent/{change}"));
        for path in reads.split_whitespace() {
            pair.assert_same(&format!("GET /v1/{path}"));
        }
    }
    for request in [
        "PUT agent/service/maintenance/none?enable=true",
        "PUT agent/service/maintenance/web",
        "PUT agent/service/register {\"Port\":1}",
        "PUT agent/service/register [",
        "PUT agent/service/register \
         {\"Name\":\"a\",\"Port\":1,\"Check\":{\"TCP\":\"localhost:1\"}}",
        "PUT agent/check/update/service:down {\"Status\":\"well\"}",
        "PUT agent/service/register {\"Name\":\"portless\"}",
        "GET catalog/service/portless",
        "PUT kv/app/a one",
        "PUT kv/app/b%2Fc%20d?flags=0",
        "PUT kv/app/b/e/ two",
        "PUT kv/apple three",
        "PUT kv/ value",
        "GET kv/app/a",
        "GET kv/app/a?raw",
        "GET kv/app/b/c%20d",
        "GET kv/app",
        "GET kv/app?recurse",
        "GET kv/app/?recurse=0&raw",
        "GET kv/?keys",
        "GET kv/?keys&separator=/",
        "GET kv/app/?keys&separator=/&recurse",
        "GET kv/?keys&seperator=/",
        "GET agent/check/pass/service:down",
        "POST kv/app/a",
        "GET kv/none?recurse",
        "GET kv/none?keys",
        "GET kv/",
        "DELETE kv/none",
        "DELETE kv/",
        "DELETE kv/app/a",
        "DELETE kv/app/b?recurse",
        "GET kv/?recurse",
    ] {
        pair.assert_same(&request.replacen(' ', " /v1/", 1));
    }
    // Releases of Consul differ in the first two, and the newer ones answer as bruit does.
    for (request, expected) in [
        ("PUT /v1/agent/check/pass/none", 404),
        ("PUT /v1/agent/service/deregister/none", 404),
        ("DELETE /v1/kv/?recurse", 400),
    ] {
        assert_eq!(pair.apis[1].send(request).status, expected, "{request}");
    }
}

#[test]
#[ignore = "needs dig and consul"]
fn dns_answers_are_those_of_consul() {
    require(&[("bind9-dnsutils", "dig")]);
    let pair = Pair::start();
    let names = "web.service web.service.dc1 WEB.Service canary.web.service \
                 canary.web.service.dc1 v1.2.web.service a=1.web.service _web._tcp.service \
                 _web._tcp.service.dc1 _web._canary.service my_db.service none.service \
                 a.web.service _web._udp.service n1.node n1.node.dc1";
    let addresses = [
        "0a010007.addr.consul A",
        "0a010007.addr.dc1.consul A",
        "20010db8000000000000000000000001.addr.consul AAAA",
    ];
    let questions = names
        .split_whitespace()
        .flat_map(|name| ["A", "AAAA", "SRV"].map(|kind| format!("{name}.consul {kind}")));
    let single = [
        "_web._tcp.consul SRV",
        "_web._canary.dc1.consul SRV",
        "alias.service.consul A",
        "alias.service.consul SRV",
        "none.node.consul A",
    ];
    for question in questions.chain(addresses.into_iter().chain(single).map(String::from)) {
        poll(&question, || pair.resolve(&question), |[consul, bruit]| consul == bruit);
    }
    for (question, expected) in [
        ("down.service.consul A", ["NXDOMAIN", "NOERROR"]),
        ("service.consul A", ["NXDOMAIN", "NOERROR"]),
        ("2.web.service.consul A", ["NXDOMAIN", "NOERROR"]),
        ("none.node.consul SRV", ["NOERROR", "NXDOMAIN"]),
        ("web.service.dc2.consul A", ["SERVFAIL", "NXDOMAIN"]),
    ] {
        assert_eq!(
            pair.resolve(question),
            expected.map(|code| BTreeSet::from([code.to_owned()])),
            "{question}"
        );
    }
}
