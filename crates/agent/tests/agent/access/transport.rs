//! Handshakes, and plaintext where TLS is needed.

use super::{Site, assert_contains, finish};
use crate::debian::require;
use crate::machine::Agent;
use crate::wait::TIMEOUT;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

const BRUIT: &str = env!("CARGO_BIN_EXE_bruit");

/// Returns a command in the site's directory that runs `script`, in which `$0` is the binary.
fn shell(site: &Site, launcher: &[&str], script: &str) -> Command {
    let mut command = Command::new(launcher[0]);
    command
        .args(&launcher[1..])
        .args(["-c", script, BRUIT])
        .current_dir(&site.machine.0)
        .env("XDG_RUNTIME_DIR", &site.machine.0);
    command
}

#[test]
fn stalled_handshakes_are_evicted_or_time_out_and_block_nobody() {
    let site = Site::new(&[("viewer", "read")]);
    // The agent allows 32 connections, a third of its descriptors.
    let _agent = Agent::spawn(&mut shell(
        &site,
        &["sh"],
        "ulimit -n 96; exec $0 agent --node a --bind 127.0.0.1:0 -c bruit.toml",
    ));
    let stall = |_| {
        let mut connection = TcpStream::connect(("127.0.0.1", site.port)).unwrap();
        connection.write_all(&[22, 3, 1]).unwrap();
        connection
    };
    let stalled: Vec<TcpStream> = (0..100).map(stall).collect();
    finish(&mut site.remote("viewer", "wait --ready --timeout 2m"), 0);
    for mut connection in stalled {
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        let closed = connection.read_to_end(&mut Vec::new());
        assert!(
            closed
                .as_ref()
                .err()
                .is_none_or(|error| error.kind() == std::io::ErrorKind::ConnectionReset),
            "{closed:?}"
        );
    }
    let plain = site.run(&format!("wait --timeout 2m --agent http://127.0.0.1:{}", site.port), 2);
    assert_contains(&plain, "this port serves TLS: use https://");
}

/// Runs in a network namespace, in which 192.0.2.1 is a local address that is not loopback.
#[test]
#[ignore = "needs curl and ip"]
fn token_crosses_the_network_only_with_tls() {
    require(&[("curl", "curl"), ("iproute2", "ip")]);
    let site = Site::new(&[("app", "read,write")]);
    site.write("plain.toml", site.read("bruit.toml").replace("tls_", "# tls_"));
    let script = r#"
        ip link set lo up && ip address add 192.0.2.1/32 dev lo || exit
        $0 agent --node tls --bind 127.0.0.1:0 -c bruit.toml --http 0.0.0.0:7980 --log off & tls=$!
        $0 agent --node plain --bind 127.0.0.1:0 -c plain.toml --http 0.0.0.0:7981 --log off & plain=$!
        for name in tls plain; do $0 wait --agent $name --timeout 2m; done
        export BRUIT_TOKEN_FILE=app.token BRUIT_CA_FILE=ca.pem
        $0 kv put a 1 --agent https://192.0.2.1:7980; echo "tls: $?"
        $0 kv put a 1 --agent 127.0.0.1:7981; echo "loopback: $?"
        $0 kv put a 1 --agent 192.0.2.1:7981; echo "plaintext: $?"
        curl -sS --noproxy '*' --oauth2-bearer "$(cat app.token)" http://192.0.2.1:7981/v1/members
        kill -KILL $tls $plain
    "#;
    let output = finish(&mut shell(&site, &["unshare", "-rn", "sh"], script), 0);
    for part in [
        "tls: 0",
        "loopback: 0",
        "plaintext: 4",
        "refusing to send the token",
        r#""status":403,"code":"tls-required""#,
    ] {
        assert_contains(&output, part);
    }
}
