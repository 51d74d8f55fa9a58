//! HyParView repairs its overlay after a mass failure. A node is susceptible while it has no live
//! neighbour, infective while its active view has both live and crashed nodes, and removed while it
//! has only live ones.

use super::{Log, Run, Script, lossless_links};
use crate::experiment::{Experiment, PacketKind, Round, Share, State};
use crate::overlay::{largest_component, records};
use bruit_data_structures::Roster;
use bruit_hyparview::{Config, HyParView, Message};
use bruit_proto::{PeerId, Peers, Rng};
use bruit_sim::Solo;
use bruit_sim::cycles::{CYCLE, Isolated};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The supported cluster sizes.
pub(super) const NODES: RangeInclusive<u32> = 2..=1_000;
/// The default fraction of the nodes that crash. It leaves a survivor 1.5 of its 5 neighbours,
/// which splits the overlay.
pub(super) const DEFAULT_FAILURES: Share = Share(700_000);
/// The interval between two joins.
const JOIN_INTERVAL: Duration = Duration::from_millis(50);
/// The number of cycles after the last join in which shuffles fill the passive views: three
/// shuffles per node.
const WARM_UP_CYCLES: u32 = 90;
/// The cycle at whose end the nodes crash.
const CRASH_CYCLE: u64 = 2;

pub(super) struct Healing {
    roster: Arc<Roster>,
    /// The nodes that will crash.
    victims: Vec<u32>,
    is_down: Vec<bool>,
    /// The number of live nodes in the largest connected component, at the end of the last cycle.
    largest: u32,
}

pub(super) fn prepare(Share(fail_ppm): Share, experiment: &Experiment) -> Run<Healing> {
    let n = experiment.nodes;
    let config = Arc::new(Config::default());
    let records = records(n);
    let roster = Arc::new(Roster::new(records.iter().map(|record| record.id())));
    let nodes = records
        .into_iter()
        .map(|record| HyParView::new(config.clone(), record).expect("the defaults are valid"));
    let mut solo = Solo::with_roster(
        experiment.seed,
        lossless_links(experiment),
        roster.clone(),
        nodes.collect(),
    );
    let mut rng = Rng::named(experiment.seed, PeerId::NONE, "overlay");
    for node in 1..n {
        let contact = PeerId::contact(1 + u64::from(rng.below(node)));
        solo.command(node, |view, cx| view.join(cx, &[contact]));
        solo.run(JOIN_INTERVAL);
    }
    solo.run(CYCLE * WARM_UP_CYCLES);
    let failures = (u64::from(n) * u64::from(fail_ppm) / 1_000_000).min(u64::from(n) - 1);
    let mut survivors: Vec<u32> = (0..n).collect();
    let victims = (0..failures)
        .map(|_| survivors.swap_remove(rng.below(survivors.len() as u32) as usize))
        .collect();
    Run::new(
        Healing { roster, victims, is_down: vec![false; n as usize], largest: 0 },
        solo,
        experiment,
    )
}

impl Script for Healing {
    type Protocol = HyParView;
    type Overlay = Isolated;

    fn act(run: &mut Run<Self>, cycle: u64) {
        if cycle == CRASH_CYCLE {
            for node in std::mem::take(&mut run.watcher.script.victims) {
                run.crash(node);
                run.watcher.script.is_down[node as usize] = true;
                run.watcher.log.set_edges(node, Vec::new());
            }
            run.inspect_all();
        }
        let edges = &run.watcher.log.edges;
        let live_neighbours = |node: u32| {
            edges[node as usize].iter().copied().filter(|peer| run.solo.is_up(*peer)).collect()
        };
        let largest = largest_component(&run.live(), live_neighbours);
        run.watcher.script.largest = largest;
        run.watcher.log.detail.largest_component = Some(largest);
    }

    fn inspect(&mut self, log: &mut Log, node: u32, _: Option<u32>, view: &HyParView) -> State {
        let indices = (0..view.len()).filter_map(|i| self.roster.index_of(view.get(i)));
        let neighbours: Vec<u32> = indices.map(|index| index as u32).collect();
        let state = match neighbours.iter().filter(|peer| !self.is_down[**peer as usize]).count() {
            0 => State::Susceptible,
            live if live < neighbours.len() => State::Infective,
            _ => State::Removed,
        };
        log.set_edges(node, neighbours);
        state
    }

    fn kind(message: &Message) -> PacketKind {
        match message {
            Message::Neighbour { .. } | Message::Join(_) => PacketKind::Request,
            Message::Ping(_) => PacketKind::Ping,
            Message::Accept { .. } | Message::Ack(_) => PacketKind::Ack,
            Message::Refuse { .. } => PacketKind::Nak,
            _ => PacketKind::Other,
        }
    }

    fn is_over(run: &Run<Self>, round: &Round) -> bool {
        round.cycle > CRASH_CYCLE
            && round.infective == 0
            && run.watcher.script.largest == round.live()
    }
}
