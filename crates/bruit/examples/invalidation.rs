//! Invalidates the entries of a local cache with events, and recovers from events that were lost.
//!
//! `cargo run -p bruit --example invalidation`

use bruit::{Event, Node};
use std::collections::BTreeMap;

type Cache = BTreeMap<String, String>;

fn invalidate(cache: &mut Cache, event: Event) {
    match event {
        Event::Delivered(event) if &*event.name == "invalidate" => {
            cache.remove(&*String::from_utf8_lossy(&event.payload));
        }
        // Invalidations may have been lost, so any entry may be stale.
        Event::Missed(_) | Event::Lagged(_) => cache.clear(),
        _ => {}
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (reader, mut events) =
        Node::bind("127.0.0.1:0").name("reader").start_with(Node::events).await?;
    let mut cache = Cache::new();
    cache.insert("user-17".into(), "alice".into());
    cache.insert("user-18".into(), "bob".into());

    let writer = Node::bind("127.0.0.1:0").name("writer").start().await?;
    writer.join([reader.local_addr().to_string()]).await?;
    writer.event("invalidate", b"user-17").await?;
    while cache.contains_key("user-17") {
        invalidate(&mut cache, events.next().await.ok_or("the node has stopped")?);
    }
    println!("after the invalidation: {cache:?}");

    // A node receives this after a partition that outlasted its peers' buffers of events.
    invalidate(&mut cache, Event::Missed(1));
    println!("after a missed event: {cache:?}");
    Ok(())
}
