//! The rules of endpoint state.

use super::register::Register;
use super::{Rule, Timeline, Verdict, evidence};
use crate::history::state::{Endpoint, Event, PREFIX, View, Write};
use crate::history::{self, Entry, History};
use crate::node::Node;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let mut writes: Vec<(&Entry, &Write)> = Vec::new();
    for (entry, event) in history
        .select(|event| if let history::Event::State(event) = event { Some(event) } else { None })
    {
        let views = match event {
            Event::Write(write) => {
                writes.push((entry, write));
                continue;
            }
            Event::Snapshot(views) => views,
        };
        let finding = disagreements(views).into_iter().next();
        verdict.require(Rule::StateConvergence, entry, finding.is_none(), || {
            evidence(finding.unwrap_or_default(), timeline.recent_faults(entry).chain([entry]))
        });
        for (owner, endpoint) in
            views.iter().filter_map(|(node, view)| Some((*node, view.get(node)?)))
        {
            let own_writes = || writes.iter().filter(|(_, write)| write.node == owner);
            let listed = endpoint.values.keys().filter(|key| key.starts_with(PREFIX));
            for key in
                own_writes().map(|(_, write)| &write.key).chain(listed).collect::<BTreeSet<_>>()
            {
                let of_key = || own_writes().filter(|(_, write)| write.key == *key);
                let register = Register::new(
                    timeline,
                    owner,
                    of_key().map(|(entry, w)| (entry.span, w.value.as_ref(), &w.outcome)),
                );
                let value = endpoint.values.get(key);
                verdict.require(
                    Rule::StateOwner,
                    entry,
                    register.may_hold(&value, entry.span),
                    || {
                        let last_writes = of_key().rev().take(2).map(|(entry, _)| *entry);
                        evidence(
                            format!("{owner} publishes {key} = {value:?}"),
                            last_writes.chain(timeline.recent_faults(entry)).chain([entry]),
                        )
                    },
                );
            }
        }
    }
}

/// Lists the nodes whose copy of an endpoint differs from what its owner publishes.
pub(crate) fn disagreements(views: &BTreeMap<Node, View>) -> Vec<String> {
    let describe = |endpoint: Option<&Endpoint>| {
        endpoint.map_or_else(|| "nothing".into(), Endpoint::to_string)
    };
    let mut findings = Vec::new();
    for (owner, own_view) in views {
        for (peer, view) in views {
            let original = own_view.get(owner);
            let copy = view.get(owner);
            if original.zip(copy).is_none_or(|(original, copy)| original.values != copy.values) {
                findings.push(format!(
                    "{owner} publishes {}, but {peer} shows {}",
                    describe(original),
                    describe(copy)
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;
    use crate::history::Outcome::{self, Acknowledged};

    const KEY: &str = "test-role";

    impl Builder {
        fn set_state(self, value: Option<&str>, outcome: Outcome) -> Self {
            self.push(history::Event::State(Event::Write(Write {
                node: N1,
                key: KEY.into(),
                value: value.map(Into::into),
                outcome,
            })))
        }

        /// Ends with a snapshot in which the nodes show these values for the key of n1.
        fn shows(self, values: [Option<&str>; 3]) -> Vec<Rule> {
            let view = |node: Node| {
                let mut view: View = NODES.map(|owner| (owner, Endpoint::default())).into();
                view.entry(N1)
                    .or_default()
                    .values
                    .extend(values[node.0].map(|value| (KEY.into(), value.into())));
                (node, view)
            };
            self.push(history::Event::State(Event::Snapshot(NODES.map(view).into()))).violations()
        }
    }

    #[test]
    fn peers_show_the_state_of_the_restarted_owner() {
        let restarted = history().set_state(Some("old"), Acknowledged).restart(N1);
        assert_eq!(restarted.clone().shows([None; 3]), OK);
        assert_eq!(restarted.clone().shows([None, Some("old"), None]), [Rule::StateConvergence]);
        let changed = restarted.set_state(Some("new"), Acknowledged);
        assert_eq!(changed.clone().shows([Some("new"); 3]), OK);
        assert_eq!(
            changed.clone().shows([Some("new"), Some("new"), Some("old")]),
            [Rule::StateConvergence]
        );
        assert_eq!(changed.shows([Some("new"), None, Some("new")]), [Rule::StateConvergence]);
    }

    #[test]
    fn a_node_that_does_not_answer_has_not_converged() {
        let views = NODES.map(|node| (node, View::new())).into();
        assert_eq!(
            history().push(history::Event::State(Event::Snapshot(views))).violations(),
            [Rule::StateConvergence]
        );
    }

    #[test]
    fn an_owner_publishes_the_last_write_of_its_process() {
        let written = history().set_state(Some("a"), Acknowledged);
        assert_eq!(written.clone().shows([Some("a"); 3]), OK);
        assert_eq!(written.clone().shows([None; 3]), [Rule::StateOwner]);
        assert_eq!(written.clone().restart(N1).shows([Some("a"); 3]), [Rule::StateOwner]);
        assert_eq!(written.set_state(None, Acknowledged).shows([Some("a"); 3]), [Rule::StateOwner]);
        assert_eq!(
            history().set_state(Some("a"), refused()).shows([Some("a"); 3]),
            [Rule::StateOwner]
        );
    }

    #[test]
    fn an_unknown_write_may_take_effect_until_its_process_ends() {
        let written = history().set_state(Some("a"), unknown()).set_state(Some("b"), Acknowledged);
        assert_eq!(written.clone().shows([Some("a"); 3]), OK);
        assert_eq!(written.clone().shows([Some("b"); 3]), OK);
        assert_eq!(written.restart(N1).shows([Some("a"); 3]), [Rule::StateOwner]);
    }

    #[test]
    fn a_write_during_a_restart_may_belong_to_either_process() {
        let written = history().restart(N1).set_state(Some("a"), Acknowledged).overlapping(2);
        assert_eq!(written.clone().shows([Some("a"); 3]), OK);
        assert_eq!(written.shows([None; 3]), OK);
    }
}
