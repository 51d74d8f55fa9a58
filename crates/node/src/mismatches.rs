use bruit_proto::{StreamId, Time};
use bruit_wire::Mismatch;
use std::net::SocketAddr;
use std::time::Duration;

/// The most addresses kept with whose nodes this one cannot talk, each way: 64 of 48 bytes are 3 KiB, and so many lines a
/// minute are all that strangers can fill a log with.
pub const MAX_MISMATCHES: usize = 64;

/// Of each it is told again after this long.
const AGAIN: Duration = Duration::from_secs(60);

/// With whom this node cannot talk, and why.
#[derive(Debug, Default)]
pub(crate) struct Mismatches {
    /// Who dialled us. Of its address the port is the connection's alone.
    callers: Vec<Sighting>,
    /// Whom we dialled by address.
    called: Vec<Sighting>,
    /// The last stream that somebody of this node's own name opened to it: perhaps itself.
    pub(crate) echo: Option<StreamId>,
}

#[derive(Debug)]
struct Sighting {
    address: SocketAddr,
    what: Mismatch,
    /// When it was, or is to be.
    told: Time,
    untold: bool,
    /// It was so the last time, too.
    holds: bool,
}

impl Mismatches {
    /// Somebody dialled us and cannot be talked to.
    pub(crate) fn caller(&mut self, now: Time, from: SocketAddr, what: Mismatch) {
        let same = |seen: &Sighting| seen.address.ip() == from.ip() && seen.what == what;
        note(&mut self.callers, same, now, from, what);
    }

    /// What became of the last call to this address.
    pub(crate) fn called(&mut self, now: Time, to: SocketAddr, what: Option<Mismatch>) {
        self.called.iter_mut().filter(|seen| seen.address == to).for_each(|seen| seen.holds = false);
        if let Some(what) = what {
            note(&mut self.called, |seen| seen.address == to && seen.what == what, now, to, what);
        }
    }

    /// Why the last call to this address led nowhere.
    pub(crate) fn of(&self, address: SocketAddr) -> Option<Mismatch> {
        self.called.iter().find(|seen| seen.address == address && seen.holds).map(|seen| seen.what)
    }

    /// The next that is to be told.
    pub(crate) fn next(&mut self) -> Option<(SocketAddr, Mismatch)> {
        let next = self.callers.iter_mut().chain(&mut self.called).find(|seen| seen.untold)?;
        next.untold = false;
        Some((next.address, next.what))
    }
}

/// Keeps it, to be told unless it was within a minute. While a list is full of those that were, no other comes into it.
fn note(list: &mut Vec<Sighting>, same: impl Fn(&Sighting) -> bool, now: Time, address: SocketAddr, what: Mismatch) {
    // That an address is one's own is an answer to who asks, and no trouble.
    let new = Sighting { address, what, told: now, untold: what != Mismatch::Itself, holds: true };
    match list.iter_mut().find(|seen| same(seen)) {
        Some(seen) if now.since(seen.told) < AGAIN => seen.holds = true,
        Some(seen) => *seen = new,
        None => {
            list.retain(|seen| now.since(seen.told) < AGAIN);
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

    fn told(all: &mut Mismatches) -> Vec<SocketAddr> {
        std::iter::from_fn(|| all.next()).map(|x| x.0).collect()
    }

    #[test]
    fn of_each_host_the_same_is_told_once_a_minute() {
        let mut all = Mismatches::default();
        for second in 0..120 {
            all.caller(Time(second * 1_000_000), at(1, 1_000 + second as u16), Mismatch::Key);
            let due = (second % 60 == 0).then_some(at(1, 1_000 + second as u16));
            assert_eq!(told(&mut all), Vec::from_iter(due), "second {second}");
        }
        all.caller(Time(120_000_000), at(2, 7), Mismatch::Key);
        all.caller(Time(120_000_000), at(2, 8), Mismatch::Label);
        assert_eq!(told(&mut all), [at(2, 7), at(2, 8)]);
    }

    #[test]
    fn a_thousand_hosts_fill_no_log() {
        let mut all = Mismatches::default();
        for i in 0..60_000_u64 {
            all.caller(Time(i * 1_000), SocketAddr::from(([10, 1, (i / 250) as u8, (i % 250) as u8], 7)), Mismatch::Key);
        }
        assert_eq!((told(&mut all).len(), all.callers.len()), (MAX_MISMATCHES, MAX_MISMATCHES));
        all.caller(Time(121_000_000), at(1, 1), Mismatch::Key);
        assert_eq!(told(&mut all), [at(1, 1)]);
    }

    #[test]
    fn what_does_not_hold_any_more_is_no_answer() {
        let mut all = Mismatches::default();
        all.called(Time(1), at(1, 1), Some(Mismatch::HungUp));
        assert_eq!((all.of(at(1, 1)), all.of(at(1, 2))), (Some(Mismatch::HungUp), None));
        all.called(Time(2), at(1, 1), None);
        assert_eq!(all.of(at(1, 1)), None);
        all.called(Time(3), at(1, 1), Some(Mismatch::HungUp));
        assert_eq!(all.of(at(1, 1)), Some(Mismatch::HungUp));
        assert_eq!(told(&mut all), [at(1, 1)]);
    }
}
