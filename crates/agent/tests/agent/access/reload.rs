//! Reloads that change the tokens or the certificate.

use super::{Site, assert_contains, finish};
use crate::debian::require;
use crate::handle::Process;
use crate::machine::assert_has_line;
use crate::wait::{TIMEOUT, until};
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn revoking_or_narrowing_a_token_ends_only_the_affected_streams() {
    let site = Site::new(&[("narrowed", "read,execute:queries"), ("revoked", "read")]);
    let _agent = site.start();
    site.run("kv put key 1", 0);
    let spawn = |(i, (token, line)): (usize, &(&str, &str))| {
        Process::spawn(&site.machine, &i.to_string(), &mut site.remote(token, line))
    };
    let commands = [
        ("narrowed", "monitor"),
        ("narrowed", "handle query -- true"),
        ("revoked", "handle user -- true"),
        ("revoked", "monitor"),
        ("revoked", "kv watch"),
        ("revoked", "watch kv -- cat"),
    ];
    let mut running: Vec<Process> = commands.iter().enumerate().map(spawn).collect();
    running[1..3].iter().for_each(|handler| handler.wait_for_log("ready on agent a"));
    until("all streams are open", || {
        site.run("event before", 0);
        site.run("kv put key 2", 0);
        running[3..].iter().chain(&running[..1]).all(|process| !process.output().is_empty())
    });

    site.edit(", \"execute:queries\"", "");
    site.write("bruit.toml", site.read("bruit.toml").split("[tokens.\"revoked\"]").next().unwrap());
    assert_contains(&site.run("reload", 0), "tokens");
    for (process, (token, line)) in running.iter_mut().zip(commands).skip(1) {
        assert_eq!(process.exit_code(), Some(4), "{line}: {}", process.log());
        assert_contains(
            &process.log(),
            if token == "revoked" { "has been revoked" } else { "`execute:queries`" },
        );
    }
    site.run("event after", 0);
    running[0].wait_for_output("after");
}

#[test]
fn running_commands_follow_a_replaced_ca_file_and_token_file() {
    let site = Site::new(&[("old", "read,execute:queries")]);
    let _agent = site.start();
    let lines = [
        "monitor --cursor cursor",
        "watch kv -- cat",
        "handle user -- cat",
        "handle query -- true",
    ];
    let spawn = |(i, line): (usize, &&str)| {
        Process::spawn(&site.machine, &i.to_string(), &mut site.remote("old", line))
    };
    let mut running: Vec<Process> = lines.iter().enumerate().map(spawn).collect();
    running[2..].iter().for_each(|handler| handler.wait_for_log("ready on agent a"));
    until("all streams are open", || {
        site.run("event before", 0);
        running[..2].iter().all(|process| !process.output().is_empty())
    });
    let replace = |name: &str, contents: String| {
        site.write("next", contents);
        std::fs::rename(site.machine.path("next"), site.machine.path(name)).unwrap();
    };

    let renewed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    replace("ca.pem", site.read("ca.pem") + &renewed.cert.pem());
    site.write("cert.pem", renewed.cert.pem());
    site.write("key.pem", renewed.signing_key.serialize_pem());
    let entry = site.generate("new", "read,execute:queries");
    site.write("bruit.toml", site.read("bruit.toml") + &entry);
    site.run("reload", 0);
    replace("old.token", site.secret("new"));
    site.configure(&entry);
    site.run("reload", 0);
    site.run("event renewed renewed", 0);
    site.run("kv put renewed 1", 0);
    running[..3].iter().for_each(|process| process.wait_for_output("renewed"));
    until("the handler has registered again", || {
        site.local("query ping").output().unwrap().status.success()
    });

    site.generate("unknown", "read");
    replace("old.token", site.secret("unknown"));
    site.configure("");
    site.run("reload", 0);
    running
        .iter_mut()
        .for_each(|process| assert_eq!(process.exit_code(), Some(4), "{}", process.log()));
}

/// Reads from a connection up to and including `end`.
fn read_until(connection: &mut TcpStream, end: &str) -> String {
    let (mut bytes, mut byte) = (Vec::new(), [0]);
    while !bytes.ends_with(end.as_bytes()) {
        connection
            .read_exact(&mut byte)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&bytes)));
        bytes.extend(byte);
    }
    String::from_utf8(bytes).unwrap()
}

#[test]
fn first_token_closes_open_connections_and_removing_the_last_keeps_them_closed() {
    let site = Site::new(&[]);
    let (address, entry) = (format!("127.0.0.1:{}", site.port), site.generate("root", "admin"));
    let configure = |rest: &str| site.write("bruit.toml", format!("http = '{address}'\n{rest}"));
    configure("");
    let agent = site.start();
    let send = |connection: &mut TcpStream, request: &str| {
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(connection, "{request} HTTP/1.1\r\nHost: {address}\r\n\r\n").unwrap();
        read_until(connection, "\r\n\r\n")
    };
    let [mut stream, mut kept_alive] = [(); 2].map(|()| TcpStream::connect(&address).unwrap());
    assert_contains(&send(&mut stream, "GET /v1/stream"), " 200 ");
    configure(&entry);
    assert_contains(&site.run("reload", 78), "add `http_auth = \"require\"`");
    configure(&format!("http_auth = 'require'\n{entry}"));
    assert_contains(&send(&mut kept_alive, "HEAD /v1/members"), " 200 ");
    site.run("reload", 0);
    let refusal = send(&mut kept_alive, "GET /v1/members");
    assert!(refusal.contains(" 401 ") && refusal.contains("www-authenticate: Bearer"), "{refusal}");
    assert_contains(
        &read_until(&mut stream, "\r\n0\r\n\r\n"),
        ": denied: this request needs a token with the scope `read`",
    );

    let with_token = |line: &str, code| {
        site.run(&format!("{line} --agent {address} --token-file root.token"), code)
    };
    configure("");
    with_token("reload", 0);
    site.run("reload", 0);
    with_token("members", 4);
    site.run(&format!("members --agent {address}"), 4);
    configure("http_auth = 'off'");
    site.run("reload", 0);
    site.run(&format!("leave --agent {address}"), 0);
    assert_contains(&agent.wait().1, "no longer require a token");
}

#[test]
#[ignore = "needs curl"]
fn reload_rereads_the_certificate_and_keeps_the_old_one_if_it_is_bad() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("viewer", "read")]);
    let _agent = site.start();
    let assert_serves = |year: &str, expiry: &str| {
        assert_contains(
            &site.curl(Some("viewer"), &["GET /metrics"])[0].1,
            &format!("\nbruit_tls_certificate_expiry_seconds {expiry}\n"),
        );
        let mut curl = std::process::Command::new("curl");
        let handshake = finish(
            curl.args([
                "-v",
                "--noproxy",
                "*",
                "--cacert",
                &site.machine.path("ca.pem"),
                &site.url(),
            ]),
            0,
        );
        assert_has_line(&handshake, &["expire date", year]);
    };
    assert_serves("2100", "4102444800");
    let old_key = site.read("key.pem");
    site.issue(2101);
    assert_contains(&site.run("reload", 0), "tls_cert");
    assert_serves("2101", "4133980800");

    let assert_refused = |cause: &str| {
        for line in ["config validate -c bruit.toml", "reload"] {
            assert_contains(&site.run(line, 78), cause);
        }
    };
    site.write("key.pem", old_key);
    assert_refused("key.pem: the key does not match");
    site.write("cert.pem", &site.read("cert.pem")[..200]);
    assert_refused("truncated");
    site.write("cert.pem", "");
    assert_refused("no `BEGIN CERTIFICATE`");
    site.issue(2001);
    assert_contains(
        &site.run("reload", 0),
        "expired at 2001-01-01T00:00:00Z; the agent has kept its previous certificate",
    );
    site.edit("tls_cert = 'cert.pem'\n", "");
    assert_refused("tls_key is set, but tls_cert is not");
    site.edit("tls_key = 'key.pem'\n", "");
    assert_contains(&site.run("reload", 78), "the running agent serves TLS");
    assert_serves("2101", "4133980800");
}

#[test]
#[ignore = "needs curl"]
fn expired_certificate_stops_neither_a_start_nor_a_revocation() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("kept", "read"), ("revoked", "read")]);
    site.issue(2001);
    assert_contains(
        &site.run("config validate -c bruit.toml", 0),
        "warning: the certificate expired at 2001-01-01",
    );
    let _agent = site.start();
    assert_contains(&site.run("health", 1), "the certificate expired at 2001-01-01");
    let status = |token: &str| {
        let mut curl = std::process::Command::new("curl");
        curl.args([
            "-ksI",
            "--noproxy",
            "*",
            "--oauth2-bearer",
            &site.secret(token),
            &format!("{}/v1/info", site.url()),
        ]);
        finish(&mut curl, 0)
    };
    assert_contains(&status("revoked"), " 200 ");

    site.write("bruit.toml", site.read("bruit.toml").split("[tokens.\"revoked\"]").next().unwrap());
    assert_contains(&site.run("reload", 0), "warning: the certificate expired");
    assert_contains(&status("revoked"), " 401 ");
    assert_contains(&status("kept"), " 200 ");

    site.issue(2100);
    site.run("reload", 0);
    assert_eq!(site.machine.health(&[])["checks"]["certificate"], true);
}

#[test]
fn rules_for_a_new_address_do_not_open_the_old_one() {
    let site = Site::new(&[]);
    let members = format!("members --agent 127.0.0.1:{}", site.port);
    site.write("bruit.toml", format!("http = '0.0.0.0:{}'\nhttp_auth = 'require'", site.port));
    let _agent = site.start();
    site.edit("require", "read-only");
    site.edit("0.0.0.0", "127.0.0.1");
    for _ in 0..2 {
        assert_contains(&site.run("reload", 78), "would apply to its old one");
        site.run(&members, 4);
    }
    site.edit("127.0.0.1", "0.0.0.0");
    site.run("reload", 0);
    site.run(&members, 0);
}

#[test]
fn withdrawing_a_trusted_network_is_not_ignored_while_a_listener_moves() {
    let site = Site::new(&[]);
    let settings = "[consul]\naddress = '127.0.0.1:0'\ntrusted_networks = ['10.0.0.0/8']";
    site.write("bruit.toml", settings);
    let _agent = site.start();
    site.edit("127.0.0.1", "127.0.0.2");
    site.run("reload", 0);
    site.edit("'10.0.0.0/8'", "");
    assert_contains(&site.run("reload", 78), "would apply to its old one");
    site.edit("[consul]", "http_auth = 'require'\n[consul]");
    site.run("reload", 0);
}

#[test]
fn malformed_certificate_does_not_stop_a_revocation() {
    let site = Site::new(&[("kept", "read"), ("revoked", "read")]);
    let _agent = site.start();
    site.write("cert.pem", "half a certificate");
    site.run("reload", 78);

    site.write("bruit.toml", site.read("bruit.toml").split("[tokens.\"revoked\"]").next().unwrap());
    assert_contains(&site.run("reload", 0), "has kept its previous certificate");
    for (token, code) in [("kept", 0), ("revoked", 4)] {
        let url = site.url();
        site.run(
            &format!("members --agent {url} --ca-file ca.pem --token-file {token}.token"),
            code,
        );
    }
}

#[test]
fn refusals_have_the_challenges_of_rfc_6750() {
    let site = Site::new(&[]);
    let address = format!("127.0.0.1:{}", site.port);
    site.write(
        "bruit.toml",
        format!(
            "http = '{address}'\nhttp_auth = 'require'\n{}",
            site.generate("app", "write:kv:app/")
        ),
    );
    let _agent = site.start();
    let token = format!("Authorization: Bearer {}\r\n", site.secret("app"));
    for (request, authorization, parameters) in [
        ("GET /v1/info", "", ""),
        ("GET /v1/info", "Authorization: Basic YTpi\r\n", ""),
        ("GET /v1/info", "Authorization: Bearer wrong\r\n", ", error=\"invalid_token\""),
        ("GET /v1/info", &token, ", error=\"insufficient_scope\", scope=\"read\""),
        ("DELETE /v1/kv/other", &token, ", error=\"insufficient_scope\", scope=\"write:kv:other\""),
        ("DELETE /v1/kv/a%22%20b", &token, ", error=\"insufficient_scope\""),
    ] {
        let mut connection = TcpStream::connect(&address).unwrap();
        write!(connection, "{request} HTTP/1.1\r\nHost: {address}\r\n{authorization}\r\n").unwrap();
        let head = read_until(&mut connection, "\r\n\r\n");
        assert_contains(
            &head,
            &format!("www-authenticate: Bearer realm=\"bruit\"{parameters}\r\n"),
        );
    }
}
