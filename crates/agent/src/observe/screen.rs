//! The live table on a terminal. It is drawn in place, and the last one stays when the command
//! ends.

use super::render;
use crate::output;
use crate::text::wrap;
use bruit_observe::{NamedMember, Report, Status};
use console::{Term, truncate_str};
use std::collections::BTreeSet;

const CLEAR_SCREEN: &str = "\x1b[2J";
const HOME: &str = "\x1b[H";
const CLEAR_LINE_END: &str = "\x1b[K";
const CLEAR_BELOW: &str = "\x1b[J";

pub(super) fn clear() {
    print!("{CLEAR_SCREEN}");
}

pub(super) fn draw(report: &Report) {
    let (height, width) = Term::stdout().size();
    // The cursor needs the last row, and a full row would wrap on some terminals.
    let lines = fit(
        report,
        usize::from(height).saturating_sub(1),
        usize::from(width).saturating_sub(1).max(20),
    );
    print!(
        "{HOME}{}{CLEAR_BELOW}",
        lines.iter().map(|line| format!("{line}{CLEAR_LINE_END}\n")).collect::<String>()
    );
    output::checked(std::io::Write::flush(&mut std::io::stdout()));
}

/// Returns at most `height` lines, with the members that need attention first.
fn fit(report: &Report, height: usize, width: usize) -> Vec<String> {
    let wrapped =
        |lines: Vec<String>| lines.iter().flat_map(|line| wrap(line, width, 4)).collect::<Vec<_>>();
    let disagreements = shorten(wrapped(render::disagreements(report)), height / 3);
    let mut lines =
        render::join([wrapped(render::summary(report)), disagreements, render::events(report)]);

    let disputed: BTreeSet<_> =
        report.disagreements.iter().filter_map(|found| found.member.as_ref()).collect();
    let mut members: Vec<&NamedMember> = report.members.iter().collect();
    members.sort_by_key(|named| {
        (
            !disputed.contains(&named.name),
            named.member.status == Status::Left,
            named.member.status == Status::Alive,
        )
    });
    // A blank line and the header precede the rows.
    let room = height.saturating_sub(lines.len() + 2);
    let shown = if members.len() > room { room.saturating_sub(1) } else { members.len() };
    let more = (shown < members.len())
        .then(|| format!("... and {} more; --once lists all", members.len() - shown));
    let table = render::members(members.into_iter().take(shown)).into_iter().chain(more).collect();
    lines = render::join([lines, table]);
    lines.iter().take(height).map(|line| truncate_str(line, width, "...").into()).collect()
}

fn shorten(mut lines: Vec<String>, limit: usize) -> Vec<String> {
    if lines.len() > limit {
        lines.truncate(limit.saturating_sub(1));
        lines.push("... and more; --once lists all".into());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_observe::{Details, Member, SerfDetails};

    #[test]
    fn a_failed_member_is_visible_in_a_cluster_larger_than_the_terminal() {
        let member = |index| {
            let status = if index == 900 { Status::Failed } else { Status::Alive };
            let member = Member {
                address: Some(([10, 0, 0, 1], 7946).into()),
                status,
                details: Details::Serf(SerfDetails::default()),
            };
            NamedMember { name: format!("node-{index}"), member }
        };
        let report = Report { members: (0..1000).map(member).collect(), ..Report::default() };
        let lines = fit(&report, 23, 79);
        assert_eq!((lines.len(), lines[22].as_str()), (23, "... and 981 more; --once lists all"));
        assert!(lines[3].starts_with("node-900  failed"), "{lines:#?}");
        (0..23).for_each(|height| assert!(fit(&report, height, 20).len() <= height));
    }
}
