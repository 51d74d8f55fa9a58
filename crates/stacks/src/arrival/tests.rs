use super::*;

const STEP: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);
const NO_STATE: Arrival = Arrival::PublishesNone(Runs { kv: false, aggregation: false });

struct View {
    members: BTreeMap<PeerId, Evidence>,
    has_joined: bool,
    is_connected: bool,
}

impl Sources for View {
    fn evidence(&self, peer: PeerId) -> Option<Evidence> {
        self.members.get(&peer).copied()
    }

    fn checksum(&self) -> u64 {
        let version = |evidence: &Evidence| match evidence.received {
            Received::UpTo(version) => version,
            Received::All => 1 << 32,
        };
        self.members.values().map(version).sum()
    }

    fn is_searching(&self) -> bool {
        !self.has_joined
    }

    fn has_joined(&self) -> bool {
        self.has_joined
    }

    fn is_connected(&self, _: usize) -> bool {
        self.is_connected
    }

    fn stagger(&self) -> Stagger {
        Stagger::NONE
    }
}

struct Node {
    arrivals: Arrivals,
    view: View,
    now: Time,
}

impl Node {
    /// Returns a node that awaits the members 1 to `count`.
    fn awaiting(count: u64) -> Node {
        let view = View { members: BTreeMap::new(), has_joined: true, is_connected: true };
        let mut node = Node { arrivals: Arrivals::new(), view, now: Time::ZERO };
        for peer in 1..=count {
            node.change(peer, |_| {});
        }
        node
    }

    /// Changes a member, which comes up first if it is new.
    fn change(&mut self, peer: u64, change: impl FnOnce(&mut Evidence)) {
        let new = Evidence { session: 1, is_live: true, received: Received::UpTo(0) };
        change(self.view.members.entry(PeerId(peer)).or_insert(new));
        self.arrivals.on_change(&self.view, PeerId(peer), self.now);
    }

    fn answer(&mut self, peer: u64) {
        self.arrivals.on_no_state(&self.view, PeerId(peer), 1, Runs::default());
    }

    /// Returns the queries that are sent during `span`.
    fn run(&mut self, span: Duration) -> Vec<PeerId> {
        let end = self.now + span;
        let mut asked = Vec::new();
        while self.now < end {
            self.now = self.now + STEP;
            asked.extend(self.arrivals.advance(&self.view, self.now));
        }
        asked
    }

    fn of(&self, peer: u64) -> Arrival {
        self.arrivals.of(&self.view, PeerId(peer))
    }
}

#[derive(Clone, Copy, Debug)]
enum Input {
    Part,
    All,
    Answer,
    Timeout,
    Fails,
    Returns,
    Restarts,
}

#[test]
fn transitions() {
    use Arrival::{Awaited, Complete, Overdue};
    use Input::*;
    let table: &[(&[Input], Arrival)] = &[
        (&[], Awaited),
        (&[Part], Awaited),
        (&[Part, All], Complete),
        (&[Part, Timeout], Overdue),
        // The state must be that of an earlier process.
        (&[All, Answer], NO_STATE),
        (&[All, Restarts], Awaited),
        (&[Answer], NO_STATE),
        (&[Answer, Timeout], NO_STATE),
        (&[Answer, Fails], NO_STATE),
        (&[Answer, Fails, Returns], NO_STATE),
        (&[Answer, Restarts], Awaited),
        (&[Restarts, Answer], Awaited),
        (&[Fails, Timeout], Awaited),
        (&[Timeout], Overdue),
        (&[Timeout, All], Complete),
        (&[Timeout, Answer], NO_STATE),
        (&[Timeout, Restarts], Awaited),
        (&[Timeout, Fails, Returns], Awaited),
    ];
    for (inputs, expected) in table {
        let mut node = Node::awaiting(1);
        for input in *inputs {
            match input {
                Part => node.change(1, |it| it.received = Received::UpTo(3)),
                All => node.change(1, |it| it.received = Received::All),
                Answer => node.answer(1),
                Timeout => _ = node.run(STATE_TIMEOUT),
                Fails => node.change(1, |it| it.is_live = false),
                Returns => node.change(1, |it| it.is_live = true),
                Restarts => node.change(1, |it| {
                    *it = Evidence { session: 2, is_live: true, received: Received::UpTo(0) }
                }),
            }
            node.run(STEP);
        }
        assert_eq!(node.of(1), *expected, "{inputs:?}");
        let is_awaited = *expected == Awaited && node.view.members[&PeerId(1)].is_live;
        assert_eq!(
            node.arrivals.awaits_initial() || node.arrivals.deadline().is_some(),
            is_awaited,
            "{inputs:?}"
        );
    }
}

#[test]
fn silent_members_are_asked_in_turn_until_the_timeout() {
    assert_eq!(Node::awaiting(1).run(60 * SECOND).len(), 17);
    assert_eq!(
        Node::awaiting(1_000).run(60 * SECOND),
        (1..=17 * 4).map(PeerId).collect::<Vec<_>>()
    );
}

#[test]
fn a_thousand_members_without_state_are_asked_once_each() {
    let mut node = Node::awaiting(1_000);
    let mut queries = 0;
    for _ in 0..11 {
        let asked = node.run(MIN_ROUND_INTERVAL);
        assert!(asked.len() <= MAX_QUERIES_PER_ROUND);
        queries += asked.len();
        for peer in asked {
            node.answer(peer.0);
        }
    }
    assert_eq!(queries, 1_000);
    assert!(!node.arrivals.awaits_any());
}

#[test]
fn a_long_transfer_causes_neither_queries_nor_timeouts() {
    let mut node = Node::awaiting(2);
    for version in 1..1_000 {
        node.change(1, |it| it.received = Received::UpTo(version));
        assert_eq!(node.run(5 * STEP), []);
    }
    assert_eq!(node.of(2), Arrival::Awaited);
}

#[test]
fn a_stream_of_joiners_does_not_postpone_readiness() {
    let mut node = Node::awaiting(1);
    for joiner in 2..36 {
        node.change(joiner, |_| {});
        node.run(SECOND);
        if joiner % 2 == 0 {
            node.change(joiner, |it| it.received = Received::All);
        }
    }
    assert!(node.arrivals.awaits_any());
    assert!(!node.arrivals.awaits_initial());
}

#[test]
fn silence_is_not_blamed_on_a_member_while_this_node_may_be_the_cause() {
    let mut node = Node::awaiting(1);
    node.view.has_joined = false;
    node.run(60 * SECOND);
    node.view.has_joined = true;
    node.run(SECOND);
    assert_eq!(node.of(1), Arrival::Awaited, "the node was searching");
    node.now = node.now + 60 * SECOND;
    node.run(SECOND);
    assert_eq!(node.of(1), Arrival::Awaited, "the node was paused");
    node.view.is_connected = false;
    node.run(60 * SECOND);
    assert_eq!(node.of(1), Arrival::Awaited, "the node's network does not work");
    node.view.is_connected = true;
    node.run(STEP);
    assert_eq!(node.of(1), Arrival::Overdue);
}

#[test]
fn verdicts_are_kept_only_for_listed_members() {
    let mut node = Node::awaiting(2);
    node.answer(1);
    node.answer(7);
    assert_eq!(node.arrivals.verdicts.len(), 1);
    node.view.members.remove(&PeerId(1));
    node.run(SECOND);
    assert!(node.arrivals.verdicts.is_empty());
}
