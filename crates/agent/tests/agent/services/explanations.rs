//! What an operator learns about a failing check, and what stays hidden.

use super::server::Server;
use super::{configure, local_checks, run, start, statuses, wait_for};
use crate::http::get;
use crate::machine::{Agent, Machine, start_one};
use crate::{share, wait};
use bruit_tls::Verifier;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WantsServerCert;
use rustls::version::{TLS12, TLS13};
use rustls::{ConfigBuilder, ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;
use std::sync::Arc;

fn failing_server(body: &str) -> Server {
    let server = Server::start();
    server.respond_with(&format!("HTTP/1.1 500\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    server
}

/// Returns a server and its certificate.
fn tls_server(builder: ConfigBuilder<ServerConfig, WantsServerCert>) -> (Server, String) {
    let key = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    let private = PrivateKeyDer::Pkcs8(key.signing_key.serialize_der().into());
    let config = Arc::new(builder.with_single_cert(vec![key.cert.der().clone()], private).unwrap());
    let server = Server::wrapping(move |stream| {
        StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream)
    });
    (server, key.cert.pem())
}

#[test]
fn the_listing_explains_each_kind_of_check() {
    let machine = Machine::new();
    let server = failing_server("no \u{1b}[2J\u{9b}\u{202e}\rdatabase\n2\n3\n4\n5\nlast line");
    let closed = share::address();
    let _agent = start(
        &machine,
        &format!(
            "checks.disk.ttl = '1h'\n[services]\n\
             web = {{ port = 1, check_http = 'http://{}/up', timeout = '1m' }}\n\
             db = {{ port = 2, check_tcp = '{closed}', timeout = '1m' }}\n\
             rpc = {{ port = 3, check_grpc = '{closed}/a.B', timeout = '1m' }}",
            server.at
        ),
    );
    run(&machine, "wait", 0);
    run(&machine, "service fail --check disk --reason full", 0);
    let listed = run(&machine, "service ls", 0);
    for part in [
        format!("target  http://{}/up (http)", server.at).as_str(),
        &format!("target  {closed} (tcp)"),
        &format!("target  {closed}/a.B (grpc)"),
        "ttl     1h\n  reason  full\n  output  full",
        "Output: no  [2J \\u{202e}\\rdatabase\n          2\n",
    ] {
        assert!(listed.contains(part), "{part} in {listed}");
    }
    assert_eq!(listed.matches("failing since 2").count(), 4, "{listed}");
    run(&machine, "service pass --check disk", 0);
    let shown = |line| {
        let listed = run(&machine, line, 0);
        ["service:web", "service:db", "Check disk", "last line"].map(|part| listed.contains(part))
    };
    assert_eq!(shown("service ls web"), [true, false, false, false]);
    assert_eq!(shown("service ls web --checks"), [true, false, true, true]);
    let json: Value =
        serde_json::from_str(&run(&machine, "service ls --checks -o json", 0)).unwrap();
    assert_eq!(json["checks"], local_checks(&machine));
}

#[test]
fn the_listing_is_filtered_by_status_and_node() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let _b = machine.start("b", &["--join", &at]);
    run(&machine, "service add web --port 80 --check-ttl 1h --agent a", 0);
    run(&machine, "service add web --port 80 --agent b", 0);
    wait_for(&machine, "web", "failing: not checked yet, passing");
    for (filter, nodes, code) in [
        ("--status failing", "a", 0),
        ("--status passing,failing --node ?", "ab", 0),
        ("--node b", "b", 0),
        ("--status dead", "", 0),
        ("web --status failing --node b", "", 6),
    ] {
        let listed = run(&machine, &format!("service ls {filter} --agent a -o json"), code);
        let json: Value = serde_json::from_str(&listed).unwrap();
        let instances = json["instances"].as_array().unwrap().iter();
        assert_eq!(String::from_iter(instances.filter_map(|one| one["node"].as_str())), nodes);
        assert_eq!(json["checks"].is_array(), nodes.contains('a'), "{filter}");
    }
    assert_eq!(statuses(&machine, "web?node=b"), "passing");
    run(&machine, "service ls --status down --agent a", 2);
}

#[test]
fn credentials_appear_in_no_output_listing_error_or_log() {
    let machine = Machine::new();
    let echo = failing_server(
        r"hush1 hush2 /?token=hush8&a=hush&b=hush-3 hush-3 hush\/4 hush-5 hush-6 hush7",
    );
    let first = Server::start();
    first.respond_with(&format!(
        "HTTP/1.1 302\r\nLocation: http://{}/?t=hush-6\r\nContent-Length: 0\r\n\r\n",
        echo.at
    ));
    let settings = format!(
        "services.job = {{ port = 81, check_ttl = '1h' }}\n[services.web]\nport = 80\n\
         check_http = 'http://hush1:hush2@{}/?token=hush8&a=hush&b=hush-3'\ntimeout = '1m'\n\
         follow_redirects = true\nheaders = {{ X = 'hush/4', Cookie = 'id=hush-5; b=c' }}\n\
         body = '{{\"password\": \"hush7\"}}'",
        first.at
    );
    let agent = start(&machine, &settings);
    let mut script = machine.command(&["service", "check", "job", "--", "echo", "--key", "hush"]);
    let script = Agent::spawn_silent(&mut script);
    wait_for(&machine, "job", "passing");
    wait_for(&machine, "web", "failing: HTTP 500");
    let mut shown = run(&machine, "service ls --checks", 0);
    assert!(shown.contains("--key ***") && shown.contains("Output: *** ***"), "{shown}");
    // The settings hide only the parameters that are named like credentials.
    shown += &get(&machine, "/v1/config").1.replace("?token=<hidden>&a=hush&b=hush-3", "");
    shown.extend(["/v1/state", "/v1/checks"].map(|path| get(&machine, path).1));
    shown += &run(&machine, "service add db --port 80 --check-http localhost/?a=hush", 2);
    for (right, wrong) in [("-3'", "-3"), ("http://", "ftp://")] {
        configure(&machine, &settings.replace(right, wrong));
        shown += &run(&machine, "reload", 78);
    }
    script.terminate();
    shown += &agent.terminate();
    assert!(!shown.contains("hush"), "{shown}");
}

#[test]
fn the_demand_for_a_client_certificate_is_the_reason() {
    let (machine, _agent) = start_one(&[]);
    for (number, version) in [&TLS12, &TLS13].into_iter().enumerate() {
        let builder = ServerConfig::builder_with_provider(bruit_tls::crypto_provider());
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let (server, _) = tls_server(builder.with_client_cert_verifier(Verifier::insecure()));
        for (kind, check) in [("http", "--check-http https://"), ("grpc", "--tls --check-grpc ")] {
            let name = format!("{kind}{number}");
            let options = "--port 443 --tls-skip-verify --timeout 1m --interval 1h";
            run(&machine, &format!("service add {name} {options} {check}{}", server.at), 0);
            wait::poll(
                format_args!("the reason of {name} names the certificate"),
                || statuses(&machine, &name),
                |found| found.ends_with("a client certificate"),
            );
        }
    }
}

#[test]
fn roots_from_the_environment_are_used_or_named_as_the_cause() {
    let builder = ServerConfig::builder_with_provider(bruit_tls::crypto_provider());
    let (server, pem) =
        tls_server(builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth());
    for (variable, contents, is_usable) in [
        ("SSL_CERT_FILE", Some(format!("\u{feff}{pem}")), true),
        ("SSL_CERT_FILE", Some(format!("{pem}-----BEGIN CERTIFICATE-----\n")), true),
        ("SSL_CERT_FILE", Some(String::new()), false),
        ("SSL_CERT_FILE", None, false),
        ("SSL_CERT_DIR", None, false),
    ] {
        let machine = Machine::new();
        if let Some(contents) = contents {
            machine.write("roots", contents);
        }
        let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
        command.env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR");
        let path = machine.path("roots");
        let agent = Agent::spawn(command.env(variable, &path));
        let check = format!("--timeout 1m --check-http https://{}", server.at);
        run(&machine, &format!("service add web --port 443 {check}"), 0);
        if is_usable {
            wait_for(&machine, "web", "passing");
        } else {
            let reason = format!("failing: TLS certificate is not trusted (bad {variable})");
            wait_for(&machine, "web", &reason);
            assert!(run(&machine, "service ls", 0).contains(&path));
            if variable == "SSL_CERT_FILE" {
                for (name, contents) in [("renewed", pem.as_str()), ("kept", "")] {
                    machine.write("roots", contents);
                    run(&machine, "reload", 0);
                    run(&machine, &format!("service add {name} --port 443 {check}"), 0);
                    wait_for(&machine, name, "passing");
                }
            }
            assert!(agent.terminate().contains(&path));
        }
    }
}
