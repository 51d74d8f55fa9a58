//! Contracts that hold for every row of the settings table.

#[path = "../../../../../bruit/tests/bruit/effort.rs"]
mod effort;

use crate::settings::{
    AgentOptions, Faults, KEY_FILE, Loaded, PREFIX, SETTINGS, Setting, load_with,
};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

/// A placeholder for an address that only one start of the agent uses.
const OWN_ADDRESS: &str = "<own address>";

fn load(variables: &[(&str, &str)]) -> Result<Loaded, Faults> {
    let last_wins: BTreeMap<_, _> = variables.iter().copied().collect();
    load_with(
        &AgentOptions::default(),
        None,
        last_wins.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
    )
}

fn variables() -> impl Iterator<Item = (&'static Setting, String)> {
    SETTINGS.iter().filter_map(|setting| {
        Some((setting, format!("{PREFIX}{}", setting.variable()?.to_uppercase())))
    })
}

#[test]
fn an_empty_variable_is_unset() {
    let unset = load(&[]).unwrap();
    for (setting, variable) in variables().filter(|(_, variable)| variable != KEY_FILE) {
        let loaded = load(&[(&variable, "")]).unwrap_or_else(|faults| panic!("{faults}"));
        let origin = |loaded: &Loaded| loaded.value(setting).map(|value| value.origin.clone());
        assert!(
            loaded.same_value(&unset, setting) && origin(&loaded) == origin(&unset),
            "{variable}"
        );
    }
}

#[test]
fn an_empty_key_file_does_not_disable_encryption() {
    assert!(load(&[(KEY_FILE, "")]).unwrap_err().to_string().contains("would not be encrypted"));
    assert!(load(&[(KEY_FILE, ""), ("BRUIT_ENCRYPT", "")]).is_err());
    assert!(load(&[(KEY_FILE, ""), ("BRUIT_ENCRYPT", "off")]).is_ok());
}

#[test]
fn listeners_and_groups_must_not_collide() {
    for (bind, other, is_valid) in [
        ("0.0.0.0:9000", ("BRUIT_HTTP", "localhost:9000"), false),
        ("[::]:9000", ("BRUIT_HTTP", "127.0.0.1:9000"), false),
        ("127.0.0.2:9000", ("BRUIT_HTTP", "127.0.0.1:9000"), true),
        ("0.0.0.0:9000", ("BRUIT_HTTP", "[::1]:9000"), true),
        ("127.0.0.1:9000", ("BRUIT_DNS_ADDRESS", "127.0.0.1:9000"), false),
        ("127.0.0.1:9000", ("BRUIT_HTTP", "239.77.0.1:9001"), false),
        ("0.0.0.0:7947", ("BRUIT_MULTICAST", "239.77.0.1"), false),
        ("127.0.0.1:9000", ("BRUIT_MULTICAST", "ff02::77"), false),
        ("[::1]:9000", ("BRUIT_MULTICAST", "239.77.0.1"), false),
        ("[::]:9000", ("BRUIT_MULTICAST", "239.77.0.1"), true),
    ] {
        assert_eq!(
            load(&[
                ("BRUIT_ENCRYPT", "off"),
                ("BRUIT_DATA_DIR", "none"),
                ("BRUIT_JOIN", "192.0.2.1"),
                ("BRUIT_BIND", bind),
                other
            ])
            .is_ok(),
            is_valid,
            "{bind} {other:?}"
        );
    }
}

/// Tries each setting with the words of its description and with extreme values, on top of several
/// configurations.
#[tokio::test]
async fn agent_starts_with_every_valid_configuration() {
    let scratch = std::env::temp_dir().join(format!("bruit-startable-{}", std::process::id()));
    std::fs::create_dir_all(&scratch).unwrap();
    std::fs::write(scratch.join("key"), bruit::KeyRing::generate([1; 32]).print().as_bytes())
        .unwrap();
    let paths = ["key", "key/below", "data", "new/data"]
        .map(|name| scratch.join(name).display().to_string());
    // Every address is this test's own. Holding the port on one loopback address keeps other tests
    // from being given it.
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = reserved.local_addr().unwrap().port();
    // No address is bound twice: a child process that another test is spawning holds copies of all
    // sockets until it executes.
    let mut addresses = (Ipv4Addr::new(127, 77, 0, 1)..).map(|ip| format!("{ip}:{port}"));
    let (long, upstream) = ("n".repeat(128), reserved.local_addr().unwrap().to_string());
    let longer = "n".repeat(70_000);
    let extremes = [
        "0",
        "1",
        "3",
        "100",
        "0.1",
        "1ns",
        "10ms",
        "500000000000years",
        "1MiB",
        "1e30",
        "99999999999 TiB",
        "a=b",
        "é /%",
    ];
    // A relative path would create the socket in the source tree.
    let socket_names = extremes.into_iter().chain([&*long, &longer]);
    let sockets: Vec<String> =
        socket_names.map(|name| scratch.join(name).display().to_string()).collect();
    let bases: [&[(&str, &str)]; 3] = [
        &[
            ("BRUIT_STATE_DETECTOR", "both"),
            ("BRUIT_EVENTS_SPREAD", "rumor"),
            (KEY_FILE, &paths[0]),
        ],
        &[("BRUIT_MEMBERSHIP", "partial"), ("BRUIT_HTTP", OWN_ADDRESS)],
        &[("BRUIT_RING", "ready"), ("BRUIT_FORWARD", OWN_ADDRESS), ("BRUIT_UPSTREAM", &upstream)],
    ];
    for (setting, variable) in variables() {
        let values: Vec<&str> = match setting.flag.map_or("", |(_, placeholder)| placeholder) {
            _ if variable == "BRUIT_HANDLER_SOCKET" => sockets.iter().map(String::as_str).collect(),
            "FILE" | "DIR" => paths.iter().map(String::as_str).collect(),
            address if address.contains("GROUP") => vec!["239.77.0.1:0", "[ff02::77]:0"],
            address if address.contains("PORT") => vec![OWN_ADDRESS, "127.0.0.1:0"],
            _ => setting
                .takes
                .split('`')
                .skip(1)
                .step_by(2)
                .chain(extremes)
                .chain([&*long, &longer])
                .collect(),
        };
        let cases = values.iter().flat_map(|value| bases.map(|base| (value, base)));
        for (value, base) in cases.step_by(effort::sample_or(7, 1)) {
            let address = addresses.next().unwrap();
            let mut all = [&[("BRUIT_BIND", "127.0.0.1:0")], base, &[(&variable, value)]].concat();
            for (_, value) in all.iter_mut().filter(|(_, value)| *value == OWN_ADDRESS) {
                *value = &address;
            }
            let Ok(loaded) = load(&all) else { continue };
            let started = start(&loaded).await;
            assert!(started.is_ok(), "{variable}={value:.40} with {base:?}: {started:?}");
            assert_eq!(loaded.local_obstacles(), [""; 0]);
        }
    }
    std::fs::remove_dir_all(&scratch).unwrap();
}

/// Binds the listeners and runs the node as an agent does, but without creating the control socket.
async fn start(loaded: &Loaded) -> anyhow::Result<()> {
    let settings = &loaded.settings;
    let mut launch = crate::restore(loaded).map_err(anyhow::Error::msg)?;
    let _http = launch.listen(settings.http.clone()).await?;
    // The DNS server would keep its port until the process exits.
    if loaded.values.iter().all(|(setting, _)| setting.name != "dns.address") {
        for feature in crate::features::FEATURES {
            feature.listen(&mut launch).await?;
        }
    }
    let prepared = crate::features::Prepared::new(&launch).await?;
    let node = crate::bind(&launch, &prepared).await?.start().await?;
    let socket = crate::socket_path::socket("/run/user/1000/bruit".as_ref(), node.name());
    anyhow::ensure!(
        socket.as_os_str().len() <= crate::socket_path::MAX_PATH,
        "{socket:?} is too long"
    );
    match node.aggregate().query(bruit::AggregateQuery::names(), Duration::ZERO).await {
        Err(bruit::CallError::NoCluster { .. })
            if !settings.join.is_empty() || settings.bootstrap_expect > 1 => {}
        outcome => _ = outcome?,
    }
    node.stop().await;
    Ok(())
}
