//! Parses `host:port` addresses in the forms that users commonly write.

use super::fault::{Invalid, invalid};
use bruit::address::InvalidAddress;
use ipnet::IpNet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

pub(crate) use bruit::address::{DEFAULT_PORT as PORT, HostPort, parse, seed};

impl From<InvalidAddress> for Invalid {
    fn from(invalid: InvalidAddress) -> Invalid {
        Invalid { message: invalid.message, help: Some(invalid.help) }
    }
}

/// Parses a host as an IP address. Returns `None` for a host name.
pub(crate) fn ip(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.split('%').next()?.parse().ok()
}

/// An entry of `advertise`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Advertise {
    Address(SocketAddr),
    /// The host's address in this network.
    Network(IpNet),
}

impl Advertise {
    pub(super) fn parse(text: &str) -> Result<Advertise, Invalid> {
        if !text.contains('/') || text.contains("://") {
            let address = advertised(text)?;
            if address.ip().to_canonical().is_unspecified() {
                return Err(Invalid {
                    message: format!("`{text}` is not an address that other nodes can reach"),
                    help: Some(
                        "give this host's address, or its network, as in 10.8.0.0/24".into(),
                    ),
                });
            }
            return Ok(Advertise::Address(address));
        }
        let network: IpNet = text.trim().parse().map_err(|_| Invalid {
            message: format!("`{text}` is not a network"),
            help: Some(
                "write one without a port or brackets, as in 10.8.0.0/24 or fd00::/64".into(),
            ),
        })?;
        Ok(Advertise::Network(network.trunc()))
    }
}

impl fmt::Display for Advertise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Advertise::Address(address) => address.fmt(f),
            Advertise::Network(network) => network.fmt(f),
        }
    }
}

/// Parses an advertised address. A missing port becomes 0, which stands for the bound port.
fn advertised(text: &str) -> Result<SocketAddr, Invalid> {
    let text = &strip_zone(text.trim());
    let address = text
        .parse()
        .ok()
        .or_else(|| text.parse().ok().map(|ip: std::net::Ipv4Addr| SocketAddr::new(ip.into(), 0)));
    if let Some(address) = address {
        return Ok(address);
    }
    let (host, port) = parse(text)?;
    format!("{host}:{}", port.unwrap_or(0)).parse().map_err(|_| Invalid {
        message: format!("`{text}` is not address:port"),
        help: Some("advertise an IP address, not a name; port 0 stands for the bound port".into()),
    })
}

/// Strips the IPv6 zone, as in `[fe80::1%eth0]:7946`. A zone is only meaningful on this host, so it
/// is not advertised.
fn strip_zone(text: &str) -> String {
    match (text.find('%'), text.find(']')) {
        (Some(from), Some(to)) if from < to => text[..from].to_owned() + &text[to..],
        _ => text.to_owned(),
    }
}

/// Splits a list of addresses. Each string may contain several, separated by commas or whitespace.
pub(super) fn items(texts: &[String]) -> Result<Vec<&str>, Invalid> {
    let mut items = Vec::new();
    for text in texts {
        if text.trim().is_empty() {
            return Err(invalid("empty address; remove it, or specify host:port"));
        }
        items.extend(bruit::address::split(text));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_port_defaults_to_the_gossip_port() {
        for (text, expected) in [
            ("host", "host:7946"),
            ("host:7000", "host:7000"),
            ("10.0.0.1", "10.0.0.1:7946"),
            ("[::1]", "[::1]:7946"),
            ("[fe80::1%2]:1", "[fe80::1%2]:1"),
            ("_bruit._udp.example.org", "_bruit._udp.example.org"),
            ("2001:db8:1:2:3:4:5:6:7000", "[2001:db8:1:2:3:4:5:6]:7000"),
            ("[127.0.0.1]:7000", "127.0.0.1:7000"),
            ("[host]", "host:7946"),
            (" host ", "host:7946"),
            ("tcp://host:7000/", "host:7000"),
        ] {
            assert_eq!(seed(text).expect(text), expected);
        }
    }

    #[test]
    fn ambiguous_address_is_rejected_with_both_readings() {
        let why = seed("2001:db8::a1:1001").expect_err("ambiguous").to_string();
        assert!(
            why.contains("[2001:db8::a1:1001]:7946") && why.contains("[2001:db8::a1]:1001"),
            "{why}"
        );
        assert!(seed("::1").expect_err("no brackets").to_string().contains("write [::1]:7946"));
        assert!(seed("fe80::1%eth0").is_err() && advertised("2001:db8::a1:1001").is_err());
        for invalid in [
            "",
            ":7946",
            "7946",
            "host:",
            "host:x",
            "host:70000",
            "http://host:1/path",
            "[::1",
            "[::1]x",
            "[]:1",
            "[::g]:1",
        ] {
            assert!(seed(invalid).is_err(), "{invalid}");
        }
        assert!(seed(":7946").expect_err("no host").to_string().contains("10.0.0.1:7946"));
    }

    #[test]
    fn advertise_takes_a_network() {
        for (text, shown) in [
            ("10.8.0.7/24", "10.8.0.0/24"),
            ("fd00::/64", "fd00::/64"),
            ("tcp://10.8.0.7:1/", "10.8.0.7:1"),
        ] {
            assert_eq!(Advertise::parse(text).expect(text).to_string(), shown);
        }
        for text in ["10.8.0.0/33", "10.8.0.0/24:7946", "[fd00::]/64"] {
            assert!(Advertise::parse(text).expect_err(text).to_string().contains("not a network"));
        }
    }

    #[test]
    fn advertised_address_must_be_an_ip_address() {
        assert_eq!(
            advertised("10.0.0.1").expect("an address"),
            "10.0.0.1:0".parse().expect("an address")
        );
        assert_eq!(
            advertised("[::1]").expect("an address"),
            "[::1]:0".parse().expect("an address")
        );
        assert_eq!(
            advertised("[fe80::1%eth0]:7946").expect("an address"),
            "[fe80::1]:7946".parse().expect("an address")
        );
        assert!(advertised("host:1").expect_err("a name").to_string().contains("not a name"));
    }
}
