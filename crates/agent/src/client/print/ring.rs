//! Text output of `bruit ring`.

use super::{as_text, plain, sanitize, table};
use crate::cli::RingCommand;
use serde_json::Value;

pub(super) fn text(command: &RingCommand, value: &Value) {
    let all = |list: &'static str| value[list].as_array().into_iter().flatten();
    match command {
        RingCommand::Lookup { .. } => all("owners").for_each(|owner| println!("{}", sanitize(as_text(&owner["name"])))),
        RingCommand::Owners { .. } => {
            let row = |owner: &Value| {
                [sanitize(as_text(&owner["name"])), as_text(&owner["addresses"][0]).into(), plain(&owner["zone"])]
            };
            table(["NAME", "ADDRESS", "ZONE"].map(str::to_owned), all("owners").map(row));
        }
        RingCommand::Ls => {
            let share = |member: &Value| {
                let slots = member["slots"].as_f64().unwrap_or_default();
                format!("{:.1} %", 100.0 * slots / value["slots"].as_f64().unwrap_or(f64::NAN))
            };
            let row = |member: &Value| {
                [
                    sanitize(as_text(&member["name"])),
                    if member["held"] == true { "held" } else { as_text(&member["standing"]) }.into(),
                    plain(&member["zone"]),
                    member["slots"].to_string(),
                    share(member),
                    plain(&member["version"]),
                ]
            };
            table(["NAME", "STATUS", "ZONE", "SLOTS", "SHARE", "VERSION"].map(str::to_owned), all("members").map(row));
            for member in all("members") {
                let Some(ms) = member["differs"]["since_ms"].as_u64() else { continue };
                println!(
                    "{} has had a different ring for {} s: {}",
                    sanitize(as_text(&member["name"])),
                    ms / 1000,
                    as_text(&member["differs"]["why"])
                );
            }
        }
        RingCommand::Plan { .. } => {
            let row = |going: &Value| [plain(&going["from"]), plain(&going["to"]), going["slots"].to_string()];
            table(["FROM", "TO", "SLOTS"].map(str::to_owned), all("moves").map(row));
        }
        RingCommand::Ready | RingCommand::Drain { .. } => {
            let standing = as_text(&value["standing"]);
            println!("{} {} {standing}", sanitize(as_text(&value["name"])), if standing == "left" { "has" } else { "is" });
        }
    }
}
