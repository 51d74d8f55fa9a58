//! Distributes jobs by consistent hashing: each job has one owner, and every node computes the same
//! owner.
//!
//! `cargo run -p bruit --features ring --example ring`

use bruit::Node;
use bruit::ring::{Config, RingStatus, Route};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let one = Node::bind("127.0.0.1:0").name("one").ring(Config::default()).start().await?;
    one.ring().set_status(RingStatus::Ready).await?;
    let seeds = [one.local_addr().to_string()];
    let node =
        Node::bind("127.0.0.1:0").name("two").seeds(seeds).ring(Config::default()).start().await?;
    node.ring().set_status(RingStatus::Ready).await?;
    let mut rings = node.ring().watch()?;
    while rings
        .next()
        .await
        .is_some_and(|snapshot| snapshot.ring().map_or(0, |ring| ring.len()) < 2)
    {}

    for job in ["user-17", "user-18", "user-19", "user-20"] {
        match node.ring().route(job)? {
            Route::Here => println!("{job} belongs to this node"),
            Route::To(member) => println!("{job} belongs to {}", member.name()),
        }
    }
    Ok(())
}
