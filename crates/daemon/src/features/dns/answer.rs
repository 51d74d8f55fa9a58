//! Computes the response to a request, without I/O.

use super::directory::{Directory, Endpoint};
use super::request::Request;
use super::response::{ExtendedError, Response, Summary, Transport};
use super::zone::{Entry, Zone};
use bruit::proto::Rng;
use hickory_proto::op::{Header, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{NS, SRV};
use hickory_proto::rr::{DNSClass, RData, RecordType};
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

/// Writes the response to `message` into `buffer`. `directory` is `None` while the agent does not know the cluster's services.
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
    // A malformed request is treated as one without a question.
    let request = Request::read(&header, &mut decoder).unwrap_or_default();
    let start = |buffer, status| Response::new(buffer, (&header, &request), transport, zone.ttl, status);
    let (question, directory) = match (refusal(&header, &request, zone), &request.question, directory) {
        (Some(status), _, _) => return Ok(start(buffer, status).finish()),
        (None, None, _) => return Ok(start(buffer, (ResponseCode::FormErr, None)).finish()),
        (None, _, None) => return Ok(start(buffer, (ResponseCode::ServFail, Some(ExtendedError::NotReady))).finish()),
        (None, Some(question), Some(directory)) => (question, directory),
    };
    let entry = zone.find(question.name(), directory);
    let (code, if_stale) = match entry {
        Some(_) => (ResponseCode::NoError, ExtendedError::StaleAnswer),
        None => (ResponseCode::NXDomain, ExtendedError::StaleNxDomain),
    };
    let mut response = start(buffer, (code, directory.is_stale().then_some(if_stale)));
    if let Some(entry) = entry {
        add_records(&mut response, entry, question.query_type(), zone, directory, rng);
    }
    if !response.has_answers() {
        response.add_authority(&zone.domain, &zone.soa());
    }
    Ok(response.finish())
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
    if !matches!(question.query_class(), DNSClass::IN | DNSClass::ANY) || !zone.domain.zone_of(question.name()) {
        return Some((ResponseCode::Refused, Some(ExtendedError::NotAuthoritative)));
    }
    matches!(question.query_type(), RecordType::AXFR | RecordType::IXFR).then_some((ResponseCode::NotImp, None))
}

fn add_records<D: Directory>(
    response: &mut Response<'_>,
    entry: Entry<'_, D>,
    wanted: RecordType,
    zone: &Zone,
    directory: &D,
    rng: &mut Rng,
) {
    match (entry, wanted) {
        (Entry::Apex, RecordType::SOA | RecordType::ANY) => _ = response.add_answer(&zone.soa()),
        (Entry::Apex, RecordType::NS) => {
            response.add_answer(&RData::NS(NS(zone.name_server())));
            response.add_additional(&zone.name_server(), &zone.server.into());
        }
        (Entry::Host(address), _) if is_wanted(address, wanted) => _ = response.add_answer(&address.into()),
        (Entry::Service(instances), RecordType::SRV) => {
            add_locations(response, shuffled(instances, rng).filter_map(D::endpoint), zone, directory);
        }
        (Entry::Service(instances), RecordType::A | RecordType::AAAA | RecordType::ANY) => {
            let address = |instance: &D::Instance| Some(D::endpoint(instance)?.address).filter(|it| is_wanted(*it, wanted));
            // Most clients ask for both address families. For the one that is absent, a scan is cheaper than a shuffle.
            if instances.iter().any(|instance| address(instance).is_some()) {
                add_addresses(response, shuffled(instances, rng).filter_map(address));
            }
        }
        _ => {}
    }
}

fn is_wanted(address: IpAddr, wanted: RecordType) -> bool {
    matches!((wanted, address), (RecordType::ANY, _) | (RecordType::A, IpAddr::V4(_)) | (RecordType::AAAA, IpAddr::V6(_)))
}

/// Adds distinct address records until the response is full.
fn add_addresses(response: &mut Response<'_>, addresses: impl Iterator<Item = IpAddr>) {
    let mut seen = HashSet::new();
    for address in addresses {
        if seen.insert(address) && !response.add_answer(&address.into()) {
            break;
        }
    }
}

/// Adds distinct SRV records until the response is full, and then the addresses of their targets if there is room.
fn add_locations<'a>(
    response: &mut Response<'_>,
    endpoints: impl Iterator<Item = Endpoint<'a>>,
    zone: &Zone,
    directory: &impl Directory,
) {
    let (mut seen, mut glue) = (HashSet::new(), Vec::new());
    for endpoint in endpoints {
        let target = zone.target(endpoint, directory);
        if !seen.insert((target.clone(), endpoint.port)) {
            continue;
        }
        if !response.add_answer(&RData::SRV(SRV::new(1, 1, endpoint.port, target.clone()))) {
            return;
        }
        glue.push((target, endpoint.address));
    }
    let mut seen = HashSet::new();
    for (target, address) in &glue {
        if seen.insert(target) && !response.add_additional(target, &(*address).into()) {
            break;
        }
    }
}

/// Yields the items in uniformly random order. Only those that the caller takes are drawn.
fn shuffled<'a, T>(items: &'a [T], rng: &mut Rng) -> impl Iterator<Item = &'a T> {
    let mut remaining: Vec<u32> = (0..items.len() as u32).collect();
    (1..=items.len() as u32).rev().map(move |left| &items[remaining.swap_remove(rng.below(left) as usize) as usize])
}

#[cfg(test)]
mod tests;
