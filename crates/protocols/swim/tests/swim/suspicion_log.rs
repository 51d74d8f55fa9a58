//! The suspicion log: each node's record of why a member has its status.

use crate::common::{Cluster, secs};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Peers, Protocol};
use bruit_swim::{Message, ProbeAction, Status, SuspicionOutcome, SuspicionRecord, Swim, Update};

fn record(c: &Cluster, observer: u32, subject: u32) -> SuspicionRecord {
    c.h.site(observer)
        .diagnostics()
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

/// Makes site 2 receive an update from `sender`.
fn deliver(c: &mut Cluster, sender: PeerId, update: Update) {
    let origin = Origin { peer: Some(sender), path: Path::new(sender.0, None) };
    c.h.turn(2, |swim: &mut Swim, cx: &mut Context<'_, Swim>| {
        swim.on_message(cx, origin, Message::Update(update))
    });
}

/// Makes site 2 receive a suspicion of `accused` from `accuser`.
fn accuse(c: &mut Cluster, accused: u32, accuser: u32) {
    let accuser = c.id(accuser);
    let update = Update::Suspect {
        peer: c.id(accused),
        incarnation: c.h.site(accused).me().incarnation,
        accusers: vec![accuser],
    };
    deliver(c, accuser, update);
}

#[test]
fn refuting_node_records_its_accuser() {
    let mut c = Cluster::joined(5, 4);
    let accuser = c.id(5);
    accuse(&mut c, 3, 5);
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
    assert!(c.h.site(1).diagnostics().last_suspicion(PeerId(77)).is_none());
}

/// Returns what `observer` has concluded about the last death of `subject`.
fn diagnosis(c: &Cluster, observer: u32, subject: u32) -> String {
    let swim = c.h.site(observer);
    swim.diagnostics().last_death(c.id(subject)).expect("the member has died").diagnosis(swim, "it")
}

/// Cuts the sites of `side` off from the other ones of `nodes`.
fn partition(c: &mut Cluster, side: &[u32], nodes: u32) {
    for inside in side {
        for outside in (1..=nodes).filter(|i| !side.contains(i)) {
            c.h.cut(*inside, outside);
            c.h.cut(outside, *inside);
        }
    }
}

#[test]
fn a_death_has_the_diagnosis_of_its_cause() {
    for seed in 0..10 {
        let mut c = Cluster::joined(8, seed);
        c.h.run(secs(30));
        c.h.kill(8);
        c.h.run(secs(40));
        partition(&mut c, &[7], 8);
        c.h.run(secs(40));
        partition(&mut c, &[5, 6], 8);
        c.h.run(secs(40));
        for observer in 1..=4 {
            let [killed, silent, first, second] = [8, 7, 6, 5].map(|i| diagnosis(&c, observer, i));
            assert!(killed.starts_with("the process is"), "seed {seed}: {killed}");
            assert!(silent.starts_with("the host is silent"), "seed {seed}: {silent}");
            let both = [first, second].join("\n");
            assert!(both.contains("may be partitioned"), "seed {seed}: {both}");
        }
    }
}

#[test]
fn an_early_verdict_of_the_watcher_suggests_an_exit() {
    let mut c = Cluster::joined(8, 1);
    c.h.run(secs(30));
    let successor_of_2 = c.h.site(2).next(c.id(2));
    let victim = (3..=8).find(|i| Some(c.id(*i)) != successor_of_2).expect("a member");
    let peer = c.id(victim);
    let by = c.h.site(2).previous(peer).expect("a watcher");
    let incarnation = c.h.site(victim).me().incarnation;
    partition(&mut c, &[victim], 8);
    deliver(&mut c, by, Update::Suspect { peer, incarnation, accusers: vec![by] });
    c.h.run(Duration::from_millis(320));
    deliver(&mut c, by, Update::Dead { peer, incarnation, by });
    assert!(diagnosis(&c, 2, victim).starts_with("the process is probably gone"));
}

#[test]
fn the_last_death_outlasts_the_return_and_later_suspicions() {
    let mut c = Cluster::joined(5, 4);
    c.h.kill(3);
    c.until(secs(20), |c| c.all_see(3, Status::Dead)).expect("all nodes declare it dead");
    assert_eq!([Status::Alive, Status::Dead].map(|it| c.h.site(2).member_count(it)), [4, 1]);
    c.restart(3);
    c.join(3);
    c.until(secs(20), Cluster::agree).expect("it returns");
    let death = c.h.site(2).diagnostics().last_death(c.id(3)).cloned().expect("the death is kept");
    assert!(death.returned > Some(death.at) && !death.accusers(c.h.site(2)).is_empty());
    accuse(&mut c, 3, 5);
    assert_eq!([Status::Alive, Status::Suspect].map(|it| c.h.site(2).member_count(it)), [4, 1]);
    c.h.run(secs(5));
    assert_eq!(outcome(&record(&c, 2, 3)), Some(SuspicionOutcome::Refuted));
    assert_eq!(c.h.site(2).diagnostics().last_death(c.id(3)), Some(&death));
}

#[test]
fn accusations_from_a_site_that_was_cut_off_are_no_silences() {
    let mut refuted = 0;
    for seed in 0..10 {
        let mut c = Cluster::joined(7, seed);
        c.h.run(secs(30));
        partition(&mut c, &[6, 7], 7);
        c.h.run(secs(60));
        c.h.heal();
        c.h.run(secs(60));
        let silences =
            |i| c.h.site(2).diagnostics().recoveries(c.id(i)).map_or(0, |series| series.count);
        assert_eq!([1, 3, 4, 5, 6, 7].map(silences), [0, 0, 0, 0, 1, 1], "seed {seed}");
        refuted += c.h.site(2).counters().refuted;

        accuse(&mut c, 3, 6);
        c.h.run(secs(5));
        assert!(
            c.h.site(2).diagnostics().recoveries(c.id(3)).is_some(),
            "the accuser counts again"
        );
    }
    assert!(refuted > 0, "the returning site accuses the others");
}
