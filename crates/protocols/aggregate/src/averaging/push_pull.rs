use super::{MAX_ACCEPTED, Method, number, put};
use bruit_proto::{Malformed, PeerId, Peers, Reader, Rng, Wire};

const PUSH: u8 = 0;
const PULL: u8 = 1;

/// The state of push-pull averaging: a node's estimate.
///
/// This is the protocol of Jelasity, Montresor, Babaoglu 2005 with the update (a + b) / 2: both
/// nodes adopt the mean of their estimates. The paper's exchange is atomic. Here other exchanges
/// may occur between a request and its reply, so the reply carries a delta instead of the mean. One
/// side then gains exactly what the other loses, in any message order.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Exchange(f64);

/// The two messages of an exchange.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Half {
    /// The request.
    Push {
        /// The sender's estimate.
        estimate: f64,
    },
    /// The reply.
    Pull {
        /// The change that moves the requester to the mean. The sender has already applied the
        /// opposite one.
        delta: f64,
    },
}

impl Method for Exchange {
    type Message = Half;

    fn new(value: f64) -> Exchange {
        Exchange(value)
    }

    fn estimate(&self, _: f64) -> f64 {
        self.0
    }

    fn start_exchange(
        &mut self,
        _: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Half)> {
        Some((peers.one(rng, &|_| false)?, Half::Push { estimate: self.0 }))
    }

    fn on_message(
        &mut self,
        _: f64,
        _: Option<PeerId>,
        message: Half,
    ) -> Result<Option<Half>, &'static str> {
        let delta = match message {
            Half::Push { estimate: theirs } => (theirs - self.0) / 2.0,
            Half::Pull { delta } => delta,
        };
        if (self.0 + delta).abs() > MAX_ACCEPTED {
            return Err("estimate out of range");
        }
        self.0 += delta;
        Ok(matches!(message, Half::Push { .. }).then_some(Half::Pull { delta: -delta }))
    }
}

impl Wire for Half {
    fn encode(&self, out: &mut Vec<u8>) {
        let (tag, number) = match self {
            Half::Push { estimate } => (PUSH, estimate),
            Half::Pull { delta } => (PULL, delta),
        };
        out.push(tag);
        put(out, *number);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Half, Malformed> {
        match input.u8()? {
            PUSH => Ok(Half::Push { estimate: number(input)? }),
            PULL => Ok(Half::Pull { delta: number(input)? }),
            _ => Err(Malformed("unknown push-pull message")),
        }
    }
}
