//! The conditions of `bruit wait`, and the requests that check them.

use crate::cli::{StateCommand, WaitOptions};
use crate::client::http::{Reply, escape};
use crate::client::{Failure, HEALTH_PATH, Request, error_response, find, kv, state_request};
use bruit_daemon::kv::value_of;
use bruit_http::abridge;
use serde_json::Value;
use std::fmt;
use std::os::unix::ffi::OsStrExt;

pub(super) enum Condition<'a> {
    Ready,
    Healthy,
    /// The minimum number of alive members.
    Members(u64),
    Member {
        name: &'a str,
        status: &'a str,
    },
    /// A key in the key-value store.
    Key {
        key: &'a str,
        expected: Expected<'a>,
    },
    /// A key in endpoint state. Without `node`, it is shared or the agent's own.
    State {
        key: &'a str,
        node: Option<&'a str>,
        expected: Expected<'a>,
    },
    /// The minimum number of replicas of the key-value store.
    Replicas(u64),
    /// The minimum number of ready ring members.
    RingMembers(u64),
}

/// The required state of a key.
#[derive(Clone, Copy)]
pub(super) enum Expected<'a> {
    Present,
    Absent,
    Value(&'a [u8]),
}

/// The result of checking a condition once.
pub(super) struct Observation {
    pub(super) met: bool,
    /// A description of what was observed. It can contain control characters.
    pub(super) state: String,
}

impl Observation {
    pub(super) fn unmet(state: impl Into<String>) -> Observation {
        Observation { met: false, state: state.into() }
    }
}

impl<'a> Condition<'a> {
    /// Returns the conditions that `options` name, or `Ready` if there are none.
    pub(super) fn all(options: &'a WaitOptions) -> Vec<Condition<'a>> {
        let expected = match &options.value {
            Some(value) => Expected::Value(value.as_bytes()),
            None if options.absent => Expected::Absent,
            None => Expected::Present,
        };
        let mut all = Vec::new();
        all.extend(options.ready.then_some(Condition::Ready));
        all.extend(options.healthy.then_some(Condition::Healthy));
        all.extend(options.members.map(Condition::Members));
        all.extend(options.member.iter().map(|name| Condition::Member { name, status: &options.status }));
        all.extend(options.key.iter().map(|key| Condition::Key { key, expected }));
        all.extend(options.state.iter().map(|key| Condition::State { key, node: options.node.as_deref(), expected }));
        all.extend(options.replicas.map(Condition::Replicas));
        all.extend(options.ring_members.map(Condition::RingMembers));
        if all.is_empty() { vec![Condition::Ready] } else { all }
    }

    /// Returns the name of the condition's flag, which identifies it in JSON output.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Condition::Ready => "ready",
            Condition::Healthy => "healthy",
            Condition::Members(_) => "members",
            Condition::Member { .. } => "member",
            Condition::Key { .. } => "key",
            Condition::State { .. } => "state",
            Condition::Replicas(_) => "replicas",
            Condition::RingMembers(_) => "ring-members",
        }
    }

    /// Checks the condition once.
    ///
    /// # Errors
    /// The codes `UNREACHABLE` and `TIMEOUT` mean that a later check may succeed. All others are permanent.
    pub(super) async fn observe(&self, agent: Option<&str>) -> Result<Observation, Failure> {
        Ok(match *self {
            Condition::Ready => observe_health(&body(get(agent, HEALTH_PATH).await?)?, "ready", "ready"),
            Condition::Healthy => observe_health(&body(get(agent, HEALTH_PATH).await?)?, "ok", "healthy"),
            Condition::Members(min) => {
                let info = body(get(agent, "/v1/info").await?)?;
                if info["membership"] == "partial" {
                    let size = body(get(agent, "/v1/peers").await?)?["size"].as_u64().unwrap_or_default();
                    Observation { met: size >= min, state: format!("about {} in the cluster", kv::counted(size, "node")) }
                } else {
                    at_least(min, info["members"]["alive"].as_u64().unwrap_or_default(), "alive member")
                }
            }
            Condition::Member { name, status } => {
                let reply = get(agent, &format!("/v1/members/{}", escape(name))).await?;
                if reply.value["code"] == "unknown-member" {
                    return Ok(Observation::unmet(format!("member {name:?} is unknown")));
                }
                let member = body(reply)?;
                let actual = member["status"].as_str().unwrap_or_default();
                Observation { met: actual == status, state: format!("member {name:?} has status {actual}") }
            }
            Condition::Key { key, expected } => {
                let reply = get(agent, &format!("/v1/kv/{}?trace", escape(key))).await?;
                let entry = if reply.value["code"] == "unknown-key" { None } else { Some(kv_body(reply)?) };
                expected.compare(&format!("key {key:?}"), entry.as_ref())
            }
            Condition::State { key, node, expected } => {
                let request = state_request(&StateCommand::Get { key: key.into(), node: node.map(str::to_owned) });
                let reply = get(agent, &request.path).await?;
                if reply.value["code"] == "unknown-member" {
                    return Ok(Observation::unmet(format!("no state received from node {:?}", node.unwrap_or_default())));
                }
                let entry = if reply.value["code"] == "unknown-key" { None } else { Some(body(reply)?) };
                expected.compare(&state_key(key, node), entry.as_ref())
            }
            Condition::Replicas(min) => {
                let database = kv_body(get(agent, "/v1/database").await?)?;
                match database["stage"].as_str() {
                    // `members` lists the other replicas. The agent is one only when it has a complete copy.
                    Some("whole") => at_least(min, list(&database["members"]).count() as u64 + 1, "replica"),
                    _ => Observation::unmet("the agent does not have a complete copy yet"),
                }
            }
            Condition::RingMembers(min) => {
                let ring = body(get(agent, "/v1/ring").await?)?;
                // A member whose slots are held is down, whatever its last status was.
                let ready = list(&ring["members"]).filter(|member| member["standing"] == "ready" && member["held"] != true);
                at_least(min, ready.count() as u64, "ready ring member")
            }
        })
    }
}

/// Completes the sentence "waiting for ...".
impl fmt::Display for Condition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Condition::Ready => f.write_str("the agent to be ready"),
            Condition::Healthy => f.write_str("the agent to be healthy"),
            Condition::Members(min) => write!(f, "at least {}", kv::counted(min, "alive member")),
            Condition::Member { name, status } => write!(f, "member {name:?} to have status {status}"),
            Condition::Key { key, expected } => write!(f, "key {key:?} to {expected}"),
            Condition::State { key, node, expected } => write!(f, "{} to {expected}", state_key(key, node)),
            Condition::Replicas(min) => write!(f, "at least {}", kv::counted(min, "replica")),
            Condition::RingMembers(min) => write!(f, "at least {}", kv::counted(min, "ready ring member")),
        }
    }
}

impl Expected<'_> {
    /// Compares the entry that the agent returned for the key `label`, or `None` if it does not exist.
    fn compare(self, label: &str, entry: Option<&Value>) -> Observation {
        let (met, state) = match (self, entry.map(value_of)) {
            (_, None) => (matches!(self, Expected::Absent), "does not exist".into()),
            (Expected::Value(expected), Some(actual)) => (actual == expected, format!("has the value {}", quoted(&actual))),
            (_, Some(_)) => (matches!(self, Expected::Present), "exists".into()),
        };
        Observation { met, state: format!("{label} {state}") }
    }
}

impl fmt::Display for Expected<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expected::Present => f.write_str("exist"),
            Expected::Absent => f.write_str("be absent"),
            Expected::Value(value) => write!(f, "have the value {}", quoted(value)),
        }
    }
}

/// Sends a request on a new connection. The agent is looked up each time, because it may have started or restarted.
async fn get(agent: Option<&str>, path: &str) -> Result<Reply, Failure> {
    let reply = find::agent(agent).await?.request(&Request { method: "GET", path: path.into(), body: None }).await?;
    // The agent is starting, stopping, bootstrapping or overloaded, or a proxy cannot reach it.
    if [429, 502, 503].contains(&reply.status) {
        return Err(Failure { code: Failure::UNREACHABLE, ..error_response(reply.status, &reply.value) });
    }
    Ok(reply)
}

/// Returns the body of a successful response.
fn body(Reply { status, value }: Reply) -> Result<Value, Failure> {
    if (200..300).contains(&status) { Ok(value) } else { Err(error_response(status, &value)) }
}

/// Returns the body of a successful response from the key-value store. Errors have the exit codes of `bruit kv`.
fn kv_body(reply: Reply) -> Result<Value, Failure> {
    kv::failure_of(&reply).map_or(Ok(reply.value), Err)
}

/// Reads the boolean `field` of a health report. If it is false, the observation includes the causes of the failed checks.
fn observe_health(health: &Value, field: &str, adjective: &str) -> Observation {
    if health[field] == true {
        return Observation { met: true, state: format!("the agent is {adjective}") };
    }
    let problems = health["problems"].as_object().into_iter().flatten().filter_map(|(_, problem)| problem.as_str());
    Observation::unmet(problems.fold(format!("the agent is not {adjective}"), |state, problem| state + "; " + problem))
}

fn at_least(min: u64, count: u64, noun: &str) -> Observation {
    Observation { met: count >= min, state: kv::counted(count, noun) }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn state_key(key: &str, node: Option<&str>) -> String {
    node.map_or_else(|| format!("state key {key:?}"), |node| format!("state key {key:?} of node {node:?}"))
}

/// Quotes a value for a message, shortening a long one.
fn quoted(value: &[u8]) -> String {
    format!("{:?}", abridge(&String::from_utf8_lossy(value)))
}
