//! `/v1/stream`, and slow or idle clients.

use crate::effort;
use crate::http::connect;
use crate::machine::{Machine, assert_exit, start_one};
use crate::metrics::wait_for_metrics;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{BufRead, BufReader, Lines, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// Returns the field lines of the next server-sent event block.
fn block(lines: &mut impl Iterator<Item = std::io::Result<String>>) -> Vec<String> {
    let mut lines = lines.by_ref().map(|l| l.expect("UTF-8 text"));
    let first =
        lines.by_ref().find(|l| l.starts_with("id:") || l.starts_with("event:")).expect("a block");
    [first].into_iter().chain(lines.take_while(|l| !l.is_empty())).collect()
}

/// Returns the next event of this kind, or of any kind if `kind` is empty. Skips blocks that carry
/// only an id.
pub(crate) fn event(
    lines: &mut impl Iterator<Item = std::io::Result<String>>,
    kind: &str,
) -> Vec<String> {
    let kind = format!("event: {kind}");
    std::iter::repeat_with(|| block(lines))
        .find(|block| block.iter().any(|l| l.starts_with(&kind)))
        .expect("an event")
}

/// Opens a stream on agent `a` with these headers, and consumes the response head.
pub(crate) fn open(machine: &Machine, headers: &str) -> Lines<BufReader<UnixStream>> {
    let mut stream = connect(machine, "a");
    write!(stream, "GET /v1/stream HTTP/1.1\r\nHost: x\r\n{headers}\r\n").expect("sent");
    let mut lines = BufReader::new(stream).lines();
    let head: Vec<String> =
        lines.by_ref().map(|l| l.expect("UTF-8 text")).take_while(|l| !l.is_empty()).collect();
    assert!(head.iter().any(|l| l == "content-type: text/event-stream"), "{head:?}");
    lines
}

#[test]
fn stream_resumes_after_last_event_id_and_reports_gaps() {
    let (machine, _a) = start_one(&[]);
    let mut first = open(&machine, "");
    for i in 0..3 {
        assert_exit(&machine.bruit(&["event", &format!("e{i}")]), 0);
    }
    let seen: Vec<Vec<String>> = (0..3).map(|_| event(&mut first, "event")).collect();
    assert!(seen[2][2].contains("\"e2\""), "{seen:?}");
    let id = seen[0][0].trim_start_matches("id:").trim();
    let mut resumed = open(&machine, &format!("Last-Event-ID: {id}\r\n"));
    assert_eq!(
        (event(&mut resumed, "event"), event(&mut resumed, "event")),
        (seen[1].clone(), seen[2].clone())
    );
    let mut other = open(&machine, "Last-Event-ID: 0000000000000001.5\r\n");
    assert!(event(&mut other, "").join("\n").contains("\"restarted\":true"));
}

/// The initial id lets a client resume without loss if its connection breaks before the first
/// event.
#[test]
fn a_stream_begins_with_an_id() {
    let (machine, _a) = start_one(&[]);
    let first_block = block(&mut open(&machine, ""));
    let id = first_block[0].strip_prefix("id:").map(str::trim).expect("an id");
    assert_eq!(first_block.len(), 1, "nothing is dispatched: {first_block:?}");
    assert_exit(&machine.bruit(&["event", "missed"]), 0);
    let mut resumed = open(&machine, &format!("Last-Event-ID: {id}\r\n"));
    assert!(event(&mut resumed, "").join("\n").contains("\"missed\""));
    // An id from an earlier run of the agent causes one `lagged` event, which has an id to resume
    // from.
    let lagged = event(&mut open(&machine, "Last-Event-ID: 0000000000000001.5\r\n"), "");
    let next = lagged.iter().find_map(|l| l.strip_prefix("id:")).expect("an id").trim();
    let mut next = open(&machine, &format!("Last-Event-ID: {next}\r\n"));
    assert!(!event(&mut next, "").join("\n").contains("lagged"));
}

/// Raises the limit on open files to its hard maximum.
fn raise_descriptors() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the limit is raised");
}

fn subscribe(machine: &Machine) -> UnixStream {
    let mut stream = connect(machine, "a");
    stream.write_all(b"GET /v1/stream HTTP/1.1\r\nHost: x\r\n\r\n").expect("sent");
    stream
}

/// Half of the subscribers never read. Each event is 600 bytes, so 300 events overflow a
/// socket's kernel buffer.
#[test]
fn stalled_subscribers_do_not_block_others() {
    const EVENTS: usize = 300;
    let half = effort::sample_or(20, 500);
    raise_descriptors();
    let (machine, a) = start_one(&[]);
    let stalled: Vec<UnixStream> = (0..half).map(|_| subscribe(&machine)).collect();
    let readers: Vec<_> = (0..5)
        .map(|_| {
            let mut streams: Vec<_> =
                (0..half / 5).map(|_| BufReader::new(subscribe(&machine)).lines()).collect();
            std::thread::spawn(move || {
                // A line from each in turn, so that none is left unread until the server closes it.
                let last = format!("\"e{}\"", EVENTS - 1);
                while !streams.is_empty() {
                    streams.retain_mut(|lines| {
                        !lines
                            .next()
                            .expect("the stream stays open")
                            .expect("UTF-8 text")
                            .contains(&last)
                    });
                }
            })
        })
        .collect();
    wait_for_metrics(&machine, &[&format!("bruit_control_streams {}", 2 * half)]);
    let payload = "x".repeat(500);
    for i in 0..EVENTS {
        let body = format!("{{\"name\":\"e{i}\",\"payload\":\"{payload}\"}}");
        let mut stream = connect(&machine, "a");
        // A request that waited for a subscriber would be answered only when the agent drops that
        // one, after 30 s.
        stream.set_read_timeout(Some(Duration::from_secs(25))).expect("a timeout");
        write!(
            stream,
            "POST /v1/events HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("sent");
        let status = BufReader::new(stream)
            .lines()
            .next()
            .expect("a response")
            .expect("the request does not wait for subscribers");
        assert_eq!(status, "HTTP/1.1 200 OK");
    }
    readers
        .into_iter()
        .for_each(|reader| reader.join().expect("every reader receives the last event"));
    assert_eq!(machine.health(&[])["checks"]["connected"], true);
    // The bound allows 16 KiB of read and write buffer per connection, plus the memory of the
    // tasks.
    assert!(a.memory_kib("VmRSS") < 96 << 10, "{} KiB", a.memory_kib("VmRSS"));
    drop(stalled);
}

#[test]
fn idle_connections_do_not_lock_out_clients() {
    raise_descriptors();
    let (machine, _a) = start_one(&[]);
    let mut stream = BufReader::new(subscribe(&machine)).lines();
    let mut idle = Vec::new();
    for i in 0..4000 {
        let mut connection = connect(&machine, "a");
        if i >= 3000 {
            let _ = connection.write_all(
                b"POST /v1/events HTTP/1.1
Host: x
Content-Length: 60000
",
            );
        }
        idle.push(connection);
        // A command times out after 2.5 s, long before idle connections are closed.
        // Running it often ensures that it never queues behind more connections than a
        // slow machine accepts in that time.
        if i % 100 == 0 {
            assert_exit(&machine.bruit(&["info"]), 0);
        }
    }
    assert_exit(&machine.bruit(&["event", "e"]), 0);
    assert!(stream.any(|line| line.expect("the stream is not closed as idle").contains("\"e\"")));
}

/// A mock agent breaks the first stream in the middle of an event, as an agent does when the reader
/// stalls.
#[test]
fn monitor_resumes_after_the_last_complete_event() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("agent.sock");
    let listener = std::os::unix::net::UnixListener::bind(&path).expect("a socket");
    let agent = std::thread::spawn(move || {
        let bodies =
            ["id: 1.1\ndata: {\"n\":1}\n\nid: 1.2\ndata: {", "id: 1.2\ndata: {\"n\":2}\n\n"];
        bodies.map(|body| {
            let (mut socket, _) = listener.accept().expect("a client");
            let mut lines =
                BufReader::new(socket.try_clone().expect("a socket")).lines().map_while(Result::ok);
            let mut request =
                || lines.by_ref().take_while(|line| !line.is_empty()).collect::<Vec<_>>();
            assert!(request()[0].contains("/livez"));
            socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").expect("sent");
            let last_id = request()
                .iter()
                .find_map(|line| line.strip_prefix("last-event-id: ").map(str::to_owned));
            let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
            write!(socket, "{head}{:x}\r\n{body}\r\n", body.len()).expect("sent");
            last_id
        })
    });
    let output = Machine::new().bruit(&[
        "monitor",
        "-o",
        "jsonl",
        "--agent",
        path.to_str().expect("UTF-8 text"),
    ]);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "{\"n\":1}\n{\"n\":2}\n");
    assert_eq!(agent.join().expect("no panic"), [None, Some("1.1".to_owned())]);
    assert_eq!(output.status.code(), Some(3), "the monitor exits once the agent is gone");
}
