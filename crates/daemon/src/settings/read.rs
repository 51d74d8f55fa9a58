//! Values of settings that are more than a word, a number or a time.

use super::fault::{Invalid, invalid};
use super::value::{only, tag_of, word as one_of};
use super::{LogFilter, Settings, address};
use axum::http::HeaderName;
use bruit::{BadKeys, KeyFileError, KeyRing, Record, StateConfig, Tags};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

pub(super) fn name(texts: &[String]) -> Result<String, Invalid> {
    let name = only(texts);
    if name.is_empty() || name.len() > Record::MAX_NAME {
        return Err(invalid(format!("a name has 1 to {} bytes, this one {}", Record::MAX_NAME, name.len())));
    }
    Ok(name.into())
}

/// An address may go without a port: the first one that is free. A name needs one, for it could be an interface's.
pub(super) fn bind(texts: &mut Vec<String>) -> Result<address::Place, Invalid> {
    let (host, port) = address::place(only(texts))?;
    if port.is_none() && address::ip(&host).is_none() {
        return Err(without_port(only(texts)));
    }
    *texts = vec![port.map_or_else(|| host.clone(), |port| format!("{host}:{port}"))];
    Ok((host, port))
}

fn without_port(text: &str) -> Invalid {
    Invalid { message: format!("`{text}` is not host:port"), help: Some("write it as in 10.0.0.1:7946 or [::1]:7946".into()) }
}

pub(super) fn advertised(texts: &mut Vec<String>) -> Result<Vec<SocketAddr>, Invalid> {
    let all: Vec<SocketAddr> = address::items(texts)?.into_iter().map(address::told).collect::<Result<_, _>>()?;
    if all.len() > Record::MAX_ADDRESSES {
        return Err(invalid(format!("{} addresses; advertise at most {}", all.len(), Record::MAX_ADDRESSES)));
    }
    *texts = all.iter().map(ToString::to_string).collect();
    Ok(all)
}

pub(super) fn seeds(texts: &mut Vec<String>) -> Result<Vec<String>, Invalid> {
    *texts = address::items(texts)?.into_iter().map(address::seed).collect::<Result<_, _>>()?;
    Ok(texts.clone())
}

/// The port of a group that names none.
const GROUP_PORT: u16 = 7947;

/// A group of IP multicast, with a port or without.
pub(super) fn group(texts: &[String]) -> Result<SocketAddr, Invalid> {
    let text = only(texts);
    let help =
        || Some("groups are 224.0.0.0 to 239.255.255.255 and ff00::/8: write one as 239.77.0.1:7947, or without the port".into());
    let bare = || text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, GROUP_PORT));
    let group: SocketAddr =
        text.parse().or_else(|_| bare()).map_err(|_| Invalid { message: format!("`{text}` is no address"), help: help() })?;
    if !group.ip().is_multicast() {
        return Err(Invalid { message: format!("{} is no group of IP multicast", group.ip()), help: help() });
    }
    Ok(group)
}

/// Reads the cluster's keys with the other settings, so that a fault in their file is one of theirs.
pub(super) fn read_keys(path: &str) -> Result<KeyRing, Invalid> {
    bruit::read_keys(path).map_err(|error| Invalid { message: error.to_string(), help: remedy(&error).map(Into::into) })
}

/// A new key is one only where there was none: it would not be the cluster's.
fn remedy(error: &KeyFileError) -> Option<&'static str> {
    let kind = match error {
        KeyFileError::Unreadable { source, .. } => source.kind(),
        KeyFileError::Bad { source: BadKeys::Empty, .. } => ErrorKind::NotFound,
        _ => return None,
    };
    match kind {
        ErrorKind::PermissionDenied => Some(
            "the agent's user must be able to read it, and nobody else: give it to that user by `chown`, or hand it over by \
             LoadCredential= of systemd",
        ),
        ErrorKind::NotFound => Some(
            "copy the cluster's key file there, or say where it is; for a new cluster `bruit keys generate --out FILE` makes one",
        ),
        _ => None,
    }
}

/// Where HTTP is served, which has a port.
pub(super) fn host_port(texts: &mut Vec<String>) -> Result<String, Invalid> {
    let (host, port) = address::place(only(texts))?;
    let place = format!("{host}:{}", port.ok_or_else(|| without_port(only(texts)))?);
    *texts = vec![place.clone()];
    Ok(place)
}

pub(super) fn log(texts: &mut Vec<String>) -> Result<LogFilter, Invalid> {
    let filter = log_filter(only(texts))?;
    *texts = vec![filter.text.clone()];
    Ok(filter)
}

/// What to log: a level, or levels by module as `info,bruit=debug`.
pub(crate) fn log_filter(text: &str) -> Result<LogFilter, Invalid> {
    // A word alone would be taken for a module, of which everything is logged.
    let part = |part: &str| {
        let (module, level) = part.rsplit_once('=').map_or(("", part), |(module, level)| (module.trim(), level));
        let level = if level.trim().eq_ignore_ascii_case("warning") { "warn" } else { one_of(level, &LEVELS)?.0 };
        Ok(if module.is_empty() { level.to_owned() } else { format!("{module}={level}") })
    };
    let text = text.split(',').map(part).collect::<Result<Vec<_>, _>>()?.join(",");
    let targets = text.parse().map_err(|_| invalid(format!("`{text}` is no log filter")))?;
    Ok(LogFilter { text, targets })
}

const LEVELS: [(&str, ()); 6] = [("error", ()), ("warn", ()), ("info", ()), ("debug", ()), ("trace", ()), ("off", ())];

/// Each layer adds to the tags of those below it.
pub(super) fn tags(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let mut all = settings.tags.clone();
    for text in texts.iter() {
        let (key, value) = tag_of(text).filter(|x| !x.0.is_empty()).ok_or_else(|| Invalid {
            message: format!("`{text}` is not key=value"),
            help: Some("write it as in role=web".into()),
        })?;
        all.insert(key.into(), value.into());
    }
    let size = all.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>();
    if size > Tags::MAX {
        return Err(invalid(format!("tags have {size} bytes together; shorten them to {}", Tags::MAX)));
    }
    settings.tags = all;
    Ok(())
}

pub(super) fn path(texts: &[String], of: &str) -> Result<PathBuf, Invalid> {
    if only(texts).is_empty() { Err(invalid(format!("{of} has a name"))) } else { Ok(only(texts).into()) }
}

pub(super) fn header(texts: &[String]) -> Result<HeaderName, Invalid> {
    only(texts).trim().parse().map_err(|_| invalid(format!("`{}` is no name of a header", only(texts))))
}

/// Changes the settings of endpoint state, unless that takes them out of their bounds.
pub(super) fn state(settings: &mut Settings, change: impl FnOnce(&mut StateConfig)) -> Result<(), Invalid> {
    let mut state = settings.state.clone();
    change(&mut state);
    state.check().map_err(|bad| invalid(bad.to_string()))?;
    settings.state = state;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_is_no_remedy_for_one_that_may_not_be_read() {
        let of = |kind: ErrorKind| remedy(&KeyFileError::Unreadable { path: "key".into(), source: kind.into() });
        assert!(of(ErrorKind::PermissionDenied).is_some_and(|help| help.contains("chown") && !help.contains("generate")));
        assert!(of(ErrorKind::NotFound).is_some_and(|help| help.contains("bruit keys generate")));
        assert_eq!(of(ErrorKind::IsADirectory), None);
    }

    #[test]
    fn levels_have_no_case_and_modules_keep_theirs() {
        for (text, is) in [("INFO", "info"), ("Warning", "warn"), ("info, My::Mod=DEBUG", "info,My::Mod=debug"), ("no", "off")] {
            assert_eq!(log_filter(text).unwrap_or_else(|e| panic!("{text}: {e}")).text, is);
        }
        assert!(log_filter("loud").is_err() && log_filter("bruit").is_err());
    }
}
