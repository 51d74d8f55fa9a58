//! Two nodes in one process. The second joins the first, broadcasts an event and leaves gracefully.
//!
//! `cargo run -p bruit --example two_nodes`

use bruit::{Event, Node};
use std::error::Error;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (one, mut events) = Node::bind("127.0.0.1:0").name("one").start_with(Node::events).await?;

    let two = Node::bind("127.0.0.1:0").name("two").tag("role", "web").start().await?;
    two.join([one.local_addr().to_string()]).await?;
    for member in two.members().await? {
        println!("two sees member {} at {}", member.name(), member.record.addresses()[0]);
    }
    two.event("deploy", b"v2").await?;

    while let Some(event) = events.next().await {
        match event {
            Event::Up(member) => println!("one sees {} join", member.name()),
            Event::Delivered(delivered) => {
                println!(
                    "one receives {} {}",
                    delivered.name,
                    String::from_utf8_lossy(&delivered.payload)
                );
                two.leave().await?;
            }
            Event::Left(member) => {
                println!("one sees {} leave", member.name());
                break;
            }
            _ => {}
        }
    }
    Ok(())
}
