//! The client against a scripted node: which failures stop it, and how many requests it sends.

use super::{keyring, vector};
use bruit_observe::serf::{Client, ClientSession, Codec};
use bruit_observe::{PollError, Session, Source};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// What the node does with a connection.
enum Step {
    /// Reads the request, sends these bytes and closes.
    Reply(Vec<u8>),
    /// Reads the request, sends these bytes and waits for the client to close.
    Hold(&'static [u8]),
    /// Closes with the request unread, as the kernel does for a process that was killed.
    Reset,
}

/// The requests that a node has read.
type Requests = Arc<Mutex<Vec<Vec<u8>>>>;

fn reply(name: &str) -> Step {
    Step::Reply(vector(name))
}

/// Keeps the paused clock from advancing, so that the client's timeouts cannot expire on a slow
/// machine. Tokio does not advance it while a blocking task runs. That task ends with the test, or
/// after two minutes if the test hangs.
fn hold_clock() {
    let (running, ended) = std::sync::mpsc::sync_channel::<()>(0);
    tokio::task::spawn_blocking(move || ended.recv_timeout(Duration::from_secs(120)));
    tokio::spawn(async move {
        let _running = running;
        std::future::pending::<()>().await;
    });
}

async fn start(key_sizes: &[u8], script: Vec<Step>) -> (ClientSession, Requests) {
    hold_clock();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let session =
        Client::new("", keyring(key_sizes)).unwrap().session(listener.local_addr().unwrap());
    let requests = Requests::default();
    let record = Arc::clone(&requests);
    tokio::spawn(async move {
        for step in script {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 256];
            let length = stream.peek(&mut request).await.unwrap();
            record.lock().unwrap().push(request[..length].to_vec());
            let bytes = match &step {
                Step::Reply(bytes) => &bytes[..],
                Step::Hold(bytes) => bytes,
                Step::Reset => continue,
            };
            stream.read_exact(&mut request[..length]).await.unwrap();
            stream.write_all(bytes).await.unwrap();
            if matches!(step, Step::Hold(_)) {
                let _closed = stream.read_u8().await;
            }
        }
    });
    (session, requests)
}

#[tokio::test(start_paused = true)]
async fn wrong_key_or_label_is_denied_after_one_request() {
    for (keys, step, remedy) in [
        (&[][..], reply("error-encrypted"), "pass the cluster's key"),
        (&[24, 32], reply("error-encrypted"), "another key"),
        (&[16], reply("error-plaintext"), "omit --key-file"),
        (&[], Step::Reply(Vec::new()), "--label"),
    ] {
        let (mut session, requests) = start(keys, vec![step, reply("protocol-2")]).await;
        let result = session.poll().await;
        assert!(
            matches!(&result, Err(PollError::Denied(text)) if text.contains(remedy)),
            "{result:?}"
        );
        assert_eq!(requests.lock().unwrap().len(), 1);
    }
}

/// Consul replies like this while encryption is being enabled.
#[tokio::test(start_paused = true)]
async fn plaintext_reply_to_an_encrypted_request_is_marked() {
    let (mut session, _) = start(&[32], vec![reply("protocol-2"), reply("encrypted-v1")]).await;
    assert!(session.poll().await.unwrap().is_unauthenticated);
    assert!(!session.poll().await.unwrap().is_unauthenticated);
    let (mut session, _) = start(&[], vec![reply("protocol-2")]).await;
    assert!(!session.poll().await.unwrap().is_unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn client_switches_to_the_key_that_the_node_uses() {
    let script = vec![
        reply("error-encrypted"),
        reply("encrypted-v0"),
        reply("encrypted-v1"),
        reply("encrypted-v1"),
    ];
    let (mut session, requests) = start(&[24, 32, 16], script).await;
    for _ in 0..3 {
        session.poll().await.unwrap();
    }
    let opens =
        |request: &[u8], size| Codec::new("", keyring(&[size])).unwrap().open(request).is_ok();
    let key_size = |request: &Vec<u8>| [16, 24, 32].into_iter().find(|size| opens(request, *size));
    let requests = requests.lock().unwrap();
    assert_eq!(requests.iter().map(key_size).collect::<Vec<_>>(), [24, 16, 16, 32].map(Some));
    assert_ne!(requests[1], requests[2], "each request has its own nonce");
}

#[tokio::test(start_paused = true)]
async fn node_that_stops_and_restarts_is_only_unreachable() {
    let partial = || Step::Reply(vector("protocol-2")[..100].to_vec());
    let script = vec![
        Step::Reset,
        partial(),
        reply("protocol-2"),
        Step::Reply(Vec::new()),
        Step::Reset,
        reply("protocol-2"),
    ];
    let (mut session, _) = start(&[], script).await;
    for is_running in [false, false, true, false, false, true] {
        let result = session.poll().await;
        assert!(
            if is_running {
                result.is_ok()
            } else {
                matches!(result, Err(PollError::Unreachable(_)))
            },
            "{result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_restarts_with_another_label_is_denied() {
    let (mut session, _) =
        start(&[], vec![reply("protocol-2"), Step::Reply(Vec::new()), Step::Reply(Vec::new())])
            .await;
    session.poll().await.unwrap();
    assert!(matches!(session.poll().await, Err(PollError::Unreachable(_))));
    assert!(matches!(session.poll().await, Err(PollError::Denied(_))));
}

#[tokio::test(start_paused = true)]
async fn other_service_is_recognised_without_waiting_for_it_to_close() {
    for (greeting, shown) in [
        (&b"SSH-2.0-OpenSSH_9.2\r\n"[..], "SSH-2.0"),
        (b"\r\nlogin: ", "\\r\\nlogin"),
        (b"\nWelcome", "Welcome"),
    ] {
        let (mut session, _) = start(&[], vec![Step::Hold(greeting)]).await;
        let result = session.poll().await;
        assert!(
            matches!(&result, Err(PollError::Protocol(text)) if text.contains(shown)),
            "{result:?}"
        );
    }
}
