//! The Compose example in `contrib/container`. Its commands run as local processes, and its volumes
//! are directories.

use crate::debian::run;
use crate::machine::Machine;
use crate::metrics_listener::request;
use crate::repository::root;
use crate::wait::until;
use std::path::Path;
use std::process::Command;
use yaml_rust2::{Yaml, YamlLoader};

fn yaml(path: &str) -> Yaml {
    YamlLoader::load_from_str(&std::fs::read_to_string(root().join(path)).expect(path))
        .expect("YAML")
        .remove(0)
}

fn words(list: &Yaml) -> Vec<&str> {
    list.as_vec().expect("a list").iter().map(|word| word.as_str().expect("a string")).collect()
}

/// Replaces the container `name`'s mount points, its wildcard address and the names of the other
/// containers in `text`.
fn localise(machine: &Machine, compose: &Yaml, name: &str, text: &str) -> String {
    let mut text = text.replace("0.0.0.0", name);
    let mounts = words(&compose["services"][name]["volumes"]);
    // Only the environment refers to mounted files of the repository. contrib/procedures runs it.
    for mount in mounts.into_iter().filter(|mount| !mount.starts_with('.')) {
        let [volume, path, ..] = mount.split(':').collect::<Vec<_>>()[..] else {
            panic!("{mount} has no mount point")
        };
        assert!(compose["volumes"][volume].is_null(), "the volume {volume} is not declared");
        std::fs::create_dir_all(machine.path(volume)).expect("a directory");
        text = text.replace(path, &machine.path(volume));
    }
    (1..=3).fold(text, |text, i| {
        text.replace(&format!("bruit-{i}:"), &format!("127.80.{}.{i}:", std::process::id() % 250))
    })
}

#[test]
fn services_form_a_cluster_that_prometheus_can_scrape() {
    let (machine, compose) = (Machine::new(), yaml("contrib/container/compose.yaml"));
    let script =
        localise(&machine, &compose, "key", words(&compose["services"]["key"]["entrypoint"])[2]);
    let binaries = Path::new(env!("CARGO_BIN_EXE_bruit")).parent().expect("a directory");
    for start in ["first", "second"] {
        run(Command::new("/bin/sh").args(["-c", &script]).env("PATH", binaries)).expect(start);
    }

    let names = ["bruit-1", "bruit-2", "bruit-3"];
    let _agents = names.map(|name| {
        let command = words(&compose["x-agent"]["command"]).into_iter().skip(1);
        let args: Vec<String> =
            command.map(|word| localise(&machine, &compose, name, word)).collect();
        let host = compose["services"][name]["hostname"].as_str().expect("a host name");
        machine.agent(&args.iter().map(String::as_str).chain(["--node", host]).collect::<Vec<_>>())
    });
    let check = &words(&compose["x-agent"]["healthcheck"]["test"])[2..];
    for name in names {
        until("the container is healthy", || {
            machine.bruit(&[check, &["--agent", name]].concat()).status.success()
        });
        machine.wait_for_members(&[name], 3);
    }
    let prometheus = yaml("contrib/prometheus/prometheus.yml");
    for target in words(&prometheus["scrape_configs"][0]["static_configs"][0]["targets"]) {
        assert_eq!(
            request(&localise(&machine, &compose, names[0], target), "GET", "/metrics").0,
            200,
            "{target}"
        );
    }
}
