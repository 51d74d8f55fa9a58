use super::resolver::Config;
use super::*;
use crate::runtime::transport::Transport;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::A;
use hickory_resolver::proto::rr::{Name, Record};
use std::collections::BTreeSet;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::Notify;

const SERVICE: &str = "_x._udp.corp.";
/// A timeout that only turns a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The test server's response for a name.
#[derive(Clone)]
enum Entry {
    Record(RData),
    ServFail,
    /// SERVFAIL for one record type, and an empty answer for the others.
    ServFailFor(RecordType),
    /// No response. Each query is reported.
    Silent(Arc<Notify>),
}

type Zone = Vec<(String, Entry)>;

fn srv(service: &str, priority: u16, port: u16, target: &str) -> (String, Entry) {
    (
        service.into(),
        Entry::Record(RData::SRV(SRV::new(priority, 1, port, Name::from_ascii(target).unwrap()))),
    )
}

/// A host at 127.0.0.`last`.
fn host(name: &str, last: u8) -> (String, Entry) {
    (name.into(), Entry::Record(RData::A(A::new(127, 0, 0, last))))
}

fn answer(zone: &Zone, query: &Message) -> Option<Message> {
    let question = &query.queries[0];
    let mut answer = Message::response(query.metadata.id, query.metadata.op_code);
    answer.add_query(question.clone());
    answer.metadata.response_code = ResponseCode::NXDomain;
    for (_, entry) in zone.iter().filter(|(name, _)| *name == question.name().to_ascii()) {
        answer.metadata.response_code = ResponseCode::NoError;
        match entry {
            Entry::Record(data) if data.record_type() == question.query_type() => {
                answer.add_answer(Record::from_rdata(question.name().clone(), 60, data.clone()));
            }
            Entry::ServFailFor(kind) if *kind == question.query_type() => {
                answer.metadata.response_code = ResponseCode::ServFail
            }
            Entry::Record(_) | Entry::ServFailFor(_) => {}
            Entry::ServFail => answer.metadata.response_code = ResponseCode::ServFail,
            Entry::Silent(queried) => {
                queried.notify_one();
                return None;
            }
        }
    }
    Some(answer)
}

/// A name server on UDP and TCP. It answers no address query until `together` different hosts have
/// been asked for.
async fn server(zone: Zone, together: usize) -> SocketAddr {
    let sockets = crate::runtime::sockets::Sockets::bind("127.0.0.1:0").await.unwrap();
    let address = sockets.local();
    tokio::spawn(serve_udp(sockets.udp, zone.clone(), together));
    tokio::spawn(serve_tcp(sockets.tcp, zone));
    address
}

async fn serve_udp(socket: UdpSocket, zone: Zone, together: usize) {
    let (mut buffer, mut hosts, mut held) = ([0; 1500], BTreeSet::new(), Vec::new());
    while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
        let query = Message::from_vec(&buffer[..length]).unwrap();
        let Some(answer) = answer(&zone, &query) else { continue };
        let answer = if answer.to_vec().unwrap().len() > 512 { answer.truncate() } else { answer };
        held.push((answer.to_vec().unwrap(), client));
        let is_srv = query.queries[0].query_type() == RecordType::SRV;
        if !is_srv {
            hosts.insert(query.queries[0].name().clone());
        }
        if is_srv || hosts.len() >= together {
            for (bytes, client) in held.drain(..) {
                socket.send_to(&bytes, client).await.unwrap();
            }
        }
    }
}

async fn serve_tcp(listener: TcpListener, zone: Zone) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let zone = zone.clone();
        tokio::spawn(async move {
            while let Ok(length) = stream.read_u16().await {
                let mut query = vec![0; length.into()];
                stream.read_exact(&mut query).await.unwrap();
                let bytes =
                    answer(&zone, &Message::from_vec(&query).unwrap()).unwrap().to_vec().unwrap();
                stream
                    .write_all(&[&(bytes.len() as u16).to_be_bytes()[..], &bytes].concat())
                    .await
                    .unwrap();
            }
        });
    }
}

fn resolver(conf: &str, servers: &[SocketAddr]) -> Arc<Resolver> {
    let mut config = Config::parse(format!("search .\noptions timeout:30\n{conf}").as_bytes());
    config.servers = servers.iter().map(|server| (*server, None)).collect();
    Arc::new(Resolver::new(config).unwrap())
}

async fn find(conf: &str, servers: &[SocketAddr], service: &str) -> Lookup {
    lookup_with(resolver(conf, servers), service, Instant::now() + TIMEOUT).await
}

async fn find_in(zone: Zone) -> Lookup {
    find("", &[server(zone, 0).await], SERVICE).await
}

fn ports(lookup: &Lookup) -> Vec<u16> {
    lookup.addresses.iter().map(SocketAddr::port).collect()
}

/// A service with this many targets.
fn many(count: u16) -> Zone {
    let target = |i| [srv(SERVICE, 1, i, &format!("n{i}.corp.")), host(&format!("n{i}.corp."), 1)];
    (0..count).flat_map(target).collect()
}

#[tokio::test]
async fn a_service_is_searched_for_as_a_host_is() {
    let zone =
        vec![srv("_x._udp.db.eu.corp.", 1, 1, "a."), srv("_x._udp.db.", 1, 2, "a."), host("a.", 1)];
    let servers = [server(zone, 0).await];
    assert_eq!(
        ports(&find("search us.corp eu.corp\noptions ndots:5", &servers, "_x._udp.db").await),
        [1]
    );
    assert_eq!(ports(&find("search us.corp eu.corp", &servers, "_x._udp.db").await), [2]);
    assert_eq!(
        ports(&find("search us.corp eu.corp\noptions ndots:5", &servers, "_x._udp.db.").await),
        [2]
    );
    assert_eq!(
        find("domain eu.corp", &servers, "_y._udp.db").await.into_result().unwrap_err().kind(),
        ErrorKind::NotFound
    );
}

#[tokio::test]
async fn a_failure_in_one_search_domain_is_not_hidden_by_the_next() {
    let servers = [server(vec![("_x._udp.db.us.corp.".into(), Entry::ServFail)], 0).await];
    assert!(
        !find("search us.corp eu.corp\noptions ndots:5", &servers, "_x._udp.db")
            .await
            .is_complete()
    );
}

#[test]
fn unknown_settings_of_resolv_conf_are_ignored() {
    let text = "nameserver 10.0.0.10 10.0.0.11\nnameserver fe80::1%eth0\nmystery\noptions \
                strict-error timeout:2 attempts:9 rotate\n";
    let config = Config::parse(text.as_bytes());
    assert_eq!(
        config.servers,
        [
            ("10.0.0.10:53".parse().unwrap(), None),
            ("[fe80::1]:53".parse().unwrap(), Some("eth0".into()))
        ]
    );
    assert_eq!((config.timeout, config.attempts, config.rotate), (Duration::from_secs(2), 5, true));
}

#[tokio::test]
async fn the_next_server_is_asked_if_one_is_silent_or_fails() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    // It fails for the targets too, because a late answer from the working server sends their
    // queries here.
    let failing =
        server(many(8).into_iter().map(|(name, _)| (name, Entry::ServFail)).collect(), 0).await;
    let servers = [silent.local_addr().unwrap(), failing, server(many(8), 0).await];
    let found = find("options timeout:1 attempts:5", &servers, SERVICE).await;
    assert!(found.addresses.len() == 8 && found.is_complete(), "{found:?}");
    assert!(!find("options timeout:1 attempts:1", &servers[..2], SERVICE).await.is_complete());
}

#[tokio::test]
async fn targets_are_resolved_concurrently() {
    let found = find("", &[server(many(8), 8).await], SERVICE).await;
    assert!(found.addresses.len() == 8 && found.is_complete(), "{found:?}");
}

#[tokio::test]
async fn an_answer_too_large_for_udp_is_fetched_by_tcp() {
    let found = find_in(many(300)).await;
    assert!(found.addresses.len() == MAX_TARGETS && found.is_complete(), "{found:?}");
}

#[tokio::test]
async fn a_failed_target_keeps_the_others_and_makes_the_result_incomplete() {
    let found = find_in(
        [many(2), vec![srv(SERVICE, 1, 9, "bad."), ("bad.".into(), Entry::ServFail)]].concat(),
    )
    .await;
    assert!(found.addresses.len() == 2 && !found.is_complete(), "{found:?}");
}

#[tokio::test]
async fn the_deadline_keeps_the_targets_that_have_been_resolved() {
    let mut zone =
        vec![srv(SERVICE, 1, 0, "a."), host("a.", 1), srv(SERVICE, 1, 0, "b."), host("b.", 2)];
    // The silent targets use up the limit on concurrent lookups, so the last is queried only once
    // `a` and `b` are resolved.
    for i in 1..CONCURRENT_TARGETS {
        let name = format!("silent{i}.");
        zone.extend([srv(SERVICE, 2, 0, &name), (name, Entry::Silent(Arc::default()))]);
    }
    let last_queried = Arc::new(Notify::new());
    zone.extend([
        srv(SERVICE, 3, 0, "last."),
        ("last.".into(), Entry::Silent(Arc::clone(&last_queried))),
    ]);
    let resolver = resolver("options attempts:5", &[server(zone, 0).await]);
    let lookup = tokio::spawn(lookup_with(resolver, SERVICE, Instant::now() + TIMEOUT));
    tokio::time::timeout(TIMEOUT, last_queried.notified())
        .await
        .expect("the last target is queried");
    tokio::time::pause();
    tokio::time::advance(TIMEOUT).await;
    let found = tokio::time::timeout(Duration::from_secs(1), lookup)
        .await
        .expect("the deadline ends the lookup")
        .unwrap();
    assert!(found.addresses.len() == 2 && !found.is_complete(), "{found:?}");
}

#[tokio::test]
async fn a_target_that_does_not_exist_leaves_the_result_complete() {
    let found = find_in([many(1), vec![srv(SERVICE, 1, 9, "missing.")]].concat()).await;
    assert!(found.addresses.len() == 1 && found.is_complete(), "{found:?}");
    let found = find_in(vec![srv(SERVICE, 1, 9, "missing.")]).await;
    assert_eq!(found.into_result().unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test]
async fn a_service_that_is_not_offered_has_no_nodes() {
    let error = find_in(vec![srv(SERVICE, 0, 0, ".")]).await.into_result().unwrap_err();
    assert_eq!(
        (error.kind(), error.to_string().as_str()),
        (ErrorKind::NotFound, "this service has no nodes")
    );
}

#[tokio::test]
async fn a_damaged_answer_is_a_failure() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let servers = [socket.local_addr().unwrap()];
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            let bytes = answer(&many(1), &Message::from_vec(&buffer[..length]).unwrap())
                .unwrap()
                .to_vec()
                .unwrap();
            socket.send_to(&bytes[..bytes.len() - 3], client).await.unwrap();
        }
    });
    assert!(!find("options timeout:1 attempts:1", &servers, SERVICE).await.is_complete());
}

#[test]
fn each_record_comes_first_in_proportion_to_its_weight() {
    let all =
        [(0, 0), (10, 1), (30, 2)].map(|(weight, port)| SRV::new(1, weight, port, Name::root()));
    let (mut first, mut rng) = ([0; 3], Rng::named(1, PeerId::NONE, "test"));
    for _ in 0..4_000 {
        let order = by_weight(all.to_vec(), &mut rng);
        assert_eq!(order.len(), 3);
        first[usize::from(order[0].port)] += 1;
    }
    assert!(first[0] < 200 && (800..1_200).contains(&first[1]) && first[2] > 2_700, "{first:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_reachable_priority_excludes_the_later_ones() {
    // Connections to 127.0.0.2 come from 127.0.0.1, so it looks like another host.
    for (last, count) in [(2, 1), (1, 2)] {
        let listener =
            TcpListener::bind((std::net::Ipv4Addr::new(127, 0, 0, last), 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let zone = vec![
            srv(SERVICE, 20, 1, "b."),
            srv(SERVICE, 10, port, "a."),
            host("a.", last),
            host("b.", 1),
        ];
        assert_eq!(ports(&find_in(zone).await), [port, 1][..count]);
    }
}

#[tokio::test]
async fn a_host_is_missing_only_if_both_address_families_were_answered() {
    let failing = |name: &str, kind| (name.to_owned(), Entry::ServFailFor(kind));
    let zone = vec![
        failing("v4.corp.", RecordType::A),
        failing("v6.corp.", RecordType::AAAA),
        failing("empty.corp.", RecordType::TXT),
        host("present.corp.", 1),
    ];
    let resolver = resolver("search corp", &[server(zone, 0).await]);
    for missing in ["empty.corp.", "unknown.corp.", "unknown"] {
        confirm_missing_with(&resolver, missing).await.unwrap();
    }
    for unproven in ["v4.corp.", "v6.corp.", "v4", "present.corp."] {
        assert_eq!(
            confirm_missing_with(&resolver, unproven).await.unwrap_err().kind(),
            ErrorKind::Other,
            "{unproven}"
        );
    }
}
