//! The HTTP server to which an agent passes the requests for its own keys. It outlives the agent's
//! restarts.

use super::message::{parse_request, response_body};
use crate::history;
use crate::history::ring::Event;
use crate::node::Node;
use crate::workload::Context;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

const ACCEPT_INTERVAL: Duration = Duration::from_millis(25);
/// How often an idle connection checks whether the round is over.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Serves a non-blocking listener until the round is over.
pub(super) fn serve(cx: &Context, node: Node, listener: &TcpListener) {
    thread::scope(|scope| {
        while !cx.is_stopped() {
            match listener.accept() {
                // Connections break when an agent is killed.
                Ok((connection, _)) => {
                    drop(scope.spawn(move || serve_connection(cx, node, connection).ok()))
                }
                Err(_) => thread::sleep(ACCEPT_INTERVAL),
            }
        }
    });
}

fn serve_connection(cx: &Context, node: Node, mut connection: TcpStream) -> io::Result<()> {
    connection.set_read_timeout(Some(IDLE_INTERVAL))?;
    let mut pending = Vec::new();
    let mut chunk = [0; 4096];
    while !cx.is_stopped() {
        match connection.read(&mut chunk) {
            Ok(0) => break,
            Ok(length) => pending.extend(&chunk[..length]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        while let Some(request) = parse_request(&pending) {
            pending.drain(..request.length);
            if let Some(serial) = request.serial {
                let arrival =
                    Event::Arrival { upstream: node, serial, is_intact: request.is_intact };
                cx.history.record(cx.history.now(), history::Event::Ring(arrival));
            }
            let body = request.serial.map(|serial| response_body(node, serial)).unwrap_or_default();
            connection.write_all(
                format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                    .as_bytes(),
            )?;
        }
    }
    Ok(())
}
