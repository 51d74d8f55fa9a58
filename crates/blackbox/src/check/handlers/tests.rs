use super::*;
use crate::check::builder::*;
use crate::faults::Fault::*;
use crate::history::Outcome;
use crate::history::events::{Delivery, Send};

impl Builder {
    fn handler(self, event: Event) -> Self {
        self.push(history::Event::Handlers(event))
    }

    fn deploy_with(self, node: Node, serial: Serial, outcome: Outcome) -> Self {
        self.push(history::Event::Events(events::Event::Send(Send {
            node,
            serial,
            to: None,
            is_version: true,
            payload_bytes: 16,
            outcome,
        })))
    }

    /// Sends a version, which the handlers of n1 and n2 run. The tests are about the handler of n3.
    fn deploy_from(self, node: Node, version: Serial) -> Self {
        self.deploy_with(node, version, Outcome::Acknowledged)
            .run_at(N1, version)
            .run_at(N2, version)
    }

    fn deploy(self, version: Serial) -> Self {
        self.deploy_from(N1, version)
    }

    /// Version `n` has the Lamport time `n`.
    fn run_at(self, node: Node, version: Serial) -> Self {
        self.handler(Event::Run(Run { node, version, ltime: version }))
    }

    fn ran(self, version: Serial) -> Self {
        self.run_at(N3, version)
    }

    fn streamed(self, version: Serial, is_late: bool) -> Self {
        let delivery = Delivery {
            node: N3,
            session: "1".into(),
            serial: Some(version),
            from: None,
            ltime: version,
            is_late,
        };
        self.push(history::Event::Events(events::Event::Delivery(delivery)))
    }

    fn kill_handler(self) -> Self {
        self.handler(Event::Stop { node: N3, is_kill: true })
    }

    fn catch_up(self, retained: &[Serial]) -> Vec<Rule> {
        self.handler(Event::CatchUp { retained: retained.iter().copied().collect() }).violations()
    }
}

#[test]
fn a_version_runs_once_whatever_happens_to_the_data() {
    let once = history().deploy(1).ran(1);
    assert_eq!(once.clone().violations(), OK);
    for loss in [Wipe(N3), Restore(N3), PowerCut(N3)] {
        let again = once.clone().kill_handler().fault(Kill(N3)).fault(loss).fault(Start(N3)).ran(1);
        assert_eq!(again.violations(), [Rule::HandlerOnce]);
    }
}

#[test]
fn a_handler_with_a_new_cursor_starts_afresh() {
    let replaced = history().deploy(1).ran(1).deploy(2).handler(Event::NewCursor(N3));
    assert_eq!(replaced.clone().ran(1).catch_up(&[1, 2]), OK);
    assert_eq!(replaced.clone().ran(1).ran(1).violations(), [Rule::HandlerOnce]);
    assert_eq!(replaced.deploy(3).catch_up(&[1, 2, 3]), [Rule::HandlerLoss]);
    assert_eq!(
        history().deploy(1).handler(Event::NewCursor(N2)).catch_up(&[1]),
        [Rule::HandlerLoss]
    );
}

#[test]
fn only_a_version_that_was_sent_runs() {
    assert_eq!(history().deploy_with(N1, 1, unknown()).ran(1).violations(), OK);
    assert_eq!(history().deploy_with(N1, 1, refused()).ran(1).violations(), [Rule::HandlerOnce]);
}

#[test]
fn the_versions_of_one_sending_process_increase() {
    let sent = history().deploy(1).deploy(2);
    assert_eq!(sent.clone().ran(1).ran(2).violations(), OK);
    assert_eq!(sent.clone().ran(2).ran(1).violations(), [Rule::HandlerOrder]);
    assert_eq!(
        sent.clone().ran(2).fault(Kill(N3)).fault(Wipe(N3)).fault(Start(N3)).ran(1).violations(),
        [Rule::HandlerOrder]
    );
    assert_eq!(sent.restart(N1).deploy(3).ran(2).ran(3).ran(1).violations(), [Rule::HandlerOrder]);
    assert_eq!(history().deploy(1).deploy_from(N2, 2).ran(2).ran(1).violations(), OK);
    assert_eq!(history().deploy(1).restart(N1).deploy(2).ran(2).ran(1).violations(), OK);
    assert_eq!(history().deploy_with(N1, 1, unknown()).deploy(2).ran(2).ran(1).violations(), OK);
}

#[test]
fn a_backlog_runs_in_lamport_order() {
    let backlog =
        |history: Builder| history.fault(Kill(N3)).deploy(1).deploy_from(N2, 2).fault(Start(N3));
    assert_eq!(backlog(history()).ran(1).ran(2).violations(), OK);
    assert_eq!(backlog(history()).ran(2).ran(1).violations(), [Rule::HandlerBacklog]);
    assert_eq!(
        backlog(history().isolate(N1).fault(Heal)).ran(2).ran(1).violations(),
        [Rule::HandlerBacklog]
    );
    assert_eq!(backlog(history().isolate(N1)).ran(2).fault(Heal).ran(1).violations(), OK);
    assert_eq!(backlog(history()).restart(N2).ran(2).ran(1).violations(), OK);
}

#[test]
fn a_node_that_was_down_runs_the_newest_retained_version() {
    for data in [Backup(N3), Wipe(N3), Restore(N3)] {
        let back = history()
            .kill_handler()
            .fault(Kill(N3))
            .deploy(1)
            .deploy(2)
            .fault(data)
            .fault(Start(N3));
        assert_eq!(back.clone().ran(1).ran(2).catch_up(&[1, 2]), OK);
        assert_eq!(back.clone().ran(1).catch_up(&[1, 2]), [Rule::HandlerLoss]);
        assert_eq!(back.clone().catch_up(&[1]), [Rule::HandlerLoss]);
        assert_eq!(back.catch_up(&[]), OK);
    }
}

#[test]
fn only_a_late_version_is_skipped() {
    let sent = history().deploy(1).deploy(2);
    assert_eq!(sent.clone().streamed(2, false).streamed(1, true).ran(2).catch_up(&[1, 2]), OK);
    assert_eq!(
        sent.clone().streamed(1, false).streamed(2, false).ran(2).catch_up(&[1, 2]),
        [Rule::HandlerLoss]
    );
    assert_eq!(sent.ran(2).restart(N3).streamed(1, false).catch_up(&[1, 2]), OK);
    assert_eq!(
        history().deploy(1).deploy_from(N2, 2).ran(2).catch_up(&[1, 2]),
        [Rule::HandlerLoss]
    );
}

#[test]
fn a_stop_excuses_one_version_that_can_have_reached_the_handler() {
    assert_eq!(history().deploy(1).kill_handler().catch_up(&[1]), OK);
    assert_eq!(history().kill_handler().deploy(1).catch_up(&[1]), [Rule::HandlerLoss]);
    assert_eq!(
        history().isolate(N3).deploy(1).kill_handler().fault(Heal).catch_up(&[1]),
        [Rule::HandlerLoss]
    );
    assert_eq!(
        history().fault(Kill(N3)).deploy(1).kill_handler().fault(Start(N3)).catch_up(&[1]),
        [Rule::HandlerLoss]
    );
    let queued = history().deploy(1).deploy(2).streamed(1, false).streamed(2, false).kill_handler();
    assert_eq!(queued.clone().ran(2).catch_up(&[1, 2]), OK);
    assert_eq!(queued.catch_up(&[1, 2]), [Rule::HandlerLoss]);
}

#[test]
fn every_handler_ends_on_the_last_version() {
    let end = |history: Builder| history.handler(Event::LastVersion(Some(2))).violations();
    let sent = history().deploy_from(N2, 1).deploy(2);
    assert_eq!(end(sent.clone().ran(1).ran(2)), OK);
    assert_eq!(end(sent.clone().ran(1)), [Rule::HandlerLastVersion]);
    assert_eq!(end(sent.clone().ran(2).ran(1)), [Rule::HandlerLastVersion]);
    assert_eq!(
        sent.ran(2).handler(Event::LastVersion(None)).violations(),
        [Rule::HandlerLastVersion]
    );
}

#[test]
fn a_handler_exits_only_when_it_is_stopped() {
    assert_eq!(history().kill_handler().violations(), OK);
    assert_eq!(
        history().handler(Event::Failure { node: N3, what: "ended".into() }).violations(),
        [Rule::HandlerProcess]
    );
}

#[test]
fn only_a_later_version_of_the_same_process_is_certain_to_prevent_a_run() {
    let is_certain =
        |history: Builder| is_caught_up(&history.build(), &[1, 2].into(), Excuses::Certain);
    assert!(is_certain(history().deploy(1).deploy(2).ran(2)));
    assert!(!is_certain(history().deploy(1).restart(N1).deploy(2).ran(2)));
    assert!(!is_certain(history().deploy(1).ran(1).deploy(2).kill_handler()));
}
