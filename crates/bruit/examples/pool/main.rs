//! A pool of ready peers, through a rolling restart. `pool.rs` is the program, this file runs it on
//! real sockets, and `tests.rs` runs it under simulated faults.
//!
//! `cargo run -p bruit --all-features --example pool`, or the same with `cargo test`

mod pool;
#[cfg(test)]
mod tests;

use bruit::Node;
use pool::{Result, set_ready, start_router, start_worker, stop_worker};

#[tokio::main]
async fn main() -> Result<()> {
    let (router, mut pool) = start_router(Node::bind("127.0.0.1:0").name("router")).await?;
    let mut workers: [Option<Node>; 2] = [None, None];
    for port in [7001, 7002] {
        for (name, slot) in ["a", "b"].into_iter().zip(&mut workers) {
            if let Some(old) = slot.take() {
                stop_worker(&old).await?;
                let without = pool.wait_for(|pool| !pool.contains_key(name)).await?;
                println!("{name} has stopped: {:?}", *without);
            }
            let builder = Node::bind("127.0.0.1:0").name(name).seed_addrs([router.local_addr()]);
            let worker = start_worker(builder, &format!("{name}.example:{port}")).await?;
            set_ready(&worker).await?;
            println!(
                "{name} is ready: {:?}",
                *pool.wait_for(|pool| pool.contains_key(name)).await?
            );
            *slot = Some(worker);
        }
    }
    Ok(())
}
