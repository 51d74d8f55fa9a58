//! The forwarder as an HTTP intermediary.

use crate::debian::require;
use crate::forward::{all_ready, start_server};
use crate::machine::{Agent, Machine, assert_contains, assert_contains_all, assert_exit, text};
use crate::share::address;
use crate::wait::{self, TIMEOUT};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// Reads up to and including `end`, or to the end of the stream.
fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let (mut read, mut byte) = (Vec::new(), [0]);
    while !read.ends_with(end.as_bytes()) && stream.read(&mut byte).is_ok_and(|length| length == 1)
    {
        read.push(byte[0]);
    }
    text(&read)
}

/// Starts a server that returns each request as its body, with a trailer and a false length. After
/// an upgrade it echoes.
fn echo() -> String {
    start_server(|mut stream| {
        let mut request = read_until(&mut stream, "\r\n\r\n");
        if request.contains("upgrade: websocket") {
            write!(
                stream,
                "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: \
                 websocket\r\n\r\n"
            )?;
            return std::io::copy(&mut stream.try_clone()?, &mut stream).map(drop);
        }
        if request.contains("chunked") {
            request += &read_until(&mut stream, "\r\n\r\n");
        }
        let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: \
                    3\r\nTransfer-Encoding: chunked\r\nTrailer: sum";
        write!(stream, "{head}\r\n\r\n{:x}\r\n{request}\r\n0\r\nsum: out\r\n\r\n", request.len())
    })
}

/// Starts an agent for each upstream; returns them and the address of the first forwarder.
fn cluster(machine: &Machine, upstreams: &[&str], extra_args: &[&str]) -> (Vec<Agent>, String) {
    let (names, seed, entry) = (&["a", "b", "c"][..upstreams.len()], address(), address());
    let start = |(name, upstream): (&&str, &&str)| {
        let (bind, forward) =
            if *name == "a" { (seed.clone(), entry.clone()) } else { (address(), address()) };
        let args =
            ["--ring", "ready", "--join", &seed, "--forward", &forward, "--upstream", upstream];
        machine.start_at(name, &bind, &[&args, extra_args].concat()).0
    };
    let agents = names.iter().zip(upstreams).map(start).collect();
    all_ready(machine, names);
    (agents, entry)
}

fn send(to: &str, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(to).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn round_trip(to: &str, key: u32, head: &str, body: &str) -> String {
    read_until(
        &mut send(to, &format!("{head}\r\nRing-Key: {key}\r\nConnection: close\r\n\r\n{body}")),
        "\0",
    )
}

const UPGRADE: &str =
    "GET / HTTP/1.1\r\nHost: x\r\nRing-Key: k\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";

#[test]
fn messages_keep_their_meaning_on_the_way_to_any_owner() {
    let machine = Machine::new();
    let (_agents, at) = cluster(&machine, &[&address(), &address(), &echo()], &[]);
    for key in 0..24 {
        let head = "GET http://app.test/x HTTP/1.1\r\nHost: other\r\nX-Forwarded-For: \
                    192.0.2.1\r\nX-Forwarded-For: 192.0.2.2\r\nTE: trailers\r\nTrailer: \
                    sum\r\nTransfer-Encoding: chunked";
        let response = round_trip(&at, key, head, "5\r\nquery\r\n0\r\nsum: in\r\n\r\n");
        for part in [
            "GET /x HTTP/1.1",
            "host: app.test",
            "192.0.2.1, 192.0.2.2, ",
            "1.1 bruit",
            "query",
            "sum: in",
            "sum: out",
        ] {
            assert!(response.contains(part), "{part}: {response}");
        }
        assert!(
            !["content-length", "expect", "ring-target"].iter().any(|name| response.contains(name)),
            "{response}"
        );
        assert_contains(
            &round_trip(&at, key, "POST / HTTP/1.0\r\nContent-Length: 0", ""),
            "host: ",
        );
        assert!(!round_trip(&at, key, "HEAD / HTTP/1.1\r\nHost: x", "").contains("content-length"));
    }
    for (head, status) in [
        ("GET / HTTP/1.1", 400),
        ("GET / HTTP/1.1\r\nHost: a\r\nHost: b", 400),
        ("GET / HTTP/1.1\r\nHost: a\r\nRing-Target: 1/2", 421),
        ("OPTIONS / HTTP/1.1\r\nHost: a\r\nMax-Forwards: 0", 200),
    ] {
        let response = round_trip(&at, 0, head, "");
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && !response.contains("via:"),
            "{head}: {response}"
        );
    }
    let mut socket = send(&at, UPGRADE);
    assert!(read_until(&mut socket, "\r\n\r\n").starts_with("HTTP/1.1 101"));
    socket.write_all(b"ping").unwrap();
    assert_eq!(read_until(&mut socket, "ping"), "ping");

    let health = machine.stdout(&["health", "--agent", "a", "-o", "json"]);
    assert_contains_all(&health, &[r#""ready":false"#, "start it, or correct `upstream`"]);
    assert_exit(
        &machine.bruit(&["agent", "--ring", "ready", "--forward", &at, "--upstream", &at]),
        78,
    );
}

#[test]
fn a_tunnel_holds_its_connection_slot_until_it_closes() {
    let machine = Machine::new();
    let config = machine.write("limit.toml", "forward_connections = 1\n");
    let (_agents, at) = cluster(&machine, &[&echo()], &["-c", &config]);
    let mut socket = send(&at, UPGRADE);
    assert!(read_until(&mut socket, "\r\n\r\n").starts_with("HTTP/1.1 101"));
    assert!(round_trip(&at, 0, "GET / HTTP/1.1\r\nHost: x", "").starts_with("HTTP/1.1 503"));
    drop(socket);
    wait::until("the slot is free", || {
        round_trip(&at, 0, "GET / HTTP/1.1\r\nHost: x", "").starts_with("HTTP/1.1 200")
    });
}

#[test]
#[ignore = "needs nginx"]
fn nginx_stores_uploads_that_other_owners_could_not_take() {
    require(&[("nginx-light", "nginx")]);
    let machine = Machine::new();
    let (root, config, nginx) = (machine.path("www"), machine.path("nginx.conf"), address());
    std::fs::create_dir(&root).unwrap();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {root};"))
        .concat();
    let http = format!(
        "access_log off; {temporary} server {{ listen {nginx}; root {root}; dav_methods PUT; }}"
    );
    std::fs::write(
        &config,
        format!("daemon off; master_process off; pid {root}/pid; events {{}} http {{ {http} }}"),
    )
    .unwrap();
    let _nginx = Agent::spawn_silent(Command::new("nginx").args(["-e", "stderr", "-c", &config]));
    wait::until("nginx listens", || TcpStream::connect(&nginx).is_ok());
    let (_agents, at) = cluster(&machine, &[&address(), &address(), &nginx], &[]);
    for key in 0..24 {
        let body = "x".repeat([10, 300_000][key as usize % 2]);
        let stored = round_trip(
            &at,
            key,
            &format!("PUT /{key} HTTP/1.1\r\nHost: x\r\nContent-Length: {}", body.len()),
            &body,
        );
        assert!(stored.starts_with("HTTP/1.1 201"), "{stored}");
        assert!(
            round_trip(&at, key, &format!("GET /{key} HTTP/1.1\r\nHost: x"), "")
                .ends_with(&format!("\r\n\r\n{body}"))
        );
    }
}

#[test]
fn an_upload_times_out_only_when_it_stops_making_progress() {
    let machine = Machine::new();
    let config = machine.write("timeout.toml", "forward_timeout = \"4s\"\n");
    let (_agents, at) = cluster(&machine, &[&echo()], &["-c", &config]);
    let head = "POST / HTTP/1.1\r\nHost: x\r\nRing-Key: k\r\nTransfer-Encoding: chunked\r\n\r\n";
    let (mut stalled, mut steady) = (send(&at, head), send(&at, head));
    // The steady upload lasts until the other one has timed out, and a little longer.
    stalled.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    wait::until("the stalled upload times out", || {
        steady.write_all(b"1\r\nx\r\n").unwrap();
        stalled.peek(&mut [0]).is_ok()
    });
    assert!(read_until(&mut stalled, "\r\n").starts_with("HTTP/1.1 408"));
    steady.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    assert!(steady.peek(&mut [0]).is_err(), "the steady upload was answered early");
    steady.set_read_timeout(Some(TIMEOUT)).unwrap();
    steady.write_all(b"0\r\n\r\n").unwrap();
    assert!(read_until(&mut steady, "\r\n").starts_with("HTTP/1.1 200"));
}
