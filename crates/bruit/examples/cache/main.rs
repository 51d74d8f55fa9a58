//! A sharded cache. `cache.rs` is the program, this file runs it on real sockets, and `tests.rs`
//! runs it under simulated faults.
//!
//! `cargo run -p bruit --all-features --example cache`, or the same with `cargo test`

mod cache;
#[cfg(test)]
mod tests;

use bruit::Node;
use cache::{Cache, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let a = Cache::start(Node::bind("127.0.0.1:0").name("a")).await?;
    for i in 0..100 {
        a.put(&format!("key-{i}"), &format!("value-{i}")).await?;
    }
    let seed = a.node.local_addr().to_string();
    let start = |name| Cache::start(Node::bind("127.0.0.1:0").name(name).seeds([seed.clone()]));
    let (b, c) = tokio::try_join!(start("b"), start("c"))?;
    let [at_b, at_c] = [&b, &c].map(|cache| cache.entries().len());
    println!("b and c have joined, and received {at_b} and {at_c} of 100 entries");

    tokio::try_join!(a.shut_down(), b.shut_down())?;
    println!("a and b have left together, and c has {} entries", c.entries().len());
    for i in 0..100 {
        assert_eq!(c.get(&format!("key-{i}")).await?, Some(format!("value-{i}")));
    }
    c.node.leave().await?;
    Ok(())
}
