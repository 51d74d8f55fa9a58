//! `bruit lab serve`: a page for runs of the lab. A run is decided by its address: the server runs it and streams what
//! happens, the page holds all of it and shows any moment.

mod line;
mod page;
mod run;
mod run_query;

use crate::cli::{Format, ServeOptions};
use crate::output;
use anyhow::{Context, Result};
use axum::routing::get;
use bruit_http::{Routes, Server, router};
use serde_json::json;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;

/// Runs at once: two panes, and those that nobody looks at any more but that have not noticed yet. Another waits.
const RUNS: usize = 4;

/// Places for runs.
type Places = Arc<Semaphore>;

/// What is asked how.
fn routes() -> Routes<Places> {
    vec![
        ("GET", "/", get(page::index)),
        ("GET", "/page/{file}", get(bruit_observer::page_file)),
        ("GET", "/lab_page/{file}", get(page::file)),
        ("GET", "/v1/lab/run", get(run::run)),
    ]
}

/// `lab serve`: until it is interrupted.
pub(crate) fn run(options: &ServeOptions, format: Format) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let wanted = &options.http;
        let router = router(routes(), Arc::new(Semaphore::new(RUNS)));
        let (server, at) = Server::at(wanted, router).await.with_context(|| format!("cannot serve the page at {wanted}"))?;
        let page = format!("http://{at}/");
        match format {
            Format::Json => output::json(&json!({ "page": page })),
            Format::Text => println!("page {page}"),
        }
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        server.stop().await;
        Ok(ExitCode::SUCCESS)
    })
}
