//! Builds the requests of `bruit ring`.

use super::{Request, http};
use crate::cli::RingCommand;
use serde_json::json;

const RING: &str = "/v1/ring";

pub(super) fn request(command: &RingCommand) -> Request {
    let get = |path| Request { method: "GET", path, body: None };
    match command {
        RingCommand::Lookup { key } => get(format!("{RING}/keys/{}?n=1", http::escape(key))),
        RingCommand::Owners { key, n } => get(format!("{RING}/keys/{}?n={n}", http::escape(key))),
        RingCommand::Ls => get(format!("{RING}?compare=true")),
        RingCommand::Plan { n } => get(format!("{RING}/plan?n={n}")),
        RingCommand::Ready => Request { method: "PUT", path: RING.into(), body: Some(json!({ "standing": "ready" })) },
        RingCommand::Drain { name, within } => {
            let body = json!({ "name": name, "within_ms": within.as_millis() as u64 });
            Request { method: "POST", path: format!("{RING}/drain"), body: Some(body) }
        }
    }
}
