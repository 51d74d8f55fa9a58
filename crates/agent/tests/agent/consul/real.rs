//! Starts real Consul agents.

use super::Api;
use crate::machine::{Agent, Machine};
use crate::{conda, share};
use serde_json::json;
use std::process::{Command, Stdio};

/// Starts an agent that serves `api`, and returns it with its gossip
/// address. It is a server unless `extra_args` change that.
pub(super) fn start(
    machine: &Machine,
    api: &Api,
    name: &str,
    extra_args: &[&str],
) -> (Agent, String) {
    let gossip = share::port();
    let settings = json!({
        "ports": {
            "serf_lan": gossip,
            "server": share::port(),
            "dns": -1,
            "serf_wan": -1,
            "grpc": -1,
        },
        "disable_update_check": true,
        // By default, a check's new output takes minutes to reach the catalog.
        "check_update_interval": "0s",
        // The timeouts of `-dev` are so short that nodes would fail on a busy machine.
        "gossip_lan": { "probe_interval": "60s", "probe_timeout": "30s" },
    });
    let (host, port) = api.0.split_once(':').expect("a port");
    let mut command = Command::new(conda::program("consul"));
    command
        .args(["agent", "-dev", "-node", name, "-bind", host, "-http-port", port])
        .args(["-config-file", &machine.write(&format!("{name}.json"), settings.to_string())])
        .args(extra_args)
        .stdout(Stdio::null());
    (Agent::of(command.spawn().expect("Consul starts")), format!("{host}:{gossip}"))
}
