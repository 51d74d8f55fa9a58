//! The choice of nodes and the comparison of their views, in virtual time.

use bruit_observe::{
    CassandraDetails, Denied, Details, Kind, Member, PollError, Report, SerfDetails, Status,
    Tracker, View,
};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

fn address(node: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, node], 7946))
}

fn agent(node: u8, status: Status) -> (String, Member) {
    let details = Details::Serf(SerfDetails::default());
    (format!("n{node:03}"), Member { address: Some(address(node)), status, details })
}

fn endpoint(node: u8, status: Status, heartbeat: i32, schema: &str) -> (String, Member) {
    let details =
        CassandraDetails { heartbeat, schema: Some(schema.into()), ..CassandraDetails::default() };
    (
        format!("n{node:03}"),
        Member { address: Some(address(node)), status, details: Details::Cassandra(details) },
    )
}

fn view(members: impl IntoIterator<Item = (String, Member)>) -> Result<View, PollError> {
    Ok(View { members: members.into_iter().collect(), ..View::default() })
}

fn healthy(size: u8) -> Result<View, PollError> {
    view((1..=size).map(|node| agent(node, Status::Alive)))
}

fn refused() -> Result<View, PollError> {
    Err(PollError::Unreachable("connection refused".into()))
}

/// A tracker whose seed is node 1, and whose nodes are asked once a second.
struct Run {
    tracker: Tracker,
    now: Duration,
    limit: usize,
    requests: Vec<u8>,
}

impl Run {
    fn new(limit: usize) -> Run {
        let mut tracker = Tracker::new(vec![address(1)], limit);
        tracker.update(Duration::ZERO);
        Run { tracker, now: Duration::ZERO, limit, requests: Vec::new() }
    }

    fn try_run(
        &mut self,
        seconds: u64,
        answer: impl Fn(u8) -> Result<View, PollError>,
    ) -> Result<&Report, Denied> {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            assert!(self.tracker.nodes().len() <= self.limit);
            for node in self.asked() {
                self.requests.push(node);
                self.tracker.record(address(node), answer(node), self.now)?;
            }
            self.tracker.update(self.now);
        }
        Ok(self.tracker.report())
    }

    fn run(&mut self, seconds: u64, answer: impl Fn(u8) -> Result<View, PollError>) -> &Report {
        self.try_run(seconds, answer).expect("no node denies access")
    }

    fn asked(&self) -> Vec<u8> {
        (1..=u8::MAX).filter(|node| self.tracker.nodes().contains(&address(*node))).collect()
    }
}

fn kinds(report: &Report) -> BTreeSet<Kind> {
    report.disagreements.iter().map(|disagreement| disagreement.kind).collect()
}

#[test]
fn members_of_the_first_view_fill_the_other_slots() {
    let mut run = Run::new(3);
    assert!(!run.run(1, |_| healthy(9)).settled);
    assert_eq!(run.asked(), [1, 2, 3]);
    let report = run.run(1, |_| healthy(9));
    assert!(report.settled && report.disagreements.is_empty() && report.members.len() == 9);
}

/// The seed 200 is another address of node 1, as `localhost` would be.
#[test]
fn node_is_counted_once_by_whatever_address_it_was_named() {
    for (size, asked) in [(1, &[1][..]), (3, &[1, 2, 3]), (9, &[1, 2, 3, 200])] {
        let mut run = Run { limit: 4, ..Run::new(3) };
        run.tracker = Tracker::new(vec![address(200)], 3);
        run.tracker.update(Duration::ZERO);
        assert_eq!(run.run(1, |_| healthy(size)).answering(), 1);
        for _ in 0..3 {
            let report = run.run(1, |_| healthy(size));
            assert!(report.settled && report.answering() == usize::from(size.min(3)), "{report:?}");
            assert_eq!(run.asked(), asked);
        }
        // Only the alias leads to the cluster now.
        let report = run.run(5, |node| if node == 200 { healthy(size) } else { refused() });
        assert_eq!(report.answering(), 1);
    }
}

#[test]
fn aliases_leave_room_for_members_and_never_add_to_the_count() {
    for (is_reachable, expected) in [(true, 2), (false, 1)] {
        let mut run = Run { limit: 4, ..Run::new(2) };
        run.tracker = Tracker::new([201, 202].map(address).into(), 2);
        run.tracker.update(Duration::ZERO);
        let report =
            run.run(20, |node| if node > 200 || is_reachable { healthy(5) } else { refused() });
        assert!(report.settled && report.answering() == expected, "{report:?}");
    }
}

#[test]
fn only_a_lasting_difference_is_reported() {
    let mut run = Run::new(3);
    let differing = |node| healthy(if node == 2 { 3 } else { 4 });
    run.run(2, |_| healthy(4));
    let report = run.run(8, differing);
    assert!(report.disagreements.is_empty() && !report.settled);
    assert!(run.run(1, |_| healthy(4)).settled);
    assert!(run.run(8, differing).disagreements.is_empty());
    let report = run.run(1, differing);
    assert!(report.settled && kinds(report) == [Kind::Presence].into());
    assert_eq!(report.disagreements[0].values["unknown"], ["10.0.0.2:7946"]);
}

#[test]
fn an_old_view_does_not_confirm_a_difference() {
    let mut run = Run::new(2);
    run.run(2, |_| healthy(2));
    for second in 3..20 {
        run.tracker.record(address(1), healthy(3), Duration::from_secs(second)).expect("an answer");
        run.tracker.update(Duration::from_secs(second));
    }
    assert_eq!(run.tracker.report().disagreements, []);
}

#[test]
fn a_tag_that_keeps_changing_is_no_disagreement_but_a_stuck_one_is() {
    let tagged = |value: u64| {
        let (name, mut member) = agent(1, Status::Alive);
        member.details = Details::Serf(SerfDetails {
            incarnation: None,
            tags: [("load".into(), value.to_string())].into(),
        });
        view([(name, member), agent(2, Status::Alive)])
    };
    let mut run = Run::new(2);
    for second in 0..30 {
        assert_eq!(run.run(1, |node| tagged(second + u64::from(node))).disagreements, []);
    }
    assert_eq!(kinds(run.run(9, |node| tagged(node.into()))), [Kind::Tags].into());
}

#[test]
fn a_partition_is_found_although_all_asked_nodes_are_on_one_side() {
    let mut run = Run::new(3);
    run.run(2, |_| healthy(20));
    let split = |asked: u8| match asked {
        11 | 12 => refused(),
        _ => view((1..=20).map(|node| {
            agent(node, if (node > 10) == (asked > 10) { Status::Alive } else { Status::Failed })
        })),
    };
    let report = run.run(20, split);
    assert!(
        report.settled
            && kinds(report) == [Kind::Status].into()
            && report.disagreements.len() == 20,
        "{report:?}"
    );
    assert_eq!(run.run(200, split).disagreements.len(), 20);
    assert_eq!(run.asked(), [1, 2, 13]);
}

#[test]
fn a_member_that_only_the_other_side_reports_as_failed_gets_a_free_slot() {
    let mut run = Run::new(3);
    run.tracker.set_seeds(vec![address(1), address(3)]);
    run.tracker.update(Duration::ZERO);
    run.run(2, |asked| {
        view((1..=3).map(|node| {
            agent(node, if (node == 3) == (asked == 3) { Status::Alive } else { Status::Failed })
        }))
    });
    assert_eq!(run.asked(), [1, 2, 3]);
}

#[test]
fn a_crashed_node_is_replaced_and_rarely_tried_again() {
    let mut run = Run::new(3);
    run.run(2, |_| healthy(5));
    run.requests.clear();
    let crashed = |asked| match asked {
        1 => refused(),
        _ => view(
            (1..=5).map(|node| agent(node, if node == 1 { Status::Failed } else { Status::Alive })),
        ),
    };
    let report = run.run(150, crashed);
    assert!(report.settled && report.disagreements.is_empty());
    assert_eq!(report.nodes[0].error.as_deref(), Some("connection refused"));
    assert_eq!(run.asked(), [2, 3, 4]);
    assert!(run.requests.iter().filter(|node| **node == 1).count() <= 6, "{:?}", run.requests);
}

#[test]
fn the_last_view_stays_with_its_age_until_any_member_returns() {
    let mut run = Run::new(3);
    run.run(2, |_| healthy(30));
    let report = run.run(100, |_| refused());
    assert!(!report.is_current() && report.settled);
    assert_eq!((report.members.len(), report.age_seconds), (30, Some(100)));
    assert!(run.run(90, |node| if node == 17 { healthy(30) } else { refused() }).is_current());
}

#[test]
fn an_unreachable_seed_settles_without_a_view() {
    let mut run = Run::new(3);
    let report = run.run(1, |_| refused());
    assert!(report.settled && !report.is_current() && report.age_seconds.is_none());
}

#[test]
fn a_rejected_key_ends_the_observation_unless_the_address_may_have_been_reused() {
    let denied = || Err(PollError::Denied("wrong key".into()));
    assert!(Run::new(3).try_run(1, |_| denied()).is_err());
    let mut run = Run::new(3);
    run.run(200, |node| {
        if node == 2 { denied() } else { view([agent(1, Status::Alive), agent(2, Status::Failed)]) }
    });
    assert_eq!(run.requests.iter().filter(|node| **node == 2).count(), 1);
}

#[test]
fn a_departed_member_that_only_some_nodes_know_matters_only_in_cassandra() {
    let serf = |asked| {
        view(
            [agent(1, Status::Alive), agent(2, Status::Alive), agent(3, Status::Left)]
                .into_iter()
                .take(asked),
        )
    };
    assert_eq!(Run::new(2).run(20, |node| serf(usize::from(node) + 1)).disagreements, []);
    let all = [
        endpoint(1, Status::Alive, 1, "a"),
        endpoint(2, Status::Alive, 1, "a"),
        endpoint(3, Status::Left, 1, "b"),
    ];
    let mut run = Run::new(2);
    assert_eq!(
        kinds(run.run(20, |node| view(all[..=usize::from(node)].to_vec()))),
        [Kind::Presence].into()
    );
}

#[test]
fn cassandra_nodes_disagree_on_a_status_only_if_their_heartbeats_differ() {
    let cluster = |third| {
        view([endpoint(1, Status::Alive, 1, "a"), endpoint(2, Status::Alive, 1, "a"), third])
    };
    let answer = |lead: i32| {
        move |node| match node {
            1 => cluster(endpoint(3, Status::Failed, 7, "a")),
            2 => cluster(endpoint(3, Status::Alive, 7 + lead, "a")),
            _ => refused(),
        }
    };
    let mut run = Run::new(3);
    assert_eq!(run.run(20, answer(0)).disagreements, []);
    let report = run.run(20, answer(30));
    assert_eq!(
        (kinds(report), report.members[2].member.status),
        ([Kind::Status].into(), Status::Alive)
    );
}

#[test]
fn a_report_waits_for_an_endpoint_that_is_pending_in_one_view() {
    let cluster = |second| view([endpoint(1, Status::Alive, 1, "a"), second]);
    let split = |node| {
        cluster(if node == 1 {
            endpoint(2, Status::Pending, 7, "a")
        } else {
            endpoint(2, Status::Alive, 40, "a")
        })
    };
    assert!(!Run::new(2).run(15, split).settled);
}

#[test]
fn schema_versions_are_compared_between_running_endpoints() {
    let cluster = |status| view([endpoint(1, Status::Alive, 1, "a"), endpoint(2, status, 1, "b")]);
    let mut run = Run::new(1);
    assert!(!run.run(20, |_| cluster(Status::Pending)).settled);
    assert_eq!(run.run(20, |_| cluster(Status::Failed)).disagreements, []);
    let report = run.run(20, |_| cluster(Status::Alive));
    assert_eq!(
        (kinds(report), &report.disagreements[0].values["b"]),
        ([Kind::Schema].into(), &vec!["n002".to_owned()])
    );
}
