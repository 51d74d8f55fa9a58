//! Instances with a host name, and those that only Consul's rules allow.

use super::{DIG, dig, haproxy_servers, start, wait_for_output, wait_for_records};
use crate::debian::{require, run};
use crate::machine::{Agent, Machine, assert_exit};
use crate::name_server::{NameServer, SERVICE};
use crate::pages::blocks;
use crate::share;
use crate::wait::until;
use std::process::Command;

#[test]
#[ignore = "needs root, dig and haproxy"]
fn host_names_are_resolved_by_the_system_resolver() {
    require(&[DIG, ("haproxy", "haproxy")]);
    let machine = Machine::new();
    let name_server = NameServer::start(&machine, [127, 0, 86, 53].into());
    name_server.publish(vec![[127, 0, 0, 7].into()]);
    let port = share::port();
    let dns = format!("127.0.0.1:{port}");
    let command = machine.command(&["agent", "--bind", &share::address(), "--dns", &dns]);
    let _agent = Agent::spawn(&mut name_server.wrap(&command));
    for instance in [
        &format!("db --address {SERVICE}"),
        "short --address bruit",
        "web --id a --address db.service.bruit",
        "web --id b --address 127.0.0.8",
        "web --id c --address failing.test",
    ] {
        assert_exit(&machine.run(&format!("service add {instance} --port 80")), 0);
    }
    wait_for_records(port, "db.service.bruit", &[&format!("{SERVICE}."), "127.0.0.7"]);
    wait_for_records(port, "+tcp short.service.bruit", &["127.0.0.7"]);
    wait_for_records(port, "web.service.bruit", &["127.0.0.7", "127.0.0.8"]);
    wait_for_output(port, SERVICE, &["status: REFUSED"]);

    let manual = blocks(include_str!("../../../../../docs/dns.md"), "haproxy");
    let recipe = manual[0].1.replace("8600", &port.to_string());
    let socket = machine.path("haproxy.sock");
    let settings = format!("global\n maxconn 16\n nbthread 1\n stats socket {socket}\n{recipe}");
    let file = machine.write("haproxy.cfg", settings);
    let _proxy = Agent::spawn_silent(Command::new("haproxy").args(["-db", "-q", "-f", &file]));
    for last in [7, 9] {
        name_server.publish(vec![[127, 0, 0, last].into()]);
        let server = format!("127.0.0.{last}:80");
        until(&server, || haproxy_servers(&socket).is_some_and(|all| all.contains(&server)));
    }
}

#[test]
#[ignore = "needs curl and dig"]
fn instances_of_consuls_api_are_listed_if_dns_can_carry_them() {
    require(&[DIG, ("curl", "curl")]);
    let machine = Machine::new();
    let api = share::address();
    let (_a, _, port) = start(&machine, &["--consul", &api]);
    for body in [
        r#"{"Name": "_x", "Address": "127.0.0.9"}"#,
        r#"{"Name": "web", "ID": "url", "Port": 1, "Address": "http://web.test/"}"#,
        r#"{"Name": "web", "ID": "portless", "Tags": ["v=1.a", "v=2.b"]}"#,
        r#"{"Name": "web", "Port": 2, "Weights": {"Passing": 9, "Warning": 0},
            "Check": {"TTL": "1h", "Status": "warning"}}"#,
    ] {
        let url = format!("http://{api}/v1/agent/service/register");
        run(Command::new("curl").args(["-fsS", "--noproxy", "*", "-XPUT", "-d", body, &url]))
            .expect(body);
    }
    let records = ["1 1 0 a.node.bruit.", "1 0 2 a.node.bruit."];
    wait_for_records(port, "web.service.bruit SRV", &records);
    wait_for_records(port, "web.service.bruit", &["127.0.0.1"]);
    for (tag, parent) in [("v=1.a", "a"), ("v=2.b", "b")] {
        wait_for_records(port, &format!("{tag}.web.service.bruit SRV"), &records[..1]);
        assert!(dig(port, &format!("{parent}.web.service.bruit")).contains("status: NOERROR"));
    }
    wait_for_records(port, "_x.service.bruit", &["127.0.0.9"]);
}

#[test]
#[ignore = "needs dig"]
fn only_passing_leaves_out_an_instance_with_a_warning() {
    require(&[DIG]);
    let machine = Machine::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    let web = r#"{"service": {"name": "web", "check": {"ttl": "1h", "status": "warning"}}}"#;
    machine.write("d/web.json", web);
    let file = machine.write("bruit.toml", "");
    let (_a, _, port) = start(&machine, &["--config", &file, "--services-dir", &machine.path("d")]);
    wait_for_records(port, "web.service.bruit", &["127.0.0.1"]);
    machine.write("bruit.toml", "dns.only_passing = true");
    assert_exit(&machine.run("reload"), 0);
    wait_for_records(port, "web.service.bruit", &[]);
    assert_exit(&machine.run("service pass web"), 0);
    wait_for_records(port, "web.service.bruit", &["127.0.0.1"]);
}
