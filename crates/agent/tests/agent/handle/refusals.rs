//! The agents and the files with which `bruit handle` refuses to run.

use super::{ECHO, Process, send};
use crate::machine::{Machine, assert_exit, assert_stderr, start_one};
use std::fs;

/// Listens on all interfaces, but advertises only loopback.
const EXPOSED: [&str; 8] =
    ["--node", "a", "--bind", "0.0.0.0:0", "--data-dir", "none", "--advertise", "127.0.0.1"];

#[test]
fn plaintext_beyond_loopback_and_writable_http_need_the_flag() {
    for (options, cause) in [
        (&["--encrypt", "off"][..], "plaintext gossip on 0.0.0.0"),
        (&["--key-file", "KEY", "--encrypt", "permissive"], "encrypt = \"permissive\""),
        (&["--key-file", "KEY", "--http", "127.0.0.1:0"], "writes on --http 127.0.0.1"),
    ] {
        let machine = Machine::new();
        let key = machine.key("key");
        let options =
            options.iter().map(|option| if *option == "KEY" { key.as_str() } else { option });
        let _a = machine.agent(&EXPOSED.into_iter().chain(options).collect::<Vec<_>>());
        assert_stderr(&machine.bruit(&["handle", "user", "--", "true"]), 78, &[cause]);
        Process::handle(&machine, &["user", "--allow-unauthenticated"], &ECHO).stop();
    }
}

#[test]
fn handlers_run_beside_a_read_only_dashboard() {
    let (machine, _a) = start_one(&["--http", "127.0.0.1:0", "--http-auth", "read-only"]);
    let at = machine.json(&["info"])["http"].as_str().expect("an address").to_owned();
    let mut handler = Process::handle(&machine, &["user"], &ECHO);
    assert_exit(&machine.bruit(&["members", "--agent", &at]), 0);
    assert_stderr(&machine.bruit(&["event", "deploy", "--agent", &at]), 4, &["read-only"]);
    handler.stop();
}

#[test]
fn agent_is_checked_again_after_a_restart() {
    let machine = Machine::new();
    // On other addresses than loopback, the API is read-only.
    let a = machine.start("a", &["--http", "0.0.0.0:0", "--http-auth", "off"]);
    let mut handler = Process::handle(&machine, &["user"], &ECHO);
    drop(a);
    let _a = machine.start("a", &["--http", "127.0.0.1:0"]);
    assert_eq!(handler.exit_code(), Some(78), "{}", handler.log());
}

#[test]
fn agent_is_checked_again_after_a_reload() {
    let machine = Machine::new();
    let (config, key) = (machine.path("bruit.toml"), machine.key("key"));
    fs::write(&config, "encrypt = 'require'").unwrap();
    let _a = machine.agent(&[&EXPOSED[..], &["--key-file", &key, "-c", &config]].concat());
    let handlers = ["user", "query"].map(|filter| Process::handle(&machine, &[filter], &ECHO));
    fs::write(&config, "encrypt = 'permissive'").unwrap();
    assert_exit(&machine.bruit(&["reload"]), 0);
    send(&machine, "a", "deploy");
    assert_exit(&machine.bruit(&["query", "deploy", "--timeout", "2m"]), 5);
    for mut handler in handlers {
        assert_eq!((handler.exit_code(), handler.output()), (Some(78), String::new()));
    }
}

#[test]
fn partial_membership_allows_only_user_events() {
    let (machine, _a) = start_one(&["--membership", "partial"]);
    for filter in ["member-join", "query"] {
        assert_stderr(
            &machine.bruit(&["handle", filter, "--", "true"]),
            7,
            &["need full membership"],
        );
    }
    Process::handle(&machine, &["user"], &ECHO).stop();
}

#[test]
fn mistakes_are_named_before_an_agent_is_needed() {
    let machine = Machine::new();
    assert_stderr(&machine.bruit(&["handle", "deploy", "--", "true"]), 2, &["unknown event type"]);
    assert_stderr(
        &machine.bruit(&["handle", "user", "--", "echo hello"]),
        78,
        &["without a shell"],
    );
    assert_stderr(
        &machine.bruit(&["handle", "user", "--cursor-dir", "x", "--", "true"]),
        2,
        &["cannot be used with"],
    );
    let path = machine.path("handlers.toml");
    for (contents, cause) in [
        ("", "defines no handler"),
        ("[handlers.a]\nfilter = 'user'\ncommand = 'ls -l'", "expected a list of strings"),
        ("[handlers.a]\nfilter = 'user'\ncommand = []", "the command is empty"),
        ("[handlers.a]\nfilter = 'user'\ncommand = ['./missing']", "not an executable file"),
        (
            "[handlers.a]\nfilter = 'user'\ncommand = ['true']\ntimout = '1s'",
            "unknown field `timout`",
        ),
        ("[handlers.a]\nfilter = 'user'\ncommand = ['true']\nqueue = 0", "must be 1 to 65536"),
        ("[handlers.'../a']\nfilter = 'user'\ncommand = ['true']", "the name is used for a file"),
    ] {
        fs::write(&path, contents).unwrap();
        assert_stderr(&machine.bruit(&["handle", "--file", &path]), 78, &[cause]);
    }
}
