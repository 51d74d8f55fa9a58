//! The listener at `--metrics`, which serves only the metrics and the probes.

use crate::agent::Agent;
use crate::{api, metrics, startup};
use axum::Router;
use axum::http::{HeaderValue, header};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;
use bruit_http::{ConnectionLimit, Listener, Server, connections, guarded};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// The routes of the API that this listener serves.
const PATHS: [&str; 3] = ["/metrics", "/livez", "/readyz"];
/// The maximum number of connections. A few scrapers and probes need one each, for one request. The
/// limit is separate from that of the API, so that a flood of scrapes cannot keep a command from
/// connecting.
const MAX_CONNECTIONS: usize = 64;

/// The server of the metrics and probes.
pub(super) struct Monitoring {
    server: Server,
    routes: watch::Sender<Option<Router>>,
}

impl Monitoring {
    /// Starts serving. Until [`attach`](Self::attach), the responses describe an agent that is
    /// alive but not ready.
    pub(super) fn start(listener: TcpListener) -> Monitoring {
        let (router, routes) = startup::delegate(starting(startup::LOADING), startup::PROBE_WAIT);
        // If file descriptors are scarce, most of them remain for the API and the peers.
        let limit = ConnectionLimit::new(MAX_CONNECTIONS.min(connections().div_ceil(4)));
        let router = router.layer(map_response(close_connection));
        Monitoring { server: Server::start(Listener::Tcp(listener), limit, router, None), routes }
    }

    /// Gives this reason why the agent has not started yet.
    pub(super) fn explain(&self, reason: &str) {
        self.routes.send_replace(Some(starting(reason)));
    }

    /// Serves the metrics and probes of the started agent from now on.
    pub(super) fn attach(&self, agent: &Arc<Agent>) {
        let routes = api::routes().into_iter().filter(|route| PATHS.contains(&route.1)).collect();
        self.routes.send_replace(Some(guarded(bruit_http::router(routes, Arc::clone(agent)))));
    }

    pub(super) async fn stop(self) {
        drop(self.routes);
        self.server.stop().await;
    }
}

fn starting(reason: &str) -> Router {
    let metrics = get(async || metrics::response(metrics::while_starting()));
    guarded(startup::probes(reason).route("/metrics", metrics))
}

/// Closes each connection after one response. Otherwise busy scrapers could hold all connections
/// while a liveness probe waits.
async fn close_connection(mut response: Response) -> Response {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn a_starting_agent_is_alive_and_scraped_but_not_ready() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _monitoring = Monitoring::start(listener);
        for (path, status, content) in [
            ("/livez", 200, "ok"),
            ("/readyz", 503, "not-ready"),
            ("/metrics", 200, "\nbruit_ready 0\n"),
            ("/v1/members", 404, "no-such-route"),
        ] {
            let (mut stream, mut response) =
                (tokio::net::TcpStream::connect(address).await.unwrap(), String::new());
            stream
                .write_all(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes())
                .await
                .unwrap();
            stream.read_to_string(&mut response).await.unwrap();
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status} ")) && response.contains(content),
                "{path}: {response}"
            );
        }
    }
}
