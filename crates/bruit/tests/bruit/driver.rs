//! The driver, running a minimal test protocol.

use crate::common::{Event, Probe, ping, probe, wait};
use crate::ports;
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::{Driver, Encrypt, Partition, StartError};
use bruit_proto::{CloseReason, Duration};
use tokio::net::TcpStream;

#[tokio::test]
async fn datagrams_make_a_round_trip() {
    let (a, b) = (probe("127.0.0.1:0").await, probe("127.0.0.1:0").await);
    ping(&a, b.local_addr()).await;
    assert_eq!((a.traffic().packets_out, b.traffic().packets_in), (1, 1));
}

#[tokio::test]
async fn one_socket_serves_ipv4_and_ipv6() {
    // A machine without a network has no address that the node could detect.
    let driver = Driver::bind("[::]:0").advertise("[::1]:0".parse().unwrap()).encrypt(Encrypt::Off);
    let both = driver.run(|_| Probe::default()).await.unwrap();
    let port = both.local_addr().port();
    ping(&probe("127.0.0.1:0").await, ([127, 0, 0, 1], port).into()).await;
    ping(&probe("[::1]:0").await, format!("[::1]:{port}").parse().unwrap()).await;
    let v4 = probe("127.0.0.1:0").await;
    ping(&both, v4.local_addr()).await;
}

#[tokio::test]
async fn stream_transfers_a_megabyte_with_flow_control() {
    let (a, b) = (probe("127.0.0.1:0").await, probe("127.0.0.1:0").await);
    let mut events = b.events();
    let contact = a.contact(b.local_addr()).await.unwrap();
    a.command(move |p, cx| p.send_blob(cx, contact, 1 << 20, TIMEOUT)).await.unwrap();
    wait(&mut events, |e| (*e == Event::Received(1 << 20)).then_some(())).await;
    assert!(a.traffic().stream_bytes_out >= 1 << 20);
    assert!(b.traffic().stream_bytes_in >= 1 << 20);
}

#[tokio::test]
async fn connection_to_a_closed_port_is_refused() {
    let a = probe("127.0.0.1:0").await;
    let closed_port: std::net::SocketAddr = ports::address().parse().unwrap();
    let mut events = a.events();
    let contact = a.contact(closed_port).await.unwrap();
    a.command(move |p, cx| p.send_blob(cx, contact, 1, Duration::from_secs(60))).await.unwrap();
    assert_eq!(wait(&mut events, closed).await, CloseReason::Refused);
}

#[test]
fn partition_drops_packets_and_times_out_connections() {
    in_simulation(async || {
        let (a, b) = (probe("127.0.0.1:0").await, probe("127.0.0.1:0").await);
        a.faults().partition(Partition::These(vec![b.local_addr()])).await.unwrap();
        let mut events = a.events();
        let contact = a.contact(b.local_addr()).await.unwrap();
        a.command(move |p, cx| p.ping(cx, contact, 9)).await.unwrap();
        a.command(move |p, cx| p.send_blob(cx, contact, 1, Duration::from_millis(100)))
            .await
            .unwrap();
        assert_eq!(wait(&mut events, closed).await, CloseReason::Late);
        assert_eq!((a.traffic().packets_faulted, b.traffic().packets_in), (1, 0));
        a.faults().partition(Partition::Nobody).await.unwrap();
        ping(&a, b.local_addr()).await;
    });
}

#[tokio::test]
async fn new_partition_resets_open_connections() {
    let (a, b) = (probe("127.0.0.1:0").await, probe("127.0.0.1:0").await);
    let (mut ours, mut theirs) = (a.events(), b.events());
    let contact = a.contact(b.local_addr()).await.unwrap();
    a.command(move |p, cx| p.send_blob(cx, contact, 10, Duration::from_secs(60))).await.unwrap();
    wait(&mut theirs, |e| (*e == Event::Received(10)).then_some(())).await;
    a.faults().partition(Partition::Everyone).await.unwrap();
    assert_eq!(wait(&mut ours, closed).await, CloseReason::Reset);
}

#[test]
fn paused_node_is_notified_of_the_pause_on_resume() {
    in_simulation(async || {
        let (a, b) = (probe("127.0.0.1:0").await, probe("127.0.0.1:0").await);
        let mut theirs = b.events();
        let paused = b.faults().pause().await.unwrap();
        let contact = a.contact(b.local_addr()).await.unwrap();
        a.command(move |p, cx| p.ping(cx, contact, 5)).await.unwrap();
        assert!(
            tokio::time::timeout(Duration::from_millis(900), theirs.next()).await.is_err(),
            "a paused node emits no events"
        );
        drop(paused);
        let lost = wait(&mut theirs, |e| match e {
            Event::Paused(lost) => Some(*lost),
            Event::Pinged(_) => panic!("a packet was handled before the pause was reported"),
            _ => None,
        });
        let lost = lost.await;
        assert!(lost >= Duration::from_millis(700), "{lost:?}");
        wait(&mut theirs, |e| (*e == Event::Pinged(5)).then_some(())).await;
    });
}

#[test]
fn timers_without_a_delay_run_at_once_and_do_not_stop_the_clock() {
    in_simulation(async || {
        let a = probe("127.0.0.1:0").await;
        let start = tokio::time::Instant::now();
        let before = a.now();
        a.command(|p, cx| p.count_down(cx, 10)).await.unwrap();
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(a.inspect(|p| p.countdown).await, Ok(0));
        assert_eq!(
            (start.elapsed(), a.now().since(before)),
            (Duration::ZERO, Duration::from_micros(10))
        );

        a.command(|p, cx| p.count_down(cx, u64::MAX)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(a.now().since(before) < Duration::from_millis(7));
    });
}

#[test]
fn a_stopped_node_frees_its_port() {
    in_simulation(async || {
        let a = probe("127.0.0.1:0").await;
        let at = a.local_addr().to_string();
        assert!(matches!(
            Driver::bind(&at).run(|_| Probe::default()).await,
            Err(StartError::InUse { .. })
        ));
        a.stop().await;
        assert!(!a.is_running());
        assert!(a.inspect(|_| ()).await.is_err());
        drop(probe(&at).await);
    });
}

#[tokio::test]
async fn a_stopped_node_closes_its_real_sockets() {
    let at = ports::address();
    let a = probe(&at).await;
    let bind = async || Driver::bind(&at).run(|_| Probe::default()).await;
    assert!(matches!(bind().await, Err(StartError::InUse { .. })));
    a.stop().await;
    // A child process that another test is spawning holds copies of all sockets until it executes.
    until(async || bind().await.is_ok()).await;
}

#[tokio::test]
async fn a_port_that_only_tcp_holds_is_in_use_too() {
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = taken.local_addr().unwrap();
    let error = Driver::bind(at.to_string()).run(|_| Probe::default()).await.unwrap_err();
    assert!(error.to_string().starts_with(&format!("{at} is in use")), "{error}");
    assert!(error.to_string().contains("bind another port"), "{error}");
}

#[tokio::test]
async fn bind_errors_include_a_remedy() {
    let error = |at: &'static str| async move {
        Driver::bind(at).run(|_| Probe::default()).await.unwrap_err().to_string()
    };
    assert!(error("nonsense").await.contains("expected host:port"));
    assert!(error("192.0.2.7:0").await.contains("not an address of this machine"));
    let long = Driver::bind("127.0.0.1:0")
        .tag("k", "v".repeat(600))
        .run(|_| Probe::default())
        .await
        .unwrap_err();
    assert!(long.to_string().contains("shorten them to at most 512"), "{long}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packet_flood_does_not_starve_commands_or_streams() {
    let node = probe("127.0.0.1:0").await;
    let (flood, at) = (std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), node.local_addr());
    let over = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let done = over.clone();
    let flooding = std::thread::spawn(move || {
        while !done.load(std::sync::atomic::Ordering::Relaxed) {
            let _ = flood.send_to(&[7; 100], at);
        }
    });
    let other = probe("127.0.0.1:0").await;
    let mut events = node.events();
    for _ in 0..100 {
        node.inspect(|_| ()).await.unwrap();
    }
    let contact = other.contact(at).await.unwrap();
    other.command(move |p, cx| p.send_blob(cx, contact, 50_000, TIMEOUT)).await.unwrap();
    wait(&mut events, |e| (*e == Event::Received(50_000)).then_some(())).await;
    until(async || node.traffic().packets_in > 1_000).await;
    over.store(true, std::sync::atomic::Ordering::Relaxed);
    flooding.join().unwrap();
}

#[tokio::test]
async fn idle_and_garbage_connections_are_harmless() {
    let node = probe("127.0.0.1:0").await;
    let mut kept = Vec::new();
    for i in 0..600 {
        let socket = TcpStream::connect(node.local_addr()).await.unwrap();
        let _ = socket.try_write(&[i as u8; 100]);
        kept.push(socket);
    }
    ping(&probe("127.0.0.1:0").await, node.local_addr()).await;
}

fn closed(event: &Event) -> Option<CloseReason> {
    if let Event::Closed(why) = event { Some(*why) } else { None }
}
