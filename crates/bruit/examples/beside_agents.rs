//! A member of a cluster of agents, with default features. It prints each event once, also those
//! that were sent while it was down, takes part in `bruit keys rotate`, and leaves when its input
//! ends.
//!
//! `cargo run --example beside_agents -- NAME ADDRESS SEED KEY_FILE DATA_DIR`

use bruit::{Event, Node};
use std::time::Duration;
use tokio::io::{AsyncReadExt, stdin};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, seed, key_file, data_dir] = &args[..] else {
        return Err("usage: beside_agents NAME ADDRESS SEED KEY_FILE DATA_DIR".into());
    };
    let (node, mut events) = Node::bind(address)
        .name(name)
        .seeds([seed])
        .key_file(key_file)
        .data_dir(data_dir)
        .key_rotation()
        .start_with(Node::events)
        .await?;
    let printer = tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let Event::Delivered(event) = event {
                println!("event {:?}", event.name);
            }
        }
    });
    node.wait_for_cluster(Duration::from_secs(60)).await?;

    stdin().read_to_end(&mut Vec::new()).await?;
    node.leave().await?;
    Ok(printer.await?)
}
