//! Ring membership: the status that each member publishes, and the hash ring derived from it.
//!
//! Each node publishes its own ring status in endpoint state. The ring is a pure function of that
//! replicated state, so no consensus is needed. A member that publishes no status owns no slots.

mod claim;
mod control;
mod snapshot;

pub use bruit_ring::{RingStatus, UnknownStatus};
pub use claim::CLAIMS;
pub(crate) use control::RingFeature;
pub use control::{DRAIN_PORT, RoleListener, drain_message};
pub use snapshot::{Hop, MAX_FORWARDS, RingSnapshot, Route, Unowned};

use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::{PeerId, Record, Tags, mutant};
use bruit_ring::SLOTS;
use bruit_ring::agreement::{OnCrash, Version};
use bruit_state::Refused;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The endpoint state key under which a node publishes its ring status and, after a space, the
/// address that serves its requests.
pub const KEY: &str = "ring";

/// The maximum length of a zone name, in bytes. With a member's name and address, it must fit into
/// one value of endpoint state.
pub const MAX_ZONE: usize = 128;

/// The ring settings of a node. All nodes must have the same `zone` and `on_crash`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The tag that names a member's zone. The owners of a key are placed in distinct zones where
    /// possible. All members without the tag count as one zone.
    pub zone: String,
    /// What happens to a member's slots when it crashes. Held slots are recorded in shared keys,
    /// which survive a restart of the whole cluster if the nodes have the key-value store and a
    /// data directory.
    pub on_crash: OnCrash,
    /// The address of your own server on this node, to which other members send the requests for
    /// its keys. They read it from [`RingMember::serves`]. Each node sets its own address, and the
    /// ring does not listen on it. An unspecified IP address stands for the node's advertised one.
    pub serves: Option<SocketAddr>,
}

impl Default for Config {
    fn default() -> Config {
        Config { zone: "zone".into(), on_crash: OnCrash::Move, serves: None }
    }
}

/// The error for a zone name that is longer than [`MAX_ZONE`]. It contains the length in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the zone tag is too long: {0} bytes, but a ring member may have at most {MAX_ZONE}")]
pub struct ZoneTooLong(pub usize);

impl Config {
    /// Validates the tags of a ring member.
    ///
    /// # Errors
    /// Returns [`ZoneTooLong`] if the zone name is longer than [`MAX_ZONE`].
    pub fn check(&self, tags: &Tags) -> Result<(), ZoneTooLong> {
        let size = self.zone_of(tags).len();
        if size > MAX_ZONE { Err(ZoneTooLong(size)) } else { Ok(()) }
    }

    fn zone_of<'a>(&self, tags: &'a Tags) -> &'a str {
        tags.get(&self.zone).unwrap_or_default()
    }
}

/// A member of the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RingMember {
    /// The member's name, addresses and tags.
    pub record: Arc<Record>,
    /// The member's ring status.
    #[cfg_attr(feature = "serde", serde(rename = "status"))]
    pub standing: RingStatus,
    /// The address to which to send requests for the member's keys: its [`Config::serves`]. It is
    /// `None` if the member has set none, or is down while its slots are [held](RingMember::held).
    ///
    /// The address is published together with the ring status. One from another source, such as a
    /// watch of the members' keys, changes at a different moment than the ring.
    pub serves: Option<SocketAddr>,
    /// Whether the member's slots are [held](OnCrash::Hold) for it, because it has crashed or
    /// stopped, or has returned and is not ready yet. Such a member serves no requests.
    pub held: bool,
}

impl RingMember {
    /// Returns the member's name.
    pub fn name(&self) -> &str {
        self.record.name()
    }

    /// Returns the status that the member has published.
    pub fn status(&self) -> RingStatus {
        self.standing
    }

    /// Returns whether the member currently owns its slots.
    pub fn owns(&self) -> bool {
        self.held
            || self.standing.owns()
            || (mutant("who prepares owns its slots") && self.standing.stays())
    }

    /// Returns whether the member is running, according to the local node.
    pub fn is_live(&self) -> bool {
        !self.held || self.standing == RingStatus::Joining
    }

    /// Parses the value that a member published under [`KEY`].
    fn parse(record: &Arc<Record>, value: &str) -> Option<RingMember> {
        let (status, serves) =
            value.split_once(' ').map_or((value, None), |(status, at)| (status, Some(at)));
        // A member that listens on all interfaces publishes an unspecified IP address. Substitute
        // its advertised one.
        let substitute = |mut at: SocketAddr| {
            if at.ip().is_unspecified()
                && let Some(advertised) = record.addresses().first()
            {
                at.set_ip(advertised.ip());
            }
            at
        };
        let serves = serves.and_then(|at| at.parse().ok()).map(substitute);
        Some(RingMember {
            record: Arc::clone(record),
            standing: status.parse().ok()?,
            serves,
            held: false,
        })
    }
}

impl Stack {
    /// Publishes this node's ring status and returns it. `Leaving` becomes `Left` if the node owns
    /// no slots.
    ///
    /// A node that was built [with a ring](crate::parts::Parts::ring) uses
    /// [`command_ring`](Stack::command_ring) instead.
    ///
    /// # Errors
    /// Returns [`Refused`] if the node has left the cluster or its endpoint state is full. The
    /// status is then unchanged.
    ///
    /// # Panics
    /// Panics if the node has no endpoint state.
    pub fn set_ring_status(
        &mut self,
        cx: Cx<'_, '_>,
        status: RingStatus,
        config: &Config,
    ) -> Result<RingStatus, Refused> {
        let owns = self.ring_member(self.swim().me().id()).is_some_and(|me| me.standing.owns());
        let status = if status == RingStatus::Leaving && !owns { RingStatus::Left } else { status };
        self.command(cx, |protocols, cx| protocols.publish_ring_status(cx, status, config))?;
        Ok(status)
    }

    /// Sets the ring that this node uses, and [compares](Protocols::agreement) its version with
    /// those of the other members.
    pub fn compare_ring(&mut self, snapshot: &RingSnapshot, config: &Config) {
        let me = self.swim().me().id();
        let live = snapshot
            .members()
            .iter()
            .filter(|member| member.is_live())
            .map(|member| member.record.id());
        let version = Version { slots: SLOTS, on_crash: config.on_crash, hash: snapshot.version() };
        self.protocols
            .agreement
            .protocol
            .get_or_insert_default()
            .set(version, live.filter(|peer| *peer != me));
    }
}

impl Protocols {
    fn publish_ring_status(
        &mut self,
        cx: Cx<'_, '_>,
        status: RingStatus,
        config: &Config,
    ) -> Result<(), Refused> {
        self.update_claim(cx, status, config)?;
        let value = config.serves.map_or_else(|| status.to_string(), |at| format!("{status} {at}"));
        self.change_state(cx, |state, cx| state.announce(cx, KEY, &value))
            .expect("the ring needs endpoint state")?;
        Ok(())
    }

    /// Returns the ring membership that `node` has published, or `None` if it is not a ring member.
    pub fn ring_member(&self, node: PeerId) -> Option<RingMember> {
        let published = self.state()?.get(node, KEY)?;
        RingMember::parse(&self.swim().member(node)?.record, &published.value)
    }

    /// Returns the ring members, sorted by id: the live ones, including this node, and those whose
    /// slots are held.
    pub fn ring_members(&self, config: &Config) -> Vec<RingMember> {
        let live = self
            .swim()
            .members()
            .filter(|member| member.is_live() || mutant("the dead keep their slots"));
        let mut all: BTreeMap<_, _> =
            live.filter_map(|member| Some((member.id(), self.ring_member(member.id())?))).collect();
        for record in self.claims(config) {
            let id = record.id();
            let absent = RingMember {
                record: Arc::new(record),
                standing: RingStatus::Ready,
                serves: None,
                held: true,
            };
            all.entry(id)
                .and_modify(|live| live.held = live.standing == RingStatus::Joining)
                .or_insert(absent);
        }
        all.into_values().collect()
    }
}
