use super::*;
use crate::Event;
use crate::testing::{Rig, from, ms, n, record};
use crate::view::Departure;
use bruit_data_structures::Idle;
use bruit_proto::{CloseReason, Path};

#[test]
fn joiner_doubles_its_attempts_until_a_connection_opens() {
    let mut rig = Rig::new(0);
    let mut joiner = Joiner::FRESH;
    let contacts: Vec<PeerId> = (1..=20).map(n).collect();
    rig.at(0, |cx, view, _| joiner.join(cx, view, &contacts));
    let attempts = [250, 500, 750].map(|at| {
        let attempts = rig.sent().len();
        rig.at(at, |cx, view, _| joiner.on_timer(cx, view));
        attempts
    });
    assert_eq!(attempts, [1, 2, 4]);
    let mut syncs = Syncs::FRESH;
    rig.at(800, |cx, view, _| {
        joiner.on_stream(cx, view, &mut syncs, StreamId(2), StreamEvent::Opened)
    });
    assert_eq!((rig.due(Timer::Join), joiner.take_request()), (None, Some(ms(800))));
}

#[test]
fn join_fails_on_a_leaving_node() {
    let mut rig = Rig::new(1);
    let mut joiner = Joiner::FRESH;
    rig.view.stop(Time::ZERO, Departure::Leave);
    rig.at(0, |cx, view, _| joiner.join(cx, view, &[n(1)]));
    assert_eq!(rig.out.events, [Event::JoinFailed { contact: n(1), why: CloseReason::Refused }]);
}

#[test]
fn queued_joiners_of_a_burst_are_left_out_of_the_digest() {
    let mut rig = Rig::new(0);
    let mut sessions = Sessions::FRESH;
    for i in 1..=5 {
        assert_eq!(rig.view.advertised_digest(), rig.view.members().digest());
        rig.view.add_neighbour(record(i, 1), Time::ZERO);
        let applicant = Applicant { stream: StreamId(i.into()), peer: n(i), is_new: true };
        rig.at(0, |cx, view, _| sessions.admit(cx, view, applicant));
    }
    assert_eq!(rig.view.advertised_digest(), rig.view.members().digest_without([n(5)].into_iter()));
    assert_eq!(rig.due(Timer::Admission), Some(30));
    rig.at(30, |cx, view, pings| sessions.on_timer(cx, view, pings, Timer::Admission));
    assert_eq!(rig.view.advertised_digest(), rig.view.members().digest());
}

#[test]
fn name_is_released_only_if_its_holder_answers_no_check() {
    for is_running in [true, false] {
        let mut rig = Rig::new(1);
        let mut sessions = Sessions::FRESH;
        let apply = |sessions: &mut Sessions, rig: &mut Rig| {
            let claimant = record(1, 2);
            rig.at(0, |cx, view, pings| sessions.screen(cx, view, pings, StreamId(1), 1, &claimant))
        };
        assert!(apply(&mut sessions, &mut rig).is_none());
        assert_eq!(rig.sent(), ["n1: name check 1 session 1"]);
        if is_running {
            rig.at(1, |cx, view, _| sessions.claims.on_ack(cx, view, from(1), 1));
            assert_eq!(rig.sent(), ["stream 1: name taken", "close 1"]);
        }
        for at in [150, 300, 450] {
            rig.at(at, |cx, view, pings| sessions.on_timer(cx, view, pings, Timer::Claim));
        }
        assert_eq!(apply(&mut sessions, &mut rig).is_none(), is_running);
    }
}

#[test]
fn second_mismatch_starts_a_sync_which_compares_buckets_once() {
    let mut rig = Rig::new(1);
    let mut sessions = Sessions::FRESH;
    let origin = Origin { path: Path::new(0, Some(StreamId(1))), ..from(1) };
    let opened = [1_000, 2_000].map(|at| {
        rig.at(at, |cx, view, _| sessions.on_different_digest(cx, view, n(1)));
        rig.sent().len()
    });
    assert_eq!(opened, [0, 1]);
    let ended = [2_010, 2_020].map(|at| {
        let end = Message::SyncEnd { digest: 0, clock: 0 };
        rig.at(at, |cx, view, _| sessions.on_message(cx, view, origin, end)).synced_with
    });
    assert_eq!(ended, [None, Some(n(1))]);
}
