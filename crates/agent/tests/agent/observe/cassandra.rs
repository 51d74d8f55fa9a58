//! `bruit observe` against real Cassandra nodes, each in a network namespace.
//!
//! `BRUIT_TEST_CASSANDRA=4.1.10` selects another release. The test with TLS needs 5.0 or later.

mod node;

use crate::machine::{Follower, assert_exit, assert_stderr};
use crate::namespaces::{Network, network};
use crate::wait::{Deadline, poll};
use node::{CLUSTER, Node, release};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const FIRST: &str = "10.77.0.1:7000";
const SECOND: &str = "10.77.0.2:7000";
/// The address of the third host, on which the command runs.
const OBSERVER: &str = "10.77.0.3";

fn set_up(tag: &str) -> (Network, PathBuf) {
    (network(tag, 3, None), node::jars())
}

/// Returns the warnings that name our address, or that come from a thread that handles connections
/// or gossip and are not about the connection between the two nodes.
fn warnings_about_us(node: &Node) -> Vec<String> {
    let mut warnings = node.warnings(&[OBSERVER, "[GossipStage", "[Messaging-EventLoop"]);
    warnings.retain(|line| !(line.contains("10.77.0.1") && line.contains("10.77.0.2")));
    warnings
}

fn observe(network: &Network, args: &[&str]) -> Command {
    let mut command = network.command(3, env!("CARGO_BIN_EXE_bruit"));
    command.args(["observe", "-o", "json"]).args(args);
    command
}

/// Runs the command with `--once`. It is repeated while a slow node does not answer in time.
fn once(network: &Network, args: &[&str]) -> Output {
    poll(
        "an answer",
        || observe(network, args).arg("--once").output().unwrap(),
        |out| out.status.code() != Some(3),
    )
}

/// Returns one field of each element of a list in a report.
fn column(report: &Value, list: &str, field: &str) -> Value {
    report[list].as_array().into_iter().flatten().map(|element| element[field].clone()).collect()
}

/// Returns whether both nodes answer, and agree that both are alive.
fn is_healthy(report: &Value) -> bool {
    column(report, "members", "status") == json!(["alive", "alive"])
        && column(report, "members", "state") == json!(["NORMAL", "NORMAL"])
        && column(report, "nodes", "error") == json!([null, null])
        && report["disagreements"] == json!([])
}

/// Waits for a report with the same endpoints and values as `nodetool gossipinfo`, whose load and
/// schema may still change. Returns it with the heartbeats that nodetool printed.
fn match_gossipinfo(observer: &mut Follower, node: &Node) -> (Value, Vec<i64>) {
    let deadline = Deadline::new();
    loop {
        let info = node.gossipinfo();
        assert_eq!(
            info.keys().collect::<Vec<_>>(),
            [FIRST, SECOND],
            "the node lists only the real nodes"
        );
        let heartbeats: Vec<i64> =
            info.values().map(|fields| fields["heartbeat"].parse().unwrap()).collect();
        let report = observer.until_json(|report| {
            (0..2).all(|i| report["members"][i]["heartbeat"].as_i64() >= Some(heartbeats[i]))
        });
        let expected = info.iter().map(|(name, fields)| {
            let load = fields.get("LOAD").map(|load| load.parse::<f64>().unwrap());
            let (generation, state) = (
                fields["generation"].parse::<i64>().unwrap(),
                fields["STATUS_WITH_PORT"].split(',').next(),
            );
            let texts =
                ["DC", "RACK", "RELEASE_VERSION", "SCHEMA", "HOST_ID"].map(|key| &fields[key]);
            json!([name, generation, state, load, texts])
        });
        let printed = report["members"].as_array().unwrap().iter().map(|m| {
            let texts = [
                &m["datacenter"],
                &m["rack"],
                &m["release"],
                &m["schema"],
                &m["other_states"]["HOST_ID"],
            ];
            json!([m["name"], m["generation"], m["state"], m["load"], texts])
        });
        if printed.eq(expected) {
            return (report, heartbeats);
        }
        deadline.pause(format_args!("{report} differs from {info:?}"));
    }
}

/// The second node compresses its replies, and in Cassandra 5 uses messaging version 13.
fn start_two_nodes(network: &Network, jars: &Path) -> [Node; 2] {
    let version_13 =
        if release().starts_with("4.") { "" } else { "storage_compatibility_mode: NONE" };
    let mut nodes = [(1, "none", ""), (2, "all", version_13)].map(|(i, compression, version)| {
        let settings = format!(
            "partitioner: Murmur3Partitioner\nnum_tokens: 16\ninternode_compression: \
             {compression}\n{version}"
        );
        Node::spawn(
            jars,
            network.host(i),
            &format!("10.77.0.{i}"),
            &format!("{FIRST},{SECOND}"),
            &settings,
        )
    });
    nodes.iter_mut().for_each(Node::wait_until_started);
    nodes
}

fn assert_replied_with(node: &Node, properties: &str) {
    let log = node.log();
    let is_reply = |line: &&str| line.contains(OBSERVER) && line.contains("successfully connected");
    assert!(
        log.lines().filter(is_reply).any(|line| line.contains(properties)),
        "{properties:?} is not in {log}"
    );
}

#[test]
#[ignore = "needs root and Cassandra"]
fn views_match_nodetool_through_a_partition_and_a_kill() {
    let (network, jars) = set_up("cass");
    let [first, second] = start_two_nodes(&network, &jars);
    let both = [&format!("cassandra://{FIRST},{SECOND}"), "--cluster", CLUSTER];

    // Given one node, the command finds the other.
    let mut observer =
        Follower::spawn(&mut observe(&network, &["cassandra://10.77.0.1", "--cluster", CLUSTER]));
    observer.until_json(is_healthy);
    let (report, _) = match_gossipinfo(&mut observer, &second);
    assert_eq!(column(&report, "members", "tokens"), json!([16, 16]));
    assert_replied_with(&first, "version = 12, framing = CRC");
    assert_replied_with(
        &second,
        &format!("version = {}, framing = LZ4", if release().starts_with("4.") { 12 } else { 13 }),
    );

    // Neither a kill nor an exit of the command causes a warning.
    drop(observer);
    assert_exit(&once(&network, &both), 0);
    let mut observer = Follower::spawn(&mut observe(&network, &both));
    observer.until_json(is_healthy);
    assert_eq!([&first, &second].map(warnings_about_us).concat(), [""; 0]);

    network.drop_packets("-s 10.77.0.1 -d 10.77.0.2");
    network.drop_packets("-s 10.77.0.2 -d 10.77.0.1");
    // A heartbeat that was in flight may still settle the first run.
    crate::wait::until("a single run finds the partition", || {
        once(&network, &both).status.code() == Some(5)
    });
    let expected = [(FIRST, SECOND), (SECOND, FIRST)]
        .map(|(own, other)| json!(["status", own, {"alive": [own], "failed": [other]}]));
    observer.until_json(|report| {
        let found = report["disagreements"]
            .as_array()
            .unwrap()
            .iter()
            .map(|d| json!([d["kind"], d["member"], d["values"]]));
        found.filter(|disagreement| expected.contains(disagreement)).count() == expected.len()
    });
    network.heal();
    observer.until_json(is_healthy);
    assert_eq!(second.warnings(&[OBSERVER]), [""; 0]);

    drop(second);
    observer.until_json(|report| column(report, "members", "status") == json!(["alive", "failed"]));
    let (report, heartbeats) = match_gossipinfo(&mut observer, &first);
    assert_eq!(report["members"][1]["heartbeat"], heartbeats[1]);
    assert_eq!(first.warnings(&[OBSERVER]), [""; 0]);
}

/// Writes `NAME-ca.pem`, and `NAME.pem` with a key and a certificate from that authority. Returns
/// their paths.
fn certificate(dir: &Path, name: &str) -> [String; 2] {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, name);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let leaf = CertificateParams::default().signed_by(&key, &authority).unwrap();
    [
        (format!("{name}-ca.pem"), authority.pem()),
        (format!("{name}.pem"), key.serialize_pem() + &leaf.pem()),
    ]
    .map(|(file, pem)| {
        fs::write(dir.join(&file), pem).unwrap();
        dir.join(file).display().to_string()
    })
}

#[test]
#[ignore = "needs root and Cassandra"]
fn an_encrypted_node_is_observed_through_its_yaml_and_mistakes_are_explained() {
    assert!(!release().starts_with("4."), "this test uses the PEM settings of Cassandra 5");
    let (network, jars) = set_up("ctls");
    let dir = tempfile::tempdir().unwrap();
    let ([ca, trusted], [_, untrusted]) =
        (certificate(dir.path(), "trusted"), certificate(dir.path(), "untrusted"));
    let settings = format!(
        "partitioner: RandomPartitioner\nnum_tokens: 4\nserver_encryption_options:\n  \
         internode_encryption: all\n  optional: false\n  keystore: {trusted}\n  truststore: \
         {ca}\n  ssl_context_factory: {{class_name: \
         org.apache.cassandra.security.PEMBasedSslContextFactory}}"
    );
    let mut node = Node::spawn(&jars, network.host(1), "10.77.0.1", FIRST, &settings);
    node.wait_until_started();
    let yaml = node.yaml().display().to_string();
    let with = |pem| [&yaml, "--tls-cert", pem, "--tls-key", pem, "--tls-ca", &ca];

    // The first observer is killed. The second gives the node time to react.
    let watch = || {
        Follower::spawn(&mut observe(&network, &with(&trusted)))
            .until_json(|report| report["members"][0]["status"] == "alive")
    };
    assert_eq!(column(&watch(), "members", "tokens"), json!([4]));
    watch();
    assert_eq!(warnings_about_us(&node), [""; 0]);

    for (args, cause) in [
        (&with(&untrusted)[..], "does not trust our certificate"),
        (&["cassandra://10.77.0.1", "--cluster", CLUSTER], "requires TLS"),
    ] {
        assert_stderr(&once(&network, args), 4, &[cause]);
    }
}
