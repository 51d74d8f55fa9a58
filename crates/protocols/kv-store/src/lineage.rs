//! Which database, and which of its generations, the local copy belongs to. An ordinary put needs
//! none of this.
//!
//! * A new node [finds or creates](creation) a database. Each handshake then leads to a
//!   [decision](discovery) about the peer's, and to the node's [admission].
//! * The [operator] can found, merge or accept a database, and [purge] its tombstones.
//! * A purge starts a generation, which the other replicas [follow], or refuse.
//!
//! The [`Lineage`] changes the store and the links itself. It returns what the other parts must do.

mod admission;
mod creation;
mod discovery;
mod follow;
mod follower;
mod operator;
mod purge;
mod purger;
mod shared_keys;
mod survey;

pub(crate) use self::admission::{Joined, admission_obstacle};
pub(crate) use self::creation::Search;
pub(crate) use self::discovery::Finding;
pub(crate) use self::follow::Transfer;
pub use self::operator::MergeEffect;
pub(crate) use self::purge::SurveyRequest;

use self::follower::Follower;
use self::purge::{Scan, SurveyedHorizon};
use self::purger::Purger;
use self::survey::CheckedGenerations;
use crate::meeting::MergeRequest;
use crate::{LastWrite, Table};
use bruit_proto::Time;
use std::collections::BTreeMap;

/// The search for a database, merges and purges.
#[derive(Debug, Default)]
pub struct Lineage {
    /// When the last obstacle to creating a database disappeared.
    clear_since: Option<Time>,
    /// Whether this process created the database and no peer has adopted it yet.
    provisional: bool,
    /// Whether the node has set a provisional database aside on joining a cluster.
    has_joined: bool,
    merge_request: Option<MergeRequest>,
    /// Whether only the operator creates a database, which then never gives way to another.
    is_manual: bool,
    /// The only database that such a node may take, once it has chosen a cluster.
    cluster: Option<u64>,
    /// When this node last adopted another database.
    adopted_at: Option<Time>,
    /// The last purge that this process has started.
    purger: Option<Box<Purger>>,
    checked: CheckedGenerations,
    surveyed: SurveyedHorizon,
    /// The scan of the table for the last survey.
    last_scan: Option<Scan>,
    follower: Follower,
    /// The writes to shared keys that wait for the replica to settle in a generation.
    deferred_writes: BTreeMap<String, LastWrite>,
}

/// What the other parts have to do for a purge or for the follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// End the transfers in both directions, since each is valid for one generation only.
    EndTransfers,
    /// End them, and call [`Lineage::abandon_following`].
    Abandon,
    /// Keep the transfer running from one of the [donors](Lineage::donors).
    ReviewDonors,
    /// The generation is committed, perhaps with a donor's whole copy. Accept that, and save it.
    Committed { has_whole_copy: bool },
    /// Run anti-entropy at its full rate.
    ResumeRepair,
}

/// The outcome of a turn of the purge or of the follower.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) request: Option<Request>,
    pub(crate) deadline: Option<Time>,
}

impl Lineage {
    pub(crate) fn new(table: &Table) -> Lineage {
        Lineage { follower: Follower::new(table.horizon.is_sweeping()), ..Lineage::default() }
    }

    pub(crate) fn follower(&self) -> &Follower {
        &self.follower
    }

    /// Makes the follower review the offers and donors, which may have changed.
    pub(crate) fn request_review(&mut self) {
        self.follower.request_review();
    }
}
