//! The cluster layout and the fault schedule of a round: a pure function of the seed.

mod scenarios;

pub(crate) use scenarios::{POWER_CUT, PURGE, UPGRADE};

use crate::faults::Fault;
use crate::history::reception::Obstacle;
use crate::node::{Node, NodeSet};
use crate::selection::{Feature, Selection};
use crate::sites::Site;
use fastrand::Rng;
use scenarios::{
    CLOCK_STEP, EVENT_FLOOD, KEY_ROTATION, PARTIAL_RETURN, PurgeVariant, RESTORE, SCENARIOS, SEED,
    Scenario, Script, TURNOVER, WRONG_MTU, mirrors,
};
use std::fmt;
use std::time::Duration;

/// Distinct scenarios in a round. More would make a replay tedious.
const SCENARIOS_PER_ROUND: usize = 5;
/// The time that an agent may take to report stalled repair.
const STALL_TIME: Duration = Duration::from_secs(60);
/// The usual length of a purge episode.
const PURGE_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Layout {
    pub(crate) nodes: NodeSet,
    /// Nodes with a data directory.
    pub(crate) disks: NodeSet,
    /// Nodes whose clocks may be stepped away from the others.
    pub(crate) skewed: NodeSet,
    /// Nodes that run with libfaketime: the skewed ones, or all in a round with a purge.
    pub(crate) fake_clocks: NodeSet,
    /// Nodes whose power may be cut. Their disks are ext4 file systems on loop devices.
    pub(crate) on_ext4: NodeSet,
    pub(crate) encrypted: bool,
    /// Whether the nodes alternate between two zones.
    pub(crate) has_zones: bool,
    /// Whether all UDP is blocked, and the agents have `transport = "tcp"`.
    pub(crate) without_udp: bool,
    /// Whether the agents run counters.
    pub(crate) has_counters: bool,
    /// The setting `ring_crash`, if the agents take part in the ring.
    pub(crate) ring_crash: Option<&'static str>,
    /// The nodes beside which mirrors run. If there are any, each [`Site`] is a cluster.
    pub(crate) mirror_hosts: NodeSet,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    Inject(Fault),
    /// Wipes a stopped node only if its graceful stop succeeded.
    WipeIfHandedOver(Node),
    /// Repeats `bruit leave` until it succeeds.
    Retire(Node),
    /// Runs `bruit wait`, which must succeed.
    RunWait(Node),
    /// Lets the clients run.
    Wait(Duration),
    /// Publishes at a node as soon as it answers.
    Publish(Node),
    /// Tries reads and create-only writes at a node that has just been started, until it is ready.
    Challenge(Node),
    /// Sends many events from a node, until it refuses one.
    Flood(Node, Flood),
    /// Publishes at every node while an obstacle affects this one, and waits until all healthy
    /// nodes have received it.
    AwaitReception(Node, Obstacle),
    /// Starts `bruit keys rotate`, and kills it `delay` after it has requested this step.
    InterruptRotation {
        node: Node,
        step: usize,
        delay: Duration,
    },
    /// Runs `bruit keys rotate` while nodes are down.
    AttemptRotation {
        node: Node,
        down: NodeSet,
    },
    /// Runs `bruit keys rotate` until it succeeds. If it `provisions`, the new key then replaces
    /// the cluster's key file.
    CompleteRotation {
        node: Node,
        provisions: bool,
    },
    /// Writes and deletes keys at a node. In a round with mirrors, these are edits of copies.
    Churn(Node),
    /// Adds tombstones on all nodes, which must be purged before the next [`Step::Settle`].
    PreparePurge(PurgeVariant),
    /// Starts a purge, and ends `delay` after it has passed its checks.
    StartPurge {
        node: Node,
        delay: Duration,
    },
    /// Runs `bruit kv merge` on this node if the replicas diverge.
    Reunite(Node),
    /// Runs `bruit kv purge` until it succeeds.
    Purge {
        node: Node,
        force: bool,
    },
    /// Waits for `/readyz`, while all agents run and can reach each other.
    AwaitReady(Node),
    /// Waits until these nodes are ready and serve, while the others are down.
    AwaitService(NodeSet),
    /// Observes whether these nodes keep serving while the others join them.
    ObserveJoins(NodeSet),
    /// Waits until all nodes are ready and have converged, and checks the history.
    Settle,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Flood {
    pub(crate) events: usize,
    /// Whether they have the largest payload.
    pub(crate) is_large: bool,
}

/// The floods on either side of each limit of the window. Those below leave room for the events of
/// the clients.
impl Flood {
    const BURST: Flood = Flood { events: 300, is_large: false };
    const BELOW_BYTES: Flood = Flood { events: 1700, is_large: true };
    const ABOVE_BYTES: Flood = Flood { events: 2200, is_large: true };
    const BELOW_EVENTS: Flood = Flood { events: 3500, is_large: false };
    const ABOVE_EVENTS: Flood = Flood { events: 4400, is_large: false };
}

/// A sequence of steps that starts and ends with a healthy, converged cluster.
#[derive(Debug, PartialEq)]
pub(crate) struct Episode {
    pub(crate) name: &'static str,
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Plan {
    pub(crate) layout: Layout,
    /// Whether all nodes start at once with each other as seeds.
    pub(crate) simultaneous_start: bool,
    pub(crate) episodes: Vec<Episode>,
}

pub(crate) fn episode_names() -> impl Iterator<Item = &'static str> {
    SCENARIOS.iter().map(|scenario| scenario.name).chain(mirrors::names())
}

/// The selected kinds of episode that apply to the selected workloads.
pub(crate) fn usable_episodes(selection: &Selection) -> Vec<&'static str> {
    if selection.has_mirrors() {
        return mirrors::names().filter(|name| selection.episodes.contains(name)).collect();
    }
    usable_scenarios(selection).map(|scenario| scenario.name).collect()
}

fn usable_scenarios(selection: &Selection) -> impl Iterator<Item = &'static Scenario> {
    SCENARIOS.iter().filter(|scenario| {
        selection.episodes.contains(&scenario.name)
            && scenario.workload.is_none_or(|needed| selection.workloads.contains(&needed))
            && !(selection.without_udp && scenarios::NEED_UDP.contains(&scenario.name))
    })
}

impl Layout {
    pub(crate) fn has_sites(&self) -> bool {
        !self.mirror_hosts.is_empty()
    }

    /// The nodes of the cluster to which `node` belongs.
    pub(crate) fn cluster_of(&self, node: Node) -> NodeSet {
        if self.has_sites() { Site::of(node).among(self.nodes) } else { self.nodes }
    }

    /// Returns the most acknowledgements that a write at `node` can have. A node with a disk counts
    /// only disks.
    pub(crate) fn max_ack(&self, node: Node) -> usize {
        if self.disks.contains(node) { self.disks.len() } else { self.nodes.len() }
    }

    /// Returns a node that counts the acknowledgements of all nodes.
    pub(crate) fn counter_of_all(&self) -> Node {
        self.nodes.difference(self.disks).iter().next().unwrap_or(Node(0))
    }
}

impl Plan {
    pub(crate) fn generate(rng: &mut Rng, selection: &Selection) -> Plan {
        if selection.has_mirrors() {
            return mirrors::plan(rng, &selection.episodes);
        }
        let nodes = NodeSet::first([3, 3, 4, 5][rng.usize(..4)]);
        let disks = match rng.u8(..4) {
            0 => NodeSet::EMPTY,
            1 => nodes.iter().filter(|_| rng.bool()).collect(),
            _ => nodes,
        };
        let disks = if disks.is_empty()
            && usable_scenarios(selection).all(|scenario| scenario.needs_disk)
        {
            nodes
        } else {
            disks
        };
        let needs_many_disks =
            |scenario: &Scenario| [KEY_ROTATION, PARTIAL_RETURN].contains(&scenario.name);
        let disks = if usable_scenarios(selection).all(needs_many_disks) { nodes } else { disks };
        let has_disks = |scenario: &&Scenario| match scenario.name {
            KEY_ROTATION => disks == nodes,
            PARTIAL_RETURN => disks.without(SEED).len() >= 2,
            _ => !scenario.needs_disk || !disks.is_empty(),
        };
        let mut scenarios: Vec<_> = usable_scenarios(selection).filter(has_disks).collect();
        rng.shuffle(&mut scenarios);
        scenarios.truncate(SCENARIOS_PER_ROUND);
        // After a flood, every restart would transfer a full window of events. After a turnover, a
        // backup would have the wrong name, and the members that have left would stop a key
        // rotation.
        scenarios.sort_by_key(|scenario| (scenario.name == EVENT_FLOOD, scenario.name == TURNOVER));
        // A clock that stays wrong would stop a purge.
        let position = |name| scenarios.iter().position(|scenario| scenario.name == name);
        let purge = position(PURGE);
        if let Some((step, purge)) = position(CLOCK_STEP).zip(purge)
            && step < purge
        {
            scenarios.swap(step, purge);
        }
        let mut episodes = Vec::new();
        for scenario in scenarios {
            episodes.push(Episode {
                name: scenario.name,
                steps: Script::build(rng, nodes, disks, scenario.script),
            });
        }
        // A restore goes back to a backup from any earlier point of the round.
        let restored = |(index, episode): (usize, &Episode)| {
            episode.faults().filter(|_| episode.name == RESTORE).find_map(|fault| {
                if let Fault::Restore(node) = fault { Some((index, node)) } else { None }
            })
        };
        if let Some((index, node)) = episodes.iter().enumerate().find_map(restored) {
            let steps = Script::build(rng, nodes, disks, |script| scenarios::backup(script, node));
            episodes.insert(rng.usize(..=index), Episode { name: "backup", steps });
        }
        let stepped =
            |fault| if let Fault::StepClock { node, .. } = fault { Some(node) } else { None };
        let skewed = episodes.iter().flat_map(Episode::faults).filter_map(stepped).collect();
        let fake_clocks = if purge.is_some() { nodes } else { skewed };
        let cut = |fault| if let Fault::PowerCut(node) = fault { Some(node) } else { None };
        let on_ext4 = episodes.iter().flat_map(Episode::faults).filter_map(cut).collect();
        let policy = ["move", "move", "hold"][rng.usize(..3)];
        let ring_crash = selection.workloads.contains(&Feature::Ring).then_some(policy);
        let encrypted = rng.bool() || episodes.iter().any(|episode| episode.name == KEY_ROTATION);
        let simultaneous_start = rng.bool();
        let has_zones = rng.u8(..3) == 0;
        let layout = Layout {
            nodes,
            disks,
            skewed,
            fake_clocks,
            on_ext4,
            encrypted,
            has_zones,
            without_udp: selection.without_udp,
            has_counters: selection.workloads.contains(&Feature::Counters),
            ring_crash,
            mirror_hosts: NodeSet::EMPTY,
        };
        // The upgrade is drawn last, so that a seed has the same other episodes with and without
        // it.
        if selection.upgrade_from.is_some() {
            let steps = Script::build(rng, nodes, disks, scenarios::upgrade);
            episodes.insert(0, Episode { name: UPGRADE, steps });
        }
        Plan { layout, simultaneous_start, episodes }
    }

    /// Adapts the plan to a machine without loop devices. In a purge, a power cut becomes a crash.
    pub(crate) fn remove_power_cuts(&mut self) {
        self.episodes.retain(|episode| episode.name != POWER_CUT);
        for episode in &mut self.episodes {
            episode.steps.retain(|step| !matches!(step, Step::Inject(Fault::PowerCut(_))));
        }
        self.layout.on_ext4 = NodeSet::EMPTY;
    }
}

impl Episode {
    /// The time that must be left for the episode to start, because it cannot be cut short.
    pub(crate) fn reserved_time(&self) -> Duration {
        match self.name {
            WRONG_MTU => STALL_TIME,
            PURGE => PURGE_TIME,
            _ => Duration::ZERO,
        }
    }

    fn faults(&self) -> impl Iterator<Item = Fault> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Inject(fault) = step { Some(*fault) } else { None })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}\nsimultaneous start: {}", self.layout, self.simultaneous_start)?;
        for episode in &self.episodes {
            writeln!(f, "{}", episode.name)?;
            episode.steps.iter().try_for_each(|step| writeln!(f, "  {step:?}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn plan(seed: u64) -> Plan {
        Plan::generate(&mut Rng::with_seed(seed), &Selection::all())
    }

    fn plan_with_upgrade(seed: u64) -> Plan {
        let selection = Selection { upgrade_from: Some("old".into()), ..Selection::all() };
        Plan::generate(&mut Rng::with_seed(seed), &selection)
    }

    #[test]
    fn a_seed_determines_its_plan() {
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn a_few_seeds_cover_every_scenario_and_fault() {
        let episodes: Vec<Episode> = (1..=100).flat_map(|seed| plan(seed).episodes).collect();
        assert!(
            SCENARIOS
                .iter()
                .all(|scenario| episodes.iter().any(|episode| episode.name == scenario.name))
        );
        let kinds: BTreeSet<_> =
            episodes.iter().flat_map(Episode::faults).filter_map(Fault::kind).collect();
        assert_eq!(kinds.len(), 19, "{kinds:?}");
    }

    /// Later in a round, the two minutes of CI would leave no time for it.
    #[test]
    fn one_of_the_first_rounds_of_ci_begins_with_a_wrong_mtu() {
        assert!((1..=3).any(|seed| plan(seed).episodes[0].name == WRONG_MTU));
    }

    #[test]
    fn the_purge_rounds_of_ci_cover_every_variant() {
        let selection = Selection { episodes: vec![PURGE], ..Selection::all() };
        let plans = (69..=71).map(|seed| Plan::generate(&mut Rng::with_seed(seed), &selection));
        let steps: Vec<Step> =
            plans.flat_map(|plan| plan.episodes).flat_map(|episode| episode.steps).collect();
        for variant in PurgeVariant::ALL {
            assert!(steps.contains(&Step::PreparePurge(variant)), "{variant:?}");
        }
    }

    #[test]
    fn a_selected_episode_runs_with_every_seed() {
        let names = usable_episodes(&Selection::all()).into_iter();
        for (name, seed) in names.flat_map(|name| (0..20).map(move |seed| (name, seed))) {
            let plan = Plan::generate(
                &mut Rng::with_seed(seed),
                &Selection { episodes: vec![name], ..Selection::all() },
            );
            let names: Vec<_> = plan
                .episodes
                .iter()
                .map(|episode| episode.name)
                .filter(|name| *name != "backup")
                .collect();
            assert_eq!(names, [name], "seed {seed}");
        }
    }

    #[test]
    fn a_plan_without_power_cuts_needs_no_loop_device() {
        for mut plan in (0..50).map(plan) {
            plan.remove_power_cuts();
            assert!(plan.layout.on_ext4.is_empty());
            assert!(
                !plan
                    .episodes
                    .iter()
                    .flat_map(Episode::faults)
                    .any(|fault| matches!(fault, Fault::PowerCut(_)))
            );
        }
    }

    #[test]
    fn a_turnover_keeps_none_of_the_first_machines() {
        for seed in 0..20 {
            let plan = Plan::generate(
                &mut Rng::with_seed(seed),
                &Selection { episodes: vec![TURNOVER], ..Selection::all() },
            );
            for node in plan.layout.nodes.iter() {
                let steps =
                    [Step::Retire(node), Step::Inject(Fault::Rename(node)), Step::RunWait(node)];
                assert!(
                    plan.episodes[0].steps.iter().filter(|step| steps.contains(step)).eq(&steps),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn an_upgrade_of_every_node_precedes_the_usual_plan() {
        for seed in 0..50 {
            let mut extended = plan_with_upgrade(seed);
            let first = extended.episodes.remove(0);
            for node in extended.layout.nodes.iter() {
                assert!(first.faults().any(|fault| fault == Fault::Upgrade(node)), "seed {seed}");
            }
            assert_eq!(extended, plan(seed));
        }
    }

    /// Follows each plan with a model of the cluster.
    #[test]
    fn plans_are_executable_and_never_destroy_every_replica() {
        for seed in 0..3000 {
            let Plan { layout, episodes, .. } = plan_with_upgrade(seed);
            let [mut stopped, mut paused, mut empty, mut full, mut backups] = [NodeSet::EMPTY; 5];
            let mut is_skewed = false;
            let (mut is_cut, mut is_throttled) = (false, false);
            for step in episodes.iter().flat_map(|episode| &episode.steps) {
                let require = |condition: bool| assert!(condition, "seed {seed}: {step:?}");
                let has_idle_disk = |node| stopped.contains(node) && layout.disks.contains(node);
                match *step {
                    Step::Inject(
                        Fault::Kill(node) | Fault::Terminate(node) | Fault::Leave(node),
                    )
                    | Step::Retire(node) => {
                        require(!stopped.union(paused).contains(node));
                        stopped = stopped.with(node);
                        empty = empty.union(NodeSet::of(node).difference(layout.disks));
                    }
                    Step::Inject(Fault::ForceLeave { at, node, .. }) => {
                        require(stopped.contains(node) && !stopped.contains(at))
                    }
                    Step::Inject(Fault::SetSeeds { node, seeds }) => {
                        // The seed is found only by nodes that call it.
                        require(stopped.contains(node) && (node == SEED || seeds.contains(SEED)));
                        require(
                            node != SEED
                                || (stopped == NodeSet::of(SEED) && empty == stopped && !is_cut),
                        );
                    }
                    Step::Inject(Fault::Rename(node)) => {
                        require(stopped.intersection(empty).contains(node))
                    }
                    Step::Inject(Fault::Upgrade(node)) => require(stopped == NodeSet::of(node)),
                    Step::Inject(Fault::Start(node)) => {
                        require(stopped.contains(node));
                        stopped = stopped.without(node);
                    }
                    Step::Inject(Fault::Wipe(node) | Fault::Corrupt(node))
                    | Step::WipeIfHandedOver(node) => {
                        require(has_idle_disk(node));
                        empty = empty.with(node);
                    }
                    Step::Inject(Fault::Backup(node)) => {
                        require(has_idle_disk(node));
                        backups = backups.with(node);
                    }
                    Step::Inject(Fault::Restore(node)) => {
                        require(has_idle_disk(node) && backups.contains(node))
                    }
                    Step::Inject(Fault::Pause(node)) => {
                        require(!stopped.contains(node));
                        paused = paused.with(node);
                    }
                    Step::Inject(Fault::Resume(node)) => paused = paused.without(node),
                    Step::Inject(Fault::FillDisk(node)) => full = full.with(node),
                    Step::Inject(Fault::FreeDisk(node)) => full = full.without(node),
                    Step::Inject(
                        Fault::Partition(..)
                        | Fault::OneWayPartition { .. }
                        | Fault::BlockProbes(_),
                    ) => is_cut = true,
                    Step::Inject(Fault::Throttle { .. }) => is_throttled = true,
                    Step::Inject(Fault::Heal) => (is_cut, is_throttled) = (false, false),
                    Step::Inject(Fault::StepClock { node, .. }) => {
                        require(layout.skewed == NodeSet::of(node));
                        require(layout.fake_clocks.contains(node));
                        is_skewed = true;
                    }
                    Step::Inject(Fault::AdvanceClocks) => {
                        require(layout.fake_clocks == layout.nodes)
                    }
                    Step::PreparePurge(_) | Step::StartPurge { .. } => {
                        require(stopped.is_empty() && !is_cut && !is_skewed)
                    }
                    Step::Purge { node, force } => {
                        require(!stopped.contains(node) && force == (is_cut || !stopped.is_empty()))
                    }
                    Step::Inject(
                        Fault::BlockUdp(_) | Fault::BlockTcp(_) | Fault::WrongMtu { .. },
                    ) => is_cut = true,
                    Step::Inject(Fault::PowerCut(node)) => {
                        require(has_idle_disk(node) && layout.on_ext4.contains(node))
                    }
                    Step::Publish(node)
                    | Step::Challenge(node)
                    | Step::Flood(node, _)
                    | Step::Reunite(node)
                    | Step::Churn(node) => require(!stopped.union(paused).contains(node)),
                    Step::AwaitReception(..) => {
                        require(stopped.union(paused).union(full).union(empty).is_empty())
                    }
                    Step::InterruptRotation { .. } | Step::CompleteRotation { .. } => {
                        require(
                            layout.encrypted && layout.disks == layout.nodes && stopped.is_empty(),
                        );
                    }
                    Step::AttemptRotation { node, down } => {
                        require(down == stopped && !down.contains(node))
                    }
                    Step::AwaitService(nodes) => {
                        require(
                            !is_cut
                                && stopped == layout.nodes.difference(nodes)
                                && nodes.intersection(empty).is_empty(),
                        );
                    }
                    Step::ObserveJoins(members) => {
                        require(stopped.is_empty() && members.intersection(empty).is_empty())
                    }
                    Step::Inject(
                        Fault::KillMirror(_) | Fault::LoseCursor(_) | Fault::StartMirror(_),
                    ) => require(false),
                    Step::Wait(_) => {}
                    Step::AwaitReady(node) | Step::RunWait(node) => {
                        require(!is_cut && stopped.union(paused).union(full).is_empty());
                        empty = empty.without(node);
                    }
                    Step::Settle => {
                        require(
                            !is_cut
                                && !is_throttled
                                && stopped.union(paused).union(full).is_empty(),
                        );
                        empty = NodeSet::EMPTY;
                    }
                }
                require(empty != layout.nodes);
            }
        }
    }
}
