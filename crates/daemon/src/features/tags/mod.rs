//! The agent's tags, which come from its settings and from commands.

mod changes;
mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Shape::Table;
use crate::settings::{Setting, Settings, read};
use bruit::CallError;

pub(crate) use changes::{AgentTags, Restored};

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    settings: SETTINGS,
    configure: |node, settings, _| settings.tags.iter().fold(node, |node, (key, value)| node.tag(key, value)),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    ..Feature::EMPTY
};

#[rustfmt::skip]
const SETTINGS: &[Setting] = &[
    Setting::new("tags", Table, read::tags)
        .flag("--tag", "K=V").takes("`key = \"value\"`, up to 512 bytes in total").reloads(|s, new| s.tags = new.tags.clone())
        .help("Tag for this node. Tags are visible to all members and can select the recipients of an event"),
];

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"tags") {
        agent.tags.reconfigure(&new.tags).await?;
    }
    Ok(())
}
