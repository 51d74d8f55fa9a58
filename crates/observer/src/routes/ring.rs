//! The ring as a watched node has it: who takes part, and which slots move.

use crate::at::At;
use crate::zone;
use axum::Json;
use bruit::ring::{Move, SLOTS, Sharer};
use bruit::{PeerId, Stopped};
use bruit_http::{Answer, Problem, Query};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most owners of a slot that are planned for.
const MAX_COPIES: usize = 16;

#[derive(Deserialize)]
pub(crate) struct Compare {
    #[serde(default)]
    compare: bool,
}

/// Who takes part and, if that is asked for, which ring each has.
pub(crate) async fn all(At(node): At, Query(Compare { compare }): Query<Compare>) -> Answer {
    let reports = if compare { node.ring().versions().await? } else { BTreeMap::new() };
    let shares = node.ring().shares()?;
    let owned = shares.ring().map(|ring| ring.shares()).unwrap_or_default();
    let hex = |hash: u64| (hash != 0).then(|| format!("{hash:016x}"));
    let member = |sharer: &Sharer| {
        let report = reports.get(&sharer.record.id());
        let own = (sharer.record.name() == node.name()).then(|| shares.version());
        let differs = report.and_then(|report| report.differs);
        let differs =
            differs.map(|(why, since)| json!({ "why": why.to_string(), "since_ms": node.now().since(since).as_millis() as u64 }));
        json!({
            "name": sharer.record.name(),
            "standing": sharer.standing.name(),
            "held": sharer.held,
            "zone": zone(&sharer.record),
            "slots": owned.get(&sharer.record.id()).map_or(0, |share| share.0),
            "version": own.or(report.map(|report| report.version.hash)).and_then(hex),
            "differs": differs,
        })
    };
    let mut members: Vec<Value> = shares.sharers().iter().map(member).collect();
    members.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    Ok(Json(json!({ "slots": SLOTS, "version": hex(shares.version()), "members": members })))
}

#[derive(Deserialize)]
pub(crate) struct Plan {
    n: Option<usize>,
    #[serde(default)]
    list: bool,
}

/// Which slots are to go from whom to whom, and which went last.
pub(crate) async fn plan(At(node): At, Query(Plan { n, list }): Query<Plan>) -> Answer {
    let copies = n.unwrap_or(1);
    if !(1..=MAX_COPIES).contains(&copies) {
        return Err(Problem::bad(format!("n is how many owners a slot has, 1 to {MAX_COPIES}")));
    }
    let (shares, members) = (node.ring().shares()?, node.members().await?);
    // With many owners of each slot it takes longer than a probe may wait.
    let plan = tokio::task::spawn_blocking(move || {
        let records = members.iter().map(|member| &member.record).chain(shares.sharers().iter().map(|sharer| &sharer.record));
        let names = records.map(|record| (record.id(), record.name())).collect();
        json!({ "moves": grouped(shares.moves(copies), &names, list), "moved": grouped(shares.moved(copies), &names, list) })
    });
    Ok(Json(plan.await.map_err(|_| Stopped)?))
}

/// By who gives and who takes; with `list`, the slots' numbers, too.
fn grouped(moves: Vec<Move>, names: &BTreeMap<PeerId, &str>, list: bool) -> Vec<Value> {
    let name = |id: PeerId| names.get(&id).map_or_else(|| format!("{id:?}"), |name| (*name).into());
    let mut groups: BTreeMap<_, Vec<u16>> = BTreeMap::new();
    for Move { slot, from, to } in moves {
        groups.entry((from.map(name), name(to))).or_default().push(slot);
    }
    let told = groups.into_iter().map(|((from, to), slots)| {
        let mut told = json!({ "from": from, "to": to, "slots": slots.len() });
        if list {
            told["list"] = slots.into();
        }
        told
    });
    told.collect()
}
