//! The stored form of a fleet, which keeps its meaning when the generator changes.

use super::MIN_SIZE;
use crate::case::Drops;
use crate::lifecycle::run::Founding;
use crate::lifecycle::scenario::{SeedList, Stop};
use crate::lifecycle::truth::Agents;
use serde::{Deserialize, Serialize};

/// The limit for the size and the node numbers in a file.
pub(super) const MAX_NODES: u32 = 1_000;

/// The settings of a fleet, and all that is done to it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    pub(super) fleet: Settings,
    pub(super) actions: Vec<Action>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    pub(super) size: u32,
    pub(super) seeds: SeedList,
    pub(super) bootstrap_expect: u32,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_manual: bool,
    #[serde(default, skip_serializing_if = "Agents::is_default")]
    pub(super) agents: Agents,
    /// Determines the latencies and the random choices of the nodes.
    pub(super) seed: u64,
    pub(super) founding: Founding,
    /// Determines the machine images, so that all machines from one image have the same database.
    pub(super) image_seed: u64,
}

/// The disk of a new machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Source {
    Empty,
    /// An image whose database has no values.
    Image,
    /// An image whose database has a value.
    Stray,
    /// The last backup, at first from the first minute of the cluster.
    Backup,
    CloneOf(u32),
}

/// A machine that starts with a value in another database, which the operator merges on `merger`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Merge {
    pub(super) node: u32,
    pub(super) address: u32,
    pub(super) merger: u32,
    pub(super) seed: u64,
    pub(super) age_ms: u64,
    pub(super) is_purged: bool,
}

/// A step of a fleet's life. Numbers without a name are nodes, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Action {
    /// Adds a line to the timeline.
    Note(String),
    WaitMs(u64),
    /// Waits without clients.
    IdleMs(u64),
    /// Waits for at least this time, and until the nodes are at rest.
    RestMs(u64),
    OutlastRetention,

    Launch {
        node: u32,
        address: u32,
        disk: Source,
    },
    AwaitReady(Vec<u32>),
    /// Runs `bruit leave`, after a last put on the `writers`, and destroys those that have left.
    Retire {
        nodes: Vec<u32>,
        writers: Vec<u32>,
    },
    Destroy {
        nodes: Vec<u32>,
        stop: Stop,
    },
    /// Stops a machine and keeps its disk. A leave is requested by a command or by a signal.
    ShutDown {
        node: u32,
        stop: Stop,
        by_command: bool,
    },
    Restart {
        node: u32,
        address: u32,
    },
    Suspend(u32),
    Wake(u32),
    BackUp(u32),
    RemoveDead(u32),

    /// Separates these addresses from all others.
    Partition(Vec<u32>),
    /// Puts these addresses behind a link of 2 Mbit/s.
    SlowLink(Vec<u32>),
    /// Breaks the paths between a machine and its `peers`.
    BreakPaths {
        node: u32,
        peers: Vec<u32>,
        drops: Drops,
    },
    FreezeDns,
    /// Makes the seed name list these addresses.
    PointDns(Vec<u32>),
    /// Runs a second cluster for a while. Each pair is the name of a node and an unused address.
    SecondCluster(Vec<(u32, u32)>),
    Repair,

    Put(u32),
    PutLarge(u32),
    LogIn {
        node: u32,
        session: u32,
    },
    LogOut {
        node: u32,
        session: u32,
    },
    /// Puts or removes a record, in turn.
    Change {
        node: u32,
        record: u32,
    },
    AddTombstone(u32),
    SendEvent(u32),

    /// Makes this node's database the one whose purges are checked.
    SelectDatabase(u32),
    Purge {
        node: u32,
        age_ms: u64,
        force: bool,
    },
    AwaitPurge(u32),
    /// Runs until `delay_ms` after one of the nodes has begun to change its generation.
    AwaitFollower {
        nodes: Vec<u32>,
        timeout_ms: u32,
        delay_ms: u32,
    },
    PurgeWithWrongClock {
        node: u32,
        wrong: u32,
        error_s: i64,
    },
    PurgeBeforeLatePackets(u32),
    PurgeAtRest(u32),
    MergeImage(Merge),
    /// Keeps the operator from merging diverged replicas, or allows that again.
    DeferMerge(bool),

    ExpectDetection,
    ExpectLeft(Vec<u32>),
    /// Checks that machines which have just started become ready, and only with the writes that all
    /// machines in service have, or one of themselves.
    ExpectCatchUp(Vec<u32>),
    /// Checks that each of these machines gets the writes that another of them has.
    ExpectSameWrites(Vec<u32>),
    ExpectRecovery,
    ExpectOneGeneration,
    /// Checks that an empty machine, which has started during a divergence, has copied no side.
    ExpectNoSide(u32),
    ExpectAnswers,
}

impl Plan {
    /// Returns the plan as JSON, with one action in each line.
    pub fn text(&self) -> String {
        fn json(value: &impl Serialize) -> String {
            serde_json::to_string(value).expect("a plan serializes to JSON")
        }
        let actions: Vec<String> = self.actions.iter().map(json).collect();
        format!("{{\"fleet\":{},\"actions\":[\n{}\n]}}\n", json(&self.fleet), actions.join(",\n"))
    }

    /// Returns whether `text` is meant as a plan, as opposed to a case.
    pub fn is_plan(text: &str) -> bool {
        serde_json::from_str::<serde_json::Value>(text).is_ok_and(|it| it.get("fleet").is_some())
    }

    /// Parses a plan from JSON.
    ///
    /// # Errors
    /// Returns the position of a syntax error, or describes the value that is out of range.
    pub fn parse(text: &str) -> Result<Plan, String> {
        let plan: Plan = serde_json::from_str(text).map_err(|error| error.to_string())?;
        match plan.fleet.size {
            MIN_SIZE..=MAX_NODES => Ok(plan),
            size => Err(format!("invalid size {size}: must be between {MIN_SIZE} and {MAX_NODES}")),
        }
    }

    /// Returns the seed of the latencies and of the nodes' random choices.
    pub fn seed(&self) -> u64 {
        self.fleet.seed
    }

    /// Returns the same actions with another [seed](Plan::seed).
    #[must_use]
    pub fn with_seed(&self, seed: u64) -> Plan {
        Plan { fleet: Settings { seed, ..self.fleet }, actions: self.actions.clone() }
    }
}
