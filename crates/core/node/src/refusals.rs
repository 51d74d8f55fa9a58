//! The addresses that turn this node's connections away without a reply.

use bruit_proto::Time;
use std::net::SocketAddr;
use std::time::Duration;

/// 64 entries of 48 bytes take 3 KiB. A diagnosis needs only one.
const MAX_TRACKED: usize = 64;
/// How long a hang-up keeps its place in a full table, so that the next join round can confirm it.
const RETENTION: Duration = Duration::from_secs(120);

/// How the latest connection to an address was turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The host was reached, and nothing listens at the port.
    PortClosed,
    /// The peer closed the connection without a reply, which a process that exits also does.
    HungUp,
    /// The peer has done so at least twice in a row.
    HungUpRepeatedly,
    /// This machine or a router has no route to the host.
    NoRoute,
}

#[derive(Debug, Default)]
pub(crate) struct Refusals(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    address: SocketAddr,
    refusal: Refusal,
    at: Time,
}

impl Refusals {
    /// Records how a connection has ended. `None` stands for any other result.
    pub(crate) fn record(&mut self, now: Time, address: SocketAddr, refusal: Option<Refusal>) {
        let previous = self.get(address);
        self.0.retain(|entry| entry.address != address);
        let refusal = match (previous, refusal) {
            (_, None) => return,
            (Some(Refusal::HungUp | Refusal::HungUpRepeatedly), Some(Refusal::HungUp)) => {
                Refusal::HungUpRepeatedly
            }
            (_, Some(refusal)) => refusal,
        };
        if self.0.len() == MAX_TRACKED {
            let is_dispensable = |entry: &Entry| {
                matches!(entry.refusal, Refusal::PortClosed | Refusal::NoRoute)
                    || now.since(entry.at) >= RETENTION
            };
            let Some(oldest) = self.0.iter().position(is_dispensable) else { return };
            self.0.remove(oldest);
        }
        self.0.push(Entry { address, refusal, at: now });
    }

    pub(crate) fn get(&self, address: SocketAddr) -> Option<Refusal> {
        self.0.iter().find(|entry| entry.address == address).map(|entry| entry.refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[test]
    fn only_consecutive_hang_ups_are_repeated() {
        let mut refusals = Refusals::default();
        let hung_up = Some(Refusal::HungUp);
        for refusal in [hung_up, None, hung_up, Some(Refusal::PortClosed), hung_up] {
            refusals.record(Time::ZERO, at(1), refusal);
            assert_eq!(refusals.get(at(1)), refusal);
        }
        refusals.record(Time::ZERO, at(1), hung_up);
        assert_eq!(refusals.get(at(1)), Some(Refusal::HungUpRepeatedly));
    }

    #[test]
    fn repetition_is_found_among_more_addresses_than_fit() {
        let mut refusals = Refusals::default();
        for port in (0..1000).chain(0..1000) {
            let refusal = if port < 500 { Refusal::PortClosed } else { Refusal::HungUp };
            refusals.record(Time::ZERO, at(port), Some(refusal));
        }
        assert_eq!(refusals.0.len(), MAX_TRACKED);
        assert_eq!(refusals.get(at(500)), Some(Refusal::HungUpRepeatedly));
    }
}
