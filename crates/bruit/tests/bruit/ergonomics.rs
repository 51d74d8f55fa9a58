//! What Rust programs expect of a library: standard traits, lenient input, logged problems and
//! prompt clean-up.
#![cfg(all(feature = "kv", feature = "ring", feature = "service", feature = "serde"))]

use crate::log::capture_log;
use crate::network::{SECOND, start, start_all};
use bruit::service::Service;
use bruit::testkit::simulate;
use bruit::{Event, JoinError, Node, Record};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{from_value, json, to_value};
use tokio::time::sleep;

#[track_caller]
fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T) {
    assert_eq!(&from_value::<T>(to_value(value).unwrap()).unwrap(), value);
}

#[test]
fn data_types_survive_serialisation() {
    simulate(1, async |network| {
        let service = Service::new("web", 80)
            .unwrap()
            .with_tag("version", "2")
            .unwrap()
            .with_id("web-2")
            .unwrap();
        let service = service
            .with_address("10.1.0.7")
            .unwrap()
            .with_weight(5)
            .unwrap()
            .with_meta("owner", "ops")
            .unwrap();
        let configure = |builder: bruit::Builder| {
            builder.tag("role", "web").kv(bruit::kv::Config::default()).service(service.clone())
        };
        let [a, b] = start_all(&network, configure).await;
        let mut events = a.events();
        b.event("deploy", "v2").await.unwrap();
        assert_round_trip(&b.kv().put("key", "value").await.unwrap());
        assert_round_trip(&b.kv().get("key").await.unwrap());
        assert_round_trip(&a.members().await.unwrap());
        assert_round_trip(&a.history().await.unwrap());
        assert_round_trip(&(a.lifecycle(), a.traffic(), service));

        let delivered = loop {
            if let Event::Delivered(delivered) = events.next().await.unwrap() {
                break delivered;
            }
        };
        assert_round_trip(&delivered);
        assert_eq!(a.name_of(delivered.origin).await.unwrap().as_deref(), Some("b"));

        let member = a.member("b").await.unwrap().unwrap();
        assert_eq!(format!("{} is {}", member.name(), member.status), "b is alive");
        let up = to_value(Event::Up(member)).unwrap();
        assert_eq!(
            (&up["up"]["status"], &up["up"]["record"]["tags"]),
            (&json!("alive"), &json!({ "role": "web" }))
        );
        let instance = to_value(&a.services().catalog().unwrap().instances("web")[0]).unwrap();
        assert_eq!((&instance["port"], &instance["healthy"]), (&json!(80), &json!(true)));
    });
}

#[test]
fn a_write_result_keeps_its_field_names() {
    let written = bruit::kv::Written { version: <_>::default(), durability: <_>::default() };
    assert_eq!(to_value(written).unwrap()["durability"], json!({ "disks": 0, "memories": 0 }));
}

#[test]
fn deserialisation_checks_the_limits() {
    assert!(from_value::<Service>(json!({ "name": "web", "port": 80 })).is_ok());
    assert!(from_value::<Service>(json!({ "name": "not a label", "port": 80 })).is_err());
    assert!(
        from_value::<Record>(json!({ "name": "a", "session": 1, "addresses": [], "tags": {} }))
            .is_err()
    );
}

#[test]
fn seeds_take_the_forms_that_the_agent_accepts() {
    simulate(1, async |network| {
        let a = start(&network, "a", |builder| builder).await;
        let ip = network.host("a").address().to_string();
        for (i, seed) in [&ip, " a ", "tcp://a:7946/", "missing, a"].into_iter().enumerate() {
            let node = network
                .host(&format!("n{i}"))
                .run(Node::bind("0.0.0.0:7946").seeds([seed]).start())
                .await
                .unwrap();
            node.wait_for_cluster(10 * SECOND).await.unwrap();
            assert!(node.member("a").await.unwrap().is_some(), "{seed}");
        }
        let error = a.join(["7946"]).await.unwrap_err();
        assert!(
            matches!(error, JoinError::Resolve { .. }) && error.to_string().contains("only a port"),
            "{error}"
        );
    });
}

#[test]
fn stalls_and_accusations_are_logged_at_a_limited_rate() {
    let text = capture_log();
    let lines = |words: &str| -> Vec<String> {
        text().lines().filter(|line| line.contains(words)).map(Into::into).collect()
    };
    simulate(1, async |network| {
        let [_a, _b, c] = start_all(&network, |builder| builder).await;
        let stall = async |seconds: u32| {
            let _paused = c.faults().pause().await.unwrap();
            sleep(seconds * SECOND).await;
        };
        let is_harmed = async || {
            let now = c.now();
            c.handle()
                .inspect(move |stack| stack.swim().diagnostics().harmful_stalls(now).is_some())
                .await
                .unwrap()
        };
        stall(20).await;
        sleep(20 * SECOND).await;
        for words in ["node was stalled", "node was suspected", "node was declared dead"] {
            assert_eq!(lines(words).len(), 1, "{words}: {}", text());
        }
        assert!(!is_harmed().await);

        for _ in 0..10 {
            stall(4).await;
            sleep(SECOND).await;
        }
        sleep(30 * SECOND).await;
        let stalls = lines("node was stalled");
        assert!(stalls.len() <= 7 && stalls.last().unwrap().ends_with("times=11"), "{stalls:#?}");
        assert!(is_harmed().await);
        sleep(30 * SECOND).await;
        assert!(!is_harmed().await);
    });
}

#[test]
fn problems_are_logged_and_a_healthy_cluster_logs_only_its_members() {
    let text = capture_log();
    simulate(1, async |network| {
        let [_a, _b, c] =
            start_all(&network, |builder| builder.state(bruit::StateConfig::default())).await;
        c.leave().await.unwrap();
        sleep(10 * SECOND).await;
        let log = text();
        let is_member_change = |line: &str| line.contains(" INFO ") && line.contains("::cluster: ");
        assert!(log.lines().all(is_member_change), "{log}");

        let _twin = network
            .host("twin")
            .run(Node::bind("0.0.0.0:7946").name("b").seeds(["a", "a:x"]).start())
            .await
            .unwrap();
        sleep(10 * SECOND).await;
        assert!(
            text().contains("another running node has this name")
                && text().contains("`a:x` is not host:port"),
            "{}",
            text()
        );
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_node_frees_its_port_at_once() {
    // Another test may fork while the socket is open, and its child holds the port until it
    // executes. So this one runs alone.
    const ADDRESS: &str = "BRUIT_TEST_ADDRESS";
    if let Ok(address) = std::env::var(ADDRESS) {
        for _ in 0..20 {
            drop(Node::bind(&address).start().await.unwrap());
            std::net::UdpSocket::bind(&address).unwrap();
            std::net::TcpListener::bind(&address).unwrap();
        }
    } else {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        let out = child
            .args(["--exact", std::thread::current().name().unwrap()])
            .env(ADDRESS, crate::ports::address())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&out.stdout).contains("ok. 1 passed"), "{out:?}");
    }
}

#[tokio::test]
async fn a_drop_stops_the_node_without_the_runtime_running() {
    let node = Node::bind("127.0.0.1:0").start().await.unwrap();
    let mut events = node.events();
    drop(node);
    let next = std::pin::pin!(events.next())
        .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    assert_eq!(next, std::task::Poll::Ready(None));
}
