//! Timed simulation of experiments.

use crate::experiment::FAULT_FREE;
use bruit_lab::experiment::detail::Recording;
use bruit_lab::experiment::timed::*;
use bruit_lab::experiment::{Crash, Experiment, Outcome, Partition, Round, Runnable};

/// The offset basis and the prime of FNV-1a.
const FNV: (u64, u64) = (0xcbf2_9ce4_8422_2325, 0x100_0000_01b3);
/// The packets of one cycle that are recorded before sampling begins.
const PACKETS: usize = 2_000;

fn traces(setup: &str, experiment: &Experiment, latency: &str) -> (Vec<CycleTrace>, Outcome) {
    let mut traces = Vec::new();
    let (setup, latency) =
        (setup.parse().expect("well formed"), latency.parse().expect("valid latency"));
    let subject = Runnable::new(&setup, experiment).expect("valid setup");
    let (outcome, _) = subject.record(
        &Experiment { latency: Some(latency), ..*experiment },
        Recording::default(),
        |trace| {
            traces.push(trace.clone());
            true
        },
    );
    (traces, outcome)
}

/// Reconstructs the node states and the hash after each cycle from the recorded changes alone.
fn reconstruct(traces: &[CycleTrace], nodes: u32) -> Vec<(Vec<u8>, u64)> {
    let (mut now, mut hash) = (vec![0; nodes as usize], FNV.0);
    let one = |trace: &CycleTrace| {
        trace.changes.iter().for_each(|change| now[change.node as usize] = change.now);
        hash = now.iter().fold(hash, |hash, now| (hash ^ u64::from(*now)).wrapping_mul(FNV.1));
        (now.clone(), hash)
    };
    traces.iter().map(one).collect()
}

#[test]
fn recorded_changes_reproduce_the_hash() {
    let crash = Some("20%@3".parse().expect("valid crash"));
    let (traces, outcome) =
        traces("rumor:exchange=push-pull,k=3", &Experiment { crash, ..FAULT_FREE }, "20ms..80ms");
    for (trace, (now, hash)) in traces.iter().zip(reconstruct(&traces, FAULT_FREE.nodes)) {
        let count = |code: u8| now.iter().filter(|now| **now == code).count() as u32;
        let Round { susceptible, infective, removed, .. } = trace.round;
        assert_eq!(
            (susceptible, infective, removed, trace.hash),
            (count(0), count(1), count(2), hash)
        );
        assert!(trace.changes.is_sorted_by_key(|change| change.at_us));
    }
    assert_eq!(traces[3].changes.iter().filter(|change| change.now == CRASHED).count(), 60);
    assert_eq!(traces[0].changes, [Change { at_us: 0, node: 7, now: 1, from: None }]);
    assert!(outcome.over && outcome.cycles + 1 == traces.len() as u64);
}

/// Uses the published FNV-1a test vector for "foobar".
#[test]
fn hash_constants_match_fnv_1a() {
    let hash =
        b"foobar".iter().fold(FNV.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(FNV.1));
    assert_eq!(hash, 0x8594_4171_f739_67e8);
}

#[test]
fn hash_is_deterministic_and_depends_on_every_setting() {
    let last = |setup: &str, experiment: &Experiment, latency: &str| {
        traces(setup, experiment, latency).0.last().unwrap().hash
    };
    let baseline = last("rumor:k=3", &FAULT_FREE, "20ms..80ms");
    assert_eq!(baseline, last("rumor:k=3", &FAULT_FREE, "20ms..80ms"));
    let others = [
        last("rumor:k=2", &FAULT_FREE, "20ms..80ms"),
        last("rumor:k=3", &FAULT_FREE, "20ms..200ms"),
        last("rumor:k=3", &Experiment { seed: 8, ..FAULT_FREE }, "20ms..80ms"),
        last("rumor:k=3", &Experiment { loss_ppm: 10_000, ..FAULT_FREE }, "20ms..80ms"),
        last(
            "rumor:k=3",
            &Experiment { crash: Some(Crash::Nodes { ppm: 100_000, after: 4 }), ..FAULT_FREE },
            "20ms..80ms",
        ),
        last(
            "rumor:k=3",
            &Experiment { cut: Some(Partition { from: 4, to: 6 }), ..FAULT_FREE },
            "20ms..80ms",
        ),
    ];
    assert!(others.iter().all(|other| *other != baseline), "{baseline} {others:?}");
}

/// A node that receives the item later also forwards it later.
#[test]
fn higher_latency_slows_dissemination() {
    let half = |latency| traces("rumor:k=4", &FAULT_FREE, latency).1.t50.expect("the item spreads");
    let (near, far) = (half("1ms"), half("900ms..1100ms"));
    assert!(far > near * 1.25, "{near} {far}");
}

/// The run waits for messages that are still in flight when the last node stops being infective.
#[test]
fn run_ends_with_no_packet_in_flight() {
    let (traces, outcome) = traces("rumor:k=1,feedback=false,contacts=2", &FAULT_FREE, "2s..5s");
    let quiet =
        traces.iter().position(|trace| trace.round.infective == 0).expect("spreading stops");
    assert!(outcome.over && quiet < traces.len() - 1, "{quiet} {}", traces.len());
    let end = traces.len() as u64 * 1_000_000;
    let last =
        traces.iter().flat_map(|trace| &trace.packets).filter_map(|packet| packet.arrives_us).max();
    assert!(last < Some(end), "{last:?}");
}

#[test]
fn packets_follow_the_loss_partition_and_latency_settings() {
    let experiment =
        Experiment { loss_ppm: 200_000, cut: Some(Partition { from: 2, to: 4 }), ..FAULT_FREE };
    let (traces, _) = traces("rumor:exchange=pull,k=4", &experiment, "20ms..80ms");
    let (mut lost, mut all) = (0, 0);
    for packet in traces.iter().flat_map(|trace| &trace.packets) {
        let Packet { sent_us, arrives_us, from, to } = *packet;
        let cut = (1_000_000..3_000_000).contains(&sent_us) && (from < 150) != (to < 150);
        assert!(
            arrives_us.is_none_or(|at| !cut && (20_000..=80_000).contains(&(at - sent_us))),
            "{packet:?}"
        );
        (lost, all) = (lost + u32::from(!cut && arrives_us.is_none()), all + u32::from(!cut));
    }
    assert!((lost as f64 / f64::from(all) - 0.2).abs() < 0.03, "{lost} of {all}");
}

#[test]
fn packets_are_sampled_in_large_runs() {
    let (traces, outcome) =
        traces("rumor:exchange=pull,k=2", &Experiment { nodes: 9_000, ..FAULT_FREE }, "20ms");
    assert!(traces.iter().all(|trace| trace.packets.len() < 2 * PACKETS), "the sample is bounded");
    let sent: u64 = traces.iter().map(|trace| trace.one_in * trace.packets.len() as u64).sum();
    let received = outcome.messages * 9_000.0;
    assert!((sent as f64 / received - 1.0).abs() < 0.02, "{sent} {received}");
    assert!(traces.iter().any(|trace| trace.one_in > 1), "some cycle is sampled");
}

#[test]
fn callback_can_stop_the_run() {
    let mut seen = 0;
    let subject =
        Runnable::new(&"rumor".parse().expect("well formed"), &FAULT_FREE).expect("valid settings");
    let (outcome, _) = subject.record(&FAULT_FREE, Recording::default(), |_| {
        seen += 1;
        seen < 3
    });
    assert_eq!((seen, outcome.over), (3, false));
}

mod delays {
    use bruit_lab::experiment::timed::{CRASHED, Change};
    use bruit_lab::experiment::{Delays, Outcome, State};

    #[test]
    fn percentiles_count_only_live_nodes() {
        let mut delays = Delays::new(4);
        let (informed, removed) = (State::Infective as u8, State::Removed as u8);
        for (at_us, node, now) in [
            (0, 0, informed),
            (5_000, 1, CRASHED),
            (20_000, 2, informed),
            (25_000, 0, removed),
            (31_000, 3, informed),
        ] {
            delays.record(&Change { at_us, node, now, from: None });
        }
        let mut outcome = Outcome::default();
        delays.write_to(&mut outcome);
        assert_eq!((outcome.t50, outcome.t99, outcome.last), (Some(0.02), Some(0.031), 0.031));
    }
}
