//! `bruit force-leave --dead`: marks every dead member as left.

use super::http::Reply;
use super::{Failure, Output, Request, decode, find, members, print_reply, report_failure};
use crate::cli::Client;
use bruit_api::membership::{ForceLeave, ForceLeaveUnlisted, ForcedLeave, Member};
use futures_util::{StreamExt, stream};
use serde_json::Value;
use std::process::ExitCode;

/// The number of requests in flight. For each, the agent sends a ping every 300 ms, which is
/// pending for a probe period. With periods of five seconds, these are 200 of the 256 pings that it
/// allows.
const MAX_CONCURRENT_REQUESTS: usize = 12;

/// Prints the reply for each member. A member that is refused, because it responds, is skipped and
/// decides the exit code.
pub(super) async fn run(
    options: ForceLeave,
    agent: Option<&str>,
    format: Output,
) -> Result<ExitCode, Failure> {
    let list = Request::get(members::path(None, Some("dead"), false));
    let dead: Vec<Member> = decode(&find::agent(agent).await?.request(&list).await?.into_body()?)?;
    let ForceLeave { prune, force, .. } = options;
    let has_listed = !dead.is_empty();
    let requests = dead.into_iter().map(|Member { name, .. }| async move {
        let request = Request::with_body(
            "POST",
            "/v1/force-leave",
            &ForceLeave { name: name.clone(), prune, force },
        );
        find::agent(agent).await?.request(&request).await.map(|reply| (name, reply))
    });
    let mut replies = stream::iter(requests).buffered(MAX_CONCURRENT_REQUESTS);
    let command =
        |name| Client::ForceLeave { name: Some(name), dead: false, left: false, prune, force };
    let mut code = ExitCode::SUCCESS;
    while let Some((name, reply)) = replies.next().await.transpose()? {
        if let Err(failure) = print_reply(&command(name), reply, format) {
            code = report_failure(failure);
        }
    }
    let unlisted = remove_unlisted(agent, prune).await?;
    if !has_listed && unlisted.is_empty() && matches!(format, Output::Text) {
        println!("no member is dead; a restarted agent stops waiting for silent seeds");
    }
    for value in unlisted {
        let ForcedLeave { name, .. } = decode(&value)?;
        print_reply(&command(name), Reply { status: 200, value }, format)?;
    }
    Ok(code)
}

/// Gives up the members that the agent misses but does not list. Returns the result for each.
async fn remove_unlisted(agent: Option<&str>, prune: bool) -> Result<Vec<Value>, Failure> {
    let request =
        Request::with_body("POST", "/v1/force-leave/unlisted", &ForceLeaveUnlisted { prune });
    find::agent(agent).await?.request(&request).await?.decode()
}
