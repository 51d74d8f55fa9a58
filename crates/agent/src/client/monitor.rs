//! `bruit monitor` and `bruit state watch`: print the agent's event stream.

use super::cursor::{Cursor, Durability};
use super::follow::Followed;
use super::http::EventStream;
use super::{AGENT_STOPPED, Failure, activity, print, write_line};
use crate::cli::Output;
use crate::exit;
use bruit_api::activity::ActivityKind;
use std::path::Path;
use std::process::ExitCode;

/// Prints events of the given kinds, or all if `kinds` is empty, until the agent stops or standard
/// output is closed.
pub(super) async fn run(
    agent: &Followed,
    format: Output,
    kinds: &[ActivityKind],
    cursor_path: Option<&Path>,
) -> Result<ExitCode, Failure> {
    let mut cursor = Cursor::open(cursor_path).await?;
    if cursor_path.is_some() {
        cursor.bind(agent).await?;
    }
    let open = async |after: Option<&str>| {
        if cursor_path.is_none() {
            return agent.stream("/v1/stream", after).await;
        }
        agent.recognise().await?;
        agent.replay_stream(after).await
    };
    let mut events = open(cursor.after.as_deref()).await?;
    let mut resumed_after: Option<String> = None;
    loop {
        // The agent closes a connection whose reader stalls. The next one resumes there, and
        // reports a gap as `lagged`.
        let broken = match print_events(&mut events, format, kinds, &mut cursor).await {
            Err(failure) if failure.code == exit::UNREACHABLE => failure,
            // The token was revoked, but its file holds another one.
            Err(failure) if failure.code == exit::DENIED && !failure.is_permanent => {
                events = open(cursor.after.as_deref()).await?;
                continue;
            }
            outcome => return outcome,
        };
        let Some(id) = events.last_id.take().filter(|id| Some(id) != resumed_after.as_ref()) else {
            return Err(broken);
        };
        events = open(Some(&id))
            .await
            .map_err(|failure| if failure.is_permanent { failure } else { broken })?;
        resumed_after = Some(id);
    }
}

/// The cursor is saved after each line, so that a line that could not be written is printed by the
/// next run.
async fn print_events(
    events: &mut EventStream,
    format: Output,
    kinds: &[ActivityKind],
    cursor: &mut Cursor<()>,
) -> Result<ExitCode, Failure> {
    while let Some(message) = events.next_message().await? {
        if let Some(event) = message {
            let activity = activity(&event);
            let is_recorded =
                activity.kind == ActivityKind::Event && cursor.seen.lock().has_begun();
            let is_new = !is_recorded || cursor.seen.lock().is_new(&activity);
            // The end of an event's gossip is of interest only to programs.
            let is_hidden = format == Output::Text && activity.kind == ActivityKind::Infection;
            if is_new && !is_hidden && (kinds.is_empty() || kinds.contains(&activity.kind)) {
                let line = if format == Output::Text {
                    print::stream_line(&activity)
                } else {
                    event.to_string()
                };
                if write_line(&line)?.is_break() {
                    return Ok(ExitCode::SUCCESS);
                }
            }
            if is_recorded {
                let mut seen = cursor.seen.lock();
                if is_new {
                    seen.handle(&activity);
                } else {
                    seen.pass(&activity);
                }
                seen.shrink(u64::MAX);
            }
        }
        if events.last_id.is_some() {
            cursor.after.clone_from(&events.last_id);
            cursor.save(Durability::ProcessCrash).await?;
        }
    }
    Err(Failure::new(exit::UNREACHABLE, AGENT_STOPPED))
}
