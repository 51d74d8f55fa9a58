//! The settings of the DNS server.

use super::zone::is_host_label;
use crate::settings::Shape::{List, Number, Text, Word};
use crate::settings::value::{first_text, number, parse_duration, switch};
use crate::settings::{Fault, Invalid, Setting, Settings, Values, fault, read};
use bruit::Membership;
use hickory_proto::rr::Name;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("dns.address", List, |s, v| {
        addresses(v).map(|x| s.edit::<DnsSettings>().addresses = x)
    })
    .flag("--dns", "HOST:PORT")
    .takes("`host:port`, or a list of them")
    .listens()
    .formerly_text()
    .help(
        "Answer DNS queries for services and nodes on this address, such as 127.0.0.1:8600, over \
         UDP and TCP. Can be repeated",
    ),
    Setting::new("dns.domain", Text, |s, v| domain(v).map(|x| s.edit::<DnsSettings>().domain = x))
        .flag("--dns-domain", "DOMAIN")
        .default("bruit")
        .takes("a domain name of up to 128 characters")
        .reloads(|s, new| s.edit::<DnsSettings>().domain = new.get::<DnsSettings>().domain.clone())
        .help("DNS domain of services and nodes, as in web.service.DOMAIN"),
    Setting::new("dns.ttl", Text, |s, v| ttl(v).map(|x| s.edit::<DnsSettings>().ttl = x))
        .flag("--dns-ttl", "TIME")
        .default("0s")
        .takes("whole seconds, up to `1d`")
        .reloads(|s, new| s.edit::<DnsSettings>().ttl = new.get::<DnsSettings>().ttl)
        .help("How long resolvers may cache a DNS answer, including a negative one"),
    Setting::new("dns.max_addresses", Number, |s, v| {
        let limit: usize = number(v, "a whole number")?;
        s.edit::<DnsSettings>().max_addresses = (limit > 0).then_some(limit);
        Ok(())
    })
    .flag("--dns-max-addresses", "COUNT")
    .default("0")
    .takes("a number, or `0` for all")
    .reloads(|s, new| {
        s.edit::<DnsSettings>().max_addresses = new.get::<DnsSettings>().max_addresses
    })
    .help(
        "Answer an A or AAAA query for a service with a random sample of at most this many \
         addresses",
    ),
    Setting::new("dns.prefer_zone", Word, |s, v| {
        switch(v).map(|x| s.edit::<DnsSettings>().prefers_zone = x)
    })
    .flag("--dns-prefer-zone", "BOOL")
    .default("false")
    .takes("`true`, `false`")
    .reloads(|s, new| s.edit::<DnsSettings>().prefers_zone = new.get::<DnsSettings>().prefers_zone)
    .help(
        "Answer with only the instances whose node has this agent's tag `zone`, as long as one of \
         them is passing",
    ),
    Setting::new("dns.only_passing", Word, |s, v| {
        switch(v).map(|x| s.edit::<DnsSettings>().is_passing_only = x)
    })
    .default("false")
    .takes("`true`, `false`")
    .reloads(|s, new| {
        s.edit::<DnsSettings>().is_passing_only = new.get::<DnsSettings>().is_passing_only
    })
    .help("Leave the instances that have a warning out of DNS answers"),
];

/// The maximum length of the domain. It leaves half of the 253 characters of a name for services
/// and nodes.
const MAX_DOMAIN: usize = 128;
const MAX_TTL: Duration = Duration::from_secs(86_400);

/// The parsed settings of the DNS server.
#[derive(Clone, Debug, Default)]
pub(crate) struct DnsSettings {
    /// The addresses to listen on. Without one, the server does not run.
    pub(crate) addresses: Vec<String>,
    pub(super) max_addresses: Option<usize>,
    pub(super) prefers_zone: bool,
    pub(super) is_passing_only: bool,
    /// The domain, fully qualified and in lower case.
    pub(super) domain: Name,
    /// The TTL of all records, in seconds.
    pub(super) ttl: u32,
}

fn addresses(texts: &mut [String]) -> Result<Vec<String>, Invalid> {
    let help = || Some("give a host and a port, as in 127.0.0.1:8600 or [::1]:8600".into());
    for text in &mut *texts {
        *text = read::host_port(&mut vec![text.clone()])
            .map_err(|invalid| Invalid { help: help(), ..invalid })?;
    }
    Ok(texts.to_vec())
}

/// Parses a domain, with or without a dot at either end.
fn domain(texts: &mut Vec<String>) -> Result<Name, Invalid> {
    let text = first_text(texts).trim().trim_matches('.').to_ascii_lowercase();
    let is_valid = text.len() <= MAX_DOMAIN && text.split('.').all(is_host_label);
    match Name::from_labels(text.split('.').map(str::as_bytes)) {
        Ok(name) if is_valid => {
            *texts = vec![text];
            Ok(name)
        }
        _ => Err(Invalid {
            message: format!("`{}` is not a valid domain", first_text(texts)),
            help: Some(format!(
                "use labels of up to 63 letters, digits and inner hyphens, and at most \
                 {MAX_DOMAIN} characters in all, as in bruit or bruit.example.org"
            )),
        }),
    }
}

fn ttl(texts: &[String]) -> Result<u32, Invalid> {
    let ttl = parse_duration(texts)?;
    if ttl.subsec_nanos() != 0 || ttl > MAX_TTL {
        let message = format!("`{}` is not a valid DNS TTL", first_text(texts));
        return Err(Invalid { message, help: Some("use whole seconds, from 0s to 1d".into()) });
    }
    Ok(ttl.as_secs() as u32)
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused = !settings.get::<DnsSettings>().addresses.is_empty()
        && settings.membership == Membership::Partial;
    let message = "DNS requires full membership, but membership is `partial`, with which no agent \
                   knows all services";
    let help = "remove the DNS address, or set membership to `full`";
    Vec::from_iter(is_refused.then(|| fault(values, "dns.address", message, help)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domain_accepts_common_spellings() {
        for text in ["consul", "consul.", ".consul", " Consul "] {
            assert_eq!(domain(&mut vec![text.into()]).expect(text).to_string(), "consul.");
        }
        for text in
            ["", ".", "a..b", "two words", "-a", "büro", &"a".repeat(64), &"abc.".repeat(40)]
        {
            assert!(domain(&mut vec![text.into()]).is_err(), "{text}");
        }
    }

    #[test]
    fn ttl_is_whole_seconds() {
        assert_eq!(["0", "1m", "1d"].map(|text| ttl(&[text.into()]).expect(text)), [0, 60, 86_400]);
        assert!(["500ms", "25h", "5"].iter().all(|text| ttl(&[text.to_string()]).is_err()));
    }
}
