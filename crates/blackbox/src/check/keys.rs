//! The rules of key rotation.

use super::{Rule, Timeline, Verdict, evidence};
use crate::history::keys::Event;
use crate::history::{self, History};
use std::collections::BTreeSet;

/// The exit code of a rotation that a member has stopped.
const STOPPED: i32 = 5;

pub(super) fn check(history: &History, _: &Timeline<'_>, verdict: &mut Verdict) {
    // The keys that were in use before the current rotation, and those that earlier rotations have
    // retired.
    let mut seen = BTreeSet::new();
    let mut retired = BTreeSet::new();
    let mut current = None;
    for (entry, event) in history
        .select(|event| if let history::Event::Keys(event) = event { Some(event) } else { None })
    {
        let mut require = |rule, holds, finding: &str| {
            verdict.require(rule, entry, holds, || evidence(finding.into(), [entry]))
        };
        match event {
            Event::Interrupted { .. } => {}
            Event::Attempt { down, code, named } => {
                let is_stopped = *code == Some(STOPPED) && down.difference(*named).is_empty();
                require(
                    Rule::KeyRotation,
                    is_stopped,
                    "a node that is down did not stop the rotation, or was not named",
                );
            }
            Event::Restarted(keys) => {
                let is_accepted = |from: &Vec<String>| {
                    from.first().is_some_and(|key| keys.iter().all(|to| to.contains(key)))
                };
                require(
                    Rule::KeyLockout,
                    keys.iter().all(is_accepted),
                    "a node lacks the key with which another encrypts",
                );
                require(
                    Rule::KeyRotation,
                    keys.iter().flatten().all(|key| !retired.contains(key)),
                    "a retired key is back",
                );
                seen.extend(keys.iter().flatten());
            }
            Event::Completed { saved, keys } => {
                let is_new = saved
                    .as_ref()
                    .is_some_and(|key| !retired.contains(key) && Some(key) != current);
                let is_only_key = keys.iter().all(|keys| keys == saved.as_slice());
                require(
                    Rule::KeyRotation,
                    is_new && is_only_key,
                    "the nodes do not have the new key, and only that",
                );
                current = saved.as_ref();
                retired.extend(seen.iter().copied().filter(|key| Some(*key) != current));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;
    use crate::node::NodeSet;

    /// Each letter is a key id.
    fn keys(nodes: [&str; 3]) -> Vec<Vec<String>> {
        nodes.iter().map(|keys| keys.chars().map(String::from).collect()).collect()
    }

    fn completed(saved: &str, nodes: [&str; 3]) -> Event {
        Event::Completed { saved: Some(saved.into()), keys: keys(nodes) }
    }

    fn violations(events: impl IntoIterator<Item = Event>) -> Vec<Rule> {
        events
            .into_iter()
            .fold(history(), |builder, event| builder.push(history::Event::Keys(event)))
            .violations()
    }

    #[test]
    fn every_node_accepts_the_primary_key_of_every_other() {
        assert_eq!(violations([Event::Restarted(keys(["ab", "ba", "ab"]))]), OK);
        assert_eq!(violations([Event::Restarted(keys(["a", "ba", "ab"]))]), [Rule::KeyLockout]);
    }

    #[test]
    fn a_rotation_leaves_only_its_key_and_a_restart_revives_no_other() {
        let after = |event| {
            violations([Event::Restarted(keys(["ab"; 3])), completed("b", ["b"; 3]), event])
        };
        assert_eq!(after(Event::Restarted(keys(["b", "bc", "b"]))), OK);
        assert_eq!(after(Event::Restarted(keys(["b", "ba", "b"]))), [Rule::KeyRotation]);
        assert_eq!(after(completed("c", ["c"; 3])), OK);
        assert_eq!(after(completed("c", ["c", "cb", "c"])), [Rule::KeyRotation]);
        assert_eq!(after(completed("b", ["b"; 3])), [Rule::KeyRotation]);
    }

    #[test]
    fn a_node_that_is_down_stops_the_rotation_and_is_named() {
        let attempt = |code, named| {
            violations([Event::Attempt { down: NodeSet::of(N2), code: Some(code), named }])
        };
        assert_eq!(attempt(5, NodeSet::of(N2)), OK);
        assert_eq!(attempt(0, NodeSet::of(N2)), [Rule::KeyRotation]);
        assert_eq!(attempt(5, NodeSet::of(N1)), [Rule::KeyRotation]);
    }
}
