//! Formats a report as lines of text. All remote text is escaped and shortened here.

use crate::text::{sanitize, table_lines};
use bruit_observe::{
    CassandraDetails, Details, Disagreement, NamedMember, NodeReport, Report, SerfDetails, Status,
    UserEvent,
};
use std::time::Duration;

/// The longest remote text that is shown, in characters. It fits the 512 bytes of a Serf agent's
/// tags.
const MAX_TEXT: usize = 512;
/// The number of nodes that a disagreement lists for each value.
const MAX_LISTED: usize = 4;
/// The number of user events that are shown.
const MAX_EVENTS: usize = 5;
pub(super) const UNAUTHENTICATED: &str = "its replies are not encrypted, so they could be forged";

/// Returns the complete report, with a blank line between its sections.
pub(super) fn all(report: &Report) -> Vec<String> {
    join([members(report.members.iter()), events(report), disagreements(report), summary(report)])
}

pub(super) fn join(sections: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    sections
        .into_iter()
        .filter(|section| !section.is_empty())
        .collect::<Vec<_>>()
        .join(&String::new())
}

/// Returns the member counts, and a line for each node that is asked.
pub(super) fn summary(report: &Report) -> Vec<String> {
    let counts: Vec<_> =
        report.counts().iter().map(|(status, count)| format!("{count} {status}")).collect();
    let addresses = report.nodes.iter().filter(|node| node.is_answering()).count();
    let verdict = match (report.answering(), report.disagreements.len(), report.age_seconds) {
        (0, _, None) => "no node has answered".into(),
        (0, _, Some(age)) => format!("no node answers, so this view is {} old", seconds(age)),
        (_, 0, _) if !report.settled => awaited(report),
        (1, 0, _) if addresses > 1 => {
            format!("{addresses} addresses agree, but they may lead to one node")
        }
        (1, 0, _) => "only one node answers".into(),
        (nodes, 0, _) => format!("{nodes} nodes agree"),
        (_, 1, _) => "1 disagreement".into(),
        (_, count, _) => format!("{count} disagreements"),
    };
    let headline =
        if counts.is_empty() { verdict } else { format!("{}; {verdict}", counts.join(", ")) };
    let node = |node: &NodeReport| match (&node.error, node.age_seconds) {
        (Some(error), _) => format!("  {}: {}", node.address, sanitize(error)),
        (None, Some(age)) => {
            let alias = if node.alias { "; no member has this address" } else { "" };
            let plaintext =
                if node.unauthenticated { format!("; {UNAUTHENTICATED}") } else { String::new() };
            format!("  {} answered {} ago{alias}{plaintext}", node.address, seconds(age))
        }
        (None, None) => format!("  {} is being asked", node.address),
    };
    [headline].into_iter().chain(report.nodes.iter().map(node)).chain(unasked(report)).collect()
}

/// Warns if the nodes may agree only because the other side of a partition cannot be asked.
fn unasked(report: &Report) -> Option<String> {
    let count = report
        .members
        .iter()
        .filter(|named| named.member.status == Status::Failed && named.member.address.is_none())
        .count();
    let hint = "to rule out a partition, add their hosts to the target";
    (count > 0 && report.disagreements.is_empty())
        .then(|| format!("  failed members not asked, for lack of an address: {count}; {hint}"))
}

/// Describes what an unsettled report is waiting for.
pub(super) fn awaited(report: &Report) -> String {
    match report.counts().get(&Status::Pending) {
        Some(count) => {
            format!("waiting for a heartbeat from {count} of {} endpoints", report.members.len())
        }
        None if report.nodes.iter().any(|node| !node.is_answering()) => {
            "waiting for the nodes to answer".into()
        }
        None => "checking whether the views differ".into(),
    }
}

/// Returns a table of members, which all belong to one system.
pub(super) fn members<'a>(members: impl Iterator<Item = &'a NamedMember>) -> Vec<String> {
    let mut endpoints = Vec::new();
    let mut agents = Vec::new();
    for named in members {
        match &named.member.details {
            Details::Cassandra(details) => endpoints.push(endpoint_row(named, details)),
            Details::Serf(details) => agents.push(agent_row(named, details)),
        }
    }
    if !endpoints.is_empty() {
        let header = [
            "ENDPOINT",
            "STATUS",
            "STATE",
            "DC",
            "RACK",
            "RELEASE",
            "PHI",
            "LOAD",
            "HEARTBEAT",
            "GENERATION",
        ];
        table_lines(header.map(String::from), endpoints.into_iter())
    } else if !agents.is_empty() {
        table_lines(
            ["NAME", "STATUS", "ADDRESS", "INCARNATION", "TAGS"].map(String::from),
            agents.into_iter(),
        )
    } else {
        Vec::new()
    }
}

fn endpoint_row(named: &NamedMember, details: &CassandraDetails) -> [String; 10] {
    [
        remote(&named.name),
        named.member.status.to_string(),
        cell(details.state.as_ref()),
        cell(details.datacenter.as_ref()),
        cell(details.rack.as_ref()),
        cell(details.release.as_ref()),
        cell(details.phi.map(|phi| format!("{phi:.1}"))),
        cell(details.load.map(|bytes| indicatif::HumanBytes(bytes as u64))),
        details.heartbeat.to_string(),
        details.generation.to_string(),
    ]
}

fn agent_row(named: &NamedMember, details: &SerfDetails) -> [String; 5] {
    let tags: Vec<_> = details.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let status = named.member.status.to_string();
    let address = cell(named.member.address);
    [remote(&named.name), status, address, cell(details.incarnation), remote(&tags.join(","))]
}

pub(super) fn disagreements(report: &Report) -> Vec<String> {
    let line = |found: &Disagreement| {
        format!("{} for {}: {}", subject(found), seconds(found.seconds), values(found))
    };
    report.disagreements.iter().map(line).collect()
}

pub(super) fn subject(Disagreement { kind, member, .. }: &Disagreement) -> String {
    match member {
        Some(member) => format!("disagreement on the {kind} of {}", remote(member)),
        None => format!("disagreement on the {kind}"),
    }
}

pub(super) fn values(disagreement: &Disagreement) -> String {
    let group = |(value, nodes): (&String, &Vec<String>)| {
        let more = if nodes.len() > MAX_LISTED {
            format!(" and {} more", nodes.len() - MAX_LISTED)
        } else {
            String::new()
        };
        let value = if value.is_empty() { "none".into() } else { remote(value) };
        format!("{value} on {}{more}", remote(&nodes[..nodes.len().min(MAX_LISTED)].join(", ")))
    };
    disagreement.values.iter().map(group).collect::<Vec<_>>().join("; ")
}

pub(super) fn events(report: &Report) -> Vec<String> {
    report.events[report.events.len().saturating_sub(MAX_EVENTS)..].iter().map(event).collect()
}

pub(super) fn event(UserEvent { time, name, payload }: &UserEvent) -> String {
    format!("event {time} {} {}", remote(name), remote(payload)).trim_end().into()
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| remote(&value.to_string()))
}

pub(super) fn remote(text: &str) -> String {
    match text.char_indices().nth(MAX_TEXT) {
        Some((end, _)) => sanitize(&text[..end]) + "...",
        None => sanitize(text),
    }
}

fn seconds(seconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_observe::{Kind, Member};

    #[test]
    fn no_remote_text_reaches_the_terminal_unescaped_or_unbounded() {
        let bad = || "\u{1b}[2J\n".repeat(30_000);
        let cassandra = CassandraDetails {
            state: Some(bad()),
            datacenter: Some(bad()),
            rack: Some(bad()),
            release: Some(bad()),
            ..CassandraDetails::default()
        };
        for details in [
            Details::Cassandra(cassandra),
            Details::Serf(SerfDetails { incarnation: None, tags: [(bad(), bad())].into() }),
        ] {
            let values = [(bad(), vec![bad()])].into();
            let report = Report {
                nodes: vec![NodeReport {
                    address: ([10, 0, 0, 1], 1).into(),
                    age_seconds: None,
                    error: Some("\u{1b}".into()),
                    alias: false,
                    unauthenticated: false,
                }],
                members: vec![NamedMember {
                    name: bad(),
                    member: Member { address: None, status: Status::Alive, details },
                }],
                disagreements: vec![Disagreement {
                    kind: Kind::Tags,
                    member: Some(bad()),
                    seconds: 9,
                    values,
                }],
                events: vec![UserEvent { time: 1, name: bad(), payload: bad() }],
                ..Report::default()
            };
            let text = all(&report).concat();
            assert!(!text.contains(char::is_control) && text.len() < 40_000, "{text}");
        }
    }
}
