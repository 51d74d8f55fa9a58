//! A rotation in a cluster that delivers events.

use super::Cluster;
use crate::http::{get_from, http, request};
use crate::wait::{self, SetOnDrop};
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
/// The pause between two events of one agent, which makes up to 100 a second in the cluster.
const EVENT_INTERVAL: Duration = Duration::from_millis(120);
/// The number of events that are sent before the rotation, and again after it.
const MARGIN: u64 = 100;
const DELIVERED: &str = "bruit_events_total{kind=\"delivered\"}";
const SUSPICIONS: &str = "bruit_suspicions_begun_total";

/// Returns the value of a counter at each agent.
fn counters(cluster: &Cluster, metric: &str) -> [u64; NAMES.len()] {
    NAMES.map(|name| {
        let page = get_from(&cluster.machine, name, "/metrics").1;
        let value = page.lines().find_map(|line| line.strip_prefix(metric)?.trim().parse().ok());
        value.unwrap_or_else(|| panic!("{metric}: {page}"))
    })
}

#[test]
#[ignore = "runs twelve agents under load"]
fn twelve_agents_rotate_their_key_under_load_without_loss_or_suspicion() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let key_file = cluster.key_file();
    let common = ["--profile", "wan", "--join", cluster.address("a"), "--key-file", &key_file];
    let _agents = NAMES.map(|name| {
        let data = machine.path(name);
        let args = [&common[..], &["--data-dir", &data]].concat();
        if name == "a" {
            machine.start_at(name, cluster.address(name), &args)
        } else {
            machine.start(name, &args)
        }
    });
    cluster.await_members(&NAMES, NAMES.len());
    let delivered = counters(&cluster, DELIVERED);
    let suspicions = counters(&cluster, SUSPICIONS);

    let sent = AtomicU64::new(0);
    let is_done = AtomicBool::new(false);
    let send = |name| {
        let event = request("POST", "/v1/events", "", r#"{"name":"load"}"#);
        while !is_done.load(Ordering::Relaxed) {
            let (status, body) = http(machine, name, &event);
            assert_eq!(status, 200, "{name}: {body}");
            sent.fetch_add(1, Ordering::Relaxed);
            thread::park_timeout(EVENT_INTERVAL);
        }
    };
    let await_margin = || {
        let goal = sent.load(Ordering::Relaxed) + MARGIN;
        wait::until("events are sent", || sent.load(Ordering::Relaxed) >= goal);
    };
    let report = thread::scope(|scope| {
        let _stop = SetOnDrop(&is_done);
        for name in NAMES {
            scope.spawn(move || send(name));
        }
        await_margin();
        let report = cluster.rotate(&["--agent", "a"]);
        await_margin();
        report
    });

    let expected = delivered.map(|before| before + sent.load(Ordering::Relaxed));
    wait::poll(
        format_args!("{expected:?} deliveries"),
        || counters(&cluster, DELIVERED),
        |all| *all == expected,
    );
    assert_eq!(counters(&cluster, SUSPICIONS), suspicions);
    for name in NAMES {
        assert_eq!(cluster.keys(name), json!([report["key"]]), "{name}");
    }
}
