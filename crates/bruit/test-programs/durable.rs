//! The process that `acknowledged_entries_survive_repeated_kills` kills.
//!
//! It takes a name, a bind address and a data directory, and prints the restored entries of the
//! history. It then appends each input line, and prints it once it is on disk.

use bruit::{Event, Node, Operation};
use std::error::Error;
use std::process::ExitCode;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, bind, dir] = args.as_slice() else {
        eprintln!("usage: durable NAME BIND_ADDRESS DATA_DIR");
        return ExitCode::from(2);
    };
    match run(name, bind, dir).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(name: &str, bind: &str, dir: &str) -> Result<(), Box<dyn Error>> {
    let (node, mut events) =
        Node::bind(bind).name(name).data_dir(dir).start_with(Node::events).await?;
    if let Some(damage) = node.damage() {
        eprintln!("{dir}: {damage}");
    }
    for entry in node.history().await? {
        println!("restored {}", entry.node);
    }
    let mut lines = BufReader::new(stdin()).lines();
    println!("ready");
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(Event::Recorded(entry)) => println!("persisted {}", entry.node),
                Some(_) => {}
                None => return Ok(()),
            },
            line = lines.next_line() => {
                let Some(line) = line? else { return Ok(()) };
                node.handle()
                    .command(move |stack, cx| stack.append(cx, Operation::Join, &line, "input"))
                    .await??;
            }
        }
    }
}
