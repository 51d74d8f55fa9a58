//! The conditions of `bruit wait`, and the requests that check them.

use crate::cli::ServiceSelection;
use crate::cli::{StateCommand, WaitOptions};
use crate::client::follow::Followed;
use crate::client::health::agent_problems;
use crate::client::http::{Reply, escape};
use crate::client::{Failure, HEALTH_PATH, Request, error_response, kv, service, state_request};
use crate::exit;
use bruit_api::health::Health;
use bruit_api::kv::{Entry, ReplicaStatus, Stage};
use bruit_api::membership::{Member, MembershipMode, Peers};
use bruit_api::problem::ProblemCode;
use bruit_api::process::Info;
use bruit_api::ring::{Ring, RingStatus};
use bruit_api::service::Instances;
use bruit_api::state::StateValue;
use bruit_http::abridge;
use serde::de::DeserializeOwned;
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
    /// The minimum number of passing instances of a service.
    Service {
        tags: &'a [String],
        name: &'a str,
        min: u64,
    },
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
        all.extend(
            options.member.iter().map(|name| Condition::Member { name, status: &options.status }),
        );
        all.extend(options.key.iter().map(|key| Condition::Key { key, expected }));
        all.extend(options.state.iter().map(|key| Condition::State {
            key,
            node: options.node.as_deref(),
            expected,
        }));
        all.extend(options.replicas.map(Condition::Replicas));
        all.extend(options.ring_members.map(Condition::RingMembers));
        all.extend(options.service.iter().map(|name| Condition::Service {
            name,
            tags: &options.tags,
            min: options.instances,
        }));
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
            Condition::Service { .. } => "service",
        }
    }

    /// Checks the condition once.
    ///
    /// # Errors
    /// The codes `UNREACHABLE` and `TIMEOUT` mean that a later check may succeed. All others are
    /// permanent.
    pub(super) async fn observe(&self, agent: &Followed) -> Result<Observation, Failure> {
        Ok(match *self {
            Condition::Ready => observe_health(agent, |health| health.ready, "ready").await?,
            Condition::Healthy => observe_health(agent, |health| health.ok, "healthy").await?,
            Condition::Members(min) => {
                let info: Info = get(agent, "/v1/info").await?.decode()?;
                if info.membership == MembershipMode::Partial {
                    let size = u64::from(get(agent, "/v1/peers").await?.decode::<Peers>()?.size);
                    Observation {
                        met: size >= min,
                        state: format!("about {} in the cluster", kv::counted(size, "node")),
                    }
                } else {
                    at_least(min, info.members.alive as u64, "alive member")
                }
            }
            Condition::Member { name, status } => {
                let reply = get(agent, &format!("/v1/members/{}", escape(name))).await?;
                if reply.has_code(&ProblemCode::UnknownMember) {
                    return Ok(Observation::unmet(format!("member {name:?} is unknown")));
                }
                let actual = reply.decode::<Member>()?.status;
                Observation {
                    met: actual.as_str() == status,
                    state: format!("member {name:?} has status {actual}"),
                }
            }
            Condition::Key { key, expected } => {
                let reply = get(agent, &format!("/v1/kv/{}?trace", escape(key))).await?;
                let entry = if reply.has_code(&ProblemCode::UnknownKey) {
                    None
                } else {
                    Some(kv_body::<Entry>(reply)?)
                };
                expected.compare(&format!("key {key:?}"), entry.map(|entry| entry.bytes()))
            }
            Condition::State { key, node, expected } => {
                let request = state_request(&StateCommand::Get {
                    key: key.into(),
                    node: node.map(str::to_owned),
                });
                let reply = get(agent, &request.path).await?;
                if reply.has_code(&ProblemCode::UnknownMember) {
                    return Ok(Observation::unmet(format!(
                        "no state received from node {:?}",
                        node.unwrap_or_default()
                    )));
                }
                let entry = if reply.has_code(&ProblemCode::UnknownKey) {
                    None
                } else {
                    Some(reply.decode::<StateValue>()?)
                };
                expected.compare(&state_key(key, node), entry.map(|entry| entry.value.into_bytes()))
            }
            Condition::Replicas(min) => {
                let database: ReplicaStatus = kv_body(get(agent, "/v1/database").await?)?;
                match database.stage {
                    // `members` lists the other replicas. The agent is one only when it has a
                    // complete copy.
                    Stage::Readable => at_least(min, database.members.len() as u64 + 1, "replica"),
                    _ => Observation::unmet("the agent does not have a complete copy yet"),
                }
            }
            Condition::RingMembers(min) => {
                let ring: Ring = get(agent, "/v1/ring").await?.decode()?;
                // A member whose slots are held is down, whatever its last status was.
                let ready = ring
                    .members
                    .iter()
                    .filter(|member| member.standing == RingStatus::Ready && !member.held);
                at_least(min, ready.count() as u64, "ready ring member")
            }
            Condition::Service { name, tags, min } => {
                observe_service(agent, name, tags, min).await?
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
            Condition::Member { name, status } => {
                write!(f, "member {name:?} to have status {status}")
            }
            Condition::Key { key, expected } => write!(f, "key {key:?} to {expected}"),
            Condition::State { key, node, expected } => {
                write!(f, "{} to {expected}", state_key(key, node))
            }
            Condition::Replicas(min) => write!(f, "at least {}", kv::counted(min, "replica")),
            Condition::RingMembers(min) => {
                write!(f, "at least {}", kv::counted(min, "ready ring member"))
            }
            Condition::Service { name, tags, min } => {
                let tagged = if tags.is_empty() {
                    String::new()
                } else {
                    format!(" tagged {}", tags.join(", "))
                };
                write!(f, "at least {} of {name}{tagged}", kv::counted(min, "passing instance"))
            }
        }
    }
}

impl Expected<'_> {
    /// Compares the value that the agent returned for the key `label`, or `None` if it does not
    /// exist.
    fn compare(self, label: &str, value: Option<Vec<u8>>) -> Observation {
        let (met, state) = match (self, value) {
            (_, None) => (matches!(self, Expected::Absent), "does not exist".into()),
            (Expected::Value(expected), Some(actual)) => {
                (actual == expected, format!("has the value {}", quoted(&actual)))
            }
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

/// Sends a request on a new connection.
async fn get(agent: &Followed, path: &str) -> Result<Reply, Failure> {
    let reply = agent.socket().await?.request(&Request::get(path)).await?;
    // The agent is starting, stopping, bootstrapping or overloaded, or a proxy cannot reach it.
    if [429, 502, 503].contains(&reply.status) {
        return Err(Failure { code: exit::UNREACHABLE, ..error_response(&reply) });
    }
    Ok(reply)
}

/// Decodes a successful response from the key-value store. Errors have the exit codes of
/// `bruit kv`.
fn kv_body<T: DeserializeOwned>(reply: Reply) -> Result<T, Failure> {
    kv::failure_of(&reply).map_or_else(|| reply.decode(), Err)
}

/// Checks whether the health report `passes`. If not, the observation includes the causes of the
/// failed checks.
async fn observe_health(
    agent: &Followed,
    passes: fn(&Health) -> bool,
    adjective: &str,
) -> Result<Observation, Failure> {
    let health: Health = get(agent, HEALTH_PATH).await?.decode()?;
    if passes(&health) {
        return Ok(Observation { met: true, state: format!("the agent is {adjective}") });
    }
    let state = format!("the agent is not {adjective}");
    Ok(Observation::unmet(
        agent_problems(&health).iter().fold(state, |state, (_, problem)| state + "; " + problem),
    ))
}

/// Counts the passing instances. If there are too few, the observation includes the reason of
/// another one.
async fn observe_service(
    agent: &Followed,
    name: &str,
    tags: &[String],
    min: u64,
) -> Result<Observation, Failure> {
    let selection = ServiceSelection { tags: tags.to_vec(), ..ServiceSelection::default() };
    let Instances { stale, instances, .. } =
        get(agent, &service::listing(Some(name), &selection, None)).await?.decode()?;
    if stale {
        return Ok(Observation::unmet("the agent has lost all its peers, and its list is stale"));
    }
    let Observation { met, state } = at_least(
        min,
        instances.iter().filter(|one| one.healthy).count() as u64,
        "passing instance",
    );
    let failing = instances.iter().find(|one| !met && !one.healthy);
    let why = failing.map(|one| {
        format!("; on {}: {}", one.node, one.reason.as_deref().unwrap_or(one.status.as_str()))
    });
    Ok(Observation { met, state: format!("{state} of {name}{}", why.unwrap_or_default()) })
}

fn at_least(min: u64, count: u64, noun: &str) -> Observation {
    Observation { met: count >= min, state: kv::counted(count, noun) }
}

fn state_key(key: &str, node: Option<&str>) -> String {
    match node {
        _ if key.contains('/') => format!("state key {key:?}"),
        Some(node) => format!("state key {key:?} of node {node:?}"),
        None => format!("the agent's own state key {key:?}"),
    }
}

/// Quotes a value for a message, shortening a long one.
fn quoted(value: &[u8]) -> String {
    format!("{:?}", abridge(&String::from_utf8_lossy(value)))
}
