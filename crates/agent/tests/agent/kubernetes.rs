//! Tests of the StatefulSet in `contrib/kubernetes`. Pods are simulated by processes, and the
//! cluster's DNS by a mock.

use crate::machine::{Agent, Machine, assert_exit, text};
use crate::metrics_listener::request;
use crate::name_server::{NameServer, SERVICE};
use crate::repository::root;
use crate::wait::Deadline;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::process::Output;
use yaml_rust2::{Yaml, YamlLoader};

const ALL: [u8; 3] = [0, 1, 2];

/// Returns the first object of a kind in a manifest.
fn object(file: &str, kind: &str) -> Yaml {
    let text = std::fs::read_to_string(root().join("contrib/kubernetes").join(file)).expect(file);
    let all = YamlLoader::load_from_str(&text).expect("YAML");
    all.into_iter().find(|object| object["kind"].as_str() == Some(kind)).expect(kind)
}

/// Parses the manifest and returns the Service and the StatefulSet.
fn manifest() -> (Yaml, Yaml) {
    let [service, set, budget] =
        ["Service", "StatefulSet", "PodDisruptionBudget"].map(|kind| object("agent.yaml", kind));
    assert_eq!(budget["spec"]["selector"], set["spec"]["selector"]);
    (service, set)
}

/// Returns the command of a container in the namespace `default`, with its variables expanded.
fn command(container: &Yaml) -> Vec<String> {
    let variables = container["env"].as_vec().into_iter().flatten();
    let namespaces = variables.filter(|variable| {
        variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() == Some("metadata.namespace")
    });
    let references: Vec<String> = namespaces
        .map(|variable| format!("$({})", variable["name"].as_str().expect("a name")))
        .collect();
    let expand = |word: &Yaml| {
        let word = word.as_str().expect("a string").to_owned();
        references.iter().fold(word, |word, reference| word.replace(reference, "default"))
    };
    container["command"].as_vec().expect("a command").iter().map(expand).collect()
}

struct Pod {
    agent: Agent,
    address: Ipv4Addr,
}

struct StatefulSet {
    pods: BTreeMap<u8, Pod>,
    container: Yaml,
    dns: NameServer,
    key: String,
    last_address: Ipv4Addr,
    machine: Machine,
}

impl StatefulSet {
    /// Creates a set without pods. `test` selects a separate subnet.
    fn new(test: u8) -> StatefulSet {
        let machine = Machine::new();
        let address = Ipv4Addr::new(127, test, (std::process::id() % 250) as u8, 1);
        let dns = NameServer::start(&machine, address);
        let container = manifest().1["spec"]["template"]["spec"]["containers"][0].clone();
        StatefulSet {
            pods: BTreeMap::new(),
            container,
            dns,
            key: machine.key("cluster.key"),
            last_address: address,
            machine,
        }
    }

    /// Creates a set of three ready pods that have the key `colour`.
    fn with_data(test: u8) -> StatefulSet {
        let mut set = StatefulSet::new(test);
        set.start(&ALL);
        set.init();
        set.until_ready(&ALL);
        set.put("blue");
        set
    }

    /// Starts pods with the command from the manifest. Each gets a new address, which the service
    /// publishes only after the start.
    fn start(&mut self, ordinals: &[u8]) {
        for &ordinal in ordinals {
            self.last_address = Ipv4Addr::from_bits(self.last_address.to_bits() + 1);
            let localise = |word: &String| {
                word.replace("[::]", &self.last_address.to_string())
                    .replace("/etc/bruit/cluster.key", &self.key)
                    .replace("/var/lib/bruit", &self.volume(ordinal))
            };
            let mut inner = self.machine.command(&[]);
            inner
                .args(command(&self.container).iter().skip(1).map(localise))
                .args(["--node", &name(ordinal)]);
            let agent = Agent::spawn(&mut self.dns.wrap(&inner));
            self.pods.insert(ordinal, Pod { agent, address: self.last_address });
            self.publish();
        }
    }

    /// Creates the cluster. That is refused until the pod has resolved the service's name.
    fn init(&self) {
        crate::wait::poll("init succeeds", || self.exec(0, "init"), |out| out.status.success());
    }

    /// Sends a signal to pods at the same time, and waits until they have exited.
    fn stop(&mut self, ordinals: &[u8], signal: &str) {
        for ordinal in ordinals {
            self.pods[ordinal].agent.signal(signal);
        }
        for ordinal in ordinals {
            self.pods.remove(ordinal).expect("a running pod").agent.wait();
        }
        self.publish();
    }

    fn publish(&self) {
        self.dns.publish(self.pods.values().map(|pod| pod.address).collect());
    }

    fn volume(&self, ordinal: u8) -> String {
        self.machine.path(&format!("volume-{ordinal}"))
    }

    fn lose_volume(&self, ordinal: u8) {
        std::fs::remove_dir_all(self.volume(ordinal)).expect("a volume");
    }

    /// Runs the manifest's readiness probe.
    fn is_ready(&self, ordinal: u8) -> bool {
        let probe = &self.container["readinessProbe"]["httpGet"];
        let address =
            format!("{}:{}", self.pods[&ordinal].address, probe["port"].as_i64().expect("a port"));
        request(&address, "GET", probe["path"].as_str().expect("a path")).0 == 200
    }

    #[track_caller]
    fn until_ready(&self, ordinals: &[u8]) {
        let deadline = Deadline::new();
        for &ordinal in ordinals {
            while !self.is_ready(ordinal) {
                deadline.pause(format_args!(
                    "{}: {}",
                    name(ordinal),
                    text(&self.exec(ordinal, "health").stdout)
                ));
            }
        }
    }

    /// Waits until a pod reports that it waits for a cluster, and checks that it is not ready.
    #[track_caller]
    fn until_waiting(&self, ordinal: u8) {
        let deadline = Deadline::new();
        while let report = text(&self.exec(ordinal, "health").stdout)
            && !report.contains("run `bruit init`")
        {
            assert!(!self.is_ready(ordinal), "{report}");
            deadline.pause(report);
        }
        assert!(!self.is_ready(ordinal));
    }

    fn exec(&self, ordinal: u8, line: &str) -> Output {
        self.machine
            .command(&["--agent", &name(ordinal)])
            .args(line.split(' '))
            .output()
            .expect("the command runs")
    }

    /// Writes `colour` to all running pods.
    #[track_caller]
    fn put(&self, colour: &str) {
        let count = self.pods.len();
        assert_exit(&self.exec(0, &format!("wait --replicas {count} --timeout 2m")), 0);
        assert_exit(&self.exec(0, &format!("kv put colour {colour} --ack {count} --wait 50s")), 0);
    }

    /// Checks that each pod has the value as soon as it is ready.
    #[track_caller]
    fn assert_ready_with(&self, ordinals: &[u8], colour: &str) {
        for &ordinal in ordinals {
            self.until_ready(&[ordinal]);
            let out = self.exec(ordinal, "kv get colour");
            assert_eq!(
                text(&out.stdout).trim(),
                colour,
                "{}: {}",
                name(ordinal),
                text(&out.stderr)
            );
        }
    }
}

fn name(ordinal: u8) -> String {
    format!("bruit-{ordinal}")
}

#[test]
#[ignore = "needs root"]
fn pods_form_a_cluster_without_outside_dns() {
    let mut set = StatefulSet::new(78);
    set.start(&[0]);
    set.until_waiting(0);
    set.start(&[1, 2]);
    for ordinal in ALL {
        set.until_waiting(ordinal);
    }
    set.init();
    set.until_ready(&ALL);
    set.machine.wait_for_members(&["bruit-0"], 3);
    assert_eq!(set.dns.outside_queries(), [""; 0]);
}

#[test]
#[ignore = "needs root"]
fn pods_that_have_lost_their_volumes_wait_for_the_one_with_the_data() {
    let mut set = StatefulSet::with_data(79);
    for lost in [&[0][..], &[0, 1]] {
        set.stop(&ALL, "-KILL");
        for &ordinal in lost {
            set.lose_volume(ordinal);
            set.start(&[ordinal]);
            set.until_waiting(ordinal);
        }
        assert!(!set.exec(0, "kv put colour default --if none").status.success());
        set.start(&ALL[lost.len()..]);
        set.assert_ready_with(&ALL, "blue");
        set.put("blue");
    }
}

#[test]
#[ignore = "needs root"]
fn pods_keep_their_data_through_an_update_and_resume_at_new_addresses() {
    let mut set = StatefulSet::with_data(81);
    for ordinal in [2, 1, 0] {
        set.stop(&[ordinal], "-TERM");
        if ordinal == 1 {
            set.lose_volume(ordinal);
        }
        set.start(&[ordinal]);
        set.assert_ready_with(&[ordinal], "blue");
    }
    set.stop(&ALL, "-KILL");
    set.start(&[1, 2]);
    set.assert_ready_with(&[1, 2], "blue");
}

#[test]
#[ignore = "needs root"]
fn the_set_scales_down_to_one_pod_and_up_again() {
    let mut set = StatefulSet::with_data(82);
    set.stop(&[1, 2], "-TERM");
    set.assert_ready_with(&[0], "blue");
    assert_exit(&set.exec(0, "kv put colour green"), 0);
    // A pod that has its volume needs neither other pods nor `init`.
    set.stop(&[0], "-TERM");
    set.start(&[0]);
    set.assert_ready_with(&[0], "green");
    set.start(&[1, 2, 3]);
    set.assert_ready_with(&[0, 1, 2, 3], "green");
}

#[test]
#[ignore = "needs root"]
fn the_last_survivor_stays_ready() {
    let mut set = StatefulSet::with_data(83);
    set.stop(&[0, 1], "-KILL");
    set.machine.wait_for_members(&["bruit-2"], 1);
    set.assert_ready_with(&[2], "blue");
    set.start(&[0]);
    set.assert_ready_with(&[0, 2], "blue");
}

#[test]
fn manifest_is_consistent() {
    let (service, set) = manifest();
    let (name, spec) = (&service["metadata"]["name"], &set["spec"]);
    assert_eq!(
        (&spec["serviceName"], &service["spec"]["clusterIP"]),
        (name, &Yaml::String("None".into()))
    );
    let labels = &spec["template"]["metadata"]["labels"];
    assert_eq!((&service["spec"]["selector"], &spec["selector"]["matchLabels"]), (labels, labels));
    let pod = &spec["template"]["spec"];
    assert!(
        pod["terminationGracePeriodSeconds"].as_i64().is_some_and(|s| s > 5 + 10),
        "the grace period must exceed the preStop hook and the leave timeout"
    );
    let command = command(&pod["containers"][0]);
    let flag =
        |flag: &str| command.iter().skip_while(|word| *word != flag).nth(1).expect(flag).as_str();
    let claim = &spec["volumeClaimTemplates"][0]["metadata"]["name"];
    let mount = pod["containers"][0]["volumeMounts"]
        .as_vec()
        .expect("mounts")
        .iter()
        .find(|mount| mount["name"] == *claim);
    assert_eq!(Some(flag("--data-dir")), mount.expect("a volume")["mountPath"].as_str());
    assert_eq!(SERVICE.split('.').next(), name.as_str());
    for port in service["spec"]["ports"].as_vec().expect("ports") {
        let port = port["port"].as_i64().expect("a port");
        assert_eq!(
            [flag("--join"), flag("--bind")],
            [format!("{SERVICE}.:{port}"), format!("[::]:{port}")]
        );
    }
    assert_eq!(flag("--bootstrap"), "manual");
    // The other tests rely on these two: pods are started and published whether or not any is
    // ready.
    assert_eq!(spec["podManagementPolicy"].as_str(), Some("Parallel"));
    assert_eq!(service["spec"]["publishNotReadyAddresses"].as_bool(), Some(true));
}

/// contrib/procedures checks the Pod Security level with a real API server.
#[test]
fn all_pods_are_restricted_and_have_requests_and_a_tagged_image() {
    let sweep =
        std::fs::read_to_string(root().join("contrib/kubernetes/sweep.yaml")).expect("the file");
    let jobs = YamlLoader::load_from_str(&sweep).expect("YAML");
    for (workload, suffix) in [(&manifest().1, ""), (&jobs[0], "-lab"), (&jobs[1], "-lab")] {
        let (name, pod) = (&workload["metadata"]["name"], &workload["spec"]["template"]["spec"]);
        assert_eq!(pod["enableServiceLinks"].as_bool(), Some(false), "{name:?}");
        assert_eq!(pod["securityContext"]["runAsNonRoot"].as_bool(), Some(true), "{name:?}");
        assert_eq!(
            pod["securityContext"]["seccompProfile"]["type"].as_str(),
            Some("RuntimeDefault"),
            "{name:?}"
        );
        for container in pod["containers"].as_vec().expect("containers") {
            let (security, requests) =
                (&container["securityContext"], &container["resources"]["requests"]);
            assert_eq!(security["allowPrivilegeEscalation"].as_bool(), Some(false), "{name:?}");
            assert_eq!(security["capabilities"]["drop"][0].as_str(), Some("ALL"), "{name:?}");
            assert!(
                requests["cpu"].as_str().is_some() && requests["memory"].as_str().is_some(),
                "{name:?}"
            );
            let image = format!("localhost/bruit:{}{suffix}", env!("CARGO_PKG_VERSION"));
            assert_eq!(container["image"].as_str(), Some(image.as_str()), "{name:?}");
        }
    }
}

#[test]
fn pod_monitor_scrapes_all_agents() {
    let monitor = &object("monitoring/pod-monitor.yaml", "PodMonitor")["spec"];
    let selected = monitor["selector"]["matchExpressions"][0]["values"].as_vec().expect("values");
    for workload in [manifest().1, object("applications/access.yaml", "DaemonSet")] {
        let pod = &workload["spec"]["template"];
        assert!(selected.contains(&pod["metadata"]["labels"]["app"]));
        let port = &pod["spec"]["containers"][0]["ports"][0];
        assert_eq!(port["name"], monitor["podMetricsEndpoints"][0]["port"]);
    }
}

#[test]
fn node_agents_run_the_image_of_the_stateful_set() {
    let pod = &object("applications/access.yaml", "DaemonSet")["spec"]["template"]["spec"];
    let (_, set) = manifest();
    let image = &set["spec"]["template"]["spec"]["containers"][0]["image"];
    for list in ["initContainers", "containers"] {
        assert_eq!(&pod[list][0]["image"], image, "{list}");
    }
}
