//! A replica has restarted. Its readable peers are 1 to 5, and its witnesses 1 to 3.

use super::*;
use crate::replicas::{Outlook, Role};
use bruit_proto::{CloseReason, StreamId};

/// Tells the replica a story of steps such as `stale:123@0`, with the peers concerned and a time in
/// seconds. Returns whether it has caught up, and whom it would probe or copy next.
fn after(story: &str) -> (bool, Vec<u64>, Vec<u64>) {
    let mut replicas = Replicas::default();
    let mut catch_up = CatchUp::default();
    let rng = &mut Rng::seeded(1);
    catch_up.gate_readiness();
    for peer in 1..=5 {
        replicas.set(PeerId(peer), Role::Replica { readable: true, has_data: true });
        catch_up.choose_witnesses(Time::ZERO, &replicas, rng);
    }
    let mut transfers = Transfers::default();
    let mut is_coordinator = true;
    let mut outcome = (false, Vec::new(), Vec::new());
    for step in ["tick@0"].into_iter().chain(story.split_whitespace()) {
        assert!(!outcome.0, "{story}: caught up before {step}");
        let (event, seconds) = step.split_once('@').unwrap();
        let (event, digits) = event.split_once(':').unwrap_or((event, ""));
        let now = Time::ZERO + Duration::from_secs(seconds.parse().unwrap());
        for peer in digits.bytes().map(|digit| PeerId((digit - b'0').into())) {
            let (matching, freshness) = match event {
                "stale" => (Ranges::ALL, Freshness::Stale),
                "stale-differs" => (Ranges::default(), Freshness::Stale),
                "repairs" => (Ranges::default(), Freshness::Repairing),
                "synced" => (Ranges::ALL, Freshness::Synced),
                "synced-differs" => (Ranges::default(), Freshness::Synced),
                "copied" => {
                    catch_up.on_copied(peer);
                    continue;
                }
                "repaired" => {
                    catch_up.on_repaired(now, peer);
                    continue;
                }
                "failed" => {
                    transfers.watch(StreamId(1), peer);
                    transfers.on_closed(StreamId(1), CloseReason::Late);
                    continue;
                }
                _ => panic!("unknown step {step}"),
            };
            catch_up.on_reply(now, peer, matching, freshness, transfers.is_stuck(peer));
        }
        match event {
            "ordinary" => is_coordinator = false,
            "copying" => catch_up.set_copying(now, true),
            _ => {}
        }
        replicas.set_outlook(Outlook { joining: event == "joining", ..Outlook::default() });
        let evidence = Evidence {
            now,
            replicas: &replicas,
            transfers: &transfers,
            is_coordinator,
            expects_members: false,
            awaits_data: ["stuck", "repairing"].contains(&event),
            is_repairing: event == "repairing",
        };
        let ids = |peers: Vec<PeerId>| peers.iter().map(|peer| peer.0).collect();
        let has_copied = event == "copied" && !catch_up.needs_voucher();
        outcome = (
            has_copied || catch_up.is_complete(&evidence),
            ids(catch_up.begin_round(&evidence, Duration::ZERO, rng)),
            ids(catch_up.fallback_donors(&evidence)),
        );
    }
    outcome
}

#[test]
fn when_a_restarted_replica_has_caught_up() {
    for (story, expected) in [
        ("synced:123@0", true),
        ("synced:12@0", false),
        ("stale:123@0", false),
        ("stale:12@0 synced:3@0", true),
        ("stale:123@0 synced:5@1", true),
        ("stale:12345@0", true),
        // An old match does not count once the peer has caught up.
        ("stale:123@0 synced-differs:1@1", false),
        ("stale:123@0 synced-differs:1@1 synced:1@2", true),
        // A copy counts as a match. It vouches only if its donor was synced all along.
        ("synced-differs:1@0 copying@0 copied:1@1", true),
        ("stale-differs:1@0 copying@0 copied:1@1", false),
        ("copying@0 synced-differs:1@1 copied:1@2", false),
        ("stale:2345@0 copying@0 copied:1@1", true),
        // Peer 5 is mute.
        ("stale:1234@0 tick@14", false),
        ("stale:1234@0 tick@15", true),
        ("stale-differs:1234@0 tick@60", false),
        ("ordinary@0 stale:1234@0 tick@34", false),
        ("ordinary@0 stale:1234@0 tick@35", true),
        ("stale:123@0 synced-differs:4@10 tick@24", false),
        ("stale:1234@0 joining@10 tick@24", false),
        ("stale:1234@0 repairing@10 tick@24", false),
        ("stale:1234@0 repairs:2@10 tick@24", false),
        ("stale:1234@0 stuck@15 tick@16", true),
        // Peer 5 replies, and never matches.
        ("stale:1234@0 stale-differs:5@0 tick@60", false),
        ("stale:1234@0 stale-differs:5@0 failed:5@10 tick@15", true),
        ("stale:1234@0 stale-differs:5@0 tick@15 repaired:5@16", true),
        ("stale:123@0 stale-differs:45@0 failed:5@10 tick@60", false),
        // A stuck peer is awaited only if it was synced all along.
        ("stale:1234@0 stale-differs:5@0 failed:5@10 synced-differs:5@14 tick@15", true),
        ("stale:1234@0 failed:5@10 synced-differs:5@14 tick@15", false),
        // A voucher that has restarted too may have given up on peer 5.
        ("stale:123@0 stale-differs:5@0 synced:1@15", false),
        ("stale:123@0 stale-differs:5@0 synced:1@15 stale:5@16", true),
        ("stale:123@0 stale-differs:5@0 synced:4@1", true),
        // Witness 3 never matches.
        ("synced:12@0 synced:5@1", true),
        ("synced:12@0 tick@15", true),
        ("synced:12@0 repairing@15 tick@29", false),
    ] {
        assert_eq!(after(story).0, expected, "{story}");
    }
}

#[test]
fn further_peers_are_probed_only_after_a_stale_reply_or_for_a_late_witness() {
    assert_eq!(after("synced:1@0").1, [2, 3]);
    assert_eq!(after("synced-differs:123@5").1, [1, 2, 3]);
    assert!(after("synced:12@1").1.len() >= WITNESSES);
    assert!(after("stale:123@1").1.ends_with(&[4, 5]));
    assert!(after("stale:1234@1 synced-differs:2@2").1.contains(&2));
}

#[test]
fn which_full_copy_ends_a_catch_up_that_never_matches() {
    for (story, expected) in [
        ("synced-differs:123@14", &[][..]),
        ("stale-differs:123@15", &[1, 2, 3]),
        ("stale-differs:123@0 stuck@15", &[]),
        ("stale:123@0 synced-differs:5@15", &[5]),
        ("stale:123@0 repairs:1@10 synced-differs:5@15", &[]),
        ("ordinary@0 stale:123@15", &[]),
    ] {
        assert_eq!(after(story).2, expected, "{story}");
    }
}

#[test]
fn a_copy_is_certain_once_a_synced_peer_has_long_failed_to_vouch() {
    let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
    let mut catch_up = CatchUp::default();
    catch_up.gate_readiness();
    catch_up.on_reply(at(0), PeerId(1), Ranges::default(), Freshness::Stale, false);
    assert!(!catch_up.must_copy(at(20)));
    for seconds in [20, 30] {
        catch_up.on_reply(at(seconds), PeerId(1), Ranges::default(), Freshness::Synced, false);
    }
    assert!(!catch_up.must_copy(at(34)));
    assert!(catch_up.must_copy(at(35)));
    catch_up.on_reply(at(35), PeerId(1), Ranges::ALL, Freshness::Synced, false);
    assert!(!catch_up.must_copy(at(35)));
}
