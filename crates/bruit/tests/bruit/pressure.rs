//! More events than a cluster can take.

use crate::wait::TIMEOUT;
use bruit::stacks::CoreConfig;
use bruit::stacks::events::{Config, Filter};
use bruit::{CallError, Event, Node};
use std::time::Duration;
use tokio::time::{Instant, timeout};

async fn two(window: usize) -> [Node; 2] {
    let mut config = CoreConfig::default();
    config.events.window = window;
    let start = async |name: &str| Node::bind("127.0.0.1:0").name(name).config(config.clone()).start().await.expect("it starts");
    let [a, b] = [start("a").await, start("b").await];
    b.join([a.local_addr().to_string()]).await.expect("it joins");
    [a, b]
}

/// 10,000 events, as fast as `event` returns: at least 8,000 of them wait for a window to pass.
#[tokio::test]
async fn who_says_more_than_others_can_hear_is_slowed_and_nobody_misses_any() {
    const MANY: u32 = 10_000;
    let [a, b] = two(Config::MAX_WINDOW).await;
    let mut events = b.events();
    let hears = tokio::spawn(async move {
        let mut heard = std::collections::BTreeSet::new();
        while heard.len() < MANY as usize {
            match events.next().await.expect("it runs") {
                Event::Delivered(event) => assert!(heard.insert(event.payload), "delivered twice"),
                Event::Lagged(n) => panic!("{n} were not taken in time"),
                _ => {}
            }
        }
    });
    let start = Instant::now();
    for i in 0..MANY {
        a.event("many", i.to_be_bytes()).await.expect("it waits for its turn");
    }
    assert!(start.elapsed() > Duration::from_secs(4), "2,048 a second at most: {:?}", start.elapsed());
    timeout(TIMEOUT, hears).await.expect("all come").expect("each once");
    assert_eq!(b.handle().look(|full| full.events().missed()).await.unwrap(), 0);
}

/// Somebody goes on past all advice: others are told after five seconds that they may not speak.
#[tokio::test]
async fn who_is_left_no_room_is_told_so() {
    let [a, _b] = two(64).await;
    let flood = tokio::spawn({
        let a = a.clone();
        async move {
            loop {
                let many = |full: &mut bruit::stacks::Full, cx: &mut bruit::proto::Context<'_, bruit::stacks::Full>| {
                    (0..8).for_each(|_| drop(full.event(cx, "flood", b"", Filter::all())));
                };
                a.handle().command(many).await.expect("it runs");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    });
    tokio::time::sleep(Duration::from_millis(200)).await;
    let refused = async {
        loop {
            // A machine that stands still for a moment leaves some.
            if let Err(refused) = a.event("x", b"").await {
                return refused;
            }
        }
    };
    let refused = timeout(TIMEOUT, refused).await.expect("in time");
    assert!(matches!(refused, CallError::TooManyEvents), "{refused}");
    flood.abort();
    a.event("x", b"").await.expect("there is room again");
}
