//! Text for a pipe or a log: the first view in full, then a line for each change.

use super::render;
use crate::text::sanitize;
use bruit_observe::{Details, Report, Status, UserEvent};
use std::collections::BTreeMap;
use std::time::SystemTime;

/// The current value of each subject, such as `alive` for `member web-1`.
type Facts = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct ChangeLog {
    has_printed_view: bool,
    errors: Facts,
    unauthenticated: Facts,
    members: Facts,
    generations: Facts,
    disagreements: Facts,
    events: Vec<UserEvent>,
}

impl ChangeLog {
    pub(super) fn print(&mut self, report: &Report) {
        let lines = self.update(report);
        if !self.has_printed_view && report.is_current() {
            self.has_printed_view = true;
            for line in render::all(report) {
                println!("{line}");
            }
            return;
        }
        let now = humantime::format_rfc3339_seconds(SystemTime::now());
        for line in lines.iter() {
            println!("{now} {line}");
        }
    }

    /// Returns a line for each change since the previous report.
    fn update(&mut self, report: &Report) -> Vec<String> {
        let mut lines = Vec::new();
        let mut errors = Facts::new();
        for node in &report.nodes {
            let subject = format!("node {}", node.address);
            match &node.error {
                Some(error) => _ = errors.insert(subject, sanitize(error)),
                None if node.is_answering() && self.errors.contains_key(&subject) => {
                    lines.push(format!("{subject}: answers again"))
                }
                None => {}
            }
        }
        lines.extend(replace(&mut self.errors, errors, None));
        let plaintext = report.nodes.iter().filter(|node| node.unauthenticated);
        let plaintext = plaintext
            .map(|node| (format!("node {}", node.address), render::UNAUTHENTICATED.into()));
        lines.extend(replace(&mut self.unauthenticated, plaintext.collect(), None));

        let members = report.members.iter().map(|named| {
            let subject = format!("member {}", render::remote(&named.name));
            // A node that was just selected has no verdict yet, which is no change of the member.
            let status = match self.members.get(&subject) {
                Some(previous) if named.member.status == Status::Pending => previous.clone(),
                _ => named.member.status.to_string(),
            };
            (subject, status)
        });
        let members = members.collect();
        lines.extend(replace(&mut self.members, members, Some("forgotten")));
        let generations = report.members.iter().filter_map(|named| match &named.member.details {
            Details::Cassandra(details) => Some((
                format!("member {}", render::remote(&named.name)),
                format!("generation {}", details.generation),
            )),
            Details::Serf(_) => None,
        });
        lines.extend(replace(&mut self.generations, generations.collect(), None));
        let disagreements = report
            .disagreements
            .iter()
            .map(|found| (render::subject(found), render::values(found)));
        lines.extend(replace(&mut self.disagreements, disagreements.collect(), Some("ended")));
        lines.extend(
            report.events.iter().filter(|event| !self.events.contains(event)).map(render::event),
        );
        self.events.clone_from(&report.events);
        lines
    }
}

/// Replaces `old` with `new`. Returns a line for each new value, and one with the word `removed`
/// for each subject that is gone.
fn replace(old: &mut Facts, new: Facts, removed: Option<&str>) -> Vec<String> {
    let changed = new
        .iter()
        .filter(|(subject, value)| old.get(*subject) != Some(value))
        .map(|(subject, value)| (subject, &**value));
    let gone = old
        .keys()
        .filter(|subject| !new.contains_key(*subject))
        .filter_map(|subject| Some((subject, removed?)));
    let lines = changed.chain(gone).map(|(subject, value)| format!("{subject}: {value}")).collect();
    *old = new;
    lines
}
