//! Mutation testing of the invariant checks: enables one injected bug at a time and verifies that a
//! check catches it.
//!
//! The bugs are in the protocol code itself, guarded by [`bruit_proto::mutant`], and are compiled
//! only with the `mutants` feature.

use crate::case::{Act, Case, Dissemination, Entry};
use crate::check::{Invariant, Options, Violation, verify};
use crate::{shrink, swarm};
use Invariant::{
    A1, D2, D3, D4, D5, D6, D7, H1, K1, K2, K3, K4, K5, K7, K8, K10, K11, L1, M2, M3, M5, M6, M9,
    O1, P1, Q1, Q2, R2, R3, S1, T1, T2, T3, V1, V2,
};
use bruit_sim::{Links, runner};

/// A bug that can be injected into a protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The name that the protocol code passes to [`bruit_proto::mutant`].
    pub name: &'static str,
    /// The invariants expected to catch the bug. A violation of any other invariant also counts.
    pub expected_invariants: &'static [Invariant],
}

/// All mutants. Their names appear in case files and in JSON output, so a former name must stay
/// accepted.
pub const ALL: [Mutant; 67] = [
    Mutant { name: "refute forgotten", expected_invariants: &[M9, M5] },
    Mutant { name: "replaced entry keeps its size", expected_invariants: &[P1] },
    Mutant { name: "endpoint miscounts its size", expected_invariants: &[P1] },
    Mutant { name: "returned member stays lost", expected_invariants: &[P1] },
    Mutant { name: "refute with the same incarnation", expected_invariants: &[M9, M5] },
    Mutant { name: "suspicion timer never set", expected_invariants: &[M3, M5] },
    Mutant { name: "suspicion fires although refuted", expected_invariants: &[P1, M2, M9] },
    Mutant { name: "dead overrides a higher incarnation", expected_invariants: &[M2] },
    Mutant { name: "left turned into dead by a late accusation", expected_invariants: &[M6] },
    Mutant { name: "tombstone dropped at once", expected_invariants: &[M6] },
    Mutant { name: "sync passes on an old alive", expected_invariants: &[M6] },
    Mutant { name: "transmit limit zero", expected_invariants: &[M3] },
    Mutant { name: "probe order skips the last slot", expected_invariants: &[M3] },
    Mutant {
        name: "counter of confirmations counts one accuser twice",
        expected_invariants: &[L1],
    },
    Mutant { name: "event delivered twice", expected_invariants: &[D2] },
    Mutant { name: "event never relayed", expected_invariants: &[D3] },
    Mutant { name: "sent copy counts as delivered", expected_invariants: &[D4] },
    Mutant { name: "digest compares equal always", expected_invariants: &[D3, M5] },
    Mutant { name: "event delivered before it is recorded", expected_invariants: &[D5] },
    Mutant { name: "evicted events not counted", expected_invariants: &[D5] },
    Mutant { name: "events delivered in the order of arrival", expected_invariants: &[D6] },
    Mutant { name: "restarted process reuses its generation", expected_invariants: &[S1] },
    Mutant { name: "histories compare equal always", expected_invariants: &[H1] },
    Mutant { name: "report added twice", expected_invariants: &[A1] },
    Mutant { name: "silent node counted as one that answered", expected_invariants: &[A1] },
    // A replica counts as synced after bootstrapping from an unsynced one.
    Mutant { name: "whole by one that is not", expected_invariants: &[K1] },
    Mutant { name: "new node ignores unreachable members", expected_invariants: &[K1] },
    Mutant { name: "delete forgotten at once", expected_invariants: &[K4, K1] },
    Mutant { name: "earlier of two writes wins", expected_invariants: &[K1] },
    Mutant { name: "write acknowledged before the disk has it", expected_invariants: &[K2] },
    // A replica acknowledges a peer's write before persisting it.
    Mutant { name: "unflushed batch counts as stored", expected_invariants: &[K2] },
    Mutant { name: "kept said before the disk has it", expected_invariants: &[K2] },
    // The version clock is not restored after a restart.
    Mutant { name: "stamps begin anew with each process", expected_invariants: &[K5, K4] },
    Mutant { name: "expired value forgotten at once", expected_invariants: &[K4] },
    Mutant { name: "change of a known key not journaled", expected_invariants: &[K3] },
    Mutant { name: "islands never look for each other", expected_invariants: &[O1] },
    Mutant { name: "failed neighbour kept", expected_invariants: &[O1, D3] },
    Mutant { name: "the dead keep their slots", expected_invariants: &[R2] },
    // A node owns ring slots while it is still joining.
    Mutant { name: "who prepares owns its slots", expected_invariants: &[R2, R3] },
    Mutant { name: "stalled repair is not reported", expected_invariants: &[T1] },
    Mutant { name: "stall outlasts its repair", expected_invariants: &[T2] },
    Mutant { name: "follower keeps what a purge removed", expected_invariants: &[K7] },
    Mutant { name: "late item passes the horizon", expected_invariants: &[K7] },
    Mutant { name: "write below the horizon", expected_invariants: &[K8] },
    Mutant { name: "follower drops recent entries", expected_invariants: &[K8] },
    Mutant { name: "forked purge is forgotten", expected_invariants: &[K7] },
    Mutant { name: "forgotten events not counted", expected_invariants: &[D5] },
    Mutant { name: "own events not stored", expected_invariants: &[D3, D5] },
    Mutant { name: "event accepted before it is stored", expected_invariants: &[D3, D5] },
    Mutant { name: "unconfirmed event evicted", expected_invariants: &[D3] },
    Mutant { name: "membership begins with the answer", expected_invariants: &[D3, D5] },
    Mutant { name: "backlog evicts like live events", expected_invariants: &[D3] },
    Mutant { name: "rows of another name are kept", expected_invariants: &[D7] },
    Mutant { name: "window evicts too early", expected_invariants: &[D3] },
    Mutant { name: "event ids synced late", expected_invariants: &[D5] },
    Mutant { name: "delete ignored after an expiry", expected_invariants: &[K1] },
    Mutant { name: "expired queries are accepted", expected_invariants: &[Q1] },
    Mutant { name: "queries are repeated after a restart", expected_invariants: &[Q1] },
    Mutant { name: "an unacknowledged request counts as unsent", expected_invariants: &[Q2] },
    Mutant { name: "changing instance is not listed", expected_invariants: &[V1] },
    Mutant { name: "removed instance stays listed", expected_invariants: &[V2] },
    Mutant { name: "zone waits for a stuck fetcher", expected_invariants: &[T3] },
    Mutant { name: "copy below the horizon", expected_invariants: &[K11, K8] },
    Mutant { name: "copy ignores a purge under way", expected_invariants: &[K11, K8] },
    Mutant { name: "late copy makes replicas diverge", expected_invariants: &[K11] },
    Mutant { name: "earlier offer replaces an exact copy", expected_invariants: &[K10] },
    Mutant { name: "copy counts as a fast clock", expected_invariants: &[K10] },
];

/// The cases for mutants that random cases rarely expose. Each names its mutant.
const STORED_CASES: &[&str] = &[
    include_str!("../cases/mutants/d3-partition-within-the-window.json"),
    include_str!("../cases/mutants/d3-offline-sender-exceeds-the-window.json"),
    include_str!("../cases/mutants/d3-sender-lags-by-a-window.json"),
    include_str!("../cases/mutants/d5-event-before-the-answer-to-a-join.json"),
    include_str!("../cases/mutants/d3-offline-sender-restarts.json"),
    include_str!("../cases/mutants/d5-power-cut-during-the-write.json"),
    include_str!("../cases/mutants/d5-restart-of-all-without-the-senders-disk.json"),
    include_str!("../cases/mutants/d7-clone-joins.json"),
    include_str!("../cases/mutants/d5-power-cut-after-the-sync.json"),
    include_str!("../cases/mutants/k1-new-node-cannot-reach-its-seed.json"),
    include_str!("../cases/mutants/o1-long-partition-in-halves.json"),
    include_str!("../cases/mutants/k1-delete-of-a-key-that-had-a-ttl.json"),
    include_str!("../cases/mutants/k2-request-follows-its-update.json"),
    include_str!("../cases/mutants/q1-pause-before-the-request.json"),
    include_str!("../cases/mutants/q1-restart-before-the-answer.json"),
    include_str!("../cases/mutants/q2-partition-after-the-request.json"),
    include_str!("../cases/mutants/t3-site-joins-behind-a-stuck-fetcher.json"),
    include_str!("../cases/mutants/v1-large-description-changes.json"),
    include_str!("../cases/mutants/v2-instance-is-removed.json"),
];

/// The result of testing one mutant.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The mutant.
    pub mutant: Mutant,
    /// The number of cases that were run.
    pub cases: u64,
    /// The shrunk case that caught the mutant, with its violation, or `None` if the mutant
    /// survived.
    pub caught: Option<(Case, Violation)>,
}

/// Tests each mutant until it is caught, in at most `options.seeds` cases, and returns the outcomes
/// in the order of [`ALL`]. Calls `progress` as each outcome becomes known.
pub fn run(options: &Options, mut progress: impl FnMut(&Outcome)) -> Vec<Outcome> {
    // Most mutants are caught by their first case, so the threads share the mutants rather than the
    // cases of one.
    let test = |index| test_mutant(ALL[index as usize], options);
    let outcomes = runner::each(0..ALL.len() as u64, options.threads, test, |_, outcome| {
        progress(outcome);
        true
    });
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

/// Returns a case in which a wiped node loses its bootstrap source, at a time that depends on the
/// seed, and a new node then joins it. Random cases almost never have two incomplete replicas at
/// once.
fn interrupted_bootstrap(seed: u64) -> Case {
    let start = |node, wipe| Act::Start { node, wipe, moved: false };
    let script = [
        (0, start(0, false)),
        (0, start(1, false)),
        (8_000, Act::Kill { node: 1, unplug: false }),
        (
            10_000,
            Act::Write {
                node: 0,
                key: 0,
                keys: 4,
                bytes: Some(3_000),
                ttl_ms: 0,
                if_last: false,
                disks: 0,
            },
        ),
        (12_000, start(1, true)),
        (12_200 + 20 * (seed % 20), Act::Cut { side: vec![0] }),
        (14_000, start(2, false)),
    ];
    Case {
        seed,
        nodes: 3,
        seeds: vec![0, 1],
        links: Links { floor_us: 30_000, ..Links::default() },
        tombstone_s: 60,
        sealed: false,
        carry: Dissemination::Backlog,
        segments: 0,
        zones: 0,
        transports: Default::default(),
        partial: false,
        kv: true,
        ring: None,
        calm_ms: 20_000,
        end_ms: 170_000,
        mutant: String::new(),
        script: script.map(|(at_ms, act)| Entry { at_ms, act }).into(),
    }
}

/// Returns a case in which one node restarts without its disk within a second. Another crashes
/// right after a delivery, and stays down while more than a window of events is sent. Random cases
/// almost never hit such short intervals.
pub fn quick_restarts(seed: u64) -> Case {
    let start = |node, wipe| Act::Start { node, wipe, moved: false };
    let kill = |node| Act::Kill { node, unplug: false };
    let script = [
        (0, start(0, false)),
        (0, start(1, false)),
        (5_000, start(2, false)),
        (5_400, kill(2)),
        (5_500, start(2, true)),
        (20_000, Act::Event { node: 0, bytes: 9 }),
        (20_100, kill(1)),
        (21_000, start(1, false)),
        (30_000, kill(1)),
        (31_000, Act::Stream { node: 2, bytes: 9, every_ms: 10, ms: 7_000 }),
        (40_000, start(1, false)),
    ];
    Case {
        seeds: vec![0],
        links: Links::default(),
        kv: false,
        calm_ms: 45_000,
        end_ms: 90_000,
        script: script.map(|(at_ms, act)| Entry { at_ms, act }).into(),
        ..interrupted_bootstrap(seed)
    }
}

/// Returns a case in which a wrong MTU keeps a large value from one node, while small ones continue
/// to reach it.
pub fn wrong_mtu(seed: u64) -> Case {
    let write = |key, bytes| Act::Write {
        node: 0,
        key,
        keys: 1,
        bytes: Some(bytes),
        ttl_ms: 0,
        if_last: false,
        disks: 0,
    };
    let script = (0..3)
        .map(|node| (0, Act::Start { node, wipe: false, moved: false }))
        .chain([(10_000, Act::Mtu { node: 2, bytes: 1_400 }), (11_000, write(0, 20_000))])
        .chain((2..15).map(|i| (10_000 * u64::from(i), write(i, 9))));
    Case {
        seeds: vec![0],
        links: Links::default(),
        calm_ms: 160_000,
        end_ms: 310_000,
        script: script.map(|(at_ms, act)| Entry { at_ms, act }).collect(),
        ..interrupted_bootstrap(seed)
    }
}

/// Returns a case in which a purge overtakes delayed puts. Then a node misses a purge, both sides
/// of a partition purge, and a node writes with a clock that is behind the horizon.
pub fn purges(seed: u64) -> Case {
    let purge = |node| Act::Purge { node, older_than_ms: 0, force: true };
    let late = Links { reorder_ppm: 1_000_000, reorder_us: 15_000_000, ..Links::default() };
    let starts = (0..3).map(|node| (0, Act::Start { node, wipe: false, moved: false }));
    let script = starts.chain([
        (8_000, Act::put(0, 0..4)),
        (80_000, Act::Links { links: late }),
        (80_010, Act::put(1, 10..11)),
        (80_060, Act::put(1, 11..12)),
        (80_200, Act::Links { links: Links::default() }),
        (80_300, Act::delete(1, 10..12)),
        (82_000, purge(0)),
        (100_000, Act::Cut { side: vec![2] }),
        (102_000, Act::put(2, 20..21)),
        (103_000, Act::delete(0, 2..3)),
        (104_000, Act::put(2, 21..22)),
        (140_000, purge(0)),
        (145_000, Act::Heal),
        (180_000, Act::Cut { side: vec![2] }),
        (181_000, Act::delete(2, 0..1)),
        (183_000, Act::delete(0, 1..2)),
        (220_000, purge(0)),
        (220_000, purge(2)),
        (225_000, Act::Clock { node: 1, ppm: 0, jump_ms: -3_600_000 }),
        (226_000, Act::put(1, 30..31)),
    ]);
    Case {
        seeds: vec![0],
        links: Links::default(),
        calm_ms: 230_000,
        end_ms: 380_000,
        script: script.map(|(at_ms, act)| Entry { at_ms, act }).collect(),
        ..interrupted_bootstrap(seed)
    }
}

fn test_mutant(mutant: Mutant, options: &Options) -> Outcome {
    let generate = match mutant.expected_invariants[0] {
        _ if mutant.name == "whole by one that is not" => interrupted_bootstrap,
        D5 | S1 => quick_restarts,
        T1 | T2 => wrong_mtu,
        K7 | K8 => purges,
        K10 | K11 => swarm::generate_mirrored,
        O1 => swarm::generate_partial,
        R2 => swarm::generate_ring,
        _ => swarm::generate,
    };
    let mut stored = STORED_CASES.iter().map(|text| Case::parse(text).expect("the case is valid"));
    let stored = stored.find(|case| case.mutant == mutant.name);
    let generate = |seed| match &stored {
        Some(case) => Case { seed, mutant: String::new(), ..case.clone() },
        None => generate(seed),
    };
    let mutated = |seed| Case { mutant: mutant.name.into(), ..generate(seed) };
    let seeds = options.first_seed..options.first_seed.saturating_add(options.seeds);
    // A case that also fails without the mutant does not count as catching it.
    let passes_unmutated = |seed| verify(&generate(seed)).violation.is_none();
    let mut cases = 0;
    let first = seeds.into_iter().find_map(|seed| {
        cases += 1;
        let violation = verify(&mutated(seed)).violation?;
        if passes_unmutated(seed) { Some((seed, violation)) } else { None }
    });
    let caught =
        first.map(|(seed, violation)| shrink::smallest(mutated(seed), violation, options.effort));
    Outcome { mutant, cases, caught }
}
