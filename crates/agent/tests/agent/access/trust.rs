//! The host names and trusted networks of `--consul`, and TCP keepalive.

use crate::machine::{Machine, assert_exit, assert_stderr};
use crate::share;
use std::io::{Write, read_to_string};
use std::net::TcpStream;

/// Sends a request such as `GET /`, and returns the response.
fn send(port: u16, host: &str, line: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    write!(stream, "{line} HTTP/1.0\r\nHost: {host}:8500\r\n\r\n").expect("a request");
    read_to_string(stream).expect("a response")
}

#[test]
fn the_lists_are_reloaded_and_let_only_consuls_clients_write() {
    let machine = Machine::new();
    let ports = [share::port(), share::port()];
    let [consul, http] = ports.map(|port| format!("0.0.0.0:{port}"));
    let file = machine.write("bruit.toml", "");
    let _agent = machine
        .start("a", &["-c", &file, "--consul", &consul, "--http", &http, "--http-auth", "off"]);
    assert_exit(&machine.run("wait"), 0);
    for (networks, names, expected) in [
        ("", "", "add it to consul.trusted_networks"),
        ("'127.0.0.0/8'", "", "to allow `consul`, add it to consul.host_names"),
        ("'127.0.0.0/8'", "'Consul.'", "200 OK"),
        ("'127.0.0.2'", "'consul'", "403 Forbidden"),
    ] {
        let settings = format!("[consul]\ntrusted_networks = [{networks}]\nhost_names = [{names}]");
        machine.write("bruit.toml", settings);
        assert_exit(&machine.run("reload"), 0);
        let [consul, http] = ports.map(|port| send(port, "consul", "PUT /v1/kv/a"));
        assert!(consul.contains(expected), "{consul}");
        assert!(http.contains("read-only"), "{http}");
    }
    for (host, status) in [("consul", "200 OK"), ("a", "200 OK"), ("other", "403 Forbidden")] {
        for (port, line) in ports.into_iter().zip(["GET /v1/agent/self", "GET /v1/info"]) {
            let response = send(port, host, line);
            assert!(response.contains(status), "{host} {line}: {response}");
        }
    }
    assert!(send(ports[0], "other", "GET /v1/status/leader").contains("200 OK"));
    for name in ["consul:8500", "*", "10.0.0.1"] {
        let out = machine.bruit(&["agent", "--consul-host-name", name]);
        assert_stderr(&out, 78, &["is not a host name"]);
    }
}

#[test]
fn both_ends_of_an_api_connection_use_keepalive() {
    let machine = Machine::new();
    let port = share::port();
    let address = format!("127.0.0.1:{port}");
    let _agent = machine.start("a", &["--http", &address]);
    let _client = machine.follow(&["monitor", "--agent", &format!("http://{address}")]);
    // The columns are the local address, the remote one, the state (1 is established) and the timer
    // (2 is keepalive).
    for end in [1, 2] {
        crate::wait::until("the keepalive timer runs", || {
            let table = std::fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
            table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).any(|row| {
                row[end].ends_with(&format!(":{port:04X}"))
                    && row[3] == "01"
                    && row[5].starts_with("02")
            })
        });
    }
}
