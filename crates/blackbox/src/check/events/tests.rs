mod accounts;

use super::*;
use crate::check::builder::*;
use crate::faults::Fault::*;
use crate::history::ClusterEvent;

impl Builder {
    fn send_as(self, send: Send) -> Self {
        self.push(history::Event::Events(Event::Send(send)))
    }

    /// Sends an event from n1 to all nodes.
    fn send(self, serial: Serial) -> Self {
        self.send_as(to_all(serial))
    }

    fn deliver_as(self, delivery: Delivery) -> Self {
        self.push(history::Event::Events(Event::Delivery(delivery)))
    }

    fn deliver(self, node: Node, process: u8, serial: Serial) -> Self {
        self.deliver_as(delivery(node, process, serial))
    }

    /// Sends event 1, which n1 and n2 deliver.
    fn spread(self) -> Self {
        self.send(1).deliver(N1, 1, 1).deliver(N2, 1, 1)
    }

    /// Takes a snapshot in which the nodes retain these events, and n3 has these counts.
    fn snapshot(self, retained: [&[Serial]; 3], missed: u64, unobserved: u64) -> Self {
        let mut accounts = NODES.map(|node| {
            let retained = retained[node.0].iter().copied().collect();
            Account { node, retained, missed: 0, unobserved: 0 }
        });
        (accounts[2].missed, accounts[2].unobserved) = (missed, unobserved);
        self.push(history::Event::Events(Event::Snapshot(accounts.into())))
    }

    /// Ends with a snapshot in which only n1 retains events.
    fn accounts(self, retained: &[Serial], missed: u64, unobserved: u64) -> Vec<Rule> {
        self.snapshot([retained, &[], &[]], missed, unobserved).violations()
    }
}

fn to_all(serial: Serial) -> Send {
    Send {
        node: N1,
        serial,
        to: None,
        is_version: false,
        payload_bytes: 16,
        outcome: Outcome::Acknowledged,
    }
}

/// Event `n` has the Lamport time `n`.
fn delivery(node: Node, process: u8, serial: Serial) -> Delivery {
    Delivery {
        node,
        session: process.to_string(),
        serial: Some(serial),
        from: Some(N1),
        ltime: serial,
        is_late: false,
    }
}

#[test]
fn an_event_is_delivered_once_also_across_a_restart() {
    assert_eq!(history().spread().violations(), OK);
    assert_eq!(history().spread().deliver(N2, 1, 1).violations(), [Rule::EventOnce]);
    assert_eq!(history().spread().restart(N2).deliver(N2, 2, 1).violations(), [Rule::EventOnce]);
}

#[test]
fn a_node_that_lost_its_record_may_deliver_an_event_once_more() {
    for loss in [
        ClusterEvent::MemoryLost(N2),
        ClusterEvent::Fault(Wipe(N2)),
        ClusterEvent::Fault(Restore(N2)),
    ] {
        let again =
            history().spread().fault(Kill(N2)).cluster(loss).fault(Start(N2)).deliver(N2, 2, 1);
        assert_eq!(again.clone().violations(), OK);
        assert_eq!(again.restart(N2).deliver(N2, 3, 1).violations(), [Rule::EventOnce]);
    }
}

#[test]
fn a_power_cut_may_repeat_only_the_latest_deliveries() {
    let repeat = |age| {
        history()
            .spread()
            .wait(age)
            .fault(Kill(N2))
            .fault(PowerCut(N2))
            .fault(Start(N2))
            .deliver(N2, 2, 1)
    };
    assert_eq!(repeat(Duration::ZERO).violations(), OK);
    assert_eq!(repeat(UNSYNCED_PERIOD).violations(), [Rule::EventOnce]);
}

#[test]
fn a_full_disk_does_not_excuse_a_repeat() {
    let restarted = history().fault(FillDisk(N2)).spread().restart(N2);
    assert_eq!(restarted.clone().violations(), OK);
    assert_eq!(restarted.deliver(N2, 2, 1).violations(), [Rule::EventOnce]);
}

#[test]
fn an_event_is_delivered_only_as_it_was_sent() {
    let to_n2 = history().send_as(Send { to: Some(N2), ..to_all(1) });
    assert_eq!(to_n2.clone().deliver(N2, 1, 1).accounts(&[1], 0, 0), OK);
    assert_eq!(to_n2.deliver(N3, 1, 1).violations(), [Rule::EventIntegrity]);
    assert_eq!(
        history().send_as(Send { outcome: refused(), ..to_all(1) }).deliver(N2, 1, 1).violations(),
        [Rule::EventIntegrity]
    );
    for altered in [
        Delivery { serial: None, ..delivery(N2, 1, 1) },
        Delivery { from: Some(N3), ..delivery(N2, 1, 1) },
    ] {
        assert_eq!(history().send(1).deliver_as(altered).violations(), [Rule::EventIntegrity]);
    }
}

#[test]
fn the_lamport_clock_goes_back_only_with_the_data() {
    let seen = history().send(5).deliver(N1, 1, 5);
    assert_eq!(seen.clone().send(6).deliver(N2, 1, 6).violations(), OK);
    assert_eq!(seen.clone().send(4).deliver(N2, 1, 4).violations(), [Rule::EventOrder]);
    assert_eq!(seen.clone().send(4).overlapping(1).deliver(N2, 1, 4).violations(), OK);
    assert_eq!(seen.clone().restart(N1).send(4).deliver(N2, 1, 4).violations(), [Rule::EventOrder]);
    assert_eq!(
        seen.fault(Kill(N1))
            .fault(Wipe(N1))
            .fault(Start(N1))
            .send(4)
            .deliver(N2, 1, 4)
            .violations(),
        OK
    );
}

#[test]
fn the_events_of_one_process_arrive_in_order_or_are_marked_as_late() {
    let reversed = |history: Builder| history.deliver(N2, 1, 2).deliver(N2, 1, 1).violations();
    let sent = history().send(1).send(2);
    assert_eq!(sent.clone().deliver(N2, 1, 1).deliver(N2, 1, 2).violations(), OK);
    assert_eq!(reversed(sent.clone()), [Rule::EventFifo]);
    assert_eq!(
        sent.clone()
            .deliver(N2, 1, 2)
            .deliver_as(Delivery { is_late: true, ..delivery(N2, 1, 1) })
            .violations(),
        OK
    );
    assert_eq!(reversed(sent.overlapping(1)), OK);
    assert_eq!(reversed(history().send(1).restart(N1).send(2)), OK);
    assert_eq!(reversed(history().restart(N1).send(1).send(2)), [Rule::EventFifo]);
    assert_eq!(reversed(history().send_as(Send { outcome: unknown(), ..to_all(1) }).send(2)), OK);
}

#[test]
fn a_node_remembers_the_order_for_as_long_as_it_has_its_data() {
    let stopped = history().send(1).send(2).deliver(N2, 1, 2).fault(Kill(N2));
    assert_eq!(stopped.clone().fault(Start(N2)).deliver(N2, 2, 1).violations(), [Rule::EventFifo]);
    assert_eq!(
        stopped.fault(Wipe(N2)).fault(Start(N2)).deliver(N2, 2, 1).deliver(N2, 2, 2).violations(),
        OK
    );
}
