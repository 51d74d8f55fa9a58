//! Three nodes with all built-in parts of the stack. The input is a program of commands, restarts,
//! deliveries, and changes to the messages in transit. Mutating real traffic between members
//! reaches handlers that ignore unknown peers. No node may panic.
#![no_main]

use bruit_fuzz::Choices;
use bruit_fuzz::cluster::{Cluster, NAMES, id};
use bruit_stacks::aggregate::Query;
use bruit_stacks::counters::{CounterId, Limit};
use bruit_stacks::events::Filter;
use bruit_stacks::history::Operation;
use bruit_stacks::kv::{Ack, Mutation, PurgeOptions};
use bruit_stacks::query;
use bruit_stacks::ring_membership::{self, RingStatus};
use bruit_stacks::unicast::DirectMessage;
use libfuzzer_sys::fuzz_target;
use std::time::Duration;

/// Bounds the time of one run.
const MAX_STEPS: usize = 128;

fn write(cluster: &mut Cluster, node: usize, input: &mut Choices<'_>) {
    let first = input.byte();
    let shape = input.byte();
    // A delete, and values for a datagram, for one frame and for several.
    let size = [None, Some(1), Some(2000), Some(70_000)][usize::from(shape % 4)];
    let count = if shape & 4 != 0 && size <= Some(1) { 60 } else { 1 };
    let ttl = (shape & 8 != 0 && size.is_some()).then_some(Duration::from_secs(2));
    let prefix = if shape & 16 == 0 { "k" } else { "state/shared/" };
    let mutation = |i| Mutation {
        key: format!("{prefix}{}", first.wrapping_add(i)),
        value: size.map(|size| vec![b'v'; size]),
        ttl,
        only_if: None,
    };
    let mutations: Vec<Mutation> = (0..count).map(mutation).collect();
    let ack = (shape & 32 != 0).then_some(Ack { nodes: 2, within: Duration::from_secs(1) });
    cluster.command(node, |stack, cx| stack.write(cx, &mutations, ack));
}

fn command(cluster: &mut Cluster, node: usize, input: &mut Choices<'_>) {
    let kind = input.byte();
    let other = (node + 1) % NAMES.len();
    let text = kind.to_string();
    let ring = ring_membership::Config::default();
    cluster.command(node, |stack, cx| match kind % 15 {
        0 => _ = stack.event(cx, "event", text.as_bytes(), Filter::default()),
        1 => _ = stack.in_state(cx, |state, cx| state.set(cx, "own", &text)),
        2 => _ = stack.in_state(cx, |state, cx| state.set_in(cx, "shared", "1", &text)),
        3 => _ = stack.in_aggregate(cx, |aggregate, cx| aggregate.set(cx.now, "load", kind.into())),
        4 => {
            _ = stack.in_aggregate(cx, |aggregate, cx| {
                aggregate.query(cx, load().with_quantiles(), Duration::from_secs(1))
            })
        }
        5 => _ = stack.in_aggregate(cx, |aggregate, cx| aggregate.subscribe(cx, load())),
        6 => _ = stack.append(cx, Operation::Join, NAMES[other], "fuzz"),
        7 => _ = stack.send(cx, id(other), DirectMessage { port: 0, payload: text.into() }),
        8 => {
            _ = stack.set_ring_status(cx, RingStatus::Ready, &ring);
            let snapshot = ring_membership::RingSnapshot::empty(id(node))
                .next(stack.ring_members(&ring), &ring);
            stack.compare_ring(&snapshot, &ring);
            stack.request_ring_report(cx, id(other));
        }
        9 => _ = stack.in_kv(cx, |kv, cx| kv.merge(cx)),
        10 => _ = stack.force_leave(cx, NAMES[other], kind > 127),
        11 => _ = stack.query(cx, query::Query::new("echo").payload(text)),
        12 => {
            _ = stack.query(
                cx,
                query::Query::new("hang").timeout(Duration::from_millis(kind.into())).parallel(1),
            )
        }
        13 => {
            let limit = Limit::new(kind.into(), Duration::from_secs(1));
            let wall = cx.wall;
            stack.in_counters(cx, |counters, cx| {
                counters.with_tally(cx, |tally| tally.take(CounterId([kind; 12]), 1, limit, wall))
            });
        }
        _ => stack.leave(cx),
    });
}

/// Starts a purge, optionally after making a tombstone for it. Later steps deliver its messages.
fn purge(cluster: &mut Cluster, node: usize, input: &mut Choices<'_>) {
    let shape = input.byte();
    if shape & 1 == 0 {
        let key = if shape & 2 == 0 { "k1" } else { "state/shared/1" };
        for value in [Some(vec![b'v']), None] {
            let mutation = Mutation { key: key.into(), value, ttl: None, only_if: None };
            cluster.command(node, |stack, cx| stack.write(cx, &[mutation], None));
            cluster.advance(100);
            cluster.deliver(200);
        }
    }
    let options = PurgeOptions::default()
        .without_min_age()
        .older_than(Duration::from_secs((shape >> 6).into()))
        .force(shape & 4 == 0)
        .dry_run(shape & 24 == 24);
    cluster.command(node, |stack, cx| stack.purge_kv(cx, options));
}

fn load() -> Query {
    Query::of("load").expect("a valid name")
}

fuzz_target!(|input: &[u8]| {
    let mut input = Choices(input);
    let variant = input.byte();
    let mut cluster = Cluster::new(variant);
    cluster.join(1);
    cluster.join(2);
    // Most runs begin with a cluster that has formed.
    for _ in 0..if variant & 24 == 24 { 0 } else { 4 } {
        cluster.deliver(200);
        cluster.advance(500);
    }
    for _ in 0..MAX_STEPS {
        if input.is_empty() {
            break;
        }
        let step = input.byte();
        let node = usize::from(step >> 4) % NAMES.len();
        match step % 16 {
            0..=3 => {
                let mut bodies = cluster.bodies();
                let index = input.index(bodies.len());
                if let Some(body) = bodies.get_mut(index) {
                    input.mutate(body);
                }
            }
            4..=6 => cluster.deliver(usize::from(step >> 4) + 1),
            7 => cluster.deliver(200),
            8 | 9 => cluster.advance(1 << (step >> 4)),
            10 | 11 => write(&mut cluster, node, &mut input),
            12 => command(&mut cluster, node, &mut input),
            13 => cluster.inject((node + 1) % NAMES.len(), node, input.bytes()),
            14 if step > 127 => purge(&mut cluster, node, &mut input),
            14 => cluster.lose_packets(),
            _ => cluster.restart(node, step > 127),
        }
    }
    // Lets corrupted state reach the timers and the other nodes.
    for _ in 0..3 {
        cluster.deliver(200);
        cluster.advance(1000);
    }
});
