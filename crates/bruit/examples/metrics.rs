//! Serves a node's metrics to Prometheus, and explains a failure to join.
//!
//! `cargo run --example metrics -- [SEED]...`

use axum::{Router, http::StatusCode, routing::get};
use bruit::lifecycle::{Obstacle, Wait};
use bruit::{CallError, Node};
use std::time::Duration;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().init();
    let seeds = std::env::args().skip(1);
    let node = Node::bind("127.0.0.1:0").name("web").seeds(seeds).start().await?;

    match node.wait_for_cluster(Duration::from_secs(10)).await {
        Ok(()) => println!("joined"),
        Err(CallError::NoCluster(Wait::Blocked(taken @ Obstacle::NameTaken { .. }))) => {
            return Err(taken.into());
        }
        Err(error) => eprintln!("still trying: {error}"),
    }
    if let Some(obstacle) = node.obstacle().await? {
        eprintln!("check the setup: {obstacle}");
    }

    let scrape = async move || node.metrics().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
    let routes = Router::new().route("/metrics", get(scrape));
    axum::serve(TcpListener::bind("127.0.0.1:9946").await?, routes).await?;
    Ok(())
}
