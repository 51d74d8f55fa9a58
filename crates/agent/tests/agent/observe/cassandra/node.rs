//! Real Cassandra nodes, started from the jars on Maven Central.

use crate::debian::{assert_may_install, require, run};
use crate::machine::Agent;
use crate::wait::Deadline;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use tempfile::TempDir;

pub(super) const CLUSTER: &str = "Observed Cluster";

/// The packages of the JDK that Cassandra needs on Java 17.
const EXPORTS: &str = "java.base/jdk.internal.misc java.base/java.lang.ref \
                       java.management.rmi/com.sun.jmx.remote.internal.rmi \
                       java.management/com.sun.jmx.remote.security java.rmi/sun.rmi.registry \
                       java.rmi/sun.rmi.server java.sql/java.sql jdk.unsupported/sun.misc";
const OPENS: &str = "java.base/java.lang java.base/java.lang.module java.base/java.lang.reflect \
                     java.base/java.io java.base/java.util java.base/java.util.concurrent \
                     java.base/java.util.concurrent.atomic java.base/java.nio \
                     java.base/sun.nio.ch java.base/jdk.internal.loader \
                     java.base/jdk.internal.ref java.base/jdk.internal.reflect \
                     java.base/jdk.internal.math java.base/jdk.internal.module \
                     java.base/jdk.internal.util.jar jdk.management/com.sun.management.internal";
/// Settings that shorten the start.
const PROPERTIES: &str = "-Dcassandra-foreground=yes -Dcassandra.jmx.local.port=7199 \
     -Djdk.attach.allowAttachSelf=true \
     -Dio.netty.tryReflectionSetAccessible=true -Dcassandra.skip_wait_for_gossip_to_settle=0 \
     -Dcassandra.ring_delay_ms=2000 -Dcassandra.gossip_quarantine_delay_ms=60000 \
     -Dcassandra.superuser_setup_delay_ms=0";
const LOGBACK: &str = r#"<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%level [%thread] %msg %ex{1}%n</pattern></encoder>
  </appender>
  <root level="${level}"><appender-ref ref="out"/></root>
</configuration>"#;

/// Returns the release under test, which `BRUIT_TEST_CASSANDRA` selects.
pub(super) fn release() -> String {
    std::env::var("BRUIT_TEST_CASSANDRA").unwrap_or_else(|_| "5.0.9".into())
}

/// Returns the directory with the jars of the release.
pub(super) fn jars() -> PathBuf {
    static DOWNLOAD: Mutex<()> = Mutex::new(());
    let _guard = DOWNLOAD.lock().unwrap_or_else(PoisonError::into_inner);
    require(&[("openjdk-17-jre-headless", "java")]);
    let (cache, release) = (Path::new(env!("CARGO_TARGET_TMPDIR")), release());
    let jars = cache.join(format!("cassandra-{release}"));
    if !jars.is_dir() {
        assert_may_install(&format!("Cassandra {release}"));
        require(&[("maven", "mvn")]);
        let download = TempDir::new_in(cache).unwrap();
        let pom = format!(
            "<project><modelVersion>4.0.0</modelVersion>\
             <groupId>test</groupId><artifactId>test</artifactId><version>1</version>\
             <dependencies><dependency>\
             <groupId>org.apache.cassandra</groupId><artifactId>cassandra-all</artifactId>\
             <version>{release}</version></dependency></dependencies></project>"
        );
        fs::write(download.path().join("pom.xml"), pom).unwrap();
        run(Command::new("mvn")
            .args(["-B", "-q", "dependency:copy-dependencies"])
            .current_dir(&download))
        .unwrap();
        fs::rename(download.path().join("target/dependency"), &jars).unwrap();
    }
    jars
}

/// A node in a network namespace. Dropping it kills it.
pub(super) struct Node {
    /// Declared first, so that it ends before its directory is removed.
    process: Option<Agent>,
    namespace: String,
    jars: PathBuf,
    dir: TempDir,
    /// The length of the log at the end of the start, which has warnings about the machine.
    startup_log_len: usize,
}

impl Node {
    /// Starts a node without waiting for it. `settings` are further lines of its `cassandra.yaml`.
    pub(super) fn spawn(
        jars: &Path,
        namespace: String,
        ip: &str,
        seeds: &str,
        settings: &str,
    ) -> Node {
        let mut node = Node {
            namespace,
            jars: jars.into(),
            dir: TempDir::new().unwrap(),
            process: None,
            startup_log_len: 0,
        };
        let period = if release().starts_with("4.0") { "_in_ms: 10000" } else { ": 10000ms" };
        let yaml = format!(
            "cluster_name: {CLUSTER}\nlisten_address: {ip}\nrpc_address: {ip}\nendpoint_snitch: \
             SimpleSnitch\nseed_provider: [{{class_name: \
             org.apache.cassandra.locator.SimpleSeedProvider, parameters: [{{seeds: \
             '{seeds}'}}]}}]\ncommitlog_sync: \
             periodic\ncommitlog_sync_period{period}\nstart_native_transport: \
             false\nauto_bootstrap: false\n{settings}\n"
        );
        fs::write(node.yaml(), yaml).unwrap();
        fs::write(node.dir.path().join("logback.xml"), LOGBACK).unwrap();
        let mut jars = fs::read_dir(jars).unwrap().map(|entry| entry.unwrap().path());
        let agent = jars
            .find(|jar| jar.file_name().unwrap().to_string_lossy().starts_with("jamm-"))
            .unwrap();
        let log = File::create(node.dir.path().join("log")).unwrap();
        let mut java = node.java("INFO");
        java.args(PROPERTIES.split(' '))
            .arg(format!("-javaagent:{}", agent.display()))
            .arg("-Dcassandra.storagedir=data");
        java.arg(format!("-Dcassandra.config=file://{}", node.yaml().display()))
            .arg("org.apache.cassandra.service.CassandraDaemon");
        node.process = Some(Agent::of(
            java.stdin(Stdio::null()).stderr(log.try_clone().unwrap()).stdout(log).spawn().unwrap(),
        ));
        node
    }

    /// Returns a JVM that is set up for little processor time rather than for throughput.
    fn java(&self, log_level: &str) -> Command {
        let mut command = Command::new("ip");
        command.args([
            "netns",
            "exec",
            &self.namespace,
            "java",
            "-Xms256m",
            "-Xmx256m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
        ]);
        command
            .args(EXPORTS.split(' ').map(|package| format!("--add-exports={package}=ALL-UNNAMED")));
        command.args(OPENS.split(' ').map(|package| format!("--add-opens={package}=ALL-UNNAMED")));
        command.args([
            "-Duser.home=.",
            "-Dlogback.configurationFile=logback.xml",
            &format!("-Dlevel={log_level}"),
        ]);
        command.arg("-cp").arg(self.jars.join("*")).current_dir(&self.dir);
        command
    }

    pub(super) fn wait_until_started(&mut self) {
        let deadline = Deadline::new();
        while !self.log().contains("Startup complete") {
            assert!(
                self.process.as_mut().unwrap().child.try_wait().unwrap().is_none(),
                "the node has exited: {}",
                self.log()
            );
            deadline.pause(self.log());
        }
        self.startup_log_len = self.log().len();
    }

    pub(super) fn yaml(&self) -> PathBuf {
        self.dir.path().join("cassandra.yaml")
    }

    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).unwrap()).into_owned()
    }

    /// Returns the warnings and errors since the start that contain one of `words`.
    pub(super) fn warnings(&self, words: &[&str]) -> Vec<String> {
        let log = self.log();
        let warnings = log[self.startup_log_len..]
            .lines()
            .filter(|line| line.starts_with("WARN") || line.starts_with("ERROR"));
        warnings
            .filter(|line| words.iter().any(|word| line.contains(word)))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the fields of each endpoint in `nodetool gossipinfo`, without their versions.
    pub(super) fn gossipinfo(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let text = run(self.java("OFF").args([
            "org.apache.cassandra.tools.NodeTool",
            "-pp",
            "gossipinfo",
        ]))
        .unwrap();
        let mut endpoints: Vec<(String, BTreeMap<String, String>)> = Vec::new();
        for line in text.lines() {
            if let Some((key, rest)) =
                line.strip_prefix("  ").and_then(|field| field.split_once(':'))
            {
                let value = rest.split_once(':').map_or(rest, |(_version, value)| value);
                endpoints.last_mut().unwrap().1.insert(key.into(), value.into());
            } else if let Some((_host, address)) = line.split_once('/') {
                endpoints.push((address.into(), BTreeMap::new()));
            }
        }
        endpoints.into_iter().collect()
    }
}
