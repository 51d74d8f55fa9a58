//! Services across reloads, restarts and disk failures.

use super::server::Server;
use super::{configure, run, start, statuses};
use crate::http::{get, post};
use crate::kv_faults::Disk;
use crate::machine::{Agent, Machine};
use crate::wait::SetOnDrop;
use crate::{share, wait};
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};

fn all(machine: &Machine, services: &[&str]) -> String {
    services.iter().map(|service| statuses(machine, service)).collect::<Vec<_>>().join(" | ")
}

#[test]
fn registrations_drains_and_ttls_survive_a_crash() {
    const SETTINGS: &str = "services.fixed.port = 1\nservices.job = { port = 2, check_ttl = '1h' }";
    let machine = Machine::new();
    let agent = start(&machine, SETTINGS);
    assert_eq!(run(&machine, "service add web --port 80", 0), "registered web: passing\n");
    for line in [
        "add gone --port 3",
        "rm gone",
        "drain fixed",
        "add failed --port 4 --check-ttl 1h",
        "pass failed",
        "fail failed",
    ] {
        run(&machine, &format!("service {line}"), 0);
    }
    run(&machine, "service pass job", 0);
    drop(agent);
    let _agent = start(&machine, SETTINGS);
    let services = ["web", "gone", "fixed", "job", "failed"];
    assert_eq!(
        all(&machine, &services),
        "passing |  | draining | passing | failing: not checked yet"
    );
}

#[test]
fn the_settings_supersede_a_registration_and_keep_its_drain() {
    let machine = Machine::new();
    let agent = start(&machine, "services.old.port = 1");
    for line in ["add web --port 80", "add db --port 81", "drain web", "drain old"] {
        run(&machine, &format!("service {line}"), 0);
    }
    configure(&machine, "services.web.port = 8080");
    assert_eq!(run(&machine, "reload", 0), "changed: services\n");
    assert_eq!(all(&machine, &["web", "db", "old"]), "draining | passing | ");
    assert_eq!(machine.json(&["service", "ls", "web"])["instances"][0]["port"], 8080);
    drop(agent);

    // Neither the superseded registration nor the drain of the removed service returns.
    let _agent = start(&machine, "services.old.port = 1\nservices.db.port = 5432");
    assert_eq!(all(&machine, &["web", "db", "old"]), " | passing | passing");
    assert_eq!(machine.json(&["service", "ls", "db"])["instances"][0]["port"], 5432);
}

#[test]
fn a_change_that_cannot_be_saved_is_not_applied() {
    let machine = Machine::new();
    let _agent = start(&machine, "");
    run(&machine, "service add job --port 80 --check-ttl 1h", 0);
    // A directory in the place of the spare makes every write fail.
    fs::remove_file(machine.path("data/services.json.new")).expect("the spare is removed");
    fs::create_dir(machine.path("data/services.json.new")).expect("a directory");
    // The second report changes nothing, and is not saved either.
    for _ in 0..2 {
        assert!(run(&machine, "service pass job", 5).contains("the report is applied"));
    }
    let (status, body) = post(&machine, "POST", "/v1/services/job/pass", "");
    assert!(status == 504 && body.contains("not-safe"), "{status}: {body}");
    for line in ["service add web --port 80", "service drain job", "service rm job"] {
        assert!(run(&machine, line, 1).contains("nothing was changed"), "{line}");
    }
    assert_eq!(all(&machine, &["web", "job"]), " | passing");
    assert_eq!(machine.health(&[])["checks"]["stored"], false);
    fs::remove_dir(machine.path("data/services.json.new")).expect("the directory is removed");
    wait::poll(
        "the agent has saved the file",
        || machine.health(&[]),
        |health| health["checks"]["stored"] == true,
    );
    assert_eq!(run(&machine, "service pass job", 0), "job is passing\n");
    run(&machine, "service drain job", 0);
}

#[test]
fn the_space_of_an_existing_file_is_reserved_at_the_start() {
    let machine = Machine::new();
    let spare = machine.path("data/services.json.new");
    let agent = start(&machine, "");
    run(&machine, "service add web --port 80", 0);
    drop(agent);
    fs::remove_file(&spare).expect("the spare is removed");
    let _agent = start(&machine, "");
    wait::until("the spare exists", || fs::metadata(&spare).is_ok_and(|file| file.len() > 0));
}

#[test]
#[ignore = "needs root"]
fn a_check_that_fails_on_a_full_disk_stays_failed() {
    let machine = Machine::new();
    let disk = Disk::mount(&machine);
    let data = format!("{}/data", disk.0);
    let start = || {
        let agent = machine.start("a", &["--data-dir", &data]);
        wait::until("the agent has synced", || statuses(&machine, "job") != "not synced");
        agent
    };
    let agent = start();
    run(&machine, "service add job --port 80 --check-ttl 1h", 0);
    let mut filler = fs::File::create(format!("{}/filler", disk.0)).expect("a file");
    let mut fill = || while filler.write_all(&[0; 512]).is_ok() {};
    for line in ["service pass job", "service fail job"].repeat(2) {
        fill();
        run(&machine, line, 0);
    }
    drop(agent);

    // The agent starts although it cannot reserve anything.
    for name in ["services.json.new", "write-ahead"] {
        fs::remove_file(format!("{data}/{name}")).expect("the file is removed");
    }
    fill();
    let _agent = start();
    assert_eq!(statuses(&machine, "job"), "failing: not checked yet");
    run(&machine, "service pass job", 5);
}

#[test]
fn a_damaged_file_prevents_the_start_and_is_left_unchanged() {
    let machine = Machine::new();
    let file = machine.path("data/services.json");
    fs::create_dir(machine.path("data")).expect("a directory");
    for contents in
        ["", "{}", r#"{"services": {"web": {"draining": false, "registration": {"port": 0}}}}"#]
    {
        fs::write(&file, contents).expect("a file");
        let error = run(
            &machine,
            &format!("agent --bind 127.0.0.1:0 --data-dir {}", machine.path("data")),
            78,
        );
        assert!(error.contains(&file) && fs::read_to_string(&file).unwrap() == contents, "{error}");
    }
}

/// The agent `a` watches while the two agents of a service restart in turn, each as soon as the
/// other one is ready.
#[test]
fn a_rolling_restart_never_empties_a_service() {
    let (machine, server, is_done) = (Machine::new(), Server::start(), AtomicBool::new(false));
    // The slower profile keeps a loaded machine from causing false failures.
    let (_a, seed) = machine.start("a", &["--profile", "lan"]);
    let nodes = ["b", "c"].map(|name| (name, share::address()));
    let start = |(name, at): &(&str, String)| -> Agent {
        let (agent, _) = machine.start_at(
            name,
            at,
            &["--profile", "lan", "--join", &seed, "--data-dir", &machine.path(name)],
        );
        run(&machine, &format!("wait --agent {name} --timeout 2m"), 0);
        agent
    };
    let mut agents = nodes.each_ref().map(|node| Some(start(node)));
    for (name, _) in &nodes {
        // With this interval, only the first check after a start can make the instance healthy.
        let web = format!(
            "add web --port 80 --check-http http://{} --interval 1h --timeout 1m \
             --success-threshold 9",
            server.at
        );
        for line in [&web, "add job --port 81 --check-ttl 1h", "pass job"] {
            run(&machine, &format!("service {line} --agent {name}"), 0);
        }
    }
    let wait_for_all = || {
        run(&machine, "wait --service web --service job --instances 2 --agent a --timeout 2m", 0)
    };
    wait_for_all();
    std::thread::scope(|scope| {
        let _done = SetOnDrop(&is_done);
        scope.spawn(|| {
            wait::until("the restarts end", || {
                let list: Value =
                    serde_json::from_str(&get(&machine, "/v1/services").1).expect("JSON");
                let served = list["services"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(|service| service["healthy"] != 0);
                assert_eq!(served.count(), 2, "{list}");
                is_done.load(Ordering::Relaxed)
            });
        });
        for signal in ["-TERM", "-KILL"] {
            for (agent, node) in agents.iter_mut().zip(&nodes) {
                let old = agent.take().expect("an agent");
                old.stop(signal);
                let while_down = all(&machine, &["web", "job"]);
                assert!(
                    while_down
                        .split(" | ")
                        .all(|list| list.split(", ").any(|one| one == "passing")),
                    "{while_down}"
                );
                *agent = Some(start(node));
            }
        }
        wait_for_all();
    });
}

/// The server is healthy only while its agent answers with the cluster's services, as Spring's is
/// by default.
#[test]
fn a_check_that_failed_before_the_agent_had_synced_is_repeated_before_it_is_ready() {
    let machine = Machine::new();
    let server = Server::start();
    let seed = share::address();
    server.respond_with("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n");
    let check = format!("check_http = 'http://{}', interval = '1h', timeout = '1m'", server.at);
    let _agent =
        start(&machine, &format!("join = ['{seed}']\nservices.web = {{ port = 80, {check} }}"));
    wait::until("the first check", || !server.requests().is_empty());
    server.respond_with(super::server::OK);
    let _seed = machine.start_at("b", &seed, &[]);
    run(&machine, "wait --agent a --timeout 2m", 0);
    assert_eq!(statuses(&machine, "web"), "passing");
}
