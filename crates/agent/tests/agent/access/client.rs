//! The commands as clients of an agent with TLS and tokens.

use super::{Site, assert_contains, finish};
use crate::handle::Process;

#[test]
fn commands_work_over_tls_and_the_token_is_recorded_by_name() {
    let site = Site::new(&[("root", "admin")]);
    let agent = site.start();
    let (_peer, address) = site.machine.start("b", &["--membership", "full"]);
    for line in [
        "info",
        "members",
        "wait --ready",
        "kv put a 1",
        "kv get a",
        "kv del --prefix a",
        "state set ns/key 1",
        "agg set load 1",
        "event deploy",
        "tags --set role=web",
        "keys ls",
        "reload",
        &format!("join {address}"),
    ] {
        finish(&mut site.remote("root", line), 0);
    }
    let settings = finish(&mut site.remote("root", "config show"), 0);
    assert_contains(&settings, "[tokens.\"root\"]\nhash = \"sha256:");
    site.machine
        .until(&["history", "--agent", "a"], |history| history.to_string().contains("token root"));
    finish(&mut site.remote("root", "leave --force"), 0);
    let log = agent.wait().1;
    assert_contains(&log, "by=token root, 127.0.0.1:");
    assert!(!(log + &settings).contains(&site.secret("root")));
}

#[test]
fn refusals_exit_4_name_the_scope_and_end_retry_loops() {
    let site = Site::new(&[("sender", "execute:events"), ("viewer", "read")]);
    let _agent = site.start();
    site.generate("unknown", "admin");
    for line in [
        "members",
        "monitor",
        "wait --members 2 --timeout 2m",
        "watch members -- true",
        "handle user -- true",
    ] {
        assert_contains(
            &finish(&mut site.remote("sender", line), 4),
            "token sender lacks the scope `read`",
        );
        assert_contains(
            &finish(&mut site.remote("unknown", line), 4),
            "unknown or has been revoked",
        );
    }
    for (line, scope) in [
        ("handle query -- true", "execute:queries"),
        ("kv put a 1", "write:kv"),
        ("leave", "admin"),
    ] {
        assert_contains(&finish(&mut site.remote("viewer", line), 4), &format!("`{scope}`"));
    }
    let without_token = site.run(&format!("members --agent {} --ca-file ca.pem", site.url()), 4);
    assert_contains(
        &without_token,
        "needs a token with the scope `read`; give it with --token-file",
    );
    let untrusted =
        site.run(&format!("wait --timeout 2m --agent {} --token-file viewer.token", site.url()), 4);
    assert_contains(&untrusted, "--ca-file");
}

#[test]
fn token_comes_from_a_file_in_any_encoding_or_from_the_environment() {
    let site = Site::new(&[("viewer", "read")]);
    for name in ["bruit.toml", "cert.pem", "key.pem", "ca.pem"] {
        site.write(name, format!("\u{feff}{}", site.read(name).replace('\n', "\r\n")));
    }
    let _agent = site.start();
    let (secret, url) = (site.secret("viewer"), site.url());
    let marked = format!("\u{feff}{secret}\r\n");
    for contents in [
        secret.clone().into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.into_bytes(),
    ] {
        site.write("saved.token", contents);
        finish(&mut site.remote("saved", "info"), 0);
    }
    for variable in [("BRUIT_TOKEN", &*format!("{secret}\n")), ("BRUIT_TOKEN_FILE", "viewer.token")]
    {
        let environment = [variable, ("BRUIT_CA_FILE", "ca.pem"), ("BRUIT_AGENT", &url)];
        finish(site.local("info").envs(environment), 0);
        assert_eq!(
            finish(site.local("config validate -c bruit.toml").envs(environment), 0),
            "the settings are valid\n"
        );
    }
    site.write("empty.token", "\n");
    assert_contains(&finish(&mut site.remote("empty", "info"), 78), "empty.token: it is empty");
    assert!(!site.run(&format!("info --agent {url} --token-file {secret}"), 78).contains(&secret));
}

#[test]
fn handler_runs_over_tls_without_the_flag_until_the_api_is_opened() {
    let site = Site::new(&[("worker", "read,execute:queries")]);
    let _agent = site.start();
    let mut command =
        site.local(&format!("handle query --agent {} --ca-file ca.pem -- env", site.url()));
    let mut handler =
        Process::spawn(&site.machine, "handle", command.env("BRUIT_TOKEN", site.secret("worker")));
    handler.wait_for_log("ready on agent a");
    let environment = finish(&mut site.remote("worker", "query env --timeout 2m"), 0);
    assert_contains(&environment, &format!("BRUIT_AGENT={}", site.url()));
    assert_contains(&environment, &format!("BRUIT_CA_FILE={}", site.machine.path("ca.pem")));
    assert!(!environment.contains(&site.secret("worker")));

    site.configure("http_auth = 'off'");
    site.run("reload", 0);
    site.run("query env --timeout 2m", 5);
    assert_eq!(handler.exit_code(), Some(78), "{}", handler.log());
}

#[test]
fn listing_the_tags_needs_only_read() {
    let site = Site::new(&[("viewer", "read")]);
    let _agent = site.start();
    let changed = site.run("tags --set role=web -o json", 0);
    assert_eq!(finish(&mut site.remote("viewer", "tags -o json"), 0), changed);
    assert_eq!(finish(&mut site.remote("viewer", "tags"), 0), "role=web\n");
    finish(&mut site.remote("viewer", "tags --set role=db"), 4);
}

#[test]
fn messages_name_the_cause_of_a_wrong_port_name_or_variable() {
    let site = Site::new(&[]);
    let metrics = format!("127.0.0.1:{}", crate::share::port());
    site.configure(&format!("metrics = '{metrics}'"));
    let other =
        rcgen::generate_simple_self_signed(["other.example", "192.0.2.1"].map(String::from))
            .unwrap();
    site.write("cert.pem", other.cert.pem());
    site.write("key.pem", other.signing_key.serialize_pem());
    let _agent = site.start();
    assert_contains(&site.run(&format!("members --agent {metrics}"), 3), "--metrics address");
    let mismatch = site.run(&format!("members --agent {} --ca-file cert.pem", site.url()), 4);
    assert_contains(&mismatch, "it is valid for other.example, 192.0.2.1, but not for 127.0.0.1");
    let shown = site.local("config show").env("BRUIT_AGENT", "a").output().unwrap();
    assert_contains(&crate::machine::text(&shown.stderr), "add --agent");
    assert_eq!(crate::machine::text(&shown.stdout), site.run("config show", 0));
}
