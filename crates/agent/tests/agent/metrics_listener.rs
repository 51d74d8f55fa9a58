//! `--metrics`, the listener for metrics and probes.

use crate::http::connect;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr};
use crate::share;
use crate::wait::{TIMEOUT, until};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

/// Sends a request without a body, and returns the status and the whole response.
pub(crate) fn request(address: &str, method: &str, path: &str) -> (u16, String) {
    let (mut stream, mut response) =
        (TcpStream::connect(address).expect("the listener accepts connections"), String::new());
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
        .write_all(format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes())
        .expect("sent");
    stream.read_to_string(&mut response).expect("a response");
    (response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), response)
}

#[test]
fn only_metrics_and_probes_are_served() {
    let (machine, address) = (Machine::new(), share::address());
    let _agent = machine.start("a", &["--metrics", &address]);
    until("the agent is ready", || request(&address, "GET", "/readyz?verbose").0 == 200);
    assert_eq!(request(&address, "GET", "/livez").0, 200);
    let (status, page) = request(&address, "GET", "/metrics");
    assert!(
        status == 200 && page.contains("\nbruit_ready 1\n") && page.contains("connection: close"),
        "{page}"
    );

    let document: serde_json::Value = serde_json::from_str(bruit_api::OPENAPI).expect("JSON");
    for path in
        document["paths"].as_object().expect("paths").keys().map(String::as_str).chain(["/"])
    {
        let expected =
            if ["/metrics", "/livez", "/readyz"].contains(&path) { [200, 405] } else { [404, 404] };
        let path = path.replace(['{', '}'], "");
        assert_eq!(
            ["GET", "POST"].map(|method| request(&address, method, &path).0),
            expected,
            "{path}"
        );
    }
}

/// With 300 file descriptors the API has 100 connections. Were the limit shared, each further
/// scrape would close the oldest idle connection, which is the one on the control socket.
#[test]
fn many_scrapers_do_not_displace_a_client_of_the_control_socket() {
    let (machine, address) = (Machine::new(), share::address());
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "ulimit -n 300 && exec \"$@\"",
        "sh",
        env!("CARGO_BIN_EXE_bruit"),
        "agent",
        "--node",
        "a",
    ]);
    let _agent = Agent::spawn(
        command
            .args(["--bind", "127.0.0.1:0", "--metrics", &address])
            .env("XDG_RUNTIME_DIR", &machine.0),
    );
    // On a stalled machine the client's connection can time out by itself.
    until("the client's connection outlasts the scrapers'", || {
        let (mut client, mut response) = (connect(&machine, "a"), String::new());
        let _scrapers: Vec<TcpStream> =
            (0..120).map(|_| TcpStream::connect(&address).expect("a connection")).collect();
        assert_eq!(request(&address, "GET", "/livez").0, 200);
        let _ = client.write_all(b"GET /v1/info HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let _ = client.read_to_string(&mut response);
        response.starts_with("HTTP/1.1 200 ")
    });
}

#[test]
fn an_unusable_address_is_reported() {
    let (machine, address) = (Machine::new(), share::address());
    let shared = machine.bruit(&["config", "validate", "--http", &address, "--metrics", &address]);
    assert_stderr(&shared, 78, &["metrics and http both listen"]);
    assert_exit(&machine.bruit(&["config", "validate", "--metrics", "localhost"]), 78);

    let _agent = machine.start("a", &["--metrics", &address]);
    assert_stderr(
        &machine.bruit(&["agent", "--node", "b", "--bind", "127.0.0.1:0", "--metrics", &address]),
        1,
        &[&address],
    );
}
