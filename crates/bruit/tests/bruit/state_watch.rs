//! The watch of the live members with their keys, initial keys, and the log of membership.
#![cfg(feature = "state")]

use crate::log::capture_log;
use crate::nodes::seeded;
use bruit::state::MemberState;
use bruit::testkit::simulate;
use bruit::{Builder, StartError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SETTLE: Duration = Duration::from_secs(15);

fn describe(members: Option<Vec<MemberState>>) -> String {
    let members = members.expect("the node runs");
    let keys = members.iter().map(|it| (it.name(), Vec::from_iter(it.iter())));
    format!("{:?}", Vec::from_iter(keys)).replace(['"', ' '], "")
}

#[test]
fn a_watch_starts_with_a_snapshot_and_a_slow_reader_gets_the_latest_state() {
    simulate(1, async |network| {
        let start = async |name, builder: Builder| network.host(name).run(builder.start()).await;
        let a = start("a", seeded("a").enable_state()).await.unwrap();
        let b = seeded("b").state_key("app/x", "0").state_key("other", "0");
        let b = start("b", b).await.unwrap();
        sleep(SETTLE).await;
        let mut watch = a.state().watch("app/");
        assert_eq!(describe(watch.next().await), "[(a,[]),(b,[(app/x,0)])]");

        b.state().set("other", "1").await.unwrap();
        b.state().set("app/x", "0").await.unwrap();
        assert!(timeout(SETTLE, watch.next()).await.is_err());

        // More changes than the queue of events holds.
        for i in 1..=bruit::EVENT_QUEUE_CAPACITY + 1 {
            a.state().set("other", &i.to_string()).await.unwrap();
        }
        a.state().set("app/y", "1").await.unwrap();
        b.state().remove("app/x").await.unwrap();
        sleep(SETTLE).await;
        assert_eq!(describe(watch.next().await), "[(a,[(app/y,1)]),(b,[])]");

        b.leave().await.unwrap();
        assert_eq!(describe(watch.next().await), "[(a,[(app/y,1)])]");
        assert!(a.state().get("b", "other").await.unwrap().is_some(), "its keys stay readable");
        drop(a);
        assert_eq!(watch.next().await, None);
    });
}

#[cfg(feature = "service")]
#[test]
fn a_watch_omits_the_reserved_keys() {
    simulate(1, async |network| {
        let service = bruit::service::Service::new("web", 80).unwrap();
        let builder = seeded("a").service(service).state_key("@mine", "1");
        let started = builder.start_with(|node| node.state().watch(""));
        let (_a, mut watch) = network.host("a").run(started).await.unwrap();
        assert_eq!(describe(watch.next().await), "[(a,[(@mine,1)])]");
    });
}

#[test]
fn an_initial_key_beyond_a_limit_fails_the_start_and_the_error_names_the_limit() {
    simulate(1, async |network| {
        let many = (0..=256).fold(seeded("a"), |builder, i| builder.state_key(i.to_string(), ""));
        for (builder, limit) in [
            (seeded("a").state_key("k".repeat(65), ""), "1 to 64 bytes"),
            (seeded("a").state_key("key", "v".repeat(513)), "the limit is 512"),
            (seeded("a").state_key("bruit.process", "mine"), "reserved"),
            (many, "256 keys and 64 KiB"),
        ] {
            // Each start finds the port free again.
            let error = network.host("a").run(builder.start()).await.unwrap_err();
            assert!(matches!(error, StartError::StateKey { .. }), "{error}");
            assert!(error.to_string().contains(limit), "{error}");
        }
    });
}

#[test]
fn the_log_names_each_change_of_a_member_and_the_node_that_saw_it() {
    let log = capture_log();
    simulate(1, async |network| {
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            nodes.push(network.host(name).run(seeded(name).start()).await.unwrap());
        }
        sleep(SETTLE).await;
        network.host("b").crash().await;
        sleep(SETTLE).await;
        nodes[2].leave().await.unwrap();
    });
    let log = log();
    for line in [
        r#"INFO node{name="a"}: bruit::cluster: up member="b""#,
        r#"WARN node{name="a"}: bruit::cluster: dead member="b""#,
        r#"WARN node{name="c"}: bruit::cluster: dead member="b""#,
        r#"INFO node{name="a"}: bruit::cluster: left member="c""#,
    ] {
        assert_eq!(log.matches(line).count(), 1, "{line}\n{log}");
    }
    let mut deaths = log.lines().filter(|line| line.contains(": dead member="));
    assert!(deaths.all(|line| line.contains(r#" cause="the "#)), "{log}");
    assert!(log.lines().all(|line| line.contains(" node{name=")), "{log}");
}
