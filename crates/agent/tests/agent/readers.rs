//! What many readers, and slow ones, cost an agent.

use crate::http::{connect, get, post, read_response, request};
use crate::machine::{Agent, Machine, assert_exit, start_one};
use crate::metrics::{metric, wait_for_metrics};
use crate::share;
use crate::wait::until;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const MIB: usize = 1 << 20;

/// Starts an agent with the smallest budget and `values` keys of 1 MiB.
fn start(values: usize, extra_args: &[&str]) -> (Machine, Agent) {
    let (machine, agent) = start_one(&[&["--kv-max", "16MiB"], extra_args].concat());
    assert_exit(&machine.run("kv ls"), 0);
    for i in 0..values {
        assert_eq!(post(&machine, "PUT", &format!("/v1/kv/k/{i}"), &"v".repeat(MIB)).0, 200);
    }
    (machine, agent)
}

/// Sends a request without reading the response.
fn send(machine: &Machine, path: &str) -> UnixStream {
    let mut stream = connect(machine, "a");
    stream.write_all(request("GET", path, "", "").as_bytes()).unwrap();
    stream
}

#[test]
fn a_stalled_client_of_one_listener_gives_way_to_a_reader_of_the_other() {
    let address = share::address();
    let (machine, _agent) = start(4, &["--consul", &address]);
    let mut stalled = TcpStream::connect(&address).unwrap();
    write!(stalled, "GET /v1/kv/k?recurse HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    stalled.read_exact(&mut [0]).unwrap();
    assert!(
        metric(&machine, "bruit_response_bytes") > metric(&machine, "bruit_response_budget_bytes")
    );
    assert_eq!(get(&machine, "/v1/members").0, 200);
    assert_eq!(metric(&machine, "bruit_slow_readers_closed_total"), 0);

    assert_eq!(get(&machine, "/v1/kv/k/0").1.len(), MIB);
    wait_for_metrics(&machine, &["bruit_slow_readers_closed_total 1", "bruit_response_bytes 0"]);
    assert!(read_response(stalled).unwrap().1.len() < 4 * MIB);
}

#[test]
fn stalled_listings_and_streams_stay_within_the_budget() {
    let (machine, agent) = start(1, &[]);
    let before = agent.memory_kib("VmHWM");
    // The parameter `cut` keeps them from sharing.
    let paths = ["/v1/kv?prefix=k", "/v1/database/stream?from=0-0"];
    let stalled = Vec::from_iter(
        (0..40).map(|i| send(&machine, &format!("{}&cut={}", paths[i % 2], MIB + i))),
    );
    until("all have had a turn", || {
        assert!(metric(&machine, "bruit_response_bytes") < 6 * MIB as u64);
        let turns = ["bruit_responses_rendered_total", "bruit_responses_refused_total"];
        turns.iter().map(|name| metric(&machine, name)).sum::<u64>() >= 40
    });
    let added = agent.memory_kib("VmHWM").saturating_sub(before);
    assert!(added < 24 << 10, "{added} KiB");
    drop(stalled);
    wait_for_metrics(&machine, &["bruit_response_bytes 0", "bruit_responses_queued 0"]);
}

#[test]
fn streams_share_a_large_value() {
    let (machine, _agent) = start(0, &[]);
    let mut streams = Vec::from_iter((0..40).map(|_| send(&machine, "/v1/database/stream")));
    for stream in &mut streams {
        stream.read_exact(&mut [0]).unwrap();
    }
    let before = metric(&machine, "bruit_responses_rendered_total");
    let value = "v".repeat(50_000);
    assert_eq!(post(&machine, "PUT", "/v1/kv/k", &value).0, 200);
    for stream in streams {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        assert!(lines.find(|line| line.starts_with("data:")).unwrap().contains(&value));
    }
    let rendered = metric(&machine, "bruit_responses_rendered_total") - before;
    assert!((1..10).contains(&rendered), "{rendered}");
}

/// Relays connections to `upstream`. Returns its address, and the count of requests for `path`.
fn counting_proxy(upstream: String, path: &'static str) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let count = Arc::new(AtomicUsize::new(0));
    let result = (listener.local_addr().unwrap().to_string(), Arc::clone(&count));
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(&upstream) else { return };
            let requests = BufReader::new(client.try_clone().unwrap());
            let mut responses = server.try_clone().unwrap();
            let count = Arc::clone(&count);
            thread::spawn(move || std::io::copy(&mut responses, &mut client));
            thread::spawn(move || {
                for line in requests.lines().map_while(Result::ok) {
                    count.fetch_add(line.contains(path).into(), Ordering::Relaxed);
                    _ = write!(server, "{line}\r\n");
                }
                server.shutdown(Shutdown::Both)
            });
        }
    });
    result
}

#[test]
fn a_watch_of_a_service_lists_the_members_only_when_it_connects() {
    let machine = Machine::new();
    let address = share::address();
    let _a = machine.start("a", &["--http", &address]);
    let (proxy, listings) = counting_proxy(address, "/v1/members");
    let mut watch = machine.follow(&["watch", "service", "web", "--agent", &proxy, "--", "cat"]);
    let mut register = |port: u16| {
        let body = format!(r#"{{"port":{port}}}"#);
        assert_eq!(post(&machine, "PUT", "/v1/services/web", &body).0, 200);
        watch.until_json(|instances| instances[0]["port"] == port);
        listings.load(Ordering::Relaxed)
    };
    let at_first = register(80);
    assert!(at_first > 0);
    assert_eq!(register(81), at_first);
}
