//! SWIM, with the settings of the paper, detects a crash. A node is susceptible while it lists the
//! crashed node as alive, infective while it suspects it, and removed once it lists it as dead.

use super::{Log, Run, Script, lossless_links, name};
use crate::experiment::{Experiment, PacketKind, Round, State};
use crate::members::{published, solo_with_links};
use bruit_proto::PeerId;
use bruit_sim::cycles::{CYCLE, Isolated};
use bruit_swim::{Message, Status, Swim};
use std::ops::RangeInclusive;

/// The supported cluster sizes. Under heavy loss every node suspects most others, so the work grows
/// with the square of the size.
pub(super) const NODES: RangeInclusive<u32> = 3..=64;
/// The number of cycles in which all nodes start probing.
const WARM_UP_CYCLES: u32 = 2;
/// The cycle at whose end the node crashes.
const CRASH_CYCLE: u64 = 1;

pub(super) struct SwimCrash {
    /// The index and the id of the node that crashes.
    victim: (u32, PeerId),
    has_crashed: bool,
    /// For each node, its state and whether it was probing the victim after its last turn.
    previous: Vec<(State, bool)>,
    /// Whether the message of the current turn is a request to ping the victim.
    is_ping_request: bool,
}

pub(super) fn prepare(experiment: &Experiment) -> Run<SwimCrash> {
    let mut solo =
        solo_with_links(experiment.nodes, experiment.seed, published(), lossless_links(experiment));
    solo.run(CYCLE * WARM_UP_CYCLES);
    let victim = (experiment.origin(), solo.protocol(experiment.origin()).me().id());
    let previous = vec![(State::Susceptible, false); experiment.nodes as usize];
    Run::new(
        SwimCrash { victim, has_crashed: false, previous, is_ping_request: false },
        solo,
        experiment,
    )
}

impl Script for SwimCrash {
    type Protocol = Swim;
    type Overlay = Isolated;

    fn act(run: &mut Run<Self>, cycle: u64) {
        if cycle == CRASH_CYCLE {
            let (victim, _) = run.watcher.script.victim;
            run.crash(victim);
            run.watcher.script.has_crashed = true;
            run.watcher.log.note(format!("{} crashes", name(victim)));
        }
    }

    fn delivered(&mut self, _: u32, _: u32, message: &Message) {
        self.is_ping_request =
            matches!(message, Message::PingReq { target, .. } if *target == self.victim.1);
    }

    fn inspect(&mut self, log: &mut Log, node: u32, from: Option<u32>, swim: &Swim) -> State {
        let (victim, id) = self.victim;
        let state = match swim.member(id).map(|member| member.status) {
            _ if node == victim => State::Susceptible,
            Some(Status::Alive) => State::Susceptible,
            Some(Status::Suspect) => State::Infective,
            _ => State::Removed,
        };
        let is_probing = swim.diagnostics().probing() == Some(id);
        let (previous, was_probing) =
            std::mem::replace(&mut self.previous[node as usize], (state, is_probing));
        if let (true, Some(requester)) = (std::mem::take(&mut self.is_ping_request), from) {
            log.note(format!(
                "{} has no ack and asks {} to ping {}",
                name(requester),
                name(node),
                name(victim)
            ));
        }
        match (from, state) {
            _ if state == previous => {}
            (None, State::Infective) => {
                log.note(format!("{} suspects {}", name(node), name(victim)))
            }
            (None, State::Removed) => log.note(format!(
                "{} declares {} dead: the suspicion timed out",
                name(node),
                name(victim)
            )),
            _ => {}
        }
        if self.has_crashed && is_probing && !was_probing {
            log.note(format!("{} pings {}", name(node), name(victim)));
        }
        state
    }

    fn kind(message: &Message) -> PacketKind {
        match message {
            Message::Ping { .. } => PacketKind::Ping,
            Message::PingReq { .. } => PacketKind::PingRequest,
            Message::Ack { .. } => PacketKind::Ack,
            Message::Nack { .. } => PacketKind::Nak,
            _ => PacketKind::Other,
        }
    }

    fn is_over(_: &Run<Self>, round: &Round) -> bool {
        round.cycle > CRASH_CYCLE && round.removed == round.live()
    }
}
