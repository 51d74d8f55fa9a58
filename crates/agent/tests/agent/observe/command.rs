//! The output, exit codes and metrics of `bruit observe`, against mock Cassandra nodes.

use crate::debian::{require, run};
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, text};
use crate::{share, wait};
use bruit_observe::cassandra::fixture;
use serde_json::Value;
use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Command;
use tokio::sync::oneshot;

/// A mock node, which runs until it is dropped.
struct MockNode {
    address: String,
    _running: oneshot::Sender<()>,
}

impl MockNode {
    fn start(endpoints: usize) -> MockNode {
        let (address, (running, stopped)) = (share::address(), oneshot::channel::<()>());
        let listener = TcpListener::bind(&address).unwrap();
        listener.set_nonblocking(true).unwrap();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let listener = listener.try_into().unwrap();

                tokio::select! {
                    _ = stopped => {}
                    () = fixture::serve(listener, fixture::ack(endpoints, 4)) => {}
                }
            });
        });
        MockNode { address, _running: running }
    }
}

/// Returns a command that observes exactly these nodes.
fn observe(machine: &Machine, nodes: &[&str], options: &[&str]) -> Command {
    let (target, count) = (format!("cassandra://{}", nodes.join(",")), nodes.len().to_string());
    machine
        .command(&[&["observe", &target, "--cluster", "test", "--nodes", &count], options].concat())
}

#[test]
fn nodes_that_agree_exit_0() {
    let (machine, a, b) = (Machine::new(), MockNode::start(2), MockNode::start(2));
    let out =
        observe(&machine, &[&a.address, &b.address], &["--once", "--exchange"]).output().unwrap();
    assert_exit(&out, 0);
    let printed = text(&out.stdout);
    for expected in [
        "\nsyn  127.1.0.1:7000:1700000000:100 ",
        "\n127.1.0.2:7000  alive   NORMAL  dc1  rack1  5.0.9",
        "2 alive; 2 nodes agree",
    ] {
        assert!(printed.contains(expected), "{expected:?} is not in {printed}");
    }
}

#[test]
fn a_yaml_file_may_be_utf_16_but_not_binary() {
    let (machine, node) = (Machine::new(), MockNode::start(2));
    let (host, port) = node.address.split_once(':').unwrap();
    let yaml =
        format!("\u{feff}cluster_name: test\r\nlisten_address: {host}\r\nstorage_port: {port}\r\n");
    let file = machine.write(
        "cassandra.yaml",
        yaml.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    );
    assert_exit(&machine.bruit(&["observe", &file, "--once", "--nodes", "1"]), 0);
    fs::write(&file, b"\x1f\x8b\x08 compressed").unwrap();
    assert_stderr(&machine.bruit(&["observe", &file, "--once"]), 78, &["is not valid text"]);
}

#[test]
fn an_endpoint_that_only_one_node_knows_exits_5() {
    let (machine, a, b) = (Machine::new(), MockNode::start(2), MockNode::start(3));
    let out =
        observe(&machine, &[&a.address, &b.address], &["--once", "-o", "json"]).output().unwrap();
    assert_exit(&out, 5);
    let found = &serde_json::from_slice::<Value>(&out.stdout).unwrap()["disagreements"][0];
    assert_eq!(
        [&found["kind"], &found["member"], &found["values"]["unknown"][0]],
        ["presence", "127.1.0.3:7000", &a.address]
    );
}

#[test]
fn unreachable_nodes_exit_3_and_misplaced_options_exit_2() {
    let (machine, closed) = (Machine::new(), share::address());
    for target in [format!("serf://{closed}"), format!("cassandra://{closed} --cluster test")] {
        let out = machine.bruit(&format!("observe --once {target}").split(' ').collect::<Vec<_>>());
        assert_exit(&out, 3);
        assert!(out.stdout.is_empty() && text(&out.stderr).contains(&closed), "{out:?}");
    }
    for options in [
        "cassandra://AT",
        "cassandra://AT --cluster a --label b",
        "serf://AT --cluster a",
        "serf://AT --nodes 17",
        "AT",
    ] {
        let line = format!("observe --once {}", options.replace("AT", &closed));
        assert_exit(&machine.run(&line), 2);
    }
}

#[test]
#[ignore = "needs curl and promtool"]
fn the_last_view_stays_in_the_metrics_when_no_node_answers() {
    require(&[("curl", "curl"), ("prometheus", "promtool")]);
    let (machine, node, metrics) = (Machine::new(), MockNode::start(2), share::address());
    let (address, log, page) = (node.address.clone(), machine.path("log"), machine.path("metrics"));
    let mut command = observe(&machine, &[&address], &["--metrics", &metrics]);
    let observer = Agent::spawn_silent(command.stdout(File::create(&log).unwrap()));
    let has = |line: &str| {
        let scraped = run(Command::new("curl").args([
            "-fs",
            "--noproxy",
            "*",
            "-o",
            &page,
            &format!("http://{metrics}/metrics"),
        ]));
        scraped.is_ok() && fs::read_to_string(&page).unwrap().contains(line)
    };
    wait::until("both endpoints are alive", || has("bruit_observe_members{status=\"alive\"} 2\n"));
    assert_exit(
        &Command::new("promtool")
            .args(["check", "metrics"])
            .stdin(File::open(&page).unwrap())
            .output()
            .unwrap(),
        0,
    );

    drop(node);
    wait::until("the node is down", || {
        has(&format!("bruit_observe_node_up{{node=\"{address}\"}} 0\n"))
    });
    assert!(has("bruit_observe_members{status=\"alive\"} 2\n"));
    wait::until("the log names the node", || {
        fs::read_to_string(&log).unwrap().contains(&format!("Z node {address}: "))
    });
    assert!(fs::read_to_string(&log).unwrap().contains("Z member 127.1.0.2:7000: alive\n"));
    observer.terminate();
}
