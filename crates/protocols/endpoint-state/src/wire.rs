use crate::{
    Ack, Ack2, Delta, Digest, Endpoint, HeartBeat, Key, Message, RangeChecksums, Status, Syn, Value,
};
use bruit_data_structures::Hlc;
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

const CHECKSUM: u8 = 56;
const RANGE_CHECKSUMS: u8 = 57;
const SYN: u8 = 58;
const ACK: u8 = 59;
const ACK2: u8 = 60;
const PUSH: u8 = 61;
const ECHO: u8 = 62;
const ECHO_REPLY: u8 = 63;

/// The flag of an ACK or ACK2 that has left out some state.
const MORE: u8 = 1;
/// The flag that makes an ACK a signal, the report of a missing link, or a batch.
const TREE: u8 = 2;
/// Flags of a delta: its status in the low two bits.
const AGED: u8 = 4;
const VALUES: u8 = 8;

/// The checksum of a range of one node that makes it a request for its digest. It differs from the
/// checksum of an empty range, and from that of any digest except one in 2^32.
const DIGEST_REQUEST_CHECKSUM: u32 = 1;

/// The maximum number of digests or deltas in a message. A packet of 1,200 bytes holds 120 of the
/// smallest.
pub(crate) const MAX_LIST: u64 = 512;
/// The mask for the six bytes of a checksum that are transmitted.
pub(crate) const SUM_MASK: u64 = (1 << 48) - 1;

/// ```text
/// 56 checksum         6
/// 57 range checksums  first 8 | count varint (at most 8) | last 8, checksum 4 each
///    digest request   the same, with one range of one node, and the checksum 1
/// 58 syn              first 8 | last 8 | base varint | digests
///    renewal request  the same, with a range of one node, and its digest at the highest version
/// 59 ack              flags 1 (0, or 1 for more) | base varint | digests wanted | deltas
///    signal           the same, with the flags 2 and empty lists
///    not linked       the same, with the flags 3 and empty lists
///    batch            the same, with the flags 2 and only deltas
/// 60 ack2             flags 1 (1 more) | base varint | deltas
///    push of a piece  the same, with the flags 0, and only the piece's end and then the piece
/// 61 push             delta, with a base of zero
/// 62 echo             generation varint
/// 63 echo reply       generation varint
///    digests count varint, then node 8 | generation - base varint | version varint each;
///            in a syn by ascending node
///    deltas  count varint, then delta each; a piece is followed by its end, which also counts
///    end     a delta of the same generation without values, age or heartbeat, whose `above` is
///            the end. To 0.8.0 it is a gap, so that release requests the rest
///    delta   node 8 | flags 1 (0-2 status, 4 age, 8 values) | generation - base varint
///            | above varint | heartbeat varint
///            | [age varint, s] | [count varint, then value each by ascending version]
///    value   namespace | name | version varint | [stamp 8, if it has a namespace] | value
///    namespace, name, value: length varint, then bytes (at most 64, 64, 800)
/// ```
/// `base` is the lowest generation in the message. Offsets from it are shorter than the generations
/// themselves.
impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Checksum { sum } => {
                out.push(CHECKSUM);
                out.extend_from_slice(&sum.to_be_bytes()[2..]);
            }
            Message::RangeChecksums(sums) => put_ranges(out, sums.first, &sums.parts),
            Message::DigestRequest { node } => {
                put_ranges(out, *node, &[(*node, DIGEST_REQUEST_CHECKSUM)]);
            }
            Message::Syn(syn) => put_syn(out, syn),
            Message::RenewalRequest { node, generation } => {
                put_syn(out, &Syn::ahead_of(*node, *generation));
            }
            Message::Ack(ack) => {
                put_ack(out, if ack.more { MORE } else { 0 }, &ack.wants, &ack.deltas);
            }
            Message::Signal => put_ack(out, TREE, &[], &[]),
            Message::NotLinked => put_ack(out, TREE | MORE, &[], &[]),
            Message::Batch { deltas } => put_ack(out, TREE, &[], deltas),
            Message::Ack2(ack2) => {
                out.push(ACK2);
                out.push(if ack2.more { MORE } else { 0 });
                let base = base(&[], &ack2.deltas);
                put_varint(out, base);
                put_deltas(out, base, &ack2.deltas);
            }
            Message::Push(delta) if delta.end > 0 => {
                out.extend([ACK2, 0]);
                put_varint(out, delta.generation);
                put_varint(out, 2);
                put_delta(out, delta.generation, &end_of(delta));
                put_delta(out, delta.generation, delta);
            }
            Message::Push(delta) => {
                out.push(PUSH);
                put_delta(out, 0, delta);
            }
            Message::Echo { generation } => {
                out.push(ECHO);
                put_varint(out, *generation);
            }
            Message::EchoReply { generation } => {
                out.push(ECHO_REPLY);
                put_varint(out, *generation);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        Ok(match input.u8()? {
            CHECKSUM => {
                let [a, b, c, d, e, f] = input.array()?;
                Message::Checksum { sum: u64::from_be_bytes([0, 0, a, b, c, d, e, f]) }
            }
            RANGE_CHECKSUMS => range_checksums(input)?,
            SYN => syn(input)?,
            ACK => ack(input)?,
            ACK2 => ack2(input)?,
            PUSH => Message::Push(delta(input, 0)?),
            ECHO => Message::Echo { generation: generation(input, 0)? },
            ECHO_REPLY => Message::EchoReply { generation: generation(input, 0)? },
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        let digests = |base: u64, list: &[Digest]| {
            varint_size(list.len() as u64)
                + list.iter().map(|d| digest_size(d, base)).sum::<usize>()
        };
        let deltas = |base: u64, list: &[Delta]| {
            varint_size(entries(list)) + list.iter().map(|d| delta_size(d, base)).sum::<usize>()
        };
        let ranges = |count: usize| 8 + varint_size(count as u64) + 12 * count;
        let syn = |syn: &Syn| {
            let base = base(&syn.digests, &[]);
            16 + varint_size(base) + digests(base, &syn.digests)
        };
        let ack = |wants: &[Digest], list: &[Delta]| {
            let base = base(wants, list);
            1 + varint_size(base) + digests(base, wants) + deltas(base, list)
        };
        1 + match self {
            Message::Checksum { .. } => 6,
            Message::RangeChecksums(sums) => ranges(sums.parts.len()),
            Message::DigestRequest { .. } => ranges(1),
            Message::Syn(message) => syn(message),
            Message::RenewalRequest { node, generation } => syn(&Syn::ahead_of(*node, *generation)),
            Message::Ack(Ack { wants, deltas, .. }) => ack(wants, deltas),
            Message::Signal | Message::NotLinked => ack(&[], &[]),
            Message::Batch { deltas } => ack(&[], deltas),
            Message::Ack2(ack2) => {
                let base = base(&[], &ack2.deltas);
                1 + varint_size(base) + deltas(base, &ack2.deltas)
            }
            Message::Push(delta) if delta.end > 0 => {
                2 + varint_size(delta.generation) + delta_size(delta, delta.generation)
            }
            Message::Push(delta) => delta_size(delta, 0),
            Message::Echo { generation } | Message::EchoReply { generation } => {
                varint_size(*generation)
            }
        }
    }
}

/// Returns the encoded size of a digest in a message whose base generation is `base`.
pub(crate) fn digest_size(digest: &Digest, base: u64) -> usize {
    8 + varint_size(digest.generation - base) + varint_size(digest.version)
}

pub(crate) fn delta_size(delta: &Delta, base: u64) -> usize {
    let values: usize = delta.values.iter().map(|(key, value)| value.size(key)).sum();
    delta.header(base) + values + if delta.end > 0 { end_of(delta).header(base) } else { 0 }
}

/// Returns the length of a list of deltas on the wire.
fn entries(deltas: &[Delta]) -> u64 {
    deltas.iter().map(|delta| 1 + u64::from(delta.end > 0)).sum()
}

/// Returns the entry of a list that carries the end of `piece`.
fn end_of(piece: &Delta) -> Delta {
    Delta {
        node: piece.node,
        generation: piece.generation,
        status: Status::Running,
        above: piece.end,
        heartbeat: 0,
        end: 0,
        age: 0,
        values: Vec::new(),
    }
}

/// Sets the end of `piece` if `entry` carries it. Returns whether it does.
fn take_end(piece: &mut Delta, entry: &Delta) -> bool {
    if piece.end > 0 || piece.values.is_empty() || entry.above <= piece.digest().version {
        return false;
    }
    let is_end = *entry == Delta { above: entry.above, ..end_of(piece) };
    if is_end {
        piece.end = entry.above;
    }
    is_end
}

fn join_ends(mut entries: Vec<Delta>) -> Vec<Delta> {
    entries.dedup_by(|entry, piece| take_end(piece, entry));
    entries
}

/// The size of a SYN header: tag, range, base, count. An ACK header is smaller: tag, flags, base,
/// two counts.
pub(crate) const SYN_HEADER_SIZE: usize = 1 + 16 + 7 + 2;
/// The size of the checksum message that may precede a SYN.
const CHECKSUM_SIZE: usize = 1 + 6;

/// Splits a SYN into SYNs of adjacent ranges that each fit into `packet` bytes, together with a
/// checksum if `has_checksum` is set.
pub(crate) fn split_syn(syn: &Syn, packet: usize, has_checksum: bool) -> impl Iterator<Item = Syn> {
    let header = if has_checksum { CHECKSUM_SIZE + SYN_HEADER_SIZE } else { SYN_HEADER_SIZE };
    let base = base(&syn.digests, &[]);
    let mut remaining = Some((syn.first, &syn.digests[..]));
    std::iter::from_fn(move || {
        let (from, digests) = remaining.take()?;
        let mut size = header;
        let fitting = digests.iter().take_while(|digest| {
            size += digest_size(digest, base);
            size <= packet
        });
        let (digests, later) = digests.split_at(fitting.count());
        let mut to = syn.last;
        if !later.is_empty() {
            to = digests.last().map_or(to, |digest| digest.node);
            remaining = Some((PeerId(to.0 + 1), later));
        }
        Some(Syn { first: from, last: to, digests: digests.to_vec() })
    })
}

/// Returns the lowest generation in a message.
pub(crate) fn base(digests: &[Digest], deltas: &[Delta]) -> u64 {
    let all = digests.iter().map(|d| d.generation).chain(deltas.iter().map(|d| d.generation));
    all.min().unwrap_or(0)
}

/// Rejects any base other than the lowest generation, so that the encoding is canonical.
fn check_base(given: u64, digests: &[Digest], deltas: &[Delta]) -> Result<(), Malformed> {
    if given == base(digests, deltas) { Ok(()) } else { Err(Malformed("wrong base generation")) }
}

fn put_peer(out: &mut Vec<u8>, peer: PeerId) {
    out.extend_from_slice(&peer.0.to_be_bytes());
}

fn put_ranges(out: &mut Vec<u8>, first: PeerId, parts: &[(PeerId, u32)]) {
    out.push(RANGE_CHECKSUMS);
    put_peer(out, first);
    put_varint(out, parts.len() as u64);
    for (last, sum) in parts {
        put_peer(out, *last);
        out.extend_from_slice(&sum.to_be_bytes());
    }
}

fn put_syn(out: &mut Vec<u8>, syn: &Syn) {
    out.push(SYN);
    put_peer(out, syn.first);
    put_peer(out, syn.last);
    let base = base(&syn.digests, &[]);
    put_varint(out, base);
    put_digests(out, base, &syn.digests);
}

fn put_ack(out: &mut Vec<u8>, flags: u8, wants: &[Digest], deltas: &[Delta]) {
    out.extend([ACK, flags]);
    let base = base(wants, deltas);
    put_varint(out, base);
    put_digests(out, base, wants);
    put_deltas(out, base, deltas);
}

fn put_digests(out: &mut Vec<u8>, base: u64, digests: &[Digest]) {
    put_varint(out, digests.len() as u64);
    for digest in digests {
        put_peer(out, digest.node);
        put_varint(out, digest.generation - base);
        put_varint(out, digest.version);
    }
}

fn put_deltas(out: &mut Vec<u8>, base: u64, deltas: &[Delta]) {
    put_varint(out, entries(deltas));
    for delta in deltas {
        put_delta(out, base, delta);
        if delta.end > 0 {
            put_delta(out, base, &end_of(delta));
        }
    }
}

fn put_delta(out: &mut Vec<u8>, base: u64, delta: &Delta) {
    put_peer(out, delta.node);
    let aged = if delta.age > 0 { AGED } else { 0 };
    let values = if delta.values.is_empty() { 0 } else { VALUES };
    out.push(delta.status as u8 | aged | values);
    put_varint(out, delta.generation - base);
    put_varint(out, delta.above);
    put_varint(out, delta.heartbeat);
    if delta.age > 0 {
        put_varint(out, u64::from(delta.age));
    }
    if !delta.values.is_empty() {
        put_varint(out, delta.values.len() as u64);
    }
    for (key, value) in &delta.values {
        put_bytes(out, key.namespace.as_bytes());
        put_bytes(out, key.name.as_bytes());
        put_varint(out, value.version);
        if key.is_shared() {
            out.extend_from_slice(&value.stamp.unwrap_or_default().0.to_be_bytes());
        }
        put_bytes(out, value.value.as_bytes());
    }
}

fn peer(input: &mut Reader<'_>) -> Result<PeerId, Malformed> {
    let peer = PeerId(input.u64()?);
    if peer == PeerId::NONE || peer.is_contact() {
        Err(Malformed("invalid node id"))
    } else {
        Ok(peer)
    }
}

fn flags(input: &mut Reader<'_>, known: u8) -> Result<u8, Malformed> {
    let flags = input.u8()?;
    if flags & !known == 0 { Ok(flags) } else { Err(Malformed("unknown flag")) }
}

fn generation(input: &mut Reader<'_>, base: u64) -> Result<u64, Malformed> {
    let generation = input.varint()?.checked_add(base).filter(|g| *g <= HeartBeat::MAX_GENERATION);
    generation.ok_or(Malformed("generation out of range"))
}

fn version(input: &mut Reader<'_>) -> Result<u64, Malformed> {
    let version = input.varint()?;
    if version <= HeartBeat::MAX_VERSION {
        Ok(version)
    } else {
        Err(Malformed("version out of range"))
    }
}

fn list<T>(
    input: &mut Reader<'_>,
    one: impl Fn(&mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = input.varint()?;
    if count > MAX_LIST {
        return Err(Malformed("list too long"));
    }
    // Collect incrementally, so that an untrusted count cannot force an allocation.
    (0..count).map(|_| one(input)).collect()
}

fn range_checksums(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    let from = peer(input)?;
    let parts = list(input, |input| Ok((peer(input)?, input.u32()?)))?;
    if parts.len() > RangeChecksums::PARTS {
        return Err(Malformed("too many ranges"));
    }
    let ends = || std::iter::once(from.0).chain(parts.iter().map(|part| part.0.0));
    if parts.first().is_some_and(|part| part.0 < from) || !ends().skip(1).is_sorted_by(|a, b| a < b)
    {
        return Err(Malformed("ranges out of order"));
    }
    if parts == [(from, DIGEST_REQUEST_CHECKSUM)] {
        return Ok(Message::DigestRequest { node: from });
    }
    Ok(Message::RangeChecksums(RangeChecksums { first: from, parts }))
}

fn syn(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    let from = peer(input)?;
    let to = peer(input)?;
    let base = generation(input, 0)?;
    let digests = list(input, |input| digest(input, base))?;
    check_base(base, &digests, &[])?;
    let inside = digests.iter().all(|digest| (from..=to).contains(&digest.node));
    if from > to || !inside || !digests.is_sorted_by(|a, b| a.node < b.node) {
        return Err(Malformed("digests out of order"));
    }
    Ok(match digests[..] {
        [Digest { node, generation, version: HeartBeat::MAX_VERSION }] if from == to => {
            Message::RenewalRequest { node, generation }
        }
        _ => Message::Syn(Syn { first: from, last: to, digests }),
    })
}

fn ack(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    let flags = flags(input, MORE | TREE)?;
    let base = generation(input, 0)?;
    let wants = list(input, |input| digest(input, base))?;
    let deltas = join_ends(list(input, |input| delta(input, base))?);
    check_base(base, &wants, &deltas)?;
    let more = flags & MORE != 0;
    if flags & TREE == 0 {
        return Ok(Message::Ack(Ack { wants, deltas, more }));
    }
    match (more, &wants[..], &deltas[..]) {
        (false, [], []) => Ok(Message::Signal),
        (true, [], []) => Ok(Message::NotLinked),
        (false, [], _) => Ok(Message::Batch { deltas }),
        _ => Err(Malformed("unknown flag")),
    }
}

fn ack2(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    let more = flags(input, MORE)? != 0;
    let base = generation(input, 0)?;
    let mut entries = list(input, |input| delta(input, base))?;
    check_base(base, &[], &entries)?;
    if let (false, [end, piece]) = (more, &mut entries[..])
        && take_end(piece, end)
    {
        return Ok(Message::Push(entries.remove(1)));
    }
    Ok(Message::Ack2(Ack2 { deltas: join_ends(entries), more }))
}

fn digest(input: &mut Reader<'_>, base: u64) -> Result<Digest, Malformed> {
    let node = peer(input)?;
    let generation = generation(input, base)?;
    let version = input.varint()?;
    if version > HeartBeat::MAX_VERSION && version != HeartBeat::REMOVED {
        return Err(Malformed("version out of range"));
    }
    Ok(Digest { node, generation, version })
}

fn delta(input: &mut Reader<'_>, base: u64) -> Result<Delta, Malformed> {
    let node = peer(input)?;
    let flags = flags(input, 3 | AGED | VALUES)?;
    let status = match flags & 3 {
        0 => Status::Running,
        1 => Status::Shutdown,
        2 => Status::Removed,
        _ => return Err(Malformed("unknown status")),
    };
    let generation = generation(input, base)?;
    if generation == 0 {
        return Err(Malformed("endpoint state update without a generation"));
    }
    let above = version(input)?;
    let heartbeat = version(input)?;
    let age = if flags & AGED == 0 {
        0
    } else {
        u32::try_from(input.varint()?).map_err(|_| Malformed("age too large"))?
    };
    let values = if flags & VALUES == 0 { Vec::new() } else { list(input, value)? };
    let versions = || std::iter::once(above).chain(values.iter().map(|x| x.1.version));
    if !versions().is_sorted_by(|a, b| a < b) {
        return Err(Malformed("values out of order"));
    }
    if values.len() > Endpoint::MAX_VALUES || (status == Status::Removed && !values.is_empty()) {
        return Err(Malformed("too many values for one node"));
    }
    Ok(Delta { node, generation, status, above, heartbeat, end: 0, age, values })
}

fn value(input: &mut Reader<'_>) -> Result<(Key, Value), Malformed> {
    let namespace = input.text(Key::MAX)?.into();
    let name = input.text(Key::MAX)?.into();
    let key = Key { namespace, name };
    let version = version(input)?;
    let stamp = if key.is_shared() { Some(Hlc(input.u64()?)) } else { None };
    Ok((key, Value { value: input.text(Value::MAX)?.into(), version, stamp }))
}

#[cfg(test)]
mod tests;
