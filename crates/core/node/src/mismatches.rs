use bruit_proto::{StreamId, Time};
use bruit_wire::Mismatch;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum number of mismatches tracked per direction, inbound and outbound. 64 entries of 48
/// bytes take 3 KiB. This also limits the log lines per minute that unknown senders can cause.
pub const MAX_MISMATCHES: usize = 64;

/// The minimum time between two reports of the same mismatch.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The addresses with which the local node cannot communicate, and the reasons.
#[derive(Debug, Default)]
pub(crate) struct Mismatches {
    /// Mismatches on inbound connections. The port of each address is ephemeral.
    inbound: Vec<Sighting>,
    /// Mismatches on outbound connections.
    outbound: Vec<Sighting>,
    /// The last inbound stream from a node with the local name, which may be the local node itself.
    pub(crate) own_id_stream: Option<StreamId>,
}

#[derive(Debug)]
struct Sighting {
    address: SocketAddr,
    mismatch: Mismatch,
    /// When the mismatch was last queued for reporting.
    reported_at: Time,
    unreported: bool,
    /// Whether the mismatch also occurred on the latest connection.
    is_current: bool,
}

impl Mismatches {
    /// Records a mismatch on an inbound connection.
    pub(crate) fn on_inbound(&mut self, now: Time, from: SocketAddr, mismatch: Mismatch) {
        let same = |seen: &Sighting| seen.address.ip() == from.ip() && seen.mismatch == mismatch;
        record(&mut self.inbound, same, now, from, mismatch);
    }

    /// Records the result of an outbound connection: a mismatch, or `None` if there was none.
    pub(crate) fn on_outbound(&mut self, now: Time, to: SocketAddr, mismatch: Option<Mismatch>) {
        for seen in self.outbound.iter_mut().filter(|seen| seen.address == to) {
            seen.is_current = false;
        }
        if let Some(mismatch) = mismatch {
            record(
                &mut self.outbound,
                |seen| seen.address == to && seen.mismatch == mismatch,
                now,
                to,
                mismatch,
            );
        }
    }

    /// Returns the mismatch of the latest connection to `address`, if it had one.
    pub(crate) fn get(&self, address: SocketAddr) -> Option<Mismatch> {
        self.outbound
            .iter()
            .find(|seen| seen.address == address && seen.is_current)
            .map(|seen| seen.mismatch)
    }

    /// Takes the next unreported mismatch.
    pub(crate) fn next(&mut self) -> Option<(SocketAddr, Mismatch)> {
        let next =
            self.inbound.iter_mut().chain(&mut self.outbound).find(|seen| seen.unreported)?;
        next.unreported = false;
        Some((next.address, next.mismatch))
    }
}

/// Adds a mismatch to `list` for reporting, unless it was reported within the last minute. While
/// the list is full of recent entries, new ones are ignored.
fn record(
    list: &mut Vec<Sighting>,
    same: impl Fn(&Sighting) -> bool,
    now: Time,
    address: SocketAddr,
    mismatch: Mismatch,
) {
    // Connecting to the local node's own address is not an error. It can be queried but is not
    // reported.
    let new = Sighting {
        address,
        mismatch,
        reported_at: now,
        unreported: mismatch != Mismatch::Itself,
        is_current: true,
    };
    match list.iter_mut().find(|seen| same(seen)) {
        Some(seen) if now.since(seen.reported_at) < REPORT_INTERVAL => seen.is_current = true,
        Some(seen) => *seen = new,
        None => {
            list.retain(|seen| now.since(seen.reported_at) < REPORT_INTERVAL);
            if list.len() < MAX_MISMATCHES {
                list.push(new);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: u8, port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, host], port))
    }

    fn take_reports(mismatches: &mut Mismatches) -> Vec<SocketAddr> {
        std::iter::from_fn(|| mismatches.next()).map(|x| x.0).collect()
    }

    #[test]
    fn repeated_mismatch_is_reported_once_a_minute_per_host() {
        let mut mismatches = Mismatches::default();
        for second in 0..120 {
            mismatches.on_inbound(
                Time(second * 1_000_000),
                at(1, 1_000 + second as u16),
                Mismatch::Key,
            );
            let due = (second % 60 == 0).then_some(at(1, 1_000 + second as u16));
            assert_eq!(take_reports(&mut mismatches), Vec::from_iter(due), "second {second}");
        }
        mismatches.on_inbound(Time(120_000_000), at(2, 7), Mismatch::Key);
        mismatches.on_inbound(Time(120_000_000), at(2, 8), Mismatch::Label);
        assert_eq!(take_reports(&mut mismatches), [at(2, 7), at(2, 8)]);
    }

    #[test]
    fn reports_from_many_hosts_are_bounded() {
        let mut mismatches = Mismatches::default();
        for i in 0..60_000_u64 {
            mismatches.on_inbound(
                Time(i * 1_000),
                SocketAddr::from(([10, 1, (i / 250) as u8, (i % 250) as u8], 7)),
                Mismatch::Key,
            );
        }
        assert_eq!(
            (take_reports(&mut mismatches).len(), mismatches.inbound.len()),
            (MAX_MISMATCHES, MAX_MISMATCHES)
        );
        mismatches.on_inbound(Time(121_000_000), at(1, 1), Mismatch::Key);
        assert_eq!(take_reports(&mut mismatches), [at(1, 1)]);
    }

    #[test]
    fn successful_connection_clears_the_mismatch() {
        let mut mismatches = Mismatches::default();
        mismatches.on_outbound(Time(1), at(1, 1), Some(Mismatch::HungUp));
        assert_eq!(
            (mismatches.get(at(1, 1)), mismatches.get(at(1, 2))),
            (Some(Mismatch::HungUp), None)
        );
        mismatches.on_outbound(Time(2), at(1, 1), None);
        assert_eq!(mismatches.get(at(1, 1)), None);
        mismatches.on_outbound(Time(3), at(1, 1), Some(Mismatch::HungUp));
        assert_eq!(mismatches.get(at(1, 1)), Some(Mismatch::HungUp));
        assert_eq!(take_reports(&mut mismatches), [at(1, 1)]);
    }
}
