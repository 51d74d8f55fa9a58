//! Measures rate limits: library nodes, each on a thread of its own, and agents.

use super::servers::Servers;
use crate::bench::client::ApiClient;
use crate::bench::name;
use anyhow::{Result, ensure};
use bruit::counters::{Counter, Limit};
use bruit::{KeyRing, Node};
use bruit_daemon::process;
use bruit_lab::bench::Sample;
use futures_util::future::try_join_all;
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, interval, sleep};

pub(super) const NODES: usize = 5;
/// The number of keys, over which the calls are spread evenly.
pub(super) const KEYS: u64 = 100_000;
/// This many clients each call once a millisecond, which makes 10,000 calls a second.
const CLIENTS: u64 = 10;
/// A limit that the measurements of cost never reach, so that every call is an admission.
const GENEROUS: Limit = Limit::new(1_000_000_000, Duration::from_secs(3600));
/// A limit whose window outlasts the measurement of accuracy.
const STRICT: Limit = Limit::new(100, Duration::from_secs(86_400));
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the key of a call. Successive calls have distant keys.
pub(super) fn key(call: u64) -> String {
    format!("client-{:06}", call * 7919 % KEYS)
}

/// Returns the microseconds of CPU time that the process `pid` takes for a call, at 10,000 a
/// second.
pub(super) async fn cpu_per_call<C>(
    pid: u32,
    span: Duration,
    connect: impl AsyncFn() -> Result<C>,
    call: impl AsyncFn(&mut C, u64) -> Result<()>,
) -> Result<f64> {
    let calls = (span.as_millis() as u64).max(1);
    let run_client = async |index| {
        let mut client = connect().await?;
        let mut ticks = interval(Duration::from_millis(1));
        for number in 0..calls {
            ticks.tick().await;
            call(&mut client, number * CLIENTS + index).await?;
        }
        anyhow::Ok(())
    };
    let before = process::cpu_of(pid)?;
    try_join_all((0..CLIENTS).map(&run_client)).await?;
    Ok((process::cpu_of(pid)? - before).as_micros() as f64 / (calls * CLIENTS) as f64)
}

/// A node whose thread ends when this is dropped.
struct Gateway {
    node: Node,
    _running: oneshot::Sender<()>,
}

impl Gateway {
    async fn start(index: usize, seed: Option<SocketAddr>) -> Result<Gateway> {
        let builder = Node::bind("127.0.0.1:0")
            .name(name(index))
            .keys(KeyRing::generate([7; 32]))
            .seeds(seed.map(|seed| seed.to_string()))
            .enable_counters();
        let (started, node) = oneshot::channel();
        let (running, stopped) = oneshot::channel();
        let runtime = crate::runtime()?;
        std::thread::Builder::new().spawn(move || {
            runtime.block_on(async {
                _ = started.send(builder.start().await);
                _ = stopped.await;
            })
        })?;
        let node = node.await??;
        node.wait_until_ready(READY_TIMEOUT).await?;
        Ok(Gateway { node, _running: running })
    }

    fn counter(&self, limit: Limit) -> Result<Counter> {
        Ok(self.node.counter("api", limit)?)
    }
}

/// Returns the figures that Redis has too, and the others.
pub(super) async fn measure(span: Duration) -> Result<(Sample, Sample)> {
    let mut gateways = vec![Gateway::start(0, None).await?];
    let seed = gateways[0].node.local_addr();
    for index in 1..NODES {
        gateways.push(Gateway::start(index, Some(seed)).await?);
    }
    let mut own = Sample::default();
    own.record("join_100000_counts_ms", join(&gateways).await?);
    let mut compared = Sample::default();
    compared.record("library_call_ns", call_time(&gateways[0]).await?);
    compared.record("library_admission_cpu_us", admission_cpu(&gateways, span).await?);
    let counters: Result<_> = gateways.iter().map(|it| it.counter(STRICT).map(Some)).collect();
    let counters = RefCell::new(counters?);
    let steady = async {
        sleep(span).await;
        Ok(())
    };
    own.record("admitted_of_100", most_admitted("steady", &counters, steady).await?);
    let restarts = restart_in_turn(&mut gateways, &counters);
    own.record("admitted_of_100_restarting", most_admitted("restart", &counters, restarts).await?);
    drop(gateways);
    compared.record("http_admission_cpu_us", http_cpu(span).await?);
    Ok((compared, own))
}

/// Counts every key on one node. Returns the milliseconds from a further node's start until it is
/// ready with all of them.
async fn join(gateways: &[Gateway]) -> Result<f64> {
    let counter = gateways[0].counter(GENEROUS)?;
    for call in 0..KEYS {
        counter.add(key(call), 1)?;
    }
    // A node sends 50,000 counts a second.
    sleep(Duration::from_secs(4)).await;
    let start = Instant::now();
    let joiner = Gateway::start(NODES, Some(gateways[0].node.local_addr())).await?;
    let elapsed = start.elapsed();
    let copy = joiner.counter(GENEROUS)?;
    for call in 0..KEYS {
        ensure!(copy.get(key(call))?.used >= counter.get(key(call))?.used, "a count is missing");
    }
    joiner.node.leave().await?;
    Ok(elapsed.as_secs_f64() * 1e3)
}

/// Returns the mean nanoseconds of an admission, on a thread that does nothing else.
async fn call_time(gateway: &Gateway) -> Result<f64> {
    let counter = gateway.counter(GENEROUS)?;
    let keys = Vec::from_iter((0..KEYS).map(|call| key(call * 7919)));
    let start = Instant::now();
    for key in keys.iter().cycle().take(10 * keys.len()) {
        ensure!(counter.take(key, 1)?.allowed, "a call was refused");
    }
    let mean = start.elapsed().as_nanos() as f64 / (10 * KEYS) as f64;
    sleep(Duration::from_secs(3)).await;
    Ok(mean)
}

/// Returns the microseconds of CPU time that this process takes for an admission, at 10,000 a
/// second.
async fn admission_cpu(gateways: &[Gateway], span: Duration) -> Result<f64> {
    let counters = gateways.iter().map(|it| it.counter(GENEROUS)).collect::<Result<Vec<_>>>()?;
    let take = async |_: &mut (), call| Ok(_ = counters[call as usize % NODES].take(key(call), 1)?);
    cpu_per_call(std::process::id(), span, async || Ok(()), take).await
}

/// The same for the one of five agents that receives the calls over HTTP.
async fn http_cpu(span: Duration) -> Result<f64> {
    let servers = Servers::gateways().await?;
    let connect = async || ApiClient::connect_tcp(servers.address).await;
    let take = async |api: &mut ApiClient, call| {
        let body = json!({ "name": "api", "key": key(call), "limit": 1000, "window": "1h" });
        api.post("/v1/counters/take", &body).await.map(drop)
    };
    cpu_per_call(servers.processes.id(0), span, connect, take).await
}

/// Restarts each node, which gets no calls in the meantime.
async fn restart_in_turn(
    gateways: &mut [Gateway],
    counters: &RefCell<Vec<Option<Counter>>>,
) -> Result<()> {
    for index in 0..NODES {
        counters.borrow_mut()[index] = None;
        gateways[index].node.leave().await?;
        let seed = gateways[(index + 1) % NODES].node.local_addr();
        gateways[index] = Gateway::start(index, Some(seed)).await?;
        counters.borrow_mut()[index] = Some(gateways[index].counter(STRICT)?);
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Returns the most that any key was admitted while `work` ran. A new key begins every 100 ms, so
/// that one reaches its limit at every stage of the work. Each is offered 100 calls a second.
async fn most_admitted(
    prefix: &str,
    counters: &RefCell<Vec<Option<Counter>>>,
    work: impl Future<Output = Result<()>>,
) -> Result<f64> {
    let is_done = Cell::new(false);
    let work = async {
        sleep(Duration::from_secs(1)).await;
        work.await?;
        is_done.set(true);
        Ok(())
    };
    let offer = async {
        let mut admitted: Vec<u32> = Vec::new();
        let mut ticks = interval(Duration::from_millis(10));
        for tick in (0..).take_while(|_| !is_done.get()) {
            ticks.tick().await;
            admitted.resize(tick / 10 + 1, 0);
            let counters = counters.borrow();
            let serving = Vec::from_iter(counters.iter().flatten());
            for (key, admitted) in admitted.iter_mut().enumerate() {
                let usage =
                    serving[(tick + key) % serving.len()].take(format!("{prefix}{key}"), 1)?;
                *admitted += u32::from(usage.allowed);
            }
        }
        anyhow::Ok(admitted.into_iter().max().unwrap_or_default().into())
    };
    Ok(tokio::try_join!(work, offer)?.1)
}
