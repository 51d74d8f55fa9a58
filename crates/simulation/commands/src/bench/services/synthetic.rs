//! Members that exist only as records and endpoint state. A thousand real nodes that each hold a
//! large catalog would not fit on one machine.
//!
//! They answer no probe, so the agents that list them need an outage tolerance of [`TOLERANCE`].

use anyhow::Result;
use bruit::proto::{Origin, Path, Protocol, mix};
use bruit::stacks::Message;
use bruit::stacks::{state, swim};
use bruit::{Key, Node, PeerId, Record, StateConfig, Tags, Value};
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

/// Longer than a trial.
pub(super) const TOLERANCE: Duration = Duration::from_secs(3_600);
const SESSION: u64 = 1;

/// A library node that passes synthetic members on to the cluster.
pub(super) struct Feeder {
    pub(super) node: Node,
    /// The address of all its members. Nothing reads it.
    sink: UdpSocket,
}

impl Feeder {
    pub(super) async fn start(name: &str, key_file: &std::path::Path) -> Result<Feeder> {
        let builder = Node::bind("127.0.0.1:0").name(name).key_file(key_file);
        let node =
            builder.state(StateConfig::default()).outage_tolerance(TOLERANCE).start().await?;
        Ok(Feeder { node, sink: UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))? })
    }

    /// Adds a member with a passing instance of each service.
    pub(super) async fn add_member(
        &self,
        name: &str,
        services: &[String],
        port: u16,
    ) -> Result<()> {
        let record = Record::new(name, SESSION, vec![self.sink.local_addr()?], Tags::default())?;
        let instance = |(name, version): (&String, u64)| {
            let hash = name.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)));
            let value = format!("service/2 {SESSION:08x} {port} passing\t{name}\t{name}\t\t1");
            (
                Key::own(&format!("@:{hash:016x}")),
                Value { value: value.into(), version, stamp: None },
            )
        };
        let delta = state::Delta {
            node: record.id(),
            generation: 1,
            status: state::Status::Running,
            above: 0,
            heartbeat: 1,
            end: 0,
            age: 0,
            values: services.iter().zip(2..).map(instance).collect(),
        };
        let from = Origin { peer: Some(record.id()), path: Path::new(0, None) };
        let alive = swim::Update::Alive { incarnation: 0, record: Arc::new(record) };
        let receive = self.node.handle().command(move |stack, cx| {
            stack.on_message(cx, from, Message::Swim(swim::Message::Update(alive)));
            stack.on_message(cx, from, Message::State(state::Message::Push(delta)));
        });
        Ok(receive.await?)
    }

    /// Begins to send an agent the state that it lacks. Gossip would rarely choose it among the
    /// synthetic members.
    pub(super) async fn feed(&self, agent: &str) -> Result<()> {
        let agent = PeerId::named(agent);
        let begin = self.node.handle().command(move |stack, cx| {
            stack.in_state(cx, |state, cx| state.catch_up(cx, agent));
        });
        Ok(begin.await?)
    }
}
