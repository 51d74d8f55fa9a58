//! Hand-made histories in which each rule fires, and similar ones in which it must not.

mod purge;

use crate::check::{self, Rule};
use crate::faults::Fault::{self, *};
use crate::history::kv::*;
use crate::history::{self, ClusterEvent, Entry, History, Span};
use crate::node::{Node, NodeSet};
use std::time::Duration;

const N1: Node = Node(0);
const N2: Node = Node(1);
const N3: Node = Node(2);
const KEY: &str = "key";
const OK: [Rule; 0] = [];
const MINUTE: Duration = Duration::from_secs(60);

/// Builds a history of three nodes and one key. Each event takes 10 ms, and value `n` is written
/// with version `n`.
#[derive(Clone, Default)]
struct Builder {
    entries: Vec<Entry>,
    now: Duration,
    /// The start of the next event, if it overlaps earlier ones.
    begun: Option<Duration>,
    notifications: [usize; 3],
}

fn history() -> Builder {
    Builder::default()
}

fn stored(value: u64) -> Stored {
    Stored { value: Some(value), version: Some(Version(value, 0)), ttl_left: None }
}

fn expiring(value: u64, left: Duration) -> Stored {
    Stored { ttl_left: Some(left), ..stored(value) }
}

fn listing(stored: Option<Stored>) -> Listing {
    stored.into_iter().map(|stored| (KEY.to_owned(), stored)).collect()
}

fn acknowledged(version: u64, copies: usize) -> WriteOutcome {
    WriteOutcome::Acknowledged { version: Version(version, 0), copies }
}

fn unknown() -> WriteOutcome {
    WriteOutcome::Unknown("timeout".into())
}

impl Builder {
    fn push(mut self, event: history::Event) -> Self {
        let start = self.now + Duration::from_millis(1);
        self.now += Duration::from_millis(10);
        self.entries.push(Entry { span: Span { start, end: self.now }, event });
        self
    }

    fn kv(self, event: Event) -> Self {
        let mut next = self.push(history::Event::Kv(event));
        if let Some(start) = next.begun.take() {
            next.entries.last_mut().unwrap().span.start = start;
        }
        next
    }

    /// Starts the next key-value operation now, so that it overlaps the cluster events before it.
    fn begin(mut self) -> Self {
        self.begun = Some(self.now + Duration::from_millis(1));
        self
    }

    fn wait(mut self, duration: Duration) -> Self {
        self.now += duration;
        self
    }

    fn cluster(self, event: ClusterEvent) -> Self {
        self.push(history::Event::Cluster(event))
    }

    fn fault(self, fault: Fault) -> Self {
        self.cluster(ClusterEvent::Fault(fault))
    }

    /// Wipes a node, starts it and waits until it is ready.
    fn replace(self, node: Node) -> Self {
        self.fault(Wipe(node)).fault(Start(node)).cluster(ClusterEvent::Ready(node))
    }

    fn hand_over(self, node: Node) -> Self {
        self.cluster(ClusterEvent::HandedOver(node))
    }

    fn write(
        self,
        node: Node,
        value: Option<u64>,
        ttl: Option<Duration>,
        outcome: WriteOutcome,
    ) -> Self {
        let mutations = vec![Mutation { key: KEY.into(), value, ttl }];
        self.kv(Event::Write(Write { node, interface: Interface::Http, mutations, outcome }))
    }

    fn put(self, node: Node, value: u64, copies: usize) -> Self {
        self.write(node, Some(value), None, acknowledged(value, copies))
    }

    fn delete(self, node: Node, version: u64, copies: usize) -> Self {
        self.write(node, None, None, acknowledged(version, copies))
    }

    fn read(self, node: Node, interface: Interface, scope: Scope, outcome: ReadOutcome) -> Self {
        self.kv(Event::Read(Read { node, interface, scope, outcome }))
    }

    fn get_stored(self, node: Node, stored: Option<Stored>) -> Self {
        self.read(
            node,
            Interface::Http,
            Scope::Key(KEY.into()),
            ReadOutcome::Answered(listing(stored)),
        )
    }

    fn get(self, node: Node, value: Option<u64>) -> Self {
        self.get_stored(node, value.map(stored))
    }

    fn list(self, node: Node, prefix: &str, value: Option<u64>) -> Self {
        self.read(
            node,
            Interface::Http,
            Scope::Prefix(prefix.into()),
            ReadOutcome::Answered(listing(value.map(stored))),
        )
    }

    fn notify(mut self, node: Node, notification: Notification) -> Self {
        self.notifications[node.0] += 1;
        self.kv(Event::Watch(node, notification))
    }

    /// Records a snapshot of healthy nodes with these values, without updating the watches, after
    /// `edit` has changed it.
    fn raw_snapshot(self, values: [Option<Stored>; 3], edit: impl FnOnce(&mut Snapshot)) -> Self {
        let replica = |node: Node| Replica {
            node,
            ready: true,
            peers: 2,
            checksum: "same".into(),
            keys: Some(listing(values[node.0])),
            notifications: self.notifications[node.0],
        };
        let mut snapshot = Snapshot { replicas: [N1, N2, N3].map(replica).into(), flushed: true };
        edit(&mut snapshot);
        self.kv(Event::Snapshot(snapshot))
    }

    fn snapshot(mut self, values: [Option<Stored>; 3]) -> Self {
        for node in [N1, N2, N3] {
            let notification = values[node.0].map_or(Notification::Gone(KEY.into()), |stored| {
                Notification::Put(KEY.into(), stored)
            });
            self = self.notify(node, notification);
        }
        self.raw_snapshot(values, |_| {})
    }

    fn converge(self, value: Option<u64>) -> Self {
        self.snapshot([value.map(stored); 3])
    }

    fn verdict(self) -> check::Verdict {
        check::run(&History { nodes: NodeSet::first(3), entries: self.entries })
    }

    fn violated(self) -> Vec<Rule> {
        self.verdict().violations.into_keys().collect()
    }
}

#[test]
fn an_acknowledged_write_must_be_in_the_converged_state() {
    let written = history().put(N1, 1, 3).put(N1, 2, 1).fault(Kill(N1)).fault(Start(N1));
    assert_eq!(written.clone().converge(Some(2)).violated(), OK);
    assert_eq!(written.clone().converge(Some(1)).violated(), [Rule::LostWrite]);
    assert_eq!(written.converge(None).violated(), [Rule::LostWrite]);
}

#[test]
fn only_nodes_known_to_have_a_write_must_return_it() {
    assert_eq!(history().put(N1, 1, 1).get(N1, None).violated(), [Rule::LostWrite]);
    assert_eq!(history().put(N1, 1, 2).get(N2, None).violated(), OK);
    assert_eq!(history().put(N1, 1, 3).get(N2, None).violated(), [Rule::LostWrite]);
    assert_eq!(
        history().put(N1, 1, 1).converge(Some(1)).get(N2, None).violated(),
        [Rule::LostWrite]
    );
}

#[test]
fn a_read_that_overlaps_a_write_may_miss_it() {
    let mut overlapping = history().put(N1, 1, 3).get(N1, None);
    overlapping.entries[1].span.start = overlapping.entries[0].span.start;
    assert_eq!(overlapping.violated(), OK);
}

#[test]
fn a_write_may_be_lost_only_if_all_its_copies_may_have_been_destroyed() {
    let lose = |copies, nodes: &[Node]| {
        nodes
            .iter()
            .fold(history().put(N1, 1, copies), |history, node| history.replace(*node))
            .converge(None)
            .violated()
    };
    assert_eq!(lose(1, &[N1]), OK);
    assert_eq!(lose(1, &[N2, N3]), [Rule::LostWrite]);
    assert_eq!(lose(2, &[N1]), [Rule::LostWrite]);
    assert_eq!(lose(2, &[N1, N3]), OK);
    assert_eq!(history().put(N1, 1, 1).fault(Corrupt(N1)).converge(None).violated(), OK);
    assert_eq!(
        history().put(N1, 1, 1).cluster(ClusterEvent::MemoryLost(N1)).converge(None).violated(),
        OK
    );
    let all_at_once = history().put(N1, 1, 3).fault(Wipe(N1)).fault(Wipe(N2)).fault(Wipe(N3));
    assert_eq!(
        all_at_once.cluster(ClusterEvent::Ready(N1)).get(N1, None).converge(None).violated(),
        OK
    );
}

#[test]
fn a_copy_destroyed_during_the_write_does_not_count() {
    assert_eq!(history().begin().fault(Wipe(N1)).put(N1, 1, 1).converge(None).violated(), OK);
    assert_eq!(history().begin().replace(N2).put(N1, 1, 3).get(N2, None).violated(), OK);
    assert_eq!(history().replace(N1).put(N1, 1, 1).converge(None).violated(), [Rule::LostWrite]);
}

#[test]
fn a_rolling_restart_gated_on_readiness_keeps_replicated_data() {
    let rolled = history().put(N1, 1, 1).converge(Some(1)).replace(N1).replace(N2).replace(N3);
    assert_eq!(rolled.clone().converge(Some(1)).violated(), OK);
    assert_eq!(rolled.converge(None).violated(), [Rule::LostWrite]);
}

#[test]
fn a_successful_leave_hands_writes_over() {
    let left = history().put(N1, 1, 1).hand_over(N1).replace(N1);
    assert_eq!(left.clone().converge(None).violated(), [Rule::LostWrite]);
    assert_eq!(
        left.clone().replace(N2).converge(None).violated(),
        OK,
        "n2 may have been the recipient"
    );
    assert_eq!(left.hand_over(N2).replace(N2).converge(None).violated(), [Rule::LostWrite]);
}

#[test]
fn a_write_acknowledged_during_a_leave_is_handed_over_unless_the_next_process_took_it() {
    let leaving = history().begin().hand_over(N1).fault(Wipe(N1));
    assert_eq!(leaving.clone().put(N1, 1, 1).converge(None).violated(), [Rule::LostWrite]);
    assert_eq!(leaving.fault(Start(N1)).put(N1, 1, 1).replace(N1).converge(None).violated(), OK);
}

#[test]
fn a_write_with_an_unknown_outcome_is_optional_until_all_replicas_have_it() {
    let timed_out = history().write(N1, Some(1), None, unknown());
    assert_eq!(timed_out.clone().converge(None).violated(), OK);
    assert_eq!(timed_out.clone().converge(None).get(N2, Some(1)).violated(), OK);
    assert_eq!(timed_out.converge(Some(1)).get(N2, None).violated(), [Rule::LostWrite]);
    assert_eq!(
        history().put(N1, 1, 3).write(N2, None, None, unknown()).converge(None).violated(),
        OK
    );
}

#[test]
fn only_a_later_delete_explains_a_missing_key() {
    assert_eq!(history().put(N1, 1, 3).delete(N2, 2, 1).get(N1, None).violated(), OK);
    assert_eq!(
        history().delete(N2, 1, 1).put(N1, 2, 3).get(N1, None).violated(),
        [Rule::LostWrite]
    );
    assert_eq!(
        history().put(N1, 1, 3).get(N1, None).delete(N2, 2, 1).violated(),
        [Rule::LostWrite]
    );
}

#[test]
fn a_deleted_value_must_not_return() {
    let deleted = history().put(N1, 1, 3).delete(N1, 2, 1);
    assert_eq!(deleted.clone().get(N2, Some(1)).converge(None).violated(), OK);
    assert_eq!(deleted.clone().put(N2, 3, 1).converge(Some(3)).violated(), OK);
    assert_eq!(
        deleted.clone().replace(N1).converge(Some(1)).violated(),
        OK,
        "the only tombstone was destroyed"
    );
    assert_eq!(deleted.clone().converge(Some(1)).violated(), [Rule::ResurrectedDelete]);
    assert_eq!(
        deleted.converge(None).fault(Corrupt(N2)).get(N2, Some(1)).violated(),
        [Rule::ResurrectedDelete]
    );
}

#[test]
fn a_restored_node_may_be_stale_but_keeps_its_backup() {
    let backed_up = history().put(N1, 1, 3).fault(Backup(N2));
    let restored = backed_up.clone().delete(N1, 2, 3).fault(Restore(N2));
    assert_eq!(restored.clone().get(N2, Some(1)).converge(None).violated(), OK);
    assert_eq!(restored.converge(Some(1)).violated(), [Rule::ResurrectedDelete]);
    assert_eq!(backed_up.fault(Restore(N2)).get(N2, None).violated(), [Rule::LostWrite]);
}

#[test]
fn a_new_node_must_not_answer_without_replicated_keys() {
    let new = history().put(N1, 1, 1).converge(Some(1)).fault(Wipe(N2)).fault(Start(N2));
    assert_eq!(
        new.clone()
            .read(N2, Interface::Http, Scope::Key(KEY.into()), ReadOutcome::Unavailable)
            .violated(),
        OK
    );
    assert_eq!(new.clone().get(N2, Some(1)).list(N2, "other", None).violated(), OK);
    assert_eq!(new.clone().get(N2, None).violated(), [Rule::IncompleteReplica]);
    assert_eq!(new.list(N2, "k", None).violated(), [Rule::IncompleteReplica]);
}

#[test]
fn a_new_node_may_lack_what_a_possible_donor_lacks() {
    assert_eq!(history().put(N1, 1, 2).replace(N2).get(N2, None).violated(), OK);
    let replicated = history().fault(Backup(N3)).put(N1, 1, 3);
    assert_eq!(replicated.clone().fault(Restore(N3)).replace(N2).get(N2, None).violated(), OK);
    assert_eq!(replicated.clone().fault(Wipe(N2)).fault(Restore(N3)).get(N2, None).violated(), OK);
    assert_eq!(
        replicated.begin().fault(Restore(N3)).get(N3, None).violated(),
        OK,
        "the read overlaps the restore"
    );
}

#[test]
fn a_read_must_return_an_accepted_write() {
    let refused = history().write(N1, Some(1), None, WriteOutcome::Refused("507".into()));
    assert_eq!(refused.clone().get(N1, None).violated(), OK);
    assert_eq!(refused.get(N1, Some(1)).violated(), [Rule::UnwrittenValue]);
    assert_eq!(history().get(N1, Some(1)).put(N1, 1, 1).violated(), [Rule::UnwrittenValue]);
    for damaged in
        [Stored { value: None, ..stored(1) }, Stored { version: Some(Version(9, 0)), ..stored(1) }]
    {
        assert_eq!(
            history().put(N1, 1, 1).get_stored(N1, Some(damaged)).violated(),
            [Rule::UnwrittenValue]
        );
    }
}

#[test]
fn a_write_supersedes_the_version_at_its_node_whatever_the_clocks() {
    let fast = history().fault(StepClock { node: N1, seconds: 3600 }).put(N1, 5, 3);
    assert_eq!(fast.clone().put(N2, 6, 1).violated(), OK);
    assert_eq!(fast.put(N2, 4, 1).violated(), [Rule::WriteOrder]);
}

#[test]
fn a_much_later_write_wins_unless_a_wrong_clock_wrote_the_key() {
    let reversed = |history: Builder, gap| history.put(N1, 5, 1).wait(gap).put(N2, 4, 1).violated();
    assert_eq!(reversed(history(), Duration::from_secs(1)), OK);
    assert_eq!(reversed(history(), MINUTE), [Rule::WriteOrder]);
    assert_eq!(
        reversed(history().fault(StepClock { node: N3, seconds: 3600 }), MINUTE),
        [Rule::WriteOrder]
    );
    assert_eq!(
        reversed(history().fault(StepClock { node: N3, seconds: 3600 }).put(N3, 3, 1), MINUTE),
        OK
    );
}

#[test]
fn a_watch_must_replay_to_the_listing() {
    let put = || Notification::Put(KEY.into(), stored(1));
    let watched = history().put(N1, 1, 1).notify(N1, put()).delete(N1, 2, 1);
    let finish = |history: Builder| history.raw_snapshot([None; 3], |_| {}).violated();
    assert_eq!(
        finish(watched.clone().notify(N1, put()).notify(N1, Notification::Gone(KEY.into()))),
        OK
    );
    assert_eq!(
        finish(watched.clone().notify(N1, Notification::Gap).notify(N1, Notification::Caught)),
        OK
    );
    assert_eq!(finish(watched), [Rule::WatchReplay]);
    assert_eq!(
        history().put(N1, 1, 1).raw_snapshot([Some(stored(1)); 3], |_| {}).violated(),
        [Rule::WatchReplay]
    );
}

#[test]
fn replicas_must_converge() {
    assert_eq!(
        history().put(N1, 1, 1).snapshot([Some(stored(1)), Some(stored(1)), None]).violated(),
        [Rule::Convergence]
    );
    assert_eq!(history().raw_snapshot([None; 3], |_| {}).violated(), OK);
    let defects: [fn(&mut Snapshot); 5] = [
        |snapshot| snapshot.replicas[1].ready = false,
        |snapshot| snapshot.replicas[1].peers = 1,
        |snapshot| snapshot.replicas[0].keys = None,
        |snapshot| snapshot.replicas[2].checksum = "other".into(),
        |snapshot| snapshot.flushed = false,
    ];
    for defect in defects {
        assert_eq!(history().raw_snapshot([None; 3], defect).violated(), [Rule::Convergence]);
    }
}

#[test]
fn replicas_must_agree_on_a_ttl() {
    let leased = history().write(N1, Some(1), Some(60 * MINUTE), acknowledged(1, 1));
    let left = |minutes: u32| Some(expiring(1, minutes * MINUTE));
    assert_eq!(leased.clone().snapshot([left(60), left(59), left(60)]).violated(), OK);
    assert_eq!(leased.clone().snapshot([left(60), left(30), left(60)]).violated(), [Rule::Ttl]);
    assert_eq!(leased.snapshot([left(60), None, left(60)]).violated(), [Rule::Ttl]);
}

#[test]
fn a_value_expires_neither_early_nor_never() {
    let leased = history().write(N1, Some(1), Some(MINUTE), acknowledged(1, 1));
    assert_eq!(leased.clone().wait(MINUTE).converge(None).violated(), OK);
    assert_eq!(leased.clone().converge(None).violated(), [Rule::LostWrite]);
    assert_eq!(
        leased.clone().fault(StepClock { node: N1, seconds: 3600 }).converge(None).violated(),
        OK
    );
    assert_eq!(
        leased.wait(3 * MINUTE).snapshot([Some(expiring(1, MINUTE)); 3]).violated(),
        [Rule::Ttl]
    );
}

#[test]
fn a_node_must_become_ready_and_then_serve() {
    let probe = |outcome| {
        history()
            .replace(N1)
            .read(N1, Interface::AfterReady, Scope::Prefix(String::new()), outcome)
            .violated()
    };
    assert_eq!(probe(ReadOutcome::Answered(Listing::new())), OK);
    assert_eq!(probe(ReadOutcome::Failed("timeout".into())), OK);
    assert_eq!(probe(ReadOutcome::Unavailable), [Rule::Readiness]);
    assert_eq!(
        history().cluster(ClusterEvent::NeverReady(N1, "503".into())).violated(),
        [Rule::Readiness]
    );
}

#[test]
fn an_agent_must_exit_exactly_when_asked() {
    assert_eq!(history().fault(Terminate(N1)).hand_over(N1).fault(Kill(N2)).violated(), OK);
    assert_eq!(
        history().cluster(ClusterEvent::Crashed(N1, "signal: 6".into())).violated(),
        [Rule::AgentExit]
    );
    assert_eq!(history().cluster(ClusterEvent::NeverExited(N1)).violated(), [Rule::AgentExit]);
}

#[test]
fn the_evidence_shows_the_write_the_fault_and_the_read() {
    let text = history().put(N1, 1, 3).fault(Wipe(N2)).get(N2, None).verdict().describe().concat();
    let expected = "\
rule incomplete-replica: a new or repaired node answers only when it has all replicated keys \
                    (violations: 1)
  - n2 did not have key
      0.001 ..  0.010  n1 Http put key = #1 -> version 1-0, copies: 3
      0.011 ..  0.020  ** Wipe(n2)
      0.021 ..  0.030  n2 Http get key -> not found
";
    assert_eq!(text, expected);
}

#[test]
fn a_create_only_write_does_not_replace_a_value() {
    let create = |history: Builder, outcome| {
        let mutations = vec![Mutation { key: KEY.into(), value: Some(9), ttl: None }];
        history
            .kv(Event::Write(Write {
                node: N1,
                interface: Interface::CreateOnly,
                mutations,
                outcome,
            }))
            .violated()
    };
    let rebuild = |history: Builder| history.fault(Wipe(N1)).fault(Start(N1));
    let replicated = history().put(N2, 1, 3);
    assert_eq!(create(rebuild(replicated.clone()), acknowledged(9, 1)), [Rule::CreateOnly]);
    assert_eq!(create(rebuild(replicated.clone()), WriteOutcome::Refused("412".into())), OK);
    assert_eq!(create(rebuild(replicated.delete(N2, 2, 3)), acknowledged(9, 1)), OK);
    assert_eq!(
        create(rebuild(history().put(N2, 1, 1)), acknowledged(9, 1)),
        OK,
        "its donor may lack the value"
    );
}
