//! Compares forwarding by the ring with the same proxy using a fixed target.

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use bruit::Node;
use bruit::ring::forward::{Forward, KEY_HEADER};
use bruit::ring::{Config, RingStatus};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use std::time::Instant;
use tokio::net::{TcpListener, TcpStream};

const REQUESTS: usize = 5_000;
const RESPONSE_BODY: &str = "served";

async fn serve(router: Router) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let at = listener.local_addr()?;
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(at)
}

async fn client_of(router: Router) -> Result<SendRequest<Body>> {
    let (client, connection) = handshake(TokioIo::new(TcpStream::connect(serve(router).await?).await?)).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Returns the median request latency in microseconds, routed by the ring and to a fixed target. The two are interleaved.
pub(super) async fn medians() -> Result<[f64; 2]> {
    let upstream = serve(Router::new().fallback(async || RESPONSE_BODY)).await?;
    let owner = Node::bind("127.0.0.1:0").ring(Config { serves: Some(upstream), ..Config::default() }).start().await?;
    owner.ring().set_status(RingStatus::Ready).await?;
    let node = Node::bind("127.0.0.1:0").seeds([owner.local_addr().to_string()]).ring(Config::default()).start().await?;
    let (forward, target) = (Forward::new(&node)?, upstream.to_string());
    let by_ring = Router::new().layer(forward.clone());
    let fixed = move |request: Request| async move { forward.send(&target, request).await.map_err(|error| error.to_string()) };
    let mut routes = [(client_of(by_ring).await?, Vec::new()), (client_of(Router::new().fallback(fixed)).await?, Vec::new())];
    for key in 0..REQUESTS {
        for (client, times) in &mut routes {
            let (request, start) = (Request::get("/").header(KEY_HEADER, key).body(Body::empty())?, Instant::now());
            client.ready().await?;
            let response = client.send_request(request).await.context("no response from the proxy")?;
            let response = to_bytes(Body::new(response.into_body()), usize::MAX).await?;
            times.push(start.elapsed());
            ensure!(response == RESPONSE_BODY, "unexpected response from the proxy: {response:?}");
        }
    }
    Ok(routes.map(|(_, mut times)| times.select_nth_unstable(REQUESTS / 2).1.as_secs_f64() * 1e6))
}
