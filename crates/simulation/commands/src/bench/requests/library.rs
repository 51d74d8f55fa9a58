//! Compares `Node::request` with HTTP on persistent connections. Clients and servers share this
//! process and its one thread.

use super::{CLIENTS, SMALL_RESPONSE};
use crate::bench::client::{ApiClient, serve, time_calls};
use crate::bench::percentile;
use anyhow::Result;
use axum::Router;
use bruit::query::{Answer, DEFAULT_TIMEOUT};
use bruit::{KeyRing, Node};
use bruit_lab::bench::Sample;
use futures_util::future::try_join_all;
use hyper::body::Bytes;
use std::time::Duration;
use tokio::time::Instant;

/// Measures requests between two encrypted nodes.
pub(super) async fn nodes(span: Duration) -> Result<Sample> {
    let keys = KeyRing::generate([7; 32]);
    let server = Node::bind("127.0.0.1:0").name("server").keys(keys.clone()).start().await?;
    let client = Node::bind("127.0.0.1:0").name("client").keys(keys).start().await?;
    client.join([server.local_addr().to_string()]).await?;
    let mut handler = server.handle_queries(["echo"])?;
    tokio::spawn(async move {
        while let Some(query) = handler.next().await {
            let answer = Answer::ok(query.payload().to_vec());
            query.answer(answer);
        }
    });
    let request = async |_| {
        client.request("server", "echo", SMALL_RESPONSE, DEFAULT_TIMEOUT).await?;
        Ok(())
    };
    measure(span, async |end| time_calls(end, request).await).await
}

/// Measures plaintext requests from hyper's client to axum.
pub(super) async fn http(span: Duration) -> Result<Sample> {
    let address = serve(Router::new().fallback(async |body: Bytes| body)).await?;
    measure(span, async |end| {
        let mut api = ApiClient::connect_tcp(address).await?;
        time_calls(end, async |_| api.send("POST", "/", SMALL_RESPONSE.into()).await.map(drop))
            .await
    })
    .await
}

/// `run_client` sends requests one after another until the given time, and returns their latencies
/// in microseconds.
async fn measure(
    span: Duration,
    run_client: impl AsyncFn(Instant) -> Result<Vec<f64>>,
) -> Result<Sample> {
    let mut sample = Sample::default();
    let mut latencies = run_client(Instant::now() + span).await?;
    sample.record("request_p50_us", percentile(&mut latencies, 50));
    sample.record("request_p99_us", percentile(&mut latencies, 99));
    let start = Instant::now();
    let requests =
        try_join_all((0..CLIENTS).map(|_| run_client(start + span))).await?.concat().len();
    sample.record("request_64_clients_per_s", requests as f64 / start.elapsed().as_secs_f64());
    Ok(sample)
}
