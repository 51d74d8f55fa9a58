//! An axum server that admits 100 requests in 10 seconds for each API key, across all its copies.
//! Its arguments are the HTTP address, the gossip address, and the gossip addresses of other copies.
//!
//! ```text
//! cargo run -p bruit --features counters --example rate_limit 127.0.0.1:8001 127.0.0.1:7001
//! cargo run -p bruit --features counters --example rate_limit 127.0.0.1:8002 127.0.0.1:7002 127.0.0.1:7001
//! curl -i -H 'X-Api-Key: secret' 127.0.0.1:8002
//! ```

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bruit::Node;
use bruit::counters::{Counter, Limit};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [http, gossip, seeds @ ..] = &arguments[..] else {
        return Err("usage: rate_limit HTTP_ADDRESS GOSSIP_ADDRESS [SEED...]".into());
    };
    let node = Node::bind(gossip).name(gossip).seeds(seeds).enable_counters().start().await?;
    let api = node.counter("api", Limit::new(100, Duration::from_secs(10)))?;
    // Until it has copied the counts, a restarted server would admit the whole limit again.
    node.wait_until_ready(Duration::from_secs(30)).await?;

    let app = Router::new().route("/", get("hello\n")).layer(from_fn_with_state(api, limit));
    let listener = tokio::net::TcpListener::bind(http).await?;
    println!("listening on {}", listener.local_addr()?);
    let interrupted = async { _ = tokio::signal::ctrl_c().await };
    axum::serve(listener, app).with_graceful_shutdown(interrupted).await?;
    node.leave().await?;
    Ok(())
}

async fn limit(State(api): State<Counter>, request: Request, next: Next) -> Response {
    let Some(key) = request.headers().get("x-api-key") else {
        return StatusCode::UNAUTHORIZED.into_response();
    };
    match api.take(key, 1) {
        Ok(usage) if usage.allowed => next.run(request).await,
        Ok(usage) => {
            let seconds = usage.retry_after.as_millis().div_ceil(1000).to_string();
            (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, seconds)]).into_response()
        }
        // To prefer availability to the limit, run the request instead.
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()).into_response(),
    }
}
