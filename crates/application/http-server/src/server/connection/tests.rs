use super::*;
use crate::connection_limit::ConnectionLimit;
use crate::router::guarded;
use crate::throttle::Throttle;
use axum::Router;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::Instant;

const PROXY: Purpose = Purpose::Proxy { write_timeout: WRITE_TIMEOUT };
const POST: &[u8] = b"POST / HTTP/1.1\r\nHost: a\r\n\r\n";
/// The head of a request whose body never ends.
const UPLOAD: &[u8] = b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 999999999999\r\n\r\n";

/// Serves a new connection. Returns the client's end, and the sender of the shutdown signal.
async fn connect_to(
    purpose: Purpose,
    limit: &Arc<ConnectionLimit>,
    router: Router,
) -> (DuplexStream, watch::Sender<bool>) {
    let (client, stream) = tokio::io::duplex(BUFFER_SIZE);
    let permit = limit.acquire().await;
    let caller = Caller::Process { user: 0, pid: None, trusted: true };
    let app = App { handler: router.into(), budget: None, header_case: HeaderCase::Lower };
    let (stop, shutdown) = watch::channel(false);
    let running = stop.clone();
    Throttle::new().spawn(|place| async move {
        handle_connection(Box::new(stream), caller, permit, place, app, shutdown, purpose).await;
        drop(running);
    });
    (client, stop)
}

async fn connect(limit: &Arc<ConnectionLimit>, router: Router) -> DuplexStream {
    connect_to(Purpose::Api, limit, router).await.0
}

/// Sends a request, and returns its response, which has no body.
async fn exchange(client: &mut DuplexStream, request: &[u8]) -> String {
    client.write_all(request).await.unwrap();
    let mut response = String::new();
    while !response.ends_with("\r\n\r\n") {
        response.push(client.read_u8().await.unwrap().into());
    }
    response
}

#[tokio::test(start_paused = true)]
async fn a_request_can_be_evicted_only_until_its_body_has_arrived() {
    let router = Router::new().fallback(async |_: Bytes| std::future::pending::<()>().await);
    for (rest, is_evicted) in [("", true), ("b", false)] {
        let limit = ConnectionLimit::new(1);
        let mut client = connect(&limit, router.clone()).await;
        for part in ["PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na", rest] {
            client.write_all(part.as_bytes()).await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(timeout(Duration::from_secs(5), limit.acquire()).await.is_ok(), is_evicted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_times_out_only_when_its_body_stops_arriving() {
    let router = guarded(Router::new().route("/", axum::routing::put(async |_: Bytes| ())));
    for (pause, status) in [(50, "200"), (70, "504")] {
        let mut client = connect(&ConnectionLimit::new(1), router.clone()).await;
        for part in ["PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n", "a", "b", "c"] {
            _ = client.write_all(part.as_bytes()).await;
            sleep(Duration::from_secs(pause)).await;
        }
        let mut response = [0; 12];
        client.read_exact(&mut response).await.unwrap();
        assert_eq!(&response[9..], status.as_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_outlives_the_limits_of_clients_and_is_then_closed() {
    let mut client = connect(&ConnectionLimit::new(1), Router::new()).await;
    let mut response = [0; 1024];
    for pause in [0, 10, 30, 60, 90, 120] {
        sleep(Duration::from_secs(pause)).await;
        client.write_all(b"PUT / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        assert!(client.read(&mut response).await.unwrap() > 0, "closed within {pause} s");
    }
    let closed = timeout(Duration::from_secs(130), client.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_client_can_finish_its_request_and_then_read_the_refusal() {
    for (head, status) in [(UPLOAD, "404"), (b"GET / HTTP/1.1\r\nCookie: ", "431")] {
        let mut client = connect(&ConnectionLimit::new(1), Router::new()).await;
        let response = exchange(&mut client, &[head, &vec![b'x'; 1 << 20]].concat()).await;
        assert_eq!(&response[9..12], status);
    }
}

#[tokio::test(start_paused = true)]
async fn discarding_ends_whether_the_client_is_silent_or_keeps_sending() {
    for (pause, limit) in [(1, 31), (6, 6)] {
        let mut client = connect(&ConnectionLimit::new(1), Router::new()).await;
        let start = Instant::now();
        exchange(&mut client, UPLOAD).await;
        while client.write_all(b"x").await.is_ok() {
            assert!(start.elapsed().as_secs() < limit);
            sleep(Duration::from_secs(pause)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_neither_keeps_its_permit_nor_delays_a_shutdown() {
    for request in [POST, UPLOAD] {
        let limit = ConnectionLimit::new(1);
        let start = Instant::now();
        let mut evicted = connect(&limit, Router::new()).await;
        exchange(&mut evicted, request).await;
        let (mut client, stop) = connect_to(Purpose::Api, &limit, Router::new()).await;
        exchange(&mut client, request).await;
        stop.send_replace(true);
        stop.closed().await;
        assert!(start.elapsed() < SHUTDOWN_GRACE_PERIOD / 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_proxy_that_stops_answers_one_more_request_and_announces_the_close() {
    let (mut client, stop) = connect_to(PROXY, &ConnectionLimit::new(1), Router::new()).await;
    assert!(!exchange(&mut client, POST).await.contains("connection: close"));
    stop.send_replace(true);
    sleep(SHUTDOWN_GRACE_PERIOD / 2).await;
    assert!(exchange(&mut client, POST).await.contains("connection: close"));
    assert!(timeout(Duration::from_millis(1), client.read_u8()).await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_proxy_that_stops_closes_an_idle_connection() {
    let (mut client, stop) = connect_to(PROXY, &ConnectionLimit::new(1), Router::new()).await;
    exchange(&mut client, POST).await;
    stop.send_replace(true);
    timeout(2 * SHUTDOWN_GRACE_PERIOD, stop.closed()).await.unwrap();
}
