//! Compares forwarding by the ring with the same proxy using a fixed target.

use crate::bench::client::{ApiClient, serve};
use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::extract::Request;
use bruit::Node;
use bruit::ring::forward::Forward;
use bruit::ring::{Config, RingStatus};
use std::time::Instant;

const REQUESTS: usize = 5_000;
const RESPONSE_BODY: &str = "served";

async fn client_of(router: Router) -> Result<ApiClient> {
    ApiClient::connect_tcp(serve(router).await?).await
}

/// Returns the median request latency in microseconds, routed by the ring and to a fixed target.
/// The two are interleaved.
pub(super) async fn medians() -> Result<[f64; 2]> {
    let upstream = serve(Router::new().fallback(async || RESPONSE_BODY)).await?;
    let owner = Node::bind("127.0.0.1:0")
        .ring(Config { serves: Some(upstream), ..Config::default() })
        .start()
        .await?;
    owner.ring().set_status(RingStatus::Ready).await?;
    let node = Node::bind("127.0.0.1:0")
        .seeds([owner.local_addr().to_string()])
        .ring(Config::default())
        .start()
        .await?;
    let forward = Forward::new(&node)?;
    let target = upstream.to_string();
    let by_ring = Router::new().layer(forward.clone());
    let fixed = move |request: Request| async move {
        forward.send(&target, request).await.map_err(|error| error.to_string())
    };
    let mut routes = [
        (client_of(by_ring).await?, Vec::new()),
        (client_of(Router::new().fallback(fixed)).await?, Vec::new()),
    ];
    for _ in 0..REQUESTS {
        for (client, times) in &mut routes {
            let start = Instant::now();
            let response = client.get("/").await.context("no response from the proxy")?;
            times.push(start.elapsed());
            ensure!(response == RESPONSE_BODY, "unexpected response from the proxy: {response:?}");
        }
    }
    Ok(routes.map(|(_, mut times)| times.select_nth_unstable(REQUESTS / 2).1.as_secs_f64() * 1e6))
}
