//! The rules of mirrors.
//!
//! The *original* of a value or a tombstone is the client's write at the source. Ages are compared
//! by the timestamps of the originals, so a copy is judged by what it holds, not by its version.

mod originals;
mod sides;
mod streams;
#[cfg(test)]
mod tests;

pub(crate) use sides::{differences, findings};

use super::{Rule, Timeline, Verdict, evidence};
use crate::history::mirrors::Event;
use crate::history::{self, Entry, History};
use streams::Streams;

/// How many of the findings about one pair of sides are shown.
const FINDINGS_SHOWN: usize = 4;

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let mut streams = Streams::new(history, timeline);
    for (entry, event) in events(history) {
        let mut require = |rule, findings: Vec<String>| {
            verdict.require(rule, entry, findings.is_empty(), || {
                let shown = &findings[..findings.len().min(FINDINGS_SHOWN)];
                evidence(shown.join("\n    "), timeline.recent_faults(entry).chain([entry]))
            });
        };
        match event {
            Event::Write(_) => {}
            Event::Change(change) => streams.check(entry, change, verdict),
            Event::Gap(node) => streams.forget(*node),
            Event::Sides(sides) => {
                require(Rule::MirrorConvergence, findings(history, entry.span.start, sides))
            }
            Event::Exit(mirror, _) => {
                require(Rule::MirrorExit, vec![format!("{mirror:?} exited; see its log")])
            }
        }
    }
}

fn events(history: &History) -> impl Iterator<Item = (&Entry, &Event)> {
    history
        .select(|event| if let history::Event::Mirrors(event) = event { Some(event) } else { None })
}
