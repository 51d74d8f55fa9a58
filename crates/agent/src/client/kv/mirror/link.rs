//! The connections to one agent: a stream of its changes, and a connection for requests.
//!
//! Every answer states the agent's cluster and readiness, and is used only if they are as expected.
//! A write cannot reach another cluster, because its connection is never reopened.

use super::SKIPPED_PREFIX;
use super::cursor::Position;
use crate::client::credentials::{CA_OPTIONS, Credentials, TOKEN_OPTIONS};
use crate::client::follow::Followed;
use crate::client::http::{
    Connection, EventStream, STREAM_READ_TIMEOUT, Socket, decode, escape, with_timeout,
};
use crate::client::{AGENT_STOPPED, AGENT_TOO_OLD, Failure, Request, error_response, find};
use crate::exit;
use bruit::kv::MAX_CHANGES;
use bruit_api::kv::{Batch, Change, WatchEvent, WatchKind, Written};
use bruit_api::mirror::{Digests, Found, KeyState, Lookup, Replica};
use bruit_daemon::BAD_CONFIG;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The source's stream carries values of up to this many bytes. A larger one is looked up.
const MAX_STREAMED_VALUE: usize = 1024;
/// The number of events that are read ahead: four batches, or 30 MB if JSON escapes every byte.
const MAX_QUEUED_EVENTS: usize = 4 * MAX_CHANGES;
/// The total length of the keys in a lookup. Even escaped, they fit a request of 64 KiB.
const MAX_LOOKUP_BYTES: usize = 28 << 10;
/// A link has stayed up after this time, which exceeds the timeouts of a stream and of a request.
const PROBATION: Duration = Duration::from_secs(80);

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

/// One cluster, and the ways to reach it.
pub(super) struct Side {
    role: Role,
    agents: Vec<Agent>,
    /// The index of the agent of the last link.
    current: Option<usize>,
    failures: Arc<Failures>,
}

/// The numbers of links that have failed since one has stayed up.
#[derive(Default)]
struct Failures {
    total: AtomicU32,
    of_current_agent: AtomicU32,
}

enum Agent {
    Local(Followed),
    Remote { url: String, credentials: &'static Credentials },
}

/// An event of a stream, and when it arrived.
pub(super) struct Received {
    pub(super) event: WatchEvent,
    pub(super) at: Instant,
}

pub(super) struct Link {
    /// The agent and its cluster, and where its stream begins.
    pub(super) start: Position,
    end: Endpoint,
    prefix: String,
    connection: Connection,
    events: mpsc::Receiver<Result<Received, Failure>>,
    /// The events that have been taken from the channel while waiting.
    arrived: Vec<Result<Received, Failure>>,
    opened: Instant,
    failures: Arc<Failures>,
    /// The task that reads the stream, which is aborted with the link.
    _reader: JoinSet<()>,
}

/// An agent, and what is expected of it.
#[derive(Clone)]
struct Endpoint {
    role: Role,
    is_local: bool,
    /// The agent's URL, or a description of the local one.
    name: String,
    cluster: Option<String>,
    /// Only the local agent may receive keys while it is cut off, because its host reads them.
    must_be_ready: bool,
}

impl Side {
    pub(super) fn local(role: Role, agent: Option<&str>) -> Side {
        let agents = vec![Agent::Local(Followed::new(agent))];
        Side { role, agents, current: None, failures: Arc::default() }
    }

    pub(super) fn remote(role: Role, urls: &[String], credentials: &'static Credentials) -> Side {
        let agents = urls.iter().map(|url| Agent::Remote { url: url.clone(), credentials });
        Side { role, agents: agents.collect(), current: None, failures: Arc::default() }
    }

    pub(super) fn failures(&self) -> u32 {
        self.failures.total.load(Ordering::Relaxed)
    }

    /// Connects to the first agent that can be used. The failure is permanent only if that of every
    /// agent is.
    pub(super) async fn connect(&mut self, prefix: &str, from: &Position) -> Result<Link, Failure> {
        // Only the last agent can resume its stream, but it may also be the one that keeps failing.
        let saved = || self.agents.iter().position(|agent| agent.name() == from.agent);
        let keeps_failing = self.failures.of_current_agent.load(Ordering::Relaxed) > 1;
        let first = self.current.or_else(saved).unwrap_or(0) + usize::from(keeps_failing);
        let mut failures = Vec::new();
        let agents = self.agents.iter().enumerate().cycle();
        for (index, agent) in agents.skip(first).take(self.agents.len()) {
            let is_local = matches!(agent, Agent::Local(_));
            let end = Endpoint {
                role: self.role,
                is_local,
                name: agent.name().into(),
                cluster: from.cluster.clone(),
                must_be_ready: self.role == Role::Source || !is_local || from.cluster.is_none(),
            };
            match self.open(agent, end.clone(), prefix, from).await {
                Ok(link) => {
                    if self.current.replace(index) != Some(index) {
                        self.failures.of_current_agent.store(0, Ordering::Relaxed);
                    }
                    return Ok(link);
                }
                Err(failure) => failures.push(end.explain(failure)),
            }
        }
        let texts: Vec<_> = failures.iter().map(|failure| failure.text.as_str()).collect();
        let is_permanent = failures.iter().all(|failure| failure.is_permanent);
        Err(Failure { code: failures[0].code, text: texts.join("; "), is_permanent })
    }

    async fn open(
        &self,
        agent: &Agent,
        mut end: Endpoint,
        prefix: &str,
        from: &Position,
    ) -> Result<Link, Failure> {
        // A certificate or a socket that has worked before may work again, as behind a captive
        // portal or while the agent starts.
        let dial = async || match agent.socket().await {
            Err(failure) if failure.code == exit::DENIED => {
                Err(Failure { is_permanent: from.cluster.is_none(), ..failure })
            }
            socket => socket?.into_connection().await,
        };
        let mut connection = dial().await?;
        let Found { replica, .. } = call(&mut connection, &lookup(&[], None)).await?;
        end.verify(&replica)?;
        end.cluster = Some(replica.cluster);
        let cut = if end.role == Role::Source { MAX_STREAMED_VALUE } else { 0 };
        let path = format!("/v1/database/stream?replica=true&cut={cut}&prefix={}", escape(prefix));
        let mut stream =
            dial().await?.into_stream(&Request::get(path), from.after.as_deref()).await?;
        let after = Some(end.next_event(&mut stream).await?.event.place);
        let (sender, events) = mpsc::channel(MAX_QUEUED_EVENTS);
        let mut reader = JoinSet::new();
        let reading = end.clone();
        reader.spawn(async move {
            loop {
                // The next attempt to connect shows whether a failure is permanent.
                let event = reading.next_event(&mut stream).await;
                let event = event.map_err(|Failure { code, text, .. }| {
                    Failure::new(if code == exit::TIMEOUT { code } else { exit::UNREACHABLE }, text)
                });
                let is_last = event.as_ref().map_or(true, |one| one.event.kind == WatchKind::Gap);
                if sender.send(event).await.is_err() || is_last {
                    return;
                }
            }
        });
        Ok(Link {
            start: Position { cluster: end.cluster.clone(), agent: end.name.clone(), after },
            end,
            prefix: prefix.into(),
            connection,
            events,
            arrived: Vec::new(),
            opened: Instant::now(),
            failures: Arc::clone(&self.failures),
            _reader: reader,
        })
    }
}

impl Agent {
    fn name(&self) -> &str {
        match self {
            Agent::Local(_) => "the local agent",
            Agent::Remote { url, .. } => url,
        }
    }

    async fn socket(&self) -> Result<Socket, Failure> {
        match self {
            Agent::Local(agent) => agent.socket().await,
            Agent::Remote { url, credentials } => find::other_cluster(url, credentials).await,
        }
    }
}

impl Endpoint {
    fn verify(&self, replica: &Replica) -> Result<(), Failure> {
        let is_expected = self.cluster.as_ref().is_none_or(|id| *id == replica.cluster);
        // An agent that is not ready may still join the expected cluster.
        if !replica.ready && (self.must_be_ready || !is_expected) {
            return Err(Failure::new(exit::FAILED, "the agent is not ready: see `bruit health`"));
        }
        if !is_expected {
            let text = format!(
                "it belongs to the cluster {}, not {}. If that cluster was rebuilt or merged, first \
                 copy back the keys that only the other side has, and then run once with --force",
                replica.cluster,
                self.cluster.as_deref().unwrap_or_default(),
            );
            return Err(Failure::new(exit::CONFLICT, text));
        }
        Ok(())
    }

    async fn next_event(&self, stream: &mut EventStream) -> Result<Received, Failure> {
        let event = stream.next().await?;
        let event: WatchEvent =
            decode(&event.ok_or_else(|| Failure::new(exit::UNREACHABLE, AGENT_STOPPED))?)?;
        event.replica.as_ref().map_or(Ok(()), |replica| self.verify(replica))?;
        Ok(Received { event, at: Instant::now() })
    }

    /// Names the agent in a failure, and decides whether only an operator can end it.
    fn explain(&self, Failure { code, mut text, is_permanent }: Failure) -> Failure {
        if !self.is_local {
            text = text
                .replace(TOKEN_OPTIONS, "--remote-token-file")
                .replace(CA_OPTIONS, "--remote-ca-file")
                .replace(AGENT_TOO_OLD, "the agent is too old for a mirror: upgrade it");
        }
        let is_mistake = [exit::USAGE, exit::NOT_FOUND, exit::CONFLICT, BAD_CONFIG].contains(&code);
        let text = format!("the {}, {}: {text}", self.role, self.name);
        Failure { code, text, is_permanent: is_permanent || is_mistake }
    }
}

impl Link {
    pub(super) fn is_local(&self) -> bool {
        self.end.is_local
    }

    /// Returns whether a key is mirrored. The other cluster is not trusted to send only those.
    fn covers(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && !key.starts_with(SKIPPED_PREFIX)
    }

    fn fail(&self, failure: Failure) -> Failure {
        // A path that stalls, as behind a wrong MTU, is too slow to try twice.
        let weight = if failure.code == exit::TIMEOUT { 2 } else { 1 };
        self.failures.total.fetch_add(weight, Ordering::Relaxed);
        self.failures.of_current_agent.fetch_add(weight, Ordering::Relaxed);
        self.end.explain(failure)
    }

    /// Waits until [`take_events`](Link::take_events) has something to return. Cancel safe.
    pub(super) async fn wait(&mut self) {
        self.events.recv_many(&mut self.arrived, MAX_QUEUED_EVENTS).await;
    }

    /// Returns the events that have arrived. A change to a key that is not mirrored loses its key.
    pub(super) fn take_events(&mut self) -> Result<Vec<Received>, Failure> {
        let arrived = std::mem::take(&mut self.arrived);
        let all = arrived.into_iter().chain(std::iter::from_fn(|| self.events.try_recv().ok()));
        let all: Result<Vec<_>, _> = all.collect();
        let mut events = all.map_err(|failure| self.fail(failure))?;
        for Received { event, .. } in &mut events {
            let is_change = [WatchKind::Put, WatchKind::Gone].contains(&event.kind);
            event.key.take_if(|key| !is_change || !self.covers(key));
        }
        Ok(events)
    }

    async fn call<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, Failure> {
        call(&mut self.connection, request).await.map_err(|failure| self.fail(failure))
    }

    /// Another agent may stand in for this one, so the failure is not permanent.
    fn verify(&self, replica: &Replica) -> Result<(), Failure> {
        self.end.verify(replica).map_err(|why| self.fail(Failure::new(exit::FAILED, why.text)))
    }

    /// Keeps the connection for requests open, and records that the link has stayed up.
    pub(super) async fn ping(&mut self) -> Result<Replica, Failure> {
        // A silent stream goes unnoticed meanwhile, so this must not wait as long as a transfer.
        let request = lookup(&[], None);
        let reply = call(&mut self.connection, &request);
        let reply =
            with_timeout(STREAM_READ_TIMEOUT, &self.end.name, "the connection is silent", reply);
        let Found { replica, .. } = reply.await.map_err(|failure| self.fail(failure))?;
        self.verify(&replica)?;
        if self.opened.elapsed() >= PROBATION {
            self.failures.total.store(0, Ordering::Relaxed);
            self.failures.of_current_agent.store(0, Ordering::Relaxed);
        }
        Ok(replica)
    }

    pub(super) async fn digests(
        &mut self,
        after: Option<&str>,
        unless: Option<&str>,
    ) -> Result<Digests, Failure> {
        let parameters = [("prefix", Some(&*self.prefix)), ("after", after), ("unless", unless)];
        let query = parameters.map(|(name, value)| Some(format!("{name}={}", escape(value?))));
        let query = query.into_iter().flatten().collect::<Vec<_>>().join("&");
        let mut page: Digests =
            self.call(&Request::get(format!("/v1/database/digests?{query}"))).await?;
        self.verify(&page.replica)?;
        page.keys.retain(|one| self.covers(&one.key));
        Ok(page)
    }

    /// Returns the states of as many of the first `keys` as one request allows, and of at least one.
    pub(super) async fn lookup(
        &mut self,
        keys: &[String],
        cut: Option<usize>,
    ) -> Result<Vec<KeyState>, Failure> {
        let keys = &keys[..fitting(keys, MAX_LOOKUP_BYTES, String::len)];
        let mut found: Found = self.call(&lookup(keys, cut)).await?;
        self.verify(&found.replica)?;
        found.keys.truncate(keys.len());
        if found.keys.is_empty() {
            return Err(self.fail(Failure::new(exit::FAILED, "it has answered for no key")));
        }
        Ok(found.keys)
    }

    /// Returns the states of all `keys`, with empty values.
    pub(super) async fn states(&mut self, keys: &[String]) -> Result<Vec<KeyState>, Failure> {
        let mut states = Vec::new();
        while states.len() < keys.len() {
            states.extend(self.lookup(&keys[states.len()..], Some(0)).await?);
        }
        Ok(states)
    }

    /// Stores those changes that make a difference, and returns their version.
    pub(super) async fn write(&mut self, changes: Vec<Change>) -> Result<String, Failure> {
        let batch = Batch { changes, ..Batch::default() };
        let request = Request::with_body("POST", "/v1/kv?if_different=true", &batch);
        Ok(self.call::<Written>(&request).await?.version)
    }
}

/// Returns how many of the first `items` fit in one request of `max_bytes`: at least one, if any.
pub(super) fn fitting<T>(items: &[T], max_bytes: usize, size: impl Fn(&T) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |(index, item): &(usize, &T)| {
        bytes = size(item).saturating_add(bytes);
        *index == 0 || bytes <= max_bytes
    };
    items.iter().enumerate().take(MAX_CHANGES).take_while(fits).count()
}

fn lookup(keys: &[String], cut: Option<usize>) -> Request {
    Request::with_body("POST", "/v1/database/lookup", &Lookup { keys: keys.to_vec(), cut })
}

async fn call<T: DeserializeOwned>(
    connection: &mut Connection,
    request: &Request,
) -> Result<T, Failure> {
    Ok(connection.request_as(request).await?.map_err(|reply| error_response(&reply))?.value)
}
