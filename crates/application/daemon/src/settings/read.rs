//! Parsers for the settings that need more than a keyword, number or duration: names, addresses,
//! keys, log filters and tags.

use super::fault::{Invalid, invalid};
use super::value::{decode_tag, first_text, word as one_of};
use super::{LogFilter, Settings, address};
use axum::http::HeaderName;
use bruit::{BadKeys, KeyFileError, KeyRing, Record, Tags, Transport};
use ipnet::IpNet;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

pub(crate) fn name(texts: &[String]) -> Result<String, Invalid> {
    let name = first_text(texts);
    if name.is_empty() || name.len() > Record::MAX_NAME {
        return Err(invalid(format!(
            "a node name must be 1 to {} bytes long, but this one has {}",
            Record::MAX_NAME,
            name.len()
        )));
    }
    Ok(name.into())
}

/// Parses `bind`. An IP address may omit the port, to take the first free one. A name needs a port,
/// because a bare name could be meant as a network interface.
pub(crate) fn bind(texts: &mut Vec<String>) -> Result<address::HostPort, Invalid> {
    let (host, port) = address::parse(first_text(texts))?;
    if port.is_none() && address::ip(&host).is_none() {
        return Err(without_port(first_text(texts)));
    }
    *texts = vec![port.map_or_else(|| host.clone(), |port| format!("{host}:{port}"))];
    Ok((host, port))
}

fn without_port(text: &str) -> Invalid {
    Invalid {
        message: format!("`{text}` is not host:port"),
        help: Some("expected an address such as 10.0.0.1:7946 or [::1]:7946".into()),
    }
}

pub(crate) fn advertised(texts: &mut Vec<String>) -> Result<Vec<address::Advertise>, Invalid> {
    let all: Vec<_> = address::items(texts)?
        .into_iter()
        .map(address::Advertise::parse)
        .collect::<Result<_, _>>()?;
    if all.len() > Record::MAX_ADDRESSES {
        return Err(invalid(format!(
            "{} addresses are listed, but at most {} can be advertised",
            all.len(),
            Record::MAX_ADDRESSES
        )));
    }
    *texts = all.iter().map(ToString::to_string).collect();
    Ok(all)
}

pub(crate) fn seeds(texts: &mut Vec<String>) -> Result<Vec<String>, Invalid> {
    *texts = address::items(texts)?.into_iter().map(address::seed).collect::<Result<_, _>>()?;
    Ok(texts.clone())
}

/// The default port of a multicast group.
const GROUP_PORT: u16 = 7947;

/// Parses an IP multicast group with an optional port.
pub(crate) fn group(texts: &[String]) -> Result<SocketAddr, Invalid> {
    let text = first_text(texts);
    let help = || {
        Some(
            "use a group in 224.0.0.0 to 239.255.255.255 or ff00::/8, such as 239.77.0.1:7947; \
             the port is optional"
                .into(),
        )
    };
    let bare = || text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, GROUP_PORT));
    let group: SocketAddr = text
        .parse()
        .or_else(|_| bare())
        .map_err(|_| Invalid { message: format!("`{text}` is not an IP address"), help: help() })?;
    if !group.ip().is_multicast() {
        return Err(Invalid {
            message: format!("{} is not a multicast address", group.ip()),
            help: help(),
        });
    }
    Ok(group)
}

/// Reads the encryption keys while the settings are loaded, so that a bad key file is reported as a
/// settings error.
pub(crate) fn read_keys(path: &str) -> Result<KeyRing, Invalid> {
    bruit::read_keys(path).map_err(|error| Invalid {
        message: error.to_string(),
        help: remedy(&error).map(Into::into),
    })
}

/// Suggests a fix for a key file error. A new key would not match the cluster's, so it is only
/// suggested if there is no key.
fn remedy(error: &KeyFileError) -> Option<&'static str> {
    let kind = match error {
        KeyFileError::Unreadable { source, .. } => source.kind(),
        KeyFileError::Bad { source: BadKeys::Empty, .. } => ErrorKind::NotFound,
        _ => return None,
    };
    match kind {
        ErrorKind::PermissionDenied => Some(
            "the file must be readable by the agent's user and no other: change its owner with \
             `chown`, or pass it with systemd's LoadCredential=",
        ),
        ErrorKind::NotFound => Some(
            "copy the cluster's key file there, or correct the path; for a new cluster, run \
             `bruit keys generate --out FILE`",
        ),
        _ => None,
    }
}

/// Parses an HTTP address, which must include a port.
pub(crate) fn host_port(texts: &mut Vec<String>) -> Result<String, Invalid> {
    let (host, port) = address::parse(first_text(texts))?;
    let address_text = format!("{host}:{}", port.ok_or_else(|| without_port(first_text(texts)))?);
    *texts = vec![address_text.clone()];
    Ok(address_text)
}

/// Parses networks. A single address is one too.
pub(crate) fn networks(texts: &mut [String]) -> Result<Vec<IpNet>, Invalid> {
    let mut networks = Vec::new();
    for text in texts.iter_mut().filter(|text| !text.is_empty()) {
        let network =
            text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
        let help = || Some("give an address and a prefix length, as in 172.17.0.0/16".into());
        let network = network
            .map_err(|_| Invalid { message: format!("`{text}` is not a network"), help: help() })?
            .trunc();
        *text = network.to_string();
        networks.push(network);
    }
    Ok(networks)
}

pub(crate) fn log(texts: &mut Vec<String>) -> Result<LogFilter, Invalid> {
    let filter = log_filter(first_text(texts))?;
    *texts = vec![filter.text.clone()];
    Ok(filter)
}

/// Parses a log filter: a level, or per-module levels such as `info,bruit=debug`.
pub(crate) fn log_filter(text: &str) -> Result<LogFilter, Invalid> {
    // Validate each level, because `tracing` would treat an unknown bare word as a module to log at
    // every level.
    let part = |part: &str| {
        let (module, level) =
            part.rsplit_once('=').map_or(("", part), |(module, level)| (module.trim(), level));
        let level = if level.trim().eq_ignore_ascii_case("warning") {
            "warn"
        } else {
            one_of(level, &LEVELS)?.0
        };
        Ok(if module.is_empty() { level.to_owned() } else { format!("{module}={level}") })
    };
    let text = text.split(',').map(part).collect::<Result<Vec<_>, Invalid>>()?.join(",");
    let targets =
        text.parse().map_err(|_| invalid(format!("`{text}` is not a valid log filter")))?;
    Ok(LogFilter { text, targets })
}

const LEVELS: [(&str, ()); 6] =
    [("error", ()), ("warn", ()), ("info", ()), ("debug", ()), ("trace", ()), ("off", ())];

/// Why users cannot set [`Transport::TAG`].
pub(crate) const RESERVED_TAG: &str =
    "the tag bruit.transport is reserved; restart with the setting `transport` instead";

/// Merges one layer's tags into those of the lower layers.
pub(crate) fn tags(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    let mut all = settings.tags.clone();
    for text in texts.iter() {
        let (key, value) = decode_tag(text).filter(|x| !x.0.is_empty()).ok_or_else(|| Invalid {
            message: format!("`{text}` is not key=value"),
            help: Some("expected a tag such as role=web".into()),
        })?;
        if key == Transport::TAG {
            return Err(invalid(RESERVED_TAG.to_owned()));
        }
        all.insert(key.into(), value.into());
    }
    let size = all.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>();
    if size > Tags::MAX {
        return Err(invalid(format!(
            "the tags total {size} bytes, but the limit is {}; shorten or remove some",
            Tags::MAX
        )));
    }
    settings.tags = all;
    Ok(())
}

pub(crate) fn path(texts: &[String], subject: &str) -> Result<PathBuf, Invalid> {
    if first_text(texts).is_empty() {
        Err(invalid(format!("the path of {subject} must not be empty")))
    } else {
        Ok(first_text(texts).into())
    }
}

pub(crate) fn header(texts: &[String]) -> Result<HeaderName, Invalid> {
    first_text(texts)
        .trim()
        .parse()
        .map_err(|_| invalid(format!("`{}` is not a valid header name", first_text(texts))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_key_file_does_not_suggest_a_new_key() {
        let help_for = |kind: ErrorKind| {
            remedy(&KeyFileError::Unreadable { path: "key".into(), source: kind.into() })
        };
        assert!(
            help_for(ErrorKind::PermissionDenied)
                .is_some_and(|help| help.contains("chown") && !help.contains("generate"))
        );
        assert!(
            help_for(ErrorKind::NotFound).is_some_and(|help| help.contains("bruit keys generate"))
        );
        assert_eq!(help_for(ErrorKind::IsADirectory), None);
    }

    #[test]
    fn log_levels_ignore_case_and_module_names_keep_it() {
        for (text, expected) in [
            ("INFO", "info"),
            ("Warning", "warn"),
            ("info, My::Mod=DEBUG", "info,My::Mod=debug"),
            ("no", "off"),
        ] {
            assert_eq!(log_filter(text).unwrap_or_else(|e| panic!("{text}: {e}")).text, expected);
        }
        assert!(log_filter("loud").is_err() && log_filter("bruit").is_err());
    }
}
