use super::Claim;
use crate::multicast::{MailScenario, mail, overflow};
use crate::paper::Verdict;

pub(super) const LOAD: Claim = Claim {
    name: "mail-load",
    about: "direct mail",
    claim: "load and latency at the sender are O(n)",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let sizes = [10, 100, 1000, 10_000];
        let verdicts = |n: &u32| {
            let measured = mail(*n, MailScenario::NoFailure, effort.seed()).0;
            // The sender sends eight items per millisecond, and the link adds one millisecond.
            // Progress is polled every millisecond, or 200 times in total if that is less often.
            let expected = f64::from((n - 1).div_ceil(8)) / 1e3;
            let last = measured.last.as_secs_f64();
            [
                Verdict::exactly(
                    format!("{n} nodes: messages sent by the sender"),
                    measured.origin_sent,
                    u64::from(*n) - 1,
                ),
                Verdict::range(
                    format!("{n} nodes: time to reach all nodes, s"),
                    last,
                    expected * 0.994 - 1e-3,
                    expected,
                ),
            ]
        };
        sizes[..effort.quick_or_full(3, 4)].iter().flat_map(verdicts).collect()
    },
};

pub(super) const KNOWN: Claim = Claim {
    name: "mail-known",
    about: "direct mail",
    claim: "the sender needs full membership: a node that is missing from its list is never \
            reached",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let n = effort.quick_or_full(200, 10_000);
        let (measured, unknown) = mail(n, MailScenario::PartialView(900_000), effort.seed());
        vec![Verdict::exactly(
            format!("{n} nodes, the sender knows 90 %: nodes never reached"),
            measured.missed,
            unknown.max(1),
        )]
    },
};

pub(super) const LOSES: Claim = Claim {
    name: "mail-loses",
    about: "direct mail",
    claim: "direct mail loses items that are sent while a node is offline or a queue is full \
            (Demers et al. 1987, 1.2)",
    command: "bruit lab paper multicast",
    measure: |effort| {
        const ITEMS: u8 = 40;
        const QUEUE: usize = 16;
        let n = effort.quick_or_full(200, 10_000);
        let (measured, offline) = mail(n, MailScenario::Offline(100_000), effort.seed());
        let (dropped, undelivered) = overflow(n.min(1000), ITEMS, QUEUE, effort.seed());
        let expected = u64::from(ITEMS) - QUEUE as u64;
        vec![
            Verdict::exactly(
                format!("{n} nodes, 10 % offline: nodes never reached"),
                measured.missed,
                offline.max(1),
            ),
            Verdict::exactly(
                format!("{ITEMS} items at once, queue of {QUEUE}: items dropped"),
                dropped,
                expected,
            ),
            Verdict::exactly(
                format!("{ITEMS} items at once, queue of {QUEUE}: items that reached no node"),
                undelivered,
                expected,
            ),
        ]
    },
};

pub(super) const CRASH: Claim = Claim {
    name: "root-crash",
    about: "centralized multicast",
    claim: "if the root crashes in its send loop, some nodes never receive the item",
    command: "bruit lab paper multicast",
    measure: |effort| {
        let n = effort.quick_or_full(200, 10_000);
        let (measured, unserved) = mail(n, MailScenario::Crash, effort.seed());
        vec![Verdict::exactly(
            format!("{n} nodes, the root crashes halfway: nodes never reached"),
            measured.missed,
            unserved.max(1),
        )]
    },
};
