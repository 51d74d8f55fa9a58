//! Builds the requests of `bruit ring`.

use super::{Request, http};
use crate::cli::RingCommand;
use bruit_api::duration::millis;
use bruit_api::ring::{Drain, NewStatus, RingStatus};

const RING: &str = "/v1/ring";

pub(super) fn request(command: &RingCommand) -> Request {
    let get = Request::get;
    match command {
        RingCommand::Lookup { key } => get(format!("{RING}/keys/{}?n=1", http::escape(key))),
        RingCommand::Owners { key, n } => get(format!("{RING}/keys/{}?n={n}", http::escape(key))),
        RingCommand::Ls => get(format!("{RING}?compare=true")),
        RingCommand::Plan { n } => get(format!("{RING}/plan?n={n}")),
        RingCommand::Ready => {
            Request::with_body("PUT", RING, &NewStatus { standing: RingStatus::Ready })
        }
        RingCommand::Drain { name, within } => {
            let body = Drain { name: name.clone(), within_ms: millis(*within) };
            Request::with_body("POST", format!("{RING}/drain"), &body)
        }
    }
}
