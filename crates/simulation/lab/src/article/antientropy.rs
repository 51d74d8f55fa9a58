use super::rumor::push;
use super::{Claim, Effort};
use crate::antientropy::spread::{Metrics, Setup, idle_bytes, run};
use crate::antientropy::stale;
use crate::epidemic::sample;
use crate::paper::{Mean, Verdict};
use bruit_antientropy::{Compare, Config};
use bruit_proto::Duration;
use bruit_rumor as rumor;

/// The comparison methods and their labels.
const METHODS: [(Compare, &str); 4] = [
    (Compare::Full, "full exchange"),
    (Compare::Recent { within: Duration::from_secs(60) }, "checksum and recent updates"),
    (Compare::PeelBack, "peel-back"),
    (Compare::Merkle, "Merkle tree"),
];

/// Spreads one item by the method `compare`.
fn spread(compare: Compare, loss_ppm: u32, effort: Effort) -> Metrics {
    let setup = Setup {
        nodes: effort.quick_or_full(64, 1000),
        items: 100,
        loss_ppm,
        after: 20,
        seed: effort.seed(),
    };
    run(&Config { compare, ..Config::default() }, setup).expect("valid config")
}

pub(super) const RESIDUE: Claim = Claim {
    name: "antientropy-residue",
    about: "anti-entropy",
    claim: "anti-entropy reaches every node despite message loss (Demers et al. 1987, 1.3)",
    command: "bruit lab article antientropy-residue",
    measure: |effort| {
        let verdict = |(compare, name): (Compare, &str)| {
            let metrics = spread(compare, 200_000, effort);
            Verdict::range(
                format!("{name}, 20 % loss: fraction of nodes never reached"),
                metrics.residue,
                0.0,
                0.0,
            )
            .percentage()
        };
        METHODS.map(verdict).to_vec()
    },
};

pub(super) const ENDLESS: Claim = Claim {
    name: "antientropy-endless",
    about: "anti-entropy",
    claim: "anti-entropy never stops: after convergence each node still sends a request per \
            cycle, whereas a rumor causes no traffic",
    command: "bruit lab article antientropy-endless rumor-ends",
    measure: |effort| {
        let verdict = |(compare, name): (Compare, &str)| {
            let metrics = spread(compare, 0, effort);
            let claim = format!("{name}: messages per node per cycle after convergence");
            Verdict::range(claim, metrics.idle_messages, 1.0, f64::INFINITY)
        };
        METHODS.map(verdict).to_vec()
    },
};

pub(super) const GROWS: Claim = Claim {
    name: "antientropy-grows",
    about: "anti-entropy",
    claim: "bytes per node grow with the data size for full exchange, but not for checksums",
    command: "bruit lab article antientropy-grows",
    measure: |effort| {
        let items = effort.quick_or_full(1_000, 10_000);
        let times = items as f64 / 100.0;
        let grows = |compare| {
            idle_bytes(compare, 8, items, effort.seed())
                / idle_bytes(compare, 8, 100, effort.seed())
        };
        let claim =
            |method: &str| format!("{times} times the data, {method}: growth factor of bytes");
        vec![
            Verdict::near(claim("full exchange"), grows(Compare::Full), times, 0.1),
            Verdict::range(claim("Merkle tree"), grows(Compare::Merkle), 1.0, 1.0),
        ]
    },
};

pub(super) const STALE: Claim = Claim {
    name: "antientropy-stale",
    about: "anti-entropy",
    claim: "under churn, stale membership wastes more traffic with anti-entropy than with a rumor",
    command: "bruit lab article antientropy-stale",
    measure: |effort| {
        let cycles = effort.quick_or_full(60, 600);
        let setup = stale::Setup {
            nodes: 100,
            items: 200,
            gone_ppm: 200_000,
            churn_ppm: 10_000,
            cycles,
            seed: effort.seed(),
        };
        let rumor_waste = stale::rumor(&rumor::Config::default(), setup);
        let verdict = |(compare, name): (Compare, &str)| {
            let waste = stale::antientropy(&Config { compare, ..Config::default() }, setup);
            let claim = format!("{name}: bytes sent to departed nodes, relative to a rumor");
            Verdict::range(claim, waste.bytes / rumor_waste.bytes, 1.0, f64::INFINITY)
        };
        METHODS.map(verdict).to_vec()
    },
};

pub(super) const CHEAPER: Claim = Claim {
    name: "rumor-cheaper",
    about: "rumor",
    claim: "rumor cycles are cheaper than anti-entropy cycles, so they can run more often (Demers \
            et al. 1987, 1.4)",
    command: "bruit lab article rumor-cheaper",
    measure: |effort| {
        /// The size of a push or its reply, in bytes: a tag and a version in anti-entropy's
        /// encoding.
        const ID_MESSAGE_BYTES: f64 = 18.0;
        let samples = sample(&push(3, true), 1000, effort.quick_or_full(20, 200), &effort.runner());
        let per_cycle = Mean::of(&samples, |metrics| metrics.messages / metrics.last.max(1.0))
            .mean()
            * ID_MESSAGE_BYTES;
        let full = idle_bytes(Compare::Full, 8, 1_000, effort.seed());
        let claim = "bytes per node per cycle while a rumor spreads, relative to a full exchange \
                     of 1,000 items";
        vec![Verdict::range(claim, per_cycle / full, 0.0, 1.0).percentage()]
    },
};
