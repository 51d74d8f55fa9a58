//! Where an instance listens.

use super::InvalidService;
use bruit_proto::Record;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The maximum lengths of a host name and of its labels (RFC 1035, section 2.3.4).
const MAX_HOST_NAME: usize = 253;
const MAX_LABEL: usize = 63;

/// The address of an instance. It is parsed from an IP address, with or without brackets, or from a
/// host name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Address {
    /// An IP address.
    Ip(IpAddr),
    /// A host name in lower case, without a final dot. Clients resolve it.
    Name(String),
    /// Any other text, such as a URL, from
    /// [`with_verbatim_address`](super::Service::with_verbatim_address).
    Other(String),
}

/// Container runtimes put underscores in host names. A numeric last label is a mistyped IP address.
fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=MAX_LABEL).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            && !label.starts_with('-')
    };
    let ends_in_number =
        name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    name.len() <= MAX_HOST_NAME && name.split('.').all(is_label) && !ends_in_number
}

impl FromStr for Address {
    type Err = InvalidService;

    fn from_str(text: &str) -> Result<Address, InvalidService> {
        let trimmed = text.trim();
        let bare =
            trimmed.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(trimmed);
        let name = trimmed.strip_suffix('.').unwrap_or(trimmed);
        match bare.parse().map(|ip: IpAddr| ip.to_canonical()) {
            Ok(ip) if !ip.is_unspecified() && !ip.is_multicast() => Ok(Address::Ip(ip)),
            Err(_) if is_host_name(name) => Ok(Address::Name(name.to_ascii_lowercase())),
            _ => Err(InvalidService::Address(text.into())),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Ip(ip) => ip.fmt(f),
            Address::Name(text) | Address::Other(text) => f.pad(text),
        }
    }
}

/// Returns the first address that a member advertises, and its first of the other family.
pub(super) fn member_addresses(record: &Record) -> [Option<IpAddr>; 2] {
    let mut all = record.addresses().iter().map(|address| address.ip());
    let first = all.next();
    let is_ipv4 = |ip: IpAddr| ip.to_canonical().is_ipv4();
    [first, all.find(|ip| Some(is_ipv4(*ip)) != first.map(is_ipv4))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_as_people_write_them() {
        for (text, canonical) in [
            (" 10.1.0.7", "10.1.0.7"),
            ("[2001:DB8::1]", "2001:db8::1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("DB.Example.org.", "db.example.org"),
            ("app_web_1", "app_web_1"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), canonical);
        }
        let long = "a.".repeat(127) + "a";
        for text in [
            "",
            ".",
            "0.0.0.0",
            "[::]",
            "224.0.0.1",
            "10.1.0.300",
            "10.1.0.7:80",
            "http://a",
            "a b",
            "a..b",
            "ü",
            &long,
        ] {
            assert_eq!(text.parse::<Address>(), Err(InvalidService::Address(text.into())));
        }
    }
}
