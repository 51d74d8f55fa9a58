//! Checks whether the program at `--upstream` accepts connections.

use crate::LOG;
use crate::health::Freshness;
use bruit::ring::forward::Forward;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

/// The interval between probes while the program is down or requests fail.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between probes while the program serves no requests.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The connect timeout of a probe, which is long enough to tolerate two lost SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a health check waits for a probe before it takes the last result. Kubernetes waits a
/// second.
const CHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// The state of the upstream program.
pub(crate) struct Upstream {
    /// The cause and the remedy while the program is down.
    problem: watch::Sender<Option<String>>,
    requested: Notify,
}

impl Upstream {
    /// Probes `address` until the agent exits.
    pub(crate) fn monitor(address: String, forward: Forward) -> Arc<Upstream> {
        let problem = watch::Sender::new(Some(format!(
            "the upstream program at {address} has not accepted a connection yet"
        )));
        let upstream = Arc::new(Upstream { problem, requested: Notify::new() });
        tokio::spawn(Arc::clone(&upstream).run(address, forward));
        upstream
    }

    /// Triggers a probe, and returns the problem if the program is down.
    pub(crate) async fn problem(&self, freshness: Freshness) -> Option<String> {
        let mut problem = self.problem.subscribe();
        self.requested.notify_one();
        if freshness == Freshness::Wait {
            _ = timeout(CHECK_TIMEOUT, problem.changed()).await;
        }
        problem.borrow().clone()
    }

    async fn run(self: Arc<Self>, address: String, forward: Forward) {
        let mut was_down = false;
        loop {
            let [(_, mut served), _, skipped, failed] = forward.counts();
            let cause = match timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await {
                Ok(connected) => connected.err().map(|error| error.to_string()),
                Err(_) => Some(format!("no reply within {CONNECT_TIMEOUT:?}")),
            };
            let problem = cause.map(|cause| {
                format!(
                    "cannot connect to the upstream program at {address}: {cause}; start it, or \
                     correct `upstream`"
                )
            });
            match (&problem, was_down) {
                (Some(problem), false) => warn!(target: LOG, "{problem}"),
                (None, true) => {
                    info!(
                        target: LOG,
                        upstream = address,
                        "the upstream program accepts connections"
                    )
                }
                _ => {}
            }
            was_down = problem.is_some();
            self.problem.send_replace(problem);
            // A served request shows that the program runs, so it postpones the next probe.
            let mut last_evidence = Instant::now();
            while timeout(RETRY_INTERVAL, self.requested.notified()).await.is_err() && !was_down {
                let counts = forward.counts();
                if std::mem::replace(&mut served, counts[0].1) != served {
                    last_evidence = Instant::now();
                }
                if counts[2..] != [skipped, failed] || last_evidence.elapsed() >= IDLE_INTERVAL {
                    break;
                }
            }
        }
    }
}
