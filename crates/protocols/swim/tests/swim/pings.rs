//! User-requested pings, which measure reachability without affecting membership.

use crate::common::{Cluster, secs};
use bruit_proto::{Duration, Protocol};
use bruit_swim::{Event, Refused, Status};

/// Returns the result of the ping with sequence number `expected_seq`, or `None` if it is still in
/// flight.
fn outcome(c: &mut Cluster, i: u32, expected_seq: u32) -> Option<Option<Duration>> {
    c.h.events(i).into_iter().find_map(|e| match e {
        Event::Pinged { seq, rtt, .. } if seq == expected_seq => Some(rtt),
        _ => None,
    })
}

#[test]
fn ack_reports_the_round_trip_time() {
    let mut c = Cluster::joined(4, 1);
    let seq = c.h.turn(1, |s, cx| s.ping(cx, "n2")).expect("the member is known");
    c.h.run(Duration::from_millis(200));
    let rtt = outcome(&mut c, 1, seq)
        .expect("the ping has completed")
        .expect("the ping was acknowledged");
    assert!(rtt > Duration::ZERO && rtt < Duration::from_millis(50), "{rtt:?}");
}

/// With one direction cut, any number of lost user pings causes no suspicion and leaves the local
/// health unchanged. The failure detector still reaches the member through helpers.
#[test]
fn lost_pings_cause_no_suspicion() {
    let mut c = Cluster::joined(4, 2);
    c.h.cut(1, 2);
    let before = c.h.site(1).counters();
    for _ in 0..20 {
        let seq = c.h.turn(1, |s, cx| s.ping(cx, "n2")).expect("the member is known");
        c.h.run(secs(1));
        assert_eq!(outcome(&mut c, 1, seq), Some(None));
    }
    let after = c.h.site(1).counters();
    assert_eq!((after.suspicions, after.probes_failed), (before.suspicions, before.probes_failed));
    assert_eq!(c.h.site(1).health(), 0);
    assert_eq!(c.sees(1, 2), Some(Status::Alive));
}

#[test]
fn dead_members_can_be_pinged_and_unknown_names_cannot() {
    let mut c = Cluster::joined(4, 3);
    c.h.kill(2);
    c.until(secs(10), |c| c.all_see(2, Status::Dead)).expect("the member is known");
    let seq = c.h.turn(1, |s, cx| s.ping(cx, "n2")).expect("the member is known");
    c.h.run(secs(1));
    assert_eq!(outcome(&mut c, 1, seq), Some(None));
    for name in ["n1", "nobody"] {
        assert_eq!(c.h.turn(1, |s, cx| s.ping(cx, name)), Err(Refused::Unknown(name.into())));
    }
}

/// A paused node cannot receive acks, so the pause does not count towards the timeout.
#[test]
fn local_pause_extends_the_timeout() {
    let mut c = Cluster::joined(2, 5);
    c.h.cut(1, 2);
    let seq = c.h.turn(1, |s, cx| s.ping(cx, "n2")).expect("the member is known");
    c.h.turn(1, |s, cx| s.on_pause(cx, secs(1)));
    c.h.run(Duration::from_millis(1500));
    assert_eq!(outcome(&mut c, 1, seq), None);
    c.h.run(secs(1));
    assert_eq!(outcome(&mut c, 1, seq), Some(None));
}
