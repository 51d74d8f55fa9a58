//! n1 sends, and n3 is the member whose account is judged.

use super::*;
use crate::history::events::{WINDOW_BYTES, WINDOW_EVENTS};
use crate::node::NodeSet;

const LOST: [Rule; 1] = [Rule::EventDelivery];
const UNCOUNTED: [Rule; 1] = [Rule::EventLoss];
const MISCOUNTED: [Rule; 1] = [Rule::EventCount];

impl Builder {
    /// Sends events that a node addresses to itself, and delivers.
    fn fill(self, node: Node, events: usize, payload_bytes: usize) -> Self {
        (100..).take(events).fold(self, |history, serial| {
            history
                .send_as(Send { node, to: Some(node), payload_bytes, ..to_all(serial) })
                .deliver_as(Delivery { from: Some(node), ..delivery(node, 1, serial) })
        })
    }

    fn flood(self, node: Node) -> Self {
        self.fill(node, 1, WINDOW_BYTES)
    }

    fn destroy(self, node: Node) -> Self {
        self.fault(Kill(node)).fault(Wipe(node)).fault(Start(node))
    }

    fn leave(self, node: Node) -> Self {
        self.fault(Terminate(node)).cluster(ClusterEvent::HandedOver(node))
    }

    fn join(self, node: Node) -> Self {
        self.push(history::Event::Events(Event::Joined(node)))
    }

    fn ready(self, node: Node) -> Self {
        self.cluster(ClusterEvent::Ready(node))
    }

    /// Ends with a snapshot in which no node retains an event, and n3 has missed this many.
    fn missed(self, missed: u64) -> Vec<Rule> {
        self.accounts(&[], missed, 0)
    }
}

/// n1 accepts event 1 while it reaches no peer.
fn offline() -> Builder {
    history().isolate(N1).send(1).deliver(N1, 1, 1)
}

#[test]
fn an_event_that_a_peer_retains_is_delivered() {
    assert_eq!(history().spread().deliver(N3, 1, 1).accounts(&[1], 0, 0), OK);
    assert_eq!(history().spread().accounts(&[1], 0, 0), LOST);
    assert_eq!(history().spread().accounts(&[1], 0, 1), OK, "the stream reported a gap");
}

#[test]
fn after_a_whole_window_an_event_is_missed_only_if_a_peer_has_evicted_it() {
    let away = history().isolate(N3).spread().flood(N1);
    assert_eq!(away.clone().snapshot([&[1], &[1], &[]], 1, 0).violations(), LOST);
    assert_eq!(away.clone().snapshot([&[1], &[], &[]], 1, 0).violations(), OK);
    assert_eq!(away.snapshot([&[1], &[], &[]], 0, 0).violations(), UNCOUNTED);
}

#[test]
fn an_accepted_event_outlives_its_offline_sender() {
    for stop in [&[Kill(N1)][..], &[Terminate(N1)], &[Kill(N1), PowerCut(N1)]] {
        let stopped = stop.iter().fold(offline(), |history, fault| history.fault(*fault));
        let healed = stopped.fault(Start(N1)).fault(Heal).deliver(N2, 1, 1);
        assert_eq!(healed.clone().deliver(N3, 1, 1).missed(0), OK);
        assert_eq!(healed.clone().missed(0), LOST);
        assert_eq!(healed.missed(1), LOST, "counting it is not enough");
    }
}

#[test]
fn an_accepted_event_outlives_a_restart_of_all_nodes() {
    let restarted = history().fault(Kill(N3)).spread().restart(N1).restart(N2).fault(Start(N3));
    assert_eq!(restarted.clone().deliver(N3, 2, 1).missed(0), OK);
    assert_eq!(restarted.missed(1), LOST);
}

#[test]
fn an_event_may_vanish_with_the_disk_of_its_sender() {
    for loss in [
        ClusterEvent::MemoryLost(N1),
        ClusterEvent::Fault(Wipe(N1)),
        ClusterEvent::Fault(Restore(N1)),
    ] {
        assert_eq!(offline().fault(Kill(N1)).cluster(loss).fault(Start(N1)).missed(0), OK);
    }
}

#[test]
fn an_event_that_was_not_accepted_may_vanish() {
    for outcome in [unknown(), refused()] {
        assert_eq!(history().send_as(Send { outcome, ..to_all(1) }).missed(0), OK);
    }
}

#[test]
fn an_event_of_which_only_a_record_is_left_is_counted() {
    let destroyed = history().spread().destroy(N1);
    assert_eq!(destroyed.clone().destroy(N2).missed(0), OK);
    assert_eq!(destroyed.clone().restart(N2).missed(1), OK);
    assert_eq!(destroyed.restart(N2).missed(0), UNCOUNTED);
}

#[test]
fn a_sender_with_a_full_disk_relies_on_a_peer() {
    let accepted = history().fault(Kill(N3)).fault(FillDisk(N1)).spread().fault(Start(N3));
    assert_eq!(accepted.clone().restart(N1).missed(0), LOST);
    assert_eq!(accepted.restart(N1).restart(N2).missed(1), OK);
    let freed = history().fault(Kill(N3)).fault(FillDisk(N1)).fault(FreeDisk(N1));
    assert_eq!(freed.spread().fault(Start(N3)).restart(N1).restart(N2).missed(1), LOST);
}

#[test]
fn a_sender_that_has_left_has_passed_its_events_on() {
    let left = history().send(1).leave(N1).fault(Wipe(N1)).fault(Start(N1));
    assert_eq!(left.clone().missed(0), LOST);
    assert_eq!(left.restart(N2).missed(0), OK);
}

#[test]
fn the_release_before_an_upgrade_stores_no_events() {
    let old = history().send(1).fault(Kill(N1)).fault(Upgrade(N1)).fault(Start(N1));
    assert_eq!(old.missed(0), OK);
    let upgraded = history().fault(Kill(N1)).fault(Upgrade(N1)).fault(Start(N1));
    assert_eq!(upgraded.send(1).restart(N1).missed(0), LOST);
}

#[test]
fn an_event_is_missed_only_after_a_whole_window() {
    for away in [history().isolate(N3), history().fault(Kill(N3)), history().fault(Pause(N3))] {
        let sent = away.spread();
        assert_eq!(sent.clone().flood(N1).missed(1), OK);
        assert_eq!(sent.clone().flood(N1).missed(0), UNCOUNTED);
        assert!(sent.fill(N1, 1, WINDOW_BYTES - 200).missed(1).contains(&Rule::EventDelivery));
    }
    let sent = history().isolate(N3).spread();
    assert_eq!(sent.clone().fill(N1, WINDOW_EVENTS - 1, 0).missed(1), OK);
    assert!(sent.fill(N1, WINDOW_EVENTS - 2, 0).missed(1).contains(&Rule::EventDelivery));
}

#[test]
fn a_window_counts_only_if_it_passes_while_the_member_is_away() {
    assert_eq!(history().spread().flood(N1).missed(0), LOST);
    assert_eq!(history().restart(N3).ready(N3).spread().flood(N1).missed(0), LOST);
    let earlier = history().isolate(N3).flood(N1).fault(Heal).snapshot([&[]; 3], 1, 0);
    assert_eq!(earlier.clone().violations(), OK);
    let later = earlier.isolate(N3).send(200).deliver(N1, 1, 200).deliver(N2, 1, 200);
    assert_eq!(later.missed(1), LOST);
}

#[test]
fn the_event_of_a_lagging_sender_is_delivered() {
    let healed = offline().flood(N2).fault(Heal).deliver(N2, 1, 1);
    assert_eq!(healed.clone().deliver(N3, 1, 1).missed(0), OK);
    assert_eq!(healed.missed(0), LOST);
}

#[test]
fn a_sender_evicts_no_event_before_a_peer_has_it() {
    let healed = offline().flood(N1).fault(Heal);
    assert_eq!(healed.clone().deliver(N2, 1, 1).missed(1), OK);
    assert_eq!(healed.missed(1), LOST);
}

#[test]
fn a_member_counts_an_event_only_if_all_holders_were_down() {
    let absent = history().fault(Kill(N3)).spread();
    let late = |history: Builder| history.fault(Start(N3)).deliver(N3, 2, 1);
    assert_eq!(late(absent.clone()).missed(1), MISCOUNTED);
    assert_eq!(late(absent.clone().restart(N1)).missed(1), MISCOUNTED);
    assert_eq!(late(absent.clone().restart(N2)).missed(1), MISCOUNTED);
    assert_eq!(late(absent.clone().restart(N1).restart(N2)).missed(1), OK);
    assert_eq!(late(absent.restart(N1).restart(N2)).missed(2), MISCOUNTED);
}

#[test]
fn a_member_counts_an_event_only_if_it_can_have_heard_of_it() {
    let late = |history: Builder| history.fault(Heal).deliver(N3, 1, 1).missed(1);
    assert_eq!(late(history().spread().isolate(N3)), OK);
    assert_eq!(late(history().isolate(N3).spread()), MISCOUNTED);
    let cut = Partition(NodeSet::of(N1), NodeSet::of(N3));
    assert_eq!(late(history().fault(cut).spread()), OK);
}

#[test]
fn a_reason_to_count_an_event_ends_with_its_episode() {
    let counted = history().spread().isolate(N3).fault(Heal).deliver(N3, 1, 1);
    let counted = counted.snapshot([&[1]; 3], 1, 0);
    assert_eq!(counted.clone().missed(1), OK);
    assert_eq!(counted.clone().missed(2), MISCOUNTED);
    assert_eq!(counted.restart(N3).missed(1), MISCOUNTED);
}

#[test]
fn a_joiner_counts_only_what_its_seed_can_have_lacked() {
    let settled = history().spread().deliver(N3, 1, 1).snapshot([&[1]; 3], 0, 0);
    assert_eq!(settled.clone().destroy(N3).ready(N3).missed(1), MISCOUNTED);
    assert_eq!(settled.destroy(N2).destroy(N3).ready(N3).missed(1), OK);
    assert_eq!(history().spread().destroy(N3).ready(N3).missed(1), OK);
}

#[test]
fn a_killed_process_may_have_delivered_what_could_reach_it() {
    let replayed = |history: Builder| history.snapshot([&[1]; 3], 0, 0).violations();
    assert_eq!(replayed(history().spread().restart(N3)), OK);
    assert_eq!(replayed(history().spread().leave(N3).fault(Start(N3))), LOST);
    let cut_off = history().isolate(N3).spread();
    assert_eq!(replayed(cut_off.clone().restart(N3).fault(Heal)), LOST);
    assert_eq!(replayed(cut_off.fault(Heal).restart(N3)), OK);
}

#[test]
fn the_next_process_can_replay_what_a_killed_one_may_have_delivered() {
    assert_eq!(history().spread().restart(N3).accounts(&[1], 0, 0), LOST);
}

#[test]
fn a_node_without_data_is_a_member_from_its_join() {
    let new = history().fault(Kill(N3)).cluster(ClusterEvent::MemoryLost(N3)).fault(Start(N3));
    assert_eq!(new.clone().spread().join(N3).ready(N3).accounts(&[1], 0, 0), OK);
    assert_eq!(new.clone().join(N3).spread().ready(N3).accounts(&[1], 0, 0), LOST);
    assert_eq!(new.ready(N3).spread().accounts(&[1], 0, 0), LOST);
}

#[test]
fn a_node_that_crashes_before_it_is_first_ready_joins_anew() {
    let joined = history().destroy(N3).join(N3);
    let away = |history: Builder| history.fault(Kill(N3)).spread().fault(Start(N3)).ready(N3);
    assert_eq!(away(joined.clone()).accounts(&[1], 0, 0), OK);
    assert_eq!(away(joined.ready(N3)).accounts(&[1], 0, 0), LOST);
}
