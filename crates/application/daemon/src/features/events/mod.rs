//! User events.

mod routes;
mod settings;

use super::Feature;
use crate::api::Rule::FullMembership;
use crate::settings::Settings;
use bruit::{Builder, CoreConfig};
use settings::EventSettings;

pub use settings::Dissemination;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[("/v1/events/tree", &[FullMembership("the infection tree of an event")])],
    settings: settings::SETTINGS,
    configure: |node, settings, _| configure(node, settings),
    listings: &["/v1/events"],
    ..Feature::EMPTY
};

fn configure(node: Builder, settings: &Settings) -> Builder {
    let events = settings.get::<EventSettings>();
    let spread = events.dissemination.spread(settings.profile, events.rumor_every);
    let mut config = CoreConfig { spread, ..CoreConfig::of(settings.profile) };
    config.events.payload = events.max_payload;
    node.config(config).max_event_rate(events.max_rate).mark_events()
}
