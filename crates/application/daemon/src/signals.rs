//! Signal handling. The first SIGTERM or SIGINT starts a graceful leave, the second logs a warning,
//! and the third exits immediately. SIGHUP reloads the settings. SIGUSR1 and SIGUSR2 are ignored:
//! scripts for Consul and for log rotation send them.

use super::reload::reload;
use crate::agent::{Agent, Phase};
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

const LOG: &str = "bruit::agent::signals";
/// The exit code of a forced exit.
const FORCED_EXIT_CODE: i32 = 1;

pub(super) struct Signals {
    term: Signal,
    int: Signal,
    hup: Signal,
    usr1: Signal,
    usr2: Signal,
}

impl Signals {
    pub(super) fn new() -> std::io::Result<Signals> {
        Ok(Signals {
            term: signal(SignalKind::terminate())?,
            int: signal(SignalKind::interrupt())?,
            hup: signal(SignalKind::hangup())?,
            usr1: signal(SignalKind::user_defined1())?,
            usr2: signal(SignalKind::user_defined2())?,
        })
    }

    /// Waits for SIGTERM or SIGINT.
    pub(super) async fn termination(&mut self) {
        tokio::select! {
            _ = self.term.recv() => {}
            _ = self.int.recv() => {}
        }
    }

    pub(super) async fn handle(mut self, agent: Arc<Agent>) {
        let mut count = 0;
        loop {
            let name = tokio::select! {
                Some(()) = self.term.recv() => "SIGTERM",
                Some(()) = self.int.recv() => "SIGINT",
                Some(()) = self.hup.recv() => {
                    info!(target: LOG, "SIGHUP: reloading the settings");
                    // Reload in a separate task, so that slow file reads do not delay a graceful
                    // leave.
                    let agent = Arc::clone(&agent);
                    tokio::spawn(async move { drop(reload(&agent).await) });
                    continue;
                }
                Some(()) = self.usr1.recv() => {
                    info!(target: LOG, "SIGUSR1 is ignored");
                    continue;
                }
                Some(()) = self.usr2.recv() => {
                    info!(target: LOG, "SIGUSR2 is ignored");
                    continue;
                }
                else => return,
            };
            count += 1;
            match count {
                1 => {
                    info!(
                        target: LOG,
                        signal = name,
                        within = ?agent.loaded().settings.leave_within,
                        "leave requested"
                    );
                    agent.transition_to(Phase::Leaving);
                }
                2 => {
                    warn!(
                        target: LOG,
                        signal = name,
                        "already leaving; one more signal forces an immediate exit"
                    )
                }
                _ => {
                    warn!(target: LOG, signal = name, "forcing an immediate exit");
                    drop(agent.log.flush_guard());
                    std::process::exit(FORCED_EXIT_CODE);
                }
            }
        }
    }
}
