//! Service discovery in the agent: registrations, checks and the catalog.

mod changes;
mod checks;
mod explanations;
mod instances;
mod persistence;
mod prometheus;
mod script;
mod separate_checks;
mod server;
mod verbatim;

use crate::http::{get, post};
use crate::machine::{Agent, Machine, assert_contains, assert_exit, start_one, text};
use crate::share;
use crate::wait::poll;
use serde_json::Value;
use server::Server;

/// Runs a command line whose arguments are separated by spaces, and returns what it printed.
#[track_caller]
fn run(machine: &Machine, line: &str, code: i32) -> String {
    let out = machine.run(line);
    assert_exit(&out, code);
    text(&out.stdout) + &text(&out.stderr)
}

/// Returns the status and reason of each instance that the agent `a` lists for a service, or
/// `not synced`.
fn statuses(machine: &Machine, service: &str) -> String {
    let (code, body) = get(machine, &format!("/v1/services/{service}"));
    if code == 503 {
        return "not synced".into();
    }
    let list: Value = serde_json::from_str(&body).expect("JSON");
    let describe = |one: &Value| {
        [&one["status"], &one["reason"]]
            .into_iter()
            .filter_map(Value::as_str)
            .collect::<Vec<_>>()
            .join(": ")
    };
    list["instances"].as_array().expect(&body).iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[track_caller]
fn wait_for(machine: &Machine, service: &str, expected: &str) {
    poll(
        format_args!("{service} is {expected:?}"),
        || statuses(machine, service),
        |found| found == expected,
    );
}

/// Returns the checks of the agent `a`.
fn local_checks(machine: &Machine) -> Value {
    serde_json::from_str::<Value>(&get(machine, "/v1/checks").1).expect("JSON")["checks"].take()
}

/// Starts the agent `a` with these settings and a data directory.
fn start(machine: &Machine, settings: &str) -> Agent {
    configure(machine, settings);
    machine.start("a", &["-c", &machine.path("bruit.toml"), "--data-dir", &machine.path("data")]).0
}

fn configure(machine: &Machine, settings: &str) {
    machine.write("bruit.toml", format!("log = 'info'\n{settings}"));
}

#[test]
fn another_agent_sees_an_instance_fail_drain_and_go() {
    let (machine, server) = (Machine::new(), Server::start());
    let (_a, at) = machine.start("a", &[]);
    let (b, _) = machine.start("b", &["--join", &at]);
    let add = format!(
        "service add Web --port 8080 --tag v=2 --check-http http://{}/ --interval 100ms --timeout \
         1m",
        server.at
    );
    assert!(run(&machine, &format!("{add} --agent b"), 0).contains("no data directory"));
    assert_eq!(run(&machine, "wait --service WEB --agent a", 0), "1 passing instance of web\n");
    let listed = run(&machine, "service ls web --agent a", 0);
    assert_eq!(
        listed.split_whitespace().skip(6).collect::<Vec<_>>(),
        ["web", "b", "127.0.0.1:8080", "passing", "v=2"]
    );
    assert_eq!(
        get(&machine, "/v1/services").1,
        r#"{"stale":false,"services":[{"name":"web","healthy":1,"instances":1}]}"#
    );

    server.respond_with("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n");
    wait_for(&machine, "web", "failing: HTTP 503");
    assert!(get(&machine, "/v1/services/web?healthy=true").1.contains(r#""instances":[]"#));
    assert_contains(
        &get(&machine, "/metrics").1,
        "\nbruit_service_healthy_instances{service=\"web\"} 0\n",
    );
    server.respond_with(server::OK);
    wait_for(&machine, "web", "passing");

    // Registering again does not end a drain.
    run(&machine, "service drain web --agent b", 0);
    assert!(run(&machine, &format!("{add} --agent b"), 0).starts_with("replaced web: draining\n"));
    wait_for(&machine, "web", "draining");
    assert_eq!(run(&machine, "service resume web --agent b", 0), "web is passing\n");
    run(&machine, "service add db --port 5432 --agent b", 0);
    run(&machine, "service rm web --agent b", 0);
    wait_for(&machine, "web", "");
    run(&machine, "service ls web --agent a", 6);
    wait_for(&machine, "db", "passing");
    drop(b);
    wait_for(&machine, "db", "dead: the node is dead");
    assert!(run(&machine, "service ls --agent a", 0).contains("  dead  "));
}

#[test]
fn invalid_commands_are_refused_with_their_cause() {
    let machine = Machine::new();
    let _agent = start(&machine, "[services.fixed]\nport = 1");
    for (line, code, part) in [
        ("service add my/web --port 80", 2, "invalid service name"),
        ("service add web --port 80 --address 10.1.0.7:80", 2, "without a port"),
        ("service add web --port 80 --remove-after 1m", 2, "requires a check"),
        ("service add web --port 80 --check-ttl 1m --method POST", 2, "requires an HTTP check"),
        (
            &format!("service add web --port 80{}", " --check-tcp localhost:1".repeat(33)),
            2,
            "the limit is 32",
        ),
        (
            &format!("service add web --port 80 --meta k={}", "v".repeat(8185)),
            2,
            "8193 bytes, but the limit is 8192",
        ),
        ("service add web --port 80 --tag k=\u{1b}[2J", 2, "control characters"),
        ("service add web --port 80 --check-http localhost/health", 2, "expected a URL"),
        ("service add web --port 80 --interval 1s", 2, "requires an HTTP, gRPC or TCP check"),
        ("service add fixed --port 80", 7, "settings"),
        ("service rm fixed", 7, "settings"),
        ("service pass fixed", 7, "no TTL check"),
        ("service drain web", 6, "no service \"web\""),
    ] {
        let error = run(&machine, line, code);
        assert!(error.contains(part), "{line}: {error}");
    }
    assert_eq!(get(&machine, "/v1/services/a%20b").0, 400);
    assert_eq!(
        post(&machine, "PUT", "/v1/services/web", r#"{"port":80,"check_script":"true"}"#).0,
        400
    );
}

#[test]
fn a_node_has_at_most_200_services_from_both_sources() {
    let machine = Machine::new();
    let configured =
        |count: usize| (0..count).map(|i| format!("services.s{i}.port = 1\n")).collect::<String>();
    let agent = start(&machine, &configured(199));
    run(&machine, "service add last --port 1", 0);
    assert!(run(&machine, "service add more --port 1", 1).contains("200"));
    configure(&machine, &(configured(200) + "tags.new = 'x'"));
    assert!(run(&machine, "reload", 78).contains("the limit is 200"));
    assert_eq!((run(&machine, "tags", 0), statuses(&machine, "s199")), Default::default());
    drop(agent);
    let file = machine.path("bruit.toml");
    assert_contains(
        &run(&machine, &format!("agent -c {file} --data-dir {}", machine.path("data")), 78),
        "remove some from the settings",
    );
    configure(&machine, &configured(201));
    assert!(run(&machine, &format!("config validate -c {file}"), 78).contains("the limit is 200"));
}

#[test]
fn settings_are_validated_and_shown_as_a_valid_file() {
    let machine = Machine::new();
    let file = machine.path("bruit.toml");
    for (settings, part) in [
        ("[services.web]\ncheck_ttl = '1s'", "`port` is missing"),
        ("[services.web]\nport = 70000", "between 1 and 65535"),
        ("[services.web]\nport = 1\ncheck_htp = 'x'", "did you mean `check_http`?"),
        ("[services.web]\nport = 1\ncheck_ttl = 10", "add a unit"),
        ("[services.web]\nport = 1\nid = 'web-2'", "the name of the table is the id"),
        ("[services.web]\nport = 1\nchecks = ['http://localhost']", "checks = [{ ... }]"),
        ("[services.web]\nport = 1\nchecks = [{}]", "either HTTP, gRPC, TCP or TTL"),
        ("check_networks = ['10.0.0.0/33']", "not a network"),
        ("[services.'my web']\nport = 1", "invalid service name"),
        ("[services.web]\nport = 1\n[services.WEB]\nport = 2", "defined twice"),
        ("[services]\nport = 1", "[services.web]"),
        ("[[services]]\nport = 1", "[services.web]"),
        ("membership = 'partial'\n[services.web]\nport = 1", "require full membership"),
    ] {
        configure(&machine, settings);
        let error = run(&machine, &format!("config validate -c {file}"), 78);
        assert!(error.contains(part), "{settings}: {error}");
    }
    configure(
        &machine,
        "[services.Web]\nport = '443'\ntags.v = 2\nCheck-HTTP = 'https://localhost'\ninterval = \
         '1m 30s'",
    );
    let shown = run(&machine, &format!("config show -c {file}"), 0);
    assert_contains(
        &shown,
        "[services.\"web\"]\nport = 443\ntags = { \"v\" = \"2\" }\ncheck_http = ",
    );
    std::fs::write(&file, &shown).expect("a file");
    assert_eq!(run(&machine, &format!("config show -c {file}"), 0), shown);
}

#[test]
fn partial_membership_refuses_services() {
    let (machine, _agent) = start_one(&["--membership", "partial"]);
    for line in ["service ls", "service add web --port 80", "wait --service web"] {
        assert!(run(&machine, line, 7).contains("membership"), "{line}");
    }
    assert_eq!(get(&machine, "/v1/sd/prometheus").0, 409);
}

#[test]
fn an_agent_that_has_not_synced_answers_503_and_accepts_registrations() {
    let (machine, seed) = (Machine::new(), share::address());
    let _a = machine.start("a", &["--join", &seed]);
    run(&machine, "service add web --port 80", 0);
    for path in ["/v1/services", "/v1/services/web", "/v1/instances", "/v1/sd/prometheus"] {
        let (status, body) = get(&machine, path);
        assert!(status == 503 && body.contains("\"not-synced\""), "{path}: {status} {body}");
    }
    let metrics = get(&machine, "/metrics").1;
    assert!(
        metrics.contains("\nbruit_services_synced 0\n")
            && !metrics.contains("\nbruit_service_instances{"),
        "{metrics}"
    );
    let _b = machine.start_at("b", &seed, &[]);
    run(&machine, "wait --service web --agent a --timeout 2m", 0);
}

#[test]
fn a_dotted_name_and_a_removal_on_the_wrong_agent_are_explained() {
    let (machine, _agents) = crate::machine::start_three(&[]);
    assert_contains(&run(&machine, "service add web.v2 --port 80 --agent b", 0), "not be in DNS");
    wait_for(&machine, "web.v2", "passing");
    assert_contains(&run(&machine, "service rm web.v2 --agent a", 6), "the instance on b,");
}
