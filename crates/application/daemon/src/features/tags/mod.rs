//! The agent's tags, which come from its settings and from commands.

mod changes;
mod routes;

use super::{
    Agent, Builder, CallError, Feature, Launch, Outcome, Prepared, Routes, Setting, Settings,
    async_trait,
};
use crate::settings::Shape::Table;
use crate::settings::read;

pub(super) use changes::{AgentTags, Restored};

pub(super) struct TagsFeature;

#[async_trait]
impl Feature for TagsFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn restore(&self, launch: &mut Launch) -> Outcome<String> {
        launch.state.tags = Restored::read(&launch.settings)?;
        Ok(())
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        let restored = &launch.state.tags;
        restored.tags.iter().fold(node, |node, (key, value)| node.tag(key, value))
    }

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        if changed.contains(&"tags") {
            agent.state.tags.reconfigure(&new.tags).await?;
        }
        Ok(())
    }
}

const SETTINGS: &[Setting] = &[Setting::new("tags", Table, read::tags)
    .flag("--tag", "K=V")
    .takes("`key = \"value\"`, up to 512 bytes in total")
    .reloads(|s, new| s.tags = new.tags.clone())
    .help(
        "Tag for this node. Tags are visible to all members and can select the recipients of an \
         event",
    )];
