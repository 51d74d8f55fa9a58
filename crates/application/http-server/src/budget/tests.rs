//! Tests of the budget, in virtual time.

use super::transfers::PART_TIMEOUT;
use super::*;
use crate::ConnectionLimit;
use futures_util::StreamExt;
use futures_util::future::join_all;
use std::future::{Ready, ready};
use tokio::time::sleep;

fn of_size(size: usize) -> impl Fn(Room) -> Ready<Result<Rendered, Problem>> {
    move |room| ready(room.hold(vec![0; size]).map(|body| Rendered { body, tag: room.number }))
}

#[tokio::test(start_paused = true)]
async fn only_the_last_response_exceeds_the_budget() {
    for size in [MIN_LIMIT / 3, 2 * MIN_LIMIT] {
        let budget = Budget::default();
        let read = async |_| {
            let _sending = budget.render(of_size(size)).await.unwrap();
            assert!((size..MIN_LIMIT + size).contains(&budget.stats().used));
            sleep(Duration::from_millis(100)).await;
        };
        join_all((0..20).map(read)).await;
        assert_eq!(budget.stats().used, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_queue_is_bounded_in_length_and_time_and_small_responses_pass_it() {
    let budget = Budget::default();
    let _sending = budget.render(of_size(MIN_LIMIT)).await.unwrap();
    let start = Instant::now();
    let large = async |_| {
        let problem = budget.render(of_size(SMALL_BODY + 1)).await.unwrap_err();
        assert_eq!(*problem.code(), ProblemCode::Busy);
        start.elapsed()
    };
    let small = async {
        sleep(QUEUE_TIMEOUT / 2).await;
        budget.render(of_size(SMALL_BODY)).await.unwrap();
        assert_eq!((budget.stats().queued, budget.stats().refused), (MAX_QUEUED, 3));
    };
    let (waits, ()) = tokio::join!(join_all((0..MAX_QUEUED + 3).map(large)), small);
    assert_eq!(waits.iter().filter(|wait| **wait == QUEUE_TIMEOUT).count(), MAX_QUEUED);
    assert_eq!(budget.stats().queued, 0);
}

#[tokio::test(start_paused = true)]
async fn callers_share_a_rendering_unless_it_began_before_their_call() {
    let budget = Budget::default();
    let read = async |arrival_ms| {
        sleep(Duration::from_millis(arrival_ms)).await;
        let slowly = |room| async {
            sleep(Duration::from_millis(10)).await;
            of_size(1 << 20)(room).await
        };
        budget.coalesce("key", slowly).await.unwrap().tag
    };
    assert_eq!(join_all([1, 1, 5, 6, 7].map(read)).await, [0, 0, 1, 1, 1]);
    assert_eq!(budget.stats().used, 0);
}

#[tokio::test(start_paused = true)]
async fn the_cache_keeps_a_version_until_its_memory_is_needed() {
    let budget = Budget::default();
    let read = async |version| budget.share("key", version, of_size(MIN_LIMIT)).await.unwrap().tag;
    assert_eq!([read(1).await, read(1).await], [0, 0]);
    assert_ne!(read(2).await, 0);
    budget.render(of_size(MIN_LIMIT)).await.unwrap();
    assert_eq!(budget.stats().used, 0);
    for i in 0..500 {
        budget.share(&format!("{i:4000}"), 1, of_size(4000)).await.unwrap();
        assert!((8000..=MIN_LIMIT / 4).contains(&budget.stats().used));
    }
}

/// Returns whether a client that takes `pause` for each part receives its whole response.
async fn is_served(budget: &Budget, size: usize, pause: Duration) -> bool {
    let permit = ConnectionLimit::new(1).acquire().await;
    let Ok(rendered) = budget.render(of_size(size)).await else { return false };
    let body = budget.0.transfers.follow(rendered.body.into(), Arc::new(permit.begin_request()));
    let send = async move {
        let mut parts = body.into_data_stream();
        let mut sent = 0;
        while let Some(Ok(part)) = parts.next().await {
            sleep(pause).await;
            sent += part.len();
        }
        sent
    };
    tokio::select! {
        sent = send => sent == size,
        () = permit.evicted() => false,
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_is_evicted_only_for_a_response_that_waits() {
    let budget = Budget::default();
    assert!(is_served(&budget, MIN_LIMIT, PART_TIMEOUT * 10).await);
    let pauses = [PART_TIMEOUT * 11 / 10, Duration::ZERO];
    let served = join_all(pauses.map(|pause| is_served(&budget, MIN_LIMIT, pause))).await;
    assert_eq!(served, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn only_the_oldest_slow_client_keeps_others_waiting() {
    let budget = Budget::default();
    let read = async |(arrival_ms, pause)| {
        sleep(Duration::from_millis(arrival_ms)).await;
        is_served(&budget, MIN_LIMIT / 2, pause).await
    };
    let slow = PART_TIMEOUT * 9 / 10;
    let served = join_all([(0, slow), (10, slow), (20, Duration::ZERO)].map(read)).await;
    assert_eq!(served, [true, false, true]);
}

#[tokio::test(start_paused = true)]
async fn slow_clients_that_retry_are_all_served() {
    let budget = Budget::default();
    let read = async |_| while !is_served(&budget, MIN_LIMIT, PART_TIMEOUT * 9 / 10).await {};
    let all = join_all((0..4).map(read));
    tokio::time::timeout(Duration::from_secs(3_600), all).await.expect("they evict each other");
}
