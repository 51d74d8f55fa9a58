//! A server for checks to connect to.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};

pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

/// Sends a fixed response to each request, and keeps the connection open until the client closes
/// it. It serves one connection at a time, so a client that leaves one open is never answered
/// again.
pub(super) struct Server {
    pub(super) at: SocketAddr,
    state: Arc<Mutex<State>>,
}

struct State {
    response: String,
    /// The lines of each request's head.
    requests: Vec<Vec<String>>,
}

impl Server {
    pub(super) fn start() -> Server {
        Server::wrapping(|stream| stream)
    }

    /// Starts a server that speaks through `wrap`, such as a TLS session.
    pub(super) fn wrapping<S: Read + Write>(
        wrap: impl Fn(TcpStream) -> S + Send + 'static,
    ) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let at = listener.local_addr().expect("an address");
        let state = Arc::new(Mutex::new(State { response: OK.into(), requests: Vec::new() }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| weak.strong_count() > 0) {
                serve(wrap(stream), &weak);
            }
        });
        Server { at, state }
    }

    pub(super) fn respond_with(&self, response: &str) {
        self.state.lock().unwrap().response = response.into();
    }

    /// Returns the first line of each request.
    pub(super) fn requests(&self) -> Vec<String> {
        self.heads().into_iter().map(|head| head[0].clone()).collect()
    }

    pub(super) fn heads(&self) -> Vec<Vec<String>> {
        self.state.lock().unwrap().requests.clone()
    }
}

fn serve(stream: impl Read + Write, state: &Weak<Mutex<State>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let head: Vec<String> =
        (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let response = {
        let state = state.upgrade()?;
        let mut state = state.lock().unwrap();
        state.requests.push(Some(head).filter(|head| !head.is_empty())?);
        state.response.clone()
    };
    stream.get_mut().write_all(response.as_bytes()).ok()?;
    stream.read_to_end(&mut Vec::new()).ok().map(drop)
}

impl Drop for Server {
    fn drop(&mut self) {
        // A connection wakes the thread, which then ends.
        self.state = Arc::new(Mutex::new(State { response: String::new(), requests: Vec::new() }));
        _ = TcpStream::connect(self.at);
    }
}
