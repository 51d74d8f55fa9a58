use super::{Method, number, put};
use bruit_proto::{Malformed, PeerId, Peers, Reader, Rng, Wire};

/// The number of neighbours that a node seeks. A random graph of this degree mixes nearly as well
/// as a complete one, and each neighbour is contacted often enough to repair lost messages quickly.
const TARGET_NEIGHBOURS: usize = 5;
/// One contact in this many goes to a non-neighbour, which reconnects the components that a
/// partition has left.
const NEW_PEER_ODDS: u32 = 16;
/// The maximum number of neighbours. Links that other nodes initiate are accepted up to this limit.
const MAX_NEIGHBOURS: usize = 32;
/// The number of consecutive unanswered contacts after which a neighbour is dropped. At 20% loss a
/// live neighbour is dropped about once in a thousand times, and is restored by its next message.
const MAX_UNANSWERED: u8 = 7;

const REQUEST: u8 = 0;
const REPLY: u8 = 1;

/// The state of Flow Updating: the cumulative flow from a node to each of its neighbours.
///
/// Following Jesus, Baquero, Almeida 2009, the estimate is the value minus all flows, and the two
/// ends of a link hold opposite flows. A message overwrites the receiver's flow, so a lost, late or
/// duplicated one is repaired by the next. The flow to a failed neighbour is simply dropped.
///
/// In the paper, each node sends to all neighbours every round and adopts the mean of all their
/// estimates. Here two neighbours adopt the mean of their two estimates, which takes two messages
/// per cycle regardless of the degree.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Flows {
    /// The links, ordered from least to most recently used.
    links: Vec<Link>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Link {
    peer: PeerId,
    flow: f64,
    /// The number of contacts since the last message from the peer.
    unanswered: u8,
}

/// A Flow Updating message. It carries the cumulative flow from the sender to the receiver.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Flow {
    /// A request. The receiver moves to the mean of both estimates and replies.
    Request {
        /// The cumulative flow from the sender to the receiver.
        flow: f64,
        /// The sender's estimate.
        estimate: f64,
    },
    /// The reply to a request.
    Reply {
        /// The updated flow from the sender to the receiver.
        flow: f64,
    },
}

impl Flows {
    /// Returns the number of neighbours.
    pub fn len(&self) -> usize {
        self.links.len()
    }

    /// Returns `true` if there are no neighbours.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }
}

impl Method for Flows {
    type Message = Flow;

    fn new(_: f64) -> Flows {
        Flows::default()
    }

    fn estimate(&self, value: f64) -> f64 {
        value - self.links.iter().map(|link| link.flow).sum::<f64>()
    }

    fn start_exchange(
        &mut self,
        value: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Flow)> {
        self.links.retain(|link| link.unanswered < MAX_UNANSWERED);
        let estimate = self.estimate(value);
        let links = &self.links;
        if links.len() < TARGET_NEIGHBOURS
            || links.len() < MAX_NEIGHBOURS && rng.below(NEW_PEER_ODDS) == 0
        {
            let candidate = peers.one(rng, &|peer| links.iter().any(|link| link.peer == peer));
            if let Some(peer) = candidate {
                return Some((peer, Flow::Request { flow: 0.0, estimate }));
            }
        }
        let link = self.links.first_mut()?;
        link.unanswered += 1;
        let peer = link.peer;
        let flow = link.flow;
        self.links.rotate_left(1);
        Some((peer, Flow::Request { flow, estimate }))
    }

    fn on_message(
        &mut self,
        value: f64,
        from: Option<PeerId>,
        message: Flow,
    ) -> Result<Option<Flow>, &'static str> {
        let peer = from.ok_or("flow from an unidentified sender")?;
        self.forget(peer);
        if self.links.len() == MAX_NEIGHBOURS {
            return Ok(None);
        }
        let (Flow::Request { flow, .. } | Flow::Reply { flow }) = message;
        self.links.push(Link { peer, flow: -flow, unanswered: 0 });
        let Flow::Request { estimate, .. } = message else { return Ok(None) };
        let delta = (self.estimate(value) - estimate) / 2.0;
        let link = self.links.last_mut().expect("the link was just pushed");
        link.flow += delta;
        Ok(Some(Flow::Reply { flow: link.flow }))
    }

    fn forget(&mut self, peer: PeerId) {
        self.links.retain(|link| link.peer != peer);
    }
}

impl Wire for Flow {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Flow::Request { flow, estimate } => {
                out.push(REQUEST);
                put(out, *flow);
                put(out, *estimate);
            }
            Flow::Reply { flow } => {
                out.push(REPLY);
                put(out, *flow);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Flow, Malformed> {
        match input.u8()? {
            REQUEST => Ok(Flow::Request { flow: number(input)?, estimate: number(input)? }),
            REPLY => Ok(Flow::Reply { flow: number(input)? }),
            _ => Err(Malformed("unknown flow-updating message")),
        }
    }
}
