//! Experiments on a [topology](crate::topology).

use super::{
    AnySubject, Engine, Estimate, Experiment, Outcome, PacketKind, Setup, Standalone, State,
    Subject,
};
use crate::topology::{Graph, LinkCounters, LinkTraffic, Topology};
use bruit_proto::{Context, PeerId, Peers, Protocol, Wall};
use bruit_sim::cycles::Overlay;
use std::rc::Rc;
use std::sync::Arc;

/// The names of the subjects that compute an average on a graph.
pub(super) const AVERAGING: [&str; 3] = ["push-sum", "push-pull-averaging", "flow-updating"];

/// An epidemic protocol whose nodes have only their neighbours in a graph as peers.
#[derive(Clone, Debug)]
pub struct OnGraph {
    pub(super) standalone: Standalone,
    topology: Topology,
}

impl OnGraph {
    /// Validates `setup`, which must not contain the topology itself.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, or if the protocol or an option is incompatible
    /// with a topology.
    pub(super) fn new(
        setup: &Setup,
        topology: Topology,
        experiment: &Experiment,
    ) -> Result<OnGraph, String> {
        if let Some(reason) = incompatibility(&setup.name) {
            let name = Setup::new(&setup.name).display_name();
            return Err(format!(
                "{name} cannot run on a topology, because {reason}: use gossip, anti-entropy or \
                 gossip averaging"
            ));
        }
        if setup.settings().any(|(key, _)| key == "miss") {
            return Err("miss cannot be used with a topology, because its formula assumes that \
                        every node can contact every other: set k, or use stop=linked"
                .into());
        }
        if experiment.churn_ppm > 0 {
            return Err("--churn cannot be used with a topology, because a new node has no place \
                        in the graph: use --crash"
                .into());
        }
        if let Some(list) =
            topology.edge_list().filter(|list| list.graph().nodes() != experiment.nodes)
        {
            let path = list.path();
            let nodes = list.graph().nodes();
            return Err(format!(
                "{path} has {nodes} nodes, but --nodes is {}: omit --nodes",
                experiment.nodes
            ));
        }
        Ok(OnGraph { standalone: Standalone::new(setup, experiment)?, topology })
    }

    /// Runs the experiment. Inlining this would make every calling crate compile all subjects
    /// again.
    #[inline(never)]
    pub(super) fn run(
        &self,
        experiment: &Experiment,
        rehearsed: Option<u32>,
        engine: Engine<'_>,
    ) -> (Outcome, Option<LinkTraffic>) {
        let graph = self.topology.graph(experiment.nodes, experiment.seed);
        let is_disconnected =
            self.topology.edge_list().is_some() && graph.components().sizes.len() > 1;
        // An estimate keeps changing within its component, so averaging is never confined.
        let may_split =
            (is_disconnected || experiment.crash.is_some()) && !self.standalone.estimates();
        let (outcome, traffic) = match &self.standalone {
            Standalone::Rumor(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            Standalone::BackedRumor(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            Standalone::AntiEntropy(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            Standalone::PushSum(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            Standalone::PushPull(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            Standalone::FlowUpdating(subject) => {
                run(subject, graph, may_split, experiment, rehearsed, engine)
            }
            other => unreachable!("{other:?} is incompatible with a topology"),
        };
        (Outcome { links: Some(traffic.summary()), ..outcome }, Some(traffic))
    }
}

/// Returns the reason why the subject `name` cannot run on a graph, or `None` if it can.
fn incompatibility(name: &str) -> Option<&'static str> {
    match name {
        "rumor" | "antientropy" => None,
        _ if AVERAGING.contains(&name) => None,
        "mail" => Some("its origin sends to every node itself, and no node forwards"),
        "tree" | "aggregate" => Some("its tree is computed from the list of all nodes"),
        "flood" => Some("it chooses its own neighbours"),
        _ => Some("its nodes form a cluster in which each can contact every other"),
    }
}

fn run<S: Subject>(
    subject: &S,
    graph: Arc<Graph>,
    may_split: bool,
    experiment: &Experiment,
    rehearsed: Option<u32>,
    engine: Engine<'_>,
) -> (Outcome, LinkTraffic) {
    let restricted = Restricted { subject, links: Rc::new(LinkCounters::new(graph)), may_split };
    let outcome = restricted.run(experiment, rehearsed, engine);
    (outcome, Rc::into_inner(restricted.links).expect("the engine has been dropped").finish())
}

/// Returns whether the item is confined: it cannot spread further, because the graph is
/// disconnected or crashes have split it. `state` returns `None` for a crashed node.
pub(super) fn is_confined<S: Subject>(graph: &Graph, state: impl Fn(u32) -> Option<State>) -> bool {
    let is_active = |node: u32| {
        let mut neighbours = graph.neighbours(node).filter_map(&state);
        match state(node) {
            None | Some(State::Susceptible) => false,
            Some(_) if S::ENDLESS => neighbours.any(|state| state == State::Susceptible),
            // A rumor stays hot forever at a node that has no live neighbour.
            Some(state) => state == State::Infective && neighbours.next().is_some(),
        }
    };
    !(0..graph.nodes()).any(is_active)
}

/// The overlay in which each node's peers are its neighbours.
struct Neighbours(Arc<Graph>);

impl Overlay for Neighbours {
    type View<'a> = Row<'a>;

    fn len(&self) -> u32 {
        self.0.nodes()
    }
    fn view(&self, i: u32) -> Row<'_> {
        Row(self.0.peers(i))
    }
}

/// The peer table of one node: the sorted indices of its neighbours. Indices take half the cache
/// space of ids.
struct Row<'a>(&'a [u32]);

fn id(index: &u32) -> PeerId {
    PeerId(u64::from(*index) + 1)
}

impl Peers for Row<'_> {
    fn len(&self) -> u32 {
        self.0.len() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        id(&self.0[i as usize])
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.0.binary_search_by_key(&peer, id).is_ok()
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        let after = &self.0[self.0.partition_point(|index| id(index) <= peer)..];
        after.first().or(self.0.first()).map(id)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let before = &self.0[..self.0.partition_point(|index| id(index) < peer)];
        before.last().or(self.0.last()).map(id)
    }
}

/// A subject whose overlay is replaced by a graph.
struct Restricted<'a, S> {
    subject: &'a S,
    links: Rc<LinkCounters>,
    may_split: bool,
}

impl<S: Subject> Subject for Restricted<'_, S> {
    type Protocol = S::Protocol;
    type Overlay = Neighbours;
    const ENDLESS: bool = S::ENDLESS;
    const HOP_BY_HOP: bool = S::HOP_BY_HOP;
    const IN_TURN: bool = S::IN_TURN;

    fn overlay(&self, _: &Experiment) -> Neighbours {
        Neighbours(Arc::clone(self.links.graph()))
    }
    fn links(&self) -> Option<&Rc<LinkCounters>> {
        Some(&self.links)
    }
    fn split_graph(&self) -> Option<&Graph> {
        self.may_split.then(|| &**self.links.graph())
    }
    fn wall_start(&self) -> Wall {
        self.subject.wall_start()
    }
    fn node(&self, me: PeerId) -> S::Protocol {
        self.subject.node(me)
    }
    fn begin(&self, protocol: &mut S::Protocol, cx: &mut Context<'_, S::Protocol>) {
        self.subject.begin(protocol, cx);
    }
    fn state(&self, protocol: &S::Protocol) -> State {
        self.subject.state(protocol)
    }
    fn estimate(&self, protocol: &S::Protocol) -> Option<Estimate> {
        self.subject.estimate(protocol)
    }
    fn is_quiet(&self, protocol: &S::Protocol) -> bool {
        self.subject.is_quiet(protocol)
    }
    fn is_send(message: &<Self::Protocol as Protocol>::Message) -> bool {
        S::is_send(message)
    }
    fn message_size(message: &<Self::Protocol as Protocol>::Message) -> usize {
        S::message_size(message)
    }
    fn kind(message: &<Self::Protocol as Protocol>::Message) -> PacketKind {
        S::kind(message)
    }
    fn copies_sent(&self, protocol: &S::Protocol) -> u64 {
        self.subject.copies_sent(protocol)
    }
    fn repaired(&self, protocol: &S::Protocol) -> u64 {
        self.subject.repaired(protocol)
    }
}
