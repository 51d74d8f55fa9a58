//! The agent's DNS server, with real clients: dig, dnsmasq and HAProxy.

mod instances;

use crate::debian::{require, run};
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, kill};
use crate::metrics::metric;
use crate::pages::blocks;
use crate::share;
use crate::wait::{TIMEOUT, poll, until};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

const DIG: (&str, &str) = ("bind9-dnsutils", "dig");
/// A query for the A records of `a.node.bruit`, without its id.
const QUERY: &[u8] =
    b"\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x01a\x04node\x05bruit\x00\x00\x01\x00\x01";

/// Starts the agent `a`, and returns it with its gossip address and its DNS port.
fn start(machine: &Machine, extra_args: &[&str]) -> (Agent, String, u16) {
    let port = share::port();
    let (agent, at) =
        machine.start("a", &[&["--dns", &format!("127.0.0.1:{port}")], extra_args].concat());
    (agent, at, port)
}

/// Starts `a` and two agents with addresses of their own, each with the service `web`. Returns them
/// with the DNS port.
fn start_cluster(machine: &Machine) -> ([Agent; 3], u16) {
    let (a, seed, port) = start(machine, &[]);
    let [b, c] = [("B.example.org", 2), ("c_1", 3)].map(|(name, host)| {
        let (agent, _) = machine.start_at(
            name,
            &format!("127.0.0.{host}:{}", share::port()),
            &["--join", &seed],
        );
        assert_exit(
            &machine.bruit(&[
                "service",
                "add",
                "web",
                "--port",
                &format!("808{host}"),
                "--agent",
                name,
            ]),
            0,
        );
        agent
    });
    ([a, b, c], port)
}

/// Returns the output of dig, or its error.
pub(crate) fn dig(port: u16, arguments: &str) -> String {
    let mut command = Command::new("dig");
    run(command.args(["-r", "@127.0.0.1", "-p", &port.to_string()]).args(arguments.split(' ')))
        .unwrap_or_else(|why| why)
}

/// Waits until dig prints exactly these records, in any order.
#[track_caller]
fn wait_for_records(port: u16, arguments: &str, expected: &[&str]) {
    let matches = |output: &String| {
        output.lines().collect::<BTreeSet<_>>() == expected.iter().copied().collect()
    };
    poll(arguments, || dig(port, &format!("+short {arguments}")), matches);
}

/// Waits until dig's output has all these parts.
#[track_caller]
fn wait_for_output(port: u16, arguments: &str, parts: &[&str]) {
    poll(
        arguments,
        || dig(port, arguments),
        |output| parts.iter().all(|part| output.contains(part)),
    );
}

#[test]
#[ignore = "needs dig"]
fn dig_follows_the_catalog() {
    require(&[DIG]);
    let machine = Machine::new();
    let ([_a, _b, c], port) = start_cluster(&machine);
    for transport in ["+notcp", "+tcp", "+noedns"] {
        wait_for_records(
            port,
            &format!("{transport} WEB.service.bruit"),
            &["127.0.0.2", "127.0.0.3"],
        );
    }
    let locations = ["1 1 8082 b.example.org.node.bruit.", "1 1 8083 7f000003.addr.bruit."];
    wait_for_records(port, "_web._tcp.service.bruit SRV", &locations);
    wait_for_records(
        port,
        "b.example.org.node.bruit 7f000003.addr.bruit",
        &["127.0.0.2", "127.0.0.3"],
    );
    wait_for_output(
        port,
        "example.org.node.bruit",
        &["status: NOERROR", "ANSWER: 0", "hostmaster.bruit."],
    );
    wait_for_output(
        port,
        "db.service.bruit",
        &["status: NXDOMAIN", "flags: qr aa rd;", "hostmaster.bruit."],
    );
    wait_for_output(port, "example.org", &["status: REFUSED"]);
    wait_for_output(port, "+edns=1 +noednsnegotiation bruit", &["status: BADVERS"]);
    drop(c);
    wait_for_records(port, "web.service.bruit", &["127.0.0.2"]);
    assert_exit(&machine.bruit(&["service", "drain", "web", "--agent", "B.example.org"]), 0);
    wait_for_output(port, "web.service.bruit", &["status: NOERROR", "ANSWER: 0"]);
}

#[test]
#[ignore = "needs dig"]
fn agent_fails_until_it_has_synced_and_marks_stale_answers() {
    require(&[DIG]);
    let (machine, seed) = (Machine::new(), share::address());
    let (_a, _, port) = start(&machine, &["--join", &seed]);
    wait_for_output(port, "web.service.bruit", &["status: SERVFAIL", "EDE: 14"]);
    let (b, _) = machine.start_at("b", &seed, &[]);
    let (c, _) = machine.start("c", &["--join", &seed]);
    assert_exit(&machine.bruit(&["service", "add", "web", "--port", "8080", "--agent", "b"]), 0);
    wait_for_records(
        port,
        "c.node.bruit web.service.bruit SRV",
        &["127.0.0.1", "1 1 8080 b.node.bruit."],
    );
    // One command stops both, so that `c` has no time to confirm the failure of `b`.
    assert!(kill("-STOP", format_args!("{} {}", b.child.id(), c.child.id())));
    wait_for_output(port, "web.service.bruit", &["status: NOERROR", "ANSWER: 1", "EDE: 3"]);
}

#[test]
#[ignore = "needs dig"]
fn domain_and_ttl_are_reloaded() {
    require(&[DIG]);
    let machine = Machine::new();
    let file = machine.write("bruit.toml", "");
    let (_a, _, port) = start(&machine, &["-c", &file]);
    wait_for_records(port, "a.node.bruit", &["127.0.0.1"]);
    std::fs::write(&file, "[dns]\ndomain = \"Consul.\"\nttl = \"1m\"\n").expect("a file");
    assert_exit(&machine.bruit(&["reload"]), 0);
    wait_for_output(port, "a.node.consul", &["60\tIN\tA\t127.0.0.1"]);
    wait_for_output(port, "a.node.bruit", &["status: REFUSED"]);
}

#[test]
#[ignore = "needs dig and dnsmasq"]
fn dnsmasq_forwards_to_the_agent() {
    require(&[DIG, ("dnsmasq-base", "dnsmasq")]);
    let (machine, front) = (Machine::new(), share::port());
    let ([_a, _b, c], port) = start_cluster(&machine);
    let mut dnsmasq = Command::new("dnsmasq");
    dnsmasq.args([
        "--no-daemon",
        "--conf-file=/dev/null",
        "--no-resolv",
        "--no-hosts",
        "--bind-interfaces",
    ]);
    dnsmasq.args([
        "--listen-address=127.0.0.1",
        &format!("--port={front}"),
        &format!("--server=/bruit/127.0.0.1#{port}"),
    ]);
    let _dnsmasq = Agent::of(dnsmasq.stderr(Stdio::null()).spawn().expect("dnsmasq"));
    wait_for_records(front, "web.service.bruit", &["127.0.0.2", "127.0.0.3"]);
    wait_for_output(front, "db.service.bruit", &["status: NXDOMAIN"]);
    drop(c);
    wait_for_records(front, "web.service.bruit SRV", &["1 1 8082 b.example.org.node.bruit."]);
}

/// Returns the addresses of the servers to which HAProxy would send requests.
fn haproxy_servers(socket: &str) -> Option<BTreeSet<String>> {
    let (mut stream, mut state) = (UnixStream::connect(socket).ok()?, String::new());
    stream.write_all(b"show servers state web\n").ok()?;
    stream.read_to_string(&mut state).ok()?;
    let rows = state.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    // The columns are the address, the operational state (2 is running) and the port.
    Some(
        rows.filter(|row| row.len() > 18 && row[5] == "2")
            .map(|row| format!("{}:{}", row[4], row[18]))
            .collect(),
    )
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_fills_its_servers_from_srv_records() {
    require(&[("haproxy", "haproxy")]);
    let machine = Machine::new();
    let ([_a, _b, c], port) = start_cluster(&machine);
    let proxies = ["", "tcp@"].map(|transport| {
        let [file, socket] =
            ["cfg", "sock"].map(|kind| machine.path(&format!("haproxy{}.{kind}", transport.len())));
        let settings = format!(
            "global\n maxconn 16\n nbthread 1\n stats socket {socket}\nresolvers bruit\n \
             nameserver agent {transport}127.0.0.1:{port}\n accepted_payload_size 1232\n hold \
             obsolete 1s\nbackend web\n server-template web 10 _web._tcp.service.bruit resolvers \
             bruit init-addr none\n"
        );
        std::fs::write(&file, settings).expect("a file");
        (
            Agent::of(
                Command::new("haproxy").args(["-db", "-q", "-f", &file]).spawn().expect("haproxy"),
            ),
            socket,
        )
    });
    let wait_for = |expected: &[&str]| {
        for (_, socket) in &proxies {
            until(&format!("{socket} has {expected:?}"), || {
                haproxy_servers(socket).is_some_and(|all| all.iter().eq(expected))
            });
        }
    };
    wait_for(&["127.0.0.2:8082", "127.0.0.3:8083"]);
    drop(c);
    wait_for(&["127.0.0.2:8082"]);
}

/// The first proxy has the manual's configuration. The second asks over UDP, where only some of the
/// records fit.
#[test]
#[ignore = "needs haproxy"]
fn haproxy_keeps_its_servers_while_answers_are_truncated() {
    const INSTANCES: usize = 40;
    require(&[("haproxy", "haproxy")]);
    let machine = Machine::new();
    let table =
        |i| format!("services.web-{i} = {{ name = 'web', port = 80, address = '127.1.0.{i}' }}\n");
    let (_a, _, port) = start(
        &machine,
        &["-c", &machine.write("bruit.toml", (1..=INSTANCES).map(table).collect::<String>())],
    );
    let manual = blocks(include_str!("../../../../docs/dns.md"), "haproxy")[0]
        .1
        .replace("8600", &port.to_string());
    let manual =
        manual.replace("resolvers bruit\n", "resolvers bruit\n    timeout resolve 200ms\n");
    for (name, recipe, expected) in [
        ("tcp", manual.clone(), INSTANCES..=INSTANCES),
        ("udp", manual.replace("tcp@", "").replace("65535", "1232"), 20..=30),
    ] {
        let socket = machine.path(&format!("{name}.sock"));
        let file = machine.write(
            name,
            format!("global\n maxconn 16\n nbthread 1\n stats socket {socket}\n{recipe}"),
        );
        let _proxy = Agent::of(
            Command::new("haproxy").args(["-db", "-q", "-f", &file]).spawn().expect("haproxy"),
        );
        let servers = || haproxy_servers(&socket).unwrap_or_default();
        let queries =
            || metric(&machine, &format!("bruit_dns_requests_total{{transport=\"{name}\"}}"));
        let mut last = BTreeSet::new();
        let mut since = queries();
        // Over UDP, each round takes a query for each server.
        let quiet = if name == "udp" { 500 } else { 20 };
        until(name, || {
            let current = servers();
            if current != last {
                last = current;
                since = queries();
            }
            expected.contains(&last.len()) && queries() >= since + quiet
        });
    }
}

#[test]
fn replies_come_from_the_address_that_was_asked() {
    let machine = Machine::new();
    let ports = [share::port(), share::port()];
    let mut listeners = vec![format!("0.0.0.0:{}", ports[0])];
    listeners.extend(UdpSocket::bind("[::]:0").is_ok().then(|| format!("[::]:{}", ports[1])));
    let (_a, _, port) =
        start(&machine, &listeners.iter().flat_map(|at| ["--dns", at]).collect::<Vec<_>>());
    for server in ports
        .into_iter()
        .take(listeners.len())
        .map(|port| ("127.0.0.53", port))
        .chain([("127.0.0.1", port)])
    {
        // A connected socket receives only from the address that it has asked.
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        socket
            .connect(server)
            .and_then(|()| socket.set_read_timeout(Some(TIMEOUT)))
            .expect("a connection");
        socket.send(&framed_query(7)[2..]).expect("the query is sent");
        let mut response = [0; 512];
        assert!(socket.recv(&mut response).is_ok() && response[1] == 7, "{server:?}");
    }
}

#[test]
#[ignore = "needs dig"]
fn the_own_zone_is_preferred_while_it_has_a_passing_instance() {
    require(&[DIG]);
    let machine = Machine::new();
    let (_a, seed, port) = start(&machine, &["--tag", "zone=east", "--dns-prefer-zone", "true"]);
    let _b = machine.start("b", &["--join", &seed]);
    assert_exit(&machine.run("service add web --port 80 --address 10.0.0.2 --agent b"), 0);
    wait_for_records(port, "web.service.bruit", &["10.0.0.2"]);
    for (command, expected) in [
        ("add web --port 80 --address 2001:db8::1", "10.0.0.2\n"),
        ("add web --port 80 --address 10.0.0.1", "10.0.0.1\n"),
        ("drain web", "10.0.0.2\n"),
    ] {
        assert_exit(&machine.run(&format!("service {command} --agent a")), 0);
        assert_eq!(dig(port, "+short web.service.bruit"), expected);
    }
    assert_exit(&machine.run("service add db --port 80 --address far.example --agent b"), 0);
    wait_for_records(port, "db.service.bruit CNAME", &["far.example."]);
    assert_exit(&machine.run("service add db --port 80 --address near.example --agent a"), 0);
    for _ in 0..20 {
        assert_eq!(dig(port, "+short db.service.bruit CNAME"), "near.example.\n");
    }
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
}

fn framed_query(id: u8) -> Vec<u8> {
    [&[0, 2 + QUERY.len() as u8, 0, id], QUERY].concat()
}

/// Reads a response, and returns its id.
fn read_response(stream: &mut TcpStream) -> u8 {
    let mut length = [0; 2];
    stream.read_exact(&mut length).expect("a length");
    let mut response = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut response).expect("a response");
    response[1]
}

#[test]
fn tcp_is_pipelined_and_idle_connections_are_closed() {
    let machine = Machine::new();
    let (_a, _, port) = start(&machine, &[]);
    let mut idle: Vec<TcpStream> = (0..130).map(|_| connect(port)).collect();
    let mut stream = connect(port);
    stream
        .write_all(&[(0..50).flat_map(framed_query).collect(), vec![0]].concat())
        .expect("the queries are sent");
    assert!((0..50).all(|id| read_response(&mut stream) == id));
    idle.push(stream);
    idle.iter_mut().for_each(|stream| {
        assert_eq!(stream.read(&mut [0]).expect("the agent closes the connection"), 0)
    });
    let closed = |reason: &str| {
        metric(&machine, &format!("bruit_dns_connections_closed_total{{reason=\"{reason}\"}}"))
    };
    until("every connection is counted", || closed("evicted") + closed("timeout") == 131);
    assert!(closed("evicted") > 0 && closed("timeout") > 0);
}

#[test]
fn malformed_packets_are_counted_and_not_logged() {
    let machine = Machine::new();
    let (agent, _, port) = start(&machine, &[]);
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let mut with_bad_option =
        [&[0, 1], QUERY, b"\x00\x00\x29\x04\xd0\x00\x00\x00\x00\x00\x05\x00\x0a\x00\x08\x01"]
            .concat();
    with_bad_option[11] = 1;
    for packet in [&with_bad_option[..], b"", b"short", &[0xFF; 40], &[0x01; 5_000]] {
        socket.send_to(packet, ("127.0.0.1", port)).expect("the packet is sent");
    }
    until("all are counted", || metric(&machine, "bruit_dns_malformed_total") == 4);
    let mut stream = connect(port);
    stream.write_all(&framed_query(9)).expect("the query is sent");
    assert_eq!(read_response(&mut stream), 9);
    let (status, log) = agent.stop("-TERM");
    assert!(status.success() && !log.contains("hickory"), "{log}");
}

#[test]
fn agent_does_not_start_if_it_cannot_serve_dns() {
    let machine = Machine::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a socket");
    let at = taken.local_addr().expect("an address").to_string();
    for (extra_args, code, message) in [
        (&[][..], 1, "cannot serve DNS at"),
        (&["--membership", "partial"], 78, "DNS requires full membership"),
    ] {
        let out = machine
            .bruit(&[&["agent", "--bind", &share::address(), "--dns", &at], extra_args].concat());
        assert_stderr(&out, code, &[message]);
    }
}
