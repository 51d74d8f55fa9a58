//! How an agent enters the ring.

use bruit::ring::Standing;
use bruit::{CallError, Member, Node, PeerId};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// An agent that starts looks for so long for others, and for what they say of themselves, before it takes itself for the first.
const ALONE: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(20);

/// Says that the node is ready once the others are known: who knows nobody would own everything.
pub async fn become_ready(node: Node) -> Result<(), CallError> {
    let _ = timeout(ALONE, async {
        while !knows_others(&node).await.unwrap_or(true) {
            sleep(AGAIN).await
        }
    })
    .await;
    // An operator may have drained it meanwhile.
    if node.ring().shares()?.get(PeerId::named(node.name())).is_none_or(|me| me.standing == Standing::Joining) {
        node.ring().stand(Standing::Ready).await?;
    }
    Ok(())
}

/// Whether other members are known, and what they say.
async fn knows_others(node: &Node) -> Result<bool, CallError> {
    let said = node.state().nodes().await?;
    let live: Vec<Member> = node.members().await?.into_iter().filter(Member::is_live).collect();
    Ok(live.len() > 1 && live.iter().all(|member| said.contains_key(&member.id())))
}
