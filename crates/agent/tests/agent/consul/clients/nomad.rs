//! Nomad deploys, updates and stops a job whose service it registers through Consul's API.

use crate::conda;
use crate::debian::{require, run};
use crate::machine::{Agent, Machine, text};
use crate::namespaces::network;
use crate::wait::poll;

/// Nomad contacts neither a cloud's metadata service nor its vendor.
const SETTINGS: &str = r#"
disable_update_check = true
client {
  cpu_total_compute = 2000
  options = {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.allowlist" = "raw_exec"
  }
}
"#;

const JOB: &str = r#"
job "web" {
  update { min_healthy_time = "1s" }
  group "web" {
    network {
      port "http" {}
    }
    service {
      name = "web"
      port = "http"
      tags = ["RELEASE"]
      check {
        type = "http"
        path = "/"
        interval = "1s"
        timeout = "1s"
      }
    }
    task "server" {
      driver = "raw_exec"
      env { VERSION = "RELEASE" }
      config {
        command = "/usr/bin/python3"
        args = ["-m", "http.server", "--bind", "127.0.0.1", "${NOMAD_PORT_http}"]
      }
    }
  }
}
"#;

#[test]
#[ignore = "needs root and nomad"]
fn nomad_deploys_and_updates_a_job() {
    require(&[("python3", "python3")]);
    let program = conda::program("nomad");
    let network = network("nomad", 2, None);
    let machine = Machine::new();
    let _a = network.agent_at(&machine, 2, "a", "10.77.0.2:7946", &["--consul", "127.0.0.1:8500"]);
    let settings = machine.write("nomad.hcl", SETTINGS);
    // The jobs end with this process namespace, even if the test fails.
    let mut server = network.command(2, "unshare");
    server.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(&program);
    server
        .args(["agent", "-dev", "-log-level=warn", "-config", &settings])
        .env("TMPDIR", &machine.0);
    let _nomad = Agent::spawn_silent(&mut server);
    let nomad =
        |args: &[&str]| run(network.command(2, "timeout").arg("120").arg(&program).args(args));
    poll(
        "Nomad's client has found Consul",
        || nomad(&["node", "status", "-self", "-verbose"]).unwrap_or_else(|why| why),
        |status| status.contains("consul.version"),
    );
    let instances = || text(&machine.run("service ls web").stdout);
    for (release, other) in [("first", "second"), ("second", "first")] {
        let job = machine.write("web.hcl", JOB.replace("RELEASE", release));
        // The command succeeds once the deployment is healthy.
        nomad(&["job", "run", &job]).unwrap();
        poll(release, instances, |list| {
            list.contains(release) && list.contains("passing") && !list.contains(other)
        });
    }
    nomad(&["job", "stop", "-detach", "web"]).unwrap();
    poll("the instance is removed", instances, |list| !list.contains("second"));
}
