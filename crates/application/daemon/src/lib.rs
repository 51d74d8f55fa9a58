//! The implementation of `bruit agent`: runs one node in a process until an API request or a signal
//! makes it leave.

mod agent;
mod api;
mod cgroup;
mod contact;
mod control;
mod data_file;
mod features;
mod health;
mod launch;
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
mod type_map;

pub use api::{refuse_undeclared_parameters, routes};
pub use features::exports::*;
pub use metrics::{Exposition, escaped};

use agent::{Agent, Phase};
use anyhow::{Context, Result, anyhow};
use bruit::lifecycle::Obstacle;
use bruit::stacks::lifecycle::Departure;
use bruit::{Node, StartError, Starting, lifecycle};
use bruit_http::{ConnectionLimit, HeaderCase, Listener, Server, connections};
use features::{FEATURES, Prepared, State};
use futures_util::future::join_all;
use launch::{Api, Launch, Permanent, bind_http};
use monitoring::Monitoring;
use sd_notify::NotifyState;
use settings::{AgentOptions, Fault, Faults, Loaded, PORT};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

const LOG: &str = "bruit::agent";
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

/// Why an agent has ended.
#[derive(Clone, Copy, Debug)]
pub enum Exit {
    /// It was asked to stop.
    Stopped,
    /// It has failed, and a restart may help.
    Failed,
    /// Its settings or files are unusable, which a restart cannot fix.
    BadConfig,
}

/// Runs an agent until it exits. `colours` enables ANSI colours in the log.
///
/// # Errors
/// Fails if a thread or the runtime cannot be created. All other failures are logged and reported
/// as an [`Exit`].
pub fn run(options: AgentOptions, colours: bool) -> Result<Exit> {
    let loaded = match settings::load(&options, None) {
        Ok(loaded) => loaded,
        Err(faults) => {
            eprintln!("{faults}");
            return Ok(Exit::BadConfig);
        }
    };
    let log = log::Log::start(&loaded.settings, colours).context("cannot start the logger")?;
    let log_guard = log.flush_guard();
    reload::log_faults(&loaded.warnings);
    let launch = match restore(&loaded) {
        Ok(launch) => launch,
        Err(message) => return Ok(log_guard.fatal(&anyhow!(message), Exit::BadConfig)),
    };
    // A single thread is enough for a few gossip packets per second, and each extra thread costs a
    // stack and a heap arena.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = run_on(&runtime, options, loaded, log, launch);
    // Do not wait for DNS lookups that are still in progress.
    runtime.shutdown_background();
    supervisor::finish();
    Ok(done.unwrap_or_else(|error| {
        let is_permanent = match error.downcast_ref() {
            Some(StartError::DataLater { .. } | StartError::NetworkNotBound { .. }) => true,
            // A full or failing disk may recover, so a service manager should retry.
            Some(StartError::Data { source, .. }) => UNUSABLE_PATH.contains(&source.kind()),
            _ => error.is::<Permanent>(),
        };
        log_guard.fatal(&error, if is_permanent { Exit::BadConfig } else { Exit::Failed })
    }))
}

/// Checks that an agent could start from its data directory, without changing it. This blocks. A
/// directory that this user cannot write to is skipped, because [`Loaded::local_obstacles`] reports
/// it.
///
/// # Errors
/// Returns a fault for the first file that would stop the agent.
pub fn check_data_dir(loaded: &Loaded) -> Result<(), Faults> {
    if !loaded.settings.data_dir.as_deref().is_some_and(socket_path::is_writable) {
        return Ok(());
    }
    let checked = restore(loaded)
        .and_then(|_| FEATURES.iter().try_for_each(|feature| feature.check_data(&loaded.settings)));
    checked.map_err(|message| {
        let mut faults = Faults::default();
        faults
            .add(Fault { help: None, ..settings::fault(&loaded.values, "data_dir", message, "") });
        faults
    })
}

/// Begins the start with what commands have changed and saved in the data directory.
fn restore(loaded: &Loaded) -> Result<Launch, String> {
    let mut launch = Launch { settings: loaded.settings.clone(), ..Launch::default() };
    for feature in FEATURES {
        feature.restore(&mut launch)?;
    }
    Ok(launch)
}

/// The agent's listeners. They are bound before the node starts, so a failure is known before other
/// members see it.
struct Listening {
    launch: Launch,
    socket: PathBuf,
    monitoring: Option<Monitoring>,
    /// Passes the API routes to the servers once the agent has started.
    routes: watch::Sender<Option<axum::Router>>,
}

fn run_on(
    runtime: &Runtime,
    options: AgentOptions,
    loaded: Loaded,
    log: log::Log,
    launch: Launch,
) -> Result<Exit> {
    // Install the handlers first, so that a signal that arrives during startup is handled
    // afterwards.
    let mut signals =
        runtime.block_on(async { signals::Signals::new() }).context("cannot listen for signals")?;
    let (node, prepared, mut listening) = runtime.block_on(open(launch))?;
    let has_address = runtime.block_on(async {
        tokio::select! {
            biased;
            () = startup::await_address(&node, &listening) => true,
            () = signals.termination() => false,
        }
    });
    if !has_address {
        return Ok(Exit::Stopped);
    }
    let node = startup::load(runtime, node);
    runtime.block_on(async {
        let outcome =
            async { serve(node?, prepared, &mut listening, signals, options, loaded, log).await }
                .await;
        drop(listening.routes);
        let monitoring = join_all(listening.monitoring.map(Monitoring::stop));
        tokio::join!(join_all(listening.launch.servers.into_iter().map(Server::stop)), monitoring);
        drop(listening.launch.socket_files);
        outcome
    })
}

/// Binds all sockets, prepares the features, and starts responding to health probes.
async fn open(mut launch: Launch) -> Result<(Starting, Prepared, Listening)> {
    let limit = ConnectionLimit::new(connections());
    let http = launch.listen(launch.settings.http.clone()).await?;
    launch.http.address = http.as_ref().map(TcpListener::local_addr).transpose()?;
    let metrics = bind_http(&launch.settings.metrics).await?;
    for feature in FEATURES {
        feature.listen(&mut launch).await?;
    }
    let prepared = Prepared::new(&launch).await?;
    for feature in FEATURES {
        feature.prepare(&launch);
    }
    let node = bind(&launch, &prepared).await?;
    let socket = socket_path::socket(&socket_path::folder(), node.name());
    let (control, file) = control::bind(&socket, &control::CONTROL_SOCKET).await?;
    launch.socket_files.push(file);
    launch.api_listeners.push(Listener::Unix(control, socket.clone()));
    launch.api_listeners.extend(http.map(|socket| launch.http.listener(socket)));
    let (router, routes) = startup::router(&launch.http.access);
    let own = launch.api_listeners.drain(..).map(|listener| Api {
        listener,
        limit: Arc::clone(&limit),
        router: router.clone(),
        header_case: HeaderCase::Lower,
    });
    for Api { listener, limit, router, header_case } in own.chain(launch.other_apis.drain(..)) {
        launch.servers.push(Server::start_with_case(
            listener,
            limit,
            router,
            Some(launch.http.budget.clone()),
            header_case,
        ));
    }
    let monitoring = metrics.map(Monitoring::start);
    Ok((node, prepared, Listening { launch, socket, monitoring, routes }))
}

async fn serve(
    node: Starting,
    prepared: Prepared,
    listening: &mut Listening,
    signals: signals::Signals,
    options: AgentOptions,
    loaded: Loaded,
    log: log::Log,
) -> Result<Exit> {
    let subscribe = |node: &Node| {
        for feature in FEATURES {
            feature.subscribe(&listening.launch, node);
        }
        node.events()
    };
    let (node, events) = node.start_now_with(subscribe).await?;
    let state = match State::start(&mut listening.launch, prepared, &node).await {
        Ok(state) => state,
        Err(error) => return Err(name_conflict(&node).await.unwrap_or(error)),
    };
    let http = listening.launch.http.clone();
    let agent = Arc::new(Agent::new(node, options, loaded, log, http, state));
    // This copy would keep encryption keys in memory after a reload has replaced them.
    drop(std::mem::take(&mut listening.launch.settings));
    listening.routes.send_replace(Some(api::router(Arc::clone(&agent))));
    for monitoring in listening.monitoring.iter() {
        monitoring.attach(&agent);
    }
    if let Some(damage) = agent.node.damage() {
        warn!(target: LOG, %damage, "the data directory contains damaged data");
    }
    info!(
        target: LOG,
        node = agent.node.name(),
        bound = %agent.node.local_addr(),
        control = %listening.socket.display(),
        "agent started"
    );
    tokio::spawn(Arc::clone(&agent).record_events(events));
    for feature in FEATURES {
        feature.spawn(&agent);
    }
    tokio::spawn(signals.handle(Arc::clone(&agent)));
    supervisor::notify(&[NotifyState::Ready]);
    tokio::spawn(supervisor::report_status(Arc::clone(&agent)));
    let left = run_until_exit(&agent).await;
    agent.phase.send_replace(Phase::Gone);
    left.map(|()| Exit::Stopped)
}

/// Waits until the agent must exit, then shuts the node down. Fails if the exit was not requested
/// or the handover failed.
async fn run_until_exit(agent: &Agent) -> Result<()> {
    let mut phase = agent.phase.subscribe();
    let phase = *phase
        .wait_for(|phase| *phase != Phase::Running)
        .await
        .context("the agent's lifecycle channel closed unexpectedly")?;
    match phase {
        Phase::Lost => {
            stop(agent).await;
            Err(name_conflict(&agent.node)
                .await
                .unwrap_or(anyhow!("the node stopped unexpectedly")))
        }
        Phase::Running | Phase::Leaving | Phase::Gone => leave(agent).await,
    }
}

/// Returns the error of a node that has stopped because its name is taken.
async fn name_conflict(node: &bruit::Node) -> Option<anyhow::Error> {
    let Ok(Some(Obstacle::NameTaken { by: None })) = node.obstacle().await else { return None };
    Some(anyhow!(
        "the name {:?} is in use by another running node, which keeps it: give this agent another \
         name with --node; `bruit members` on any member shows the owner's address",
        node.name()
    ))
}

const LEAVE_UNCONFIRMED: &str = "no member has acknowledged the leave; if they list this agent as \
                                 dead, remove it there with `bruit force-leave`";

/// Leaves the cluster within `leave_within`, and stops the node. A leave that the API has started
/// is past its handover.
async fn leave(agent: &Agent) -> Result<()> {
    info!(target: LOG, "leaving");
    supervisor::notify(&[NotifyState::Stopping]);
    let within = agent.loaded().settings.leave_within;
    let handover = agent.handover_timeout();
    let mut misses_members = false;
    let steps = async {
        _ = agent
            .depart(Departure {
                handover: Some(handover),
                stays_on_failure: false,
                requester: "a signal".into(),
            })
            .await;
        misses_members = agent.node.missing_members().await.is_ok_and(|all| !all.is_empty());
        _ = agent.node.wait_for_lifecycle(|status| status.phase == lifecycle::Phase::Left).await;
        finish_and_stop(agent).await;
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
    if status.events_unconfirmed {
        let remedy = match agent.settings().data_dir {
            Some(dir) => format!("keep {} and start this agent again to send it", dir.display()),
            None => "if `bruit event ls` on a member does not list it, send it again there".into(),
        };
        let error = anyhow!(
            "no other node confirmed an event of this agent within {handover:?}, so it may be \
             lost: {remedy}"
        );
        if !status.data_unconfirmed {
            return Err(error);
        }
        warn!(target: LOG, "{error}");
    }
    if !status.data_unconfirmed && status.phase != lifecycle::Phase::HandingOver {
        return Ok(());
    }
    let effect = match agent.settings().data_dir {
        Some(dir) => format!("keep {} and start this agent again to replicate it", dir.display()),
        None => "writes that only this agent had are lost".into(),
    };
    let hint = if misses_members {
        "; a dead member may lack the data (see `bruit members --missing`)"
    } else {
        ""
    };
    Err(anyhow!(
        "no other replica confirmed this agent's key-value data within {handover:?}: {effect}{hint}"
    ))
}

/// Stops the node, waiting at most [`DISK_FLUSH_TIMEOUT`] for pending disk writes.
async fn stop(agent: &Agent) {
    if timeout(DISK_FLUSH_TIMEOUT, finish_and_stop(agent)).await.is_err() {
        warn!(target: LOG, "timed out waiting for the disk: unwritten data is lost");
    }
}

async fn finish_and_stop(agent: &Agent) {
    for feature in FEATURES {
        _ = feature.finish(agent).await;
    }
    agent.node.stop().await;
}

/// Binds the node to the configured address, or to the first free port.
async fn bind(launch: &Launch, prepared: &Prepared) -> Result<Starting> {
    let host = hostname();
    let open_node = |address: String, name: &str| {
        let name = launch.settings.node.as_deref().unwrap_or(name);
        let node = Node::bind(address).name(name).label(&launch.settings.label);
        FEATURES.iter().fold(node, |node, feature| feature.configure(node, launch, prepared)).open()
    };
    let at = match &launch.settings.bind {
        Some((at, Some(port))) => {
            return Ok(open_node(format!("{at}:{port}"), &host).await?);
        }
        Some((at, None)) => at,
        None => "127.0.0.1",
    };
    for port in PORT..PORT + PORT_ATTEMPTS {
        // The first agent on a machine uses the host name. Later ones append their port to keep the
        // name unique.
        let name = if port == PORT { host.clone() } else { format!("{host}-{port}") };
        match open_node(format!("{at}:{port}"), &name).await {
            Err(StartError::InUse { .. }) => {}
            started => return Ok(started?),
        }
    }
    Err(anyhow!(
        "ports {PORT} to {} on {at} are all in use: specify a port with --bind",
        PORT + PORT_ATTEMPTS - 1
    ))
}

/// Returns the machine's host name.
fn hostname() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().trim().to_owned();
    if name.is_empty() { "node".into() } else { name }
}
