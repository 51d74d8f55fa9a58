//! Validation of the tokens, and the warnings about an exposed listener.

use super::{Site, assert_contains, finish};
use std::os::unix::fs::PermissionsExt;

#[test]
fn invalid_token_fails_validation() {
    let site = Site::new(&[]);
    let entry = site.generate("ci", "read");
    let hash = entry.split('"').nth(3).unwrap();
    for (settings, cause) in [
        (entry.replace("read", "reed"), "unknown scope `reed`"),
        (entry.replace("read", "write:kv:app/*"), "not a pattern"),
        (entry.replace("scopes", "scope"), "unknown field `scope`"),
        (entry.replace("\"read\"", ""), "`scopes` is missing or empty"),
        (entry.replace(hash, &site.secret("ci")), "not the token itself"),
        (entry.clone() + &entry.replace("\"ci\"", "copy"), "the same hash as `ci`"),
        (entry.replace("\"ci\"", "\"two words\""), "a token's name"),
        (format!("http_auth = 'off'\n{entry}"), "would protect nothing"),
    ] {
        site.configure(&settings);
        let errors = site.run("config validate -c bruit.toml", 78);
        assert_contains(&errors, cause);
        assert!(!errors.contains(&site.secret("ci")), "{errors}");
    }
}

#[test]
fn generated_token_is_private_and_never_overwritten() {
    let site = Site::new(&[("ci", "read")]);
    assert_eq!(
        std::fs::metadata(site.machine.path("ci.token")).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert_contains(
        &site.run("tokens generate ci --scope read --out ci.token", 1),
        "never overwritten",
    );
    assert_contains(
        &site.run("tokens generate ci --scope reed --out new.token", 2),
        "unknown scope",
    );
    site.write("shown.toml", site.run("config show -c bruit.toml", 0));
    assert_eq!(site.run("config show -c shown.toml", 0), site.read("shown.toml"));
}

#[test]
fn listener_beyond_loopback_needs_access_rules_and_warns_of_tokens_without_tls() {
    let site = Site::new(&[("ci", "read")]);
    let validate = |flags: &str| site.run(&format!("config validate {flags}"), 0);
    for command in ["config validate", "agent"] {
        assert_contains(&site.run(&format!("{command} --http 0.0.0.0:0"), 78), "no access rules");
    }
    assert_contains(&validate("--http 0.0.0.0:0 --http-auth require"), "has no certificate");
    for flags in [
        "--http 127.0.0.1:0",
        "--http 0.0.0.0:0 -c bruit.toml",
        "--http 0.0.0.0:0 --http-auth read-only",
    ] {
        assert_eq!(validate(flags), "the settings are valid\n");
    }
}

#[test]
fn misplaced_secrets_are_neither_printed_nor_logged() {
    let site = Site::new(&[("ci", "read")]);
    let agent = site.start();
    let (token, key) = (site.secret("ci"), site.read("key.pem"));
    let mut output = String::new();
    for settings in [
        "[tokens.x]\nhash=@",
        "token='@'",
        "tokens=['@']",
        "[tokens]\nx='@'",
        "@",
        "http_auth='@'",
        &key,
    ] {
        site.configure(&settings.replace('@', &token));
        for line in
            ["config validate -c bruit.toml", "config validate -c bruit.toml -o json", "reload"]
        {
            output += &site.run(line, 78);
        }
    }
    output +=
        &finish(site.local("config validate --tls-cert cert.pem").env("BRUIT_TLS_KEY", &key), 78);
    assert_contains(&output, "tls_key must be the path of a PEM file");
    output += &finish(site.local("config validate --tls-key").arg(&key), 2);
    output += &site.run(&format!("info --agent https://x:{token}@127.0.0.1:{}", site.port), 2);
    site.run("leave", 0);
    output += &agent.wait().1;
    assert!(
        !output.contains(&token[6..30]) && !output.contains(key.lines().nth(2).unwrap()),
        "{output}"
    );
}
