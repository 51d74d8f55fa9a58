//! Adapts Push-Sum to [`Method`], through which [`Averaging`](crate::averaging::Averaging) runs it.

use super::Mass;
use crate::averaging::Method;
use bruit_proto::{PeerId, Peers, Rng};

impl Method for Mass {
    type Message = Mass;

    fn new(value: f64) -> Mass {
        Mass::new(value)
    }

    fn estimate(&self, _: f64) -> f64 {
        Mass::estimate(self)
    }

    fn start_exchange(
        &mut self,
        _: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Mass)> {
        self.push_half(peers, rng)
    }

    fn on_message(
        &mut self,
        _: f64,
        _: Option<PeerId>,
        half: Mass,
    ) -> Result<Option<Mass>, &'static str> {
        self.receive(half);
        Ok(None)
    }
}
