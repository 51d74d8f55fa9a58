//! Forwarding of HTTP requests to the ring owner of their key.

use crate::http::read_response;
use crate::machine::{Agent, Machine, assert_stderr};
use crate::share::address;
use crate::wait::{self, SetOnDrop, TIMEOUT};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The keys of all requests that have reached an upstream server.
static RECEIVED_KEYS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Starts a server that handles each connection on its own thread, and returns its address.
pub(crate) fn start_server(
    serve: impl Fn(TcpStream) -> io::Result<()> + Copy + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || serve(stream));
        }
    });
    at
}

/// Acts as an upstream server that responds with its name, the request line and the length of the
/// body.
fn serve(name: &str, mut stream: TcpStream) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let (mut first, mut length, mut line) = (String::new(), 0, String::new());
    reader.read_line(&mut first)?;
    while line != "\r\n" {
        line.clear();
        if reader.read_line(&mut line)? == 0 {
            return Ok(());
        }
        assert!(!line.starts_with("ring-passed"), "the header must not reach the upstream");
        if let Some(key) = line.strip_prefix("ring-key: ").map(str::trim) {
            RECEIVED_KEYS.lock().expect("the lock is not poisoned").insert(key.into());
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    if body == b"slow" {
        // Stall for two seconds, or until the agent closes the connection.
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        _ = reader.fill_buf();
    }
    let reply = format!("{name} {} {}", first.trim_end(), body.len());
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{reply}",
        reply.len()
    )
}

/// Sends a raw HTTP request and returns the status and the body of the response.
fn request(to: &str, method: &str, key: Option<&str>, body: &[u8]) -> io::Result<(u16, String)> {
    request_on(TcpStream::connect(to)?, method, key, body)
}

fn request_on(
    mut stream: TcpStream,
    method: &str,
    key: Option<&str>,
    body: &[u8],
) -> io::Result<(u16, String)> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let key = key.map_or_else(String::new, |key| format!("Ring-Key: {key}\r\n"));
    let length = body.len();
    write!(
        stream,
        "{method} /rooms?x=1 HTTP/1.1\r\nHost: x\r\n{key}Connection: close\r\nContent-Length: \
         {length}\r\n\r\n"
    )?;
    stream.write_all(body)?;
    read_response(stream)
}

struct Sidecar {
    name: &'static str,
    agent: Agent,
    forward: String,
    upstream: String,
}

impl Sidecar {
    fn start(machine: &Machine, name: &'static str, join: &[String]) -> Sidecar {
        Sidecar::at(machine, name, join, address(), start_server(move |stream| serve(name, stream)))
    }

    fn at(
        machine: &Machine,
        name: &'static str,
        join: &[String],
        forward: String,
        upstream: String,
    ) -> Sidecar {
        let joins = join.iter().flat_map(|at| ["--join", at]);
        let args = ["--ring", "ready", "--forward", &forward, "--upstream", &upstream]
            .into_iter()
            .chain(joins);
        let (agent, _) = machine.start(name, &args.collect::<Vec<_>>());
        Sidecar { name, agent, forward, upstream }
    }
}

fn start_three_sidecars(machine: &Machine) -> Vec<Sidecar> {
    let first = Sidecar::start(machine, "a", &[]);
    let at = [machine.address_of(first.name)];
    let all = vec![first, Sidecar::start(machine, "b", &at), Sidecar::start(machine, "c", &at)];
    all_ready(machine, &["a", "b", "c"]);
    all
}

/// Waits until each of these agents sees all of them ready.
pub(crate) fn all_ready(machine: &Machine, names: &[&str]) {
    let ready = |ring: &Value| {
        let members = ring["members"].as_array().into_iter().flatten();
        members.filter(|member| member["standing"] == "ready").count() == names.len()
    };
    names.iter().for_each(|name| drop(machine.until(&["ring", "ls", "--agent", name], ready)));
}

#[test]
fn request_through_any_agent_is_served_by_its_owner() {
    let machine = Machine::new();
    let mut all = start_three_sidecars(&machine);
    let owner =
        |key: &str| machine.stdout(&["ring", "lookup", key, "--agent", "a"]).trim().to_owned();
    for key in ["user-1", "user-2", "user-3", "user-4", "user-5", "user-6"] {
        let owner = owner(key);
        for through in &all {
            let got = request(&through.forward, "GET", Some(key), b"").expect("a response");
            assert_eq!(
                got,
                (200, format!("{owner} GET /rooms?x=1 HTTP/1.1 0")),
                "{key} through {}",
                through.name
            );
        }
    }
    // The body is streamed, so it may have any length.
    let body = vec![7; 3 << 20];
    let got = request(&all[0].forward, "POST", Some("user-1"), &body).expect("a response");
    assert_eq!(got, (200, format!("{} POST /rooms?x=1 HTTP/1.1 {}", owner("user-1"), body.len())));
    let (status, problem) = request(&all[0].forward, "GET", None, b"").expect("a response");
    assert!(status == 400 && problem.contains("ring-key"), "{status} {problem}");

    // After a crash the next owner serves the key immediately, long before the failure is detected.
    let key =
        (0..).map(|i| format!("room-{i}")).find(|key| owner(key) == "c").expect("a key owned by c");
    drop(all.pop());
    let (status, served) = request(&all[0].forward, "GET", Some(&key), b"").expect("a response");
    assert!(
        status == 200 && (served.starts_with("a ") || served.starts_with("b ")),
        "{status} {served}"
    );
}

#[test]
fn unreachable_upstream_is_reported() {
    let machine = Machine::new();
    let sidecar = Sidecar::at(&machine, "a", &[], address(), address());
    all_ready(&machine, &["a"]);
    let (status, problem) = request(&sidecar.forward, "GET", Some("x"), b"").expect("a response");
    assert!(
        status == 502 && problem.contains(&format!("a at {}", sidecar.upstream)),
        "{status} {problem}"
    );
    assert_stderr(
        &machine.bruit(&["agent", "--node", "b", "--forward", "127.0.0.1:0"]),
        78,
        &["upstream"],
    );
}

#[test]
fn connection_accepted_before_shutdown_is_served_by_slow_upstream() {
    let machine = Machine::new();
    let sidecar = Sidecar::start(&machine, "a", &[]);
    all_ready(&machine, &["a"]);
    let stream = TcpStream::connect(&sidecar.forward).expect("the server accepts connections");
    sidecar.agent.signal("-TERM");
    wait::until("the port closes", || request(&sidecar.forward, "GET", Some("x"), b"").is_err());
    assert_eq!(request_on(stream, "POST", Some("x"), b"slow").expect("a response").0, 200);
}

/// Restarts each agent in turn under load. A client whose connection is refused tries the next
/// agent. Members repeat only the requests that are idempotent and have no body.
#[test]
fn no_request_is_lost_while_agents_are_restarted() {
    const CLIENTS: u32 = 4;
    let large = vec![7; 100_000];
    let kinds: [(&str, &[u8]); 5] =
        [("GET", b""), ("POST", b""), ("POST", b"small"), ("PATCH", b"small"), ("PUT", &large)];
    let machine = Machine::new();
    let mut all = start_three_sidecars(&machine);
    let entry_points: Vec<String> = all.iter().map(|one| one.forward.clone()).collect();
    let (done, completed) = (AtomicBool::new(false), AtomicU32::new(0));
    let client = |client: u32| {
        let mut lost = Vec::new();
        for i in (client..).step_by(CLIENTS as usize) {
            if done.load(Ordering::Relaxed) {
                break;
            }
            let key = format!("restart-{i}");
            let (method, body) = kinds[i as usize % kinds.len()];
            let tries = (0..entry_points.len()).map(|offset| {
                request(
                    &entry_points[(i as usize + offset) % entry_points.len()],
                    method,
                    Some(&key),
                    body,
                )
            });
            let refused =
                |response: &io::Result<_>| match response.as_ref().map_err(io::Error::kind) {
                    Err(ErrorKind::ConnectionRefused) => true,
                    // The kernel resets connections that arrive between the last accept and the
                    // closing of the port.
                    Err(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
                        !RECEIVED_KEYS.lock().expect("the lock is not poisoned").contains(&key)
                    }
                    _ => false,
                };
            match tries.into_iter().find(|response| !refused(response)) {
                Some(Ok((200, _))) => {}
                other => lost.push(format!("{method} {key}: {other:?}")),
            }
            completed.fetch_add(1, Ordering::Relaxed);
        }
        lost
    };
    let started = Instant::now();
    let lost: Vec<String> = thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|i| scope.spawn(move || client(i))).collect();
        let stop = SetOnDrop(&done);
        for i in 0..all.len() {
            let others = [machine.address_of(all[(i + 1) % 3].name)];
            let Sidecar { name, agent, forward, upstream } = all.remove(i);
            agent.terminate();
            all.insert(i, Sidecar::at(&machine, name, &others, forward, upstream));
            all_ready(&machine, &["a", "b", "c"]);
        }
        wait::until("1,000 requests", || completed.load(Ordering::Relaxed) >= 1_000);
        drop(stop);
        clients.into_iter().flat_map(|client| client.join().expect("no panic")).collect()
    });
    println!(
        "{:.0} requests a second",
        f64::from(completed.load(Ordering::Relaxed)) / started.elapsed().as_secs_f64()
    );
    assert!(lost.is_empty(), "{} of {}: {lost:?}", lost.len(), completed.into_inner());
}
