//! Tests of the StatefulSet in `contrib/kubernetes`. Pods are simulated by processes, and the headless service by a hosts file
//! that lists a pod only while its readiness probe succeeds.
#![cfg(target_os = "linux")]

use crate::machine::{Agent, Machine, count_alive, skipped, text};
use crate::wait::Deadline;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use yaml_rust2::{Yaml, YamlLoader};

/// A shell script that runs a program with private name resolution. Arguments: hosts file, nsswitch.conf, command line.
const WITH_PRIVATE_HOSTS: &str =
    r#"mount --bind "$1" /etc/hosts && mount --bind "$2" /etc/nsswitch.conf && shift 2 && exec "$@""#;

/// Parses the manifest and returns the Service and the StatefulSet.
fn manifest() -> (Yaml, Yaml) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../contrib/kubernetes/agent.yaml");
    let all = YamlLoader::load_from_str(&std::fs::read_to_string(path).expect("the file")).expect("YAML");
    let [service, set] = <[Yaml; 2]>::try_from(all).expect("a service and a set");
    (service, set)
}

struct StatefulSet<'a> {
    machine: &'a Machine,
    pod: Yaml,
    /// The first three octets of the pods' addresses.
    net: String,
    key: String,
    pods: BTreeMap<u8, Agent>,
}

impl StatefulSet<'_> {
    /// Creates a set without pods or DNS records. `test` selects a separate subnet. Fails if mount namespaces are unavailable.
    fn new(machine: &Machine, test: u8) -> Result<StatefulSet<'_>, String> {
        let probe = ["-m", "sh", "-c", WITH_PRIVATE_HOSTS, "sh", "/etc/hosts", "/etc/nsswitch.conf", "true"];
        let out = Command::new("unshare").args(probe).output().map_err(|e| e.to_string())?;
        if !out.status.success() {
            return Err(String::from_utf8_lossy(&out.stderr).trim().to_owned());
        }
        std::fs::write(machine.path("nsswitch"), "hosts: files\n").expect("a file");
        let pod = manifest().1["spec"]["template"]["spec"]["containers"][0].clone();
        let net = format!("127.{test}.{}", std::process::id() % 250);
        let set = StatefulSet { machine, pod, net, key: machine.key("cluster.key"), pods: BTreeMap::new() };
        set.publish(&[]);
        Ok(set)
    }

    /// Makes the service name resolve to these pods. The file is padded to a fixed length, so readers never see it truncated.
    fn publish(&self, pods: &[u8]) {
        let names: String = pods.iter().map(|i| format!("{}.{i} bruit\n", self.net)).collect();
        let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(false).open(self.machine.path("hosts"));
        file.as_mut().expect("a file").write_all(format!("{names:\n<1000}").as_bytes()).expect("written");
    }

    /// Starts pod `i` on its own address, with the command from the manifest.
    fn start(&mut self, i: u8) {
        let words = self.pod["command"].as_vec().expect("a command").iter().map(|word| word.as_str().expect("a word"));
        let localise = |word: &str| {
            word.replace("0.0.0.0", &format!("{}.{i}", self.net))
                .replace("/etc/bruit/cluster.key", &self.key)
                .replace("/var/lib/bruit", &self.machine.path(&format!("volume-{i}")))
        };
        let words: Vec<String> = words.skip(1).map(localise).collect();
        let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
        let name = format!("bruit-{i}");
        words.extend(["--node", &name, "--profile", "local"]);
        let inner = self.machine.command(&words);
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", WITH_PRIVATE_HOSTS, "sh", &self.machine.path("hosts"), &self.machine.path("nsswitch")]);
        command.arg(inner.get_program()).args(inner.get_args()).env("XDG_RUNTIME_DIR", &self.machine.0);
        self.pods.insert(i, Agent::spawn(&mut command));
    }

    /// Runs the manifest's readiness probe against pod `i`.
    fn is_ready(&self, i: u8) -> bool {
        let probe = &self.pod["readinessProbe"]["httpGet"];
        let at = format!("{}.{i}:{}", self.net, probe["port"].as_i64().expect("a port"));
        let mut stream = TcpStream::connect(&at).expect("the server accepts connections");
        let path = probe["path"].as_str().expect("a path");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\n\r\n").expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response.starts_with("HTTP/1.1 200 ")
    }

    /// Publishes the ready pods in the hosts file until pod `i` is ready.
    #[track_caller]
    fn until_ready(&self, i: u8) {
        let deadline = Deadline::new();
        loop {
            let ready: Vec<u8> = self.pods.keys().copied().filter(|i| self.is_ready(*i)).collect();
            self.publish(&ready);
            if ready.contains(&i) {
                return;
            }
            deadline.pause(format_args!("{i}: {}", text(&self.machine.bruit(&["health"]).stdout)));
        }
    }
}

#[test]
fn pods_become_ready_in_turn_and_last_survivor_stays_ready() {
    let machine = Machine::new();
    let mut set = match StatefulSet::new(&machine, 78) {
        Ok(set) => set,
        Err(why) => return skipped("the StatefulSet", &why),
    };
    for i in 0..3 {
        // A StatefulSet creates a pod only when the previous one is ready.
        set.start(i);
        set.until_ready(i);
    }
    for i in 0..3 {
        machine.until(&["members", "--agent", &format!("bruit-{i}")], |all| count_alive(all) == 3);
    }
    for i in 0..2 {
        set.pods.remove(&i);
    }
    machine.until(&["members", "--agent", "bruit-2"], |all| count_alive(all) == 1);
    set.until_ready(2);
    // A replacement pod joins the survivor.
    set.start(0);
    set.until_ready(0);
    machine.until(&["members", "--agent", "bruit-0"], |all| count_alive(all) == 2);
}

#[test]
fn pod_is_not_ready_while_its_seeds_resolve_to_unjoined_peers() {
    let machine = Machine::new();
    let mut set = match StatefulSet::new(&machine, 79) {
        Ok(set) => set,
        Err(why) => return skipped("the StatefulSet", &why),
    };
    // Pod 1 is never started.
    set.publish(&[0, 1]);
    set.start(0);
    assert!(!set.is_ready(0));
    set.publish(&[0]);
    set.until_ready(0);
    // The command line reports the same readiness as the probe.
    assert_eq!(machine.health(&["--agent", "bruit-0"])["ready"], true);
}

#[test]
fn manifest_is_consistent() {
    let (service, set) = manifest();
    let (name, spec) = (&service["metadata"]["name"], &set["spec"]);
    assert_eq!((&spec["serviceName"], &service["spec"]["clusterIP"]), (name, &Yaml::String("None".into())));
    let labels = &spec["template"]["metadata"]["labels"];
    assert_eq!((&service["spec"]["selector"], &spec["selector"]["matchLabels"]), (labels, labels));
    let pod = &spec["template"]["spec"];
    assert!(
        pod["terminationGracePeriodSeconds"].as_i64().is_some_and(|s| s > 10),
        "the grace period must exceed the leave timeout"
    );
    let command = format!("{:?}", pod["containers"][0]["command"]);
    let claim = &spec["volumeClaimTemplates"][0]["metadata"]["name"];
    let mount = pod["containers"][0]["volumeMounts"].as_vec().expect("mounts").iter().find(|mount| mount["name"] == *claim);
    assert!(command.contains(&format!("String(\"--data-dir\"), {:?}", mount.expect("a volume")["mountPath"])), "{command}");
    for port in service["spec"]["ports"].as_vec().expect("ports") {
        let (host, port) = (name.as_str().expect("a name"), port["port"].as_i64().expect("a port"));
        assert!(command.contains(&format!("\"{host}:{port}\"")) && command.contains(&format!("\"0.0.0.0:{port}\"")), "{command}");
    }
}
