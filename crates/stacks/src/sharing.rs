//! Who shares the ring: what each member says of its part in it, and the ring that follows.
//!
//! Each node says in its endpoint state how it stands, and nobody decides for another. So the ring is a function of what all nodes
//! know, and nothing is voted on. A member that says nothing, as one of an earlier version, owns nothing.

mod claim;
mod control;
mod shares;

pub use bruit_ring::{Standing, Unknown};
pub use claim::CLAIMS;
pub use control::{DRAIN_PORT, RoleListener, drain_message};
pub use shares::{Hop, MAX_FORWARDS, Route, Shares, Unowned};

use crate::Full;
use bruit_proto::{Context, PeerId, Record, Tags, mutant};
use bruit_ring::SLOTS;
use bruit_ring::agreement::{OnCrash, Version};
use bruit_state::Refused;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// The key of endpoint state under which a node says how it stands and, after a space, where it takes requests.
pub const KEY: &str = "ring";

/// The longest name of a zone, in bytes: with a member's name and address it fits into a value of endpoint state.
pub const MAX_ZONE: usize = 128;

/// How a node takes part in the ring. All nodes have the same `zone` and `on_crash`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The tag that names a member's zone: owners of a key are in distinct ones, as far as there are. Members without it are in one.
    pub zone: String,
    /// What a crash does to a member's slots. Who holds some is said in shared keys: these outlive a restart of all nodes where nodes
    /// have the database and a data directory.
    pub on_crash: OnCrash,
    /// Where this node takes requests for its keys, for the others to know: [`Sharer::serves`]. An unspecified IP is the node's own.
    pub serves: Option<SocketAddr>,
}

impl Default for Config {
    fn default() -> Config {
        Config { zone: "zone".into(), on_crash: OnCrash::Move, serves: None }
    }
}

/// The caller's mistake: the name of a zone has this many bytes, more than [`MAX_ZONE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongZone(pub usize);

impl fmt::Display for LongZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the tag that names the zone has {} bytes; give a member of the ring at most {MAX_ZONE}", self.0)
    }
}

impl std::error::Error for LongZone {}

impl Config {
    /// Checks the tags of a node that takes part.
    ///
    /// # Errors
    /// [`LongZone`].
    pub fn check(&self, tags: &Tags) -> Result<(), LongZone> {
        let size = self.zone_of(tags).len();
        if size > MAX_ZONE { Err(LongZone(size)) } else { Ok(()) }
    }

    fn zone_of<'a>(&self, tags: &'a Tags) -> &'a str {
        tags.get(&self.zone).unwrap_or_default()
    }
}

/// A member that takes part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sharer {
    /// Who and where.
    pub record: Arc<Record>,
    /// How it stands.
    pub standing: Standing,
    /// Where it takes requests for its keys, if it has said so.
    pub serves: Option<SocketAddr>,
    /// Its slots are [held](OnCrash::Hold) for it: it has crashed or stopped, or is back and not ready yet. It serves nothing.
    pub held: bool,
}

impl Sharer {
    /// Whether it has its slots now.
    pub fn owns(&self) -> bool {
        self.held || self.standing.owns() || (mutant("who prepares owns its slots") && self.standing.stays())
    }

    /// Whether it runs, as far as this node knows.
    pub fn is_live(&self) -> bool {
        !self.held || self.standing == Standing::Joining
    }

    fn read(record: &Arc<Record>, said: &str) -> Option<Sharer> {
        let (standing, serves) = said.split_once(' ').map_or((said, None), |(standing, at)| (standing, Some(at)));
        // Whoever takes them on all interfaces says no address of its own.
        let own = |mut at: SocketAddr| {
            if let Some(own) = record.addresses().first().filter(|_| at.ip().is_unspecified()) {
                at.set_ip(own.ip());
            }
            at
        };
        let serves = serves.and_then(|at| at.parse().ok()).map(own);
        Some(Sharer { record: Arc::clone(record), standing: standing.parse().ok()?, serves, held: false })
    }
}

impl Full {
    /// Publishes this node's standing; `Leaving` becomes `Left` if it owns nothing. A node that was built
    /// [with a ring](Full::with_ring) uses [`command_ring`](Full::command_ring) instead.
    ///
    /// # Errors
    /// [`Refused`] if the node has left the cluster, or its endpoint state has no room; it stands as before.
    ///
    /// # Panics
    /// If it has no endpoint state.
    pub fn stand(&mut self, cx: &mut Context<'_, Self>, standing: Standing, config: &Config) -> Result<Standing, Refused> {
        let owns = self.sharer(self.swim().me().id()).is_some_and(|me| me.standing.owns());
        let standing = if standing == Standing::Leaving && !owns { Standing::Left } else { standing };
        self.publish_standing(cx, standing, config)?;
        Ok(standing)
    }

    fn publish_standing(&mut self, cx: &mut Context<'_, Self>, standing: Standing, config: &Config) -> Result<(), Refused> {
        self.claim(cx, standing, config)?;
        let value = config.serves.map_or_else(|| standing.to_string(), |at| format!("{standing} {at}"));
        self.in_also(cx, |state, cx| state.announce(cx, KEY, &value)).expect("the ring needs endpoint state")?;
        Ok(())
    }

    /// What a member says of its part in the ring; nothing if it takes none.
    pub fn sharer(&self, node: PeerId) -> Option<Sharer> {
        let said = self.state()?.get(node, KEY)?;
        Sharer::read(&self.swim().member(node)?.record, &said.value)
    }

    /// Who takes part in the ring, by id: live members, this node included, and those whose slots are held.
    pub fn sharers(&self, config: &Config) -> Vec<Sharer> {
        let live = self.swim().members().filter(|member| member.is_live() || mutant("the dead keep their slots"));
        let mut all: BTreeMap<_, _> = live.filter_map(|member| Some((member.id(), self.sharer(member.id())?))).collect();
        for record in self.claims(config) {
            let id = record.id();
            let away = Sharer { record: Arc::new(record), standing: Standing::Ready, serves: None, held: true };
            all.entry(id).and_modify(|live| live.held = live.standing == Standing::Joining).or_insert(away);
        }
        all.into_values().collect()
    }

    /// This node goes by this ring now, and [compares](Full::agreement) it with those of the others.
    pub fn compare_ring(&mut self, shares: &Shares, config: &Config) {
        let me = self.swim().me().id();
        let live = shares.sharers().iter().filter(|sharer| sharer.is_live()).map(|sharer| sharer.record.id());
        let version = Version { slots: SLOTS, on_crash: config.on_crash, hash: shares.version() };
        self.agreement.get_or_insert_default().set(version, live.filter(|peer| *peer != me));
    }
}
