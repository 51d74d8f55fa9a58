//! The pool under simulated faults, timed by a seed. A failure prints how to replay it.

use crate::pool::{Pool, set_ready, start_router, start_worker, stop_worker};
use bruit::testkit::for_each_seed;
use bruit::{Builder, Node};
use std::time::Duration;
use tokio::time::{sleep, timeout};

fn builder(name: &str) -> Builder {
    Node::bind("0.0.0.0:7946").name(name).seeds(["router"])
}

#[test]
fn a_restarted_worker_joins_the_pool_only_when_it_is_ready() {
    for_each_seed(0..6, async |network| {
        let started = network.host("router").run(start_router(builder("router"))).await;
        let (_router, mut pool) = started.unwrap();
        network.set_packet_loss(0.05);
        let mut workers: [Option<Node>; 3] = [None, None, None];
        for release in 1..=3 {
            for (name, slot) in ["a", "b", "c"].into_iter().zip(&mut workers) {
                let host = network.host(name);
                match slot.take() {
                    Some(old) if network.random(2) == 0 => stop_worker(&old).await.unwrap(),
                    Some(_) => host.crash().await,
                    None => {}
                }
                pool.wait_for(|pool| !pool.contains_key(name)).await.unwrap();
                sleep(Duration::from_millis(network.random(3_000).into())).await;

                let address = format!("{name}:{release}");
                let worker = host.run(start_worker(builder(name), &address)).await.unwrap();
                let listed = pool.wait_for(|pool| pool.contains_key(name));
                let early = timeout(Duration::from_secs(5), listed).await.is_ok();
                assert!(!early, "{name} is in the pool while it warms up");

                set_ready(&worker).await.unwrap();
                pool.wait_for(|pool| pool.get(name) == Some(&address)).await.unwrap();
                *slot = Some(worker);
            }
        }
        let expected = ["a", "b", "c"].map(|name| (name.into(), format!("{name}:3")));
        assert_eq!(*pool.borrow(), Pool::from(expected));
    });
}

#[test]
fn runs_on_real_sockets() {
    crate::main().unwrap();
}
