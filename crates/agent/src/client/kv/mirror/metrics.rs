//! Serves the figures that show whether a mirror is current, in Prometheus's text format.

use super::state::{Gauges, Shared};
use crate::client::Failure;
use crate::exit;
use axum::http::header;
use axum::{Router, routing};
use bruit_http::Server;
use tokio::time::Instant;

/// Listens on `address`, if there is one, until the server is dropped.
pub(super) async fn serve(
    address: Option<&str>,
    shared: &Shared,
) -> Result<Option<Server>, Failure> {
    let Some(address) = address else { return Ok(None) };
    let shared = shared.clone();
    let scrape = async move || {
        let text = page(&shared.read(|state| state.gauges(Instant::now())));
        ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
    };
    let router = Router::new().route("/metrics", routing::get(scrape));
    let (server, _) = Server::at(address, router).await.map_err(|error| {
        let is_malformed = error.kind() == std::io::ErrorKind::InvalidInput;
        let hint = if is_malformed { "; give an address such as 127.0.0.1:7990" } else { "" };
        let code = if is_malformed { exit::USAGE } else { exit::FAILED };
        Failure::new(code, format!("cannot serve --metrics on {address}: {error}{hint}"))
    })?;
    Ok(Some(server))
}

fn page(Gauges { lag, keys }: &Gauges) -> String {
    let keys =
        keys.map(|(state, count)| format!("bruit_mirror_keys{{state=\"{state}\"}} {count}\n"));
    format!(
        "# HELP bruit_mirror_lag_seconds For how long the destination may have lacked a change.\n\
         # TYPE bruit_mirror_lag_seconds gauge\n\
         bruit_mirror_lag_seconds {:.3}\n\
         # HELP bruit_mirror_keys Keys that wait, that have failed, or that the last pass has kept.\n\
         # TYPE bruit_mirror_keys gauge\n\
         {}",
        lag.as_secs_f64(),
        keys.concat()
    )
}
