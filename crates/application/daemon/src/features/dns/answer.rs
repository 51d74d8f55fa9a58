//! Computes the response to a request, without I/O.

use super::directory::{Directory, Endpoint};
use super::request::Request;
use super::response::{ExtendedError, Response, Summary, Transport};
use super::selection::{Selection, Source, Sources};
use super::targets::Targets;
use super::zone::{Entry, Zone};
use bruit::proto::Rng;
use hickory_proto::op::{Header, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use std::collections::HashSet;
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
    let mut answer =
        |zone: &Zone| answer_request(&header, &request, transport, zone, directory, rng, buffer);
    let preferred = answer(zone);
    // A preference never empties an answer, whichever filter has left nothing in the agent's zone.
    if zone.prefers_zone && preferred.code == ResponseCode::NoError && !preferred.has_data {
        return Ok(answer(&Zone { prefers_zone: false, ..zone.clone() }));
    }
    Ok(preferred)
}

fn answer_request<D: Directory>(
    header: &Header,
    request: &Request,
    transport: Transport,
    zone: &Zone,
    directory: Option<&D>,
    rng: &mut Rng,
    buffer: &mut Vec<u8>,
) -> Summary {
    let mut respond = |status, fill: &mut dyn FnMut(&mut Response<'_>)| {
        let mut response = Response::new(buffer, (header, request), transport, zone.ttl, status);
        fill(&mut response);
        response.finish()
    };
    let (question, directory) = match (refusal(header, request, zone), &request.question, directory)
    {
        (Some(status), _, _) => return respond(status, &mut |_| {}),
        (None, None, _) => return respond((ResponseCode::FormErr, None), &mut |_| {}),
        (None, _, None) => {
            return respond((ResponseCode::ServFail, Some(ExtendedError::NotReady)), &mut |_| {});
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
    match &entry {
        // HAProxy ignores the truncation flag, and would replace servers whenever it got another
        // random selection.
        Some(Entry::Service(selection))
            if summary.is_truncated
                && records.wanted == RecordType::SRV
                && !records.healthy(selection).is_empty() =>
        {
            respond(status, &mut |response| {
                records.add_locations(response, selection, records.healthy(selection).iter())
            })
        }
        _ => summary,
    }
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
            (Entry::Host(addresses), _) => add_addresses(
                response,
                None,
                addresses.iter().flatten().copied(),
                self.wanted,
                None,
            ),
            (Entry::Service(selection), RecordType::SRV) => {
                self.add_locations(response, selection, shuffled(self.healthy(selection), rng))
            }
            (
                Entry::Service(selection),
                RecordType::A | RecordType::AAAA | RecordType::ANY | RecordType::CNAME,
            ) => self.add_service(response, selection, rng),
            _ => {}
        }
    }

    /// Adds the addresses of the selected instances, or an alias for one of them.
    fn add_service(&self, response: &mut Response<'_>, selection: &Selection, rng: &mut Rng) {
        let Sources { all, host_names } = selection.sources(self.directory);
        if self.allows_alias
            && host_names.len() == all.len()
            && let Some(endpoint) = self.choose_alias(selection, rng)
        {
            return self.add_alias(response, endpoint, rng);
        }
        let sources = match self.wanted {
            RecordType::A => &all[..host_names.end],
            RecordType::AAAA => &all[host_names.start..],
            RecordType::ANY => all,
            _ => return,
        };
        let addresses = shuffled(sources, rng).flat_map(|source| {
            let own = if let Source::Address(address) = source { Some(*address) } else { None };
            let named = self.with_host_name(selection, source);
            own.into_iter().chain(named.into_iter().flat_map(|one| self.targets.addresses(one)))
        });
        add_addresses(response, None, addresses, self.wanted, self.zone.max_addresses);
    }

    fn with_host_name(&self, selection: &Selection, source: &Source) -> Option<Endpoint<'a>> {
        let Source::HostName(index) = source else { return None };
        selection.endpoint(*index, self.directory)
    }

    /// Returns the indexes of the selected healthy instances.
    fn healthy<'s>(&self, selection: &'s Selection) -> &'s [u32] {
        selection.in_stable_order(self.zone.seed, self.directory)
    }

    /// Chooses one of instances that all have host names, and prefers one that resolves. A name
    /// that has an alias can have no other record, nor a second alias.
    fn choose_alias(&self, selection: &Selection, rng: &mut Rng) -> Option<Endpoint<'a>> {
        let mut unresolved = None;
        let mut resolved = None;
        for source in shuffled(&selection.sources(self.directory).all, rng) {
            let endpoint = self.with_host_name(selection, source)?;
            let mut addresses = self.targets.addresses(endpoint).peekable();
            if addresses.peek().is_none() {
                unresolved = Some(endpoint);
                continue;
            }
            resolved = Some(endpoint);
            if addresses.any(|address| is_wanted(address, self.wanted)) {
                break;
            }
        }
        match resolved {
            // Resolvers apply no search domain to an alias.
            Some(endpoint) => self.targets.is_qualified(endpoint.host_name?).then_some(endpoint),
            None => unresolved,
        }
    }

    /// Adds an alias with its addresses, because neither dnsmasq nor the C library asks for them.
    fn add_alias(&self, response: &mut Response<'_>, endpoint: Endpoint<'a>, rng: &mut Rng) {
        let target = self.zone.target(endpoint, self.directory);
        if response.add_answer(&RData::CNAME(CNAME(target.clone()))) {
            let addresses: Vec<IpAddr> = self.targets.addresses(endpoint).collect();
            let addresses = shuffled(&addresses, rng).copied();
            add_addresses(response, Some(&target), addresses, self.wanted, self.zone.max_addresses);
        }
    }

    /// Adds distinct SRV records until the response is full, and then the addresses of their
    /// targets if there is room.
    fn add_locations<'s>(
        &self,
        response: &mut Response<'_>,
        selection: &Selection,
        indexes: impl Iterator<Item = &'s u32>,
    ) {
        let mut seen = HashSet::new();
        let mut glue = Vec::new();
        for endpoint in indexes.filter_map(|index| selection.endpoint(*index, self.directory)) {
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

/// Adds the distinct addresses of the wanted type until the response is full. With a `limit`, they
/// are a sample of at most that many, which is never truncated.
fn add_addresses(
    response: &mut Response<'_>,
    target: Option<&Name>,
    addresses: impl Iterator<Item = IpAddr>,
    wanted: RecordType,
    limit: Option<usize>,
) {
    let mut seen = HashSet::new();
    let distinct = addresses.filter(|address| is_wanted(*address, wanted) && seen.insert(*address));
    for address in distinct.take(limit.unwrap_or(usize::MAX)) {
        if !response.add_answer_for(target, &address.into()) {
            break;
        }
    }
    if limit.is_some() {
        response.accept_sample();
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
