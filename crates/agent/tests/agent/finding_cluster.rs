//! What an agent answers until it has found its cluster, and how it finds it.

mod remedies;

use crate::cluster::Cluster;
use crate::http::get;
use crate::machine::{Agent, Machine, assert_stderr, text};
use crate::wait::Deadline;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Every agent offers a service and takes part in the ring, besides having these `settings`.
fn web_cluster(settings: &str) -> Cluster {
    Cluster::new(&format!("{settings}\nring = 'ready'\n[services.web]\nport = 8080\n"))
}

impl Cluster {
    /// Starts all agents with one seed, and waits until each has all services and the key `config`.
    fn form(&self, seed: &str) -> [Agent; 3] {
        let agents = NAMES.map(|name| self.start(name, &[seed]));
        for name in NAMES {
            self.succeed(
                name,
                "wait --ready --replicas 3 --ring-members 3 --service web --instances 3 --timeout \
                 2m",
            );
        }
        self.succeed("a", "kv put config production --ack 3 --wait 50s");
        agents
    }
}

#[test]
fn a_rebuilt_seed_gets_the_data_of_its_peers_before_it_answers() {
    let cluster = web_cluster("");
    let [mut a, _b, _c] = cluster.form("a");
    for seeds in [&["a"][..], &[]] {
        drop(a);
        cluster.succeed("b", "force-leave a --prune");
        cluster.machine.until(&["members", "--agent", "c"], |all| {
            all.as_array().is_some_and(|all| all.len() == 2)
        });
        std::fs::remove_dir_all(cluster.machine.path("a")).expect("a data directory");
        a = cluster.start("a", seeds);
        let deadline = Deadline::new();
        loop {
            let is_ready = cluster.machine.health(&["--agent", "a"])["ready"] == true;
            assert!(!cluster.run("a", "kv put config default --if none").status.success());
            let (status, body) = get(&cluster.machine, "/v1/kv/config");
            assert!(body == "production" || (status == 503 && !is_ready), "{status} {body}");
            if is_ready {
                break;
            }
            deadline.pause(body);
        }
        assert_eq!(cluster.succeed("c", "kv get config").trim(), "production");
    }
}

#[test]
fn a_seed_that_is_replaced_at_once_under_another_name_is_found() {
    let cluster = web_cluster("");
    let [a, _b, _c] = cluster.form("a");
    drop(a);
    let _d = cluster.machine.agent(&["--node", "d", "--bind", cluster.address("a")]);
    cluster.succeed("d", "wait --ready --timeout 2m");
    assert_eq!(cluster.succeed("d", "kv get config").trim(), "production");
}

#[test]
fn an_agent_that_has_not_reached_its_seed_gives_no_false_answer() {
    let cluster = web_cluster("");
    let _a = cluster.start("a", &["b"]);
    let _handler = Agent::spawn_silent(
        cluster.machine.command(&["handle", "query:deploy", "--agent", "a"]).args(["--", "true"]),
    );
    cluster.until_problem("a", "joined", "no seed");
    cluster.succeed("a", "agg set load 1");
    let requests = [
        "query deploy --timeout 1s",
        "event deploy --wait all --timeout 1s",
        "agg get load",
        "reachability",
    ];
    for line in requests {
        let out = cluster.run("a", line);
        assert!(!out.status.success() && text(&out.stderr).contains("no seed"), "{line}: {out:?}");
    }
    let unknown = ["/v1/members/c", "/v1/kv/config", "/v1/state/keys/absent"];
    for path in unknown.into_iter().chain(["/v1/services/web", "/v1/ring/keys/any"]) {
        let (status, body) = get(&cluster.machine, path);
        let code = if path.starts_with("/v1/kv") { "not-whole" } else { "not-synced" };
        assert!(status == 503 && body.contains(code), "{path}: {status} {body}");
    }

    let _b = cluster.start("b", &[]);
    cluster.succeed("a", "wait --timeout 2m");
    for path in unknown {
        assert_eq!(get(&cluster.machine, path).0, 404, "{path}");
    }
    cluster.succeed("a", "event deploy --wait all --timeout 30s");
}

#[test]
fn agents_that_knew_each_other_resume_without_their_seed() {
    let cluster = web_cluster("");
    for agent in cluster.form("a").into_iter().rev() {
        agent.stop("-TERM");
    }
    let _agents = ["c", "b"].map(|name| cluster.start(name, &["a"]));
    for name in ["b", "c"] {
        cluster.succeed(
            name,
            "wait --ready --service web --instances 2 --ring-members 2 --timeout 2m",
        );
        assert_eq!(cluster.succeed(name, "kv get config").trim(), "production");
    }
}

#[test]
fn bootstrap_expect_delays_a_new_cluster_but_no_restart_or_join() {
    let cluster = web_cluster("bootstrap_expect = 3");
    let [a, b] = ["a", "b"].map(|name| cluster.start(name, &["a"]));
    for name in ["a", "b"] {
        assert_eq!(
            cluster.until_problem(name, "joined", "needs 3 agents, of which 2 have met")["ready"],
            false
        );
    }
    // The two have each other on disk now, which does not make them a cluster.
    drop(b);
    let b = cluster.start("b", &["a"]);
    assert_eq!(cluster.until_problem("b", "joined", "of which 2 have met")["ready"], false);
    assert!(!cluster.run("b", "kv put config early").status.success());

    let c = cluster.start("c", &["a"]);
    for name in NAMES {
        cluster.succeed(name, "wait --ready --members 3 --timeout 2m");
    }
    for agent in [c, b, a] {
        agent.stop("-TERM");
    }
    let _a = cluster.start("a", &["a"]);
    cluster.succeed("a", "wait --timeout 2m");
    std::fs::remove_dir_all(cluster.machine.path("b")).expect("a data directory");
    let _b = cluster.start("b", &["a"]);
    cluster.succeed("b", "wait --ready --members 2 --timeout 2m");
}

#[test]
fn bootstrap_expect_is_refused_with_partial_membership() {
    let out = Machine::new().run("config validate --membership partial --bootstrap-expect 3");
    assert_stderr(&out, 78, &["`bootstrap_expect` requires full membership"]);
}
