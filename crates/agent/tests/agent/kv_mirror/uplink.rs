//! A TCP proxy in place of a site's uplink, which counts bytes and can fail.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(super) struct Uplink {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The address of the agent that gets new connections.
    target: String,
    bytes: usize,
    /// The total at which the link goes down.
    limit: Option<usize>,
    /// Both ends of every connection.
    open: Vec<TcpStream>,
    /// The connections before this index of `open` drop all data, but stay open.
    silent: usize,
    /// A connection breaks when it carries more than this many bytes in one direction.
    max_connection_bytes: Option<usize>,
}

impl State {
    fn is_down(&self) -> bool {
        self.limit.is_some_and(|limit| self.bytes >= limit)
    }

    fn close_if_down(&self) {
        if self.is_down() {
            for stream in &self.open {
                _ = stream.shutdown(Shutdown::Both);
            }
        }
    }
}

impl Uplink {
    pub(super) fn to(target: &str) -> Uplink {
        let listener = TcpListener::bind(crate::share::address()).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let uplink = Uplink { url, state: Arc::default() };
        let shared = uplink.clone();
        uplink.redirect(target);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                shared.accept(&client);
            }
        });
        uplink
    }

    fn accept(&self, client: &TcpStream) {
        let mut state = self.state.lock().unwrap();
        let (Ok(server), false) = (TcpStream::connect(&state.target), state.is_down()) else {
            return;
        };
        for (from, to) in [(client, &server), (&server, client)] {
            to.set_nodelay(true).unwrap();
            let [from, to, kept] = [from, to, to].map(|stream| stream.try_clone().unwrap());
            let index = state.open.len();
            state.open.push(kept);
            let uplink = self.clone();
            std::thread::spawn(move || uplink.relay(index, from, to));
        }
    }

    fn relay(&self, index: usize, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = [0; 4096];
        let mut carried = 0;
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            let mut state = self.state.lock().unwrap();
            if index < state.silent {
                return;
            }
            state.bytes += length;
            state.close_if_down();
            carried += length;
            let is_broken = state.max_connection_bytes.is_some_and(|max| carried > max);
            drop(state);
            if length == 0 || is_broken || to.write_all(&buffer[..length]).is_err() {
                _ = to.shutdown(Shutdown::Both);
                return;
            }
        }
    }

    /// Sends new connections to another agent, as a load balancer does.
    pub(super) fn redirect(&self, target: &str) {
        self.state.lock().unwrap().target = target.into();
    }

    /// Returns the number of bytes that have passed in both directions.
    pub(super) fn bytes(&self) -> usize {
        self.state.lock().unwrap().bytes
    }

    /// Lets small exchanges pass, and breaks large ones.
    pub(super) fn break_connections_after(&self, bytes: usize) {
        self.state.lock().unwrap().max_connection_bytes = Some(bytes);
    }

    /// Takes the link down after this many more bytes, or with `None` brings it up.
    pub(super) fn fail_after(&self, bytes: Option<usize>) {
        let mut state = self.state.lock().unwrap();
        state.limit = bytes.map(|bytes| state.bytes + bytes);
        state.close_if_down();
    }

    pub(super) fn is_down(&self) -> bool {
        self.state.lock().unwrap().is_down()
    }

    pub(super) fn close_connections(&self) {
        for stream in &self.state.lock().unwrap().open {
            _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Lets the open connections drop all data, as a NAT gateway does that has forgotten them.
    pub(super) fn forget_connections(&self) {
        let mut state = self.state.lock().unwrap();
        state.silent = state.open.len();
    }
}
