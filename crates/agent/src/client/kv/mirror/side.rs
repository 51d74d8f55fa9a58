//! One cluster: its agents, and the stream of changes from the one in use.

use super::cursor::Position;
use super::failover::{Failover, RETRY_INTERVAL};
use super::fault::{Cause, Fault};
use super::report::log;
use super::selection::Selection;
use super::state::{Shared, State};
use super::{Endless, legacy};
use crate::client::credentials::{CA_OPTIONS, Credentials, TOKEN_OPTIONS};
use crate::client::follow::Followed;
use crate::client::http::{Connection, EventStream, OUTCOME_UNKNOWN, STREAM_READ_TIMEOUT, decode};
use crate::client::{AGENT_STOPPED, AGENT_TOO_OLD, Failure, Request, find};
use crate::exit;
use bruit::stacks::kv::CopyOrigin;
use bruit_api::kv::{WatchEvent, WatchKind};
use bruit_api::mirror::Replica;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Requests have stopped failing if none has for this long. A silent one takes 40 s to fail.
const QUIET_TIME: Duration = Duration::from_secs(45);

/// Which end of the mirror a cluster is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Source,
    Destination,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Role::Source { "source" } else { "destination" })
    }
}

pub(super) enum Agent {
    Local(Followed),
    Remote { url: String, credentials: &'static Credentials },
}

impl Agent {
    /// Returns the agents at `urls`, or the `local` one if there are none.
    pub(super) fn all(
        urls: &[String],
        credentials: &'static Credentials,
        local: Option<&str>,
    ) -> Result<Vec<Agent>, Failure> {
        if urls.is_empty() {
            return Ok(vec![Agent::Local(Followed::new(local))]);
        }
        let remote = |url: &String| {
            find::check_url(url).map(|()| Agent::Remote { url: url.clone(), credentials })
        };
        urls.iter().map(remote).collect()
    }

    fn name(&self) -> &str {
        match self {
            Agent::Local(_) => "the local agent",
            Agent::Remote { url, .. } => url,
        }
    }

    async fn dial(&self) -> Result<Connection, Fault> {
        let socket = match self {
            Agent::Local(agent) => agent.socket().await?,
            Agent::Remote { url, credentials } => find::other_cluster(url, credentials).await?,
        };
        Ok(socket.into_connection().await?.with_timeout(STREAM_READ_TIMEOUT))
    }
}

/// An agent whose stream is open.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Link {
    agent: usize,
    /// The number of links that were lost before it. Their idle connections may be dead too.
    epoch: u64,
    pub(super) cluster: String,
    /// Whether it knows versions and origins, unlike [one of 0.8.0](legacy).
    pub(super) has_copies: bool,
}

impl Link {
    /// Returns the origin of the cluster's own entries.
    pub(super) fn origin(&self) -> CopyOrigin {
        CopyOrigin::of_cluster(u64::from_str_radix(&self.cluster, 16).unwrap_or(0))
    }
}

pub(super) struct Side<'a> {
    role: Role,
    agents: Vec<Agent>,
    selection: &'a Selection,
    shared: &'a Shared,
    failover: RefCell<Failover>,
    link: watch::Sender<Option<Link>>,
    epoch: Cell<u64>,
    /// The last failure that was logged, and when it last happened.
    logged: RefCell<Option<(String, Instant)>>,
}

impl<'a> Side<'a> {
    pub(super) fn new(
        role: Role,
        agents: Vec<Agent>,
        selection: &'a Selection,
        shared: &'a Shared,
    ) -> Side<'a> {
        let saved = shared.read(|state| state.position(role).agent.clone());
        let first = agents.iter().position(|agent| agent.name() == saved).unwrap_or(0);
        let failover = RefCell::new(Failover::new(agents.len(), first));
        let link = watch::Sender::new(None);
        let logged = RefCell::default();
        Side { role, agents, selection, shared, failover, link, epoch: Cell::new(0), logged }
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(self.agents[0], Agent::Local(_))
    }

    pub(super) fn name(&self, link: &Link) -> &str {
        self.agents[link.agent].name()
    }

    /// Waits until an agent can be used.
    pub(super) async fn link(&self) -> Link {
        let mut links = self.link.subscribe();
        let link = links.wait_for(Option::is_some).await.ok().and_then(|link| link.clone());
        link.expect("the side holds the sender")
    }

    /// Waits until `link` can no longer be used.
    pub(super) async fn lost(&self, link: &Link) {
        _ = self.link.subscribe().wait_for(|current| current.as_ref() != Some(link)).await;
    }

    pub(super) async fn dial(&self, link: &Link) -> Result<Connection, Fault> {
        self.agents[link.agent].dial().await
    }

    /// Keeps a stream open, and passes its events on.
    pub(super) async fn follow(&self) -> Endless {
        loop {
            let (link, stream) = match self.connect().await {
                Ok(connected) => connected,
                Err((failure, true)) => return Err(failure),
                Err((failure, false)) => {
                    self.drop_link();
                    self.log_failure(&failure);
                    let pause = self.failover.borrow_mut().on_outage();
                    sleep(pause).await;
                    continue;
                }
            };
            let opened = Instant::now();
            let ended = tokio::select! {
                ended = self.read(&link, stream) => ended,
                () = self.lost(&link) => Ok(()),
            };
            // A proxy may close a stream at any time. The next attempt to connect shows whether
            // that was all, and whether a fault is fatal.
            if let Err(fault) = ended
                && (fault.cause != Cause::Broken || opened.elapsed() < RETRY_INTERVAL)
            {
                self.drop_link();
                self.failover.borrow_mut().on_failure(fault.cause == Cause::Silent, Instant::now());
                self.log_failure(&self.blame(&link, fault).failure);
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Opens the stream of the first agent that can be used. A failure comes with whether that of
    /// every agent is fatal.
    async fn connect(&self) -> Result<(Link, EventStream), (Failure, bool)> {
        let mut faults = Vec::new();
        let order = self.failover.borrow().order();
        for agent in order {
            match self.open(agent).await {
                Ok((link, stream)) => {
                    self.publish(&link);
                    return Ok((link, stream));
                }
                Err(fault) => faults.push(self.explain(agent, fault)),
            }
        }
        let has_cursor = self.shared.read(State::has_cursor);
        let texts: Vec<_> = faults.iter().map(|fault| fault.failure.text.as_str()).collect();
        let failure = Failure::new(faults[0].failure.code, texts.join("; "));
        Err((failure, faults.iter().all(|fault| fault.is_fatal(has_cursor))))
    }

    async fn open(&self, index: usize) -> Result<(Link, EventStream), Fault> {
        let agent = &self.agents[index];
        let after = self.shared.read(|state| state.position(self.role).after.clone());
        let open = async |query: String| {
            let request = Request::get(format!("/v1/database/stream?replica=true&cut=0&{query}"));
            Ok::<_, Fault>(agent.dial().await?.into_stream(&request, after.as_deref()).await?)
        };
        // At the destination only edits matter, and not the echoes of copies.
        let own = self.role == Role::Destination;
        let mut stream = match open(format!("{}&own={own}", self.selection.query())).await {
            Err(fault) if legacy::is_unknown_query(&fault) => {
                open(legacy::query(self.selection)).await?
            }
            stream => stream?,
        };
        let WatchEvent { replica, place, .. } = self.next_event(&mut stream).await?;
        let Replica { cluster, copies, .. } = replica.ok_or_else(|| {
            Fault::new(Cause::Broken, exit::FAILED, "its stream does not name its cluster")
        })?;
        let start = Position {
            cluster: Some(cluster.clone()),
            agent: agent.name().into(),
            after: Some(place),
        };
        self.shared.update(|state, now| state.on_stream(self.role, start, now));
        Ok((Link { agent: index, epoch: self.epoch.get(), cluster, has_copies: copies }, stream))
    }

    fn drop_link(&self) {
        self.epoch.set(self.epoch.get() + 1);
        self.link.send_replace(None);
    }

    fn publish(&self, link: &Link) {
        self.failover.borrow_mut().on_connected(link.agent);
        let previous = self.link.send_replace(Some(link.clone()));
        if previous.as_ref() == Some(link) {
            return;
        }
        let subject = self.subject(link.agent);
        self.logged.take();
        if link.epoch > 0 || previous.is_some() {
            log(&format!("{subject}: connected"));
        }
        if !link.has_copies {
            legacy::warn(&subject);
        }
    }

    /// Passes events on until a gap, after which the stream ends.
    async fn read(&self, link: &Link, mut stream: EventStream) -> Result<(), Fault> {
        loop {
            let mut event = self.next_event(&mut stream).await?;
            if self.logged.borrow_mut().take_if(|(_, at)| at.elapsed() > QUIET_TIME).is_some() {
                log(&format!("{}: requests no longer fail", self.subject(link.agent)));
            }
            let is_gap = event.kind == WatchKind::Gap;
            event.key.take_if(|key| !self.selection.covers(key));
            self.shared.update(|state, now| state.on_event(self.role, event, now));
            if is_gap {
                return Ok(());
            }
        }
    }

    async fn next_event(&self, stream: &mut EventStream) -> Result<WatchEvent, Fault> {
        let ended = || Fault::new(Cause::Broken, exit::UNREACHABLE, AGENT_STOPPED);
        let event: WatchEvent = decode(&stream.next().await?.ok_or_else(ended)?)?;
        event.replica.as_ref().map_or(Ok(()), |replica| self.verify(replica))?;
        Ok(event)
    }

    /// Checks that an answer comes from a ready agent of the right cluster.
    pub(super) fn verify(&self, replica: &Replica) -> Result<(), Fault> {
        let expected = self.shared.read(|state| state.position(self.role).cluster.clone());
        let is_known = expected.as_ref() == Some(&replica.cluster);
        // Only the local agent may receive keys while it is cut off, because its host reads them.
        // An agent that is not ready may also still join the expected cluster.
        let may_be_unready = is_known && self.is_local() && self.role == Role::Destination;
        if !replica.ready && !may_be_unready {
            let text = "the agent is not ready: see `bruit health`";
            return Err(Fault::new(Cause::Unavailable, exit::FAILED, text));
        }
        let Some(expected) = expected.filter(|_| !is_known) else { return Ok(()) };
        let text = format!(
            "it belongs to the cluster {}, not {expected}. If that cluster was rebuilt or merged, \
             first copy back the keys that only the other side has, and then run once with --force",
            replica.cluster,
        );
        Err(Fault::new(Cause::WrongCluster, exit::CONFLICT, text))
    }

    /// Counts a failed request against its agent, unless it was refused, or the link is lost.
    pub(super) fn on_failed_request(&self, link: &Link, cause: Cause) {
        if cause != Cause::Refused
            && self.link.borrow().as_ref() == Some(link)
            && self.failover.borrow_mut().on_failure(cause == Cause::Silent, Instant::now())
        {
            self.drop_link();
        }
    }

    /// Names the agent of `link` in a fault.
    pub(super) fn blame(&self, link: &Link, fault: Fault) -> Fault {
        self.explain(link.agent, fault)
    }

    /// Names an agent in a fault, and words the client's text for a mirror.
    fn explain(&self, agent: usize, mut fault: Fault) -> Fault {
        let name = self.agents[agent].name();
        let text = &fault.failure.text;
        let mut text = text
            .strip_prefix(&format!("{name}: "))
            .unwrap_or(text)
            .replace(OUTCOME_UNKNOWN, "the connection is silent")
            .replace(AGENT_STOPPED, "its stream has ended");
        if !self.is_local() {
            text = text
                .replace(TOKEN_OPTIONS, "--remote-token-file")
                .replace(CA_OPTIONS, "--remote-ca-file")
                .replace(AGENT_TOO_OLD, "the agent is too old for this mirror: upgrade it");
        }
        fault.failure.text = format!("{}: {text}", self.subject(agent));
        fault
    }

    fn subject(&self, agent: usize) -> String {
        format!("the {}, {}", self.role, self.agents[agent].name())
    }

    /// Logs a failure, unless it is the same as the last one.
    pub(super) fn log_failure(&self, failure: &Failure) {
        let last = self.logged.replace(Some((failure.text.clone(), Instant::now())));
        if last.is_none_or(|(text, _)| text != failure.text) {
            log(&format!("{}; retrying", failure.text));
        }
    }
}
