//! Encryption: admission by key, diagnostics for mismatches, and key rotation without downtime.

use crate::machine::{Machine, assert_exit, assert_stderr, count_alive, text};
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// Returns the first key of a key file as hex digits.
pub(crate) fn first_key(path: &str) -> String {
    let file = fs::read_to_string(path).expect("a key file");
    file.lines().find(|line| !line.starts_with('#')).expect("a key").to_owned()
}

/// Generates a key that a receiver can tell from the one in `path`. A stream carries only five bits
/// of the key id, so one in 32 random keys cannot be told from the same key with another label.
pub(crate) fn distinct_key(machine: &Machine, path: &str) -> String {
    let wire_bits = |path: &str| {
        bruit::read_keys(path).expect("a key file").ids().next().expect("a key").0 & 0x1F
    };
    (0..)
        .map(|i| machine.key(&format!("other-{i}.key")))
        .find(|other| wire_bits(other) != wire_bits(path))
        .expect("a key")
}

#[test]
fn join_requires_key_and_key_is_never_printed() {
    let machine = Machine::new();
    let (key, other) = (machine.key("cluster.key"), machine.key("other.key"));
    assert_eq!(fs::metadata(&key).expect("a file").permissions().mode() & 0o777, 0o600);
    let overwrite = machine.bruit(&["keys", "generate", "--out", &key]);
    assert_exit(&overwrite, 1);
    assert!(
        text(&overwrite.stderr).contains("cluster.key"),
        "an existing key file must not be overwritten"
    );

    let (a, at) = machine.start("a", &["--key-file", &key, "--log", "trace"]);
    let (_b, _) = machine.start("b", &["--key-file", &key, "--join", &at]);
    machine.wait_for_members(&["a", "b"], 2);
    let (_other_key, _) = machine.start("stranger", &["--key-file", &other]);
    let (_plaintext, _) = machine.start("open", &[]);
    for outsider in ["stranger", "open"] {
        let joined = machine.bruit(&["join", &at, "--agent", outsider]);
        assert_ne!(joined.status.code(), Some(0), "{outsider} was able to join");
        assert_eq!(count_alive(&machine.json(&["members", "--agent", outsider])), 1);
    }
    machine.wait_for_members(&["a"], 2);

    let used = machine.json(&["keys", "ls", "--agent", "a"]);
    assert_eq!(used["encrypt"], "require");
    assert_eq!(used["keys"], machine.json(&["keys", "ls", &key])["keys"]);
    assert_eq!(machine.json(&["keys", "ls", "--agent", "open"])["encrypt"], "off");
    let secret = first_key(&key);
    for args in [
        &["info", "--agent", "a"][..],
        &["keys", "ls", "--agent", "a"],
        &["config", "show", "--key-file", &key],
    ] {
        assert!(!machine.stdout(args).contains(&secret), "{args:?}");
    }
    assert!(!a.stop("-TERM").1.contains(&secret));
}

#[test]
fn key_or_label_mismatch_is_reported_on_both_sides() {
    let machine = Machine::new();
    let key = machine.key("cluster.key");
    let other = distinct_key(&machine, &key);
    let (encrypted, at) = machine.start("a", &["--key-file", &key]);
    let (plaintext, plaintext_at) = machine.start("open", &["--label", "prod"]);
    let (other_key, _) = machine.start("stranger", &["--key-file", &other]);
    let (stage, _) = machine.start("stage", &["--label", "stage"]);
    for (outsider, to, cause) in
        [("stranger", &at, "key"), ("open", &at, "key"), ("stage", &plaintext_at, "label")]
    {
        assert_stderr(&machine.bruit(&["join", to, "--agent", outsider]), 1, &[cause, to.as_str()]);
    }
    let closed = machine.bruit(&["join", "127.0.0.1:1", "--agent", "stranger"]);
    assert_exit(&closed, 1);
    assert!(
        !["key", "label"].iter().any(|cause| text(&closed.stderr).contains(cause)),
        "{closed:?}"
    );
    for (agent, causes) in [
        (encrypted, &["a key that this node does not have", "sends plaintext"][..]),
        (plaintext, &["cluster label", &at]),
        (other_key, &["the keys or cluster labels differ", &at]),
        (stage, &["cluster label", &plaintext_at]),
    ] {
        let log = agent.stop("-TERM").1;
        assert!(causes.iter().all(|cause| log.contains(cause)), "{causes:?}: {log}");
    }
}

#[test]
fn rolling_reload_enables_encryption_and_rotates_keys() {
    let machine = Machine::new();
    let (old, new) = (first_key(&machine.key("old.key")), first_key(&machine.key("new.key")));
    let (keys, config) = (machine.path("cluster.key"), machine.path("bruit.toml"));
    fs::write(&config, "label = \"blue\"\n").expect("a file");
    // In this profile a ping waits five seconds instead of one, and a short stall causes no
    // suspicion.
    let (_a, at) = machine.start("a", &["-c", &config, "--profile", "wan"]);
    let (_b, _) = machine.start("b", &["-c", &config, "--profile", "wan", "--join", &at]);
    machine.wait_for_members(&["a", "b"], 2);
    let steps = [
        ("permissive", vec![&old]),
        ("require", vec![&old]),
        ("require", vec![&old, &new]),
        ("require", vec![&new, &old]),
        ("require", vec![&new]),
    ];
    for (encrypt, ring) in steps {
        let lines: Vec<&str> = ring.iter().map(|key| key.as_str()).collect();
        fs::write(&keys, lines.join("\n")).expect("a file");
        fs::write(
            &config,
            format!("label = \"blue\"\nkey_file = {keys:?}\nencrypt = {encrypt:?}\n"),
        )
        .expect("a file");
        for name in ["a", "b"] {
            machine.json(&["reload", "--agent", name]);
            // Half of the cluster has the new settings, half the old ones.
            for (from, to) in [("a", "b"), ("b", "a")] {
                machine.json(&["ping", to, "--agent", from]);
            }
        }
        assert_eq!(machine.json(&["keys", "ls", "--agent", "b"])["encrypt"], encrypt);
    }
    let used = machine.json(&["keys", "ls", "--agent", "a"]);
    assert_eq!(used["keys"], machine.json(&["keys", "ls", &machine.path("new.key")])["keys"]);
    let members = machine.json(&["members", "--agent", "a"]);
    assert_eq!(count_alive(&members), 2, "both members must stay alive");

    fs::write(&keys, "nonsense\n").expect("a file");
    let out = machine.bruit(&["reload", "--agent", "a"]);
    assert_exit(&out, 78);
    assert!(
        text(&out.stderr).contains("line 1") && !text(&out.stderr).contains("nonsense"),
        "{}",
        text(&out.stderr)
    );
    assert_eq!(
        machine.json(&["keys", "ls", "--agent", "a"]),
        used,
        "a failed reload must not change the keys"
    );
}
