//! The requests of `bruit state`.

use super::{Failure, Request, http, kv, print_reply, report_failure, reset};
use crate::cli::{Client, Output, StateCommand};
use bruit_api::state::NewValue;
use std::process::ExitCode;

pub(super) fn state_request(command: &StateCommand) -> Request {
    let path = |key: &str| match key.split_once('/') {
        Some((namespace, key)) => {
            format!("/v1/state/namespaces/{}/{}", http::escape(namespace), http::escape(key))
        }
        None => format!("/v1/state/keys/{}", http::escape(key)),
    };
    let by = |node: &Option<String>| {
        node.as_ref().map_or_else(String::new, |n| format!("?node={}", http::escape(n)))
    };
    let get = Request::get;
    match command {
        StateCommand::Rm { keys } => {
            Request::new("DELETE", path(keys.first().map_or("", |key| key)))
        }
        StateCommand::Set { key, value } => {
            Request::with_body("PUT", path(key), &NewValue { value: value.clone() })
        }
        // A shared key belongs to no node.
        StateCommand::Get { key, .. } if key.contains('/') => get(path(key)),
        StateCommand::Get { key, node } => get(path(key) + &by(node)),
        StateCommand::Ls { node, phi: true } => get("/v1/phi".to_owned() + &by(node)),
        StateCommand::Ls { node, phi: false } => get("/v1/state".to_owned() + &by(node)),
        StateCommand::Reset { namespace, .. } => get(reset::path(namespace)),
        StateCommand::Watch => get("/v1/stream".to_owned()),
        StateCommand::Trace => get("/v1/trace".to_owned()),
    }
}

/// Removes the keys one at a time, continuing after a rejection. Returns the exit code of the first
/// failure.
pub(super) async fn remove(
    agent: Option<&str>,
    keys: &[String],
    format: Output,
) -> Result<ExitCode, Failure> {
    let mut first = None;
    for key in keys {
        let one = StateCommand::Rm { keys: vec![key.clone()] };
        let reply = kv::write_state(agent, &state_request(&one)).await?;
        if let Err(failure) = print_reply(&Client::State(one), reply, format) {
            first.get_or_insert(failure.code);
            report_failure(failure);
        }
    }
    Ok(first.map_or(ExitCode::SUCCESS, ExitCode::from))
}
