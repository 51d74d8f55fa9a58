//! The suspicion log: each node's record of why a member has its status.

use crate::common::{Cluster, secs};
use bruit_proto::{Context, Origin, Path, PeerId, Protocol};
use bruit_swim::{Message, ProbeAction, Status, SuspicionOutcome, SuspicionRecord, Swim, Update};

fn record(c: &Cluster, observer: u32, subject: u32) -> SuspicionRecord {
    c.h.site(observer)
        .last_suspicion(c.id(subject))
        .cloned()
        .expect("the member has a suspicion record")
}

fn outcome(record: &SuspicionRecord) -> Option<SuspicionOutcome> {
    record.end.map(|end| end.how)
}

#[test]
fn accusers_and_probe_steps_are_recorded() {
    let mut c = Cluster::joined(8, 3);
    c.h.run(secs(5));
    let before = c.h.now();
    c.h.kill(3);
    c.until(secs(20), |c| c.all_see(3, Status::Dead)).expect("all nodes declare it dead");
    let others = [1, 2, 4, 5, 6, 7, 8];
    let records: Vec<(u32, SuspicionRecord)> = others.map(|i| (i, record(&c, i, 3))).into();
    for (i, record) in &records {
        assert!(
            record.since > before
                && outcome(record) == Some(SuspicionOutcome::Dead)
                && !record.accusers.is_empty(),
            "{i}: {record:?}"
        );
        assert!(
            record.accusers.windows(2).all(|two| two[0].1 <= two[1].1)
                && record.accusers[0].1 == record.since,
            "{i}: {record:?}"
        );
        // A node that detected the failure itself is the first accuser in its own record, and has
        // probe steps.
        assert_eq!(record.from.is_none(), record.accusers[0].0 == c.id(*i), "{i}: {record:?}");
        assert!(record.from.is_some() || !record.probe.is_empty(), "{i}: {record:?}");
    }
    let (_, first) = records
        .iter()
        .filter(|(_, record)| record.from.is_none())
        .min_by_key(|(_, record)| record.since)
        .expect("a prober");
    let actions: Vec<ProbeAction> = first.probe.iter().map(|step| step.what).collect();
    assert_eq!(actions[..2], [ProbeAction::Ping, ProbeAction::Ping], "{first:?}");
    assert!(
        actions[2..5].iter().all(|action| matches!(action, ProbeAction::Helper(_)))
            && actions[5] == ProbeAction::Stream,
        "{first:?}"
    );
    assert!(
        actions.last() == Some(&ProbeAction::Silence)
            && actions.iter().any(|action| matches!(action, ProbeAction::Nack(_))),
        "{first:?}"
    );
    let [ping, repeat] = [0, 1].map(|i| first.probe[i].at);
    let timeout = bruit_swim::Config::of(bruit_swim::Profile::Lan).probe_timeout;
    assert!(repeat.since(ping).as_millis().abs_diff(timeout.as_millis()) <= 1, "{first:?}");
    assert_eq!(
        first.probe.last().map(|step| step.at),
        Some(first.since),
        "the suspicion starts when the probe fails"
    );
    assert_eq!(first.health, 0, "the score is recorded before the failed probe raises it");
}

#[test]
fn refuting_node_records_its_accuser() {
    let mut c = Cluster::joined(5, 4);
    let (accused, accuser) = (c.id(3), c.id(5));
    let origin = Origin { peer: Some(accuser), path: Path::new(accuser.0, None) };
    let update = Update::Suspect {
        peer: accused,
        incarnation: c.h.site(3).me().incarnation,
        accusers: vec![accuser],
    };
    c.h.turn(2, |swim: &mut Swim, cx: &mut Context<'_, Swim>| {
        swim.on_message(cx, origin, Message::Update(update))
    });
    assert_eq!(outcome(&record(&c, 2, 3)), None, "the suspicion is still active");
    c.until(secs(2), |c| c.all_see(3, Status::Alive) && c.agree()).expect("the suspect refutes");
    let (received, own) = (record(&c, 2, 3), record(&c, 3, 3));
    assert_eq!(
        (outcome(&received), received.from, received.accusers[0].0),
        (Some(SuspicionOutcome::Refuted), Some(accuser), accuser)
    );
    assert!(received.probe.is_empty(), "no probe failed");
    assert_eq!((outcome(&own), own.accusers[0].0), (Some(SuspicionOutcome::Refuted), accuser));
}

#[test]
fn graceful_leave_has_no_accusers() {
    let mut c = Cluster::joined(5, 6);
    c.h.turn(3, Swim::leave);
    c.until(secs(5), |c| c.all_see(3, Status::Left)).expect("all nodes see the leave");
    let record = record(&c, 1, 3);
    assert!(
        outcome(&record) == Some(SuspicionOutcome::Left)
            && record.accusers.is_empty()
            && record.end.is_some_and(|end| end.from.is_some())
    );
    assert!(c.h.site(1).last_suspicion(PeerId(77)).is_none());
}
