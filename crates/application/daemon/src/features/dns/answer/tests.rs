mod host_names;
mod large;

use super::*;
use crate::features::dns::directory::Addresses;
use crate::features::dns::hosts::Host;
use crate::features::dns::zone::is_host_label;
use bruit::service::Selector;
use hickory_proto::op::{Edns, Message, Query};
use hickory_proto::rr::rdata::opt::{EdnsCode, EdnsOption};
use hickory_proto::rr::{Name, Record};
use proptest::prelude::{any, prop, proptest};
use proptest::sample::{Index, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Default)]
struct TestInstance {
    node: String,
    addresses: Addresses,
    host_name: Option<&'static str>,
    tags: Vec<String>,
    is_healthy: bool,
    reads: Cell<u32>,
}

#[derive(Default)]
struct TestDirectory {
    is_client_remote: bool,
    is_stale: bool,
    version: u64,
    services: BTreeMap<&'static str, Vec<TestInstance>>,
    /// Keyed by the name in lower case.
    nodes: BTreeMap<String, Addresses>,
    hosts: BTreeMap<&'static str, Arc<Host>>,
    lookups: RefCell<Vec<String>>,
}

impl Directory for TestDirectory {
    type Instance = TestInstance;

    fn is_stale(&self) -> bool {
        self.is_stale
    }

    fn zone(&self) -> Option<&str> {
        None
    }

    fn version(&self, _: &str) -> u64 {
        self.version
    }

    fn instances(&self, service: &str) -> &[TestInstance] {
        self.services.get(service).map_or(&[], Vec::as_slice)
    }

    fn is_client_local(&self) -> bool {
        !self.is_client_remote
    }

    fn endpoint<'a>(&self, instance: &'a TestInstance) -> Option<Endpoint<'a>> {
        instance.reads.set(instance.reads.get() + 1);
        instance.is_healthy.then_some(Endpoint {
            node: &instance.node,
            addresses: instance.addresses,
            host_name: instance.host_name,
            port: 8080,
            weight: 1,
        })
    }

    fn tags(instance: &TestInstance) -> Vec<String> {
        instance.tags.clone()
    }

    /// Selection belongs to the catalog, so only selectors without tags match here.
    fn predicate<'a>(&'a self, selector: &'a Selector) -> impl Fn(&TestInstance) -> bool {
        let is_plain = *selector == Selector::new(selector.service());
        move |_| is_plain
    }

    fn node_addresses(&self, name: &str) -> Addresses {
        self.nodes.get(&name.to_ascii_lowercase()).copied().unwrap_or_default()
    }

    fn nodes(&self) -> impl Iterator<Item = &str> {
        self.nodes.keys().map(String::as_str)
    }

    fn host(&self, name: &str) -> Option<Arc<Host>> {
        self.lookups.borrow_mut().push(name.into());
        self.hosts.get(name).cloned()
    }
}

impl TestDirectory {
    fn add(&mut self, service: &'static str, node: &str, address: IpAddr, is_healthy: bool) {
        self.insert(
            service,
            TestInstance {
                node: node.into(),
                addresses: [Some(address), None],
                is_healthy,
                ..Default::default()
            },
        );
    }

    fn insert(&mut self, service: &'static str, instance: TestInstance) {
        self.nodes.entry(instance.node.to_ascii_lowercase()).or_insert(instance.addresses);
        self.services.entry(service).or_default().push(instance);
    }

    fn small() -> TestDirectory {
        let mut directory = TestDirectory::default();
        for (service, node, address, is_healthy) in [
            ("web", "a", "10.0.0.1", true),
            ("web", "a2", "10.0.0.1", true),
            ("web", "B.Example.org", "10.0.0.2", true),
            ("web", "c", "10.0.0.3", false),
            ("web", "d", "2001:db8::4", true),
            ("down", "c", "10.0.0.3", false),
        ] {
            directory.add(service, node, address.parse().unwrap(), is_healthy);
        }
        directory
    }

    /// Returns a directory in which `web` has this many healthy instances.
    fn large(instances: u32) -> TestDirectory {
        let mut directory = TestDirectory::default();
        (0..instances)
            .for_each(|index| directory.add("web", &format!("n{index:04}"), address(index), true));
        directory
    }

    /// Returns the response and its size.
    fn send(&self, request: &Message, transport: Transport) -> (Message, usize) {
        let bytes = respond(&request.to_vec().unwrap(), transport, Some(self)).unwrap();
        (Message::from_vec(&bytes).unwrap(), bytes.len())
    }

    fn ask(&self, name: &str, wanted: RecordType) -> Message {
        self.send(&query(name, wanted, Some(1232)), Transport::Udp).0
    }
}

fn address(index: u32) -> IpAddr {
    Ipv4Addr::from_bits(0x0A00_0000 + index).into()
}

fn zone(domain: &str) -> Zone {
    Zone {
        domain: name(domain),
        ttl: 5,
        server: Ipv4Addr::LOCALHOST.into(),
        datacenter: "dc1".into(),
        prefers_zone: false,
        is_passing_only: false,
        seed: 1,
        max_addresses: None,
        selections: Arc::default(),
    }
}

fn name(text: &str) -> Name {
    Name::from_labels(text.trim_end_matches('.').split('.').map(str::as_bytes)).unwrap()
}

fn query(text: &str, wanted: RecordType, edns_size: Option<u16>) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name(text), wanted));
    message.edns = edns_size.map(|size| Edns::new().set_max_payload(size).clone());
    message
}

fn respond(
    request: &[u8],
    transport: Transport,
    directory: Option<&TestDirectory>,
) -> Result<Vec<u8>, Ignored> {
    let mut buffer = vec![0xFF; 3];
    answer(request, transport, &zone("bruit"), directory, &mut Rng::seeded(1), &mut buffer)
        .map(|_| buffer)
}

fn code(request: &[u8]) -> u16 {
    let response = respond(request, Transport::Udp, Some(&TestDirectory::small())).unwrap();
    Message::from_vec(&response).unwrap().response_code.into()
}

fn data(records: &[Record]) -> Vec<String> {
    let mut all: Vec<String> = records.iter().map(|record| record.data.to_string()).collect();
    all.sort();
    all
}

fn extended_error(response: &Message) -> Option<u8> {
    match response.edns.as_ref()?.option(EdnsCode::from(15))? {
        EdnsOption::Unknown(_, code) => code.last().copied(),
        _ => None,
    }
}

#[test]
fn service_resolves_to_the_distinct_addresses_of_healthy_instances() {
    let directory = TestDirectory::small();
    for name in ["web.service.bruit", "_web._tcp.service.bruit"] {
        let response = directory.ask(name, RecordType::A);
        assert_eq!(data(&response.answers), ["10.0.0.1", "10.0.0.2"]);
        assert!(
            response.authoritative && response.recursion_desired && !response.recursion_available
        );
        assert_eq!((response.id, response.answers[0].ttl, extended_error(&response)), (7, 5, None));
        assert_eq!(data(&directory.ask(name, RecordType::AAAA).answers), ["2001:db8::4"]);
        assert_eq!(directory.ask(name, RecordType::ANY).answers.len(), 3);
        let response = directory.ask(name, RecordType::SRV);
        let targets =
            ["a", "a2", "b.example.org", "d"].map(|node| format!("1 1 8080 {node}.node.bruit."));
        assert_eq!(data(&response.answers), targets);
        assert_eq!(
            data(&response.additionals),
            ["10.0.0.1", "10.0.0.1", "10.0.0.2", "2001:db8::4"]
        );
    }
}

#[test]
fn an_instance_has_addresses_of_both_families() {
    let mut directory = TestDirectory::default();
    for (service, node) in [("web", "a"), ("db", "not a host")] {
        let addresses = [Some(address(1)), "2001:db8::1".parse().ok()];
        directory.insert(
            service,
            TestInstance { node: node.into(), addresses, is_healthy: true, ..Default::default() },
        );
        let response = directory.ask(&format!("{service}.service.bruit"), RecordType::SRV);
        assert_eq!(
            (response.answers.len(), data(&response.additionals)),
            (1, vec!["10.0.0.1".into(), "2001:db8::1".into()])
        );
        for name in [format!("{service}.service.bruit"), response.additionals[0].name.to_ascii()] {
            assert_eq!(data(&directory.ask(&name, RecordType::A).answers), ["10.0.0.1"]);
            assert_eq!(data(&directory.ask(&name, RecordType::AAAA).answers), ["2001:db8::1"]);
        }
    }
}

#[test]
fn a_truncated_srv_answer_keeps_the_same_instances() {
    let directory = TestDirectory::large(100);
    let request = query("web.service.bruit", RecordType::SRV, Some(1232)).to_vec().unwrap();
    let selection = |agent, query| {
        let mut buffer = Vec::new();
        let zone = Zone { seed: agent, ..zone("bruit") };
        answer(
            &request,
            Transport::Udp,
            &zone,
            Some(&directory),
            &mut Rng::seeded(query),
            &mut buffer,
        )
        .unwrap();
        data(&Message::from_vec(&buffer).unwrap().answers)
    };
    assert_eq!(selection(1, 1), selection(1, 2));
    assert_ne!(selection(1, 1), selection(2, 1));
}

#[test]
fn formerr_keeps_the_opt_record() {
    let changes: [fn(&mut Message); 3] = [
        |request| request.queries.clear(),
        |request| request.queries.push(Query::new()),
        |request| request.additionals.push(Record::from(&Edns::new())),
    ];
    for change in changes {
        let mut request = query("web.service.bruit", RecordType::A, Some(1232));
        change(&mut request);
        let (response, _) = TestDirectory::small().send(&request, Transport::Udp);
        assert_eq!(
            (response.response_code, response.edns.is_some()),
            (ResponseCode::FormErr, true)
        );
    }
}

#[test]
fn case_is_ignored_and_echoed() {
    for text in ["wEb.SERVICE.bRuit.", "b.EXAMPLE.org.Node.bruiT."] {
        let response = TestDirectory::small().ask(text, RecordType::A);
        assert_eq!(
            [response.queries[0].name().to_ascii(), response.answers[0].name.to_ascii()],
            [text, text]
        );
    }
}

#[test]
fn every_srv_target_is_a_host_name_that_resolves_to_its_instance() {
    let long = "x".repeat(128);
    let nodes = [
        "web",
        "WEB",
        "a.b.c",
        "two words",
        "büro",
        "a..b",
        ".a",
        "a.",
        "-a",
        "a_b",
        "*",
        "a\\b",
        "a\0",
        &long,
    ];
    let mut directory = TestDirectory::default();
    nodes
        .iter()
        .zip(0..)
        .for_each(|(node, index)| directory.add("web", node, address(index), true));
    directory.add("web", "v6 host", "::1".parse().unwrap(), true);
    let response = directory.ask("web.service.bruit", RecordType::SRV);
    assert_eq!(
        data(&response.additionals).into_iter().collect::<BTreeSet<_>>().len(),
        nodes.len() + 1
    );
    for (record, glue) in response.answers.iter().zip(&response.additionals) {
        let RData::SRV(srv) = &record.data else { panic!("{record}") };
        assert!(
            srv.target.iter().all(|label| is_host_label(str::from_utf8(label).unwrap())),
            "{record}"
        );
        assert_eq!(srv.target, glue.name);
        assert_eq!(
            directory.ask(&srv.target.to_ascii(), glue.record_type()).answers,
            std::slice::from_ref(glue)
        );
    }
    assert_eq!(data(&directory.ask("two words.node.bruit", RecordType::A).answers), ["10.0.0.3"]);
}

#[test]
fn identical_srv_records_are_sent_once() {
    let mut directory = TestDirectory::default();
    ["a b", "c d"].iter().for_each(|node| directory.add("web", node, address(1), true));
    let response = directory.ask("web.service.bruit", RecordType::SRV);
    assert_eq!(
        (data(&response.answers), response.additionals.len()),
        (vec!["1 1 8080 0a000001.addr.bruit.".into()], 1)
    );
}

#[test]
fn longest_names_are_answered_or_truncated() {
    let (domain, node) =
        (format!("{0}.{0}d", "d.".repeat(31) + "d"), format!("{0}.{0}", "n".repeat(63)));
    let mut directory = TestDirectory::default();
    directory.add("web", &node, address(1), true);
    let ask = |text: String, wanted| {
        let (request, mut buffer) =
            (query(&text.to_uppercase(), wanted, None).to_vec().unwrap(), Vec::new());
        answer(
            &request,
            Transport::Udp,
            &zone(&domain),
            Some(&directory),
            &mut Rng::seeded(1),
            &mut buffer,
        )
        .unwrap();
        Message::from_vec(&buffer).unwrap()
    };
    assert_eq!(domain.len(), 128);
    let targets = data(&ask(format!("web.service.{domain}"), RecordType::SRV).answers);
    assert_eq!(targets, [format!("1 1 8080 0a000001.addr.{domain}.")]);
    let response = ask(format!("{}.{}.{domain}", "x".repeat(63), "x".repeat(60)), RecordType::A);
    assert_eq!((response.response_code, response.truncation), (ResponseCode::NXDomain, true));
}

#[test]
fn negative_answers_tell_missing_names_from_missing_records() {
    let directory = TestDirectory::small();
    let existing = [
        "",
        "service.",
        "_tcp.service.",
        "node.",
        "addr.",
        "down.service.",
        "org.node.",
        "example.org.node.",
        "d.node.",
    ];
    let missing = [
        "x.",
        "x.service.",
        "tag.web.service.",
        "web._tcp.service.",
        "x.node.",
        "ample.org.node.",
        "+a000001.addr.",
    ];
    let cases = existing.map(|name| (name, ResponseCode::NoError)).into_iter();
    for (name, code) in cases.chain(missing.map(|name| (name, ResponseCode::NXDomain))) {
        let response = directory.ask(&format!("{name}bruit"), RecordType::A);
        assert_eq!(
            (response.response_code, response.answers.len(), response.authoritative),
            (code, 0, true),
            "{name}"
        );
        assert_eq!(
            response.authorities[0].to_string(),
            "bruit. 5 IN SOA ns.bruit. hostmaster.bruit. 1 3600 600 86400 5"
        );
    }
    let response = directory.ask("web.service.bruit", RecordType::TXT);
    assert_eq!(
        (response.response_code, response.answers.len(), response.authorities.len()),
        (ResponseCode::NoError, 0, 1)
    );
}

#[test]
fn apex_has_soa_and_ns() {
    let directory = TestDirectory::small();
    assert_eq!(directory.ask("bruit", RecordType::SOA).answers[0].record_type(), RecordType::SOA);
    let response = directory.ask("bruit", RecordType::NS);
    assert_eq!(data(&response.answers), ["ns.bruit."]);
    assert_eq!(data(&response.additionals), ["127.0.0.1"]);
    assert_eq!(directory.ask("ns.bruit", RecordType::A).answers, response.additionals);
}

#[test]
fn unsynced_agent_fails_and_stale_answers_are_marked() {
    let request = query("web.service.bruit", RecordType::A, Some(1232)).to_vec().unwrap();
    let response = Message::from_vec(&respond(&request, Transport::Udp, None).unwrap()).unwrap();
    assert_eq!(
        (response.response_code, extended_error(&response)),
        (ResponseCode::ServFail, Some(14))
    );
    let directory = TestDirectory { is_stale: true, ..TestDirectory::small() };
    let response = directory.ask("web.service.bruit", RecordType::A);
    assert_eq!((response.answers.len(), extended_error(&response)), (2, Some(3)));
    assert_eq!(extended_error(&directory.ask("x.service.bruit", RecordType::A)), Some(19));
    assert!(
        directory
            .send(&query("web.service.bruit", RecordType::A, None), Transport::Udp)
            .0
            .edns
            .is_none()
    );
}

#[test]
fn unsupported_requests_get_their_error_codes() {
    let changed = |change: fn(&mut Message)| {
        let mut request = query("web.service.bruit", RecordType::A, Some(1232));
        change(&mut request);
        code(&request.to_vec().unwrap())
    };
    let (formerr, notimp, refused, badvers) = (1, 4, 5, 16);
    assert_eq!(changed(|request| request.queries[0].name = name("example.org")), refused);
    assert_eq!(changed(|request| request.queries[0].name = name("notbruit")), refused);
    assert_eq!(changed(|request| request.queries[0].name = Name::root()), refused);
    assert_eq!(changed(|request| request.queries[0].query_class = DNSClass::CH), refused);
    assert_eq!(changed(|request| request.queries[0].query_type = RecordType::AXFR), notimp);
    assert_eq!(changed(|request| request.metadata.op_code = OpCode::Update), notimp);
    assert_eq!(changed(|request| _ = request.edns.as_mut().unwrap().set_version(1)), badvers);
    assert_eq!(changed(|request| request.queries.clear()), formerr);
    assert_eq!(changed(|request| request.queries.push(Query::new())), formerr);
    assert_eq!(changed(|request| request.additionals.push(Record::from(&Edns::new()))), formerr);
    let request = query("web.service.bruit", RecordType::A, Some(1232)).to_vec().unwrap();
    (12..request.len()).for_each(|length| assert_eq!(code(&request[..length]), formerr));
}

#[test]
fn responses_and_short_messages_are_ignored() {
    let request = query("web.service.bruit", RecordType::A, None);
    assert_eq!(
        respond(&request.to_vec().unwrap()[..11], Transport::Udp, None),
        Err(Ignored::Short)
    );
    assert_eq!(
        respond(&request.into_response().to_vec().unwrap(), Transport::Udp, None),
        Err(Ignored::Response)
    );
}

#[test]
fn truncated_response_keeps_as_many_answers_as_fit() {
    let directory = TestDirectory { is_stale: true, ..TestDirectory::large(5_000) };
    for (wanted, record_size) in [(RecordType::A, 16), (RecordType::SRV, 36)] {
        for (transport, edns_size, limit) in [
            (Transport::Udp, None, 512),
            (Transport::Udp, Some(700), 700),
            (Transport::Udp, Some(4_096), 1_232),
            (Transport::Tcp, Some(512), 65_535),
            (Transport::Tcp, None, 65_535),
        ] {
            let (response, size) =
                directory.send(&query("web.service.bruit", wanted, edns_size), transport);
            assert!(
                size <= limit && size + record_size > limit,
                "{wanted} {transport:?}: {size} of {limit} bytes"
            );
            assert_eq!(
                (response.truncation, response.additionals.len()),
                (transport == Transport::Udp, 0)
            );
            assert_eq!(response.edns.is_some(), edns_size.is_some());
        }
    }
}

#[test]
fn glue_is_dropped_before_answers() {
    let (response, size) = TestDirectory::large(12)
        .send(&query("web.service.bruit", RecordType::SRV, None), Transport::Udp);
    assert_eq!(
        (response.answers.len(), response.additionals.len(), response.truncation),
        (12, 2, false),
        "{size} bytes"
    );
}

#[test]
fn each_healthy_instance_comes_first_equally_often() {
    let mut directory = TestDirectory::default();
    (0..10).for_each(|index| directory.add("web", &format!("n{index}"), address(index), index < 3));
    let request = query("web.service.bruit", RecordType::A, None).to_vec().unwrap();
    let (mut rng, mut buffer, mut firsts) =
        (Rng::seeded(1), Vec::new(), BTreeMap::<String, u32>::new());
    for _ in 0..900 {
        answer(&request, Transport::Udp, &zone("bruit"), Some(&directory), &mut rng, &mut buffer)
            .unwrap();
        *firsts
            .entry(Message::from_vec(&buffer).unwrap().answers[0].data.to_string())
            .or_default() += 1;
    }
    assert!(
        firsts.len() == 3 && firsts.values().all(|count| (240..360).contains(count)),
        "{firsts:?}"
    );
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(1_000))]

    #[test]
    fn mutated_request_gets_a_valid_response_or_none(
        text in select(vec![
            "_web._tcp.service.bruit", "b.example.org.node.bruit", "0a000001.addr.bruit", "bruit",
        ]),
        wanted in select(vec![RecordType::A, RecordType::SRV, RecordType::NS, RecordType::ANY]),
        edns_size in any::<Option<u16>>(),
        mutations in prop::collection::vec((0..4u8, any::<Index>(), any::<u8>()), 1..5),
    ) {
        let mut request = query(text, wanted, edns_size).to_vec().unwrap();
        for (kind, index, byte) in mutations {
            let at = index.index(request.len());
            match kind {
                0 => request[at] = byte,
                1 => request[at] ^= 1 << (byte % 8),
                2 => _ = request.splice(at..=at, [0xC0, byte % 32]),
                _ => request.truncate(at + 1),
            }
        }
        match respond(&request, Transport::Udp, Some(&TestDirectory::small())) {
            Ok(bytes) => {
                let response = Message::from_vec(&bytes).unwrap();
                assert_eq!(bytes[..2], request[..2]);
                assert_eq!(response.message_type, MessageType::Response);
                assert!(bytes.len() <= if response.edns.is_some() { 1_232 } else { 512 });
                assert_eq!(respond(&bytes, Transport::Udp, None), Err(Ignored::Response));
            }
            Err(_) => assert!(request.len() < 12 || request[2] & 0x80 != 0),
        }
    }
}
