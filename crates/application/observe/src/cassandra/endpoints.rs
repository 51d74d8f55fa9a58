//! A copy of one node's endpoint states, with a failure detector for each endpoint. It does no I/O.

use super::codec::{Ack, Digest, EndpointState, Value, key};
use crate::{CassandraDetails, Details, MAX_MEMBERS, Member, Status, View};
use bruit_data_structures::ArrivalWindow;
use bruit_proto::Time;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Cassandra's default `phi_convict_threshold`, which is reached after 18.4 mean gaps between
/// heartbeats.
const PHI_THRESHOLD: f64 = 8.0;
/// The interval at which a node raises its heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// As in Cassandra, a longer gap between heartbeats is an outage and does not enter the mean.
const MAX_GAP: Duration = Duration::from_secs(2);
/// The heartbeat that a node records for a peer that has announced its shutdown.
const SHUTDOWN_HEARTBEAT: i32 = i32::MAX;
/// The generation of an endpoint that a node knows only from its disk.
const NO_GENERATION: i32 = 0;

/// The names of the application states, by ordinal. Ten spare ordinals follow the last one that a
/// release defines.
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
    usize::try_from(key)
        .ok()
        .and_then(|index| defined.get(index))
        .map_or_else(|| key.to_string(), |name| (*name).to_owned())
}

/// Returns an application state that is text.
pub(super) fn text(state: &EndpointState, key: i32) -> Option<&str> {
    match state.get(key)? {
        Value::Text(text) => Some(text),
        Value::Tokens(_) => None,
    }
}

/// The endpoint states that one node has reported.
///
/// An ACK does not identify its SYN, and a late delta can look like a complete state. An endpoint
/// is therefore never removed because an ACK omits it, but only after the node has requested it
/// from us.
#[derive(Debug, Default)]
pub struct Endpoints {
    entries: BTreeMap<SocketAddr, Entry>,
    /// The time during which the node has been answering. The detectors run on this clock.
    watched: Duration,
}

impl Endpoints {
    /// Advances the detectors by the time since the previous ACK.
    ///
    /// At most two seconds count. During a longer gap the node was silent or we were paused, which
    /// is no evidence about the other endpoints.
    pub fn advance(&mut self, elapsed: Duration) {
        self.watched += elapsed.min(MAX_GAP);
    }

    /// Applies an ACK, and returns whether it added an endpoint.
    pub fn apply(&mut self, ack: Ack) -> bool {
        let now = self.now();
        let known = self.entries.len();
        for request in ack.requests {
            self.entries.entry(request.endpoint).and_modify(|entry| entry.requested = true);
        }
        for state in ack.states {
            let is_full = self.entries.len() >= MAX_MEMBERS;
            match self.entries.get_mut(&state.endpoint) {
                Some(entry) if state.generation == entry.state.generation => {
                    entry.merge(state, now)
                }
                Some(entry) if state.generation > entry.state.generation || entry.requested => {
                    *entry = Entry::new(state, now)
                }
                None if !is_full => _ = self.entries.insert(state.endpoint, Entry::new(state, now)),
                _ => {}
            }
        }
        self.entries.len() > known
    }

    /// Returns whether the node has requested a state that it had reported. It has then forgotten
    /// the endpoint, or has an older state after a restart. A SYN without digests shows which.
    pub fn has_requested(&self) -> bool {
        self.entries.values().any(|entry| entry.requested)
    }

    /// Removes the endpoints that the node has requested and not reported since. Call it after a
    /// reply with all states.
    pub fn remove_requested(&mut self) {
        self.entries.retain(|_, entry| !entry.requested);
    }

    /// Returns the versions that the node has reported, for the next SYN.
    pub fn digests(&self) -> Vec<Digest> {
        self.entries.values().map(Entry::digest).collect()
    }

    /// Returns the node's view.
    pub fn view(&self) -> View {
        let members = self
            .entries
            .iter()
            .map(|(endpoint, entry)| (endpoint.to_string(), entry.member(self.now())));
        View { members: members.collect(), is_identified: true, ..View::default() }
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
    /// Whether the node has requested this state since it last reported it.
    requested: bool,
}

impl Entry {
    fn new(state: EndpointState, now: Time) -> Entry {
        let mut arrivals = ArrivalWindow::new(ArrivalWindow::WINDOW);
        arrivals.record(now, HEARTBEAT_INTERVAL, MAX_GAP);
        Entry { state, arrivals, advanced: false, requested: false }
    }

    fn merge(&mut self, delta: EndpointState, now: Time) {
        if delta.heartbeat > self.state.heartbeat {
            self.state.heartbeat = delta.heartbeat;
            self.arrivals.record(now, HEARTBEAT_INTERVAL, MAX_GAP);
            self.advanced = true;
        }
        // The host id is among the first values of a generation, so a state that has it is
        // complete.
        let is_complete_and_current =
            delta.get(key::HOST_ID).is_some() && delta.heartbeat == self.state.heartbeat;
        if std::mem::take(&mut self.requested) || is_complete_and_current {
            self.state = delta;
            return;
        }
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
        // The node adds the values of such an endpoint to its reply from disk, with versions that
        // it does not keep.
        let values = if generation == NO_GENERATION { &[] } else { &values[..] };
        Digest {
            endpoint,
            generation,
            version: values.iter().map(|value| value.version).fold(heartbeat, i32::max),
        }
    }

    /// Returns the first word of the status.
    fn ring_state(&self) -> Option<&str> {
        // The node that records a shutdown gives the status a version from its own counter, so a
        // delta may omit it.
        if self.state.heartbeat == SHUTDOWN_HEARTBEAT {
            return Some("shutdown");
        }
        text(&self.state, key::STATUS_WITH_PORT)
            .or_else(|| text(&self.state, key::STATUS))?
            .split(',')
            .next()
    }

    fn member(&self, now: Time) -> Member {
        let phi = self.arrivals.phi_exponential(now);
        let status = match self.ring_state() {
            Some("LEFT" | "removing" | "removed") => Status::Left,
            // A stopped node still owns its tokens, and `nodetool status` shows it as down.
            Some("shutdown") => Status::Failed,
            _ if phi > PHI_THRESHOLD => Status::Failed,
            _ if self.advanced => Status::Alive,
            _ => Status::Pending,
        };
        let details =
            CassandraDetails { phi: (status != Status::Left).then_some(phi), ..self.details() };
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
                (key::LOAD, Value::Text(text)) => {
                    details.load = text.parse().ok().filter(|load: &f64| load.is_finite())
                }
                (key, Value::Text(text)) => {
                    _ = details.other_states.insert(state_name(key, release), text.clone())
                }
            }
        }
        details
    }
}
