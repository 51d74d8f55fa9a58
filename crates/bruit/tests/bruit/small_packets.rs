//! Messages that exceed the smallest packet size limit are still delivered.
#![cfg(all(feature = "state", feature = "kv"))]

use crate::nodes::named;
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::{Event, Node, Profile, StateConfig, kv};

async fn two() -> [Node; 2] {
    let node = |name| named(name).profile(Profile::Local).max_packet_size(508);
    let node = |name| node(name).state(StateConfig::default()).kv(kv::Config::default());
    let a = node("a").start().await.unwrap();
    let b = node("b").seeds([a.local_addr().to_string()]).start().await.unwrap();
    a.kv().ready(TIMEOUT).await.unwrap();
    b.kv().ready(TIMEOUT).await.unwrap();
    [a, b]
}

#[test]
fn an_event_larger_than_a_packet_arrives() {
    in_simulation(async || {
        let [a, b] = two().await;
        let mut events = b.events();
        a.event("large", [7; 500]).await.unwrap();
        until(async || matches!(events.try_next(), Some(Event::Delivered(_)))).await;
    });
}

#[test]
fn state_larger_than_a_packet_arrives() {
    in_simulation(async || {
        let [a, b] = two().await;
        a.state().set("large", &"x".repeat(500)).await.unwrap();
        until(async || b.state().get("a", "large").await.unwrap().is_some()).await;
    });
}

#[test]
fn a_value_larger_than_a_packet_arrives() {
    in_simulation(async || {
        let [a, b] = two().await;
        a.kv().put("large", "x".repeat(1_000)).await.unwrap();
        until(async || b.kv().get("large").await.unwrap().is_some()).await;
    });
}
