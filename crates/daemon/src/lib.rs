//! The implementation of `bruit agent`: runs one node in a process until an API request or a signal makes it leave.

mod agent;
mod api;
mod cgroup;
mod control;
mod data_file;
mod features;
mod health;
mod log;
mod memory_limit;
mod metrics;
mod monitoring;
mod outbox;
pub mod process;
mod reload;
pub mod settings;
mod signals;
pub mod socket_path;
mod startup;
mod supervisor;

pub use api::{refuse_undeclared_parameters, routes};
pub use features::aggregate::function as aggregate_fn;
pub use features::kv::change as kv;
pub use metrics::{Exposition, escaped};

use agent::{Agent, Phase};
use anyhow::{Context, Result, anyhow};
use bruit::stacks::lifecycle::Departure;
use bruit::{Node, StartError, Starting, lifecycle};
use bruit_http::{ConnectionLimit, Listener, SHUTDOWN_GRACE_PERIOD, Server, connections};
use features::access::Http;
use features::dns::DnsServer;
use features::{FEATURES, encryption, service, tags};
use futures_util::future::join_all;
use monitoring::Monitoring;
use sd_notify::NotifyState;
use settings::{AgentOptions, Loaded, PORT, Settings};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

const LOG: &str = "bruit::agent";
/// The exit code for invalid settings (`EX_CONFIG` in sysexits.h).
pub const BAD_CONFIG: u8 = 78;
/// The data directory errors that a restart cannot fix.
const UNUSABLE_PATH: [ErrorKind; 6] = [
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::NotFound,
    ErrorKind::NotADirectory,
    ErrorKind::AlreadyExists,
    ErrorKind::InvalidFilename,
];
/// How long to wait for pending disk writes when the node stops.
const DISK_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of ports, starting at [`PORT`], that an agent tries if no port is configured.
const PORT_ATTEMPTS: u16 = 32;

/// Runs an agent until it exits. `colours` enables ANSI colours in the log.
///
/// # Errors
/// Fails if a thread or the runtime cannot be created. All other failures are logged and reported through the exit code.
pub fn run(options: AgentOptions, colours: bool) -> Result<ExitCode> {
    let loaded = match settings::load(&options, None) {
        Ok(loaded) => loaded,
        Err(faults) => {
            eprintln!("{faults}");
            return Ok(ExitCode::from(BAD_CONFIG));
        }
    };
    let log = log::Log::start(&loaded.settings, colours).context("cannot start the logger")?;
    let log_guard = log.flush_guard();
    reload::log_faults(&loaded.warnings);
    let restored = match Restored::read(&loaded.settings) {
        Ok(restored) => restored,
        Err(message) => return Ok(log_guard.fatal(&anyhow!(message), BAD_CONFIG.into())),
    };
    // A single thread is enough for a few gossip packets per second, and each extra thread costs a stack and a heap arena.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = run_on(&runtime, options, loaded, log, restored);
    // Do not wait for DNS lookups that are still in progress.
    runtime.shutdown_background();
    supervisor::finish();
    Ok(done.unwrap_or_else(|error| {
        let is_permanent = match error.downcast_ref() {
            Some(StartError::DataLater { .. }) => true,
            // A full or failing disk may recover, so a service manager should retry.
            Some(StartError::Data { source, .. }) => UNUSABLE_PATH.contains(&source.kind()),
            _ => error.downcast_ref().is_some_and(service::RestoreError::is_permanent),
        };
        log_guard.fatal(&error, if is_permanent { BAD_CONFIG.into() } else { ExitCode::FAILURE })
    }))
}

/// What commands have changed and saved in the data directory. It overrides the settings.
struct Restored {
    tags: tags::Restored,
    keys: encryption::Restored,
}

impl Restored {
    fn read(settings: &Settings) -> Result<Restored, String> {
        Ok(Restored { tags: tags::Restored::read(settings)?, keys: encryption::Restored::read(settings)? })
    }

    /// Returns the settings with which the node starts.
    fn apply(&self, settings: &Settings) -> Settings {
        Settings { tags: self.tags.tags.clone(), keys: self.keys.ring(settings), ..settings.clone() }
    }
}

/// The agent's listeners. They are bound before the node starts, so a failure is known before other members see it.
struct Listening {
    socket: PathBuf,
    http: Http,
    forward: Option<TcpListener>,
    monitoring: Option<Monitoring>,
    servers: Vec<Server>,
    dns: Option<Arc<DnsServer>>,
    /// Passes the API routes to the servers once the agent has started.
    routes: watch::Sender<Option<axum::Router>>,
}

fn run_on(runtime: &Runtime, options: AgentOptions, loaded: Loaded, log: log::Log, restored: Restored) -> Result<ExitCode> {
    // Install the handlers first, so that a signal that arrives during startup is handled afterwards.
    let signals = runtime.block_on(async { signals::Signals::new() }).context("cannot listen for signals")?;
    let (node, mut listening, services) = runtime.block_on(open(restored.apply(&loaded.settings)))?;
    let (node, restored) = (startup::load(runtime, node), (restored, services));
    runtime.block_on(async {
        let outcome =
            async { serve(node?.start_now().await?, &mut listening, signals, options, loaded, log, restored).await }.await;
        drop(listening.routes);
        let monitoring = join_all(listening.monitoring.map(Monitoring::stop));
        tokio::join!(join_all(listening.servers.into_iter().map(Server::stop)), monitoring);
        remove_socket(&listening.socket);
        outcome
    })
}

/// Binds all sockets, runs the first checks of the services, and starts responding to health probes.
async fn open(mut settings: Settings) -> Result<(Starting, Listening, service::Restored)> {
    let limit = ConnectionLimit::new(connections());
    let (http, forward) = (listen(&settings.http).await?, listen(&settings.ring.forward).await?);
    let metrics = listen(&settings.metrics).await?;
    let dns = DnsServer::start(&settings.dns)?;
    let at = http.as_ref().map(TcpListener::local_addr).transpose()?;
    let serves = forward.as_ref().map(TcpListener::local_addr).transpose()?;
    let services = service::Restored::start(&settings, at.into_iter().chain(serves).collect()).await?;
    settings.services.initial = services.services();
    let node = bind(&settings, serves).await?;
    let state = Http::new(at, &settings);
    let socket = socket_path::socket(&socket_path::folder(), node.name());
    let control = Listener::Unix(control::bind(&socket).await?, socket.clone());
    let (router, routes) = startup::router(&state.access);
    let listeners = [Some(control), http.map(|socket| state.listener(socket))].into_iter().flatten();
    let servers = listeners.map(|at| Server::start(at, Arc::clone(&limit), router.clone(), SHUTDOWN_GRACE_PERIOD)).collect();
    Ok((
        node,
        Listening { socket, http: state, forward, monitoring: metrics.map(Monitoring::start), servers, dns, routes },
        services,
    ))
}

async fn serve(
    node: Node,
    listening: &mut Listening,
    signals: signals::Signals,
    options: AgentOptions,
    loaded: Loaded,
    log: log::Log,
    (restored, services): (Restored, service::Restored),
) -> Result<ExitCode> {
    // Subscribe before the first `await`, at which the node starts delivering events.
    let events = bruit_observer::Observer::source(&node);
    for feature in FEATURES {
        (feature.prepare)(&node).await?;
    }
    let tags = tags::AgentTags::new(node.clone(), &loaded.settings, restored.tags).await;
    let keys = encryption::AgentKeys::start(node.clone(), &loaded.settings, restored.keys).await?;
    let services = service::Registry::start(&node, loaded.settings.data_dir.as_deref(), services).await;
    let agent = Arc::new(Agent::new(node, options, loaded, log, (tags, keys), services, listening.http.clone()));
    listening.routes.send_replace(Some(api::router(Arc::clone(&agent))));
    listening.monitoring.iter().for_each(|monitoring| monitoring.attach(&agent));
    listening.dns.iter().for_each(|dns| dns.attach(&agent));
    if let (Some(listener), Some(forwarder)) = (listening.forward.take(), &agent.forwarder) {
        listening.servers.push(forwarder.serve(listener, &agent.loaded().settings));
    }
    if let Some(damage) = agent.node.damage() {
        warn!(target: LOG, %damage, "the data directory contains damaged data");
    }
    info!(target: LOG, node = agent.node.name(), bound = %agent.node.local_addr(), control = %listening.socket.display(), "agent started");
    tokio::spawn(Arc::clone(&agent).record_events(events));
    FEATURES.iter().for_each(|feature| (feature.spawn)(&agent));
    tokio::spawn(signals.handle(Arc::clone(&agent)));
    supervisor::notify(&[NotifyState::Ready]);
    tokio::spawn(supervisor::report_status(Arc::clone(&agent)));
    let left = run_until_exit(&agent).await;
    agent.phase.send_replace(Phase::Gone);
    left.map(|()| ExitCode::SUCCESS)
}

async fn listen(at: &Option<String>) -> Result<Option<TcpListener>> {
    let Some(at) = at else { return Ok(None) };
    Ok(Some(TcpListener::bind(at).await.with_context(|| format!("cannot serve HTTP at {at}"))?))
}

/// Waits until the agent must exit, then shuts the node down. Fails if the exit was not requested or the handover failed.
async fn run_until_exit(agent: &Agent) -> Result<()> {
    let mut phase = agent.phase.subscribe();
    let phase =
        *phase.wait_for(|phase| *phase != Phase::Running).await.context("the agent's lifecycle channel closed unexpectedly")?;
    match phase {
        Phase::NameTaken => {
            stop(agent).await;
            let name = agent.node.name();
            Err(anyhow!(
                "the name {name:?} is in use by another running node: stop that node, or choose another name with --node"
            ))
        }
        Phase::Lost => Err(anyhow!("the node stopped unexpectedly")),
        Phase::Running | Phase::Leaving | Phase::Gone => leave(agent).await,
    }
}

const LEAVE_UNCONFIRMED: &str =
    "no member has acknowledged the leave; if they list this agent as dead, remove it there with `bruit force-leave`";

/// Leaves the cluster within `leave_within`, and stops the node. A leave that the API has started is past its handover.
async fn leave(agent: &Agent) -> Result<()> {
    info!(target: LOG, "leaving");
    supervisor::notify(&[NotifyState::Stopping]);
    let within = agent.loaded().settings.leave_within;
    let handover = agent.handover_timeout();
    let steps = async {
        _ = agent.depart(Departure { handover: Some(handover), stays_on_failure: false, requester: "a signal".into() }).await;
        _ = agent.node.wait_for_lifecycle(|status| status.phase == lifecycle::Phase::Left).await;
        agent.node.stop().await;
    };
    if timeout(within, steps).await.is_err() {
        warn!(target: LOG, ?within, "the graceful leave was not acknowledged in time");
        stop(agent).await;
    }
    info!(target: LOG, "left");
    let status = agent.node.lifecycle();
    if status.leave_unconfirmed {
        warn!(target: LOG, "{LEAVE_UNCONFIRMED}");
    }
    if !status.handover_failed && status.phase != lifecycle::Phase::HandingOver {
        return Ok(());
    }
    let effect = match agent.settings().data_dir {
        Some(dir) => format!("keep {} and start this agent again to replicate it", dir.display()),
        None => "writes that only this agent had are lost".into(),
    };
    Err(anyhow!("no other replica confirmed this agent's key-value data within {handover:?}: {effect}"))
}

/// Stops the node, waiting at most [`DISK_FLUSH_TIMEOUT`] for pending disk writes.
async fn stop(agent: &Agent) {
    if timeout(DISK_FLUSH_TIMEOUT, agent.node.stop()).await.is_err() {
        warn!(target: LOG, "timed out waiting for the disk: unwritten data is lost");
    }
}

fn remove_socket(socket: &std::path::Path) {
    if let Err(error) = std::fs::remove_file(socket) {
        warn!(target: LOG, %error, socket = %socket.display(), "cannot remove the control socket");
    }
}

/// Binds the node to the configured address, or to the first free port.
async fn bind(settings: &Settings, serves: Option<SocketAddr>) -> Result<Starting> {
    let host = hostname();
    let at = match &settings.bind {
        Some((at, Some(port))) => return Ok(open_node(settings, format!("{at}:{port}"), &host, serves).await?),
        Some((at, None)) => at,
        None => "127.0.0.1",
    };
    for port in PORT..PORT + PORT_ATTEMPTS {
        // The first agent on a machine uses the host name. Later ones append their port to keep the name unique.
        let name = if port == PORT { host.clone() } else { format!("{host}-{port}") };
        match open_node(settings, format!("{at}:{port}"), &name, serves).await {
            Err(StartError::InUse { .. }) => {}
            started => return Ok(started?),
        }
    }
    Err(anyhow!("ports {PORT} to {} on {at} are all in use: specify a port with --bind", PORT + PORT_ATTEMPTS - 1))
}

async fn open_node(settings: &Settings, bind: String, name: &str, serves: Option<SocketAddr>) -> Result<Starting, StartError> {
    let node = Node::bind(bind).name(settings.node.as_deref().unwrap_or(name)).label(&settings.label);
    FEATURES.iter().fold(node, |node, feature| (feature.configure)(node, settings, serves)).open().await
}

/// Returns the machine's host name.
fn hostname() -> String {
    let read = std::fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| std::fs::read_to_string("/etc/hostname"));
    let name = read.ok().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    name.or_else(|| std::env::var("HOSTNAME").ok()).unwrap_or_else(|| "node".into())
}
