//! `bruit force-leave --dead`: marks every dead member as left.

use super::{Failure, Output, Request, decode, find, members, print_reply, report_failure};
use crate::cli::Client;
use bruit_api::membership::{ForceLeave, Member};
use std::process::ExitCode;

/// Prints the reply for each member. A member that is refused, because it responds, is skipped and decides the exit code.
pub(super) async fn run(options: ForceLeave, agent: Option<&str>, format: Output) -> Result<ExitCode, Failure> {
    let list = Request::get(members::path(None, Some("dead"), false));
    let dead: Vec<Member> = decode(&find::agent(agent).await?.request(&list).await?.into_body()?)?;
    let ForceLeave { prune, force, .. } = options;
    let mut code = ExitCode::SUCCESS;
    for Member { name, .. } in dead {
        let request = Request::with_body("POST", "/v1/force-leave", &ForceLeave { name: name.clone(), prune, force });
        let reply = find::agent(agent).await?.request(&request).await?;
        if let Err(failure) = print_reply(&Client::ForceLeave { name: Some(name), dead: false, prune, force }, reply, format) {
            code = report_failure(failure);
        }
    }
    Ok(code)
}
