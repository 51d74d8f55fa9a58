//! The wording of an [`Explanation`].

use super::{Death, Explanation, Outcome, ProbeAction, ProbeStep, Suspicion, SuspicionEnd};
use crate::membership::MemberStatus;
use serde::{Deserialize, Serialize};
use std::time::{Duration, UNIX_EPOCH};

/// The last millisecond that RFC 3339 can express.
const MAX_TIMESTAMP_MS: u64 = 253_402_300_799_999;

/// A member's status in words, for display. The wording may change, and names are not escaped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WhyReport"))]
#[serde(default)]
pub struct Report {
    /// The status and its age.
    pub summary: String,
    /// The likely causes of the member's problems, with their remedies.
    pub findings: Vec<String>,
    /// When the last suspicion began, or what is known in the absence of one.
    pub heading: String,
    /// The course of the suspicion, in order of time.
    pub steps: Vec<ReportStep>,
    /// Remarks on the suspicion, and the last death.
    pub notes: Vec<String>,
}

/// One step in the course of a suspicion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WhyStep"))]
#[serde(default)]
pub struct ReportStep {
    /// Milliseconds since the start of the suspicion. Negative for the probe that led to it.
    pub offset_ms: i64,
    /// What happened.
    pub text: String,
}

impl Report {
    /// Words the facts of an explanation. Findings take further evidence, which the agent adds.
    pub fn of(why: &Explanation) -> Report {
        let mut report = Report { summary: summary(why), ..Report::default() };
        match &why.case {
            None => report.heading = "this agent has no record of a suspicion".into(),
            Some(case @ Suspicion { end: Some(end), .. }) if case.accusers.is_empty() => {
                report.heading = format!("{} {}", timestamp(end.at_ms), outcome(case, end));
            }
            Some(case) => {
                let source = match &case.heard_from {
                    Some(from) => format!("the news reached this agent through {from}"),
                    None => "detected locally".into(),
                };
                let at = timestamp(case.at_ms);
                report.heading =
                    format!("suspected {at} in incarnation {}: {source}", case.incarnation);
                report.steps = steps(case);
                report.notes = notes(why, case);
            }
        }
        if why.case.is_some() && why.status == Some(MemberStatus::Alive) {
            report.heading.insert_str(0, "earlier: ");
        }
        report.notes.extend(why.last_death.iter().flat_map(death));
        report
    }
}

fn summary(why: &Explanation) -> String {
    let age = Duration::from_secs(why.since_ms.unwrap_or_default() / 1000);
    match &why.status {
        Some(MemberStatus::Left) => {
            format!("{} has left ({} ago)", why.node, humantime::format_duration(age))
        }
        Some(status) => {
            format!("{} is {status} (for {})", why.node, humantime::format_duration(age))
        }
        None => format!("{} is no longer in the member list", why.node),
    }
}

fn steps(case: &Suspicion) -> Vec<ReportStep> {
    let step =
        |at_ms: u64, text| ReportStep { offset_ms: at_ms.wrapping_sub(case.at_ms) as i64, text };
    let mut steps = Vec::new();
    for simultaneous in case.own_probe.chunk_by(|a, b| a.at_ms == b.at_ms) {
        let actions: Vec<_> = simultaneous.chunk_by(|a, b| a.what == b.what).map(action).collect();
        steps.push(step(simultaneous[0].at_ms, format!("local probe: {}", actions.join("; "))));
    }
    for (i, accuser) in case.accusers.iter().enumerate() {
        let verb = if i == 0 { "raised" } else { "confirmed" };
        steps.push(step(accuser.at_ms, format!("{} {verb} the suspicion", accuser.node)));
    }
    let accepted = "its host accepted a TCP connection: it counts as paused until that closes, at \
                    most for pause_tolerance";
    steps.extend(case.accepted_at_ms.map(|at_ms| step(at_ms, accepted.into())));
    steps.extend(case.end.as_ref().map(|end| step(end.at_ms, outcome(case, end))));
    steps.sort_by_key(|step| step.offset_ms);
    steps
}

/// Describes steps of a probe that differ only in their helper.
fn action(alike: &[ProbeStep]) -> String {
    let helpers: Vec<_> = alike.iter().filter_map(|step| step.helper.as_deref()).collect();
    match alike[0].what {
        ProbeAction::Ping => "direct ping".into(),
        ProbeAction::AskHelper => format!("indirect ping via {}", helpers.join(", ")),
        ProbeAction::Stream => "TCP ping".into(),
        ProbeAction::StreamFailed => "TCP ping failed".into(),
        ProbeAction::Nack => format!("{} got no ack either", helpers.join(", ")),
        _ => "failed without an ack".into(),
    }
}

fn outcome(case: &Suspicion, end: &SuspicionEnd) -> String {
    match (&end.how, &end.heard_from) {
        (how, Some(from)) => format!("{how}; the news came through {from}"),
        (Outcome::Refuted, None) => "refuted by this agent, which was the suspect".into(),
        (Outcome::Dead, None) if case.accepted_at_ms.is_some() => {
            "dead: the process ended, or its pause was too long".into()
        }
        (Outcome::Dead, None) => "dead: the suspicion timed out on this agent".into(),
        (_, None) => "left: requested on this agent".into(),
    }
}

fn notes(why: &Explanation, case: &Suspicion) -> Vec<String> {
    let mut notes = Vec::new();
    if case.end.is_none() {
        notes.push("still suspected: the member can still refute".into());
    }
    let phi = |when: &str, phi: Option<f64>| phi.map(|phi| format!("{when} {phi:.2}"));
    let phis: Vec<_> = phi("then", case.phi).into_iter().chain(phi("now", why.phi)).collect();
    notes.push(format!(
        "local health score at the time: {} (0 is healthy, 7 the worst){}{}",
        case.own_health,
        if phis.is_empty() { "" } else { "; phi " },
        phis.join(", ")
    ));
    notes
}

fn death(death: &Death) -> [String; 2] {
    let mut heading = format!("last declared dead {}", timestamp(death.at_ms));
    if !death.accusers.is_empty() {
        heading += &format!(", suspected by {}", death.accusers.join(", "));
    }
    if let Some(at_ms) = death.returned_at_ms {
        let absence = Duration::from_secs(at_ms.saturating_sub(death.at_ms) / 1000);
        heading += &format!("; it returned after {}", humantime::format_duration(absence));
    }
    [heading, format!("diagnosis at that time: {}", death.cause)]
}

fn timestamp(at_ms: u64) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(at_ms.min(MAX_TIMESTAMP_MS));
    humantime::format_rfc3339_seconds(at).to_string()
}
