//! An event that a node with a data directory has accepted is not lost.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::network::{SECOND, start, start_all};
use crate::nodes::seeded;
use crate::wait::until_event;
use bruit::stacks::CoreConfig;
use bruit::testkit::for_each_seed;
use bruit::{Builder, CallError, Event, Filter, Membership};
use tokio::time::sleep;

const WINDOW: usize = 64;

fn durable(builder: Builder) -> Builder {
    let mut config = CoreConfig::default();
    config.events.window = WINDOW;
    builder.config(config).data_dir("data")
}

#[test]
fn events_survive_a_power_cut_right_after_the_answer() {
    for_each_seed(0..4, async |network| {
        let [a, b] = start_all(&network, durable).await;
        let mut events = a.events();
        network.partition(["b"]);
        b.queue_event(Filter::all(), "first", "").await.unwrap();
        b.event("second", "").await.unwrap();
        network.host("b").cut_power().await;
        network.heal();
        let _b = start(&network, "b", durable).await;
        for name in ["first", "second"] {
            until_event(&mut events, |it| matches!(it, Event::Delivered(it) if *it.name == *name))
                .await;
        }
    });
}

#[test]
fn full_window_names_the_missing_member_until_it_is_removed() {
    for_each_seed([1], async |network| {
        let [a, _b] = start_all(&network, durable).await;
        network.host("b").crash().await;
        sleep(60 * SECOND).await;
        for _ in 0..WINDOW {
            a.event("x", "").await.unwrap();
        }
        let refused = a.event("x", "").await.unwrap_err();
        assert_eq!(refused, CallError::EventsUnconfirmed { missing: vec!["b".into()] });
        a.force_leave("b", false).await.unwrap();
        for _ in 0..2 * WINDOW {
            a.event("x", "").await.unwrap();
        }
    });
}

/// With partial membership, the disk has no record of the neighbours that have failed.
#[test]
fn restart_without_neighbours_releases_no_event() {
    for_each_seed([1], async |network| {
        let partial = |builder| durable(builder).membership(Membership::Partial);
        let [_a, b] = start_all(&network, partial).await;
        network.partition(["b"]);
        sleep(60 * SECOND).await;
        for _ in 0..WINDOW {
            b.event("x", "").await.unwrap();
        }
        network.host("b").crash().await;
        let b = network.host("b").run(partial(seeded("b")).start()).await.unwrap();
        sleep(10 * SECOND).await;
        assert!(matches!(b.event("x", "").await, Err(CallError::NoCluster(_))));
    });
}
