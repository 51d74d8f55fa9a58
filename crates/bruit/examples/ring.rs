//! Distributes jobs by consistent hashing: each job has one owner, and every node computes the same
//! owner. Each node publishes the address of its server, at which the others reach it.
//!
//! `cargo run -p bruit --features ring --example ring`

use bruit::Node;
use bruit::ring::{Config, RingStatus, Route};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let config = Config { serves: Some("127.0.0.1:8001".parse()?), ..Config::default() };
    let one = Node::bind("127.0.0.1:0").name("one").ring(config).start().await?;
    one.ring().set_status(RingStatus::Ready).await?;
    let seeds = [one.local_addr().to_string()];

    let config = Config { serves: Some("127.0.0.1:8002".parse()?), ..Config::default() };
    let node = Node::bind("127.0.0.1:0").name("two").seeds(seeds).ring(config).start().await?;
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
            Route::To(owner) => {
                let address = owner.serves.ok_or("the owner has no address")?;
                println!("{job} belongs to {} at {address}", owner.name());
            }
        }
    }
    Ok(())
}
