//! Routes that show a watched node's view of the ring: its members and the planned slot moves.

use crate::at::At;
use crate::zone;
use axum::Json;
use bruit::ring::{Move, RingMember, SLOTS};
use bruit::{PeerId, Stopped};
use bruit_api::ring::{self as api, Difference, Plan, PlanQuery, Ring, RingQuery};
use bruit_http::{JsonResult, Problem, Query};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of owners per slot in a plan.
const MAX_OWNERS: usize = 16;

/// Returns whether the ring status of all members has arrived, and `snapshot` has those members.
/// The ring is computed outside the node's task, so it follows their arrival with a delay.
async fn is_synced(
    node: &bruit::Node,
    snapshot: Arc<bruit::ring::RingSnapshot>,
) -> Result<bool, bruit::Stopped> {
    let now = node.now();
    let check = move |stack: &bruit::stacks::Stack| {
        let is_omitted = |id| snapshot.get(id).is_none() && stack.ring_member(id).is_some();
        stack.is_ring_synced(now)
            && !stack.swim().members().any(|member| member.is_live() && is_omitted(member.id()))
    };
    node.handle().inspect(check).await
}

/// Lists the ring members. With `?compare=true`, also queries each member for its ring version.
pub(crate) async fn all(
    At(node): At,
    Query(RingQuery { compare }): Query<RingQuery>,
) -> JsonResult<Ring> {
    let reports = if compare { node.ring().versions().await? } else { BTreeMap::new() };
    let snapshot = node.ring().snapshot()?;
    let synced = is_synced(&node, Arc::clone(&snapshot)).await?;
    let owned = snapshot.ring().map(|ring| ring.slot_counts()).unwrap_or_default();
    let hex = |hash: u64| (hash != 0).then(|| format!("{hash:016x}"));
    let member = |ring_member: &RingMember| {
        let report = reports.get(&ring_member.record.id());
        let own = (ring_member.record.name() == node.name()).then(|| snapshot.version());
        let differs = report.and_then(|report| report.differs);
        let differs = differs.map(|(why, since)| Difference {
            why: why.to_string(),
            since_ms: node.now().since(since).as_millis() as u64,
        });
        api::RingMember {
            name: ring_member.record.name().into(),
            standing: ring_member.standing.name().into(),
            held: ring_member.held,
            zone: zone(&ring_member.record),
            slots: owned.get(&ring_member.record.id()).map_or(0, |share| share.0),
            version: own.or(report.map(|report| report.version.hash)).and_then(hex),
            differs,
        }
    };
    let mut members: Vec<_> = snapshot.members().iter().map(member).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Json(Ring { slots: SLOTS, version: hex(snapshot.version()), synced, members }))
}

/// Returns the planned slot moves, and those of the last ring change.
pub(crate) async fn plan(
    At(node): At,
    Query(PlanQuery { n, list }): Query<PlanQuery>,
) -> JsonResult<Plan> {
    let owners = n.unwrap_or(1);
    if !(1..=MAX_OWNERS).contains(&owners) {
        return Err(Problem::bad_request(format!(
            "`n`, the number of owners per slot, must be between 1 and {MAX_OWNERS}"
        )));
    }
    let snapshot = node.ring().snapshot()?;
    let members = node.members().await?;
    // With many owners per slot, the computation would block the runtime for longer than a probe
    // timeout.
    let plan = tokio::task::spawn_blocking(move || {
        let records = members
            .iter()
            .map(|member| &member.record)
            .chain(snapshot.members().iter().map(|ring_member| &ring_member.record));
        let names = records.map(|record| (record.id(), record.name())).collect();
        Plan {
            moves: grouped(snapshot.moves(owners), &names, list),
            moved: grouped(snapshot.moved(owners), &names, list),
        }
    });
    Ok(Json(plan.await.map_err(|_| Stopped)?))
}

/// Groups moves by source and destination. With `list`, each group includes its slot numbers.
fn grouped(moves: Vec<Move>, names: &BTreeMap<PeerId, &str>, list: bool) -> Vec<api::Move> {
    let name = |id: PeerId| names.get(&id).map_or_else(|| format!("{id:?}"), |name| (*name).into());
    let mut groups: BTreeMap<_, Vec<u16>> = BTreeMap::new();
    for Move { slot, from, to } in moves {
        groups.entry((from.map(name), name(to))).or_default().push(slot);
    }
    groups
        .into_iter()
        .map(|((from, to), slots)| api::Move {
            from,
            to,
            slots: slots.len(),
            list: list.then_some(slots),
        })
        .collect()
}
