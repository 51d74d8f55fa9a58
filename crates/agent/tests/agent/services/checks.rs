//! HTTP, https, TCP and TTL checks, and the addresses that they may target.

use super::server::{OK, Server};
use super::{configure, local_checks, run, start, statuses, wait_for};
use crate::debian::{self, require, require_root};
use crate::http::{get, post};
use crate::machine::{Agent, Machine, assert_contains, assert_has_line, start_one};
use crate::{share, wait};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use std::process::Command;
use std::sync::Arc;

#[test]
fn an_http_check_survives_a_misbehaving_server_and_follows_no_redirect() {
    let (machine, server) = (Machine::new(), Server::start());
    let _agent = machine.start("a", &[]);
    let add = |timeout| {
        let url = format!("http://localhost:{}/health?full=1", server.at.port());
        run(
            &machine,
            &format!(
                "service add web --port 80 --check-http {url} --interval 100ms --timeout {timeout}"
            ),
            0,
        )
    };
    // A body that never ends delays the next check by the timeout.
    add("5s");
    for (response, expected) in [
        (
            "HTTP/1.1 302 Found\r\nLocation: /moved\r\n\r\n".into(),
            "failing: HTTP 302 (redirects are not followed)",
        ),
        (
            format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n", "x".repeat(300_000)),
            "failing: invalid HTTP response",
        ),
        ("HTTP/1.1 200 OK\r\nContent-Length: 999999999999\r\n\r\nnever ends".into(), "passing"),
        ("\u{1b}[2JSSH-2.0\r\n\r\n".into(), "failing: invalid HTTP response"),
    ] {
        server.respond_with(&response);
        wait_for(&machine, "web", expected);
    }
    add("150ms");
    server.respond_with("");
    wait_for(&machine, "web", "failing: timed out after 150ms");
    server.respond_with(OK);
    add("1m");
    wait_for(&machine, "web", "passing");
    assert!(
        server.requests().iter().all(|line| line == "GET /health?full=1 HTTP/1.1"),
        "{:?}",
        server.requests()
    );
}

#[test]
fn redirects_are_limited_and_each_obeys_the_rule_for_targets() {
    let [first, second] = [(); 2].map(|()| Server::start());
    let http = share::address();
    let (machine, _agent) = start_one(&["--http", &http]);
    let check = |name: &str, location: &str, expected: &str| {
        first.respond_with(&format!(
            "HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n"
        ));
        let options = "--follow-redirects --header X-Key:k --interval 1h --timeout 90s";
        let url = format!("http://me:pw@{}", first.at);
        run(&machine, &format!("service add {name} --port 80 --check-http {url} {options}"), 0);
        wait_for(&machine, name, expected);
    };
    let credentials = |heads: &[Vec<String>]| {
        let is_credential = |line: &&String| line.starts_with("X-Key") || line.contains("Basic");
        heads.concat().iter().filter(is_credential).count()
    };
    check("loop", "/again", "failing: more than 9 redirects");
    // A retry may follow.
    let run_length = 1 + first.requests()[1..].iter().take_while(|x| x.contains("/again")).count();
    assert_eq!((run_length, credentials(&first.heads()[..run_length])), (10, 20));
    check("moved", &format!("http://{}/Up", second.at), "passing");
    assert!(second.requests().iter().all(|line| line == "GET /Up HTTP/1.1"));
    assert_eq!(credentials(&second.heads()), 0);
    check(
        "agent",
        &format!("http://{http}/livez"),
        "failing: after a redirect, the target is the agent itself",
    );
}

#[test]
fn the_status_429_can_be_a_warning_and_the_output_is_local_and_without_credentials() {
    let machine = Machine::new();
    let server = Server::start();
    let echo = "overloaded: secret-1 secret-2 secret-3";
    server.respond_with(&format!("HTTP/1.1 429\r\nContent-Length: {}\r\n\r\n{echo}", echo.len()));
    let fields = format!(
        "port = 80\ncheck_http = 'http://me:secret-1@{}/'\ntimeout = '1m'\nbody = 'secret-2'\n\
         headers.X-Key = 'Bearer secret-3'",
        server.at
    );
    let settings = format!("[services.a]\n{fields}\nwarn_on_429 = true\n[services.b]\n{fields}");
    let agent = start(&machine, &settings);
    wait_for(&machine, "a", "warning: HTTP 429");
    wait_for(&machine, "b", "failing: HTTP 429");
    let output = "429 Too Many Requests Output: overloaded: *** *** ***";
    assert_eq!(
        local_checks(&machine)[0]["output"],
        format!("HTTP GET http://{}/: {output}", server.at)
    );
    let mut shown =
        ["/v1/config", "/v1/state", "/v1/instances"].map(|path| get(&machine, path).1).concat();
    shown += &agent.terminate();
    assert!(!shown.contains("secret-") && !shown.contains("overloaded"), "{shown}");
}

#[test]
fn an_agent_is_not_ready_before_its_first_checks_and_never_overlaps_them() {
    let (machine, server) = (Machine::new(), Server::start());
    server.respond_with("");
    let web = format!(
        "services.web = {{ port = 80, check_http = 'http://{}', interval = '100ms', timeout = \
         '1m' }}",
        server.at
    );
    let _agent = start(&machine, &web);
    let (status, body) = get(&machine, "/readyz");
    assert!(status == 503 && body.contains("first check"), "{body}");
    assert_eq!(statuses(&machine, "web"), "failing: not checked yet");
    wait::until("the check connects", || !server.requests().is_empty());
    assert_contains(
        &get(&machine, "/metrics").1,
        "\nbruit_service_checks_total{result=\"fail\"} 0\n",
    );
    configure(&machine, "");
    run(&machine, "reload", 0);
    run(&machine, "wait", 0);

    // A service that is added later does not affect readiness.
    run(
        &machine,
        &format!("service add web --port 80 --check-http http://{} --timeout 1m", server.at),
        0,
    );
    wait::until("the first connection has closed", || server.requests().len() == 2);
    assert_eq!(get(&machine, "/readyz").0, 200);
}

#[test]
fn a_tcp_check_passes_while_the_port_is_open() {
    let (machine, address) = (Machine::new(), share::address());
    let _a = machine.start("a", &[]);
    run(&machine, &format!("service add db --port 80 --check-tcp {address} --interval 100ms"), 0);
    wait_for(&machine, "db", "failing: connection refused");
    let listener = std::net::TcpListener::bind(&address).expect("the port is free");
    wait_for(&machine, "db", "passing");
    drop(listener);
    wait_for(&machine, "db", "failing: connection refused");
}

#[test]
fn an_https_check_verifies_the_certificate_unless_told_not_to() {
    let machine = Machine::new();
    let [(trusted, certificate), (untrusted, _)] = [(); 2].map(|()| {
        let key = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
        let private = PrivateKeyDer::Pkcs8(key.signing_key.serialize_der().into());
        let builder = ServerConfig::builder_with_provider(bruit_tls::crypto_provider())
            .with_safe_default_protocol_versions();
        let config = builder
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![key.cert.der().clone()], private);
        let config = Arc::new(config.unwrap());
        let server = Server::wrapping(move |stream| {
            StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream)
        });
        (server, key.cert.pem())
    });
    machine.write("roots.pem", certificate);
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    let _agent = Agent::spawn(
        command.env("SSL_CERT_FILE", machine.path("roots.pem")).env_remove("SSL_CERT_DIR"),
    );
    for (name, check, expected) in [
        ("valid", format!("localhost:{}", trusted.at.port()), "passing"),
        ("name", trusted.at.to_string(), "failing: TLS certificate is for another name"),
        ("sni", format!("{} --tls-server-name localhost", trusted.at), "passing"),
        (
            "issuer",
            format!("localhost:{}", untrusted.at.port()),
            "failing: TLS certificate is not trusted",
        ),
        ("skipped", format!("{} --tls-skip-verify", untrusted.at), "passing"),
    ] {
        run(
            &machine,
            &format!("service add {name} --port 443 --timeout 1m --check-http https://{check}"),
            0,
        );
        wait_for(&machine, name, expected);
    }
}

#[test]
fn a_ttl_check_follows_reports_and_expires() {
    let (machine, _agent) = start_one(&[]);
    let added = run(&machine, "service add job --port 80 --check-ttl 1h", 0);
    assert!(added.starts_with("registered job: waiting for `bruit service pass job`\n"), "{added}");
    assert_eq!(statuses(&machine, "job"), "failing: not checked yet");
    run(&machine, "service pass job", 0);
    assert_eq!(statuses(&machine, "job"), "passing");
    let printed = run(&machine, "service fail job --reason queue\u{1b}[2J\nfull", 0)
        + &run(&machine, "service ls", 0);
    assert!(
        printed.matches("queue [2J full").count() == 3 && !printed.contains('\u{1b}'),
        "{printed}"
    );
    run(&machine, "service add job --port 80 --check-ttl 100ms", 0);
    run(&machine, "service pass job", 0);
    wait_for(&machine, "job", "failing: TTL expired");
}

#[test]
fn only_the_settings_may_check_the_agent_itself() {
    let (machine, http) = (Machine::new(), share::address());
    let _agent = start(
        &machine,
        &format!("http = '{http}'\nservices.agent = {{ port = 80, check_tcp = '{http}' }}"),
    );
    wait_for(&machine, "agent", "passing");
    for host in ["127.0.0.1", "0.0.0.0", "[::ffff:127.0.0.1]"] {
        let line = format!(
            "service add web --port 80 --timeout 1m --check-http http://{}/livez",
            http.replace("127.0.0.1", host)
        );
        assert!(run(&machine, &line, 4).contains("the agent itself"), "{host}");
    }
}

/// The agent has a network namespace to itself, in which every address of 192.0.2.0/24 leads to its
/// own gossip port.
#[test]
#[ignore = "needs root and ip"]
fn a_registered_check_stops_connecting_when_the_node_loses_the_address() {
    require_root();
    require(&[("iproute2", "ip")]);
    let machine = Machine::new();
    let script = "ip link set lo up && ip address add 192.0.2.1/32 dev lo && ip route add local \
                  192.0.2.0/24 dev lo && exec \"$0\" agent --node a --bind 0.0.0.0:7946 \
                  --advertise 127.0.0.1:7946 --encrypt off --data-dir none -c \"$1\"";
    configure(&machine, "services.configured = { port = 80, check_tcp = '192.0.2.2:7946' }");
    let mut command = Command::new("unshare");
    command.args([
        "-n",
        "sh",
        "-c",
        script,
        env!("CARGO_BIN_EXE_bruit"),
        &machine.path("bruit.toml"),
    ]);
    let agent = Agent::spawn(command.env("XDG_RUNTIME_DIR", &machine.0));
    wait_for(&machine, "configured", "passing");
    let add = |host| {
        format!("service add web --port 80 --interval 100ms --timeout 1m --check-tcp {host}:7946")
    };
    assert!(run(&machine, &add("192.0.2.2"), 4).contains("not an address of this node"));
    run(&machine, &add("192.0.2.1"), 0);
    wait_for(&machine, "web", "passing");
    let remove = format!("-n -t {} ip address del 192.0.2.1/32 dev lo", agent.child.id());
    debian::run(Command::new("nsenter").args(remove.split(' '))).expect("the address is removed");
    wait_for(&machine, "web", "failing: the target is not an address of this node");
    configure(&machine, "check_networks = ['192.0.2.0/24']");
    run(&machine, "reload", 0);
    wait_for(&machine, "web", "passing");
    run(&machine, &add("192.0.2.2"), 0);
}

#[test]
fn a_check_that_was_passing_passes_after_a_restart_until_its_first_result() {
    let (machine, server) = (Machine::new(), Server::start());
    let web = |port| {
        format!(
            "services.web = {{ port = {port}, check_http = 'http://{}', timeout = '1m' }}",
            server.at
        )
    };
    let agent = start(&machine, &web(80));
    let saved = || std::fs::read_to_string(machine.path("data/services.json")).unwrap_or_default();
    wait::until("the result is saved", || saved().contains("passing_port"));
    server.respond_with("");
    drop(agent);
    for (port, expected) in [(80, "passing"), (81, "failing: not checked yet")] {
        let _agent = start(&machine, &web(port));
        assert_eq!(
            (statuses(&machine, "web").as_str(), get(&machine, "/readyz").0),
            (expected, 503)
        );
    }
}

#[test]
fn the_target_of_a_redirect_is_shown_without_credentials() {
    let (machine, _agent) = start_one(&[]);
    let server = Server::start();
    server.respond_with("HTTP/1.1 302\r\nLocation: /a/secret%2B1\r\nContent-Length: 0\r\n\r\n");
    let options = "--follow-redirects --header X-Key:secret+1 --timeout 1m";
    run(
        &machine,
        &format!("service add web --port 80 --check-http http://{} {options}", server.at),
        0,
    );
    wait_for(&machine, "web", "failing: more than 9 redirects");
    let output = local_checks(&machine)[0]["output"].to_string();
    assert!(output.contains("/a/***)"), "{output}");
}

#[test]
fn a_stream_passes_once_the_output_that_is_kept_has_arrived() {
    for (setting, kept) in [("max_output_bytes = 0", 0), ("max_output_bytes = 80", 80), ("", 4096)]
    {
        let machine = Machine::new();
        let server = Server::start();
        server.respond_with(&format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(kept)));
        let check = format!("check_http = 'http://{}'\ntimeout = '1h'\n{setting}", server.at);
        let _agent = start(&machine, &format!("[services.web]\nport = 80\n{check}"));
        wait_for(&machine, "web", "passing");
        assert_eq!(local_checks(&machine)[0]["output"].as_str().unwrap().len(), kept);
    }
}

#[test]
fn a_renamed_check_keeps_its_status_and_is_logged_under_its_new_id() {
    let machine = Machine::new();
    let server = Server::start();
    let agent = start(&machine, "");
    for id in ["former", "latter"] {
        let url = format!("http://{}", server.at);
        let check = json!({ "id": id, "http": url, "interval_ms": 100, "timeout_ms": 60_000 });
        let body = json!({ "port": 80, "checks": [check] }).to_string();
        let (_, answer) = post(&machine, "PUT", "/v1/services/web", &body);
        assert!(id == "former" || answer.contains("passing"), "{answer}");
        wait_for(&machine, "web", "passing");
    }
    server.respond_with(&OK.replace("200", "500"));
    wait_for(&machine, "web", "failing: HTTP 500");
    let log = agent.terminate();
    assert_has_line(&log, &["check fails", "latter"]);
}
