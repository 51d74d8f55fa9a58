//! Library nodes with no features and with all of them, beside real agents.

use super::Cluster;
use crate::machine::{Agent, assert_exit, text};
use crate::wait;
use bruit::ring::{self, RingStatus};
use bruit::service::Service;
use bruit::{AggregateConfig, Node};
use serde_json::json;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::Duration;

/// Builds an example outside the workspace's own build, which enables every feature.
fn build_without_features() -> PathBuf {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("default-features");
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "-p", "bruit", "--example", "beside_agents", "--target-dir"]).arg(&target);
    assert_exit(&build.output().unwrap(), 0);
    target.join("debug/examples/beside_agents")
}

fn start_agent(cluster: &Cluster, name: &str) -> Agent {
    cluster.join_with(name, &["--data-dir", &cluster.machine.path(name), "--ring", "ready"])
}

/// Returns the process and its input. It leaves when the input is dropped.
fn start_plain(cluster: &Cluster, program: &Path) -> (Agent, ChildStdin) {
    let machine = &cluster.machine;
    let output = File::options().create(true).append(true).open(machine.path("events")).unwrap();
    let mut command = Command::new(program);
    command.args(["plain", cluster.address("d"), cluster.address("a")]);
    command.args([cluster.key_file(), machine.path("plain")]);
    let mut child = command.stdin(Stdio::piped()).stdout(output).spawn().unwrap();
    let input = child.stdin.take().unwrap();
    (Agent::of(child), input)
}

async fn start_full(cluster: &Cluster) -> Node {
    let builder = cluster
        .library_node("full")
        .data_dir(cluster.machine.path("full"))
        .key_rotation()
        .kv(bruit::kv::Config::default())
        .aggregate(AggregateConfig::default())
        .service(Service::new("web", 80).unwrap())
        .ring(ring::Config::default())
        .ring_status(RingStatus::Ready);
    let node = builder.start().await.unwrap();
    node.wait_for_cluster(Duration::from_secs(120)).await.unwrap();
    node.aggregate().set("jobs", 7.0).await.unwrap();
    node
}

/// Waits until every feature works at both agents, as it would without the plain node.
fn await_all_features(cluster: &Cluster) {
    let machine = &cluster.machine;
    cluster.await_members(&["a", "b"], 4);
    for agent in ["a", "b"] {
        for (line, expected) in [
            (
                "agg get jobs --fn sum",
                "7  (3 of 3 responded, 1 with a value; without aggregates: plain)",
            ),
            ("kv put key value --ack 3", ""),
            ("service ls web", "full"),
            ("ring ls", "full"),
            ("health", ""),
        ] {
            let deadline = wait::Deadline::new();
            loop {
                let out = machine.run(&format!("{line} --agent {agent}"));
                if out.status.success() && text(&out.stdout).contains(expected) {
                    break;
                }
                deadline.pause(format_args!("{line}: {out:?}"));
            }
        }
    }
}

#[test]
#[ignore = "builds the library with default features"]
fn library_nodes_pass_through_a_rolling_restart_and_rotations() {
    let program = build_without_features();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let agents = ["a", "b"].map(|name| (name, start_agent(&cluster, name)));
    let (plain, input) = start_plain(&cluster, &program);
    let full = runtime.block_on(start_full(&cluster));
    await_all_features(&cluster);
    assert_exit(&machine.run("event before --wait all --timeout 50s --agent a"), 0);
    cluster.rotate(&["--agent", "a"]);

    // Each node restarts with the retired key in its key file.
    let mut restarted = Vec::new();
    for (name, agent) in agents {
        agent.terminate();
        restarted.push(start_agent(&cluster, name));
        await_all_features(&cluster);
    }
    runtime.block_on(full.leave()).unwrap();
    let full = runtime.block_on(start_full(&cluster));
    await_all_features(&cluster);
    drop(input);
    assert!(plain.wait().0.success());
    assert_exit(&machine.run("event while-down --agent a"), 0);
    let _plain = start_plain(&cluster, &program);
    await_all_features(&cluster);

    let key = json!([cluster.rotate(&["--agent", "b"])["key"]]);
    for name in ["a", "b", "plain", "full"] {
        assert_eq!(cluster.keys_in(&machine.path(&format!("{name}/keyring"))), key, "{name}");
    }
    await_all_features(&cluster);
    assert!(runtime.block_on(full.kv().get("key")).unwrap().is_some());
    wait::until("the event arrives", || machine.read("events").contains("while-down"));
    assert_eq!(machine.read("events"), "event \"before\"\nevent \"while-down\"\n");
}
