//! These tests run in virtual time.

use super::*;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::sleep;

const LATENCY: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a cache, and the number of its lookups. These find the given numbers of addresses in
/// turn, and time out after that. Those of names that start with `slow` always time out.
fn cache(results: &[usize]) -> (Arc<Hosts>, Arc<AtomicUsize>) {
    let lookups = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&lookups);
    let results = Mutex::new(Vec::from(results).into_iter());
    let resolver: Resolver = Box::new(move |name| {
        counter.fetch_add(1, Ordering::Relaxed);
        let count = if name.starts_with("slow") { None } else { results.lock().unwrap().next() };
        Box::pin(async move {
            sleep(if count.is_some() { LATENCY } else { TIMEOUT }).await;
            let addresses = vec![[192, 0, 2, 1].into(); count.ok_or(io::ErrorKind::TimedOut)?];
            Ok(Host { canonical_name: None, addresses })
        })
    });
    (Arc::new(Hosts { resolver, ..Hosts::new(Arc::default()) }), lookups)
}

/// Returns the number of addresses that a query gets, and how long it waits.
async fn ask(hosts: &Arc<Hosts>, name: &str) -> (usize, Duration) {
    let started = Instant::now();
    if let (_, Some(lookup)) = hosts.get(name) {
        lookup.wait().await;
    }
    (hosts.get(name).0.map_or(0, |host| host.addresses.len()), started.elapsed())
}

#[tokio::test(start_paused = true)]
async fn queries_share_a_lookup_and_wait_only_without_a_recent_result() {
    let (hosts, lookups) = cache(&[1, 2, 0]);
    assert_eq!(tokio::join!(ask(&hosts, "a"), ask(&hosts, "a")), ((1, LATENCY), (1, LATENCY)));
    sleep(REFRESH_AGE).await;
    assert_eq!(ask(&hosts, "a").await, (1, Duration::ZERO));
    sleep(2 * LATENCY).await;
    assert_eq!(ask(&hosts, "a").await, (2, Duration::ZERO));
    sleep(WAIT_AGE).await;
    assert_eq!(ask(&hosts, "a").await, (0, LATENCY));
    sleep(MAX_AGE).await;
    assert_eq!(lookups.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn an_outage_keeps_the_addresses_for_a_while_and_does_not_delay_frequent_queries() {
    let (hosts, _) = cache(&[1]);
    ask(&hosts, "a").await;
    let found = Instant::now();
    sleep(WAIT_AGE).await;
    assert_eq!(ask(&hosts, "a").await, (1, MAX_WAIT));
    while found.elapsed() < 2 * MAX_AGE {
        let expected = usize::from(found.elapsed() < MAX_AGE);
        assert_eq!(ask(&hosts, "a").await, (expected, Duration::ZERO));
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_names_do_not_delay_others() {
    let (hosts, _) = cache(&[1]);
    for pause in [MAX_AGE / 2, LATENCY] {
        for index in 0..4 * MAX_LOOKUPS {
            hosts.get(&format!("slow{index}"));
        }
        sleep(pause).await;
    }
    assert_eq!(ask(&hosts, "a").await, (1, LATENCY));
}

#[tokio::test(start_paused = true)]
async fn names_and_lookups_are_limited_and_unused_names_make_room() {
    let (hosts, lookups) = cache(&[1; MAX_NAMES + 1]);
    for index in 0..MAX_NAMES {
        hosts.get(&format!("n{index}"));
    }
    assert_eq!(ask(&hosts, "a").await, (0, Duration::ZERO));
    sleep(LATENCY / 2).await;
    assert_eq!(lookups.load(Ordering::Relaxed), MAX_LOOKUPS);
    sleep(2 * MAX_AGE).await;
    assert_eq!(ask(&hosts, "a").await, (1, LATENCY));
    assert_eq!(hosts.table().entries.len(), 1);
}
