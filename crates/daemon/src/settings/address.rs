//! `host:port`, as people type it.

use super::fault::{Invalid, invalid};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// The port of an agent, where none is said.
pub(crate) const PORT: u16 = 7946;

/// A host, in brackets if it is an IPv6 address, and the port if one is said.
pub(super) type Place = (String, Option<u16>);

/// Reads `host`, `host:port` or an IPv6 address in brackets; of a URL, where it leads.
pub(super) fn place(text: &str) -> Result<Place, Invalid> {
    let text = text.split_once("://").map_or(text, |url| url.1.trim_end_matches('/')).trim();
    let (host, port) = match (text.starts_with('['), text.rsplit_once(':')) {
        (true, _) if text.ends_with(']') => (text, None),
        (false, None) => (text, None),
        (_, Some((host, port))) => (host, Some(port.trim().parse::<u16>().map_err(|_| no_place(text))?)),
        (true, None) => return Err(no_place(text)),
    };
    if host.is_empty() || port.is_none() && host.bytes().all(|b| b.is_ascii_digit()) {
        return Err(no_place(text));
    }
    if host.starts_with('[') == host.ends_with(']') && (host.starts_with('[') || !host.contains(':')) {
        return Ok((host.into(), port));
    }
    // What a name's last colon ends is a port, and of an IPv6 address it may be a group.
    if is_v6(text) {
        return Err(two_readings(text, host, port));
    }
    if is_v6(host) { Ok((format!("[{host}]"), port)) } else { Err(no_place(text)) }
}

fn no_place(text: &str) -> Invalid {
    let help = match text.strip_prefix(':').unwrap_or(text).parse::<u16>() {
        Ok(port) => format!("{port} is a port: say the host, too, as in 10.0.0.1:{port}"),
        Err(_) => "write it as in 10.0.0.1:7946 or [::1]:7946".into(),
    };
    Invalid { message: format!("`{text}` is not host:port"), help: Some(help) }
}

/// `2001:db8::a1:1001` is an address, or one with a port behind it.
fn two_readings(text: &str, host: &str, port: Option<u16>) -> Invalid {
    let whole = format!("[{text}]:{PORT}");
    let help = match port.filter(|_| is_v6(host)) {
        Some(port) => format!("write {whole} if it is an address without a port, [{host}]:{port} if {port} is the port"),
        None => format!("write {whole}"),
    };
    Invalid {
        message: format!("`{text}` is an IPv6 address without brackets: where its port begins cannot be told"),
        help: Some(help),
    }
}

fn is_v6(text: &str) -> bool {
    text.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok())
}

/// The address that a host is, if it is no name.
pub(super) fn ip(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.split('%').next()?.parse().ok()
}

/// A node to join through: a host, with a port or without, or a service, whose DNS records say the ports.
pub(crate) fn seed(text: &str) -> Result<String, Invalid> {
    let text = text.trim();
    if text.starts_with('_') {
        return Ok(text.into());
    }
    let (host, port) = place(text)?;
    Ok(format!("{host}:{}", port.unwrap_or(PORT)))
}

/// An address that others are told; without a port it is the bound one's.
pub(super) fn told(text: &str) -> Result<SocketAddr, Invalid> {
    let text = &without_link(text.trim());
    let told = text.parse().ok().or_else(|| text.parse().ok().map(|ip: std::net::Ipv4Addr| SocketAddr::new(ip.into(), 0)));
    if let Some(told) = told {
        return Ok(told);
    }
    let (host, port) = place(text)?;
    format!("{host}:{}", port.unwrap_or(0)).parse().map_err(|_| Invalid {
        message: format!("`{text}` is not address:port"),
        help: Some("others are told an address, not a name; port 0 stands for the bound one".into()),
    })
}

/// Which link an address is on, `[fe80::1%eth0]:7946`, is this host's own word for it and not told to others.
fn without_link(text: &str) -> String {
    match (text.find('%'), text.find(']')) {
        (Some(from), Some(to)) if from < to => text[..from].to_owned() + &text[to..],
        _ => text.to_owned(),
    }
}

/// The items of a list of addresses: people put several into one text.
pub(super) fn items(texts: &[String]) -> Result<Vec<&str>, Invalid> {
    let mut items = Vec::new();
    for text in texts {
        if text.trim().is_empty() {
            return Err(invalid("an address is empty; leave it out, or say host:port"));
        }
        items.extend(text.split(|c: char| c == ',' || c.is_whitespace()).filter(|item| !item.is_empty()));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_said_or_is_the_agents() {
        for (text, is) in [
            ("host", "host:7946"),
            ("host:7000", "host:7000"),
            ("10.0.0.1", "10.0.0.1:7946"),
            ("[::1]", "[::1]:7946"),
            ("[fe80::1%2]:1", "[fe80::1%2]:1"),
            ("_bruit._udp.example.org", "_bruit._udp.example.org"),
            ("2001:db8:1:2:3:4:5:6:7000", "[2001:db8:1:2:3:4:5:6]:7000"),
            (" host ", "host:7946"),
            ("tcp://host:7000/", "host:7000"),
        ] {
            assert_eq!(seed(text).expect(text), is);
        }
    }

    #[test]
    fn what_has_two_readings_is_refused_with_both() {
        let why = seed("2001:db8::a1:1001").expect_err("it has two").to_string();
        assert!(why.contains("[2001:db8::a1:1001]:7946") && why.contains("[2001:db8::a1]:1001"), "{why}");
        assert!(seed("::1").expect_err("no brackets").to_string().contains("write [::1]:7946"));
        assert!(seed("fe80::1%eth0").is_err() && told("2001:db8::a1:1001").is_err());
        for invalid in ["", ":7946", "7946", "host:", "host:x", "host:70000", "http://host:1/path", "[::1", "[::1]x"] {
            assert!(seed(invalid).is_err(), "{invalid}");
        }
        assert!(seed(":7946").expect_err("no host").to_string().contains("10.0.0.1:7946"));
    }

    #[test]
    fn others_are_told_addresses() {
        assert_eq!(told("10.0.0.1").expect("an address"), "10.0.0.1:0".parse().expect("one"));
        assert_eq!(told("[::1]").expect("an address"), "[::1]:0".parse().expect("one"));
        assert_eq!(told("[fe80::1%eth0]:7946").expect("an address"), "[fe80::1]:7946".parse().expect("one"));
        assert!(told("host:1").expect_err("a name").to_string().contains("not a name"));
    }
}
