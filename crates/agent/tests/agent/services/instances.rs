//! Several instances on a node, several checks on an instance, selection, and the drain of a node.

use super::server::Server;
use super::{configure, run, start, statuses, wait_for};
use crate::http::{get, post};
use crate::machine::{Machine, assert_contains, assert_exit, start_one};
use crate::wait::{poll, until};
use serde_json::{Value, json};
use std::net::TcpListener;

/// Returns the ids that `bruit service ls web` lists on the agent `a` with these arguments.
fn ids(machine: &Machine, arguments: &str) -> Vec<String> {
    let out = machine.run(format!("service ls web --agent a -o json {arguments}").trim());
    let list: Value = serde_json::from_slice(&out.stdout).unwrap_or_default();
    list["instances"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|one| one["id"].as_str().expect("an id").to_owned())
        .collect()
}

#[test]
fn instances_and_the_drain_of_the_node_survive_a_crash() {
    const SETTINGS: &str = "[services.Web-0]\nname = 'web'\nport = 79\naddress = \
                            'Web.example.org'\ntags = ['old', 'v=1']";
    let machine = Machine::new();
    let agent = start(&machine, SETTINGS);
    assert_eq!(run(&machine, "service add web --port 81", 0), "registered web: passing\n");
    assert_eq!(run(&machine, "service add web --port 80", 0), "replaced web: passing\n");
    run(
        &machine,
        "service add web --id a/b:2 --address [2001:db8::7] --port 82 --weight 5 --tag canary \
         --meta owner=ops",
        0,
    );
    run(&machine, "service drain a/b:2", 0);
    run(&machine, "service drain", 2);
    run(&machine, "service drain web --all", 2);
    assert_eq!(run(&machine, "service drain --all", 0), "the node is draining, with 3 instances\n");
    assert_eq!(
        run(&machine, "service resume WEB", 0),
        "web is draining, until `bruit service resume --all`\n"
    );
    drop(agent);

    let _agent = start(&machine, SETTINGS);
    assert!(
        run(&machine, "service add db --id db-1 --port 1", 0)
            .starts_with("registered db-1: draining")
    );
    assert!(run(&machine, "service rm db", 6).contains("ids: db-1"));
    assert_eq!(statuses(&machine, "web"), "draining, draining, draining");
    run(&machine, "service resume --all", 0);
    let table = run(&machine, "service ls web", 0);
    let rows: Vec<String> =
        table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "SERVICE NODE ID ADDRESS WEIGHT STATUS TAGS REASON",
        "web a Web-0 web.example.org:79 1 passing old,v=1",
        "web a a/b:2 [2001:db8::7]:82 5 draining canary",
        "web a web 127.0.0.1:80 1 passing",
    ];
    assert_eq!(rows, expected);
    assert_eq!(
        machine.json(&["service", "ls", "--tag", "canary"])["instances"][0]["meta"],
        json!({ "owner": "ops" })
    );
    assert_contains(
        &get(&machine, "/metrics").1,
        "\nbruit_service_local_status{service=\"web\",status=\"passing\"} 2\n",
    );
}

#[test]
fn commands_select_by_tag_and_prefer_the_own_zone() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &["--tag", "zone=east"]);
    let _b = machine.start("b", &["--tag", "zone=west", "--join", &seed]);
    run(&machine, "service add web --id near --port 1 --tag v=1 --agent a", 0);
    run(&machine, "service add web --id far --port 2 --tag v=1 --tag canary --tag ÜX --agent b", 0);
    run(&machine, "wait --service web --tag canary --agent a --timeout 2m", 0);
    assert_eq!(ids(&machine, "--tag v=1"), ["near", "far"]);
    assert_eq!(ids(&machine, "--tag v=1 --tag canary --prefer-zone"), ["far"]);
    assert_eq!(ids(&machine, "--tag üx"), ["far"]);
    assert_eq!(ids(&machine, "--prefer-zone"), ["near"]);
    assert_eq!(ids(&machine, "--prefer-zone --node b"), ["far"]);

    let mut watch =
        machine.follow(&["watch", "service", "web", "--prefer-zone", "--agent", "a", "--", "cat"]);
    watch.until_json(|snapshot| snapshot[0]["id"] == "near");
    run(&machine, "service drain near --agent a", 0);
    let snapshot = watch.until_json(|_| true);
    assert_eq!(
        (&snapshot[0]["id"], &snapshot[0]["weight"], &snapshot[1]),
        (&json!("far"), &json!(1), &Value::Null)
    );
}

#[test]
fn an_instance_passes_only_while_all_its_checks_do() {
    let machine = Machine::new();
    let server = Server::start();
    let settings = format!(
        "[services.web]\nport = 80\n[[services.web.checks]]\nhttp = 'http://{}'\ninterval = \
         '100ms'\ntimeout = '1m'\n[[services.web.checks]]\nid = 'one'\nttl = \
         '1h'\n[[services.web.checks]]\nid = 'two'\nttl = '1h'",
        server.at
    );
    let agent = start(&machine, &settings);
    run(&machine, "service pass web --check one", 0);
    run(&machine, "service pass web --check three", 7);
    assert_eq!(statuses(&machine, "web"), "failing: not checked yet, in check two");
    run(&machine, "service pass web --check two", 0);
    wait_for(&machine, "web", "passing");
    drop(agent);
    let _agent = start(&machine, &settings);
    wait_for(&machine, "web", "passing");
    server.respond_with("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n");
    wait_for(&machine, "web", "failing: HTTP 503, in check 1");
}

#[test]
fn a_report_stays_with_its_check_and_its_listener() {
    let machine = Machine::new();
    let settings = |port: u16, ids: &[&str]| {
        let checks: Vec<String> =
            ids.iter().map(|id| format!("{{ id = '{id}', ttl = '1h' }}")).collect();
        format!("[services.web]\nport = {port}\nchecks = [{}]", checks.join(", "))
    };
    let agent = start(&machine, &settings(80, &["good", "bad"]));
    run(&machine, "service pass web --check good", 0);
    run(&machine, "service fail web --check bad --reason broken", 0);
    configure(&machine, &settings(80, &["bad", "good"]));
    run(&machine, "reload", 0);
    assert_eq!(statuses(&machine, "web"), "failing: broken, in check bad");
    drop(agent);
    for (port, ids, expected) in [
        (80, &["good", "bad"][..], "failing: not checked yet, in check bad"),
        (80, &["good"], "passing"),
        (81, &["good"], "failing: not checked yet"),
    ] {
        let _agent = start(&machine, &settings(port, ids));
        wait_for(&machine, "web", expected);
    }
}

#[test]
fn headers_reach_only_the_checked_server() {
    let machine = Machine::new();
    let server = Server::start();
    let settings = |value: &str| {
        format!(
            "[services.web]\nport = 80\ncheck_http = 'http://{}'\nmethod = 'post'\nheaders = {{ \
             X-Key = {value} }}",
            server.at
        )
    };
    let has_sent = |line: &str| {
        server
            .heads()
            .iter()
            .any(|head| head[0] == "POST / HTTP/1.1" && head.iter().any(|it| it == line))
    };
    let agent = start(&machine, &settings("'secret-1'"));
    until("the first header", || has_sent("X-Key: secret-1"));
    configure(&machine, &settings("'secret-2'"));
    let mut printed = run(&machine, "reload", 0);
    until("the reloaded header", || has_sent("X-Key: secret-2"));
    let file = machine.write("headers", "\u{feff}Authorization: Bearer secret-3\r\n");
    printed += &run(
        &machine,
        &format!(
            "service add db --port 1 --check-http http://{} --method POST --header @{file}",
            server.at
        ),
        0,
    );
    until("the header from the file", || has_sent("Authorization: Bearer secret-3"));

    printed += &run(
        &machine,
        "service add db --port 1 --check-http http://localhost:1 --header secret-4",
        2,
    );
    configure(&machine, &settings("'secret-8'").replace("headers", "haeders"));
    printed += &run(&machine, "reload", 78);
    assert!(printed.contains("unknown field"), "{printed}");
    for value in ["secret-5", "['secret-6']", "\"secret-7\\n\\u0000\""] {
        configure(&machine, &settings(value));
        printed += &run(&machine, "reload", 78);
    }
    for path in ["/v1/config", "/v1/state", "/v1/instances", "/v1/sd/prometheus", "/metrics"] {
        let (status, body) = get(&machine, path);
        assert_eq!(status, 200, "{path}");
        printed += &body;
    }
    printed += &agent.terminate();
    assert!(printed.contains("X-Key") && !printed.contains("secret-"), "{printed}");
}

#[test]
fn only_an_instance_that_keeps_failing_is_removed() {
    let (machine, _agent) = start_one(&[]);
    run(&machine, "service add web --id kept --port 1 --check-ttl 1h --remove-after 1h", 0);
    run(&machine, "service pass kept", 0);
    run(&machine, "service add web --id kept --port 1 --check-ttl 1h --remove-after 100ms", 0);
    let checks = json!([
        { "ttl_ms": 3_600_000, "initially_passing": true, "remove_after_ms": 100 },
        { "ttl_ms": 3_600_000 },
    ]);
    assert_eq!(
        post(
            &machine,
            "PUT",
            "/v1/services/db",
            &json!({ "port": 3, "checks": checks }).to_string()
        )
        .0,
        200
    );
    assert_exit(
        &machine.run("service add web --id gone --port 2 --check-ttl 1h --remove-after 500ms"),
        0,
    );
    poll("the removal", || ids(&machine, ""), |ids| *ids == ["kept"]);
    run(&machine, "service fail kept", 0);
    wait_for(&machine, "web", "");
    assert_eq!(statuses(&machine, "db"), "failing: not checked yet, in check 2");
    assert_eq!(run(&machine, "service pass db --check 2", 0), "db is passing\n");
}

#[test]
fn a_first_check_that_is_still_running_has_not_failed() {
    let (machine, _agent) = start_one(&[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let check =
        json!({ "http": format!("http://{}", silent.local_addr().unwrap()), "timeout_ms": 60_000 });
    let body = json!({ "id": "slow", "port": 1, "checks": [check], "remove_after_ms": 100 });
    assert_eq!(post(&machine, "PUT", "/v1/services/web", &body.to_string()).0, 200);
    run(&machine, "service add web --id witness --port 2 --check-ttl 1h --remove-after 500ms", 0);
    poll("the removal of the witness", || ids(&machine, ""), |ids| *ids == ["slow"]);
    drop(silent);
    wait_for(&machine, "web", "");
}

#[test]
fn a_reload_that_changes_ids_never_empties_a_service() {
    let machine = Machine::new();
    let file = machine.path("bruit.toml");
    // The tags spread the changes over several datagrams.
    let settings = |prefix: &str, count: usize| -> String {
        let tag = "x".repeat(300);
        let instance = |(number, name)| {
            format!(
                "services.{prefix}{number} = {{ name = '{name}', port = 1, tags = ['{tag}'] }}\n"
            )
        };
        ["api", "db", "web"].into_iter().cycle().take(count).enumerate().map(instance).collect()
    };
    let (_a, seed) = machine.start("a", &["--profile", "lan"]);
    configure(&machine, &settings("first", 3));
    let _b = machine.start("b", &["--profile", "lan", "--join", &seed, "-c", &file]);
    run(&machine, "wait --service web --agent a --timeout 2m", 0);
    for (prefix, count) in [("second", 3), ("third", 70), ("fourth", 70)] {
        configure(&machine, &settings(prefix, count));
        run(&machine, "reload --agent b", 0);
        until("the peer lists the new ids", || {
            let listed: Value =
                serde_json::from_str(&get(&machine, "/v1/instances").1).expect("JSON");
            let instances = listed["instances"].as_array().expect("a list");
            assert!(instances.iter().any(|instance| instance["service"] == "web"), "{listed}");
            instances.len() == count
                && instances
                    .iter()
                    .all(|instance| instance["id"].as_str().unwrap().starts_with(prefix))
        });
    }
}
