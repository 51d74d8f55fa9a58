//! The scope `read:kv:PREFIX`, and a mirror with its own token and CA for the other cluster.

use super::{HOST, Site, assert_contains, finish};
use crate::debian::require;
use crate::machine::Agent;
use crate::{share, wait};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

#[test]
#[ignore = "needs curl"]
fn prefix_holds_on_every_path_that_reads() {
    require(&[("curl", "curl")]);
    let site = Site::new(&[("app", "read:kv:app/,write:kv:log/")]);
    let _agent = site.start();
    for line in ["kv put secret hidden", "kv put apple hidden", "kv put app/a 1", "kv put log/a 1"]
    {
        site.run(line, 0);
    }
    let refused = [
        ("GET /v1/kv/secret", "read:kv:secret"),
        ("GET /v1/kv/%73ecret?trace", "read:kv:secret"),
        ("GET /v1/kv", "read:kv"),
        ("GET /v1/kv?prefix=app", "read:kv:app"),
        ("GET /v1/database/stream?from=0-0", "read:kv"),
        ("GET /v1/database/digests?prefix=app", "read:kv:app"),
        (r#"POST /v1/database/lookup {"keys":["app/a","secret"]}"#, "read:kv:secret"),
        (
            r#"POST /v1/kv?if_different=true {"changes":[{"key":"log/a","value":"1"}]}"#,
            "read:kv:log/a",
        ),
        (
            r#"POST /v1/database/copy {"cluster":"","keys":[{"key":"log/a","version":""}]}"#,
            "read:kv:log/a",
        ),
        (
            r#"POST /v1/database/copy {"cluster":"","keys":[{"key":"app/a","version":""}]}"#,
            "write:kv:app/a",
        ),
        ("PUT /v1/kv/app/a 2", "write:kv:app/a"),
        ("GET /v1/database", "read"),
        ("GET /v1/members", "read"),
    ];
    for ((request, scope), (status, body)) in
        refused.iter().zip(site.curl(Some("app"), &refused.map(|case| case.0)))
    {
        assert_eq!(status, 403, "{request}: {body}");
        assert_contains(&body, &format!("lacks the scope `{scope}`"));
    }
    let allowed =
        ["GET /v1/kv?prefix=app/&after=a", "GET /v1/database/digests?prefix=app/&after=a"];
    for (status, body) in site.curl(Some("app"), &allowed) {
        assert!(status == 200 && body.contains("app/a") && !body.contains("apple"), "{body}");
    }
    assert_eq!(finish(&mut site.remote("app", "kv get app/a"), 0).trim(), "1");
}

#[test]
fn a_mirror_needs_only_its_prefix_and_a_wrong_token_deletes_nothing() {
    let office = Site::new(&[
        ("shop", "read:kv:prices/,read:kv:sales/1/,write:kv:sales/1/"),
        ("other", "read:kv:sales/2/,write:kv:sales/2/"),
    ]);
    office.generate("unknown", "admin");
    let _office = office.start();
    let _shop = office.machine.start("b", &[]);
    office.run("wait --ready --timeout 2m --agent b", 0);
    office.run("kv put prices/tea 3 --agent a", 0);
    office.run("kv put sales/1/tea 7 --agent b", 0);
    let line = |what: &str, cursor: &str, token: &str| {
        format!(
            "kv mirror {what} {} --cursor {cursor} --agent b --remote-ca-file ca.pem \
             --remote-token-file {token}.token",
            office.url()
        )
    };
    let prices = line("prices/ --from", "prices", "shop");
    let down = Agent::spawn_until(&mut office.local(&prices), "compared the sides");
    let sales = line("sales/1/ --to", "sales", "shop");
    let _up = Agent::spawn_until(&mut office.local(&sales), "compared the sides");
    assert_eq!(office.run("kv get prices/tea --agent b", 0).trim(), "3");
    assert_eq!(office.run("kv get sales/1/tea --agent a", 0).trim(), "7");
    let before = ["a", "b"].map(|name| office.run(&format!("kv export --agent {name}"), 0));

    let forced = |what: &str, token: &str| line(what, "forced", token) + " --force";
    for (line, part) in [
        (forced("prices/ --from", "other"), "lacks the scope `read:kv:prices/`"),
        (forced("prices/ --from", "unknown"), "give it with --remote-token-file"),
        (forced("sales/1/ --to", "other"), "lacks the scope `read:kv:sales/1/`"),
        // The credentials for the local agent do not go to the other cluster.
        (forced("prices/ --from", "shop").replace("--remote-token", "--token"), "needs a token"),
        (forced("prices/ --from", "shop").replace("--remote-ca", "--ca"), "--remote-ca-file"),
    ] {
        assert_contains(&office.run(&line, 4), part);
    }
    assert_eq!(before, ["a", "b"].map(|name| office.run(&format!("kv export --agent {name}"), 0)));

    // Losing another prefix interrupts the mirror's stream, and losing its own ends the mirror.
    office.edit("\"read:kv:prices/\", ", "");
    office.run("reload --agent a", 0);
    let (status, log) = down.wait();
    assert_eq!(status.code(), Some(4), "{log}");
    assert_eq!(office.run("kv get prices/tea --agent b", 0).trim(), "3");
    office.run("kv put sales/1/tea 8 --agent b", 0);
    wait::until("the sale", || office.run("kv get sales/1/tea --agent a", 0).trim() == "8");
}

/// Starts a web proxy that needs a password, and alone knows that [`HOST`] is on loopback.
fn start_proxy(port: u16) -> String {
    let listener = TcpListener::bind(share::address()).unwrap();
    let url = format!("http://shop:secret@{}", listener.local_addr().unwrap());
    let tunnel = move |mut client: TcpStream| -> io::Result<()> {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
        if !head.starts_with(&format!("CONNECT {HOST}:{port} "))
            || !head.contains("c2hvcDpzZWNyZXQ=")
        {
            return client.write_all(b"HTTP/1.1 407 X\r\n\r\n");
        }
        let server = TcpStream::connect(("127.0.0.1", port))?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        for (from, to) in [(&client, &server), (&server, &client)] {
            let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
            std::thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        }
        Ok(())
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|client| _ = tunnel(client)));
    url
}

#[test]
fn a_mirror_uses_a_web_proxy_and_outlasts_an_answer_without_tls() {
    let office = Site::new(&[("shop", "read:kv:prices/")]);
    let agent = |flags: &str| {
        let line = format!("agent --node a --bind 127.0.0.1:0 --data-dir a {flags}");
        Agent::spawn(&mut office.local(&line))
    };
    let secure = agent("-c bruit.toml");
    let _shop = office.machine.start("b", &[]);
    office.machine.wait_until_ready(&["a", "b"]);
    let proxy = start_proxy(office.port);
    let mirror = |proxy: &str, until: &str| {
        let mut command = office.local(&format!(
            "kv mirror prices/ --from https://{HOST}:{} --cursor cursor --agent b \
             --remote-ca-file ca.pem --remote-token-file shop.token",
            office.port
        ));
        Agent::spawn_until(command.env("HTTPS_PROXY", proxy).env("NO_PROXY", "other.test"), until)
    };
    let log = mirror(&proxy.replace("secret", "wrong"), "proxy authorization required").terminate();
    assert!(!log.contains("wrong"), "{log}");
    mirror(&proxy, "compared the sides").terminate();

    drop(secure);
    let plain = agent(&format!("--http 127.0.0.1:{}", office.port));
    let _mirror = mirror(&proxy, "does not serve TLS");
    drop(plain);
    let _secure = agent("-c bruit.toml");
    office.run("kv put prices/tea 3 --agent a", 0);
    office.run("wait --key prices/tea --timeout 2m --agent b", 0);
}
