//! `bruit agent`: one node, one process, until it is told to leave.

mod agent;
mod api;
mod cgroup;
mod control;
pub mod figure;
mod forward;
mod health;
pub mod kv;
mod kv_health;
mod log;
mod memory_limit;
mod metrics;
mod network_health;
mod outbox;
pub mod process;
mod reload;
mod ring;
mod seed_lookup;
pub mod settings;
mod signals;
pub mod socket_path;
mod standing_queries;
mod startup;
mod supervisor;
mod tags;

pub use api::{OPENAPI, refuse_undeclared_parameters, routes};

use agent::{Agent, Phase};
use anyhow::{Context, Result, anyhow};
use bruit::{CallError, CoreConfig, Membership, Node, StartError, Starting};
use bruit_http::{ConnectionLimit, FINISH, Listener, Server, connections};
use futures_util::future::join_all;
use sd_notify::NotifyState;
use settings::{AgentOptions, Loaded, PORT, Settings};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

const LOG: &str = "bruit::agent";
/// Settings that cannot be used (EX_CONFIG of sysexits.h).
pub const BAD_CONFIG: u8 = 78;
/// The errors of a data directory that starting again does not cure.
const UNUSABLE_PATH: [ErrorKind; 6] = [
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::NotFound,
    ErrorKind::NotADirectory,
    ErrorKind::AlreadyExists,
    ErrorKind::InvalidFilename,
];
/// What waits for the disk when the node stops is waited for so long.
const DISK: Duration = Duration::from_secs(2);
/// So many agents run on one machine without being told their ports, from [`PORT`] on.
const PORTS: u16 = 32;

/// Runs an agent to its end; with `colours` its log has some.
///
/// # Errors
/// The system gives no thread or runtime. All else is logged, and told by the exit code.
pub fn run(options: AgentOptions, colours: bool) -> Result<ExitCode> {
    let loaded = match settings::load(&options, None) {
        Ok(loaded) => loaded,
        Err(faults) => {
            eprintln!("{faults}");
            return Ok(ExitCode::from(BAD_CONFIG));
        }
    };
    let log = log::Log::start(&loaded.settings, colours).context("cannot start to log")?;
    let last = log.last_words();
    reload::tell(&loaded.doubts);
    let tags = match tags::Restored::read(&loaded.settings) {
        Ok(tags) => tags,
        Err(message) => return Ok(last.say(&anyhow!(message), BAD_CONFIG.into())),
    };
    // One thread: gossip is a few packets a second, and each further one has its stack and its share of the heap.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = run_on(&runtime, options, loaded, log, tags);
    // A name that is still being looked up is nobody's business any more.
    runtime.shutdown_background();
    supervisor::finish();
    Ok(done.unwrap_or_else(|error| {
        let is_permanent = match error.downcast_ref() {
            Some(StartError::DataLater { .. }) => true,
            // A full or failing disk may recover, so a service manager should retry.
            Some(StartError::Data { source, .. }) => UNUSABLE_PATH.contains(&source.kind()),
            _ => false,
        };
        last.say(&error, if is_permanent { BAD_CONFIG.into() } else { ExitCode::FAILURE })
    }))
}

/// The agent's listeners. They are bound before the node starts, so a failure is known before other members see it.
struct Listening {
    socket: PathBuf,
    http: Option<SocketAddr>,
    forward: Option<TcpListener>,
    servers: Vec<Server>,
    /// Gives the servers the agent's routes.
    routes: watch::Sender<Option<axum::Router>>,
}

fn run_on(runtime: &Runtime, options: AgentOptions, loaded: Loaded, log: log::Log, tags: tags::Restored) -> Result<ExitCode> {
    // First, so that a signal that arrives during the start is handled after it.
    let signals = runtime.block_on(async { signals::Signals::new() }).context("cannot listen for signals")?;
    let (node, mut listening) = runtime.block_on(open(&Settings { tags: tags.tags.clone(), ..loaded.settings.clone() }))?;
    let node = startup::load(runtime, node);
    runtime.block_on(async {
        let outcome = async { serve(node?.start().await?, &mut listening, signals, options, loaded, log, tags).await }.await;
        drop(listening.routes);
        join_all(listening.servers.into_iter().map(Server::stop)).await;
        forget(&listening.socket);
        outcome
    })
}

/// Binds all sockets, and begins to answer probes.
async fn open(settings: &Settings) -> Result<(Starting, Listening)> {
    let limit = ConnectionLimit::new(connections());
    let (http, forward) = (listen(&settings.http).await?, listen(&settings.forward).await?);
    let at = http.as_ref().map(TcpListener::local_addr).transpose()?;
    let node = bind(settings, forward.as_ref().map(TcpListener::local_addr).transpose()?).await?;
    let socket = socket_path::socket(&socket_path::folder(), node.name());
    let control = Listener::Unix(control::bind(&socket).await?, socket.clone());
    let (router, routes) = startup::router();
    let listeners = [Some(control), http.map(Listener::Tcp)].into_iter().flatten();
    let servers = listeners.map(|at| Server::start(at, Arc::clone(&limit), router.clone(), FINISH)).collect();
    Ok((node, Listening { socket, http: at, forward, servers, routes }))
}

async fn serve(
    node: Node,
    listening: &mut Listening,
    signals: signals::Signals,
    options: AgentOptions,
    loaded: Loaded,
    log: log::Log,
    tags: tags::Restored,
) -> Result<ExitCode> {
    // Before the first `await`, at which the node begins to deliver events.
    let events = node.events();
    offer(&node).await?;
    let tags = tags::AgentTags::new(node.clone(), &loaded.settings, tags).await;
    let agent = Arc::new(Agent::new(node, options, loaded, log, tags, listening.http, connections()));
    listening.routes.send_replace(Some(api::router(Arc::clone(&agent))));
    if let (Some(at), Some(forward), Some(upstream)) =
        (listening.forward.take(), agent.forward.clone(), agent.settings().upstream)
    {
        let router = forward::router(forward, upstream);
        let settings = agent.settings();
        let limit = ConnectionLimit::new(settings.forward_connections.min(bruit_http::raise_descriptors() / 3).max(1));
        listening.servers.push(Server::proxy(at, limit, router, settings.leave_within, settings.forward_timeout));
    }
    if let Some(damage) = agent.node.damage() {
        warn!(target: LOG, %damage, "what the data directory held is damaged");
    }
    info!(target: LOG, node = agent.node.name(), bound = %agent.node.local_addr(), control = %listening.socket.display(), "agent runs");
    agent.kept.set(&agent.node, &agent.loaded().settings.aggregate.keep);
    if let Some(configured) = agent.settings().ring {
        tokio::spawn(ring::log_role(agent.node.clone(), configured));
    }
    tokio::spawn(Arc::clone(&agent).keep_journal(events));
    tokio::spawn(kv_health::log_sync_state(agent.node.clone()));
    tokio::spawn(network_health::log_faults(Arc::clone(&agent)));
    tokio::spawn(tell_of_disk(Arc::clone(&agent)));
    tokio::spawn(log_damage(Arc::clone(&agent)));
    tokio::spawn(signals.obey(Arc::clone(&agent)));
    supervisor::tell(&[NotifyState::Ready]);
    tokio::spawn(supervisor::keep(Arc::clone(&agent)));
    let left = until_gone(&agent).await;
    agent.phase.send_replace(Phase::Gone);
    left.map(|()| ExitCode::SUCCESS)
}

async fn listen(at: &Option<String>) -> Result<Option<TcpListener>> {
    let Some(at) = at else { return Ok(None) };
    Ok(Some(TcpListener::bind(at).await.with_context(|| format!("cannot serve HTTP at {at}"))?))
}

/// The agent's whole life; an error if it ends otherwise than asked.
async fn until_gone(agent: &Agent) -> Result<()> {
    let mut phase = agent.phase.subscribe();
    let phase = *phase.wait_for(|phase| *phase != Phase::Running).await.context("nobody says what to do")?;
    match phase {
        Phase::NameTaken => {
            stop(agent).await;
            let name = agent.node.name();
            Err(anyhow!("another running node is called {name:?}: stop that one, or start this one with another --node"))
        }
        Phase::Lost => Err(anyhow!("the node has stopped by itself")),
        Phase::Running | Phase::Leaving | Phase::Gone => {
            info!(target: LOG, "leaving");
            supervisor::tell(&[NotifyState::Stopping]);
            let within = agent.loaded().settings.leave_within;
            let (start, asker) = (Instant::now(), agent.leave_asked_by.get().map_or("a signal", String::as_str));
            let handover = if agent.skips_handover.load(Ordering::Relaxed) { Ok(()) } else { agent.hand_over().await };
            if timeout(within.saturating_sub(start.elapsed()), agent.node.asked_by(asker).leave_now()).await.is_err() {
                warn!(target: LOG, ?within, "the goodbye was not acknowledged in time");
                stop(agent).await;
            }
            info!(target: LOG, "left");
            match (handover, agent.settings().data_dir) {
                (Err(CallError::NotHandedOver { timeout }), dir) => {
                    let effect = match dir {
                        Some(dir) => format!("keep {} and start this agent again to replicate it", dir.display()),
                        None => "writes that only this agent had are lost".into(),
                    };
                    Err(anyhow!("no other replica confirmed this agent's key-value data within {timeout:?}: {effect}"))
                }
                _ => Ok(()),
            }
        }
    }
}

/// Stops the node; a disk that does not answer is not waited for.
async fn stop(agent: &Agent) {
    if timeout(DISK, agent.node.stop()).await.is_err() {
        warn!(target: LOG, "the disk does not answer: what was not written is lost");
    }
}

/// Says when the data directory takes nothing, and when it does again.
async fn tell_of_disk(agent: Arc<Agent>) {
    let node = agent.node.handle();
    while let Ok(storage) = node.storage_turns(true).await {
        let why = storage.failing.unwrap_or_default();
        warn!(target: LOG, why, "the data directory cannot be written: after a restart this node will not know what happens now");
        let Ok(storage) = node.storage_turns(false).await else { return };
        info!(target: LOG, lost = storage.lost, "the data directory can be written again");
    }
}

/// Logs the damage that compaction finds.
async fn log_damage(agent: Arc<Agent>) {
    while let Ok(damage) = agent.node.handle().next_damage().await {
        warn!(target: LOG, %damage, "compaction found damaged records in the data directory; check the disk");
    }
}

fn forget(socket: &std::path::Path) {
    if let Err(error) = std::fs::remove_file(socket) {
        warn!(target: LOG, %error, socket = %socket.display(), "cannot remove the control socket");
    }
}

/// Binds the node to the configured address, or to the first free port.
async fn bind(settings: &Settings, serves: Option<SocketAddr>) -> Result<Starting> {
    let host = hostname();
    let at = match &settings.bind {
        Some((at, Some(port))) => return Ok(begin(settings, format!("{at}:{port}"), &host, serves).await?),
        Some((at, None)) => at,
        None => "127.0.0.1",
    };
    for port in PORT..PORT + PORTS {
        // The first agent of a machine has the machine's name, the others say which they are.
        let name = if port == PORT { host.clone() } else { format!("{host}-{port}") };
        match begin(settings, format!("{at}:{port}"), &name, serves).await {
            Err(StartError::InUse { .. }) => {}
            started => return Ok(started?),
        }
    }
    Err(anyhow!("the ports from {PORT} to {} of {at} are all in use: say which to take with --bind", PORT + PORTS - 1))
}

async fn begin(settings: &Settings, bind: String, name: &str, serves: Option<SocketAddr>) -> Result<Starting, StartError> {
    let mut node = Node::bind(bind)
        .name(settings.node.as_deref().unwrap_or(name))
        .label(&settings.label)
        .config(CoreConfig {
            spread: settings.events.way.spread(settings.profile, settings.events.rumor_every),
            ..CoreConfig::of(settings.profile)
        })
        .membership(settings.membership)
        .aggregate(settings.aggregate.config(settings.profile))
        .seeds(&settings.join);
    if let Some(standing) = settings.ring {
        node = node.ring(bruit::ring::Config { serves, on_crash: settings.ring_crash, ..Default::default() });
        node = node.ring_standing(standing);
    }
    if settings.membership != Membership::Partial {
        node = node.state(settings.state.clone()).kv(settings.kv.clone());
    }
    if let Some(limit) = &settings.memory_limit {
        node = node.memory_limit(limit.bytes);
    }
    // Where nothing is said the node itself judges by where it is bound: a name may lead elsewhere by now.
    if let Some(encrypt) = settings.encrypt {
        node = node.encrypt(encrypt);
    }
    if let Some(keys) = &settings.keys {
        node = node.keys(keys.clone());
    }
    if let Some(group) = settings.multicast {
        node = node.multicast(group);
    }
    if let Some(dir) = &settings.data_dir {
        node = node.data_dir(dir);
    }
    for at in &settings.advertise {
        node = node.advertise(*at);
    }
    for (key, value) in &settings.tags {
        node = node.tag(key, value);
    }
    node.open().await
}

/// Offers the built-in gauges that the system can provide, which is none outside Linux.
async fn offer(node: &Node) -> Result<()> {
    if process::load().is_ok() {
        node.aggregate().offer("load1", || process::load().unwrap_or(f64::NAN)).await?;
    }
    let memory = cgroup::MemoryScope::detect();
    if memory.used().is_ok() {
        node.aggregate().offer("memory_used", move || memory.used().unwrap_or(f64::NAN)).await?;
    }
    Ok(())
}

/// What this machine calls itself.
fn hostname() -> String {
    let read = std::fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| std::fs::read_to_string("/etc/hostname"));
    let name = read.ok().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    name.or_else(|| std::env::var("HOSTNAME").ok()).unwrap_or_else(|| "node".into())
}
