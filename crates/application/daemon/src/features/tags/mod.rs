//! The agent's tags, which come from its settings and from commands.

mod changes;
mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Shape::Table;
use crate::settings::{Setting, Settings, read};
use crate::type_map::TypeMap;
use bruit::{Builder, CallError};
use changes::{AgentTags, Restored};
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    settings: SETTINGS,
    restore: |launch| {
        Restored::read(&launch.settings).map(|restored| launch.state.insert(Arc::new(restored)))
    },
    configure,
    start: |launch, node| Box::pin(AgentTags::start(launch, node)),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    ..Feature::EMPTY
};

const SETTINGS: &[Setting] = &[Setting::new("tags", Table, read::tags)
    .flag("--tag", "K=V")
    .takes("`key = \"value\"`, up to 512 bytes in total")
    .reloads(|s, new| s.tags = new.tags.clone())
    .help(
        "Tag for this node. Tags are visible to all members and can select the recipients of an \
         event",
    )];

fn configure(node: Builder, _: &Settings, state: &TypeMap) -> Builder {
    let restored = state.get::<Restored>().expect("the tags were restored");
    restored.tags.iter().fold(node, |node, (key, value)| node.tag(key, value))
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"tags") {
        agent.state::<AgentTags>().reconfigure(&new.tags).await?;
    }
    Ok(())
}
