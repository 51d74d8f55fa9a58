//! `bruit lab serve`: a web page that animates simulations. The URL fully determines a run. The
//! server streams the run's events, and the page keeps all of them, so that it can show any point
//! in time.

mod line;
mod page;
mod run;
mod run_query;
mod topology;

use crate::cli::{Format, ServeOptions};
use anyhow::{Context, Result};
use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use bruit_http::{Routes, Server};
use bruit_terminal::signals::signal;
use serde_json::json;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::signal::unix::SignalKind;
use tokio::sync::Semaphore;

/// The maximum number of concurrent runs: three panes, plus an abandoned run that has not stopped
/// yet. Further requests wait.
const MAX_RUNS: usize = 4;

/// The permits that limit concurrent runs.
type Permits = Arc<Semaphore>;

fn routes() -> Routes<Permits> {
    vec![
        ("GET", "/", get(page::index)),
        ("GET", "/page/{file}", get(bruit_dashboard::page_file)),
        ("GET", "/lab_page/{file}", get(page::file)),
        ("GET", "/v1/lab/run", get(run::run)),
        (
            "POST",
            "/v1/lab/run",
            post(run::run).layer(DefaultBodyLimit::max(topology::MAX_FILE_BYTES)),
        ),
    ]
}

/// Returns the router of the page and its simulations, which the demo serves too.
pub(crate) fn router() -> axum::Router {
    bruit_http::router(routes(), Arc::new(Semaphore::new(MAX_RUNS)))
}

/// Runs `lab serve` until it is interrupted.
pub(crate) fn run(options: &ServeOptions, format: Format) -> Result<ExitCode> {
    crate::runtime()?.block_on(async {
        let wanted = &options.http;
        let (server, at) = Server::at(wanted, router())
            .await
            .with_context(|| format!("cannot serve the page at {wanted}"))?;
        let page = format!("http://{at}/");
        format.print(&json!({ "page": page }), || println!("page {page}"));
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        server.stop().await;
        Ok(ExitCode::SUCCESS)
    })
}
