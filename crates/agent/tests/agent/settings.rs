//! Sources and precedence of settings, and errors for invalid ones.

use crate::machine::{Machine, assert_exit, assert_stderr, text};

#[test]
fn all_invalid_settings_are_reported_at_once() {
    let machine = Machine::new();
    let file =
        machine.write("bruit.toml", "nodee = \"a\"\nprofile = \"lann\"\nbind = \"0.0.0.0:7946\"\n");
    for command in [
        &["agent", "-c", &file][..],
        &["config", "validate", "-c", &file],
        &["config", "show", "-c", &file],
    ] {
        let out = machine
            .command(command)
            .env("BRUIT_LEAVE_WITHIN", "soon")
            .output()
            .expect("the command runs");
        let parts = [
            "bruit.toml:1:1",
            "did you mean `node`?",
            "^^^^^",
            "did you mean `lan`?",
            "BRUIT_LEAVE_WITHIN=soon",
            "bruit.toml:3:8",
            "bruit keys generate",
            "--encrypt off",
            "--data-dir none",
            "--bootstrap manual",
            "--advertise 10.8.0.0/24",
            "7 errors",
        ];
        assert_stderr(&out, 78, &parts);
    }
}

#[test]
fn non_loopback_bind_requires_key_or_encrypt_off() {
    let machine = Machine::new();
    assert_stderr(
        &machine.bruit(&["agent", "--bind", "0.0.0.0:0"]),
        78,
        &["bruit keys generate", "--key-file", "--encrypt off"],
    );
    assert_exit(
        &machine.bruit(&[
            "config",
            "validate",
            "--bind",
            "0.0.0.0:0",
            "--join",
            "192.0.2.1",
            "--data-dir=none",
            "--encrypt=off",
        ]),
        0,
    );
    assert_exit(&machine.bruit(&["config", "validate", "--encrypt", "require"]), 78);
    let key = machine.key("cluster.key");
    assert_exit(
        &machine.bruit(&[
            "config",
            "validate",
            "--bind",
            "0.0.0.0:0",
            "--join",
            "192.0.2.1",
            "--data-dir=none",
            "--key-file",
            &key,
        ]),
        0,
    );
    let missing = machine.bruit(&[
        "config",
        "validate",
        "--bind",
        "0.0.0.0:0",
        "--data-dir=none",
        "--join=192.0.2.1",
        "--key-file",
        "/no/such/file",
    ]);
    assert_stderr(&missing, 78, &["/no/such/file", "1 error"]);
}

#[test]
fn flags_override_environment_which_overrides_file() {
    let machine = Machine::new();
    let file = machine.write(
        "bruit.toml",
        "node = \"file\"\nprofile = \"wan\"\nlabel = \"blue\"\n[tags]\nrole = \"web\"\nzone = \
         \"a\"\n",
    );
    let args = ["config", "show", "--origin", "-c", &file, "--node", "flag", "--tag", "zone=b"];
    let out = machine
        .command(&args)
        .env("BRUIT_NODE", "env")
        .env("BRUIT_PROFILE", "local")
        .output()
        .expect("the command runs");
    assert_exit(&out, 0);
    let output = text(&out.stdout);
    let line = |start: &str| {
        output
            .lines()
            .find(|l| l.starts_with(start))
            .unwrap_or_else(|| panic!("{start}: {output}"))
            .to_owned()
    };
    assert!(line("node = \"flag\"").ends_with("# --node"));
    assert!(line("profile = \"local\"").ends_with("# BRUIT_PROFILE"));
    assert!(line("label = \"blue\"").ends_with("bruit.toml:3"));
    assert!(line("log = \"info\"").ends_with("# default"));
    assert!(line("tags.\"role\" = \"web\"").ends_with("bruit.toml:4"));
    assert!(line("tags.\"zone\" = \"b\"").ends_with("# --tag"));
    let shown = machine.write("shown.toml", &output);
    assert_exit(&machine.bruit(&["config", "validate", "-c", &shown]), 0);
}

#[test]
fn state_table_and_schemas_are_parsed_and_validated() {
    let machine = Machine::new();
    let file = machine.path("bruit.toml");
    let settings = "[state]\nphi_threshold = 12\npeers = 2\nspread = \
                    \"none\"\n[state.schema.load]\ntype = \"f64\"\nmin = 0\nmax = \
                    100\nmax_change_per_s = 50\n[state.schema.\"bucket/mode\"]\ntype = \
                    \"enum\"\nvalues = [\"on\", \"off\"]\n";
    std::fs::write(&file, settings).expect("a file");
    let show = |format: &str| {
        let mut command = machine.command(&[
            "config",
            "show",
            "-c",
            &file,
            "--state-detector",
            "phi",
            "-o",
            format,
        ]);
        let out = command.env("BRUIT_STATE_ROUND", "200ms").output().expect("the command runs");
        assert_exit(&out, 0);
        text(&out.stdout)
    };
    let output: serde_json::Value = serde_json::from_str(&show("json")).expect("JSON");
    let load =
        serde_json::json!({ "type": "f64", "min": 0.0, "max": 100.0, "max_change_per_s": 50.0 });
    let expected = serde_json::json!({
        "detector": "phi",
        "phi_threshold": 12,
        "round": "200ms",
        "peers": 2,
        "spread": "none",
        "schema": { "load": load, "bucket/mode": { "type": "enum", "values": ["on", "off"] } },
    });
    assert_eq!(output["state"], expected);
    let copy = machine.write("again.toml", show("text"));
    let read: serde_json::Value = machine.json(&["config", "show", "-c", &copy]);
    assert_eq!(read["state"], expected, "the output of `config show` must round-trip");
    for (invalid, part) in [
        ("peers = 4", "must be 1, 2 or 3"),
        ("phi_threshold = 1000", "must be between 0.1 and 100"),
        ("round = \"1ms\"", "at least 10 ms"),
        ("detector = \"fi\"", "did you mean `phi`?"),
        (
            "schema.load = { type = \"f64\", min = 2, max = 1 }",
            "invalid schema for `load`: no value can satisfy it",
        ),
        ("detectr = \"phi\"", "did you mean `state.detector`?"),
    ] {
        std::fs::write(&file, format!("[state]\n{invalid}\n")).expect("a file");
        assert_stderr(
            &machine.bruit(&["config", "validate", "-c", &file]),
            78,
            &[part, "bruit.toml:2:"],
        );
    }
}

#[test]
fn config_show_prints_settings_of_running_agent() {
    let machine = Machine::new();
    let file =
        machine.write("bruit.toml", "label = \"blue\"\n[tags]\nvalue = \"1\"\norigin = \"x\"\n");
    let (_a, _) = machine.start("a", &["-c", &file, "--join", "127.0.0.1"]);
    let out = machine.bruit(&["config", "show", "--agent", "a", "--origin"]);
    assert_exit(&out, 0);
    let output = text(&out.stdout);
    for part in [
        "node = \"a\" ",
        "# --node",
        "label = \"blue\"",
        "bruit.toml:1",
        "join = [\"127.0.0.1:7946\"]",
        "\"value\" = \"1\"",
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    let shown = machine.json(&["config", "show", "--agent", "a"]);
    assert_eq!(
        (&shown["label"], &shown["tags"]["origin"], &shown["state"]["peers"]),
        (&"blue".into(), &"x".into(), &1.into())
    );
    assert_exit(&machine.bruit(&["config", "show", "--agent", "none"]), 3);
    let with_flags = machine.json(&["config", "show", "--agent", "a", "--label", "green"]);
    assert_eq!(
        (&with_flags["label"], &with_flags["node"]),
        (&"green".into(), &serde_json::Value::Null),
        "flags take precedence over --agent"
    );
}

#[test]
fn config_validate_warns_that_agent_flag_is_ignored() {
    assert_stderr(
        &Machine::new().bruit(&["config", "validate", "--agent", "a"]),
        0,
        &["not those of agent a"],
    );
}

#[test]
fn the_remedy_for_a_key_file_fits_the_cause() {
    let machine = Machine::new();
    let output = |path: &str| {
        let out = machine.bruit(&["config", "validate", "--key-file", path]);
        assert_exit(&out, 78);
        text(&out.stderr)
    };
    assert!(output(&machine.path("none")).contains("bruit keys generate"));
    let bad = machine.write("bad", "no key\n");
    assert!(
        output(&bad).contains("line 1") && !output(&bad).contains("generate"),
        "{}",
        output(&bad)
    );
}

/// An overridden `key_file` is not read, so it may be invalid. The systemd unit passes `--key-file`
/// in addition to the file.
#[test]
fn only_the_effective_key_file_is_read() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", "key_file = \"/no/such/file\"\n");
    assert_exit(&machine.bruit(&["config", "validate", "-c", &file]), 78);
    assert_exit(
        &machine.bruit(&["config", "validate", "-c", &file, "--key-file", &machine.key("key")]),
        0,
    );
}

#[test]
fn config_validate_warns_of_seeds_that_are_all_names_without_a_data_directory() {
    let machine = Machine::new();
    for (options, warns) in
        [("", true), ("--bootstrap-expect 1", false), ("--join 127.0.0.1", false)]
    {
        let out = machine.run(format!("config validate --join seeds.example {options}").trim());
        assert_eq!(text(&out.stderr).contains("publishNotReadyAddresses"), warns, "{options}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn config_validate_warns_of_a_data_directory_in_memory() {
    let out = Machine::new().run("config validate --data-dir /dev/shm/bruit-absent");
    assert_stderr(&out, 0, &["is in memory"]);
}
