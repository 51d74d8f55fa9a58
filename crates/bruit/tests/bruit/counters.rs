//! Counters on real nodes.
#![cfg(feature = "counters")]

use crate::network::{SECOND, start_all};
use crate::programs::example;
use bruit::counters::{Config, Error, Limit};
use bruit::testkit::for_each_seed;
use bruit::{Builder, Membership, Node, StartError};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use tokio::time::sleep;

const HOURLY: Limit = Limit::new(10, SECOND.saturating_mul(3600));

#[test]
fn admissions_reach_the_other_nodes_without_waiting_for_repair() {
    for_each_seed(0..2, async |network| {
        let [a, b, _c] = start_all(&network, Builder::enable_counters).await;
        sleep(10 * SECOND).await;
        let here = a.counter("api", HOURLY).unwrap();
        let there = b.counter("api", HOURLY).unwrap();
        // The node is idle before each call, and must be woken again.
        for used in [3, 6, 9] {
            assert_eq!(here.take("alice", 3).unwrap().used, used);
            sleep(SECOND / 10).await;
            assert_eq!(there.get("alice").unwrap().used, used);
        }
        assert!(!there.take("alice", 2).unwrap().allowed);
        assert_eq!(b.counter("other", HOURLY).unwrap().get("alice").unwrap().used, 0);

        a.leave().await.unwrap();
        assert_eq!(here.take("alice", 1), Err(Error::Stopped));
    });
}

#[tokio::test]
async fn threads_together_get_exactly_the_limit() {
    let node = Node::bind("127.0.0.1:0").enable_counters().start().await.unwrap();
    node.wait_until_ready(30 * SECOND).await.unwrap();
    let counter = node.counter("api", Limit::new(1000, 86_400 * SECOND)).unwrap();
    let take_all = || (0..1000).filter(|_| counter.take("key", 1).unwrap().allowed).count();
    let admitted: usize = std::thread::scope(|scope| {
        [(); 4].map(|()| scope.spawn(take_all)).map(|it| it.join().unwrap()).iter().sum()
    });
    // At midnight, a sliding count falls by 1.
    assert!((1000..=1001).contains(&admitted), "{admitted}");
}

#[tokio::test]
async fn invalid_settings_are_refused() {
    let builder = || Node::bind("127.0.0.1:0");
    let plain = builder().start().await.unwrap();
    assert_eq!(plain.counter("api", HOURLY).unwrap_err(), Error::Disabled);
    assert_eq!(plain.counter("api", Limit::new(0, SECOND)).unwrap_err(), Error::InvalidLimit);
    let partial = builder().enable_counters().membership(Membership::Partial).start().await;
    assert!(matches!(partial, Err(StartError::Partial(_))));
    let mut config = Config::default();
    config.max = 1000;
    assert!(matches!(builder().counters(config).start().await, Err(StartError::Counters(_))));
}

#[test]
fn example_answers_429_with_retry_after() {
    let mut command = Command::new(example("rate_limit"));
    let mut server = command.args(["127.0.0.1:0"; 2]).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let get = |_| -> std::io::Result<String> {
        let mut stream =
            std::net::TcpStream::connect(line.trim_start_matches("listening on ").trim())?;
        stream.write_all(b"GET / HTTP/1.0\r\nX-Api-Key: secret\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    };
    let responses: std::io::Result<Vec<String>> = (0..400).map(get).collect();
    server.kill().unwrap();
    server.wait().unwrap();
    let responses = responses.unwrap();
    assert!(responses[..100].iter().all(|response| response.contains("200 OK")));
    let refusal = responses.iter().find(|response| response.contains(" 429 ")).expect("a refusal");
    assert!(refusal.contains("retry-after: "), "{refusal}");
}
