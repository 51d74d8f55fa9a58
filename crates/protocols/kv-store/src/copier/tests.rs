//! Zone `a` has the replicas 1 to 3, and zone `b` has 4 to 6. The gateways are 1 and 4.

use super::*;
use crate::replicas::Role;

struct Zones(Vec<PeerId>);

impl Peers for Zones {
    fn len(&self) -> u32 {
        Sorted(&self.0).len()
    }
    fn get(&self, index: u32) -> PeerId {
        Sorted(&self.0).get(index)
    }
    fn contains(&self, peer: PeerId) -> bool {
        Sorted(&self.0).contains(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        Sorted(&self.0).next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        Sorted(&self.0).previous(peer)
    }
    fn zone(&self, peer: PeerId) -> Option<&str> {
        Some(if peer.0 <= 3 { "a" } else { "b" })
    }
}

/// Tells replica `me` a story of steps such as `up:4@0`, each with an argument and a time in
/// seconds. Returns its answer to the last step.
fn answer(me: u64, state: SyncState, story: &str) -> String {
    let peers = Zones((1..=6).filter(|id| *id != me).map(PeerId).collect());
    let mut replicas = Replicas::default();
    for peer in &peers.0 {
        replicas.set(*peer, Role::Unsettled);
    }
    let mut evidence = Evidence {
        now: Time::ZERO,
        me: PeerId(me),
        peers: &peers,
        state,
        state_since: Time::ZERO,
        source: None,
        is_fetching: false,
    };
    let rng = &mut Rng::seeded(1);
    let mut copier = Copier::default();
    let mut answer = String::new();
    for step in story.split_whitespace() {
        let (event, seconds) = step.split_once('@').unwrap();
        let (event, digits) = event.split_once(':').unwrap_or((event, "0"));
        let number: u64 = digits.parse().unwrap();
        let peer = PeerId(number);
        let now = Time::ZERO + Duration::from_secs(seconds.parse().unwrap());
        evidence.now = now;
        let mut actions = Vec::new();
        match event {
            "up" => copier.on_peer_up(&evidence, peer),
            "notice" => copier.on_fetch_notice(now, peer),
            "opens" => evidence.source = Some(Source { peer, received_for: None }),
            "advances" => {
                let received_for = Some(Duration::from_secs(number));
                evidence.source = evidence.source.map(|source| Source { received_for, ..source });
            }
            "closes" => evidence.source = None,
            "stuck" => actions.extend(Copier::on_peer_stuck(&evidence, peer, rng)),
            "fetches" => evidence.is_fetching = true,
            "tick" => actions = copier.on_tick(&evidence, false, rng),
            "lags" => actions = copier.catch_up_with(&evidence, peer, rng),
            "donors" => {
                let donors = digits.bytes().map(|digit| PeerId((digit - b'0').into())).collect();
                actions.extend(copier.choose_donor(&evidence, donors, &replicas, rng));
            }
            "waits" => return copier.awaits_transfer(&evidence).to_string(),
            "repairs" => return copier.is_repairing(&evidence).to_string(),
            "update" | "piece" => {
                let arrival = if event == "piece" { Arrival::Advancing } else { Arrival::Expected };
                copier.awaits_tree(now, state, arrival);
            }
            _ => panic!("unknown step {step}"),
        }
        answer = actions.into_iter().map(describe).collect::<Vec<_>>().join(", ");
    }
    answer
}

fn describe(action: Action) -> String {
    match action {
        Action::StartTransfer(peer) => format!("copy {}", peer.0),
        Action::AbortTransfer => "abort".into(),
        Action::RequestHandshake(peer) => format!("ask {}", peer.0),
        Action::NotifyZone => "notify".into(),
        Action::Repair(PeerId(..=3)) => "repair locally".into(),
        Action::Repair(peer) => format!("repair {}", peer.0),
        Action::Compare(PeerId(..=3)) => "compare locally".into(),
        Action::Compare(peer) => format!("compare {}", peer.0),
    }
}

#[test]
fn whom_a_new_replica_copies() {
    for (me, story, expected) in [
        (2, "donors:345@0", "copy 3"),
        (2, "donors:4@1", ""),
        (2, "donors:4@2", "copy 4"),
        (1, "up:4@0 donors:5@2", "copy 5"),
        (2, "up:4@0 donors:5@9", "ask 1"),
        (2, "up:5@0 donors:5@9", "copy 5"),
        (2, "up:4@0 donors:5@10", "copy 5"),
        (1, "notice:3@5 donors:5@14", "ask 3"),
        (1, "notice:3@5 donors:5@15", "copy 5"),
        (1, "notice:3@5 donors:25@6", "copy 2"),
    ] {
        assert_eq!(answer(me, SyncState::Bootstrapping, story), expected, "{me}: {story}");
    }
}

#[test]
fn whom_a_stale_replica_compares_with() {
    for (me, story, expected) in [
        (2, "lags:5@0", "repair 5"),
        (2, "up:4@0 lags:3@0", "repair locally"),
        (2, "up:4@0 lags:4@0", "compare locally"),
        (1, "up:4@0 lags:4@0", "repair 4"),
        (1, "up:4@0 lags:5@0", "compare locally, compare 4"),
        (1, "up:4@0 notice:2@1 tick@2", "compare locally"),
        (1, "up:4@0 tick@10", ""),
        (1, "stuck:5@10", "repair locally"),
        (1, "stuck:2@10", "repair locally"),
    ] {
        assert_eq!(answer(me, SyncState::CatchingUp, story), expected, "{me}: {story}");
    }
}

#[test]
fn fetcher_renews_the_hold_only_while_its_stream_makes_progress() {
    for (story, expected) in [
        ("opens:4@0 tick@1", "notify"),
        ("opens:2@0 tick@1", ""),
        ("opens:4@0 tick@1 tick@2", ""),
        ("opens:4@0 tick@1 advances@2 tick@10 tick@19", "notify"),
        ("opens:4@0 advances@0 tick@1 opens:4@2 tick@3", ""),
        ("opens:4@0 tick@1 notice:2@12 tick@13", ""),
        ("opens:4@0 tick@1 up:4@20 tick@21", "notify"),
    ] {
        let story = format!("up:4@0 {story}");
        assert_eq!(answer(1, SyncState::Synced, &story), expected, "{story}");
    }
}

#[test]
fn no_age_stands_for_progress() {
    for (story, expected) in [
        ("opens:4@0 repairs@60", false),
        ("opens:4@0 advances:0@1 repairs@60", false),
        ("opens:4@0 advances:1@1 repairs@1", true),
        ("opens:4@0 waits@60", false),
        ("update@0 update@30 waits@30", false),
        ("update@0 piece@10 waits@10", false),
        ("update@0 piece@30 waits@30", true),
        ("notice:2@0 waits@5", false),
        ("notice:2@0 notice:2@1 waits@5", true),
    ] {
        assert_eq!(answer(1, SyncState::Synced, story), expected.to_string(), "{story}");
    }
}

#[test]
fn only_a_readable_replica_gives_up_a_stalled_transfer() {
    for (state, story, expected) in [
        (SyncState::CatchingUp, "tick@5 fetches@5 tick@19", ""),
        (SyncState::CatchingUp, "tick@5 fetches@5 tick@20", "abort"),
        (SyncState::CatchingUp, "fetches@0 opens:4@15 tick@20", ""),
        (SyncState::CatchingUp, "fetches@0 opens:4@15 closes@20 tick@20", "abort"),
        (SyncState::Bootstrapping, "fetches@0 tick@20", ""),
    ] {
        assert_eq!(answer(1, state, story), expected, "{state}: {story}");
    }
}

#[test]
fn only_a_synced_replica_waits_for_the_tree_and_not_for_ever() {
    let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
    let mut copier = Copier::default();
    copier.on_update_notice(at(0), Duration::ZERO);
    for (seconds, state, is_arriving, expected) in [
        (0, SyncState::CatchingUp, false, false),
        (3, SyncState::Synced, false, true),
        (4, SyncState::Synced, false, false),
        (5, SyncState::Synced, true, true),
        (604, SyncState::Synced, true, true),
        (605, SyncState::Synced, true, false),
    ] {
        let arrival = if is_arriving { Arrival::Expected } else { Arrival::Nothing };
        assert_eq!(copier.awaits_tree(at(seconds), state, arrival), expected, "{seconds}");
    }
}
