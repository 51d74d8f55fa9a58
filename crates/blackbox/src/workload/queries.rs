//! The workload of queries. Each node has a `bruit handle` process, whose command logs every run in
//! a file.

use super::{Context, Load, Workload, observe_until};
use crate::client::OPERATION_TIMEOUT;
use crate::cluster::handler_log;
use crate::history;
use crate::history::queries::{Event, NodeResult, Query, Run};
use crate::node::Node;
use crate::sandbox::ROOT;
use anyhow::Result;
use fastrand::Rng;
use rustix::param::clock_ticks_per_second;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// The handler's command. `$0` is the run log and `$1` the node. The payload begins with a serial
/// and the node that must fail.
const SCRIPT: &str = r#"read -r serial failing; read -r stat < /proc/$$/stat
echo "$1 $serial $failing $stat" >> "$0"; echo "$serial $$"; [ "$failing" != "$1" ]"#;
/// The clock of `starttime`. The test runs only on Linux, but the workspace must compile elsewhere.
#[cfg(target_os = "linux")]
const UPTIME_CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const UPTIME_CLOCK: ClockId = ClockId::Monotonic;
/// The index of `starttime` among the fields of `/proc/PID/stat` (proc(5)).
const START_TIME_FIELD: usize = 21;
/// Shorter than most pauses and partitions, so that requests arrive after their deadline.
const TIMEOUT: Duration = Duration::from_secs(1);
const SETTLED_TIMEOUT: Duration = Duration::from_secs(5);
/// A payload of this size does not fit a datagram.
const LARGE_PAYLOAD: usize = 20_000;
const HANDLER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct QueriesWorkload {
    next_serial: AtomicU64,
    /// The run log, and the part of its next line that has been read.
    runs: Mutex<(BufReader<File>, String)>,
}

/// The parameters that vary between queries.
#[derive(Default)]
struct Request {
    timeout: Duration,
    parallel: Option<u32>,
    stop_on_failure: bool,
    failing: Option<Node>,
    padding: usize,
}

fn run_log() -> String {
    format!("{ROOT}/query-runs")
}

impl QueriesWorkload {
    pub(super) fn new() -> Result<QueriesWorkload> {
        File::create(run_log())?;
        Ok(QueriesWorkload {
            next_serial: AtomicU64::new(1),
            runs: Mutex::new((BufReader::new(File::open(run_log())?), String::new())),
        })
    }

    fn ask(&self, cx: &Context, node: Node, request: &Request) -> Query {
        let serial = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let failing = request.failing.map_or("none".into(), |node| node.to_string());
        let body = json!({
            "name": "test",
            "payload": format!("{serial} {failing}\n{}", "x".repeat(request.padding)),
            "timeout_ms": request.timeout.as_millis() as u64,
            "parallel": request.parallel,
            "stop_on_failure": request.stop_on_failure,
        });
        let mut query = Query {
            serial,
            timeout: request.timeout,
            is_rolling: request.parallel.is_some(),
            ..Query::default()
        };
        let give_up = cx.history.now() + OPERATION_TIMEOUT;
        let Some(mut stream) = cx.client.post_events(node, "/v1/queries", &body) else {
            return query;
        };
        while !query.is_complete
            && cx.history.now() < give_up
            && let Some(event) = stream.next()
        {
            apply(&mut query, &event.data, cx.history.now());
        }
        query
    }

    /// Records the runs that the handlers have logged since the last call.
    fn record_runs(&self, cx: &Context) {
        let (log, line) = &mut *self.runs.lock().expect("no thread panics with the lock");
        while log.read_line(line).is_ok() && line.ends_with('\n') {
            let run = parse_run(cx, line)
                .unwrap_or_else(|| panic!("a handler logged a malformed run: {line}"));
            cx.history.record(run.started, history::Event::Queries(Event::Run(run)));
            line.clear();
        }
    }

    fn record(&self, cx: &Context, start: Duration, event: Event) {
        self.record_runs(cx);
        cx.history.record(start, history::Event::Queries(event));
    }
}

impl Workload for QueriesWorkload {
    fn load(&self) -> Load {
        // Each query starts a process at every node.
        Load { clients_per_node: 1, max_think_time_ms: 2500 }
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let parallel = (rng.u8(..3) == 0).then(|| rng.u32(1..=2));
        let request = Request {
            timeout: TIMEOUT,
            parallel,
            stop_on_failure: parallel.is_some() && rng.bool(),
            failing: (rng.u8(..4) == 0).then(|| Node(rng.usize(..cx.layout.nodes.len()))),
            padding: if rng.u8(..8) == 0 { LARGE_PAYLOAD } else { 0 },
        };
        let start = cx.history.now();
        let query = self.ask(cx, node, &request);
        self.record(cx, start, Event::Query { node, is_settled: false, query });
    }

    /// Runs the node's handler, which outlives the node's processes. It is restarted if it exits,
    /// as by a service manager.
    fn follow(&self, cx: &Context, node: Node) {
        let log = run_log();
        let name = node.to_string();
        let args = [
            "handle",
            "query:test",
            "--allow-unauthenticated",
            "--",
            "sh",
            "-c",
            SCRIPT,
            &log,
            &name,
        ];
        while !cx.is_stopped() {
            let mut handler = cx
                .client
                .spawn(node, &args, &handler_log(node))
                .expect("the binary has already run");
            while !cx.is_stopped() && matches!(handler.try_wait(), Ok(None)) {
                thread::sleep(HANDLER_CHECK_INTERVAL);
            }
            let _ = handler.kill();
            let _ = handler.wait();
        }
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let request = Request { timeout: SETTLED_TIMEOUT, ..Request::default() };
        for node in cx.layout.nodes.iter() {
            let has_succeeded = |query: &Query| query.has_succeeded_on(cx.layout.nodes);
            let (start, query) = observe_until(cx, || self.ask(cx, node, &request), has_succeeded);
            let has_failed = !has_succeeded(&query);
            self.record(cx, start, Event::Query { node, is_settled: true, query });
            if has_failed {
                return;
            }
        }
    }
}

/// Adds an event of the response to `query`.
fn apply(query: &mut Query, event: &Value, now: Duration) {
    let node = |name: &Value| Node::parse(name.as_str()?);
    let text = |field: &str| event[field].as_str().unwrap_or_default().to_owned();
    match event["type"].as_str() {
        Some("start") => {
            query.start = Some((
                now,
                event["nodes"].as_array().into_iter().flatten().filter_map(node).collect(),
            ))
        }
        Some("result") => {
            let result = |node| NodeResult {
                node,
                received: now,
                outcome: text("outcome"),
                output: text("output"),
            };
            query.results.extend(node(&event["node"]).map(result));
        }
        Some("summary") => query.is_complete = true,
        _ => {}
    }
}

fn parse_run(cx: &Context, line: &str) -> Option<Run> {
    let [node, serial, failing, stat @ ..] = &line.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let ticks: u64 = stat.get(START_TIME_FIELD)?.parse().ok()?;
    // In this order, a delay between the two readings makes the start appear earlier, which cannot
    // cause a violation.
    let now = cx.history.now();
    let uptime = clock_gettime(UPTIME_CLOCK);
    let uptime = Duration::new(uptime.tv_sec as u64, uptime.tv_nsec as u32);
    let age = uptime.saturating_sub(Duration::from_millis(ticks * 1000 / clock_ticks_per_second()));
    Some(Run {
        node: Node::parse(node)?,
        serial: serial.parse().ok()?,
        started: now.saturating_sub(age),
        output: format!("{serial} {}\n", stat[0]),
        succeeds: failing != node,
    })
}
