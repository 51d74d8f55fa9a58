//! A custom protocol that runs alongside the built-in ones. Each node sends its version to every
//! member that comes up, so all nodes learn the oldest version in the cluster. The same code runs
//! in the simulator and on real sockets.
//!
//! `cargo run -p bruit --features testkit,state --example custom_protocol`

use bruit::proto::{Change, Context, Duration, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use bruit::testkit::Cluster;
use bruit::{Node, Notification, StateConfig};
use std::error::Error;

/// The protocol. Its state is the oldest version seen so far.
struct Oldest(u8);

#[derive(Debug)]
struct Version(u8);

impl Wire for Version {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend([128, self.0]); // Message tags from 128 up are reserved for custom protocols.
    }
    fn decode(input: &mut Reader<'_>) -> Result<Version, Malformed> {
        if input.u8()? == 128 { Ok(Version(input.u8()?)) } else { Err(Malformed::UNKNOWN) }
    }
}

impl Protocol for Oldest {
    type Message = Version;
    type Timer = ();
    type Event = u8;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}
    fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if change == Change::Up {
            cx.send(peer, Version(self.0));
        }
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, _: Origin, Version(version): Version) {
        if version < self.0 {
            self.0 = version;
            cx.notify(version);
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut versions = 3..;
    let mut cluster = Cluster::new(5).with_custom_protocol("oldest", move |_| {
        Oldest(versions.next().expect("the range is unbounded"))
    });
    cluster.run(Duration::from_secs(5));
    let oldest: Vec<u8> = (0..5).map(|i| cluster.custom_protocol::<Oldest>(i).0).collect();
    println!("oldest version on each simulated node: {oldest:?}");

    let (node, mut versions) = Node::bind("127.0.0.1:0")
        .state(StateConfig::default())
        .custom_protocol("oldest", |_| Oldest(2))
        .start_with(|node| node.custom_protocol::<Oldest>().expect("it was added").events())
        .await?;
    let old = Node::bind("127.0.0.1:0")
        .state(StateConfig::default())
        .custom_protocol("oldest", |_| Oldest(1))
        .start()
        .await?;
    old.join([node.local_addr().to_string()]).await?;
    if let Some(Notification::Event(version)) = versions.next().await {
        println!("oldest version on real sockets: {version}");
    }
    node.event("hello", b"the built-in protocols still work").await?;
    node.state().set("version", "2").await?;
    println!(
        "{} members, {} history entries",
        node.members().await?.len(),
        node.history().await?.len()
    );
    Ok(())
}
