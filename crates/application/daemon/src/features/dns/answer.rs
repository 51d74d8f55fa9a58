//! Computes the response to a request, without I/O.

use super::directory::{Addresses, Directory, Endpoint};
use super::request::Request;
use super::response::{ExtendedError, Response, Summary, Transport};
use super::targets::Targets;
use super::zone::{Entry, Zone};
use bruit::proto::Rng;
use bruit::service::Selector;
use hickory_proto::op::{Header, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

/// The reason that a message gets no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    /// It is shorter than a header.
    Short,
    /// It is itself a response. Answering it could start an endless exchange with another server.
    Response,
}

/// The code of a response, and its extended error.
type Status = (ResponseCode, Option<ExtendedError>);

/// Writes the response to `message` into `buffer`. `directory` is `None` while the agent does not
/// know the cluster's services.
pub(super) fn answer<D: Directory>(
    message: &[u8],
    transport: Transport,
    zone: &Zone,
    directory: Option<&D>,
    rng: &mut Rng,
    buffer: &mut Vec<u8>,
) -> Result<Summary, Ignored> {
    let mut decoder = BinDecoder::new(message);
    let header = Header::read(&mut decoder).map_err(|_| Ignored::Short)?;
    if header.message_type == MessageType::Response {
        return Err(Ignored::Response);
    }
    let request = Request::read(&header, &mut decoder);
    let mut respond = |status, fill: &mut dyn FnMut(&mut Response<'_>)| {
        let mut response = Response::new(buffer, (&header, &request), transport, zone.ttl, status);
        fill(&mut response);
        response.finish()
    };
    let (question, directory) =
        match (refusal(&header, &request, zone), &request.question, directory) {
            (Some(status), _, _) => return Ok(respond(status, &mut |_| {})),
            (None, None, _) => return Ok(respond((ResponseCode::FormErr, None), &mut |_| {})),
            (None, _, None) => {
                return Ok(respond(
                    (ResponseCode::ServFail, Some(ExtendedError::NotReady)),
                    &mut |_| {},
                ));
            }
            (None, Some(question), Some(directory)) => (question, directory),
        };
    let entry = zone.find(question.name(), directory);
    let (code, if_stale) = match entry {
        Some(_) => (ResponseCode::NoError, ExtendedError::StaleAnswer),
        None => (ResponseCode::NXDomain, ExtendedError::StaleNxDomain),
    };
    let status = (code, directory.is_stale().then_some(if_stale));
    let targets = Targets::new(zone, directory);
    // A resolver that has cached an alias would never ask this name for its SRV records.
    let allows_alias = !question.name().iter().take(2).all(|label| label.starts_with(b"_"));
    let records = Records { wanted: question.query_type(), allows_alias, zone, directory, targets };
    let summary = respond(status, &mut |response| {
        if let Some(entry) = &entry {
            records.add(response, entry, rng);
        }
        if !response.has_answers() {
            response.add_authority(&zone.domain, &zone.soa());
        }
    });
    Ok(match &entry {
        // HAProxy ignores the truncation flag, and would replace servers whenever it got another
        // random selection.
        Some(Entry::Service(selector))
            if summary.is_truncated
                && records.wanted == RecordType::SRV
                && records.any(selector) =>
        {
            respond(status, &mut |response| {
                records.add_locations(response, records.in_stable_order(selector))
            })
        }
        _ => summary,
    })
}

/// Returns the error for a request that this server never answers.
fn refusal(header: &Header, request: &Request, zone: &Zone) -> Option<Status> {
    if request.edns.is_some_and(|edns| edns.version != 0) {
        return Some((ResponseCode::BADVERS, None));
    }
    if header.op_code != OpCode::Query {
        return Some((ResponseCode::NotImp, None));
    }
    let question = request.question.as_ref()?;
    if !matches!(question.query_class(), DNSClass::IN | DNSClass::ANY)
        || !zone.domain.zone_of(question.name())
    {
        return Some((ResponseCode::Refused, Some(ExtendedError::NotAuthoritative)));
    }
    matches!(question.query_type(), RecordType::AXFR | RecordType::IXFR)
        .then_some((ResponseCode::NotImp, None))
}

/// The source of the records of one type.
struct Records<'a, D> {
    wanted: RecordType,
    allows_alias: bool,
    zone: &'a Zone,
    directory: &'a D,
    targets: Targets<'a, D>,
}

impl<'a, D: Directory> Records<'a, D> {
    fn add(&self, response: &mut Response<'_>, entry: &'a Entry, rng: &mut Rng) {
        let zone = self.zone;
        match (entry, self.wanted) {
            (Entry::Apex, RecordType::SOA | RecordType::ANY) => {
                _ = response.add_answer(&zone.soa())
            }
            (Entry::Apex, RecordType::NS) => {
                response.add_answer(&RData::NS(NS(zone.name_server())));
                response.add_additional(&zone.name_server(), &zone.server.into());
            }
            (Entry::Host(addresses), _) => {
                add_addresses(response, None, self.wanted_of(*addresses))
            }
            (Entry::Service(selector), RecordType::SRV) => {
                self.add_locations(response, self.in_random_order(selector, rng))
            }
            (
                Entry::Service(selector),
                RecordType::A | RecordType::AAAA | RecordType::ANY | RecordType::CNAME,
            ) => self.add_service(response, selector, rng),
            _ => {}
        }
    }

    /// Adds the addresses of the selected instances, or an alias for one of them.
    fn add_service(&self, response: &mut Response<'_>, selector: &'a Selector, rng: &mut Rng) {
        // Most clients ask for both address families. For the one that is absent, a scan is cheaper
        // than a shuffle.
        let Some(first) = self.endpoints(selector).find(|endpoint| {
            endpoint.host_name.is_some() || self.wanted_of(endpoint.addresses).next().is_some()
        }) else {
            return;
        };
        if self.allows_alias
            && first.host_name.is_some()
            && let Some(endpoint) = self.choose_alias(selector, rng)
        {
            return self.add_alias(response, endpoint, rng);
        }
        let endpoints = self.in_random_order(selector, rng);
        add_addresses(response, None, endpoints.flat_map(|endpoint| self.resolve(endpoint)));
    }

    /// Returns an instance's addresses of the wanted type.
    fn resolve(&self, endpoint: Endpoint<'a>) -> impl Iterator<Item = IpAddr> {
        self.targets.addresses(endpoint).filter(|address| is_wanted(*address, self.wanted))
    }

    fn wanted_of(&self, addresses: Addresses) -> impl Iterator<Item = IpAddr> {
        addresses.into_iter().flatten().filter(|address| is_wanted(*address, self.wanted))
    }

    /// Returns the selected healthy instances.
    fn endpoints(&self, selector: &'a Selector) -> impl Iterator<Item = Endpoint<'a>> {
        let is_selected = self.directory.predicate(selector);
        self.directory
            .instances(selector.service())
            .iter()
            .filter(move |instance| is_selected(instance))
            .filter_map(|instance| self.directory.endpoint(instance))
    }

    fn any(&self, selector: &'a Selector) -> bool {
        self.endpoints(selector).next().is_some()
    }

    fn in_random_order(
        &self,
        selector: &'a Selector,
        rng: &mut Rng,
    ) -> impl Iterator<Item = Endpoint<'a>> {
        let is_selected = self.directory.predicate(selector);
        let instances = shuffled(self.directory.instances(selector.service()), rng);
        instances
            .filter(move |instance| is_selected(instance))
            .filter_map(|instance| self.directory.endpoint(instance))
    }

    /// The order differs between agents, and a change of one instance does not move the others.
    fn in_stable_order(&self, selector: &'a Selector) -> impl Iterator<Item = Endpoint<'a>> {
        let mut endpoints: Vec<Endpoint<'a>> = self.endpoints(selector).collect();
        endpoints.sort_by_cached_key(|endpoint| {
            let mut hasher = DefaultHasher::new();
            (self.zone.seed, Endpoint { weight: 0, ..*endpoint }).hash(&mut hasher);
            hasher.finish()
        });
        endpoints.into_iter()
    }

    /// Chooses an instance if all have host names, and prefers one that resolves. A name that has
    /// an alias can have no other record, nor a second alias.
    fn choose_alias(&self, selector: &'a Selector, rng: &mut Rng) -> Option<Endpoint<'a>> {
        if !self.endpoints(selector).all(|endpoint| endpoint.host_name.is_some()) {
            return None;
        }
        let all: Vec<Endpoint<'a>> = self.in_random_order(selector, rng).collect();
        let resolved = (all.iter().find(|endpoint| self.resolve(**endpoint).next().is_some()))
            .or_else(|| {
                all.iter().find(|endpoint| self.targets.addresses(**endpoint).next().is_some())
            });
        match resolved {
            // Resolvers apply no search domain to an alias.
            Some(endpoint) => self.targets.is_qualified(endpoint.host_name?).then_some(*endpoint),
            None => all.first().copied(),
        }
    }

    /// Adds an alias with its addresses, because neither dnsmasq nor the C library asks for them.
    fn add_alias(&self, response: &mut Response<'_>, endpoint: Endpoint<'a>, rng: &mut Rng) {
        let target = self.zone.target(endpoint, self.directory);
        if response.add_answer(&RData::CNAME(CNAME(target.clone()))) {
            let addresses: Vec<IpAddr> = self.resolve(endpoint).collect();
            add_addresses(response, Some(&target), shuffled(&addresses, rng).copied());
        }
    }

    /// Adds distinct SRV records until the response is full, and then the addresses of their
    /// targets if there is room.
    fn add_locations(
        &self,
        response: &mut Response<'_>,
        endpoints: impl Iterator<Item = Endpoint<'a>>,
    ) {
        let mut seen = HashSet::new();
        let mut glue = Vec::new();
        for endpoint in endpoints {
            let target = self.zone.target(endpoint, self.directory);
            if !seen.insert((target.clone(), endpoint.port)) {
                continue;
            }
            if !response.add_answer(&RData::SRV(SRV::new(
                1,
                endpoint.weight,
                endpoint.port,
                target.clone(),
            ))) {
                return;
            }
            glue.push((target, endpoint));
        }
        let mut seen = HashSet::new();
        for (target, endpoint) in glue.iter().filter(|(target, _)| seen.insert(target)) {
            let mut addresses = self.targets.addresses(*endpoint);
            if !addresses.all(|address| response.add_additional(target, &address.into())) {
                break;
            }
        }
    }
}

fn is_wanted(address: IpAddr, wanted: RecordType) -> bool {
    matches!(
        (wanted, address),
        (RecordType::ANY, _) | (RecordType::A, IpAddr::V4(_)) | (RecordType::AAAA, IpAddr::V6(_))
    )
}

/// Adds distinct address records until the response is full.
fn add_addresses(
    response: &mut Response<'_>,
    target: Option<&Name>,
    addresses: impl Iterator<Item = IpAddr>,
) {
    let mut seen = HashSet::new();
    for address in addresses {
        if seen.insert(address) && !response.add_answer_for(target, &address.into()) {
            break;
        }
    }
}

/// Yields the items in uniformly random order. Only those that the caller takes are drawn.
fn shuffled<'a, T>(items: &'a [T], rng: &mut Rng) -> impl Iterator<Item = &'a T> {
    let mut remaining: Vec<u32> = (0..items.len() as u32).collect();
    (1..=items.len() as u32)
        .rev()
        .map(move |left| &items[remaining.swap_remove(rng.below(left) as usize) as usize])
}

#[cfg(test)]
mod tests;
