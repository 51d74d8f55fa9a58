//! The workload of the ring: ownership lookups, and requests that the agents forward to upstream
//! servers in the harness.

mod message;
mod upstream;

use super::{Context, Workload, observe_until};
use crate::check::ring::{first_owner, misroutes, slot};
use crate::client;
use crate::cluster::upstream_address;
use crate::history;
use crate::history::ring::{Event, Lookup, Owners, Reply, Request, Route};
use crate::node::{Node, RENAMED_SUFFIX};
use crate::plan::Layout;
use anyhow::{Context as _, Result};
use fastrand::Rng;
use serde_json::Value;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) struct RingWorkload {
    next_serial: AtomicU64,
    upstreams: Vec<TcpListener>,
}

impl RingWorkload {
    pub(super) fn new(layout: &Layout) -> Result<RingWorkload> {
        let listen = |node| {
            let listener = TcpListener::bind(upstream_address(node))
                .with_context(|| format!("cannot start the upstream of {node}"))?;
            listener.set_nonblocking(true)?;
            Ok(listener)
        };
        Ok(RingWorkload {
            next_serial: AtomicU64::new(1),
            upstreams: layout.nodes.iter().map(listen).collect::<Result<_>>()?,
        })
    }

    /// Performs and records a request.
    fn request(&self, cx: &Context, node: Node, key: &str, is_post: bool) -> Reply {
        let start = cx.history.now();
        let serial = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let reply = match cx.client.forward(node, &message::request(serial, key, is_post)) {
            Ok(response) if response.status == 200 => {
                let upstream =
                    cx.layout.nodes.iter().find(|upstream| {
                        response.text() == message::response_body(*upstream, serial)
                    });
                upstream.map_or(Reply::Altered, Reply::Served)
            }
            Ok(response) => Reply::Problem(response.status, response.problem_code()),
            Err(error) => Reply::Failed(error.to_string()),
        };
        cx.history.record(
            start,
            history::Event::Ring(Event::Request(Request {
                node,
                serial,
                is_post,
                reply: reply.clone(),
            })),
        );
        reply
    }

    /// Tries the route from every node to every owner, and stops at the first one that is wrong.
    fn routes(&self, cx: &Context) -> Vec<Route> {
        let owned_key = |node| {
            (0..)
                .map(key)
                .find(|key| first_owner(cx.layout.nodes, cx.renamed(), slot(key)) == Some(node))
        };
        let owned_keys: Vec<String> = cx.layout.nodes.iter().filter_map(owned_key).collect();
        let mut routes = Vec::new();
        for (node, key) in
            cx.layout.nodes.iter().flat_map(|node| owned_keys.iter().map(move |key| (node, key)))
        {
            routes.push(Route {
                lookup: lookup(cx, node, key),
                reply: self.request(cx, node, key, false),
            });
            if !misroutes(cx.layout.nodes, &routes).is_empty() {
                break;
            }
        }
        routes
    }
}

impl Workload for RingWorkload {
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let key = key(rng.u32(..));
        if rng.bool() {
            self.request(cx, node, &key, rng.bool());
        } else {
            let start = cx.history.now();
            cx.history.record(start, history::Event::Ring(Event::Lookup(lookup(cx, node, &key))));
        }
    }

    fn follow(&self, cx: &Context, node: Node) {
        upstream::serve(cx, node, &self.upstreams[node.0]);
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let (start, routes) = observe_until(
            cx,
            || self.routes(cx),
            |routes| misroutes(cx.layout.nodes, routes).is_empty(),
        );
        cx.history.record(start, history::Event::Ring(Event::Snapshot(routes)));
    }
}

fn key(number: u32) -> String {
    format!("key-{number}")
}

fn lookup(cx: &Context, node: Node, key: &str) -> Lookup {
    let body = client::body(
        cx.client.get(node, &format!("/v1/ring/keys/{key}?n={}", cx.layout.nodes.len())),
    );
    let answer = body
        .and_then(|body| parse_owners(&body).ok_or_else(|| format!("malformed answer: {body}")));
    Lookup { node, key: key.into(), answer }
}

fn parse_owners(body: &Value) -> Option<Owners> {
    let owners = body["owners"].as_array()?;
    let node = |owner: &Value| Node::parse(owner["name"].as_str()?);
    let is_renamed =
        |owner: &&Value| owner["name"].as_str().is_some_and(|name| name.ends_with(RENAMED_SUFFIX));
    Some(Owners {
        slot: body["slot"].as_u64()? as usize,
        nodes: owners.iter().map(node).collect::<Option<_>>()?,
        held: owners.iter().filter(|owner| owner["held"] == true).filter_map(node).collect(),
        renamed: owners.iter().filter(is_renamed).filter_map(node).collect(),
    })
}
