//! A copy of one node's endpoint states, with a failure detector for each endpoint. It does no I/O.

use super::codec::{Digest, EndpointState, Value, key};
use crate::{CassandraDetails, Details, Member, Status, View};
use bruit_kit::ArrivalWindow;
use bruit_proto::Time;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Cassandra's default `phi_convict_threshold`, which is reached after 18.4 mean gaps between heartbeats.
const PHI_THRESHOLD: f64 = 8.0;
/// The interval at which a node raises its heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// As in Cassandra, a longer gap between heartbeats is an outage and does not enter the mean.
const MAX_GAP: Duration = Duration::from_secs(2);
/// The heartbeat that a node records for a peer that has announced its shutdown.
const SHUTDOWN_HEARTBEAT: i32 = i32::MAX;
/// The generation of an endpoint that a node knows only from its disk.
const NO_GENERATION: i32 = 0;

/// The names of the application states, by ordinal. Ten spare ordinals follow the last one that a release defines.
const NAMES: [&str; 21] = [
    "STATUS",
    "LOAD",
    "SCHEMA",
    "DC",
    "RACK",
    "RELEASE_VERSION",
    "REMOVAL_COORDINATOR",
    "INTERNAL_IP",
    "RPC_ADDRESS",
    "X_11_PADDING",
    "SEVERITY",
    "NET_VERSION",
    "HOST_ID",
    "TOKENS",
    "RPC_READY",
    "INTERNAL_ADDRESS_AND_PORT",
    "NATIVE_ADDRESS_AND_PORT",
    "STATUS_WITH_PORT",
    "SSTABLE_VERSIONS",
    "DISK_USAGE",
    "INDEX_STATUS",
];

/// Returns the name of an application state in `release`, or else its ordinal.
pub(super) fn state_name(key: i32, release: Option<&str>) -> String {
    let defined = match release {
        Some(release) if release.starts_with("4.0") => &NAMES[..19],
        Some(release) if release.starts_with("4.") => &NAMES[..20],
        _ => &NAMES[..],
    };
    usize::try_from(key).ok().and_then(|index| defined.get(index)).map_or_else(|| key.to_string(), |name| (*name).to_owned())
}

/// Returns an application state that is text.
pub(super) fn text(state: &EndpointState, key: i32) -> Option<&str> {
    match state.get(key)? {
        Value::Text(text) => Some(text),
        Value::Tokens(_) => None,
    }
}

/// The endpoint states that one node has reported.
#[derive(Debug, Default)]
pub struct Endpoints {
    entries: BTreeMap<SocketAddr, Entry>,
    /// The time during which the node has been answering. The detectors run on this clock.
    watched: Duration,
}

impl Endpoints {
    /// Advances the detectors by the time since the previous ACK.
    ///
    /// At most two seconds count. During a longer gap the node was silent or we were paused, which is no evidence about the
    /// other endpoints.
    pub fn advance(&mut self, elapsed: Duration) {
        self.watched += elapsed.min(MAX_GAP);
    }

    /// Applies the reply to a SYN without digests, and returns whether it added or removed an endpoint.
    ///
    /// That reply is the node's whole state. It also replaces newer states, which the node loses when it restarts.
    pub fn replace(&mut self, states: Vec<EndpointState>) -> bool {
        let now = self.now();
        let mut previous = std::mem::take(&mut self.entries);
        let mut added = false;
        for state in states {
            let known = previous.remove(&state.endpoint);
            added |= known.is_none();
            let entry = match known {
                Some(mut entry) if entry.state.generation == state.generation => {
                    entry.on_heartbeat(state.heartbeat, now);
                    Entry { state, ..entry }
                }
                _ => Entry::new(state, now),
            };
            self.entries.insert(entry.state.endpoint, entry);
        }
        added || !previous.is_empty()
    }

    /// Applies the reply to a SYN with digests. It cannot add endpoints, since it covers only those that the SYN listed.
    pub fn merge(&mut self, states: Vec<EndpointState>) {
        let now = self.now();
        for state in states {
            match self.entries.get_mut(&state.endpoint) {
                Some(entry) if state.generation > entry.state.generation => *entry = Entry::new(state, now),
                Some(entry) if state.generation == entry.state.generation => entry.merge(state, now),
                _ => {}
            }
        }
    }

    /// Returns whether the node has reported `endpoint`.
    pub fn contains(&self, endpoint: SocketAddr) -> bool {
        self.entries.contains_key(&endpoint)
    }

    /// Returns the versions that the node has reported, for the next SYN.
    pub fn digests(&self) -> Vec<Digest> {
        self.entries.values().map(Entry::digest).collect()
    }

    /// Returns the node's view.
    pub fn view(&self) -> View {
        let members = self.entries.iter().map(|(endpoint, entry)| (endpoint.to_string(), entry.member(self.now())));
        View { members: members.collect(), events: Vec::new() }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.watched
    }
}

#[derive(Debug)]
struct Entry {
    state: EndpointState,
    arrivals: ArrivalWindow,
    /// Whether the heartbeat has advanced since this generation was first reported.
    advanced: bool,
}

impl Entry {
    fn new(state: EndpointState, now: Time) -> Entry {
        let mut arrivals = ArrivalWindow::new(ArrivalWindow::WINDOW);
        arrivals.record(now, HEARTBEAT_INTERVAL, MAX_GAP);
        Entry { state, arrivals, advanced: false }
    }

    fn on_heartbeat(&mut self, heartbeat: i32, now: Time) {
        if heartbeat > self.state.heartbeat {
            self.state.heartbeat = heartbeat;
            self.arrivals.record(now, HEARTBEAT_INTERVAL, MAX_GAP);
            self.advanced = true;
        }
    }

    fn merge(&mut self, delta: EndpointState, now: Time) {
        self.on_heartbeat(delta.heartbeat, now);
        let values = &mut self.state.values;
        for value in delta.values {
            match values.iter().position(|known| known.key == value.key) {
                Some(index) if value.version > values[index].version => values[index] = value,
                None if values.len() < EndpointState::MAX_VALUES => values.push(value),
                _ => {}
            }
        }
    }

    fn digest(&self) -> Digest {
        let EndpointState { endpoint, generation, heartbeat, ref values } = self.state;
        // The node adds the values of such an endpoint to its reply from disk, with versions that it does not keep.
        let values = if generation == NO_GENERATION { &[] } else { &values[..] };
        Digest { endpoint, generation, version: values.iter().map(|value| value.version).fold(heartbeat, i32::max) }
    }

    /// Returns the first word of the status.
    fn ring_state(&self) -> Option<&str> {
        // The node that records a shutdown gives the status a version from its own counter, so a delta may omit it.
        if self.state.heartbeat == SHUTDOWN_HEARTBEAT {
            return Some("shutdown");
        }
        text(&self.state, key::STATUS_WITH_PORT).or_else(|| text(&self.state, key::STATUS))?.split(',').next()
    }

    fn member(&self, now: Time) -> Member {
        let phi = self.arrivals.phi_exponential(now);
        let status = match self.ring_state() {
            Some("shutdown" | "LEFT" | "removing" | "removed") => Status::Left,
            _ if phi > PHI_THRESHOLD => Status::Failed,
            _ if self.advanced => Status::Alive,
            _ => Status::Pending,
        };
        let details = CassandraDetails { phi: (status != Status::Left).then_some(phi), ..self.details() };
        Member { address: Some(self.state.endpoint), status, details: Details::Cassandra(details) }
    }

    fn details(&self) -> CassandraDetails {
        let mut details = CassandraDetails {
            state: self.ring_state().map(str::to_owned),
            generation: self.state.generation,
            heartbeat: self.state.heartbeat,
            ..CassandraDetails::default()
        };
        let release = text(&self.state, key::RELEASE_VERSION);
        for value in &self.state.values {
            match (value.key, &value.value) {
                (_, Value::Tokens(count)) => details.tokens = *count,
                (key::STATUS | key::STATUS_WITH_PORT, _) => {}
                (key::DC, Value::Text(text)) => details.datacenter = Some(text.clone()),
                (key::RACK, Value::Text(text)) => details.rack = Some(text.clone()),
                (key::RELEASE_VERSION, Value::Text(text)) => details.release = Some(text.clone()),
                (key::SCHEMA, Value::Text(text)) => details.schema = Some(text.clone()),
                (key::LOAD, Value::Text(text)) => details.load = text.parse().ok().filter(|load: &f64| load.is_finite()),
                (key, Value::Text(text)) => _ = details.other_states.insert(state_name(key, release), text.clone()),
            }
        }
        details
    }
}
