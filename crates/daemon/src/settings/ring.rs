//! The agent's part in the ring, and the requests that it forwards.

use super::fault::{Fault, Location};
use super::{Setting, Settings, Value};
use bruit::ring::Config;

/// What one of these settings needs of the others.
pub(super) fn lacking(settings: &Settings, values: &[(&'static Setting, Value)]) -> Option<Fault> {
    let zone = Config::default().check(&settings.tags.iter().collect()).err().map(|error| error.to_string());
    let (message, help, name) = match (&settings.forward, &settings.upstream, settings.ring) {
        (Some(_), None, _) => ("there is no program to forward to", "name its address as upstream", "forward"),
        (None, Some(_), _) => ("nothing is forwarded to upstream", "say where requests come, as forward", "upstream"),
        (Some(_), Some(_), None) => {
            ("requests are forwarded by the ring, of which this agent is no part", "say `ring = \"ready\"`", "forward")
        }
        (_, _, Some(_)) => (zone.as_deref()?, "shorten the tag `zone`", "tags"),
        _ => return None,
    };
    let at = values.iter().find(|x| x.0.name == name).map_or(Location::Word(name.into()), |x| x.1.at.clone());
    Some(Fault { message: message.into(), at, help: Some(help.into()) })
}
