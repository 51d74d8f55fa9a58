//! `/v1/members/{name}/why`: explains how a member got its current status.

use super::findings;
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use bruit::proto::Time;
use bruit::stacks::swim::Swim;
use bruit::{Status, SuspicionOutcome, SuspicionRecord};
use bruit_api::failure_detection::{
    Accuser, Death, Explanation, Outcome, ProbeAction, ProbeStep, Report, Suspicion, SuspicionEnd,
};
use bruit_dashboard::{Names, rounded, unix_ms};
use bruit_http::{JsonResult, Path, Problem};
use std::sync::Arc;
use std::time::SystemTime;

/// Returns the member's last suspicion: the accusers, the local probe's steps, phi and local health
/// at the time, and the outcome. Also returns its last death. The report puts that into words, and
/// adds the likely causes.
pub(super) async fn why(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
) -> JsonResult<Explanation> {
    let node = &agent.node;
    let member = node.member(&name).await?;
    let case = node.last_suspicion(&name).await?;
    let clock = Clock::of(&agent);
    let subject = name.clone();
    let last_death =
        node.handle().inspect(move |stack| death(stack.swim(), &subject, clock)).await?;
    if member.is_none() && case.is_none() && last_death.is_none() {
        return Err(Problem::unknown_member(&name));
    }
    let recorded = node.state().phi_when_suspected(&name).await?;
    let pulse = node.state().phi().await?.get(&bruit::PeerId::named(&name)).copied().flatten();
    let names = Names::of(node).await?;
    // Ignore a phi value that was recorded for an earlier suspicion.
    let phi = case
        .as_ref()
        .and_then(|case| recorded.filter(|recorded| recorded.at == case.since))
        .map(|recorded| rounded(recorded.phi));
    let accepted_at_ms = node.pause_evidence(&name).await?.map(|at| clock.unix_ms(at));
    let facts = Explanation {
        node: name,
        status: member.as_ref().map(|m| bruit_dashboard::status(m.status)),
        since_ms: member.as_ref().map(|m| m.status_age(node.now()).as_millis() as u64),
        phi: pulse.map(|pulse| rounded(pulse.phi)),
        case: case.map(|case| Suspicion { accepted_at_ms, ..suspicion(&case, phi, &names, clock) }),
        last_death,
        report: Report::default(),
    };
    let findings = match &member {
        Some(member) => findings::about(&agent, member).await?,
        None => Vec::new(),
    };
    let mut report = Report { findings, ..Report::of(&facts) };
    let name = facts.node.as_str();
    let may_be_running = member.is_some_and(|member| member.status != Status::Left);
    if report.findings.is_empty() && may_be_running && name != node.name() {
        report.notes.push(format!(
            "some faults, such as a hung disk, show only on the member: run `bruit health` on \
             {name}"
        ));
    }
    Ok(Json(Explanation { report, ..facts }))
}

/// The offset from the node's clock to Unix time, in milliseconds. It is sampled once, so that
/// converted intervals are exact.
#[derive(Clone, Copy)]
struct Clock(i128);

impl Clock {
    fn of(agent: &Agent) -> Clock {
        Clock(i128::from(unix_ms(SystemTime::now())) - i128::from(agent.node.now().0 / 1000))
    }

    fn unix_ms(self, at: Time) -> u64 {
        u64::try_from(self.0 + i128::from(at.0 / 1000)).unwrap_or(0)
    }
}

fn death(swim: &Swim, name: &str, clock: Clock) -> Option<Death> {
    let death = swim.diagnostics().last_death(bruit::PeerId::named(name))?;
    Some(Death {
        at_ms: clock.unix_ms(death.at),
        returned_at_ms: death.returned.map(|at| clock.unix_ms(at)),
        accusers: death.accusers(swim).into_iter().map(str::to_owned).collect(),
        cause: death.diagnosis(swim, name),
    })
}

fn suspicion(case: &SuspicionRecord, phi: Option<f64>, names: &Names, clock: Clock) -> Suspicion {
    let name = |id: &bruit::PeerId| names.name(*id);
    let step = |step: &bruit::ProbeStep| {
        let (what, helper) = match step.what {
            bruit::ProbeAction::Ping => (ProbeAction::Ping, None),
            bruit::ProbeAction::Helper(helper) => (ProbeAction::AskHelper, Some(helper)),
            bruit::ProbeAction::Stream => (ProbeAction::Stream, None),
            bruit::ProbeAction::StreamFailed => (ProbeAction::StreamFailed, None),
            bruit::ProbeAction::Nack(helper) => (ProbeAction::Nack, Some(helper)),
            bruit::ProbeAction::Silence => (ProbeAction::Silence, None),
        };
        ProbeStep { at_ms: clock.unix_ms(step.at), what, helper: helper.as_ref().map(name) }
    };
    let end = case.end.map(|end| {
        let how = match end.how {
            SuspicionOutcome::Refuted => Outcome::Refuted,
            SuspicionOutcome::Dead => Outcome::Dead,
            SuspicionOutcome::Left => Outcome::Left,
        };
        SuspicionEnd { at_ms: clock.unix_ms(end.at), how, heard_from: end.from.as_ref().map(name) }
    });
    Suspicion {
        at_ms: clock.unix_ms(case.since),
        incarnation: case.incarnation,
        heard_from: case.from.as_ref().map(name),
        accusers: case
            .accusers
            .iter()
            .map(|(by, at)| Accuser { node: name(by), at_ms: clock.unix_ms(*at) })
            .collect(),
        own_health: case.health,
        own_probe: case.probe.iter().map(step).collect(),
        accepted_at_ms: None,
        phi,
        end,
    }
}
