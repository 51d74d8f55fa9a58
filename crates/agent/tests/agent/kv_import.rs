//! `bruit kv import`. The files in `exports/` are the output of real Consul and etcd servers.

use crate::effort;
use crate::machine::{Machine, assert_exit, assert_stderr, run_with_input, start_one, text};
use serde_json::{Value, json};
use std::process::{Command, Output, Stdio};

const CONSUL: &str = include_str!("exports/consul.json");
const ETCD: &str = include_str!("exports/etcd.json");

fn import(machine: &Machine, file: impl AsRef<[u8]>, args: &[&str]) -> Output {
    machine.bruit(&[&["kv", "import", &machine.write("file", file)], args].concat())
}

/// Exports all keys, and deletes them.
fn take_all(machine: &Machine) -> Vec<Value> {
    let lines = machine.stdout(&["kv", "export"]);
    assert_exit(&machine.bruit(&["kv", "del", "--all"]), 0);
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Returns the entries that both servers held.
fn expected() -> Vec<Value> {
    vec![
        json!({ "key": "app/", "value": "" }),
        json!({ "key": "app/binary", "value_base64": "/wAB" }),
        json!({ "key": "app/config", "value": "{\"a\": [1, \"]}\"]}\n" }),
        json!({ "key": "app/empty", "value": "" }),
        json!({ "key": "app/größe 🙂", "value": "é" }),
        json!({ "key": "app/host", "value": "db1" }),
        json!({ "key": "app/special", "value": "up" }),
    ]
}

/// Returns `text` in the encodings and line endings that editors and shells produce.
pub(crate) fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    vec![
        text.into(),
        text.trim_end().into(),
        windows.clone().into(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
    ]
}

#[test]
fn every_format_is_read_in_every_layout_and_encoding() {
    let (machine, _a) = start_one(&[]);
    let lines = |entries: &Value| {
        entries.as_array().expect("entries").iter().map(|entry| entry.to_string() + "\n").collect()
    };
    let [consul, etcd] =
        [CONSUL, ETCD].map(|export| serde_json::from_str::<Value>(export).expect("JSON"));
    let layouts: [String; 8] = [
        CONSUL.into(),
        consul.to_string(),
        lines(&consul),
        include_str!("exports/consul-http.json").into(),
        ETCD.into(),
        format!("{etcd:#}"),
        lines(&etcd["kvs"]),
        lines(&expected().into()),
    ];
    let step = effort::sample_or(4, 1);
    for (i, layout) in layouts.into_iter().enumerate() {
        for (encoding, file) in
            encodings(&layout).into_iter().enumerate().skip(i % step).step_by(step)
        {
            assert_exit(&import(&machine, file, &["--drop-flags", "--drop-leases"]), 0);
            assert_eq!(take_all(&machine), expected(), "encoding {encoding} of {layout}");
        }
    }
}

#[test]
fn lossy_imports_stop_or_print_warnings() {
    let (machine, _a) = start_one(&[]);
    for (file, flag) in [(CONSUL, "--drop-flags"), (ETCD, "--drop-leases")] {
        assert_stderr(&import(&machine, file, &[]), 78, &[flag]);
        assert_stderr(&import(&machine, file, &[flag]), 0, &[]);
    }
    for (file, warning) in [
        (include_str!("exports/etcd-keys-only.json"), "--keys-only"),
        (include_str!("exports/etcd-limit.json"), "only 2 of 7 keys"),
    ] {
        assert_stderr(&import(&machine, file, &["--drop-leases"]), 0, &[warning]);
    }
    let out = import(&machine, ETCD, &["--lease-ttl", "1h"]);
    assert_eq!(
        (text(&out.stdout).as_str(), text(&out.stderr).as_str()),
        ("imported 7 changes\n", "")
    );
    let expiring: Vec<Value> =
        take_all(&machine).into_iter().filter(|entry| entry["ttl"].is_string()).collect();
    assert!(expiring.len() == 1 && expiring[0]["key"] == "app/special", "{expiring:?}");
}

#[test]
fn empty_exports_import_nothing() {
    let (machine, _a) = start_one(&[]);
    for file in [
        "",
        "\u{feff}\r\n",
        include_str!("exports/consul-empty.json"),
        include_str!("exports/etcd-empty.json"),
    ] {
        let out = import(&machine, file, &[]);
        assert_eq!(
            (text(&out.stdout).as_str(), text(&out.stderr).as_str()),
            ("imported 0 changes\n", ""),
            "{file}"
        );
    }
}

#[test]
fn invalid_input_is_reported_and_never_imported_as_base64() {
    let (machine, _a) = start_one(&[]);
    let huge = format!("{{\"key\":\"k\",\"value\":\"{}\"}}", "x".repeat(8 << 20));
    for (file, message) in [
        (
            &include_bytes!("exports/etcd-binary-key.json")[..],
            r#"line 1, entry 1: the etcd key "bin/\xff\x01""#,
        ),
        (br#"[{"key":"k\ufffd","flags":0,"value":""}]"#, "is binary"),
        (br#"[{"key":"k","value":"ZGIx"}]"#, "whether its value is base64"),
        (br#"{"key":"k","value":"ZGIx","version":1}"#, "Consul and etcd encode `value` as base64"),
        (br#"[{"key":"k","flags":0,"value":"db1!"}]"#, "not valid base64"),
        (br#"[{"key":"k","flags":0}]"#, "missing field `value`"),
        (br#"{"header":{},"events":[]}"#, "unexpected member"),
        (b"[\n{\"key\":\"k\",\"flags\":0,\"value\":\"ZG", "line 2, entry 1: the input ends"),
        (b"{\"key\":\"gr\xF6\xDFe\",\"value\":\"\"}", "not valid text"),
        (b"\xFF\xFE{\0\0\xD8\"\0", "not valid text"),
        (b"/app/host\ndb1\n", "-w json"),
        (huge.as_bytes(), "longer than"),
    ] {
        assert_stderr(&import(&machine, file, &[]), 78, &[message]);
    }
    assert_eq!(take_all(&machine), [Value::Null; 0]);
    for export in [CONSUL, ETCD] {
        assert_exit(&import(&machine, &export[..export.trim_end().len() - 1], &[]), 78);
    }
}

#[test]
fn an_import_with_deletes_can_be_repeated() {
    let (machine, _a) = start_one(&[]);
    assert_exit(&machine.bruit(&["kv", "put", "old", "1"]), 0);
    let (delete, put) = (r#"{"key":"old","delete":true}"#, r#"{"key":"new","value":"1"}"#);
    for file in [format!("{delete}\n{put}\n"), format!("{delete}\n{put}\n"), delete.into()] {
        assert_exit(&import(&machine, file, &[]), 0);
    }
    assert_eq!(take_all(&machine), [json!({ "key": "new", "value": "1" })]);
}

#[test]
fn an_import_waits_for_acknowledgements() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    assert_stderr(
        &import(&machine, CONSUL, &["--drop-flags", "--ack", "2", "--wait", "10ms"]),
        5,
        &["imported the whole input, 7 changes, without confirmation"],
    );
    let _b = machine.start("b", &["--join", &at]);
    assert_exit(&machine.bruit(&["kv", "ls", "--agent", "b"]), 0);
    assert_exit(
        &import(
            &machine,
            ETCD.replace("ZGIx", "ZGIy"),
            &["--drop-leases", "--ack", "2", "--wait", "30s", "--agent", "a"],
        ),
        0,
    );
    assert_eq!(machine.stdout(&["kv", "get", "app/host", "--agent", "b"]), "db2");
}

#[test]
fn a_mistake_late_in_a_large_export_writes_nothing() {
    let (machine, _a) = start_one(&[]);
    let entry = |i| {
        json!({
            "key": if i == 1700 { String::new() } else { format!("k{i}") },
            "flags": 0,
            "value": "",
        })
    };
    assert_stderr(
        &import(&machine, (1..=2500).map(entry).collect::<Value>().to_string(), &[]),
        7,
        &["line 1, entry 1700: "],
    );
    // This pipe does not fit in memory.
    let lines = (0..12).map(|i| json!({ "key": i.to_string(), "value": "x".repeat(1 << 20) }));
    let lines: String = lines.map(|line| line.to_string() + "\n").collect();
    let pipe =
        |text: &str| run_with_input(&mut machine.command(&["kv", "import", "-"]), text.as_bytes());
    for (last, code) in [(r#"{"key":"a","value":"1","ttl":"0s"}"#, 7), (r#"{"key":"a","val"#, 78)] {
        assert_stderr(&pipe(&(lines.clone() + last)), code, &["line 13", "nothing is written"]);
    }
    assert_eq!(machine.json(&["kv", "status"])["keys"], 0);
    assert_eq!(text(&pipe(&lines).stdout), "imported 12 changes\n");
}

#[test]
fn a_refused_entry_stops_an_import_exactly_there() {
    let (machine, _a) = start_one(&[]);
    let entry = |i| match i {
        1700 => json!({ "key": "k1", "value": "", "if": "none" }).to_string() + "\n",
        _ => json!({ "key": format!("k{i}"), "value": "" }).to_string() + "\n",
    };
    let file: String = (1..=2500).map(entry).collect();
    assert_stderr(&import(&machine, file, &[]), 7, &["line 1700: "]);
    assert_eq!(machine.json(&["kv", "status"])["keys"], 1699);
}

#[test]
fn keys_that_have_expired_since_the_export_are_skipped() {
    let (machine, _a) = start_one(&[]);
    machine.stdout(&["kv", "put", "lease", "1", "--ttl", "1h"]);
    let lease = take_all(&machine).remove(0);
    assert!(lease["expires"].is_string(), "{lease}");
    let session =
        json!({ "key": "s", "value": "1", "ttl": "1h", "expires": "2020-01-01T00:00:00Z" });
    for (args, changes, expired) in [(&[][..], 1, 1), (&["--restart-ttls"], 2, 0)] {
        let out =
            import(&machine, format!("{lease}\n{session}\n"), &[args, &["-o", "json"]].concat());
        let counts: Value = serde_json::from_slice(&out.stdout).expect("JSON");
        assert_eq!(counts, json!({ "changes": changes, "expired": expired }));
        assert_eq!(take_all(&machine).len(), changes);
        let without_ttl = r#"{"key":"s","value":"1","expires":"2999-01-01T00:00:00Z"}"#;
        assert_stderr(&import(&machine, without_ttl, args), 78, &["`expires` needs a `ttl`"]);
    }
}

#[test]
fn progress_is_shown_on_a_terminal() {
    let (machine, _a) = start_one(&[]);
    assert_exit(&import(&machine, CONSUL, &["--drop-flags"]), 0);
    let command =
        format!("{} kv import --drop-flags {}", env!("CARGO_BIN_EXE_bruit"), machine.path("file"));
    let mut script = Command::new("script");
    script
        .args(["-qec", &command, "/dev/null"])
        .env("XDG_RUNTIME_DIR", &machine.0)
        .env("TERM", "xterm")
        .stdin(Stdio::null());
    let out = script.output().expect("script(1) runs");
    assert!(text(&out.stdout).contains("changes imported"), "{}", text(&out.stdout));
}
