use super::Claim;
use crate::multicast::{Outcome, TreeSetup, tree};
use crate::paper::Verdict;
use bruit_multicast::Repair;

/// The maximum number of children of a tree node.
const FAN_OUT: u32 = 4;
/// The packet loss rate of the runs with loss, in parts per million.
const LOSS_PPM: u32 = 50_000;

fn run_tree(n: u32, repair: Repair, loss_ppm: u32, fails: bool, seed: u64) -> (Outcome, u64, u64) {
    tree(n, TreeSetup { fan_out: FAN_OUT, repair, loss_ppm, fails, declared_down: fails }, seed)
}

pub(super) const LATENCY: Claim = Claim {
    name: "tree-latency",
    about: "tree multicast",
    claim: "latency is logarithmic: latency / log2 n is constant in n",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let sizes = [10, 100, 1000, 10_000, 100_000];
        let ratio = |n: &u32| {
            run_tree(*n, Repair::None, 0, false, effort.seed()).0.last.as_secs_f64() * 1e3
                / libm::log2(f64::from(*n))
        };
        let measured: Vec<f64> = sizes[..effort.quick_or_full(3, 5)].iter().map(ratio).collect();
        let (min, max) = measured
            .iter()
            .fold((f64::INFINITY, 0.0f64), |(min, max), x| (min.min(*x), max.max(*x)));
        let claim = format!(
            "time to reach all nodes / log2 n, for n from 10 to {}: maximum / minimum",
            sizes[measured.len() - 1]
        );
        // A tree has only a few levels, so one hop more or less changes the ratio considerably.
        vec![
            Verdict::range(claim, max / min, 1.0, 1.5),
            // Each level takes one millisecond, and a tree with this fan-out has at least
            // log4(3n/4) levels.
            Verdict::range(
                "time to reach all nodes / log2 n: maximum, ms",
                max,
                1.0 / libm::log2(f64::from(FAN_OUT)),
                1.0,
            ),
        ]
    },
};

pub(super) const CUT: Claim = Claim {
    name: "tree-cut",
    about: "tree multicast",
    claim: "a failed inner node cuts off its subtree until ACK or NAK repairs it",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let n = effort.quick_or_full(300, 10_000);
        let verdicts = |(repair, name): (Repair, &str)| {
            let (outcome, descendants, cut_off) = run_tree(n, repair, 0, true, effort.seed());
            let exactly = |claim: &str, measured, expected| {
                Verdict::exactly(format!("{n} nodes, {name}: {claim}"), measured, expected)
            };
            let expected_missed = if repair == Repair::None { descendants } else { 0 };
            [
                exactly("nodes cut off, expected to be its subtree", cut_off, descendants.max(1)),
                exactly("nodes missed in the end", outcome.missed, expected_missed),
            ]
        };
        [(Repair::None, "no repair"), (Repair::ACK, "ACK"), (Repair::NAK, "NAK")]
            .into_iter()
            .flat_map(verdicts)
            .collect()
    },
};

pub(super) const CONTROL: Claim = Claim {
    name: "tree-control",
    about: "tree multicast",
    claim: "repair costs control messages: one acknowledgement per node, or enough session \
            messages to detect loss of the last item",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let n = effort.quick_or_full(300, 10_000);
        let Repair::Nak { sessions, .. } = Repair::NAK else { return Vec::new() };
        let control = |repair| run_tree(n, repair, LOSS_PPM, false, effort.seed()).0;
        let ack = control(Repair::ACK);
        let nak = control(Repair::NAK);
        let row = |claim: &str, measured, low, high| {
            Verdict::range(format!("{n} nodes, 5 % loss, {claim}"), measured, low, high)
        };
        // For one node in ten the item or its acknowledgement is lost, which costs one more request
        // and reply, sometimes two.
        vec![
            row("ACK: control messages per node", ack.control, 0.9, 1.5),
            // A node's session messages minus those lost upstream, plus at most one request and its
            // copies per lost item.
            row(
                "NAK: control messages per node",
                nak.control,
                f64::from(sessions) / 2.0,
                f64::from(sessions + FAN_OUT),
            ),
            row("ACK: nodes missed", ack.missed as f64, 0.0, 0.0),
            row("NAK: nodes missed", nak.missed as f64, 0.0, 0.0),
        ]
    },
};
