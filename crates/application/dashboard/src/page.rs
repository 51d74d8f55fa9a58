//! Serves the embedded web page.

use axum::response::IntoResponse;
use bruit_http::{Files, Path, Problem, files};

/// All files of the page. A test checks this list against the directory.
const FILES: Files = files![
    "page/":
    "accusations.js" "actions.js" "ask.js" "averages.js" "charts.js" "clock.js" "cluster.js"
    "commands.js" "consensus.js" "controls.js" "dom.js" "events.js" "exchange.js" "feed.js"
    "glyph.js" "history.js" "icon.svg" "index.html" "ink.js" "inside.js" "layout.js" "legend.js"
    "links.js" "main.js" "meter.js" "moment.js" "notation.js" "panel.js" "plot.js" "ring.js"
    "scenes.js" "series.js" "style.css" "summary.js" "theme.js" "timeline.js" "traffic.js" "tree.js"
    "types.js" "views.css" "words.js" "world.js"
    "connection.js" "notice.js" "route.js" "signin.js" "stream.js" "token.js" "write.js"
    "sequence.js" "sides.js" "story.js" "symbols.js" "trail.js"
    "dashboard/dashboard.css" "dashboard/dashboard.js" "dashboard/editor.js" "dashboard/entry.js"
    "dashboard/format.js" "dashboard/health.js" "dashboard/member.js" "dashboard/members.js"
    "dashboard/patch.js" "dashboard/resource.js" "dashboard/services.js" "dashboard/store.js"
    "dashboard/types.js" "dashboard/value.js" "dashboard/widgets.js"
    "dashboard/changes.js" "dashboard/failures.js" "dashboard/instances.js"
    "dashboard/drafts.js" "dashboard/outcomes.js"
];

pub(super) async fn index() -> Result<impl IntoResponse, Problem> {
    FILES.get("index.html")
}

/// Serves one file of the page.
pub async fn file(Path(name): Path<String>) -> Result<impl IntoResponse, Problem> {
    FILES.get(&name)
}
