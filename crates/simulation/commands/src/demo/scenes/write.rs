use super::{Outcome, Result, Stage, Symbol, scene, writer};
use crate::demo::stage::POLL_INTERVAL;
use crate::demo::text::duration;
use bruit::kv::{Version, Write};
use bruit_api::state::StateValue;
use std::time::Duration;
use tokio::time::sleep;

scene!(
    "write", 5 s,
    "a key-value write survives its writer's crash: the writer is killed as soon as a second node \
     has acknowledged the write",
    titled "A write survives the crash of the node that made it",
    given Healthy,
    until "every survivor reads the value",
    play
);

const KEY: &str = "config/release";
const VALUE: &str = "v2";
/// The number of nodes that must store the write before it returns, including the writer.
const COPIES: u32 = 2;
/// How long the write waits for its acknowledgement. It exceeds the time limit, so that a slow run
/// is late rather than failed.
const ACK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the writer stays down after all survivors have read the value, so that its crash can be
/// seen.
const DOWNTIME: Duration = Duration::from_secs(2);

/// Checks that all survivors read the write, and then that the writer gets it back. It has no disk,
/// so it restarts empty.
async fn play(stage: &mut Stage) -> Result<Outcome> {
    let writer = writer(stage);
    let name = stage.name(writer).to_owned();
    stage.wait_until_quiet().await;
    let write = Write::new().put(KEY, VALUE).wait_for_acks(COPIES, ACK_TIMEOUT);
    let version = match stage.cluster.node(writer)?.kv().write(write).await {
        Ok(written) => written.version,
        Err(error) => {
            return Ok(Outcome::new(false, format!("{name} could not write {KEY}: {error}")));
        }
    };
    let acknowledged = duration(stage.elapsed().as_secs_f64() * 1_000.0);
    stage.cluster.kill(writer).await;
    let written = StateValue {
        node: name.clone(),
        key: KEY.into(),
        value: VALUE.into(),
        ..StateValue::default()
    };
    stage.illustrate(|story| {
        story.written = Some(written);
        story.readers = Some(Vec::new());
    });
    stage.point_at([writer]);
    stage.note(Symbol::Written, format!("wrote {VALUE}"));
    stage.note(Symbol::Stopped, "killed after one ACK");
    let crash = format!(
        "{name} wrote {KEY} = {VALUE}, had it acknowledged after {acknowledged} and was killed"
    );

    let (readers, survivors) = wait_for_readers(stage, version, &crash).await;
    stage.done();
    let seen = format!("{crash}; {readers} of {survivors} survivors read it");
    stage.note(Symbol::Written, format!("{readers} survivors have {VALUE}"));
    sleep(DOWNTIME).await;

    stage.cluster.restart(writer).await?;
    stage.note(Symbol::Started, "restarted empty");
    let (all_readers, all) =
        wait_for_readers(stage, version, &format!("{name} has restarted without its data")).await;
    stage.show(Vec::new());
    let recovery = if all_readers == all { "has it again" } else { "did not get it back" };
    let outcome = Outcome::new(
        readers == survivors && all_readers == all,
        format!("{seen}; {name} restarted empty and {recovery}"),
    );
    stage.note_success(&outcome, Symbol::Written, &format!("got {VALUE} back"));
    Ok(outcome.narrated(format!(
        "{name} was killed as soon as one peer had its write. The value still reached all \
         {survivors} survivors, and {name} got it back when it restarted."
    )))
}

/// Waits until every running node reads this version of the value, or time is up. Returns how many
/// do, and how many are running.
async fn wait_for_readers(stage: &Stage, version: Version, status: &str) -> (usize, usize) {
    loop {
        let mut names = Vec::new();
        let mut running = 0;
        for node in stage.cluster.running().filter_map(|i| stage.cluster.node(i).ok()) {
            // A replica refuses reads while it is bootstrapping.
            let entry = node.kv().get(KEY).await.ok().flatten();
            if entry
                .is_some_and(|entry| entry.version == version && entry.value == VALUE.as_bytes())
            {
                names.push(node.name().to_owned());
            }
            running += 1;
        }
        let readers = names.len();
        stage.illustrate(|story| story.readers = Some(names));
        stage.show(vec![
            status.into(),
            format!("{readers} of {running} running nodes read {KEY} = {VALUE}"),
        ]);
        if readers == running || !stage.has_time_left() {
            return (readers, running);
        }
        sleep(POLL_INTERVAL).await;
    }
}
