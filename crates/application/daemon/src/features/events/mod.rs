//! User events.

mod routes;
mod settings;

use super::{Builder, Feature, Launch, Paths, Prepared, Routes, Setting};
use crate::api::Rule::FullMembership;
use bruit::CoreConfig;
use settings::EventSettings;

pub use settings::Dissemination;

pub(super) struct EventsFeature;

impl Feature for EventsFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[("/v1/events/tree", &[FullMembership("the infection tree of an event")])]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/events"]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        let events = launch.settings.get::<EventSettings>();
        let spread = events.dissemination.spread(launch.settings.profile, events.rumor_every);
        let mut config = CoreConfig { spread, ..CoreConfig::of(launch.settings.profile) };
        config.events.payload = events.max_payload;
        node.config(config).max_event_rate(events.max_rate).mark_events()
    }
}
