//! Text output of `bruit ring`.

use super::{Failure, decode, first, plain, sanitize, table};
use crate::cli::RingCommand;
use bruit_api::ring::{
    Difference, Move, Owner, Owners, Plan, Ring, RingMember, RingStatus, StatusChanged,
};
use serde_json::Value;

pub(super) fn text(command: &RingCommand, body: &Value) -> Result<(), Failure> {
    match command {
        RingCommand::Lookup { .. } => {
            for owner in decode::<Owners>(body)?.owners.iter() {
                println!("{}", sanitize(&owner.name));
            }
        }
        RingCommand::Owners { .. } => {
            let row = |owner: &Owner| {
                [sanitize(&owner.name), first(&owner.addresses).into(), plain(&owner.zone)]
            };
            table(
                ["NAME", "ADDRESS", "ZONE"].map(str::to_owned),
                decode::<Owners>(body)?.owners.iter().map(row),
            );
        }
        RingCommand::Ls => members(&decode(body)?),
        RingCommand::Plan { .. } => {
            let row =
                |slots: &Move| [plain(&slots.from), sanitize(&slots.to), slots.slots.to_string()];
            table(
                ["FROM", "TO", "SLOTS"].map(str::to_owned),
                decode::<Plan>(body)?.moves.iter().map(row),
            );
        }
        RingCommand::Ready | RingCommand::Drain { .. } => {
            let StatusChanged { name, standing } = decode(body)?;
            println!(
                "{} {} {standing}",
                sanitize(&name),
                if standing == RingStatus::Left { "has" } else { "is" }
            );
        }
    }
    Ok(())
}

fn members(ring: &Ring) {
    let row = |member: &RingMember| {
        [
            sanitize(&member.name),
            if member.held { "held" } else { member.standing.as_str() }.into(),
            plain(&member.zone),
            member.slots.to_string(),
            format!("{:.1} %", 100.0 * f64::from(member.slots) / f64::from(ring.slots)),
            plain(&member.version),
        ]
    };
    table(
        ["NAME", "STATUS", "ZONE", "SLOTS", "SHARE", "VERSION"].map(str::to_owned),
        ring.members.iter().map(row),
    );
    for member in &ring.members {
        if let Some(Difference { why, since_ms }) = &member.differs {
            println!(
                "{} has had a different ring for {} s: {why}",
                sanitize(&member.name),
                since_ms / 1000
            );
        }
    }
}
