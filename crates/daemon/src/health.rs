//! Whether an agent is well, and whether it is ready: one rule for `health`, `/readyz` and the service manager.

use crate::agent::{Agent, Phase};
use bruit::kv::Stage;
use bruit::{Status, Stopped};
use std::time::Duration;

/// Each check, and what follows from them.
pub(super) struct Health {
    /// By name, in alphabetical order.
    pub(super) checks: [(&'static str, bool); 7],
    /// It is in contact with another member, or has nobody to be in contact with, and stays.
    pub(super) ready: bool,
    /// Local health of failure detection: 0 is healthy.
    pub(super) score: u8,
    /// Why the data directory cannot be written now.
    pub(super) disk: Option<String>,
    /// What is amiss with the database.
    pub(super) database: Option<String>,
}

impl Health {
    pub(super) async fn of(agent: &Agent) -> Result<Health, Stopped> {
        let look = agent.node.handle().look(|full| {
            let swim = full.swim();
            let me = swim.me().id();
            let others = |is: fn(Status) -> bool| swim.members().any(|m| m.id() != me && is(m.status));
            let whole = full.kv().is_none_or(|kv| kv.stage() == Stage::Whole);
            let apart = full.kv().into_iter().flat_map(|kv| kv.apart());
            let apart: Vec<String> = apart.filter_map(|peer| Some(swim.member(peer)?.record.name().to_owned())).collect();
            // While a cluster changes its membership, neighbours may be in nobody's table of members.
            let near = full.core().view().is_some_and(|view| view.neighbours().next().is_some());
            let others = (near || others(Status::is_live), others(|status| status == Status::Dead));
            let fast = full.kv().and_then(|kv| kv.base().fast_clock());
            let fast = fast.map(|(peer, ahead)| {
                let name = swim.member(peer).map_or_else(|| format!("{peer:?}"), |member| member.record.name().to_owned());
                (name, Duration::from_secs(ahead / 1000))
            });
            (swim.is_isolated(), swim.health(), others, (whole, apart, fast))
        });
        let (isolated, score, (company, dead), (whole, apart, fast)) = look.await?;
        let running = *agent.phase.borrow() == Phase::Running;
        let seeds = &agent.loaded().settings.join;
        // Who is alone has joined if there is nobody to join.
        let joined = company || agent.seed_lookup.others(&agent.node, seeds).await == Some(false);
        // All others are dead, or cut off: only names that lead to nobody say that they are gone.
        let connected = if company { !isolated } else { !dead || (joined && !seeds.is_empty()) };
        let disk = agent.node.handle().storage().failing;
        let stored = disk.is_none();
        Ok(Health {
            checks: [
                ("connected", connected),
                ("joined", joined),
                ("punctual", score == 0),
                ("running", running),
                ("stored", stored),
                ("united", apart.is_empty()),
                ("whole", whole),
            ],
            ready: running && joined && !(company && isolated),
            score,
            disk,
            database: match (whole, apart.as_slice()) {
                (true, []) => fast.map(|(name, ahead)| {
                    format!(
                        "the clock of {name} is {} ahead of this node's; no write is lost by it",
                        humantime::format_duration(ahead)
                    )
                }),
                (false, []) => Some("not all of the database is here yet".into()),
                (_, apart) => Some(format!(
                    "{} have a database that was written apart from this one; `bruit kv merge` makes one of them",
                    apart.join(", ")
                )),
            },
        })
    }

    /// Whether all checks hold.
    pub(super) fn is_well(&self) -> bool {
        self.checks.iter().all(|check| check.1)
    }
}
